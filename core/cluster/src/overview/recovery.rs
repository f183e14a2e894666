//! The effects of lost nodes on quorums. The status, `varve cluster remove` and its handler share these rules, so that the
//! advice of one is accepted by the others.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::TimestampMs;
use serde::{Deserialize, Serialize};

use super::{Overview, PartitionOverview, ReplicaState};

/// The recovery of a partition that has permanently lost its quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryOverview {
    /// Whether the replicas are closed, until the furthest one is chosen.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_fenced: bool,
    /// Whether the partition serves again, and has yet to begin restoring its recovery copies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_copies: bool,
    /// The index of the last log entry that was kept. 0 while the partition is fenced, and if it started empty.
    pub last_index: u64,
    /// The time of the newest sample of the surviving replicas. `None` if they reported none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_after_ms: Option<TimestampMs>,
    /// The time at which the partition resumed. `None` while it is fenced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resumed_ms: Option<TimestampMs>,
    /// The nodes whose damaged replicas block the recovery, because no intact replica has any entry.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub damaged_nodes: Vec<u64>,
}

impl PartitionOverview {
    /// Whether the partition should serve, and has no quorum. The new partition of a split serves from its confirmation on.
    #[must_use]
    pub fn lacks_quorum(&self) -> bool {
        (self.made_from.is_none() || self.is_leader_isolated) && !self.has_quorum()
    }

    /// Whether at least half of the replicas that may vote are silent. Otherwise, a missing leader is usually being elected.
    #[must_use]
    pub fn is_half_silent(&self) -> bool {
        let voters = || self.replicas.iter().filter(|it| it.state != ReplicaState::Joins);
        2 * voters().filter(|it| it.state == ReplicaState::Silent).count() >= voters().count()
    }

    /// The time of the newest sample that any responding replica has.
    #[must_use]
    pub fn newest_ms(&self) -> Option<TimestampMs> {
        self.replicas.iter().filter_map(|replica| replica.newest_ms).max()
    }

    /// Whether the partition lists a replica on one of `nodes`.
    #[must_use]
    pub fn is_on_any(&self, nodes: &[u64]) -> bool {
        self.replicas.iter().any(|replica| nodes.contains(&replica.node))
    }

    /// Whether a recovery has closed the replicas.
    #[must_use]
    pub fn is_fenced(&self) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| recovery.is_fenced)
    }
}

impl Overview {
    /// Whether `node` is a member that responds.
    #[must_use]
    pub fn responds(&self, node: u64) -> bool {
        self.nodes.iter().any(|it| it.node == node && it.answers)
    }

    /// The partitions that lack a quorum, and list a replica on one of `nodes`.
    #[must_use]
    pub fn lost_partitions(&self, nodes: &[u64]) -> Vec<&PartitionOverview> {
        self.partitions.iter().filter(|it| it.lacks_quorum() && it.is_on_any(nodes)).collect()
    }

    /// The members that do not respond, and the forgotten nodes that a partition without a quorum misses. Ascending.
    #[must_use]
    pub fn unreachable_nodes(&self) -> Vec<u64> {
        let lacking = self.partitions.iter().filter(|it| it.lacks_quorum());
        let replicas = lacking.flat_map(|partition| &partition.replicas);
        let missed = replicas.filter(|it| it.state == ReplicaState::Silent).map(|it| it.node);
        let nodes: BTreeSet<u64> = self.nodes.iter().map(|it| it.node).chain(missed).collect();
        nodes.into_iter().filter(|node| !self.responds(*node)).collect()
    }

    /// Whether `node` votes in the meta group, and the other voters that respond are no majority.
    #[must_use]
    pub fn meta_quorum_needs(&self, node: u64) -> bool {
        let others = self.meta_voters.iter().filter(|it| **it != node && self.responds(**it));
        self.meta_voters.contains(&node) && 2 * others.count() <= self.meta_voters.len()
    }

    /// Whether the meta group has no quorum, and too few of its voters respond to elect a leader.
    #[must_use]
    pub fn has_lost_meta_quorum(&self) -> bool {
        let responding = self.meta_voters.iter().filter(|it| self.responds(**it));
        self.lacks_meta_quorum && 2 * responding.count() <= self.meta_voters.len()
    }

