//! Says again who the node is and where its replicas have their state, if the log has lost that.
//!
//! The meta group's checkpoint has the table of the cluster, which tells both.

use consensus::repair::restore_records;
use consensus::storage::log::LogStore;
use consensus::{FIRST_NODE, GroupId, NodeIdentity};
use model::storage::{StateStore, StorageError};
use uuid::Uuid;

use super::gone::stored_table;
use crate::meta::table::META_REPLICA;

/// Writes down what `log` lacks of it, for a node without others.
pub(super) fn restore(log: &dyn LogStore, state: &dyn StateStore) -> Result<(), StorageError> {
    let meta = GroupId { partition: GroupId::META_PARTITION, replica: META_REPLICA };
    restore_records(log, state, None, [meta])?;
    let Some(table) = stored_table(log, state)? else { return Ok(()) };
    let mut nodes = table.members();
    let node = nodes.next().map_or(FIRST_NODE, |node| node.id);
    if table.cluster == [0; 16] || nodes.next().is_some() {
        return Ok(());
    }
    let identity = NodeIdentity { cluster: Uuid::from_bytes(table.cluster), node };
    let replicas = table.partitions.iter().flat_map(|partition| {
        let id = partition.id.0;
        partition.all_replicas().map(move |replica| GroupId { partition: id, replica: replica.id })
    });
    restore_records(log, state, Some(identity), replicas)
}
