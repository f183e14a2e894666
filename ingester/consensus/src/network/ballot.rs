//! The votes that a replica asks for in one election, to know which of them makes the majority.
//!
//! Only how long that one takes says how long an election takes. Those that come later, or never, would have changed
//! nothing: their nodes may have been frozen, or cut off.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::Vote;

/// The newest election of one replica. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct Ballots(Arc<Mutex<Option<(Vote, Ballot)>>>);

/// The votes of one election, beside the candidate's own. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(super) struct Ballot(Arc<Mutex<Count>>);

#[derive(Debug, Default)]
struct Count {
    /// Voters that were asked.
    asked: usize,
    granted: usize,
}

impl Ballots {
    /// The replica asks one more voter for `vote`.
    pub(super) fn ask(&self, vote: &Vote) -> Ballot {
        let mut newest = self.0.lock();
        let ballot = match &*newest {
            Some((known, ballot)) if known == vote => ballot.clone(),
            _ => Ballot::default(),
        };
        ballot.0.lock().asked += 1;
        *newest = Some((*vote, ballot.clone()));
        ballot
    }
}

impl Ballot {
    /// Counts a vote that was granted. Tells whether it makes the majority.
    pub(super) fn grant(&self) -> bool {
        let mut count = self.0.lock();
        count.granted += 1;
        count.granted == count.asked.div_ceil(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::term::ElectionTerm;
    use crate::types::LeaderId;

    #[test]
    fn one_vote_of_each_election_makes_the_majority() {
        let ballots = Ballots::default();
        // So many voters there are beside the candidate.
        for (others, decisive) in [(1, 1), (2, 1), (3, 2), (4, 2), (6, 3)] {
            let vote = Vote {
                leader_id: LeaderId { term: ElectionTerm(others), node_id: 1 },
                committed: false,
            };
            let asked: Vec<Ballot> = (0..others).map(|_| ballots.ask(&vote)).collect();
            let makes: Vec<bool> = asked.iter().map(Ballot::grant).collect();
            let expected: Vec<bool> = (1..=others).map(|nth| nth == decisive).collect();
            assert_eq!(makes, expected, "{others} others");
        }
    }
}
