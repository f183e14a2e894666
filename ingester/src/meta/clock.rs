//! A node's clock beside those of others.
//!
//! The leader of a partition refuses samples that lie in its future, and senders drop what is refused for that. So
//! whoever has a clock that most others contradict should not lead ([`crate::control_plane::reconciler`]).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use model::{Clock, TimestampMs};

/// By how much a clock may differ from most others. What a leader takes for the future begins after ten minutes.
const DIFFERENCE_MS_MAX: u64 = 30_000;

/// This node's clock. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct OwnClock {
    clock: Arc<dyn Clock>,
    ahead_ms: Arc<AtomicI64>,
}

impl OwnClock {
    /// Nothing is known to contradict `clock`.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, ahead_ms: Arc::default() }
    }

    /// What it shows.
    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.clock.now_ms()
    }

    /// What most others show, as far as that is known.
    pub(crate) fn common_ms(&self) -> TimestampMs {
        self.now_ms().saturating_sub(self.ahead_ms())
    }

    /// By how much it is ahead of most others, by the last comparison; behind if negative.
    pub(crate) fn ahead_ms(&self) -> i64 {
        self.ahead_ms.load(Ordering::Relaxed)
    }

    /// Takes note of how far it is ahead of each of some others. As long as these do not settle it, what was known
    /// before holds.
    pub(crate) fn compare(&self, ahead_of_ms: Vec<i64>) {
        if let Some(ahead_ms) = judge(ahead_of_ms) {
            self.ahead_ms.store(ahead_ms, Ordering::Relaxed);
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
    use super::*;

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
