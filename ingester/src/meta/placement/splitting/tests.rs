//! The policy against a model of a cluster, in which splits take one step and divide a partition evenly.

mod placed;

use std::collections::BTreeSet;

use model::{Cut, Key};
use proto::meta::{LoadReport, ReplicaReport, Resources};

use super::*;
use crate::level;
use crate::meta::MetaCommand;
use crate::meta::change::change;
use crate::meta::scrapers::ClusterFeature;
use crate::meta::table::{Duty, Node};

const WAIT: Duration = Duration::from_secs(600);
const STEP: Duration = Duration::from_secs(10);
const FIRST: PartitionId = PartitionId(0);

struct Model {
    table: Table,
    policy: SplitPolicy,
    now: Instant,
    /// Series, and millicores for writes and for queries.
    partitions: BTreeMap<PartitionId, (u64, u32, u32)>,
    resources: Resources,
    down: BTreeSet<u64>,
    has_grown: bool,
}

impl Model {
    /// Partitions with so many `series` on up to three `nodes`.
    fn new(nodes: u64, series: &[u64]) -> Self {
        let mut table = Table::default();
        let home = |at: u64| (0..nodes).map(|next| 1 + (at + next) % nodes).collect();
        let placement = (0..series.len() as u64).map(home).collect();
        change(&mut table, MetaCommand::Bootstrap { cluster: [7; 16], placement, level: 1 });
        (table.level, table.replication) = (level::KEY_RANGES, u16::try_from(nodes).unwrap());
        table.enabled.insert(ClusterFeature::Scaling);
        let mut model = Self {
            table,
            policy: SplitPolicy::new(50_000, WAIT),
            now: Instant::now(),
            partitions: (0..).map(PartitionId).zip(series.iter().map(|it| (*it, 0, 0))).collect(),
            resources: Resources { cores: 2, free_memory_bytes: 1 << 50, free_disk_bytes: 1 << 50 },
            down: BTreeSet::new(),
            has_grown: false,
        };
        model.grow(nodes);
        model
    }

    /// Adds nodes, in three zones, until there are so many.
    fn grow(&mut self, nodes: u64) {
        for id in self.table.nodes.len() as u64 + 1..=nodes {
            let (duty, address, zone) = (Duty::Serves, String::new(), (id % 3).to_string());
            self.table.nodes.push(Node {
                id,
                ident: [0; 16],
                meta_replica: id,
                duty,
                address,
                zone,
            });
        }
    }

    fn reports(&self) -> BTreeMap<u64, LoadReport> {
        let empty = LoadReport { replicas: Vec::new(), resources: Some(self.resources) };
        let mut reports: BTreeMap<_, _> =
            self.table.nodes.iter().map(|node| (node.id, empty.clone())).collect();
        for (id, &(active_series, apply_millicores, scans)) in &self.partitions {
            for (at, node) in current(self.table.partition(*id).unwrap()).enumerate() {
                reports.get_mut(&node).unwrap().replicas.push(ReplicaReport {
                    partition: id.0,
                    leads: at == 0,
                    votes: true,
                    active_series,
                    apply_millicores,
                    scan_millicores: if at == 0 { scans } else { 0 },
                    measured_epoch: Some(self.table.ownership_epoch(*id)),
                    ..ReplicaReport::default()
                });
            }
        }
        reports.retain(|node, _| !self.down.contains(node));
        reports
    }

    /// Takes one decision, and carries it out in the table.
    fn decide(&mut self) -> Option<SplitDecision> {
        let (reports, table) = (self.reports(), self.table.clone());
        let reported = Usage::of_all(reports.values().flat_map(|it| &it.replicas));
        let usage = self.policy.observe(&table, &reported, self.now);
        let survey = Survey { has_grown: self.has_grown, ..Survey::new(&table, &reports, usage) };
        let decision = self.policy.next(&survey, self.now)?;
        match decision {
            SplitDecision::Start(id, reason) => {
                let nodes = survey.nodes_for(table.partition(id).unwrap()).unwrap();
                assert!(nodes.iter().all(|node| !survey.copying.contains(node)));
                let zones: BTreeSet<u64> = nodes.iter().map(|node| node % 3).collect();
                assert_eq!(zones.len(), nodes.len());
                let cut =
                    if reason == SplitReason::Isolation { Cut::Key(Key(1)) } else { Cut::Slots };
                self.table.split(id, &nodes, cut);
            }
            SplitDecision::CallOff(id) => _ = self.table.split(id, &[], Cut::Slots),
        }
        Some(decision)
    }

