//! Clusters whose zones have changed.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::meta::placement;
use crate::meta::scrapers::ClusterFeature;

/// A cluster that was balanced before its nodes got these zones.
fn relabeled(partitions: u32, replication: u16, names: &[&str]) -> Table {
    let mut table = table(partitions, replication, &vec![""; names.len()]);
    settle(&mut table, &BTreeSet::new());
    table.nodes = (1..).zip(names).map(|(id, zone)| node(id, zone)).collect();
    table
}

/// A cluster with two partitions on its first three nodes, in which all nodes respond and nothing moves for balance.
fn on_first_three(names: &[&str]) -> (Table, Presence) {
    let mut table = table(2, 3, names);
    table.partitions.iter_mut().for_each(|partition| partition.replicas = on(&[1, 2, 3]));
    let presence = Presence { defers_balancing: true, ..presence(&table, &BTreeSet::new()) };
    (table, presence)
}

fn moves(table: &Table, presence: &Presence) -> usize {
    placement::plan(table, presence).iter().filter(|(_, nodes)| nodes.len() > 3).count()
}

fn has_majority(table: &Table) -> bool {
    let mut homes = table.partitions.iter().map(|it| current(it).collect::<Vec<_>>());
    homes.any(|home| zones::majority(table, &home).is_some())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn zones_converge_and_hold_while_loads_change(
        names in vec(select(vec!["a", "b", "c", "d"]), 7..11),
        replication in 3..8_u16,
        rounds in vec(vec(1.0..10.0_f64, 6), 3),
        small in 0..7_u32,
        scales in any::<bool>(),
    ) {
        let mut table = relabeled(6, replication, &names);
        table.enabled.extend(scales.then_some(ClusterFeature::Scaling));
        let count = usize::from(replication);
        let seats = |zone: &str| names.iter().filter(|it| **it == zone).count().min(count / 2);
        let has_room = ["a", "b", "c", "d"].into_iter().map(seats).sum::<usize>() >= count;
        for sizes in rounds {
            let sum: f64 = sizes.iter().sum();
            let presence = Presence {
                loads: (0..).map(PartitionId).zip(sizes.iter().map(|size| size / sum)).collect(),
                small: (0..small).map(PartitionId).collect(),
                ..presence(&table, &BTreeSet::new())
            };
            // This panics if moves undo each other.
            follow_plans(&mut table, &presence);
            prop_assert!(!has_room || !has_majority(&table));
        }
    }
}

#[test]
fn a_zone_that_was_drained_gets_a_replica_of_every_partition_again() {
    let mut table = relabeled(11, 3, &["a", "a", "b", "b", "c", "c"]);
    for duty in [Duty::Drains, Duty::Serves] {
        table.nodes[4..].iter_mut().for_each(|node| node.duty = duty);
        assert!(settle(&mut table, &BTreeSet::new()) > 0);
        assert!(!has_majority(&table));
    }
}

#[test]
fn large_partitions_that_share_a_node_change_zones_one_at_a_time() {
    for scales in [false, true] {
        let (mut table, mut presence) = on_first_three(&["a", "a", "b", "c"]);
        table.enabled.extend(scales.then_some(ClusterFeature::Scaling));
        presence.small = [0, 1].map(PartitionId).into();
        assert_eq!(moves(&table, &presence), 2);
        presence.small.clear();
        assert_eq!(moves(&table, &presence), 1);
        table.partitions[0].replicas = on(&[1, 4, 3, 2]);
        assert_eq!(moves(&table, &presence), 0);
    }
}

#[test]
fn nothing_changes_zones_during_an_outage_or_without_room() {
    let obstacles: [fn(&mut Presence); 3] = [
        |it| _ = it.answering.remove(&5),
        |it| _ = it.slow.insert(4),
        |it| it.without_room = [(PartitionId(0), 4), (PartitionId(1), 4)].into(),
    ];
    for obstacle in obstacles {
        let (table, mut presence) = on_first_three(&["a", "a", "b", "c", "b"]);
        assert_eq!(moves(&table, &presence), 1);
        obstacle(&mut presence);
        assert_eq!(moves(&table, &presence), 0);
    }
}

#[test]
fn fewer_than_three_zones_are_no_problem() {
    for names in [[""; 4], ["a"; 4], ["a", "a", "a", "b"], ["a", "a", "b", ""]] {
        let (table, presence) = on_first_three(&names);
        assert_eq!(moves(&table, &presence), 0, "{names:?}");
        assert!(!has_majority(&table), "{names:?}");
    }
}
