//! The archive of a cluster at a glance.

use std::collections::BTreeMap;

use cluster::{ArchiveLocation, ClusterArchive};
use proto::meta::{ArchiveCopy, ReportAnswer};
use serde::{Deserialize, Serialize};

use super::{Overview, Task, Unit};
use crate::control_plane::cluster_archive::MoveStatus;

/// Where the archive is, and where it is going.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveOverview {
    /// Its URL, unless it is in the folder of a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The node whose folder it is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The URL that it moves to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves_to: Option<String>,
    /// Bytes that are there.
    #[serde(default)]
    pub copied_bytes: u64,
    /// Bytes of the whole archive, as far as it is known.
    #[serde(default)]
    pub total_bytes: u64,
    /// Why the move does not go on at the moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// What a node reports of the move that it does.
pub(crate) fn report(status: &MoveStatus) -> Option<ArchiveCopy> {
    status.get().map(|progress| ArchiveCopy {
        done_bytes: progress.done_bytes,
        total_bytes: progress.total_bytes,
        failure: progress.failure.unwrap_or_default(),
    })
}

impl ArchiveOverview {
    pub(super) fn new(
        archive: &ClusterArchive,
        reports: &BTreeMap<u64, ReportAnswer>,
    ) -> Option<Self> {
        let (url, node) = match archive.location.as_ref()? {
            ArchiveLocation::Url(url) => (Some(url.clone()), None),
            ArchiveLocation::Node(node) => (None, Some(*node)),
        };
        let moves_to = archive.moves_to.clone();
        let reports = reports.iter().filter(|_| moves_to.is_some());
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
            moves_to,
            copied_bytes,
            total_bytes,
            failure: Some(failure).filter(|failure| !failure.is_empty()),
        })
    }
}

impl Overview {
    /// The node that has the only copy of the archive in its folder, although there are others.
    #[must_use]
    pub fn lone_archive_node(&self) -> Option<u64> {
        self.archive.as_ref()?.node.filter(|_| self.nodes.len() > 1)
    }

    /// The archive on its way.
    pub(super) fn archive_move(&self) -> Option<Task> {
        let archive = self.archive.as_ref()?;
        let task = format!("the archive moves to {}", archive.moves_to.as_ref()?);
        Some(Task::new(task, Unit::Bytes, archive.copied_bytes, archive.total_bytes))
    }
}
