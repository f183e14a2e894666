//! Notices a leader whose committed entries contradict what a follower has applied.
//!
//! Raft rules that out unless a disk loses what it had synced, as a volume does that is restored from an older snapshot.
//! Such a node can form a quorum with one that was down, and elect a leader that lacks acknowledged writes. openraft takes
//! a follower's committed entries to match any leader's, so nothing else reports it.

use openraft::raft::AppendEntriesRequest;

use crate::types::{Entry, LogId, Payload, TypeConfig};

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

/// Whether `request` names a committed entry that cannot be in the same log as `applied`.
pub(crate) fn contradicts(request: &AppendEntriesRequest<TypeConfig>, applied: LogId) -> bool {
    let Some(committed) = request.leader_commit else { return false };
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let named = request.prev_log_id.into_iter().chain(entries);
    let mut committed = named.take_while(|id| id.index <= committed.index).chain([committed]);
    // Ids are ordered by leader first. Within one log, that is also the order of their indexes.
    committed.any(|id| id.cmp(&applied) != id.index.cmp(&applied.index))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Command, LeaderId, Vote};

    fn id((term, index): (u64, u64)) -> LogId {
        LogId::new(LeaderId { term, node_id: 1 }, index)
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
    fn only_committed_entries_of_another_history_contradict() {
        let applied = id((3, 10));
        for (previous, committed, expected) in [
            ((2, 4), (3, 10), false),
            ((3, 10), (5, 20), false),
            // A deposed leader's entry that was never committed.
            ((2, 12), (2, 8), false),
            ((4, 9), (3, 8), false),
            ((4, 10), (4, 20), true),
            ((2, 4), (4, 8), true),
            ((2, 4), (2, 11), true),
        ] {
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(5, 1),
                prev_log_id: Some(id(previous)),
                entries: Vec::new(),
                leader_commit: Some(id(committed)),
            };
            assert_eq!(contradicts(&request, applied), expected, "{previous:?} {committed:?}");
        }
    }
}
