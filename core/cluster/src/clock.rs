//! The wall clock beside the monotonic one, which shows when the wall clock has been set.

use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use model::time::millis;
use model::{Clock, TimestampMs};
pub use proto::records::ClockVerdict;
use tokio::time::Instant;

/// The message of the problem of a process with a wrong clock.
pub const WRONG_MESSAGE: &str = "its clock differs from most others by more than 30 s, so others do its work; synchronize it with NTP";

/// A clock has been set if it has moved by so much more or less than the monotonic one. Smaller steps harm nothing.
const STEP_MS_MIN: u64 = 5_000;

/// The time after which a wrong clock is a problem. When all clocks are set, the nodes agree again by then.
const WRONG_GRACE: Duration = Duration::from_secs(10);

/// Reports that the cluster finds the clock of this process wrong.
#[derive(Debug)]
pub(crate) struct ClockProblem(ProblemHandle);

impl ClockProblem {
    pub(crate) fn new(problems: &Problems) -> Self {
        Self(
            problems
                .handle(ProblemKind::NodeUnfit)
                .with_grace(WRONG_GRACE)
                .with_expiry(WRONG_GRACE),
        )
    }

    /// Takes the verdict in a reply.
    pub(crate) fn note(&self, is_wrong: bool) {
        self.0.report(is_wrong.then(|| WRONG_MESSAGE.to_owned()));
    }
}

/// One moment on both clocks.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    /// On the monotonic clock.
    pub instant: Instant,
    /// On the wall clock.
    pub ms: TimestampMs,
}

impl ClockReading {
    /// The present.
    #[must_use]
    pub fn of(clock: &dyn Clock) -> Self {
        Self { instant: Instant::now(), ms: clock.now_ms() }
    }

    /// The time on the wall clock at a later `instant`, if nobody sets it.
    #[must_use]
    pub fn ms_at(self, instant: Instant) -> TimestampMs {
        self.ms.saturating_add(millis(instant.saturating_duration_since(self.instant)))
    }

    /// Whether the wall clock has been set between `earlier` and this reading.
    #[must_use]
    pub fn was_set_since(self, earlier: Self) -> bool {
        self.ms.abs_diff(earlier.ms_at(self.instant)) >= STEP_MS_MIN
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_step_in_either_direction_is_noticed() {
        let earlier = ClockReading { instant: Instant::now(), ms: 50_000 };
        let instant = earlier.instant + Duration::from_secs(3);
        let was_set = |ms| ClockReading { instant, ms }.was_set_since(earlier);
        assert_eq!([53_010, 93_000, 13_000].map(was_set), [false, true, true]);
    }
}
