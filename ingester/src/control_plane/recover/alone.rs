//! Makes a node continue alone, after the others are permanently lost.
//!
//! Each local replica becomes the only member of its group ([`Survivor`]). The meta group forgets the other nodes, and gives
//! the cluster a new ID.
//!
//! The state store may have chunks that were sealed by entries which this log lacks. These chunks are deleted.

use std::collections::BTreeSet;

use chassis::clock::SystemClock;
use consensus::repair::{Survivor, inspect, last_known_members};
use consensus::storage::log::{LogRead, LogStore};
use consensus::{GroupId, NodeIdentity};
use head::delete_sealed_after;
use model::storage::{StateStore, StorageError};
use model::{Clock, PartitionId};

use super::gone::{newest_table, stored_table};
use super::losses::{StoredReplica, losses, node_name};
use crate::control_plane::succession::successor_id;
use crate::level;
use crate::meta::MetaCommand;
use crate::meta::change::change;
use crate::meta::table::Table;
use crate::status::removal_marker::RemovalMarker;

const PREFER_REMOVAL: &str = "if the meta group still has a quorum, use varve cluster remove instead, which keeps the data \
                              of all surviving nodes";

const REMOVED: &str = "this node was removed from its cluster, which has continued without it; recover the cluster from \
                       one of its members, and use --apply only on a copy of this directory, to import its samples";

const RAISES_LEVEL: &str =
    "because partitions start empty, the recovered cluster cannot be downgraded to 0.4.0";

/// Makes every local replica the only one of its group, if `apply`. Adds the kept and the missing data to `report`.
pub(super) fn go_on(
    log: &dyn LogStore,
    state: &dyn StateStore,
    apply: bool,
    removal: Option<&RemovalMarker>,
    report: &mut Vec<String>,
) -> Result<(), StorageError> {
    let Some(before) = NodeIdentity::load(log)? else { return Ok(()) };
    let now = NodeIdentity { cluster: successor_id(before.cluster), ..before };
    let table = newest_table(log, state)?.unwrap_or_default();
    let mut lines = vec![format!("this is the data directory of {}", node_name(&table, now.node))];
    let mut survivor = Survivor::new(now);
    let mut stored = Vec::new();
    let mut meta_replicas = Vec::new();
    let mut news = unheard(log, state)?;
    news.push(MetaCommand::Survive { cluster: *now.cluster.as_bytes(), node: now.node });
    for group in log.groups()?.into_iter().filter(|group| *group != GroupId::NODE) {
        let health = inspect(log, state, group)?;
        let Some(last) = health.last_index() else {
            lines.push(format!("{group} never received data, and starts empty"));
            continue;
        };
        let is_voter = last_known_members(log, state, group).voters.contains_key(&group.replica);
        stored.push(StoredReplica { group, is_voter });
        let verb = if apply { "continues" } else { "would continue" };
        lines.push(format!("{group} {verb} alone after entry {last}"));
        if apply {
            // An interruption is harmless: the same entries seal the same chunks again.
            delete_sealed_after(state, health.state_id, Some(last))?;
        }
        if group.partition == GroupId::META_PARTITION {
            meta_replicas.push(health);
        } else {
            survivor.take_over(&health, std::iter::empty());
        }
    }
    let records = empty_records(table.clone(), &news, &stored);
    lines.extend(losses(&table, now.node, &stored));
    if !records.is_empty() && table.level < level::PARTITION_RECOVERY {
        lines.push(RAISES_LEVEL.to_owned());
    }
    for health in &meta_replicas {
        survivor.take_over(health, news.iter().chain(&records).map(MetaCommand::encode));
    }
    if apply {
        survivor.write(log)?;
        lines.push(format!("the cluster ID is now {}; it was {}", now.cluster, before.cluster));
        if let Some(own) = table.node(now.node).filter(|own| !own.address.is_empty()) {
            lines.push(format!(
                "before you start another node with an empty directory, add {} to its --cluster.peers, unless they list \
                 this node already; otherwise the empty nodes create a second cluster",
                own.address
            ));
        }
    }
    if removal.is_some_and(RemovalMarker::is_set) || table.is_lost(now.node) {
        report.insert(0, REMOVED.to_owned());
    } else if !apply && !table.other_nodes(now.node).is_empty() {
        lines.push(PREFER_REMOVAL.to_owned());
    }
    report.extend(lines);
    Ok(())
}

