//! What a simulated cluster consists of, drawn from its seed.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Seeds have key ranges or not in alternating runs of this length.
const SEED_RUN: u64 = 25;

/// How large a cluster is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    /// Nodes that form it.
    pub(super) founders: usize,
    /// All nodes, with those that join it later. These come last.
    pub(super) nodes: usize,
    /// Partitions that it begins with.
    pub(super) partitions: u32,
    /// On how many nodes each sample should be.
    pub(super) replication: u16,
    /// Whether samples leave for an archive.
    pub(super) has_archive: bool,
    /// `--cluster.split-series-min`, if it has key ranges and several tenants.
    pub(super) split_series_min: Option<u64>,
}

/// Something that some seeds add to their faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Procedure {
    /// The retention changes during the faults.
    RetentionChanges,
    /// Before the faults, two nodes are lost, and their partitions are recovered.
    Recovery,
    /// The nodes judge each other's fitness, and one is sick for long enough to lose its work.
    Sickness,
    /// Instead of the faults, a cluster with an archive goes back in time.
    GoingBack,
}

impl Procedure {
    /// Only odd seeds change the retention or recover, because an archive has its own retention, and other timestamps.
    pub(super) const fn of(seed: u64) -> Option<Self> {
        match seed % 10 {
            3 | 5 => Some(Self::RetentionChanges),
            2 => Some(Self::GoingBack),
            9 => Some(Self::Recovery),
            0 | 1 | 4 => Some(Self::Sickness),
            _ => None,
        }
    }
}

impl Shape {
    /// One partition, on three nodes.
    pub(super) const SMALLEST: Self = Self {
        founders: 3,
        nodes: 3,
        partitions: 1,
        replication: 3,
        has_archive: false,
        split_series_min: None,
    };

    /// The fewest nodes of which two can be lost with the quorums of some partitions, but not that of the meta group.
    pub(super) const RECOVERABLE: Self =
        Self { founders: 5, nodes: 5, partitions: 4, ..Self::SMALLEST };

    /// Three nodes with an archive. With one replica, each node has one partition.
    pub(super) fn with_copies(dice: &mut SmallRng) -> Self {
        let replication = if dice.random_bool(0.6) { 1 } else { 3 };
        Self { partitions: 3, replication, has_archive: true, ..Self::SMALLEST }
    }

    /// Mostly three nodes and three replicas: there every failure counts. Every other seed has an archive.
    pub(super) fn draw(seed: u64, dice: &mut SmallRng) -> Self {
        let nodes = [3, 3, 3, 3, 3, 3, 3, 4, 4, 5][dice.random_range(0..10)];
        let has_archive = seed.is_multiple_of(2);
        // With four, groups share their messages. With an archive, they would take too long.
        let partitions = if has_archive { [1, 1, 2, 2] } else { [1, 2, 4, 4] };
        // From a stream of its own, so that a seed has the same faults with and without key ranges.
        let series_min = [20, 100, 400, 1_500][SmallRng::seed_from_u64(!seed).random_range(0..4)];
        Self {
            founders: dice.random_range(3..=nodes),
            nodes,
            partitions: partitions[dice.random_range(0..4)],
            replication: [3, 3, 3, 3, 3, 3, 3, 3, 1, 5][dice.random_range(0..10)],
            has_archive,
            split_series_min: (seed / SEED_RUN % 2 == 1).then_some(series_min),
        }
    }

    /// Whether it has key ranges and several tenants.
    pub(super) const fn scales(self) -> bool {
        self.split_series_min.is_some()
    }

    /// How many nodes can leave for good while the others can still take all replicas.
    pub(super) fn spare(self) -> usize {
        self.nodes.saturating_sub(usize::from(self.replication).max(3))
    }
}
