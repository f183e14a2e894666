//! What a table and the reports of its nodes say together.

mod tasks;

use model::PartitionId;

use super::*;
use crate::meta::splits::{SplitOrigin, SplitState};
use crate::meta::table::Node;

fn node(id: u64) -> Node {
    Node {
        id,
        ident: [0; 16],
        meta_replica: id,
        duty: if id == 3 { Duty::Drains } else { Duty::Serves },
        address: format!("n{id}:9095"),
        zone: String::new(),
    }
}

/// Three nodes; partition 0 moves from the third to the fourth, which is silent.
pub(crate) fn moving() -> Overview {
    let replica = |partition: u32, node: u64| 10 * (1 + u64::from(partition)) + node;
    let partition = |id: u32, nodes: &[u64], leaving: &[u64]| {
        let on = |node: &u64| ReplicaLocation { id: replica(id, *node), node: *node };
        let (replicas, leaving) =
            (nodes.iter().map(on).collect(), leaving.iter().map(on).collect());
        Partition { id: PartitionId(id), generation: 1, replicas, leaving }
    };
    let table = Table {
        level: level::SPLITS,
        replication: 3,
        nodes: (1..=4).map(node).collect(),
        partitions: vec![partition(0, &[1, 2, 4], &[3]), partition(1, &[2, 1, 3], &[])],
        ..Table::default()
    };
    let report = |partition, node: u64, leads| ReplicaReport {
        partition,
        replica: replica(partition, node),
        leads,
        votes: true,
        applied: Some(90 + node),
        series: 7,
        ..ReplicaReport::default()
    };
    let all = |node| vec![report(0, node, node == 1), report(1, node, node == 2)];
    let answer = |node| ReportAnswer {
        replicas: all(node),
        level: level::NEWEST,
        ..ReportAnswer::default()
    };
    let reports = (1..=3).map(|node| (node, answer(node))).collect();
    assemble(1, &table, &reports)
}

#[test]
fn a_picture_shows_who_leads_and_what_moves() {
    use ReplicaState::{Follows, Leads, Leaves, Silent};
    let overview = moving();
    let states = |at: usize| {
        let replicas = overview.partitions[at].replicas.iter();
        replicas.map(|replica| (replica.node, replica.state)).collect::<Vec<_>>()
    };
    assert_eq!(states(0), [(1, Leads), (2, Follows), (4, Silent), (3, Leaves)]);
    assert_eq!(states(1), [(2, Leads), (1, Follows), (3, Follows)]);
    let nodes = overview.nodes.iter().map(|node| (node.node, node.replicas, node.leads));
    assert_eq!(nodes.collect::<Vec<_>>(), [(1, 2, 1), (2, 2, 1), (3, 1, 0), (4, 1, 0)]);
}

#[test]
fn any_number_of_partitions_share_the_slots_evenly() {
    let partition =
        |id| Partition { id: PartitionId(id), generation: 1, replicas: vec![], leaving: vec![] };
    let regions = model::RegionMap::even(1, 6).regions().clone();
    let table = Table { partitions: (0..6).map(partition).collect(), regions, ..Table::default() };
    let partitions = assemble(1, &table, &BTreeMap::new()).partitions;
    let slots: Vec<usize> = partitions.iter().map(|partition| partition.slots).collect();
    assert_eq!(slots, [10_923, 10_923, 10_922, 10_923, 10_923, 10_922]);
    assert!(partitions.iter().all(|partition| partition.keys.is_none()));
}

