//! Recoveries as a function of the table's commands.

use std::sync::Arc;

use cluster::{Leader, Topology, TopologyWatch};
use consensus::GroupId;
use model::machine::Machine;
use model::storage::memory::MemoryState;

use super::*;
use crate::meta::{Meta, MetaReply, table_key};

const LOST: PartitionId = PartitionId(0);
const KEPT: PartitionId = PartitionId(1);
const COPY: PartitionId = PartitionId(2);

/// Applies `command`, and checks its encoding and the table's. Returns whether it had an effect.
fn changes(meta: &Meta, command: &MetaCommand) -> bool {
    assert_eq!(MetaCommand::decode(&command.encode()).as_ref(), Ok(command));
    let before = meta.table();
    let has_changed = meta.apply(1, &command.encode()) != MetaReply::Unchanged;
    let table = meta.table();
    assert_eq!(has_changed, table != before);
    let key = table_key(1);
    assert_eq!(Table::decode(&key, &table.encode(&key)), Ok(table));
    has_changed
}

/// Five nodes at level 16. [`LOST`] is on `nodes`, with replica IDs from 2, and [`KEPT`] is on 1, 2 and 5.
fn cluster(nodes: &[u64]) -> Meta {
    let topology = TopologyWatch::new(Topology::default());
    let meta = Meta::restore(1, Arc::new(MemoryState::default()), topology).unwrap();
    let level = level::FOUNDERS;
    let placement = vec![nodes.to_vec(), vec![1, 2, 5]];
    changes(&meta, &MetaCommand::Bootstrap { cluster: [7; 16], placement, level });
    changes(&meta, &MetaCommand::Raise { level, nodes: vec![1] });
    changes(&meta, &locate(1));
    for id in 2..=5_u8 {
        let address = format!("node-{id}:1");
        changes(
            &meta,
            &MetaCommand::Enrol { ident: [id; 16], address, zone: String::new(), level },
        );
    }
    meta
}

fn locate(node: u64) -> MetaCommand {
    MetaCommand::Locate { node, address: format!("host-{node}:1"), zone: String::new() }
}

fn removal(nodes: &[u64], staying: &[u64]) -> MetaCommand {
    let partitions = vec![LostPartition { id: LOST, newest_ms: Some(70) }];
    MetaCommand::RemoveLost { nodes: nodes.to_vec(), staying: staying.to_vec(), partitions }
}

fn lose_4_and_5(meta: &Meta) -> bool {
    changes(meta, &removal(&[4, 5], &[1, 2, 3]))
}

fn resumption(meta: &Meta, replica: u64, last_index: u64) -> MetaCommand {
    let epoch = recovery(meta).epoch;
    MetaCommand::ResumePartition(Resumption {
        partition: LOST,
        epoch,
        replica,
        last_index,
        now_ms: 99,
    })
}

fn recovery(meta: &Meta) -> PartitionRecovery {
    meta.table().recoveries[&LOST]
}

fn partition(meta: &Meta, id: PartitionId) -> Partition {
    meta.table().partition(id).unwrap().clone()
}

fn nodes(replicas: &[ReplicaLocation]) -> Vec<u64> {
    replicas.iter().map(|replica| replica.node).collect()
}

#[test]
fn a_removal_names_all_members_and_fences_only_its_partitions() {
    let meta = cluster(&[3, 4, 5]);
    let kept = partition(&meta, KEPT);
    assert!(!changes(&meta, &removal(&[4, 5], &[1, 2])));
    assert!(!changes(&meta, &removal(&[1, 2, 3, 4, 5], &[])));
    assert!(!changes(&meta, &removal(&[4, 5, 6], &[1, 2, 3])));
    assert!(lose_4_and_5(&meta));
    assert!(!lose_4_and_5(&meta));
    let table = meta.table();
    assert_eq!(table.level, level::PARTITION_RECOVERY);
    assert_eq!([LOST, KEPT].map(|id| table.fence_epoch(id)), [Some(table.route_epoch), None]);
    assert_eq!(nodes(&partition(&meta, LOST).replicas), [3]);
    assert_eq!(partition(&meta, LOST).generation, 2);
    assert_eq!(partition(&meta, KEPT), kept);
}

#[test]
fn a_lost_node_has_no_address_and_its_replicas_have_left() {
    let meta = cluster(&[3, 4, 5]);
    lose_4_and_5(&meta);
    for (node, is_lost) in [(2, false), (5, true)] {
        let replica = partition(&meta, KEPT).replica_on(node).unwrap();
        assert_eq!(meta.has_left(GroupId { partition: KEPT.0, replica }), is_lost);
        let replica = meta.table().node(node).unwrap().meta_replica;
        assert_eq!(meta.has_left(GroupId { partition: GroupId::META_PARTITION, replica }), is_lost);
        assert_eq!(meta.topology.current().nodes.contains_key(&node), !is_lost);
    }
}

