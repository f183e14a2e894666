//! Plans for tables of clusters, followed until there is nothing left to do.

mod first;
mod loads;
mod spread;

use super::*;

fn node(id: u64, zone: &str) -> Node {
    let (address, zone) = (format!("n{id}:9095"), zone.to_owned());
    Node { id, ident: [0; 16], meta_replica: id, duty: Duty::Serves, address, zone }
}

/// A cluster that one node founded, with `partitions`, and that others have joined.
fn table(partitions: u32, replication: u16, zones: &[&str]) -> Table {
    let partition = |id| Partition {
        id: PartitionId(id),
        generation: 1,
        replicas: vec![ReplicaLocation { id: 2 + u64::from(id), node: 1 }],
        leaving: Vec::new(),
    };
    Table {
        replication,
        nodes: (1..).zip(zones).map(|(id, zone)| node(id, zone)).collect(),
        partitions: (0..partitions).map(partition).collect(),
        ..Table::default()
    }
}

/// Replicas with the ids of their nodes.
fn on(nodes: &[u64]) -> Vec<ReplicaLocation> {
    nodes.iter().map(|node| ReplicaLocation { id: *node, node: *node }).collect()
}

/// All nodes answer but those that are `absent`.
fn presence(table: &Table, absent: &BTreeSet<u64>) -> Presence {
    let ids = table.nodes.iter().map(|node| node.id);
    let answering = ids.filter(|node| !absent.contains(node)).collect();
    Presence { answering, absent: absent.clone(), ..Presence::default() }
}

fn plan(table: &Table, absent: &BTreeSet<u64>) -> Vec<(PartitionId, Vec<u64>)> {
    super::plan(table, &presence(table, absent))
}

/// Follows plans until there is nothing left to do, and returns how many replicas moved or were made.
fn settle(table: &mut Table, absent: &BTreeSet<u64>) -> usize {
    let presence = presence(table, absent);
    follow_plans(table, &presence).0
}

/// As [`settle`], and also returns the number of plans.
fn follow_plans(table: &mut Table, presence: &Presence) -> (usize, usize) {
    let mut made = 0;
    for plans in 0..1_000 {
        // As leaders do, once the others have everything.
        for at in 0..table.partitions.len() {
            let lasting = lasting(table, &table.partitions[at]);
            table.partitions[at].replicas = lasting;
        }
        let plan = super::plan(table, presence);
        if plan.is_empty() {
            return (made, plans);
        }
        for (id, home) in plan {
            let partition = &mut table.partitions[id.0 as usize];
            let before: BTreeSet<u64> = current(partition).collect();
            made += home.iter().filter(|node| !before.contains(node)).count();
            partition.replicas =
                home.into_iter().map(|node| ReplicaLocation { id: 0, node }).collect();
        }
    }
    panic!("the plans never end");
}

fn counts(table: &Table, of: fn(&Partition) -> Vec<u64>) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    table.partitions.iter().flat_map(of).for_each(|node| *counts.entry(node).or_default() += 1);
    counts
}

fn leaders(table: &Table) -> BTreeMap<u64, usize> {
    counts(table, |partition| current(partition).take(1).collect())
}

#[test]
fn a_cluster_of_one_has_nothing_to_plan() {
    assert_eq!(plan(&table(4, 1, &[""]), &BTreeSet::new()), []);
    assert_eq!(plan(&table(4, 3, &[""]), &BTreeSet::new()), []);
}

#[test]
fn three_nodes_share_everything_and_lead_alike() {
    let mut table = table(8, 3, &["", "", ""]);
    assert_eq!(settle(&mut table, &BTreeSet::new()), 16);
    let mut led: Vec<usize> = leaders(&table).into_values().collect();
    led.sort_unstable();
    assert_eq!(led, [2, 3, 3]);
}

#[test]
fn with_two_partitions_per_node_every_node_leads_about_two() {
    for nodes in [2, 3, 4, 5, 6, 7, 12, 30] {
        let mut table = table(2 * u32::try_from(nodes).unwrap(), 3, &vec![""; nodes]);
        settle(&mut table, &BTreeSet::new());
        let led: Vec<usize> = leaders(&table).into_values().collect();
        assert!(led.len() == nodes && led.iter().all(|led| *led <= 3), "{nodes}: {led:?}");
    }
}

