//! When the reconciler makes its next pass.
//!
//! A pass reads the whole table, and the state of every replica. While nothing is missing it is rare; a change of the
//! table, of who leads, or a replica that has failed brings the next one at once.

use std::time::Duration;

use tokio::time::Instant;

/// After a step, for the next one.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(50);
/// Between two passes while something is missing, and between two checks for events otherwise.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Between two passes while nothing is missing.
const SETTLED_INTERVAL: Duration = Duration::from_secs(5);
/// For so long after an event, passes stay frequent: its consequences may show only later.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// What a pass has found. Of several, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// Nothing is missing.
    Settled,
    /// Something is, and has to wait.
    Waiting,
    /// A step was taken, and the next one may be possible.
    Advanced,
}

/// Remembers the last passes.
#[derive(Debug)]
pub(super) struct Pace {
    settled_interval: Duration,
    last_pass: Instant,
    last_event: Instant,
}

impl Outcome {
    pub(super) const fn waiting_if(is_waiting: bool) -> Self {
        if is_waiting { Self::Waiting } else { Self::Settled }
    }
}

impl Pace {
    /// For a cluster that replaces nodes after `replace_after`, which must not be noticed much later.
    pub(super) fn new(replace_after: Duration, now: Instant) -> Self {
        let settled_interval = SETTLED_INTERVAL.min(replace_after / 4);
        Self { settled_interval, last_pass: now, last_event: now }
    }

    pub(super) fn note_pass(&mut self, outcome: Outcome, now: Instant) {
        self.last_pass = now;
        if outcome != Outcome::Settled {
            self.note_event(now);
        }
    }

    pub(super) const fn note_event(&mut self, now: Instant) {
        self.last_event = now;
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now - self.last_event < SETTLING_TIME || now - self.last_pass >= self.settled_interval
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The passes within a minute, if each ends like this.
    fn passes(outcome: Outcome, replace_after_s: u64) -> usize {
        let start = Instant::now();
        let mut pace = Pace::new(Duration::from_secs(replace_after_s), start);
        let passes = (1..=120_u32).map(|tick| start + POLL_INTERVAL * tick).filter(|now| {
            let is_due = pace.is_due(*now);
            if is_due {
                pace.note_pass(outcome, *now);
            }
            is_due
        });
        passes.count()
    }

    #[test]
    fn passes_are_rare_only_while_nothing_is_missing() {
        assert_eq!(passes(Outcome::Settled, 300), 9 + 11);
        assert_eq!(passes(Outcome::Waiting, 300), 120);
        assert_eq!(passes(Outcome::Settled, 2), 120, "silent nodes are replaced in time");
    }
}
