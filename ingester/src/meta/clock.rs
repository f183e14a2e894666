//! A node's clock beside those of others.
//!
//! The leader of a partition refuses samples that lie in its future, and senders drop what is refused for that. So
//! whoever has a clock that most others contradict should not lead ([`crate::control_plane::reconciler`]).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use cluster::clock::{ClockReading, ClockVerdict};
use model::{Clock, TimestampMs};
use parking_lot::Mutex;
use tokio::time::Instant;

/// By how much a clock may differ from most others. What a leader takes for the future begins after ten minutes.
const DIFFERENCE_MS_MAX: u64 = 30_000;

/// This node's clock. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct OwnClock {
    clock: Arc<dyn Clock>,
    ahead_ms: Arc<AtomicI64>,
    agreed: Arc<Mutex<Agreed>>,
}

/// The time of most nodes.
#[derive(Debug, Clone, Copy, Default)]
enum Agreed {
    #[default]
    Unknown,
    /// There is no other clock.
    Alone,
    /// As of the last comparison. Setting this node's clock does not change it.
    At(ClockReading),
}

impl OwnClock {
    /// Nothing is known to contradict `clock`.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, ahead_ms: Arc::default(), agreed: Arc::default() }
    }

    /// What it shows.
    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.clock.now_ms()
    }

    /// The present, on this clock and on the monotonic one.
    pub(crate) fn read(&self) -> ClockReading {
        ClockReading::of(&*self.clock)
    }

    /// The present by the time of most nodes if this clock is wrong, and otherwise by this clock.
    pub(crate) fn read_agreed(&self) -> ClockReading {
        let now = self.read();
        let Agreed::At(agreed) = *self.agreed.lock() else { return now };
        let ms = agreed.ms_at(now.instant);
        if is_wrong(now.ms.saturating_sub(ms)) { ClockReading { ms, ..now } } else { now }
    }

    /// The milliseconds by which this clock is behind most others now, even if it was set since the last comparison.
    pub(crate) fn behind_ms(&self) -> i64 {
        self.read_agreed().ms.saturating_sub(self.now_ms())
    }

    /// The verdict on the clock of a process that shows `clock_ms` now.
    pub(crate) fn verdict(&self, clock_ms: TimestampMs) -> ClockVerdict {
        let agreed_ms = match *self.agreed.lock() {
            Agreed::Unknown => return ClockVerdict::Unknown,
            Agreed::Alone => return ClockVerdict::Right,
            Agreed::At(agreed) => agreed.ms_at(Instant::now()),
        };
        let ahead_ms = clock_ms.saturating_sub(agreed_ms);
        if is_wrong(ahead_ms) { ClockVerdict::Wrong } else { ClockVerdict::Right }
    }

    /// Notes that no other process uses this node, so that there is nothing to compare.
    pub(crate) fn stand_alone(&self) {
        *self.agreed.lock() = Agreed::Alone;
    }

    /// What most others show, as far as that is known.
    pub(crate) fn common_ms(&self) -> TimestampMs {
        self.now_ms().saturating_sub(self.ahead_ms())
    }

    /// By how much it is ahead of most others, by the last comparison; behind if negative.
    pub(crate) fn ahead_ms(&self) -> i64 {
        self.ahead_ms.load(Ordering::Relaxed)
    }

    /// Notes how far this clock is ahead of each node that was asked, in a comparison that has `begun` then. The previous
    /// result stays if the clock was set meanwhile, or if missing answers prevent a majority.
    pub(crate) fn compare(&self, ahead_of_ms: &[Option<i64>], begun: ClockReading) {
        let now = self.read();
        if now.was_set_since(begun) {
            return;
        }
        if let Some(ahead_ms) = judge(ahead_of_ms.iter().copied().flatten().collect()) {
            self.ahead_ms.store(ahead_ms, Ordering::Relaxed);
            let ms = now.ms.saturating_sub(ahead_ms);
            *self.agreed.lock() = Agreed::At(ClockReading { ms, ..now });
        } else if !ahead_of_ms.contains(&None) {
            *self.agreed.lock() = Agreed::Unknown;
        }
    }
}

/// Whether a clock is wrong that is so far ahead of most others, or behind.
pub(crate) const fn is_wrong(ahead_ms: i64) -> bool {
    ahead_ms.unsigned_abs() > DIFFERENCE_MS_MAX
}

/// How far a clock is ahead of most, given how far it is ahead of each other one. `None` when as many say one thing as
/// another: of two clocks, nobody knows which is right.
fn judge(mut ahead_of_ms: Vec<i64>) -> Option<i64> {
    if ahead_of_ms.is_empty() {
        return None;
    }
    // It is one of them.
    ahead_of_ms.push(0);
    ahead_of_ms.sort_unstable();
    let (lower, upper) =
        (ahead_of_ms[(ahead_of_ms.len() - 1) / 2], ahead_of_ms[ahead_of_ms.len() / 2]);
    let ahead_ms = lower.max(0) + upper.min(0);
    let is_settled = ahead_ms != 0 || !is_wrong(upper.saturating_sub(lower));
    is_settled.then_some(ahead_ms)
}

#[cfg(test)]
mod tests {
    use cluster::clock::ClockVerdict::{Right, Unknown, Wrong};
    use model::clock::ManualClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn other_clocks_are_judged_by_the_time_of_most_nodes_even_if_this_one_is_set() {
        const WEEK_MS: i64 = 7 * 86_400_000;
        let wall = Arc::new(ManualClock::new(0));
        let clock = OwnClock::new(Arc::<ManualClock>::clone(&wall));
        let verdicts = || [0, WEEK_MS].map(|clock_ms| clock.verdict(clock_ms));
        assert_eq!(verdicts(), [Unknown, Unknown]);
        let begun = clock.read();
        clock.compare(&[Some(0); 2], begun);
        wall.set(WEEK_MS);
        assert_eq!(verdicts(), [Right, Wrong]);
        assert_eq!(clock.read_agreed().ms, 0);
        clock.compare(&[Some(0); 2], begun);
        assert_eq!(verdicts(), [Right, Wrong], "the others have answered before the step");
        for (ahead_of_ms, expected) in [
            (&[Some(WEEK_MS); 2][..], [Right, Wrong]),
            (&[Some(WEEK_MS), None], [Right, Wrong]),
            (&[Some(WEEK_MS)], [Unknown, Unknown]),
            (&[Some(0); 2], [Wrong, Right]),
        ] {
            clock.compare(ahead_of_ms, clock.read());
            assert_eq!(verdicts(), expected, "{ahead_of_ms:?}");
        }
        clock.stand_alone();
        assert_eq!(verdicts(), [Right, Right]);
    }

    #[test]
    fn a_clock_is_wrong_when_most_others_say_so() {
        for (ahead_of_ms, expected) in [
            (&[][..], None),
            (&[40], Some(0)),
            (&[-600_000], None),
            (&[-600_000, -599_000], Some(-599_000)),
            (&[600_000, 0], Some(0)),
            (&[-600_000, 500_000], Some(0)),
            (&[600_000, 599_000, 0], None),
            (&[600_000, 599_000, 598_000], Some(598_000)),
            (&[i64::MIN, i64::MAX, 0], Some(0)),
        ] {
            assert_eq!(judge(ahead_of_ms.to_vec()), expected, "{ahead_of_ms:?}");
        }
        assert_eq!([-30_001, -30_000, 0, 30_001].map(is_wrong), [true, false, false, true]);
    }
}
