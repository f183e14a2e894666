//! Who may go on without a damaged replica, by what it still knows of the others.

use model::PartitionId;
use model::machine::ReplicaLocation;

use super::*;
use crate::meta::splits::{SplitOrigin, SplitState};

const ID: GroupId = GroupId { partition: 0, replica: 1 };

/// Replicas with the ids of their nodes.
fn partition(replicas: &[u64]) -> Partition {
    let replicas = replicas.iter().map(|id| ReplicaLocation { id: *id, node: *id }).collect();
    Partition { id: PartitionId(0), generation: 1, replicas, leaving: Vec::new() }
}

/// What becomes of replica 1 when these voted as far as it knows.
fn plan_for(replicas: &[u64], voters: &[u64]) -> RepairPlan {
    let voters = voters.iter().map(|voter| (*voter, *voter)).collect();
    let members = Members { voters, ..Members::default() };
    repair_plan(&Table::default(), &partition(replicas), ID, &members)
}

#[test]
fn a_replica_is_replaced_when_the_others_are_a_majority() {
    assert_eq!(plan_for(&[1, 2, 3], &[1, 2, 3]), RepairPlan::Replace);
    assert_eq!(plan_for(&[1, 2, 3], &[]), RepairPlan::Replace, "the table alone says so");
    assert_eq!(plan_for(&[2, 1], &[2]), RepairPlan::Replace, "it only listened");
}

#[test]
fn what_a_partition_is_made_from_has_everything() {
    let origin =
        Some(SplitOrigin { partition: PartitionId(7), cut: model::Cut::Slots, is_copied: false });
    let mut table = Table::default();
    table.splits.insert(PartitionId(0), SplitState { epoch: 1, origin });
    let plan = |table: &Table| repair_plan(table, &partition(&[1]), ID, &Members::default());
    assert_eq!(plan(&table), RepairPlan::Replace);
    table.splits.values_mut().for_each(|split| split.origin = None);
    assert_eq!(plan(&table), RepairPlan::AskOperator);
}

#[test]
fn the_last_copy_is_kept() {
    assert_eq!(plan_for(&[1], &[1]), RepairPlan::AskOperator);
    assert_eq!(plan_for(&[1], &[1, 2, 3]), RepairPlan::AskOperator, "the others have left since");
    assert_eq!(
        plan_for(&[1, 2, 3], &[1]),
        RepairPlan::AskOperator,
        "the others are not filled yet"
    );
    assert_eq!(plan_for(&[1, 2], &[1, 2]), RepairPlan::AskOperator, "one of two elects nobody");
    assert_eq!(plan_for(&[1, 2], &[]), RepairPlan::AskOperator);
}

#[test]
fn what_fails_again_and_again_rests_longer_each_time_until_it_was_well_for_an_hour() {
    let (mut rest, start) = (Cooldown::default(), Instant::now());
    let mut tries = |seconds: std::ops::Range<u64>| {
        let may_try = |second: &u64| rest.may_try(start + Duration::from_secs(*second));
        seconds.filter(may_try).collect::<Vec<_>>()
    };
    assert_eq!(tries(0..1_000), [0, 1, 5, 21, 85, 341, 641, 941]);
    assert_eq!(tries(1_241 + 3_600..4_850), [4_841, 4_842, 4_846]);
}

#[test]
fn a_partition_whose_new_replicas_fail_as_well_gets_the_next_one_later() {
    let (quarantine, partition, mut now) = (Quarantine::default(), PartitionId(0), Instant::now());
    for rest_s in [0, 1, 4, 16] {
        let rest = Duration::from_secs(rest_s);
        let early = (now + rest).checked_sub(Duration::from_millis(1)).filter(|_| rest_s > 0);
        assert!(!early.is_some_and(|early| quarantine.may_replace(partition, early)), "{rest_s}");
        now += rest;
        assert!(quarantine.may_replace(partition, now), "{rest_s}");
        quarantine.replaces(partition, now);
    }
    assert!(quarantine.may_replace(PartitionId(1), now));
}
