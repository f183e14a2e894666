//! States that belong to no replica any more. A start deletes them.
//!
//! ```text
//!  it came in part           nothing says what it covers
//!  it was replaced           the replica's log says so, until it is deleted
//!  it came as a whole, and   no replica has it; the node stopped right before one would have gone on from it
//!  was never gone on from
//! ```
//!
//! The last ones look like the state of a replica whose record is lost, which a person may still want. So they stay
//! as long as anything is missing that this node alone has.

use std::collections::BTreeSet;

use model::machine::GroupId;
use model::storage::keys::applied_key;
use model::storage::{Column, StateStore, StorageError};
use tracing::info;

use crate::codec;
use crate::integrity::state_ids;
use crate::snapshot::delete_state;
use crate::storage::LacksNothing;
use crate::storage::keys::mark_key;
use crate::storage::log::{LogOp, LogRead, LogStore, Mark};

/// Deletes them. Only for a node whose log writer does not run yet.
///
/// # Errors
/// When a store fails.
pub fn delete_orphans(
    log: &dyn LogStore,
    state: &dyn StateStore,
    lacks_nothing: LacksNothing,
) -> Result<(), StorageError> {
    let (groups, mut cleared) = (log.groups()?, Vec::new());
    for group in &groups {
        let Some(value) = log.mark(*group, Mark::Discarded)? else { continue };
        // One that cannot be read costs some disk, and deletes nothing that it should not.
        if let Ok(state_id) = codec::decode_number(&mark_key(*group, Mark::Discarded), &value) {
            info!(%group, state_id, "deleting orphaned replica data");
            delete_state(state, state_id)?;
        }
        cleared.push(LogOp::Clear { group: *group, mark: Mark::Discarded });
    }
    let owned = owned_states(log, &groups)?;
    for state_id in state_ids(state)? {
        if state.get(Column::Meta, &applied_key(state_id))?.is_none() {
            info!(state_id, "deleting a partially received checkpoint");
            delete_state(state, state_id)?;
        } else if owned.as_ref().is_some_and(|owned| !owned.contains(&state_id))
            && lacks_nothing(log, state)?
        {
            info!(state_id, "deleting a checkpoint that no replica has installed");
            delete_state(state, state_id)?;
        }
    }
    if !cleared.is_empty() {
        log.write(&cleared)?;
        log.sync()?;
    }
    Ok(())
}

/// The states that replicas have; `None` when that cannot be told of one of them.
fn owned_states(
    log: &dyn LogRead,
    groups: &[GroupId],
) -> Result<Option<BTreeSet<u64>>, StorageError> {
    let mut owned = BTreeSet::new();
    for group in groups {
        let Some(value) = log.mark(*group, Mark::Replica)? else { continue };
        let Ok(state_id) = codec::decode_number(&mark_key(*group, Mark::Replica), &value) else {
            return Ok(None);
        };
        owned.insert(state_id);
    }
    Ok(Some(owned))
}

#[cfg(test)]
mod tests;
