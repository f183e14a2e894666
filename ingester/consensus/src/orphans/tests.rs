//! A node's state store with more in it than its replicas have.

use model::storage::memory::MemoryState;

use super::*;
use crate::codec::{Applied, put_number};
use crate::simulation::MemoryLog;
use crate::term::ElectionTerm;
use crate::types::{LeaderId, LogId};

/// The node's replicas. Their states are under the ids 1 and 2.
const REPLICAS: [GroupId; 2] =
    [GroupId { partition: 0, replica: 7 }, GroupId { partition: 1, replica: 8 }];

/// Has a checkpoint stand under `state_id`, with something in it.
fn put_checkpoint(state: &MemoryState, state_id: u64) {
    let log_id =
        Some(LogId { leader_id: LeaderId { term: ElectionTerm(1), node_id: 1 }, index: 9 });
    let (mut batch, key) = (state.batch(), applied_key(state_id));
    let applied = Applied { log_id, ..Applied::default() };
    batch.put(Column::Meta, &key, &codec::encode_applied(&key, &applied));
    batch.put(Column::Pages, &key_of(state_id), b"a page");
    state.write(batch).unwrap();
}

fn key_of(state_id: u64) -> Vec<u8> {
    [&state_id.to_be_bytes()[..], b"page"].concat()
}

fn node() -> (MemoryLog, MemoryState) {
    let (log, state) = (MemoryLog::default(), MemoryState::default());
    for (state_id, replica) in (1..).zip(REPLICAS) {
        log.write(&[put_number(replica, Mark::Replica, state_id)]).unwrap();
        put_checkpoint(&state, state_id);
    }
    (log, state)
}

#[test]
fn a_checkpoint_that_no_replica_has_gone_on_from_is_deleted() {
    let (log, state) = node();
    put_checkpoint(&state, 5);
    delete_orphans(&log, &state, |_, _| Ok(true)).unwrap();
    assert_eq!(state_ids(&state).unwrap(), [1, 2]);
    assert_eq!(state.get(Column::Pages, &key_of(5)).unwrap(), None);
}

#[test]
fn nothing_is_deleted_while_a_replica_is_missing_that_it_may_belong_to() {
    let (log, state) = node();
    log.write(&[LogOp::Clear { group: REPLICAS[1], mark: Mark::Replica }]).unwrap();
    delete_orphans(&log, &state, |_, _| Ok(false)).unwrap();
    assert_eq!(state_ids(&state).unwrap(), [1, 2]);
    let (log, state) = node();
    log.write(&[LogOp::Put { group: REPLICAS[1], mark: Mark::Replica, value: vec![1] }]).unwrap();
    delete_orphans(&log, &state, |_, _| Ok(true)).unwrap();
    assert_eq!(state_ids(&state).unwrap(), [1, 2], "a record that cannot be read may be its own");
}
