//! Says again who the node is and where its replicas have their state, if the log has lost that.
//!
//! Both are written once, when a node begins, so nothing newer tells the same. But the checkpoints do: each has the members
//! of its group. Which groups there are, and which cluster, is known by whoever hosts them.

use std::collections::BTreeMap;

use model::machine::GroupId;
use model::storage::{StateStore, StorageError};

use super::cut_mark;
use crate::codec;
use crate::identity::NodeIdentity;
use crate::integrity::state_ids;
use crate::snapshot::read_applied;
use crate::storage::log::{LogStore, Mark};

/// Writes down what `log` lacks of the records of `identity` and `replicas`, for a node without others.
///
/// # Errors
/// When a store cannot be read or written.
pub fn restore_records(
    log: &dyn LogStore,
    state: &dyn StateStore,
    identity: Option<NodeIdentity>,
    replicas: impl IntoIterator<Item = GroupId>,
) -> Result<(), StorageError> {
    let mut states = BTreeMap::new();
    for (state_id, members) in members_by_state(state)? {
        if let [replica] = members[..] {
            states.insert(replica, state_id);
        }
    }
    let mut records = Vec::new();
    if let Some(identity) = identity
        && log.mark(GroupId::NODE, Mark::Node)?.is_none()
    {
        records.push(identity.record());
    }
    for group in replicas {
        if log.mark(group, Mark::Replica)?.is_some() {
            continue;
        }
        let record = states
            .get(&group.replica)
            .map(|state_id| codec::put_number(group, Mark::Replica, *state_id));
        // Without a checkpoint, all that the replica has is its log.
        let has_entries = log.last_index(group)?.is_some();
        records.extend(record.or_else(|| cut_mark(group).filter(|_| has_entries)));
    }
    log.write(&records)?;
    log.sync()
}

/// Whether a group had other members when its last checkpoint was written.
///
/// # Errors
/// When the store cannot be read.
pub fn had_others(state: &dyn StateStore) -> Result<bool, StorageError> {
    Ok(members_by_state(state)?.iter().any(|(_, members)| members.len() > 1))
}

/// The replicas of the group of each checkpoint. What is damaged is reported later.
fn members_by_state(state: &dyn StateStore) -> Result<Vec<(u64, Vec<u64>)>, StorageError> {
    let members = |state_id| {
        let applied = read_applied(state, state_id).ok()?;
        Some((state_id, applied.membership.nodes().map(|(replica, _)| *replica).collect()))
    };
    Ok(state_ids(state)?.into_iter().filter_map(members).collect())
}
