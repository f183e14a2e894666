//! What takes a while in a cluster, and how much of it is left: drains, splits, and copies, of which every move
//! consists.
//!
//! Nobody keeps a list: what goes on follows from the picture. So all nodes tell the same, and nothing is
//! forgotten when one of them ends.

use serde::{Deserialize, Serialize};

use super::{Overview, PartitionOverview, ReplicaOverview, ReplicaState};

/// Something that takes a while in a cluster; a part of `GET /api/v1/status/tasks`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// What goes on.
    pub task: String,
    /// What is counted.
    pub unit: Unit,
    /// How much of it is done, of `total`.
    pub done: u64,
    /// How much there is to do.
    pub total: u64,
    /// How much is left.
    pub left: u64,
}

/// What the progress of a task is counted in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// Entries of a partition's log.
    Entries,
    /// Partitions.
    Partitions,
    /// Bytes.
    Bytes,
}

impl Task {
    pub(super) const fn new(task: String, unit: Unit, done: u64, total: u64) -> Self {
        Self { task, unit, done, total, left: total.saturating_sub(done) }
    }
}

impl Overview {
    /// All that goes on.
    #[must_use]
    pub fn tasks(&self) -> Vec<Task> {
        let drains = self.nodes.iter().filter(|node| node.drains);
        let drains = drains.filter_map(|node| self.drain(node.node));
        let copies = self.partitions.iter().flat_map(|partition| self.copies(partition));
        drains.chain(copies).chain(self.archive_move()).collect()
    }

    /// The partitions that a node has still to give away; `None` when it has none.
    fn drain(&self, node: u64) -> Option<Task> {
        let is_there = |partition: &&PartitionOverview| {
            partition.replicas.iter().any(|replica| replica.node == node)
        };
        let (left, total) =
            (self.partitions.iter().filter(is_there).count() as u64, self.partitions.len() as u64);
        let task = || {
            let task = format!("draining node {node}");
            Task::new(task, Unit::Partitions, total - left, total)
        };
        (left > 0).then(task)
    }

    /// What is copied of a partition, and what is given up.
    fn copies(&self, partition: &PartitionOverview) -> Vec<Task> {
        let id = partition.partition;
        let origin = self.partitions.iter().find(|of| Some(of.partition) == partition.made_from);
        let replicas = partition.replicas.iter().chain(origin.iter().flat_map(|of| &of.replicas));
        let total = replicas.filter_map(|replica| replica.applied).max().unwrap_or_default();
        let mut tasks = Vec::new();
        if let Some(origin) = partition.made_from {
            let task = format!("splitting half of partition {origin} into partition {id}");
            let done = partition.replicas.iter().map(|replica| replica.entries_of(total)).min();
            tasks.push(Task::new(task, Unit::Entries, done.unwrap_or_default(), total));
        }
        for replica in &partition.replicas {
            let node = replica.node;
            let copy = |task| Task::new(task, Unit::Entries, replica.entries_of(total), total);
            let task = match replica.state {
                ReplicaState::Joins => copy(format!("node {node} is receiving partition {id}")),
                ReplicaState::Lags => copy(format!("node {node} is catching up on partition {id}")),
                ReplicaState::Leaves => {
                    let task = format!("node {node} is releasing partition {id}");
                    Task::new(task, Unit::Partitions, 0, 1)
                }
                ReplicaState::Leads | ReplicaState::Follows | ReplicaState::Silent => continue,
            };
            tasks.push(task);
        }
        tasks
    }
}

impl ReplicaOverview {
    /// How many of `total` entries it has. Of a checkpoint that is on its way, what has come counts as its share of
    /// them.
    fn entries_of(&self, total: u64) -> u64 {
        let percent = self.copied_percent.map_or(0, u64::from);
        self.applied.unwrap_or_default().max(total.saturating_mul(percent) / 100)
    }
}
