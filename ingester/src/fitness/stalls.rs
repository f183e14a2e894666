//! Notices that this process stalls repeatedly. No peer can probe a process without an ingester.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::peer::{HOLD_MAX, HOLD_MIN, RELAPSE_MEMORY};

/// A timer that is this late shows a stall.
const LATE: Duration = Duration::from_secs(1);
/// So many stalls within [`WINDOW`] make a process unfit.
const STALLS_MIN: usize = 3;
const WINDOW: Duration = Duration::from_secs(60);

const MESSAGE: &str = "this process stalls repeatedly, so others do its work; check its CPU limit, its memory and its machine";

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    /// The ends of the last stalls.
    recent: VecDeque<Instant>,
    /// The last time with too many stalls, and the hold after it.
    last: Option<(Instant, Duration)>,
    is_unfit: bool,
}

impl Stalls {
    /// Notes that a timer for `due` has fired `now`.
    pub(crate) fn note(&mut self, due: Instant, now: Instant) {
        if now - due >= LATE {
            self.recent.retain(|at| now - *at < WINDOW);
            self.recent.push_back(now);
            if self.recent.len() >= STALLS_MIN {
                let hold = match self.last {
                    Some((_, hold)) if self.is_unfit => hold,
                    Some((at, hold)) if now - at < RELAPSE_MEMORY => HOLD_MAX.min(2 * hold),
                    _ => HOLD_MIN,
                };
                self.last = Some((now, hold));
            }
        }
        self.is_unfit = self.last.is_some_and(|(at, hold)| now - at < hold);
    }

    /// The message of the problem, if there is one.
    pub(crate) fn message(&self) -> Option<String> {
        self.is_unfit.then(|| MESSAGE.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_stalls_within_a_minute_are_a_problem_that_lasts_longer_after_a_relapse() {
        let start = Instant::now();
        let mut stalls = Stalls::default();
        for (at_s, late_s, expected) in [
            (0, 2, false),
            (20, 2, false),
            (30, 2, true),
            (50, 0, true),
            (55, 0, false),
            (60, 2, true),
            (100, 0, true),
            (105, 0, false),
        ] {
            let due = start + Duration::from_secs(at_s);
            stalls.note(due, due + Duration::from_secs(late_s));
            assert_eq!(stalls.message().is_some(), expected, "{at_s}");
        }
    }
}