#[test]
fn whom_a_person_has_chosen_last_goes_on_leading_even_if_nothing_else_helps() {
    let mut table = table(3, 2, &["", "", ""]);
    for (partition, nodes) in table.partitions.iter_mut().zip([[2, 1], [2, 3], [3, 1]]) {
        partition.replicas = on(&nodes);
    }
    let next = |chosen: &[u32]| {
        let chosen = chosen.iter().copied().map(PartitionId).collect();
        let all = presence(&table, &BTreeSet::new());
        super::plan(&table, &Presence { chosen, ..all })
    };
    let relieved = [(PartitionId(0), vec![1, 2])];
    assert_eq!(next(&[]), relieved);
    assert_eq!(next(&[0]), []);
    assert_eq!(next(&[0, 1]), relieved, "somebody has chosen again");
}

#[test]
fn replicas_go_to_different_zones() {
    let mut table = table(16, 2, &["a", "a", "b", "b"]);
    settle(&mut table, &BTreeSet::new());
    for partition in &table.partitions {
        let sides = current(partition).filter(|node| *node <= 2).count();
        assert_eq!(sides, 1, "{partition:?}");
    }
}

#[test]
fn fewer_replicas_are_still_in_different_zones() {
    let mut table = table(8, 3, &["a", "a", "b"]);
    settle(&mut table, &BTreeSet::new());
    table.replication = 2;
    assert_eq!(settle(&mut table, &BTreeSet::new()), 0);
    for partition in &table.partitions {
        let nodes: Vec<u64> = current(partition).collect();
        assert!(nodes.len() == 2 && nodes.contains(&3), "{nodes:?}");
    }
}

#[test]
fn a_node_that_does_not_answer_gets_nothing() {
    let mut table = table(8, 3, &["", "", ""]);
    settle(&mut table, &BTreeSet::new());
    table.nodes.push(node(4, ""));
    let three = Presence { answering: (1..=3).collect(), ..Presence::default() };
    assert_eq!(super::plan(&table, &three), [], "not even for the sake of balance");
    table.nodes[2].duty = Duty::Drains;
    let gets_any = |(_, nodes): &(PartitionId, Vec<u64>)| nodes.contains(&4);
    assert!(!super::plan(&table, &three).iter().any(gets_any));
    let plan = plan(&table, &BTreeSet::new());
    assert!(plan.iter().all(gets_any), "{plan:?}");
    assert_eq!(plan.len(), MOVES_MAX, "and then a few at a time");
}

#[test]
fn whoever_leaves_is_listed_until_the_others_have_everything() {
    let mut table = table(1, 3, &["", "", "", ""]);
    let lasting = |table: &Table| {
        let lasting = lasting(table, &table.partitions[0]);
        lasting.iter().map(|replica| replica.node).collect::<Vec<_>>()
    };
    table.partitions[0].replicas = on(&[1, 2, 3]);
    table.nodes[2].duty = Duty::Gone;
    assert_eq!(lasting(&table), [1, 2, 3], "there is no other one yet");
    let home = vec![1, 2, 4, 3];
    assert_eq!(plan(&table, &BTreeSet::new()), [(PartitionId(0), home.clone())]);
    table.partitions[0].replicas = on(&home);
    assert_eq!(lasting(&table), [1, 2, 4]);
    table.nodes.push(node(5, ""));
    table.nodes[3].duty = Duty::Gone;
    let home = vec![1, 2, 5, 4, 3];
    assert_eq!(plan(&table, &BTreeSet::new()), [(PartitionId(0), home)], "it is lost, too");
}

/// All nodes answer, and these are slow: their replicas are behind.
fn behind(table: &Table, nodes: &[u64]) -> Presence {
    let presence = presence(table, &BTreeSet::new());
    Presence { stragglers: set(nodes), slow: set(nodes), ..presence }
}

