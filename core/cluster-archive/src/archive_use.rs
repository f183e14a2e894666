//! Whether a node keeps its samples for an archive, or deletes them by its retention.

use cluster::{ArchiveLocation, TopologyWatch};

/// The location of an archive that was lost with its node, until the cluster has given it up. No node has this id.
pub const ABANDONED: ArchiveLocation = ArchiveLocation::Node(0);

/// Whether samples leave this node for an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct ArchiveUse {
    pub(crate) is_configured: bool,
    topology: TopologyWatch,
}

impl ArchiveUse {
    /// `is_configured` says whether the node was started with an archive.
    #[must_use]
    pub const fn new(is_configured: bool, topology: TopologyWatch) -> Self {
        Self { is_configured, topology }
    }

    /// Whether they do, or will when its store can be used. Until then nothing may be deleted. They do not leave for the
    /// only copy in the folder of one of several nodes.
    #[must_use]
    pub fn is_on(&self) -> bool {
        let topology = self.topology.current();
        (self.is_configured || topology.archive.location.is_some())
            && topology.lone_archive_node().is_none()
    }

    /// Whether archiving is paused, and the nodes keep expired samples until it resumes.
    #[must_use]
    pub fn is_holding(&self) -> bool {
        let topology = self.topology.current();
        topology.lone_archive_node().is_some() && !topology.archive.is_released
    }

    /// Whether the cluster has an archive or will have one, even if no samples leave for it.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.is_on() || self.topology.current().archive.location.is_some()
    }
}
