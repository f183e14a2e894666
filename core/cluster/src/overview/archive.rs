//! The archive of a cluster at a glance.

use std::collections::BTreeMap;

use proto::meta::{ArchiveCopy, HealthReport, ReportAnswer};
use serde::{Deserialize, Serialize};

use super::{Overview, ReplicaState, Task, Unit};
use crate::{ArchiveLocation, ClusterArchive};

/// Where the archive is, and where it is going.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveOverview {
    /// Its URL, unless it is in the folder of a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The node whose folder it is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// Whether the nodes delete expired samples that it lacks, while it is in the folder of one of several nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_released: bool,
    /// The URL that it moves to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves_to: Option<String>,
    /// Bytes that are there.
    #[serde(default)]
    pub copied_bytes: u64,
    /// Bytes of the whole archive, as far as it is known.
    #[serde(default)]
    pub total_bytes: u64,
    /// Why the move does not continue, or why the move to `--archive.url` does not begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Nodes that answer, and do not hold their lease at the URL yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_nodes: Vec<u64>,
    /// Nodes that answer, and run on a copy of a data folder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied_nodes: Vec<u64>,
    /// Those of them whose original is down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restored_nodes: Vec<u64>,
    /// Whether only one node polls the bucket, because nothing happens there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
}

/// Whether a node, or a cluster as a whole, may write to the archive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LeaseState {
    /// That is not known yet.
    #[default]
    Undecided,
    /// It may write.
    Held,
    /// It is a copy.
    Refused,
}

impl ArchiveOverview {
    /// `None` without an archive. Nodes below the feature level `notices_level` do not announce their writes.
    #[must_use]
    pub fn new(
        archive: &ClusterArchive,
        reports: &BTreeMap<u64, ReportAnswer>,
        notices_level: u32,
    ) -> Option<Self> {
        let (url, node) = match archive.location.as_ref()? {
            ArchiveLocation::Url(url) => (Some(url.clone()), None),
            ArchiveLocation::Node(node) => (None, Some(*node)),
        };
        let nodes = |is_so: fn(&HealthReport) -> bool| -> Vec<u64> {
            let found = reports.iter().filter(|(_, it)| it.health.as_ref().is_some_and(is_so));
            found.filter(|_| url.is_some()).map(|(node, _)| *node).collect()
        };
        let (waiting_nodes, copied_nodes) =
            (nodes(|it| it.awaits_archive_lease), nodes(|it| it.is_copy));
        let restored_nodes = nodes(|it| it.is_copy && it.is_original_silent);
        let is_idle = !nodes(|it| it.is_archive_idle && it.has_meta_quorum).is_empty()
            && reports.values().all(|report| report.level >= notices_level);
        let moves_to = archive.moves_to.clone();
        // A move from a node's directory to `--archive.url` begins only once that store works.
        let reports = reports.iter().filter(|_| moves_to.is_some() || node.is_some());
        let told = reports.filter_map(|(node, report)| Some((node, report.archive_copy.as_ref()?)));
        let told: Vec<(&u64, &ArchiveCopy)> = told.collect();
        // One node copies, and each may lack something.
        let copied = told.iter().map(|(_, copy)| (copy.total_bytes, copy.done_bytes)).max();
        let (total_bytes, copied_bytes) = copied.unwrap_or_default();
        let failures = told.iter().filter(|(_, copy)| !copy.failure.is_empty());
        let failures = failures.map(|(node, copy)| format!("node {node}: {}", copy.failure));
        let failure = failures.collect::<Vec<_>>().join("; ");
        Some(Self {
            url,
            node,
            is_released: archive.is_released,
            moves_to,
            copied_bytes,
            total_bytes,
            failure: Some(failure).filter(|failure| !failure.is_empty()),
            waiting_nodes,
            copied_nodes,
            restored_nodes,
            is_idle,
        })
    }

    /// One restored node does not make a cluster a copy.
    const fn leases(&self, answering: usize) -> LeaseState {
        let copies = self.copied_nodes.len();
        match answering.saturating_sub(copies + self.waiting_nodes.len()) {
            holders if copies > holders => LeaseState::Refused,
            0 => LeaseState::Undecided,
            _ => LeaseState::Held,
        }
    }
}

