//! Notices a leader whose committed entries contradict what a follower has applied.
//!
//! Raft rules that out unless a disk loses what it had synced, as a volume does that is restored from an older snapshot.
//! Such a node can form a quorum with one that was down, and elect a leader that lacks acknowledged writes. openraft takes
//! a follower's committed entries to match any leader's, so nothing else reports it. Comparing ids is enough, because terms
//! do not repeat ([`crate::term`]).

use openraft::raft::AppendEntriesRequest;

use crate::codec::Applied;
use crate::types::{Entry, LogId, Payload, TypeConfig, Vote};

/// The newest entry that must have been committed, because its leader has logged more after it than it may have uncommitted
/// ([`model::machine::Machine::uncommitted_max`]).
pub(crate) fn implied_commit(
    newest_first: impl Iterator<Item = Entry>,
    uncommitted_max: impl Fn(&[u8]) -> Option<usize>,
) -> Option<LogId> {
    let (mut leader, mut later) = (None, 0);
    for Entry { log_id, payload } in newest_first {
        let Payload::Normal(command) = payload else { continue };
        let Some(limit) = uncommitted_max(&command.0) else { continue };
        if leader.replace(log_id.leader_id) != Some(log_id.leader_id) {
            later = 0;
        }
        if later >= limit {
            return Some(log_id);
        }
        later += 1;
    }
    None
}

/// Whether `request` names an entry that must be in the same log as `applied`, but cannot. `vote` is the follower's.
pub(crate) fn contradicts(
    request: &AppendEntriesRequest<TypeConfig>,
    applied: LogId,
    vote: Option<Vote>,
) -> bool {
    // Only a deposed leader may lack a committed entry, and then only in the uncommitted part of its log.
    let is_current = vote.is_some_and(|vote| request.vote.leader_id >= vote.leader_id);
    let committed = request.leader_commit.map(|id| id.index);
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let named = request.prev_log_id.into_iter().chain(entries).chain(request.leader_commit);
    named.filter(|id| is_current || Some(id.index) <= committed).any(|id| diverge(id, applied))
}

/// Whether `applied` is neither in the history of `snapshot`, nor after it.
pub(crate) fn snapshot_contradicts(snapshot: &Applied, applied: LogId) -> bool {
    snapshot.term_bounds.iter().chain(&snapshot.log_id).any(|id| diverge(*id, applied))
}

/// Ids are ordered by leader first. Within one log, that is also the order of their indexes.
fn diverge(a: LogId, b: LogId) -> bool {
    a.cmp(&b) != a.index.cmp(&b.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::term::ElectionTerm;
    use crate::types::{Command, LeaderId};

    fn id((term, index): (u64, u64)) -> LogId {
        LogId::new(LeaderId { term: ElectionTerm(term), node_id: 1 }, index)
    }

    #[test]
    fn an_entry_was_committed_if_its_leader_has_logged_more_than_may_be_in_flight() {
        // The term of each entry, and whether its command is limited.
        for (log, expected) in [
            (&[(1, 1), (1, 1)][..], None),
            (&[(1, 1), (1, 1), (1, 1), (1, 1)], Some((1, 1))),
            (&[(1, 1), (1, 0), (1, 0), (1, 1)], None),
            (&[(1, 1), (1, 1), (2, 1), (2, 1)], None),
            (&[(1, 1), (1, 1), (1, 1), (2, 1)], Some((1, 0))),
        ] {
            let entry = |(index, (term, is_limited)): (usize, &(u64, u8))| Entry {
                log_id: id((*term, index as u64)),
                payload: Payload::Normal(Command(vec![*is_limited].into())),
            };
            let entries = log.iter().enumerate().map(entry).rev();
            let found = implied_commit(entries, |command| (command == [1]).then_some(2));
            assert_eq!(found, expected.map(id), "{log:?}");
        }
    }

    #[test]
    fn a_snapshot_contradicts_exactly_the_entries_of_other_histories() {
        let (terms, mut snapshot) = ([1, 1, 1, 3, 3, 3, 5, 5], Applied::default());
        terms.into_iter().zip(0..).for_each(|entry| snapshot.advance(id(entry)));
        for (own, index) in terms.into_iter().zip(0..).skip(2) {
            for term in 1..=6 {
                assert_eq!(snapshot_contradicts(&snapshot, id((term, index))), term != own);
            }
        }
    }

    #[test]
    fn uncommitted_entries_of_another_history_contradict_unless_their_leader_is_deposed() {
        let applied = id((3, 10));
        // The result for the current leader, and for a deposed one.
        for (previous, committed, expected) in [
            ((2, 4), (3, 10), [false, false]),
            ((3, 10), (5, 20), [false, false]),
            ((2, 12), (2, 8), [true, false]),
            ((4, 9), (3, 8), [true, false]),
            ((4, 10), (4, 20), [true, true]),
            ((2, 4), (4, 8), [true, true]),
            ((2, 4), (2, 11), [true, true]),
        ] {
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(ElectionTerm(5), 1),
                prev_log_id: Some(id(previous)),
                entries: Vec::new(),
                leader_commit: Some(id(committed)),
            };
            let votes = [5, 6].map(|term| Some(Vote::new_committed(ElectionTerm(term), 1)));
            let found = votes.map(|vote| contradicts(&request, applied, vote));
            assert_eq!(found, expected, "{previous:?} {committed:?}");
        }
    }
}