/// The commands that record the partitions which have no `stored` replica once `news` is applied.
fn empty_records(
    mut table: Table,
    news: &[MetaCommand],
    stored: &[StoredReplica],
) -> Vec<MetaCommand> {
    for command in news {
        change(&mut table, command.clone());
    }
    let now_ms = SystemClock.now_ms();
    let is_stored = |replica: u64| stored.iter().any(|it| it.group.replica == replica);
    let empty = table
        .partitions
        .iter()
        .filter(|it| !it.replicas.iter().any(|replica| is_stored(replica.id)));
    empty.map(|it| MetaCommand::RecordEmpty { partition: it.id, now_ms }).collect()
}

/// What the meta group may not have heard here when the others were lost: that a partition which was being made from
/// another one is complete. The other one may have let go of what that has, and nobody else would ever take it.
fn unheard(log: &dyn LogRead, state: &dyn StateStore) -> Result<Vec<MetaCommand>, StorageError> {
    let table = stored_table(log, state)?;
    let Some(table) = table.filter(|table| table.level >= level::SPLITS) else {
        return Ok(Vec::new());
    };
    let has_settled = |id: PartitionId| {
        let is_making = table.splits.get(&id).is_some_and(|split| split.origin.is_some());
        !is_making && table.partition(id).is_some()
    };
    let mut news = Vec::new();
    for group in log.groups()? {
        let partition = PartitionId(group.partition);
        // A replica on its way is still of the other partition's group.
        if group.partition != GroupId::META_PARTITION && !has_settled(partition) {
            let members = last_known_members(log, state, group);
            let replicas: BTreeSet<u64> =
                members.voters.into_keys().chain(members.learners.into_keys()).collect();
            let replicas = replicas.into_iter().collect();
            // Without effect if others were to take their place.
            news.push(MetaCommand::ConfirmReplicas { partition, replicas });
            news.push(MetaCommand::AssignSlots { partition });
        }
    }
    Ok(news)
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::sync::Arc;

    use cluster::{Topology, TopologyWatch};
    use consensus::simulation::{Content, MemoryLog, log_of, read_entries, replica_record};
    use model::machine::Machine;
    use model::storage::memory::MemoryState;
    use model::{Cut, Key, Region};
    use uuid::Uuid;

    use super::*;
    use crate::meta::Meta;
    use crate::meta::scrapers::ClusterFeature;

    const META: GroupId = GroupId { partition: GroupId::META_PARTITION, replica: 1 };
    const STID: u64 = 1;

    fn meta(state: &Arc<MemoryState>) -> Meta {
        let topology = TopologyWatch::new(Topology::default());
        Meta::restore(STID, Arc::<MemoryState>::clone(state), topology).unwrap()
    }

    /// Writes the log of a replica.
    fn write(log: &MemoryLog, group: GroupId, contents: Vec<Content>) {
        let mut ops = log_of(group, 0, contents);
        ops.push(replica_record(group, STID));
        log.write(&ops).unwrap();
    }

    #[test]
    fn a_partition_that_was_just_split_has_both_halves_afterwards() {
        let level = MetaCommand::Raise { level: level::SPLITS, nodes: vec![1] };
        let split = MetaCommand::Split { partition: PartitionId(0), nodes: vec![1] };
        assert_split_is_completed(vec![level, split], Cut::Slots);
    }

    #[test]
    fn a_split_at_a_key_is_completed_at_that_key() {
        let commands = vec![
            MetaCommand::Raise { level: level::KEY_RANGES, nodes: vec![1] },
            MetaCommand::Enable { feature: ClusterFeature::Scaling },
            MetaCommand::SplitAtKey { partition: PartitionId(0), nodes: vec![1], key: Key(9) },
        ];
        assert_split_is_completed(commands, Cut::Key(Key(9)));
    }

    #[test]
    fn the_report_includes_partitions_that_are_newer_than_the_checkpoint() {
        let log = MemoryLog::default();
        let cluster = [7; 16];
        log.write(&[NodeIdentity { cluster: Uuid::from_bytes(cluster), node: 1 }.record()])
            .unwrap();
        let placement = vec![vec![1], vec![2]];
        let bootstrap = MetaCommand::Bootstrap { cluster, placement, level: level::SPLITS };
        write(&log, META, vec![Content::Command(bootstrap.encode())]);
        write(&log, GroupId { partition: 0, replica: 2 }, vec![Content::Voters(vec![2])]);
        let mut lines = Vec::new();
        go_on(&log, &MemoryState::default(), false, None, &mut lines).unwrap();
        assert_eq!(lines[0], "this is the data directory of node 1");
        assert_eq!(
            lines[3],
            "partition 1 has no replica here, and starts empty; its only copy is in the data directory of node 2"
        );
    }

    #[test]
    fn partitions_that_start_empty_are_recorded_and_raise_the_feature_level() {
        let old = level::KEY_RANGES;
        let new = level::PARTITION_RECOVERY;
        for (level, placement, expected_level, expected) in [
            (old, vec![vec![1]], old, vec![]),
            (old, vec![vec![1], vec![2]], new, vec![PartitionId(1)]),
            (new, vec![vec![1], vec![2]], new, vec![PartitionId(1)]),
        ] {
            let log = MemoryLog::default();
            let state = MemoryState::default();
            let cluster = [7; 16];
            log.write(&[NodeIdentity { cluster: Uuid::from_bytes(cluster), node: 1 }.record()])
                .unwrap();
            let bootstrap = MetaCommand::Bootstrap { cluster, placement, level };
            let raise = MetaCommand::Raise { level, nodes: vec![1] };
            write(&log, META, [bootstrap, raise].map(|it| Content::Command(it.encode())).into());
            write(&log, GroupId { partition: 0, replica: 2 }, vec![Content::Voters(vec![2])]);
            let mut lines = Vec::new();
            go_on(&log, &state, true, None, &mut lines).unwrap();
            let table = newest_table(&log, &state).unwrap().unwrap();
            assert_eq!(table.level, expected_level);
            assert_eq!(lines.iter().any(|line| line == RAISES_LEVEL), level != expected_level);
            assert!(table.recoveries.values().all(|it| it.last_index == 0 && it.resumed_ms > 0));
            assert_eq!(table.recoveries.into_keys().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn the_report_of_a_removed_node_begins_with_the_warning() {
        let log = MemoryLog::default();
        let cluster = [7; 16];
        log.write(&[NodeIdentity { cluster: Uuid::from_bytes(cluster), node: 1 }.record()])
            .unwrap();
        let placement = vec![vec![1]];
        let bootstrap = MetaCommand::Bootstrap { cluster, placement, level: level::SPLITS };
        write(&log, META, vec![Content::Command(bootstrap.encode())]);
        let mut lines = vec!["an earlier line".to_owned()];
        let folder = tempfile::tempdir().unwrap();
        let removal = RemovalMarker::new(folder.path(), Uuid::from_bytes(cluster));
        removal.set();
        go_on(&log, &MemoryState::default(), false, Some(&removal), &mut lines).unwrap();
        assert_eq!(lines[0], REMOVED);
    }

    /// Recovers a new cluster whose log has `commands`, of which only the first is in its checkpoint.
    fn assert_split_is_completed(mut commands: Vec<MetaCommand>, cut: Cut) {
        let (log, state) = (MemoryLog::default(), Arc::new(MemoryState::default()));
        log.write(&[NodeIdentity { cluster: Uuid::from_bytes([7; 16]), node: 1 }.record()])
            .unwrap();
        // Replica 2 is of partition 0, and 3 of what is made from it.
        let (cluster, placement) = ([7; 16], vec![vec![1]]);
        commands.insert(0, MetaCommand::Bootstrap { cluster, placement, level: level::FIRST });
        let before = meta(&state);
        for command in &commands[..2] {
            before.apply(0, &command.encode());
        }
        let mut batch = state.batch();
        before.checkpoint(&mut batch).complete(&mut batch).unwrap();
        state.write(batch).unwrap();
        let command = |command: &MetaCommand| Content::Command(command.encode());
        write(&log, META, commands.iter().map(command).collect());
        for (partition, replica) in [(0, 2), (1, 3)] {
            write(&log, GroupId { partition, replica }, vec![Content::Voters(vec![replica])]);
        }
        go_on(&log, &*state, true, None, &mut Vec::new()).unwrap();
        let after = meta(&Arc::default());
        read_entries(&log, META, &mut |entry| {
            if let Some(command) = entry.command {
                after.apply(entry.id.index, &command);
            }
            ControlFlow::Continue(())
        })
        .unwrap();
        let table = after.table();
        let parts = (table.region_of(PartitionId(0)), table.region_of(PartitionId(1)));
        assert_eq!((Some(parts), table.partitions.len()), (Region::all().split(cut), 2));
        assert!(table.successor(PartitionId(0)).is_none(), "nothing is left to do");
    }
}
