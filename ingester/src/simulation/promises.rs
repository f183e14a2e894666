//! What a node has promised others, and whether it is still there when its process has been killed.
//!
//! | | |
//! |---|---|
//! | votes | no replica has forgotten the newest one that it has given |
//! | entries | no replica lacks a committed entry that its leader knows it to have |
//!
//! An entry is committed once a majority is known to have it. So a majority of the disks has it, whoever is killed.

use consensus::simulation::{last_vote, stored_last_index};
use consensus::storage::log::{LogRead, Mark};
use consensus::{Candidate, GroupId};

use super::running::Running;
use super::site::Platter;

/// What others count on.
#[derive(Debug)]
pub(super) struct Promises {
    votes: Vec<(GroupId, Candidate)>,
    /// Up to which index the log has to go.
    entries: Vec<(GroupId, u64)>,
}

impl Promises {
    /// Those of the replicas of one node. `all` are the whole cluster's, whose leaders know what others have.
    pub(super) fn of(node: &[Running], all: &[Running]) -> Self {
        let votes = node.iter().map(|replica| (replica.id, replica.now.vote));
        // Before its first vote, a replica shows one that nobody has asked for.
        let votes = votes.filter(|(_, candidate)| candidate.term > 0).collect();
        let mut entries = Vec::new();
        for leader in all {
            let (progress, committed) = (&leader.now.matched, leader.now.committed);
            let Some((progress, committed)) = progress.as_ref().zip(committed) else { continue };
            for (replica, matched) in progress {
                let id = GroupId { replica: *replica, ..leader.id };
                entries.extend(matched.map(|matched| (id, matched.index.min(committed.index))));
            }
        }
        Self { votes, entries }
    }

    /// Looks for them on the node's disk.
    ///
    /// # Errors
    /// Says what is gone.
    pub(super) fn look_at(&self, disk: &Platter) -> Result<(), String> {
        let log = &*disk.log;
        for (id, promised) in &self.votes {
            if last_vote(log, *id).is_none_or(|vote| vote < *promised) {
                return Err(format!("{id} has voted for {promised}, and its disk does not know"));
            }
        }
        for (id, index) in &self.entries {
            // It is on another node, or was deleted once nobody needed it any more.
            if log.mark(*id, Mark::Replica).ok().flatten().is_none() {
                continue;
            }
            let last = stored_last_index(log, *id);
            if last < Some(*index) {
                return Err(format!("{id} had entry {index}, and its disk ends at {last:?}"));
            }
        }
        Ok(())
    }
}