#[test]
fn a_split_does_not_hide_that_its_confirmed_partition_has_no_quorum() {
    let replicas = vec![ReplicaLocation { id: 1, node: 1 }];
    let new = Partition { id: PartitionId(1), generation: 1, replicas, leaving: vec![] };
    let lacks_quorum = |(is_copied, leads)| {
        let origin = SplitOrigin { partition: PartitionId(0), cut: model::Cut::Slots, is_copied };
        let splits = [(new.id, SplitState { epoch: 1, origin: Some(origin) })].into();
        let replicas = vec![ReplicaReport { replica: 1, leads, ..ReplicaReport::default() }];
        let reports = [(1, ReportAnswer { replicas, ..ReportAnswer::default() })].into();
        let shown = assemble_partition(&new, &Table { splits, ..Table::default() }, &reports);
        assert_eq!(shown.made_from, Some(0), "commands wait until this is gone");
        shown.is_leader_isolated
    };
    let states = [(false, false), (true, true), (true, false)];
    assert_eq!(states.map(lacks_quorum), [false, false, true]);
}

#[test]
fn key_ranges_are_shown_with_their_slots() {
    let partition =
        |id| Partition { id: PartitionId(id), generation: 1, replicas: vec![], leaving: vec![] };
    let (lower, upper) = model::Region::all().split(model::Cut::Key(model::Key(1))).unwrap();
    let regions = [(PartitionId(0), lower), (PartitionId(1), upper)].into();
    let table = Table { partitions: (0..2).map(partition).collect(), regions, ..Table::default() };
    let shown = assemble(1, &table, &BTreeMap::new()).partitions;
    assert_eq!((shown[0].is_isolated(), shown[1].is_isolated()), (true, false));
    let keys = Some("0000000000000001-ffffffffffffffff");
    assert_eq!((shown[1].slots, shown[1].keys.as_deref()), (65_536, keys));
}

