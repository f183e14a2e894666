//! Notices that this process keeps standing still. No peer can probe a process without an ingester.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// A timer that is this late shows a stall.
const LATE: Duration = Duration::from_secs(1);
/// So many stalls within [`WINDOW`] make a process unfit.
const STALLS_MIN: usize = 3;
const WINDOW: Duration = Duration::from_secs(60);

const MESSAGE: &str = "this process keeps standing still, so others do its work; check its CPU limit, its memory and its machine";

/// The ends of the last stalls.
#[derive(Debug, Default)]
pub(crate) struct Stalls(VecDeque<Instant>);

impl Stalls {
    /// Notes that a timer for `due` has fired `now`.
    pub(crate) fn note(&mut self, due: Instant, now: Instant) {
        if now - due >= LATE {
            self.0.push_front(now);
        }
        self.0.truncate(STALLS_MIN);
        self.0.retain(|at| now - *at < WINDOW);
    }

    /// The message of the problem, if there is one.
    pub(crate) fn message(&self) -> Option<String> {
        (self.0.len() >= STALLS_MIN).then(|| MESSAGE.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_stalls_within_a_minute_are_a_problem() {
        let start = Instant::now();
        let mut stalls = Stalls::default();
        for (at_s, late_s, expected) in [
            (0, 2, false),
            (10, 0, false),
            (20, 2, false),
            (30, 2, true),
            (50, 0, true),
            (70, 0, false),
        ] {
            let due = start + Duration::from_secs(at_s);
            stalls.note(due, due + Duration::from_secs(late_s));
            assert_eq!(stalls.message().is_some(), expected, "{at_s}");
        }
    }
}
