//! Automatic splits in clusters that are too small and too short-lived for the defaults.
//!
//! The settings are environment variables, which versions without automatic splits ignore.

use std::time::Duration;

use testkit::clock::Stopwatch;

use crate::overview::{Overview, ReplicaState};

/// How long a partition is due before it is split.
const WAIT: Duration = Duration::from_secs(2);
/// Longer than a health report, [`WAIT`] and two passes of the reconciler take together.
const QUIET: Duration = Duration::from_secs(25);

/// The environment of a node that splits partitions of `series_min` series within seconds, or none if that is 0.
#[must_use]
pub fn variables(series_min: u64) -> [(&'static str, String); 2] {
    [
        ("VARVE_CLUSTER_SPLIT_SERIES_MIN", series_min.to_string()),
        ("VARVE_TEST_SPLIT_WAIT_MS", WAIT.as_millis().to_string()),
    ]
}

/// Tells when the splits and moves of a cluster have stopped.
#[derive(Debug)]
pub(crate) struct PlacementWatch {
    /// The nodes of each partition.
    placement: Vec<Vec<u64>>,
    unchanged: Stopwatch,
}

impl PlacementWatch {
    pub(crate) fn start() -> Self {
        Self { placement: Vec::new(), unchanged: Stopwatch::start() }
    }

    /// Takes the newest overview. Returns whether the cluster has so many `nodes`, is whole, and has long been unchanged.
    pub(crate) fn is_settled(&mut self, now: &Overview, nodes: usize) -> bool {
        let placement = now.partitions.iter().map(|partition| &partition.replicas);
        let mut replicas = placement.clone().flatten();
        let is_changing = now.nodes.len() != nodes
            || now.partitions.iter().any(|partition| partition.made_from.is_some())
            || replicas.any(|it| matches!(it.state, ReplicaState::Joins | ReplicaState::Leaves));
        let placement: Vec<Vec<u64>> =
            placement.map(|replicas| replicas.iter().map(|it| it.node).collect()).collect();
        if is_changing || placement != self.placement {
            *self = Self { placement, unchanged: Stopwatch::start() };
        }
        now.is_whole() && self.unchanged_for() >= QUIET
    }

    /// The time since the last change.
    pub(crate) fn unchanged_for(&self) -> Duration {
        self.unchanged.elapsed()
    }
}
