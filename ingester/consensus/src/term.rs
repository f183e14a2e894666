//! Terms that do not repeat, even on a node whose volume was restored from an older snapshot.
//!
//! Raft assumes that entries with the same id are equal. A restored node that counted its terms would use some of them
//! again for other entries, and [`crate::commit_conflict`] could not detect that. So a candidate's term is the time in
//! microseconds, or a random step above its previous term if the clock is behind. Raft itself only needs terms to increase.

use std::fmt;

use chassis::SystemClock;
use model::{Clock as _, TimestampMs};
use openraft::vote::RaftTerm;
use rand::Rng as _;

use crate::random::{self, SimulatedRng};

/// Less than an election timeout in microseconds, so that repeated elections do not outrun the clock.
const STEP_MAX: u64 = 1 << 18;

/// A Raft term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ElectionTerm(pub(crate) u64);

impl ElectionTerm {
    fn next_at(self, now_ms: TimestampMs, random: u64) -> Self {
        let now_us = u64::try_from(now_ms.saturating_mul(1_000)).unwrap_or(0);
        Self(self.0.saturating_add(1 + random % STEP_MAX).max(now_us))
    }
}

impl RaftTerm for ElectionTerm {
    fn next(&self) -> Self {
        // openraft passes no context that could have a clock, and a simulation must not depend on the real one.
        let now_ms = if random::is_seeded() { 0 } else { SystemClock.now_ms() };
        self.next_at(now_ms, SimulatedRng.next_u64())
    }

    fn as_u64(&self) -> Option<u64> {
        Some(self.0)
    }
}

impl From<u64> for ElectionTerm {
    fn from(term: u64) -> Self {
        Self(term)
    }
}

impl fmt::Display for ElectionTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, proptest};

    use super::ElectionTerm;

    proptest! {
        #[test]
        fn terms_increase_with_any_clock(term in 0..1_u64 << 63, now_ms in any::<i64>(), random in any::<u64>()) {
            prop_assert!(ElectionTerm(term).next_at(now_ms, random).0 > term);
        }
    }

    #[test]
    fn a_restored_node_does_not_repeat_a_term() {
        let (restored, now_ms) = (ElectionTerm(7), 1_800_000_000_000);
        let lost = restored.next_at(now_ms, 0).next_at(now_ms, u64::MAX);
        assert!(restored.next_at(now_ms + 1_000, 0) > lost);
        assert_ne!(lost.next_at(0, 1), lost.next_at(0, 2), "the clock is behind");
    }
}