#[test]
fn a_replica_follows_once_it_lacks_nothing_and_tells_how_much_has_come() {
    let replicas = (1..=5).map(|node| ReplicaLocation { id: node, node }).collect();
    let (id, leaving) = (PartitionId(0), Vec::new());
    let partitions = vec![Partition { id, generation: 1, replicas, leaving }];
    let nodes = (1..=5).map(|id| Node { duty: Duty::Serves, ..node(id) }).collect();
    let table = Table { replication: 5, nodes, partitions, ..Table::default() };
    let report = |replica| ReplicaReport { replica, votes: true, ..ReplicaReport::default() };
    let all = [
        ReplicaReport {
            leads: true,
            lagging: vec![3, 4],
            stragglers: vec![5],
            reverted: vec![2],
            sealed_bytes: 800,
            closed_before_ms: Some(7_200_000),
            left_ms: Some(-86_400_000),
            ..report(1)
        },
        report(2),
        ReplicaReport { arrived_bytes: Some(200), ..report(3) },
        ReplicaReport { arrived_bytes: Some(900), votes: false, ..report(4) },
        report(5),
    ];
    let answer = |report: &ReplicaReport| ReportAnswer {
        replicas: vec![report.clone()],
        ..ReportAnswer::default()
    };
    let reports = all.iter().map(|report| (report.replica, answer(report))).collect();
    let overview = assemble(1, &table, &reports);
    let PartitionOverview { closed_before_ms, left_ms, .. } = overview.partitions[0];
    assert_eq!((closed_before_ms, left_ms), (Some(7_200_000), Some(-86_400_000)));
    let replicas = overview.partitions[0].replicas.iter();
    let told: Vec<_> = replicas.map(|it| (it.state, it.copied_percent)).collect();
    let expected = [
        (ReplicaState::Leads, None),
        (ReplicaState::Follows, None),
        (ReplicaState::Lags, Some(25)),
        (ReplicaState::Joins, Some(99)),
        (ReplicaState::Lags, None),
    ];
    assert_eq!(told, expected);
    let stragglers = overview.partitions[0].replicas.iter().filter(|it| it.is_straggler);
    assert_eq!(stragglers.map(|it| it.node).collect::<Vec<_>>(), [5]);
    let reverted = overview.partitions[0].replicas.iter().filter(|it| it.has_reverted);
    assert_eq!(reverted.map(|it| it.node).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_leader_reports_whom_it_cannot_reach_and_whether_it_has_a_quorum() {
    let replicas = (1..=2).map(|node| ReplicaLocation { id: node, node }).collect();
    let (id, leaving) = (PartitionId(0), Vec::new());
    let partitions = vec![Partition { id, generation: 1, replicas, leaving }];
    let nodes = (1..=2).map(node).collect();
    let table = Table { replication: 2, nodes, partitions, ..Table::default() };
    let report = |replica| ReplicaReport { replica, votes: true, ..ReplicaReport::default() };
    let answer = |report| ReportAnswer { replicas: vec![report], ..ReportAnswer::default() };
    let seen = |lacks_quorum, unreachable| {
        let leader = ReplicaReport { leads: true, lacks_quorum, unreachable, ..report(1) };
        let reports = BTreeMap::from([(1, answer(leader)), (2, answer(report(2)))]);
        let partition = assemble(2, &table, &reports).partitions.remove(0);
        (partition.has_quorum(), partition.replicas[1].state)
    };
    assert_eq!(seen(false, vec![]), (true, ReplicaState::Follows));
    assert_eq!(seen(false, vec![2]), (true, ReplicaState::Silent));
    assert_eq!(seen(true, vec![]), (false, ReplicaState::Follows));
}

#[test]
fn a_cluster_is_as_new_as_its_oldest_node() {
    // The second one is older than levels, the third one is silent.
    let answer = |level| ReportAnswer { level, ..ReportAnswer::default() };
    let reports = BTreeMap::from([(1, answer(level::SPLITS)), (2, answer(0))]);
    let levels = |used: u32, ids: &[u64]| {
        let nodes = ids.iter().copied().map(node).collect();
        let table = Table { level: used, nodes, ..Table::default() };
        let overview = assemble(1, &table, &reports);
        (overview.level, overview.nodes.iter().map(|node| node.level).collect::<Vec<_>>())
    };
    assert_eq!(levels(level::FIRST, &[1]), (2, vec![2]));
    assert_eq!(levels(level::FIRST, &[1, 2]), (1, vec![2, 1]));
    assert_eq!(levels(level::FIRST, &[1, 3]), (1, vec![2, 1]));
    assert_eq!(levels(level::SPLITS, &[1, 3]), (2, vec![2, 2]), "no older one is let in");
}

#[test]
fn only_a_clock_that_is_wrong_is_shown() {
    let answer = |clock_ahead_ms| ReportAnswer { clock_ahead_ms, ..ReportAnswer::default() };
    let reports = BTreeMap::from([(1, answer(-600_000)), (2, answer(2_000))]);
    let table = Table { nodes: (1..=3).map(node).collect(), ..Table::default() };
    let overview = assemble(1, &table, &reports);
    let clocks = overview.nodes.iter().map(|node| node.clock_ahead_s);
    assert_eq!(clocks.collect::<Vec<_>>(), [Some(-600), None, None]);
}

#[test]
fn a_node_without_others_is_a_cluster_of_one() {
    let reports = BTreeMap::from([(1, ReportAnswer::default())]);
    let overview = assemble(1, &Table::default(), &reports);
    let nodes: Vec<_> = overview.nodes.iter().map(|node| (node.node, node.answers)).collect();
    assert_eq!(nodes, [(1, true)]);
}

#[test]
fn a_node_that_answers_below_the_level_of_the_cluster_is_a_problem() {
    let answer = |level| ReportAnswer { level, ..ReportAnswer::default() };
    let reports = [(1, answer(16)), (2, answer(15))].into();
    let problems = |level| {
        let table = Table { level, nodes: (1..=3).map(node).collect(), ..Table::default() };
        assemble(1, &table, &reports).problems
    };
    assert!(problems(15).is_empty(), "a rolling upgrade is no problem");
    let found = problems(16);
    assert_eq!(found.len(), 1, "the version of the silent node is unknown");
    assert!(found[0].is_of_node(2) && found[0].message.contains("restart it with the same"));
}
