//! Stops a running node from using an archive that `varve archive restore` has transferred to another cluster.
//!
//! The node notices that within one poll of its lease. What it writes until then is in its own lineage, or a merge that
//! follows the same rules as those of the new cluster.

use cluster::overview::LeaseState;
use model::{Failure, FailureKind};
use uuid::Uuid;

use crate::ArchiveNode;
use crate::follower::Follower;

impl Follower {
    /// Stops all writers of this node, and returns the reason.
    pub(crate) fn fence(&self, ingester: &ArchiveNode, archive: &str, owner: Uuid) -> Failure {
        ingester.writer.stop();
        self.archive.incomplete.clear();
        self.users.compact(None);
        let report = &ingester.report;
        // Notifications continue, since the new cluster may not have started.
        *report.original_alive_until.lock() = None;
        // Standalone compactors follow this.
        *report.lease.lock() = LeaseState::Refused;
        let text = format!(
            "`varve archive restore` has transferred the archive {archive} to cluster {owner}, so this cluster no longer \
             uses it; send samples to the new cluster, and stop this one"
        );
        self.archive.contested.report(Some(text.clone()));
        Failure::new(FailureKind::Unavailable, "err-varve-archive-other-owner", text)
    }
}