#[test]
fn no_other_command_changes_a_fenced_partition_or_uses_a_lost_node() {
    let meta = cluster(&[2, 3, 4, 5]);
    lose_4_and_5(&meta);
    for command in [
        MetaCommand::Place { partition: LOST, nodes: vec![1] },
        MetaCommand::Replace { partition: LOST, replica: 2 },
        MetaCommand::Split { partition: LOST, nodes: vec![1] },
        MetaCommand::RaiseGeneration { partition: LOST },
        MetaCommand::Place { partition: KEPT, nodes: vec![1, 2, 4] },
        MetaCommand::Split { partition: KEPT, nodes: vec![5] },
        MetaCommand::Assign { node: 4, duty: Duty::Serves },
        locate(4),
    ] {
        assert!(!changes(&meta, &command), "{command:?}");
    }
    assert!(changes(&meta, &MetaCommand::Place { partition: KEPT, nodes: vec![1, 2, 3, 5] }));
}

#[test]
fn a_fence_is_resumed_once_and_other_survivors_stay_closed() {
    let meta = cluster(&[2, 3, 4, 5]);
    lose_4_and_5(&meta);
    let rival = resumption(&meta, 2, 8);
    assert!(!changes(&meta, &resumption(&meta, 4, 9)), "that replica is lost");
    assert!(changes(&meta, &resumption(&meta, 3, 9)));
    assert!(!changes(&meta, &rival));
    let resumed = partition(&meta, LOST);
    assert_eq!(nodes(&resumed.replicas), [3, 2, 1]);
    assert_eq!(resumed.leaving, [ReplicaLocation { id: 2, node: 2 }]);
    assert_ne!(resumed.replica_on(2), Some(2));
    assert_eq!(resumed.generation, 3);
    assert_eq!(recovery(&meta).stage, RecoveryStage::Ended);
    assert!(!lose_4_and_5(&meta), "a repeated removal fences nothing");
    changes(&meta, &removal(&[3], &[1, 2]));
    assert!(changes(&meta, &resumption(&meta, 2, 8)), "the old replica is still a candidate");
    assert_eq!(partition(&meta, LOST).replica_on(2), Some(2));
}

#[test]
fn a_survivor_on_a_forgotten_node_is_dropped_unless_it_is_chosen() {
    let meta = cluster(&[2, 3, 4, 5]);
    lose_4_and_5(&meta);
    changes(&meta, &MetaCommand::Assign { node: 2, duty: Duty::Gone });
    changes(&meta, &resumption(&meta, 3, 9));
    assert_eq!(partition(&meta, LOST).replica_on(2), None);
}

#[test]
fn a_further_loss_begins_a_new_fence() {
    let meta = cluster(&[3, 4, 5]);
    lose_4_and_5(&meta);
    let outdated = resumption(&meta, 2, 9);
    changes(
        &meta,
        &MetaCommand::RemoveLost { nodes: vec![2], staying: vec![1, 3], partitions: Vec::new() },
    );
    assert!(!changes(&meta, &outdated));
    assert!(changes(&meta, &resumption(&meta, 2, 9)));
    assert_eq!(recovery(&meta).newest_ms, Some(70));
}

#[test]
fn the_time_of_a_loss_is_unknown_once_a_fenced_replica_is_lost() {
    let meta = cluster(&[2, 3, 4, 5]);
    lose_4_and_5(&meta);
    changes(&meta, &removal(&[3], &[1, 2]));
    assert_eq!(recovery(&meta).newest_ms, None);
}

#[test]
fn a_second_recovery_includes_a_loss_that_is_unfinished_or_still_reported() {
    let later_ms = 48 * 3_600_000;
    for (awaits_copies, newest_ms, expected) in [
        (true, later_ms, (Some(70), 9)),
        (false, 500, (Some(70), 40)),
        (false, later_ms, (Some(later_ms), 40)),
    ] {
        let meta = cluster(&[2, 3, 4, 5]);
        if awaits_copies {
            let location = ArchiveLocation::Url("s3://archive".to_owned());
            changes(&meta, &MetaCommand::FoundArchive { location });
        }
        lose_4_and_5(&meta);
        changes(&meta, &resumption(&meta, 3, 9));
        let partitions = vec![LostPartition { id: LOST, newest_ms: Some(newest_ms) }];
        changes(
            &meta,
            &MetaCommand::RemoveLost { nodes: vec![3], staying: vec![1, 2], partitions },
        );
        changes(&meta, &resumption(&meta, partition(&meta, LOST).replicas[0].id, 40));
        assert_eq!((recovery(&meta).newest_ms, recovery(&meta).last_index), expected);
    }
}

