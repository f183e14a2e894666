//! The election timeout: how long a replica waits for its leader before it stands for election, and then for votes.
//!
//! A vote is synced before it is given: a candidate syncs its own and asks, and the others sync theirs. All groups of
//! a node share one log, so each of these syncs may first wait for another one. A candidate whose timeout is shorter
//! asks again for a higher term, which has to be synced as well, and nobody is ever elected. So the timeout follows
//! what syncs take on the node's own disk, and how long it takes to get as many votes of other nodes as make a majority.
//! Each node has its own: none counts on others waiting longer than [`ELECTION_MS`] ([`crate::lease`]).
//!
//! openraft takes the timeout when a group starts. A longer one changes nothing while there is a leader, so a group is
//! restarted for it only once it has none. For a shorter one its replicas take turns: without two of three, the leader
//! could commit nothing.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::TimestampMs;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::lease::ELECTION_MS;
use crate::log_writer::DiskLatency;
use crate::transport::Transport;

/// Syncs that fit into the shortest timeout: two on either side, and one for whatever else takes time.
const SYNCS: u32 = 5;
/// The longest timeout, as a multiple of [`ELECTION_MS`]. A cluster whose disks need more serves nobody.
const FACTOR_MAX: u32 = 16;

/// How long a late vote counts.
const LATE_VOTE_COUNTS_FOR: Duration = Duration::from_secs(5 * 60);

/// From when one replica of a group may restart for a shorter timeout until the next one may.
const TURN_MS: i64 = 10_000;

/// How long other nodes take to elect a replica of this one. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct VoteTimes(Arc<Mutex<Option<(Duration, Instant)>>>);

/// The election timeout of a node's replicas, as a multiple of what fits fast disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ElectionTimeout(u32);

impl VoteTimes {
    /// Notes how long a vote took that made a majority.
    pub(crate) fn note(&self, now: Instant, took: Duration) {
        let mut longest = self.0.lock();
        if longest.is_none_or(|(known, at)| took >= known || now - at >= LATE_VOTE_COUNTS_FOR) {
            *longest = Some((took, now));
        }
    }

    /// How long the slowest such vote took lately.
    pub(crate) fn longest(&self) -> Duration {
        self.0
            .lock()
            .filter(|(_, at)| at.elapsed() < LATE_VOTE_COUNTS_FOR)
            .map_or(Duration::ZERO, |(took, _)| took)
    }
}

impl ElectionTimeout {
    /// Long enough for a node's disk, and for the votes of the others.
    pub(crate) fn of(disk: &DiskLatency, transport: &Transport) -> Self {
        Self::needed(disk.sync_time(), transport.slowest_vote())
    }

    /// Long enough where a sync takes `sync`, and another node's vote takes `vote`, which is a sync or two of its disk.
    fn needed(sync: Duration, vote: Duration) -> Self {
        let needed_ms = (sync.max(vote / 2) * SYNCS).as_millis();
        let is_enough =
            |factor: &u32| u128::from(*factor) * u128::from(ELECTION_MS.start) >= needed_ms;
        let factors = std::iter::successors(Some(1), |factor| Some(factor * 2));
        let mut shorter = factors.take_while(|factor| *factor < FACTOR_MAX);
        Self(shorter.find(is_enough).unwrap_or(FACTOR_MAX))
    }

    /// Each election has a random timeout of this range.
    #[must_use]
    pub fn range_ms(self) -> Range<u64> {
        let factor = u64::from(self.0);
        factor * ELECTION_MS.start..factor * ELECTION_MS.end
    }
}

impl Default for ElectionTimeout {
    /// That of a fast disk.
    fn default() -> Self {
        Self(1)
    }
}

impl fmt::Display for ElectionTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Range { start, end } = self.range_ms();
        write!(f, "{start} to {end} ms")
    }
}

/// Whether it is the turn of the `nth` of `count` replicas to restart for a shorter timeout. Turns are half as long as
/// they could be: clocks differ, and a restart takes a moment.
pub(crate) fn is_turn(now_ms: TimestampMs, nth: usize, count: usize) -> bool {
    let (turn, passed_ms) = (now_ms.div_euclid(TURN_MS), now_ms.rem_euclid(TURN_MS));
    let count = i64::try_from(count).unwrap_or(i64::MAX).max(1);
    usize::try_from(turn.rem_euclid(count)) == Ok(nth) && passed_ms < TURN_MS / 2
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    proptest! {
        #[test]
        fn two_replicas_never_restart_at_a_time(
            count in 2_usize..8,
            now_ms in 0..1_i64 << 42,
            behind_ms in 0..TURN_MS / 2,
        ) {
            let turn = |now_ms| (0..count).find(|nth| is_turn(now_ms, *nth, count));
            // The clocks of their nodes are not quite alike.
            if let (Some(one), Some(other)) = (turn(now_ms), turn(now_ms - behind_ms)) {
                prop_assert!(one == other, "{one} and {other}");
            }
            let round = (0..count).map(|turn| now_ms + i64::try_from(turn).unwrap() * TURN_MS);
            let begins = round.map(|now_ms| now_ms - now_ms.rem_euclid(TURN_MS));
            let mut turns: Vec<usize> = begins.filter_map(turn).collect();
            turns.sort_unstable();
            prop_assert!(turns.into_iter().eq(0..count), "each has one");
        }
    }

    #[test]
    fn a_replica_waits_as_long_as_its_disk_makes_it_and_no_longer_on_a_fast_one() {
        for (sync_ms, vote_ms, range_ms) in [
            (0, 0, 400..600),
            (2, 5, 400..600),
            (80, 160, 400..600),
            (81, 0, 800..1_200),
            (300, 600, 1_600..2_400),
            (2, 600, 1_600..2_400),
            (700, 0, 6_400..9_600),
            (2, 60_000, 6_400..9_600),
        ] {
            let [sync, vote] = [sync_ms, vote_ms].map(Duration::from_millis);
            let timeout = ElectionTimeout::needed(sync, vote);
            assert_eq!(timeout.range_ms(), range_ms, "{sync_ms} ms, {vote_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_vote_that_is_late_counts_for_a_while() {
        let votes = VoteTimes::default();
        let note = |took_ms| {
            votes.note(Instant::now(), Duration::from_millis(took_ms));
            votes.longest().as_millis()
        };
        assert_eq!([2, 600, 2].map(note), [2, 600, 600]);
        tokio::time::advance(LATE_VOTE_COUNTS_FOR).await;
        assert_eq!(votes.longest(), Duration::ZERO);
        assert_eq!(note(3), 3);
    }
}
