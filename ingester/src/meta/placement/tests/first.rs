//! New clusters, and others whose partitions are small.

use super::*;
use crate::Config;
use crate::meta::placement;

/// All nodes answer, and all partitions are small.
fn all_small(table: &Table) -> Presence {
    let small = table.partitions.iter().map(|partition| partition.id).collect();
    Presence { small, ..presence(table, &BTreeSet::new()) }
}

/// A cluster after its nodes have started, and how many plans that took.
fn start(partitions: u32, replication: u16, zones: &[&str]) -> (Table, usize) {
    let mut table = table(partitions, replication, zones);
    let presence = all_small(&table);
    let (_, plans) = follow_plans(&mut table, &presence);
    (table, plans)
}

fn replicas(table: &Table) -> BTreeMap<u64, usize> {
    counts(table, |partition| current(partition).collect())
}

/// By how much the counts of these nodes differ.
fn spread(counts: &BTreeMap<u64, usize>, nodes: &[Node]) -> usize {
    let all = || nodes.iter().map(|node| counts.get(&node.id).copied().unwrap_or_default());
    all().max().unwrap() - all().min().unwrap()
}

/// The number of distinct pairs of a leader and a follower.
fn pairs(table: &Table) -> usize {
    let of = |partition: &Partition| {
        let leader = partition.replicas[0].node;
        current(partition).skip(1).map(|follower| (leader, follower)).collect::<Vec<_>>()
    };
    table.partitions.iter().flat_map(of).collect::<BTreeSet<_>>().len()
}

#[test]
fn one_plan_balances_a_new_cluster_and_gives_each_leader_the_same_followers() {
    for nodes in [2, 3, 4, 5, 6, 7, 12, 30] {
        for partitions in
            [Config::default_partitions(nodes), 2 * u32::try_from(nodes).unwrap(), 4, 17, 150]
        {
            for replication in [1, 2, 3, 5] {
                let (table, plans) = start(partitions, replication, &vec![""; nodes]);
                let case = format!("{nodes} nodes, {partitions} partitions of {replication}");
                assert_eq!(plans, 1, "{case}");
                assert!(spread(&replicas(&table), &table.nodes) <= 1, "{case}");
                assert!(spread(&leaders(&table), &table.nodes) <= 1, "{case}");
                let followers = usize::from(replication).min(nodes) - 1;
                assert_eq!(pairs(&table), leaders(&table).len() * followers, "{case}");
            }
        }
    }
}

#[test]
fn equal_zones_cost_neither_balance_nor_messages() {
    let zones = ["a", "b", "b", "c", "a", "a", "c", "b", "c", "c", "b", "a"];
    let (table, plans) = start(24, 3, &zones);
    assert_eq!((plans, pairs(&table)), (1, 24));
    assert_eq!(spread(&replicas(&table), &table.nodes), 0);
    assert_eq!(spread(&leaders(&table), &table.nodes), 0);
    assert_in_three_zones(&table);
}

#[test]
fn the_nodes_of_each_zone_are_balanced_when_zones_differ_in_size() {
    let (table, _) = start(16, 3, &["a", "a", "a", "a", "b", "b", "c", "c"]);
    assert_eq!(replicas(&table).into_values().collect::<Vec<_>>(), [4, 4, 4, 4, 8, 8, 8, 8]);
    assert_in_three_zones(&table);
}

fn assert_in_three_zones(table: &Table) {
    for partition in &table.partitions {
        let zones = current(partition).map(|node| &table.node(node).unwrap().zone);
        assert_eq!(zones.collect::<BTreeSet<_>>().len(), 3, "{partition:?}");
    }
}

#[test]
fn small_partitions_spread_over_new_nodes_together_and_large_ones_one_at_a_time() {
    let (mut table, _) = start(24, 3, &["", "", ""]);
    table.nodes.extend((4..=12).map(|id| node(id, "")));
    assert_eq!(plan(&table, &BTreeSet::new()).len(), 1);
    let presence = all_small(&table);
    let (made, plans) = follow_plans(&mut table, &presence);
    assert_eq!((made, spread(&replicas(&table), &table.nodes)), (54, 0));
    assert!(plans <= 2, "{plans} plans");
    assert_eq!(leaders(&table).len(), 12);
}

#[test]
fn a_node_sends_only_so_many_small_partitions_at_once() {
    let (mut table, _) = start(100, 3, &["", "", ""]);
    table.nodes.push(node(4, ""));
    table.nodes[2].duty = Duty::Drains;
    assert_eq!(placement::plan(&table, &all_small(&table)).len(), MOVES_MAX * SMALL_MOVES);
}

#[test]
fn a_lost_replica_goes_to_a_follower_of_its_leader_and_none_moves_for_that_alone() {
    for (follower, other) in [(3, 4), (4, 3)] {
        let mut table = table(3, 2, &["", "", "", "", ""]);
        let homes = [[1, follower], [2, other], [1, 5]];
        for (partition, nodes) in table.partitions.iter_mut().zip(homes) {
            partition.replicas = on(&nodes);
        }
        let moves = |(_, nodes): &(PartitionId, Vec<u64>)| nodes.len() > 2;
        assert!(!placement::plan(&table, &all_small(&table)).iter().any(moves));
        let plan = plan(&table, &BTreeSet::from([5]));
        let (_, nodes) = plan.iter().find(|(id, _)| *id == PartitionId(2)).unwrap();
        assert_eq!(set(nodes), set(&[1, follower, 5]));
    }
}