#[test]
fn a_partition_without_survivors_gets_a_replica_on_the_least_used_node() {
    let meta = cluster(&[4, 5]);
    lose_4_and_5(&meta);
    let replicas = partition(&meta, LOST).replicas;
    assert_eq!(nodes(&replicas), [3]);
    changes(&meta, &resumption(&meta, replicas[0].id, 0));
    assert_eq!(recovery(&meta).newest_ms, None);
}

#[test]
fn unconfirmed_splits_are_canceled_and_their_learners_can_be_the_survivors() {
    let meta = cluster(&[4, 5]);
    changes(&meta, &MetaCommand::Split { partition: LOST, nodes: vec![1, 2] });
    changes(&meta, &MetaCommand::Split { partition: KEPT, nodes: vec![3, 4] });
    let learners = partition(&meta, COPY).replicas;
    lose_4_and_5(&meta);
    assert_eq!(partition(&meta, LOST).replicas, learners);
    assert_eq!(meta.table().partitions.len(), 2);
}

#[test]
fn a_resumed_partition_gets_no_write_for_the_region_of_its_confirmed_split() {
    let meta = cluster(&[3, 4, 5]);
    changes(&meta, &MetaCommand::Split { partition: LOST, nodes: vec![1] });
    let replicas = vec![partition(&meta, COPY).replicas[0].id];
    changes(&meta, &MetaCommand::ConfirmReplicas { partition: COPY, replicas });
    let regions = [LOST, COPY].map(|id| meta.table().region_of(id));
    lose_4_and_5(&meta);
    changes(&meta, &resumption(&meta, 2, 9));
    let routes = meta.routes().current();
    assert_eq!([LOST, COPY].map(|id| routes.regions.region(id)), regions);
}

#[test]
fn a_recovery_awaits_the_copies_of_a_shared_archive_and_forgets_only_the_old_leader() {
    let meta = cluster(&[3, 4, 5]);
    let location = ArchiveLocation::Url("s3://archive".to_owned());
    changes(&meta, &MetaCommand::FoundArchive { location });
    let elect =
        |node, term| meta.topology.update(|it| it.learn_leader(LOST, Leader { node, term }));
    lose_4_and_5(&meta);
    elect(4, 900);
    changes(&meta, &resumption(&meta, 2, 9));
    elect(3, 5);
    let PartitionRecovery { stage, epoch, .. } = recovery(&meta);
    assert_eq!(stage, RecoveryStage::AwaitsCopies);
    assert!(!changes(&meta, &MetaCommand::EndRecovery { partition: LOST, epoch: epoch - 1 }));
    assert!(changes(&meta, &MetaCommand::EndRecovery { partition: LOST, epoch }));
    changes(&meta, &MetaCommand::RaiseGeneration { partition: LOST });
    assert_eq!(meta.topology.current().partitions[0].leader, Some(3));
}

#[test]
fn a_partition_that_is_split_from_an_emptied_one_counts_as_emptied() {
    for (last_index, expected) in [(0, Some(99)), (9, None)] {
        let meta = cluster(&[3, 4, 5]);
        lose_4_and_5(&meta);
        changes(&meta, &resumption(&meta, 2, last_index));
        assert!(changes(&meta, &MetaCommand::Split { partition: LOST, nodes: vec![1] }));
        let replicas = vec![partition(&meta, COPY).replicas[0].id];
        changes(&meta, &MetaCommand::ConfirmReplicas { partition: COPY, replicas });
        assert!(changes(&meta, &MetaCommand::AssignSlots { partition: COPY }));
        let emptied = [LOST, COPY, KEPT].map(|id| meta.table().emptied_ms(id));
        assert_eq!(emptied, [expected, expected, None]);
    }
}

#[test]
fn an_offline_recovery_lifts_all_fences() {
    let meta = cluster(&[3, 4, 5]);
    lose_4_and_5(&meta);
    changes(&meta, &MetaCommand::Survive { cluster: [8; 16], node: 3 });
    assert_eq!(recovery(&meta).stage, RecoveryStage::Ended);
}

/// The bytes follow `docs/internals/formats/raft_log.md`, and later versions must read them.
#[test]
fn the_record_of_an_empty_partition_is_the_golden_bytes() {
    let golden = [1_u8, 34, 7, 0, 0, 0, 6, 5, 4, 3, 2, 1, 0, 0];
    let command = MetaCommand::RecordEmpty { partition: PartitionId(7), now_ms: 0x0102_0304_0506 };
    assert_eq!(command.encode().to_vec(), golden);
    assert_eq!(MetaCommand::decode(&golden), Ok(command));
}