impl Overview {
    /// The node that has the only copy of the archive in its directory, although there are others.
    #[must_use]
    pub fn lone_archive_node(&self) -> Option<u64> {
        self.archive.as_ref()?.node.filter(|node| self.nodes.iter().any(|it| it.node != *node))
    }

    /// What the leases of the nodes that answer say about the cluster. A node that is too old to have one counts as a holder.
    #[must_use]
    pub fn leases(&self) -> LeaseState {
        let answering = self.nodes.iter().filter(|node| node.answers).count();
        let archive = self.archive.as_ref().filter(|archive| archive.url.is_some());
        archive.map_or(LeaseState::Undecided, |archive| archive.leases(answering))
    }

    /// Whether the cluster reaches the asking node at `address`, and another node holds its lease. A copy that runs beside its
    /// original has another address, and in a copy of the whole cluster no node holds a lease.
    #[must_use]
    pub fn accepts(&self, address: &str) -> bool {
        let Some(archive) = self.archive.as_ref().filter(|it| it.url.is_some()) else {
            return false;
        };
        let holds =
            |node| !archive.waiting_nodes.contains(&node) && !archive.copied_nodes.contains(&node);
        let mut replicas = self.partitions.iter().flat_map(|partition| &partition.replicas);
        !self.lacks_meta_quorum
            && self.nodes.iter().any(|it| it.node == self.node && it.address == address)
            && self.nodes.iter().any(|it| it.node != self.node && it.answers && holds(it.node))
            && !replicas.any(|it| it.node == self.node && it.state == ReplicaState::Silent)
    }

    /// Whether processes may stop polling the archive.
    #[must_use]
    pub fn is_archive_idle(&self) -> bool {
        self.archive.as_ref().is_some_and(|archive| archive.is_idle)
    }

    /// Whether the originals of all copied nodes are down, so that this cluster is the only one that can notify anybody.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        let is_restored = |it: &ArchiveOverview| {
            !it.restored_nodes.is_empty() && it.restored_nodes == it.copied_nodes
        };
        self.archive.as_ref().is_some_and(is_restored)
    }

    /// The archive on its way.
    pub(super) fn archive_move(&self) -> Option<Task> {
        let archive = self.archive.as_ref()?;
        let task = format!("the archive is moving to {}", archive.moves_to.as_ref()?);
        Some(Task::new(task, Unit::Bytes, archive.copied_bytes, archive.total_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_is_idle_only_with_a_quorum_and_without_older_nodes() {
        let location = Some(ArchiveLocation::Url("s3://metrics".to_owned()));
        let archive = ClusterArchive { location, ..ClusterArchive::default() };
        let is_idle = |has_meta_quorum, level_of_other| {
            let health = HealthReport { is_archive_idle: true, has_meta_quorum, ..<_>::default() };
            let leader = ReportAnswer { health: Some(health), level: 16, ..<_>::default() };
            let other = ReportAnswer { level: level_of_other, ..ReportAnswer::default() };
            ArchiveOverview::new(&archive, &[(1, leader), (2, other)].into(), 16).unwrap().is_idle
        };
        assert_eq!(
            [is_idle(true, 16), is_idle(false, 16), is_idle(true, 15)],
            [true, false, false]
        );
    }

    #[test]
    fn a_cluster_is_a_copy_if_more_nodes_are_copies_than_hold_their_lease() {
        let of_three = |waiting: &[u64], copied: &[u64]| {
            let (waiting_nodes, copied_nodes) = (waiting.to_vec(), copied.to_vec());
            ArchiveOverview { waiting_nodes, copied_nodes, ..ArchiveOverview::default() }.leases(3)
        };
        assert_eq!(of_three(&[1, 2, 3], &[]), LeaseState::Undecided);
        assert_eq!(of_three(&[1, 2], &[]), LeaseState::Held);
        assert_eq!(of_three(&[1], &[2]), LeaseState::Held);
        assert_eq!(of_three(&[], &[1, 2]), LeaseState::Refused);
    }
}
