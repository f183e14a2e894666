//! Orphans: the recovery copies of a log that has since gone back, as after `varve cluster recover`.
//!
//! ```text
//!  a manifest marks them ─► an empty merge begins a restore ─► a compactor merges them, deletes them, and ends it
//! ```
//!
//! They may have samples that no partition has, so leaders never delete them. Unlike the restore of a lost cluster, this one
//! changes neither owner nor lineage. Each step follows from the store's content, and can be repeated by any node.

use std::collections::BTreeMap;

use model::{Failure, FailureKind, PartitionId, TimestampMs};

use super::{CopyInventory, CopyObject, RecoveryCopies, lineage};
use crate::error::ArchiveError;
use crate::hand_over::{ArchiveStep, FinishedMerge, PartitionLog};
use crate::merges::Merges;
use crate::restore::reach_of;

/// Attempts to create a manifest before a running leader does.
const ATTEMPTS_MAX: usize = 10;

/// How far the orphans of an archive are merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoveryProgress {
    /// The number of the newest merge.
    pub merge: u64,
    /// Whether the tables have all of them by that merge, except for days that are set aside.
    pub is_merged: bool,
}

impl CopyInventory {
    /// The objects that may have samples which their log has lost.
    pub fn orphans(&self) -> impl Iterator<Item = &CopyObject> {
        self.objects.iter().filter(|object| self.is_orphan(object))
    }

    /// Whether `object` is one of [`Self::orphans`].
    #[must_use]
    pub fn is_orphan(&self, object: &CopyObject) -> bool {
        let own = directory_of(object.copy.log);
        let mut manifests = self.manifests.iter().filter(|it| directory_of(it.log) == own);
        manifests.any(|manifest| object.copy.number < manifest.orphans_before)
    }
}

impl RecoveryCopies {
    /// Makes orphans of all copies of the newest lineage, including those of partitions that the cluster no longer knows.
    /// Call it before nodes with older logs may write. If no sample was lost, merging the orphans changes nothing.
    ///
    /// # Errors
    /// When the store fails, or a manifest has a newer format.
    #[chassis::boxed]
    pub async fn orphan_all(&self) -> Result<(), Failure> {
        let inventory = self.inventory().await?;
        let newest = lineage(inventory.generation_max());
        let logs = inventory.objects.iter().map(|object| object.copy.log);
        let logs = logs.chain(inventory.manifests.iter().map(|manifest| manifest.log));
        let logs = logs.filter(|log| lineage(log.generation) == newest);
        let logs: BTreeMap<_, _> = logs.map(|log| (log.partition, log)).collect();
        for log in logs.into_values() {
            self.orphan(log).await?;
        }
        Ok(())
    }

    async fn orphan(&self, log: PartitionLog) -> Result<(), Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(manifest) = self.directory(log).await?.orphaned(log) else { return Ok(()) };
            if self.create(&manifest.path(), manifest.encode()?.into()).await? {
                return Ok(());
            }
        }
        let text = format!(
            "a running node keeps changing the recovery copies of partition {} in {}; please retry",
            log.partition.0, self.store
        );
        Err(Failure::new(FailureKind::Unavailable, "err-varve-archive-conflict", text))
    }

    /// Begins a restore if there are orphans and none is in progress.
    ///
    /// # Errors
    /// When the store fails, a record is damaged, or the archive is being moved.
    #[chassis::boxed]
    pub async fn recover(&self, now_ms: TimestampMs) -> Result<RecoveryProgress, Failure> {
        let merges = Merges::new(self.store.clone());
        let progress =
            |merge: &FinishedMerge, is_merged| RecoveryProgress { merge: merge.number, is_merged };
        if let Some(newest) = merges.newest().await?.filter(|it| it.is_restoring) {
            return Ok(progress(&newest, false));
        }
        // In this order, the record is at least as new as the merge of any orphan that is gone.
        let inventory = self.inventory().await?;
        let newest = merges.newest().await?.unwrap_or_default();
        let is_open =
            |it: &&CopyObject| newest.set_aside.iter().all(|(_, day)| *day != it.copy.day);
        let reaches =
            inventory.orphans().filter(is_open).map(|it| reach_of(it.copy.gap().range(), now_ms));
        let Some(reach_ms) = reaches.max().filter(|_| !newest.is_restoring) else {
            return Ok(progress(&newest, !newest.is_restoring));
        };
        let begun = merges.append(Some(&newest), ArchiveStep::BeginRestore { reach_ms }).await?;
        Ok(progress(&begun.merge, false))
    }

    /// Deletes orphans that the tables have.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn delete_orphans(&self, merged: Vec<CopyObject>) -> Result<(), ArchiveError> {
        self.delete(merged.into_iter().map(|object| object.path).collect()).await
    }
}

const fn directory_of(log: PartitionLog) -> (u32, PartitionId) {
    (lineage(log.generation), log.partition)
}