    fn decide_after(&mut self, time: Duration) -> Option<SplitDecision> {
        self.now += time;
        self.decide()
    }

    fn finish_splits(&mut self) {
        for (new, split) in self.table.splits.clone() {
            let Some(origin) = split.origin else { continue };
            self.table.copied(new);
            change(&mut self.table, MetaCommand::AssignSlots { partition: new });
            let whole @ (series, writes, scans) = self.partitions[&origin.partition];
            let half = (series / 2, writes / 2, scans / 2);
            let parts = if origin.cut == Cut::Slots { (half, half) } else { ((0, 0, 0), whole) };
            self.partitions.extend([(origin.partition, parts.0), (new, parts.1)]);
        }
    }

    /// Runs for `time`. Returns when the last split was started.
    fn run(&mut self, time: Duration) -> Duration {
        let (start, mut last) = (self.now, Duration::ZERO);
        while self.now < start + time {
            while self.decide().is_some() {
                last = self.now - start;
            }
            self.finish_splits();
            self.now += STEP;
        }
        last
    }
}

/// Three nodes on which the first of six partitions has half of the series.
fn skewed() -> Model {
    Model::new(3, &[500_000, 100_000, 100_000, 100_000, 100_000, 100_000])
}

const fn start(reason: SplitReason) -> Option<SplitDecision> {
    Some(SplitDecision::Start(FIRST, reason))
}

#[test]
#[ignore = "slow"]
fn a_growing_cluster_spreads_in_minutes_and_stops_at_up_to_three_partitions_per_node() {
    for nodes in [12, 100] {
        let mut model = Model::new(3, &[5_000_000; 6]);
        assert_eq!((model.run(WAIT * 2), model.partitions.len()), (Duration::ZERO, 6));
        model.grow(nodes);
        let last = model.run(WAIT * 3);
        assert!(last < WAIT + STEP * 30, "{nodes}: {last:?}");
        let partitions = model.partitions.len() as u64;
        assert!((3 * nodes / 2..=3 * nodes).contains(&partitions), "{nodes}: {partitions}");
        assert!((1..=nodes).all(|node| model.table.has_replicas_on(node)));
        assert!(model.table.is_isolated(FIRST));
    }
}

#[test]
fn a_partition_waits_without_interruption_and_its_parts_do_not_wait_again() {
    let mut model = skewed();
    assert_eq!(model.decide(), None);
    model.partitions.insert(FIRST, (100_000, 0, 0));
    assert_eq!(model.decide_after(WAIT / 2), None);
    model.partitions.insert(FIRST, (500_000, 0, 0));
    assert_eq!(model.decide_after(WAIT / 2), None, "the burst has ended in between");
    assert_eq!(model.decide_after(WAIT), start(SplitReason::Load));
    assert_eq!(model.decide(), None, "all nodes are copying");
    model.finish_splits();
    assert!(model.run(WAIT * 3) < STEP * 3);
    assert_eq!(model.partitions.len(), 9);
}

#[test]
fn a_report_from_before_a_split_starts_no_other() {
    let mut model = skewed();
    let (_, stale) = (model.decide(), model.reports());
    assert!(model.decide_after(WAIT).is_some() && model.decide().is_none());
    model.finish_splits();
    let reported = Usage::of_all(stale.values().flat_map(|it| &it.replicas));
    let usage = model.policy.observe(&model.table, &reported, model.now);
    let survey = Survey::new(&model.table, &stale, usage);
    assert_eq!(survey.loads[&FIRST], survey.loads[&PartitionId(6)]);
    assert_eq!(model.policy.next(&survey, model.now), None);
}

