//! What nodes report with their answers, so that the reader can confirm the leaders by itself.
//!
//! A replica saves its vote before it grants it. If a majority of a leader's voters reports the leader's vote after a read
//! began, no later leader had been elected when it began, and the leader's answer has every acknowledged write.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use model::machine::GroupId;

/// Where a node puts its proof for one call, before it answers. If it leaves this empty, as older versions do, it has
/// confirmed its leadership by itself.
pub type ProofSlot = Arc<OnceLock<ReadProof>>;

/// What one node reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadProof {
    /// The saved vote of each of its replicas, leader or not.
    pub votes: Vec<(GroupId, SavedVote)>,
    /// The answer may be used only if all of these are confirmed.
    pub claims: Vec<UnconfirmedLeader>,
}

/// A Raft vote.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SavedVote {
    /// The term.
    pub term: u64,
    /// The replica that was voted for.
    pub candidate: u64,
}

/// A replica that has answered as the leader of its group, without asking the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnconfirmedLeader {
    /// The partition of the group.
    pub partition: u32,
    /// The vote by which it leads.
    pub vote: SavedVote,
    /// The nodes of the group's voters, by replica.
    pub voters: BTreeMap<u64, u64>,
}

/// The votes that were reported since one read began.
#[derive(Debug, Default)]
pub(super) struct VoteTally(BTreeMap<GroupId, SavedVote>);

impl VoteTally {
    pub(super) fn add(&mut self, proof: &ReadProof) {
        self.0.extend(proof.votes.iter().copied());
    }

    /// How many more voters have to confirm `claim`.
    pub(super) fn missing(&self, claim: &UnconfirmedLeader) -> usize {
        let agrees = |replica: &&u64| self.vote(claim, **replica) == Some(claim.vote);
        (claim.voters.len() / 2 + 1).saturating_sub(claim.voters.keys().filter(agrees).count())
    }

    pub(super) fn confirms(&self, claims: &[UnconfirmedLeader]) -> bool {
        claims.iter().all(|claim| self.missing(claim) == 0)
    }

    /// The nodes of the voters of `claim` that have reported no vote.
    pub(super) fn unheard(&self, claim: &UnconfirmedLeader) -> Vec<u64> {
        let voters = claim.voters.iter();
        let unheard = voters.filter(|(replica, _)| self.vote(claim, **replica).is_none());
        unheard.map(|(_, node)| *node).collect()
    }

    fn vote(&self, claim: &UnconfirmedLeader, replica: u64) -> Option<SavedVote> {
        self.0.get(&GroupId { partition: claim.partition, replica }).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_vote_of_a_voter_of_the_same_group_confirms_a_leader() {
        let vote = SavedVote { term: 4, candidate: 11 };
        let voters = BTreeMap::from([(11, 1), (12, 2), (13, 3)]);
        let claim = UnconfirmedLeader { partition: 7, vote, voters };
        for (partition, replica, reported, missing) in [
            (7, 12, vote, 0),
            (7, 11, vote, 1),
            (7, 14, vote, 1),
            (8, 12, vote, 1),
            (7, 12, SavedVote { term: 5, ..vote }, 1),
            (7, 12, SavedVote { term: 3, ..vote }, 1),
            (7, 12, SavedVote { candidate: 13, ..vote }, 1),
        ] {
            let own = (GroupId { partition: 7, replica: 11 }, vote);
            let votes = vec![own, (GroupId { partition, replica }, reported)];
            let mut tally = VoteTally::default();
            tally.add(&ReadProof { votes, claims: vec![] });
            assert_eq!(tally.missing(&claim), missing, "{partition} {replica} {reported:?}");
        }
    }
}
