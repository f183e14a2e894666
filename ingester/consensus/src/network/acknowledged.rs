//! What the followers of a leader have acknowledged, to notice one that has lost it.
//!
//! A follower acknowledges what it has synced, and whoever leads counts on it from then on. Only a disk that loses what
//! was synced breaks that, or a person who sets its volume back to an older state. Such a replica has forgotten whom it
//! voted for, too. It is sent again what it lacks, and whoever hosts the groups should have another one take its place.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::machine::GroupId;
use openraft::raft::{StreamAppendError, StreamAppendResult};
use parking_lot::Mutex;
use tracing::error;

use crate::types::{LogId, TypeConfig, Vote};

/// What one replica has been answered by its followers while it leads. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acknowledged(Arc<Mutex<Acknowledgements>>);

#[derive(Debug, Default)]
struct Acknowledgements {
    /// Since when it leads. What was not committed before may have been overruled.
    leads_by: Option<Vote>,
    last: BTreeMap<u64, Option<LogId>>,
    reverted: BTreeSet<u64>,
}

impl Acknowledged {
    /// The replica leads by `vote`. What it heard as the leader of an earlier term does not count any more.
    pub(super) fn lead_by(&self, vote: &Vote) {
        let mut heard = self.0.lock();
        if heard.leads_by != Some(*vote) {
            *heard = Acknowledgements { leads_by: Some(*vote), ..Acknowledgements::default() };
        }
    }

    /// Notes what a `follower` of `group` has answered.
    pub(super) fn note(
        &self,
        group: GroupId,
        follower: u64,
        answer: &StreamAppendResult<TypeConfig>,
    ) {
        let mut heard = self.0.lock();
        let Acknowledgements { last, reverted, .. } = &mut *heard;
        let last = last.entry(follower).or_default();
        match answer {
            Ok(matching) => *last = (*last).max(*matching),
            Err(StreamAppendError::Conflict(lacks)) if *last >= Some(*lacks) => {
                if reverted.insert(follower) {
                    let (lacks, last) = (lacks.index, last.map(|last| last.index));
                    error!(
                        %group, follower, lacks, last,
                        "a follower lacks entries that it had acknowledged: its disk has lost them, or its volume \
                         was restored to an older state"
                    );
                }
            }
            Err(_) => {}
        }
    }

    /// The followers that lack something, or did, that they had acknowledged.
    pub(crate) fn reverted(&self) -> Vec<u64> {
        self.0.lock().reverted.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::term::ElectionTerm;
    use crate::types::LeaderId;

    const GROUP: GroupId = GroupId { partition: 0, replica: 1 };

    fn leader(term: u64) -> Vote {
        Vote { leader_id: LeaderId { term: ElectionTerm(term), node_id: 1 }, committed: true }
    }

    fn entry(term: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term: ElectionTerm(term), node_id: 1 }, index }
    }

    #[test]
    fn a_follower_has_reverted_when_it_lacks_what_it_has_acknowledged_to_this_leader() {
        let acknowledged = Acknowledged::default();
        let note = |follower, answer: StreamAppendResult<TypeConfig>| {
            acknowledged.note(GROUP, follower, &answer);
            acknowledged.reverted()
        };
        let conflict = |at| Err(StreamAppendError::Conflict(at));
        acknowledged.lead_by(&leader(3));
        assert_eq!(note(2, conflict(entry(2, 9))), [0; 0], "the leader looks for where it ends");
        assert_eq!(note(2, Ok(Some(entry(2, 5)))), [0; 0]);
        assert_eq!(note(2, conflict(entry(2, 6))), [0; 0], "it has not said that it has this one");
        assert_eq!(note(2, Ok(Some(entry(3, 12)))), [0; 0]);
        assert_eq!(note(3, conflict(entry(3, 12))), [0; 0], "somebody else has");
        acknowledged.lead_by(&leader(3));
        assert_eq!(note(2, conflict(entry(3, 12))), [2]);
        acknowledged.lead_by(&leader(5));
        assert_eq!(note(2, conflict(entry(3, 12))), [0; 0], "another leader may have overruled it");
    }
}