#[test]
fn nothing_is_split_that_is_small_or_cannot_be_copied_safely() {
    let obstacles: [fn(&mut Model); 9] = [
        |model| model.policy = SplitPolicy::new(0, WAIT),
        |model| model.policy = SplitPolicy::new(500_001, WAIT),
        |model| model.table.enabled.clear(),
        |model| model.table.archive.is_restoring = true,
        |model| _ = model.down.insert(3),
        |model| model.table.nodes[2].duty = Duty::Drains,
        |model| model.resources.free_memory_bytes = 50 << 20,
        // Enough for the copy, but on nodes that would gain nothing by it.
        |model| model.resources.free_memory_bytes = 700 << 20,
        |model| model.resources.free_disk_bytes = 50 << 20,
    ];
    for (at, obstacle) in obstacles.into_iter().enumerate() {
        let mut model = skewed();
        obstacle(&mut model);
        model.run(WAIT * 2);
        assert_eq!(model.partitions.len(), 6, "obstacle {at}");
    }
}

#[test]
fn there_is_no_wait_while_memory_is_running_short() {
    let mut model = skewed();
    model.grow(6);
    model.table.partitions[5].replicas.iter_mut().for_each(|replica| replica.node += 3);
    assert_eq!(model.decide(), None);
    model.resources.free_memory_bytes = 700 << 20;
    assert_eq!(model.decide(), start(SplitReason::Load));
    assert!(current(&model.table.partitions[6]).all(|node| node > 3));
}

#[test]
fn repeated_bursts_stop_at_the_limit_of_partitions() {
    let mut model = skewed();
    for burst in 0..30 {
        model.partitions.values_mut().for_each(|it| it.0 = 1_000);
        model.partitions.insert(PartitionId(burst % 6), (1_000_000, 0, 0));
        model.run(WAIT * 2);
    }
    assert_eq!(model.partitions.len(), 3 * PARTITIONS_PER_NODE_MAX);
}

#[test]
fn a_busy_partition_is_split_up_to_one_replica_per_core() {
    for (writes, scans, reason) in [(900, 0, SplitReason::Writes), (9, 4_000, SplitReason::Queries)]
    {
        let mut model = Model::new(1, &[10_000; 4]);
        model.partitions.insert(FIRST, (10_000, writes, scans));
        assert_eq!((model.decide(), model.decide_after(WAIT)), (None, None), "two cores");
        model.resources.cores = 6;
        assert_eq!((model.decide(), model.decide_after(WAIT)), (None, start(reason)));
        model.run(WAIT * 3);
        assert_eq!(model.partitions.len(), if scans == 0 { 5 } else { 6 });
    }
}

#[test]
fn a_split_that_is_called_off_is_not_started_again_for_a_day() {
    let mut model = skewed();
    model.decide();
    assert!(model.decide_after(WAIT).is_some() && model.decide().is_none());
    model.table.split(FIRST, &[], Cut::Slots);
    assert_eq!((model.decide(), model.decide_after(WAIT * 9)), (None, None));
    assert_eq!(model.decide_after(CALLED_OFF_PAUSE), start(SplitReason::Load));
}

#[test]
fn a_split_that_restarts_too_often_is_retried_after_growing_pauses() {
    let mut model = Model { has_grown: true, ..skewed() };
    assert_eq!(model.decide(), start(SplitReason::Load));
    for pause in [60, 240, 960].map(Duration::from_secs) {
        for _ in 0..=RESTARTS_MAX {
            assert_eq!(model.decide(), None);
            let again = MetaCommand::Place { partition: PartitionId(6), nodes: vec![1, 2, 3] };
            change(&mut model.table, again);
        }
        assert_eq!(model.decide(), Some(SplitDecision::CallOff(FIRST)));
        assert_eq!((model.decide(), model.decide_after(pause / 2)), (None, None));
        assert_eq!(model.decide_after(pause / 2), start(SplitReason::Load));
    }
}

