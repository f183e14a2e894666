//! The effects of lost nodes on quorums. The status, `varve cluster remove` and its handler share these rules, so that the
//! advice of one is accepted by the others.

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
    /// The time of the newest sample of the surviving replicas. `None` if they had none.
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
}
