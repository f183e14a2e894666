//! Splits together with the plans that follow them.

use model::machine::ReplicaLocation;

use super::*;
use crate::meta::placement::{Presence, plan, replica_count};

/// More than any of these clusters needs to split and to balance.
const ROUNDS: usize = 60;
/// Assumed times for a sixth of a million series with an hour of samples: four times what the rate limit of snapshots
/// needs for 100 MB per copy, plus the reconciler's passes.
const SPLIT_TIME: Duration = Duration::from_secs(25);
const MOVE_TIME: Duration = Duration::from_secs(10);

impl Model {
    /// Makes all moves that help at once, and returns how many replicas it has created.
    fn place(&mut self) -> usize {
        self.place_with(self.partitions.keys().copied().collect())
    }

    /// Completes one round of concurrent splits, or else of moves of large partitions.
    fn copy(&mut self) {
        if std::iter::from_fn(|| self.decide()).count() > 0 {
            self.finish_splits();
            self.now += SPLIT_TIME;
        } else {
            assert!(self.place_with(BTreeSet::new()) <= 1, "a move occupies four nodes");
            self.now += MOVE_TIME;
        }
    }

    /// Carries out one plan, in which these partitions are `small`.
    fn place_with(&mut self, small: BTreeSet<PartitionId>) -> usize {
        let (reports, table) = (self.reports(), self.table.clone());
        let reported = Usage::of_all(reports.values().flat_map(|it| &it.replicas));
        let usage = self.policy.observe(&table, &reported, self.now);
        let survey = Survey { has_grown: self.has_grown, ..Survey::new(&table, &reports, usage) };
        let presence = Presence {
            answering: reports.keys().copied().collect(),
            small,
            loads: survey.loads.clone(),
            defers_balancing: self.policy.defers_balancing(&survey, self.now),
            ..Presence::default()
        };
        let mut created = 0;
        for (id, mut nodes) in plan(&table, &presence) {
            nodes.truncate(replica_count(&table, id));
            let partition = &mut self.table.partitions[id.0 as usize];
            created += nodes.iter().filter(|node| partition.replica_on(**node).is_none()).count();
            partition.replicas =
                nodes.into_iter().map(|node| ReplicaLocation { id: 0, node }).collect();
        }
        created
    }

    /// Splits and balances until nothing is left to do.
    fn settle(&mut self) {
        for _ in 0..ROUNDS {
            while self.decide().is_some() {}
            self.finish_splits();
            self.place();
            self.now += WAIT;
        }
        assert_eq!((self.decide(), self.place()), (None, 0));
    }

    /// The mean number of nodes that a node leads or follows.
    fn peers(&self) -> f64 {
        let mut pairs = BTreeSet::new();
        for partition in &self.table.partitions {
            let leader = partition.replicas[0].node;
            for follower in current(partition).skip(1) {
                pairs.insert((leader.min(follower), leader.max(follower)));
            }
        }
        2.0 * pairs.len() as f64 / self.table.nodes.len() as f64
    }

    /// The most series on a node, divided by the mean.
    fn peak(&self) -> f64 {
        let series =
            |report: LoadReport| -> u64 { report.replicas.iter().map(|it| it.active_series).sum() };
        let totals: Vec<u64> = self.reports().into_values().map(series).collect();
        let mean = totals.iter().sum::<u64>() as f64 / totals.len() as f64;
        totals.into_iter().max().unwrap() as f64 / mean
    }
}

/// Six uneven partitions on three nodes, after the cluster has grown to so many `nodes`.
fn grown(nodes: u64) -> Model {
    let mut model = Model::new(3, &[37, 62, 48, 55, 41, 59].map(|size| size * 100_000));
    model.grow(nodes);
    model.settle();
    model
}

/// A cluster in which three partitions have just got most of the load.
fn after_arrival() -> Model {
    let mut model = grown(48);
    for id in 1..=3 {
        model.partitions.get_mut(&PartitionId(id)).unwrap().0 *= 100;
    }
    model
}

#[test]
fn a_cluster_that_has_split_is_balanced_and_its_nodes_have_few_peers() {
    for nodes in [12, 48] {
        let model = grown(nodes);
        assert!(2 * model.partitions.len() as u64 >= 3 * nodes);
        assert!(model.peers() <= 4.0, "{nodes} nodes: {}", model.peers());
        assert!(model.peak() <= 1.25, "{nodes} nodes: {}", model.peak());
    }
}

#[test]
#[ignore = "slow"]
fn nothing_moves_for_a_large_tenant_until_its_partitions_are_split() {
    let mut model = after_arrival();
    assert_eq!((model.decide(), model.place()), (None, 0), "the splits wait");
    assert!(model.decide_after(WAIT).is_some());
    assert_eq!(model.place(), 0, "they have begun");
    model.settle();
    assert!(model.peak() <= 1.25, "{}", model.peak());
}

#[test]
fn bursts_that_alternate_between_partitions_do_not_defer_balancing_forever() {
    let mut model = grown(48);
    let calm = model.partitions.clone();
    let last = 2 * DEFERRED_WAITS_MAX;
    for burst in 0..=last {
        model.partitions.clone_from(&calm);
        model.partitions.get_mut(&PartitionId(1 + burst % 2)).unwrap().0 += 30_000_000;
        assert_eq!((model.decide(), model.place() > 0), (None, burst == last), "burst {burst}");
        model.now += WAIT / 2;
    }
}

#[test]
#[ignore = "slow"]
fn a_split_that_cannot_start_does_not_defer_balancing() {
    let obstacles: [fn(&mut Model); 3] = [
        |it| it.policy.series_min = 0,
        |it| it.resources.free_disk_bytes = 1,
        |it| it.policy.pauses = (1..=3).map(|id| (PartitionId(id), it.now + WAIT)).collect(),
    ];
    for (at, obstacle) in obstacles.into_iter().enumerate() {
        let mut model = after_arrival();
        obstacle(&mut model);
        assert!(model.place() > 0, "obstacle {at}");
    }
}

#[test]
fn three_nodes_that_grow_to_six_are_balanced_within_five_minutes() {
    for joins in [&[6][..], &[4, 6], &[5, 6], &[4, 5, 6]] {
        let mut model = Model::new(3, &[166, 168, 165, 167, 169, 165].map(|it| it * 1_000));
        let start = model.now;
        model.has_grown = true;
        for nodes in joins {
            model.grow(*nodes);
            model.copy();
        }
        // A new leader does not know which partitions were due while a node was empty.
        model.policy = SplitPolicy::new(50_000, WAIT);
        while model.peak() > 1.25 {
            model.copy();
            assert!(model.now - start <= Duration::from_secs(300), "{joins:?}: {}", model.peak());
        }
        model.settle();
        assert!(model.peak() <= 1.25, "{joins:?}: {}", model.peak());
        assert_eq!(model.partitions.len(), 12, "{joins:?}");
    }
}
