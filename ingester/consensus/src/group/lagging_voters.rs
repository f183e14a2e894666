//! The log that a replica keeps for voters that are behind, so that they need no copy of all data.
//!
//! The leader knows how many entries all voters have, and tells its followers in heartbeats. Each replica keeps the later
//! entries, because any may lead when the voter returns. It gives up once that number has stood still for too long.

use std::time::Duration;

use openraft::RaftMetrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::TypeConfig;

/// The progress of the slowest voter, as far as this replica knows it.
#[derive(Debug, Default)]
pub(crate) struct LaggingVoters(Mutex<Option<Progress>>);

#[derive(Debug, Clone, Copy)]
struct Progress {
    /// The number of entries that all voters have.
    replicated: u64,
    /// The last time at which it grew, or no committed entry was missing.
    advanced_at: Instant,
}

impl LaggingVoters {
    /// Records what the leader reports, or that it reports nothing.
    pub(crate) fn follow(&self, replicated: Option<u64>, committed: u64, now: Instant) {
        let mut progress = self.0.lock();
        *progress = replicated.map(|replicated| {
            let stalled =
                progress.filter(|it| replicated <= it.replicated && replicated < committed);
            Progress { replicated, advanced_at: stalled.map_or(now, |it| it.advanced_at) }
        });
    }

    /// Records the progress of this leader's voters, and returns the number of entries that all have.
    pub(crate) fn lead(
        &self,
        state: &RaftMetrics<TypeConfig>,
        committed: u64,
        now: Instant,
    ) -> u64 {
        // A new leader has not heard from an absent voter, but the previous leader has told it.
        let known = self.0.lock().map(|progress| progress.replicated);
        let assumed = known.unwrap_or_else(|| state.purged.map_or(0, |purged| purged.index + 1));
        let entries = |voter: u64| {
            let matched = state.replication.as_ref().and_then(|all| *all.get(&voter)?);
            matched.map_or(assumed, |last| last.index + 1)
        };
        let replicated =
            state.membership_config.voter_ids().map(entries).min().unwrap_or(committed);
        self.follow(Some(replicated), committed, now);
        replicated
    }

    /// The first entry to keep, if any. `first` is the first entry of the log: a voter that lacks earlier ones needs a copy
    /// anyway.
    pub(super) fn first_needed(&self, first: u64, kept_for: Duration, now: Instant) -> Option<u64> {
        let Progress { replicated, advanced_at } = (*self.0.lock())?;
        (replicated >= first && now - advanced_at < kept_for).then_some(replicated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const KEPT_FOR: Duration = Duration::from_secs(15 * 60);

    #[test]
    fn the_log_is_kept_until_a_voter_has_made_no_progress_for_too_long() {
        let voters = LaggingVoters::default();
        let start = Instant::now();
        let needed = |minute: u32, replicated: u64, committed: u64| {
            voters.follow(Some(replicated), committed, start + MINUTE * minute);
            voters.first_needed(0, KEPT_FOR, start + MINUTE * minute)
        };
        assert_eq!(needed(0, 10, 10), Some(10));
        assert_eq!(needed(60, 10, 10), Some(10), "time without writes does not count");
        assert_eq!(needed(74, 10, 500), Some(10));
        assert_eq!(needed(75, 10, 500), None);
        assert_eq!(needed(76, 11, 500), Some(11), "it catches up");
    }

    #[test]
    fn nothing_is_kept_for_a_voter_that_needs_a_copy_or_under_an_older_leader() {
        let voters = LaggingVoters::default();
        let now = Instant::now();
        voters.follow(Some(10), 20, now);
        assert_eq!(
            [10, 11].map(|first| voters.first_needed(first, KEPT_FOR, now)),
            [Some(10), None]
        );
        voters.follow(None, 20, now);
        assert_eq!(voters.first_needed(0, KEPT_FOR, now), None);
    }
}
