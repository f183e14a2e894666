//! The period in which one reader forwards a partition: one term of its leader, between two steps of a split.
//!
//! Whenever another node or partition may have begun to send the same samples, the tenure has ended. If this node still leads, it
//! takes the partition over like any other new owner.

use std::sync::Weak;

use async_trait::async_trait;
use consensus::{Candidate, Group};
use forward::LogOwnership;
use head::Head;

/// Identifies a tenure of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TenureId {
    vote: Option<Candidate>,
    epoch: u64,
    split_entry: u64,
}

/// A tenure of a local replica.
#[derive(Debug)]
pub(super) struct Tenure {
    pub(super) id: TenureId,
    /// Weak, so that queued samples do not keep a removed replica in memory.
    pub(super) group: Weak<Group<Head>>,
}

impl TenureId {
    /// The current tenure of `group`.
    pub(super) fn of(group: &Group<Head>) -> Self {
        let ownership = group.machine().ownership();
        Self {
            vote: group.saved_vote(),
            epoch: ownership.epoch,
            split_entry: ownership.split_entry(),
        }
    }

    /// Whether neither a new leader nor a completed split lies between the two.
    pub(super) fn has_same_owner(self, other: Self) -> bool {
        self.vote == other.vote && self.epoch == other.epoch
    }
}

#[async_trait]
impl LogOwnership for Tenure {
    fn is_current(&self) -> bool {
        self.group.upgrade().is_some_and(|group| group.leads() && TenureId::of(&group) == self.id)
    }

    async fn confirm(&self) -> bool {
        let Some(group) = self.group.upgrade() else { return false };
        group.ensure_linearizable().await.is_ok() && self.is_current()
    }
}
