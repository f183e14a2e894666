//! Replicas of which nothing is left, although nobody else has what they had.

use consensus::repair::{commands_after_checkpoint, may_bootstrap};
use consensus::storage::log::LogRead;
use consensus::storage::read_state_id;
use consensus::{GroupId, NodeIdentity};
use model::storage::{StateStore, StorageError};

use crate::meta::change::change;
use crate::meta::table::{Partition, Table};
use crate::meta::{MetaCommand, read_table};

fn meta_replica(log: &dyn LogRead) -> Result<Option<GroupId>, StorageError> {
    let is_meta =
        |group: &GroupId| group.partition == GroupId::META_PARTITION && *group != GroupId::NODE;
    Ok(log.groups()?.into_iter().find(is_meta))
}

/// The meta group's table in the node's last checkpoint; `None` if that cannot be read.
pub(super) fn stored_table(
    log: &dyn LogRead,
    state: &dyn StateStore,
) -> Result<Option<Table>, StorageError> {
    let Some(meta) = meta_replica(log)? else { return Ok(None) };
    Ok(read_state_id(log, meta)?.and_then(|state_id| read_table(state_id, state).ok()))
}

/// The [`stored_table`] with all later commands of the log, which a node commits when it continues alone.
pub(super) fn newest_table(
    log: &dyn LogRead,
    state: &dyn StateStore,
) -> Result<Option<Table>, StorageError> {
    let Some(meta) = meta_replica(log)? else { return Ok(None) };
    let Some(mut table) = stored_table(log, state)? else { return Ok(None) };
    for command in commands_after_checkpoint(log, state, meta)? {
        // A running node also skips a command that it cannot decode.
        if let Ok(command) = MetaCommand::decode(&command) {
            change(&mut table, command);
        }
    }
    Ok(Some(table))
}

/// Whether the log knows every replica that only this node has. `false` also if the table cannot be read.
pub(crate) fn lacks_nothing(
    log: &dyn LogRead,
    state: &dyn StateStore,
) -> Result<bool, StorageError> {
    Ok(stored_table(log, state)?.is_some() && gone(log, state)?.is_empty())
}

/// Those that the table lists as the only ones of their partitions, on this node, and that the log does not know.
pub(super) fn gone(
    log: &dyn LogRead,
    state: &dyn StateStore,
) -> Result<Vec<GroupId>, StorageError> {
    let (identity, table) = (NodeIdentity::load(log)?, stored_table(log, state)?);
    let Some((identity, table)) = identity.zip(table) else { return Ok(Vec::new()) };
    // The next start founds what is not there yet.
    if may_bootstrap(log)? {
        return Ok(Vec::new());
    }
    let known = log.groups()?;
    let is_alone = |partition: &&Partition| {
        partition.all_replicas().count() == 1 && table.copied_by(partition.id).is_none()
    };
    let here = table.partitions.iter().filter(is_alone).filter_map(|partition| {
        let replica = partition.replica_on(identity.node)?;
        Some(GroupId { partition: partition.id.0, replica })
    });
    Ok(here.filter(|id| !known.contains(id)).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster::{Topology, TopologyWatch};
    use consensus::simulation::{MemoryLog, replica_record};
    use consensus::storage::log::{LogOp, LogStore as _, Mark};
    use model::machine::Machine as _;
    use model::storage::memory::MemoryState;
    use uuid::Uuid;

    use super::*;
    use crate::meta::{Meta, MetaCommand};

    const META: GroupId = GroupId { partition: GroupId::META_PARTITION, replica: 1 };
    /// The only partition's only replica.
    const OWN: GroupId = GroupId { partition: 0, replica: 2 };

    /// A node with a meta group and one partition, under the state ids 1 and 2.
    fn node() -> (MemoryLog, Arc<MemoryState>) {
        let (log, state) = (MemoryLog::default(), Arc::new(MemoryState::default()));
        let identity = NodeIdentity { cluster: Uuid::from_bytes([7; 16]), node: 1 };
        log.write(&[identity.record(), replica_record(META, 1), replica_record(OWN, 2)]).unwrap();
        let topology = TopologyWatch::new(Topology::default());
        let meta = Meta::restore(1, Arc::<MemoryState>::clone(&state), topology).unwrap();
        let (cluster, placement) = ([7; 16], vec![vec![1]]);
        let found = MetaCommand::Bootstrap { cluster, placement, level: 1 };
        meta.apply(0, &found.encode());
        let mut batch = state.batch();
        meta.checkpoint(&mut batch).complete(&mut batch).unwrap();
        state.write(batch).unwrap();
        (log, state)
    }

    #[test]
    fn a_replica_that_only_this_node_has_is_missed() {
        for (lost, expected) in [(None, true), (Some(OWN), false), (Some(META), false)] {
            let (log, state) = node();
            let clear = |group| LogOp::Clear { group, mark: Mark::Replica };
            log.write(&lost.map(clear).into_iter().collect::<Vec<_>>()).unwrap();
            assert_eq!(lacks_nothing(&log, &*state).unwrap(), expected, "{lost:?}");
        }
    }
}