    /// The member whose data directory has the only copy of the archive.
    #[must_use]
    pub fn archive_holder(&self) -> Option<u64> {
        self.archive.as_ref()?.node.filter(|node| self.nodes.iter().any(|it| it.node == *node))
    }

    /// The next step while nodes are unreachable or a quorum is missing. It never has `--permanently-stopped`, so that the
    /// operator sees the preview of the loss first.
    #[must_use]
    pub fn outage_advice(&self) -> String {
        let unreachable = self.unreachable_nodes();
        if unreachable.is_empty() {
            let is_recovering = self.partitions.iter().any(PartitionOverview::is_fenced);
            let advice = if is_recovering && !self.lacks_meta_quorum {
                "a recovery is in progress; wait for it to finish"
            } else {
                "all nodes respond, so check the network between them, and their logs"
            };
            return self.damage_advice().unwrap_or_else(|| advice.to_owned());
        }
        if self.has_lost_meta_quorum() {
            return self.meta_quorum_advice();
        }
        self.start_or(&format!("run `{}`", remove_command(&unreachable)))
    }

    /// The next step for a meta group that has lost its quorum with the unreachable nodes.
    #[must_use]
    pub fn meta_quorum_advice(&self) -> String {
        let node = self.best_survivor();
        let merit = if self.has_partition_0(node) {
            "partition 0, with the rule groups and silences"
        } else {
            "the most data"
        };
        self.start_or(&format!(
            "stop all nodes, and run `varve cluster recover` with the --storage.path of node {node}, which has {merit}"
        ))
    }

    /// The next step for a recovery that has only damaged replicas to continue from.
    #[must_use]
    pub fn damage_advice(&self) -> Option<String> {
        self.partitions.iter().find_map(|partition| {
            let node = *partition.recovery.as_ref()?.damaged_nodes.first()?;
            Some(format!(
                "partition {} cannot be recovered, because its replica on node {node} is damaged; stop that node, keep \
                 its data directory, and run `{}`",
                partition.partition,
                remove_command(&[node])
            ))
        })
    }

    /// Advises to bring the unreachable nodes back, and `last_resort` if that is impossible.
    fn start_or(&self, last_resort: &str) -> String {
        let silent = self.nodes.iter().filter(|node| !node.answers);
        let silent: Vec<String> =
            silent.map(|it| format!("node {} at {}", it.node, it.address)).collect();
        if silent.is_empty() {
            return format!(
                "the quorum was on disks that were replaced or on nodes that were forgotten; replace no further disk, and \
                 {last_resort}"
            );
        }
        let subject = if silent.len() == 1 { "it is" } else { "they are" };
        format!(
            "start or reconnect {}; if {subject} permanently lost, {last_resort}",
            silent.join(", ")
        )
    }

    /// Whether `node` has a complete replica of partition 0, whose rule groups and silences cannot be imported.
    fn has_partition_0(&self, node: u64) -> bool {
        let first = self.partitions.iter().filter(|it| it.partition == 0);
        let mut replicas = first.flat_map(|partition| &partition.replicas);
        replicas
            .any(|it| it.node == node && it.applied.is_some() && it.state != ReplicaState::Joins)
    }

    /// The responding node with partition 0, then the most replicas, and then the longest logs. Logs that still grow are not
    /// compared, so that the advice does not change with every write.
    fn best_survivor(&self) -> u64 {
        let applied = |partition: &PartitionOverview, node: u64| {
            let replicas = partition.replicas.iter().filter(|it| it.node == node);
            let applied = replicas.filter_map(|it| it.applied).max()?;
            Some(if partition.has_quorum() { 0 } else { applied })
        };
        let responding = self.nodes.iter().filter(|it| it.answers).map(|it| it.node);
        let fullest = responding.max_by_key(|node| {
            let logs: Vec<u64> =
                self.partitions.iter().filter_map(|it| applied(it, *node)).collect();
            (self.has_partition_0(*node), logs.len(), logs.iter().sum::<u64>(), Reverse(*node))
        });
        fullest.unwrap_or(self.node)
    }
}

/// The command that removes `nodes`.
#[must_use]
pub fn remove_command(nodes: &[u64]) -> String {
    let ids: Vec<String> = nodes.iter().map(u64::to_string).collect();
    format!("varve cluster remove {}", ids.join(" "))
}