#[test]
fn a_copy_that_exhausts_a_node_is_called_off_until_another_node_joins() {
    let shortages: [fn(&mut Resources); 2] =
        [|it| it.free_memory_bytes = 0, |it| it.free_disk_bytes = 0];
    for shortage in shortages {
        let mut model = skewed();
        let (_, ample) = (model.decide(), model.resources);
        assert!(model.decide_after(WAIT).is_some() && model.decide().is_none());
        shortage(&mut model.resources);
        assert_eq!(model.decide(), Some(SplitDecision::CallOff(FIRST)));
        model.resources = ample;
        assert_eq!((model.decide(), model.decide_after(WAIT * 9)), (None, None));
        model.grow(4);
        assert_eq!(model.decide(), start(SplitReason::Load));
    }
}

#[test]
fn a_stuck_split_is_called_off_by_a_new_leader_but_not_if_it_is_known_to_be_manual() {
    for (is_new_leader, series_min, expected) in [
        (true, 50_000, Some(SplitDecision::CallOff(FIRST))),
        (true, 0, None),
        (false, 50_000, None),
    ] {
        let mut model = Model::new(3, &[1_000; 6]);
        model.decide();
        model.table.split(FIRST, &[2, 3, 1], Cut::Slots);
        if is_new_leader {
            model.policy = SplitPolicy::new(series_min, WAIT);
        }
        assert_eq!((model.decide(), model.decide_after(COPY_TIME_MAX)), (None, None));
        assert_eq!(model.decide_after(STEP), expected);
    }
}

#[test]
fn only_a_split_onto_another_node_makes_room() {
    let makes_room = |model: &mut Model| {
        let (reports, table) = (model.reports(), model.table.clone());
        let reported = Usage::of_all(reports.values().flat_map(|it| &it.replicas));
        let usage = model.policy.observe(&table, &reported, model.now);
        model.policy.making_room(&Survey::new(&table, &reports, usage)).contains(&FIRST)
    };
    let grown = || {
        let mut model = Model::new(3, &[100_000]);
        model.grow(6);
        model
    };
    let mut model = grown();
    assert!(makes_room(&mut model), "it can start");
    assert_eq!(model.decide(), Some(SplitDecision::Start(FIRST, SplitReason::Load)));
    assert!(makes_room(&mut model), "it is running");
    for nodes in [1, 3] {
        assert!(!makes_room(&mut Model::new(nodes, &[100_000])), "{nodes} nodes");
    }
    let obstacles: [fn(&mut Model); 5] = [
        |it| it.resources.free_memory_bytes = 0,
        |it| it.policy.series_min = 0,
        |it| it.policy.series_min = 100_001,
        |it| it.policy.pause(FIRST, it.now + WAIT),
        |it| it.table.enabled.clear(),
    ];
    for (at, obstacle) in obstacles.into_iter().enumerate() {
        let mut model = grown();
        obstacle(&mut model);
        assert!(!makes_room(&mut model), "obstacle {at}");
    }
}

#[test]
fn after_a_join_only_a_split_that_is_due_by_series_skips_the_wait() {
    let mut model = Model { has_grown: true, ..skewed() };
    assert_eq!(model.decide(), start(SplitReason::Load));
    let mut model = Model { has_grown: true, ..Model::new(3, &[100_000; 6]) };
    model.partitions.insert(FIRST, (100_000, 400, 0));
    assert_eq!(model.decide(), None);
    assert_eq!(model.decide_after(WAIT), start(SplitReason::Load));
}

/// Three nodes that have grown to six, after the first split. No node is empty any more.
fn after_first_split() -> Model {
    let mut model = Model::new(3, &[56_000; 6]);
    model.grow(6);
    assert!(model.decide().is_some() && model.decide().is_none());
    model.finish_splits();
    model
}

#[test]
fn missed_reports_do_not_restart_the_wait() {
    let mut model = after_first_split();
    model.down = [5, 6].into();
    assert_eq!(model.decide(), None, "no partition is too large for four nodes");
    model.down.clear();
    assert!(model.decide().is_some());
}

#[test]
fn a_missed_report_after_a_join_does_not_keep_a_split_on_the_old_nodes() {
    let mut model = Model { has_grown: true, down: [6].into(), ..after_first_split() };
    assert!(model.decide().is_some());
    let nodes: BTreeSet<u64> = current(&model.table.partitions[7]).collect();
    assert_eq!(nodes, BTreeSet::from([3, 4, 5]));
}
