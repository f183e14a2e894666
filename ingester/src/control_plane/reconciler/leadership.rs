//! What a node remembers of the partitions that it leads, from one look to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::{GroupId, Members};
use model::PartitionId;
use tokio::time::Instant;

use crate::partitions::{LocalPartition, LocalPartitions};

/// How many partitions a node may hand over within a second for the sake of balance. Each takes no writes for a moment,
/// and who has been away gets back all that it should lead.
const HAND_OVERS_MAX: usize = 4;

/// All of it.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    /// Since when it expects replicas to answer that never have.
    unheard: BTreeMap<GroupId, Instant>,
    /// When it has handed partitions over within the last second.
    hand_overs: Vec<Instant>,
}

impl Leadership {
    /// Forgets what has nothing to do any more with the partitions that are led here.
    pub(super) fn update(&mut self, partitions: &LocalPartitions) {
        self.unheard.retain(|id, _| {
            partitions.get(PartitionId(id.partition)).is_some_and(|local| {
                local.group.leads() && local.group.members().node(id.replica).is_some()
            })
        });
    }

    /// Those of a partition's `members` that have said nothing to its leader, which is here, for so long.
    pub(super) fn silent_for(
        &mut self,
        length: Duration,
        local: &LocalPartition,
        members: &Members,
    ) -> BTreeSet<u64> {
        let (partition, now) = (local.id.0, Instant::now());
        let all = members.voters.keys().chain(members.learners.keys());
        let is_silent = |replica: &u64| {
            let id = GroupId { partition, replica: *replica };
            self.silence(id, local.group.last_answer(*replica), now) >= length
        };
        all.copied().filter(is_silent).collect()
    }

    /// Whether this node may hand over a partition now that it could as well go on leading.
    pub(super) fn may_hand_over(&mut self, now: Instant) -> bool {
        self.hand_overs.retain(|at| now - *at < Duration::from_secs(1));
        self.hand_overs.len() < HAND_OVERS_MAX
    }

    /// Takes note of one.
    pub(super) fn has_handed_over(&mut self, now: Instant) {
        self.hand_overs.push(now);
    }

    /// How long a replica has been silent. One that has never answered this leader may be about to start, and has as
    /// much time for it as if it had answered when it was first expected to.
    fn silence(&mut self, id: GroupId, last_answer: Option<Duration>, now: Instant) -> Duration {
        match last_answer {
            Some(ago) => {
                self.unheard.remove(&id);
                ago
            }
            None => now - *self.unheard.entry(id).or_insert(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_partitions_are_handed_over_in_any_second() {
        let (mut leadership, begin) = (Leadership::default(), Instant::now());
        let mut handed_over = Vec::new();
        for at_ms in (0..2_500).step_by(100) {
            let now = begin + Duration::from_millis(at_ms);
            if leadership.may_hand_over(now) {
                leadership.has_handed_over(now);
                handed_over.push(at_ms);
            }
        }
        let expected = [0, 100, 200, 300, 1000, 1100, 1200, 1300, 2000, 2100, 2200, 2300];
        assert_eq!(handed_over, expected);
    }

    #[test]
    fn who_has_never_answered_is_silent_since_it_was_expected_to() {
        let (mut leadership, now) = (Leadership::default(), Instant::now());
        let mut silence = |replica, last_answer: Option<u64>, at| {
            let last_answer = last_answer.map(Duration::from_secs);
            let id = GroupId { partition: 0, replica };
            leadership.silence(id, last_answer, now + Duration::from_secs(at)).as_secs()
        };
        assert_eq!(silence(1, None, 100), 0);
        assert_eq!(silence(2, None, 150), 0, "it was taken in later");
        assert_eq!((silence(1, None, 400), silence(2, None, 400)), (300, 250));
        assert_eq!(silence(1, Some(2), 401), 2);
    }
}
