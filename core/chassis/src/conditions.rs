//! The conditions of a process that change what its roles do.
//!
//! Most of them also have a [problem](crate::problems). Problems are texts for people, so no role decides by them.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::PartitionId;
use parking_lot::RwLock;

/// The conditions at one moment. Each field has one writer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Conditions {
    /// The partitions that store no samples, because they reject writes or no quorum is reachable.
    pub outage: PartitionOutage,
    /// The cluster has removed this node, which is permanent.
    pub is_forgotten: bool,
    /// The cluster runs on a copy of another one's data.
    pub is_copy: bool,
    /// Requests to the archive have been failing for a while.
    pub is_archive_failing: bool,
    /// The samples of a lost cluster are being merged.
    pub is_restoring: bool,
    /// This node waits for the merge of recovery copies, whose samples the logs have lost.
    pub is_recovering: bool,
    /// A recovered partition serves, and its answers do not refer to its recovery copies yet.
    pub has_recovered_partition: bool,
}

/// The partitions that an outage concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionOutage {
    /// Only these; none without an outage.
    Of(BTreeSet<PartitionId>),
    /// All, or unknown ones.
    All,
}

/// The conditions of one process. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ProcessConditions(Arc<RwLock<Conditions>>);

impl Default for PartitionOutage {
    fn default() -> Self {
        Self::Of(BTreeSet::new())
    }
}

impl PartitionOutage {
    /// The outage of the partitions of both.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        match (self, other) {
            (Self::Of(own), Self::Of(others)) => Self::Of(own | others),
            _ => Self::All,
        }
    }
}

impl ProcessConditions {
    /// The conditions of this moment.
    #[must_use]
    pub fn current(&self) -> Conditions {
        self.0.read().clone()
    }

    /// Changes the conditions.
    pub fn update(&self, change: impl FnOnce(&mut Conditions)) {
        change(&mut self.0.write());
    }
}