#[test]
fn replicas_that_are_behind_move_to_nodes_that_are_well_one_after_the_other() {
    let mut table = table(2, 3, &["", "", "", ""]);
    table.partitions[0].replicas = on(&[1, 2, 3]);
    table.partitions[1].replicas = on(&[2, 1, 3]);
    let next = |table: &Table| super::plan(table, &behind(table, &[3]));
    assert_eq!(next(&table), [(PartitionId(0), vec![1, 2, 4, 3])]);
    table.partitions[0].replicas = on(&[1, 2, 4, 3]);
    assert_eq!(next(&table), [], "the first is still being copied");
    table.partitions[0].replicas = on(&[1, 2, 4]);
    assert_eq!(next(&table), [(PartitionId(1), vec![2, 1, 4, 3])]);
    table.partitions[1].replicas = on(&[2, 1, 4]);
    assert_eq!(next(&table), [], "the slow node gets nothing in return");
    assert_eq!(plan(&table, &BTreeSet::new()).len(), 1, "but it does once that is forgotten");
}

#[test]
fn a_replica_that_is_behind_stays_unless_that_ends_well() {
    let mut three = table(1, 3, &["", "", ""]);
    three.partitions[0].replicas = on(&[1, 2, 3]);
    assert_eq!(super::plan(&three, &behind(&three, &[3])), [], "there is no other node");
    let four = Table { nodes: (1..=4).map(|id| node(id, "")).collect(), ..three };
    assert_eq!(super::plan(&four, &behind(&four, &[3])).len(), 1);
    assert_eq!(super::plan(&four, &behind(&four, &[2, 3])), [], "all have too much to do");
    for silent in [2, 4] {
        let mut presence = behind(&four, &[3]);
        presence.answering.remove(&silent);
        assert_eq!(super::plan(&four, &presence), [], "{silent} does not answer");
    }
}

#[test]
fn a_node_that_joins_takes_its_share_and_no_more_moves() {
    let mut table = table(16, 3, &["", "", ""]);
    settle(&mut table, &BTreeSet::new());
    table.nodes.push(node(4, ""));
    let moved = settle(&mut table, &BTreeSet::new());
    assert!((11..=12).contains(&moved), "{moved} of 48 replicas moved, a quarter is 12");
}

#[test]
fn what_a_node_leaves_is_made_anew_elsewhere() {
    let mut table = table(8, 3, &["", "", "", ""]);
    settle(&mut table, &BTreeSet::new());
    let lost = counts(&table, |partition| current(partition).collect())[&2];
    assert_eq!(settle(&mut table, &BTreeSet::from([2])), lost);
    table.nodes[1].duty = Duty::Drains;
    assert_eq!(plan(&table, &BTreeSet::new()), []);
}

#[test]
fn without_another_node_an_absent_one_is_waited_for() {
    let mut table = table(8, 3, &["", "", ""]);
    settle(&mut table, &BTreeSet::new());
    assert_eq!(settle(&mut table, &BTreeSet::from([2])), 0);
    assert_eq!(counts(&table, |partition| current(partition).collect())[&2], 8);
}

/// Where a split of a partition on nodes 1 to 3 is restarted, if it copies to `targets`.
fn restarted_split(table: &mut Table, targets: &[u64], answering: &[u64]) -> Option<BTreeSet<u64>> {
    table.regions = model::RegionMap::even(1, 1).regions().clone();
    table.partitions[0].replicas = on(&[1, 2, 3]);
    table.split(PartitionId(0), targets, model::Cut::Slots);
    let presence = Presence { answering: set(answering), ..Presence::default() };
    let mut plan = super::plan(table, &presence).into_iter();
    plan.find(|(id, _)| *id == PartitionId(1)).map(|(_, nodes)| set(&nodes))
}

#[test]
fn a_split_with_too_few_replicas_restarts_once_another_node_responds() {
    let mut table = table(1, 3, &[""; 3]);
    assert_eq!(restarted_split(&mut table, &[2, 3], &[2, 3]), None);
    assert_eq!(restarted_split(&mut table, &[2, 3], &[1, 2, 3]), Some(set(&[1, 2, 3])));
}

#[test]
fn a_split_stays_on_a_draining_node_until_another_one_responds() {
    let mut table = table(1, 3, &[""; 4]);
    table.nodes[2].duty = Duty::Drains;
    assert_eq!(restarted_split(&mut table, &[1, 2, 3], &[1, 2, 3]), None);
    assert_eq!(restarted_split(&mut table, &[1, 2, 3], &[1, 2, 3, 4]), Some(set(&[1, 2, 4])));
}
