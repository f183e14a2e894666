//! What a node does when the cluster's logs have gone back: it has the recovery copies merged before new ones supersede them.
//!
//! **A copy whose log entry is not in the history of a confirmed leader is an orphan, and an orphan is kept until it is merged.**
//! Each leader checks the copy that it is about to supersede. One lost copy of samples makes orphans of all, because those of
//! another partition have the series of one that was recently split from it. `varve cluster recover`, `varve archive take-over`
//! and the recovery of a partition do the same.
//!
//! The problem `recovery_in_progress` is set until the orphans of samples are merged and all partitions have the receipt.

use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::ArchiveError;
use archive::copies::{
    ClusterState, CopyInventory, CopyManifest, LogHistory, LogPosition, RecoveryCopies, lineage,
};
use archive::store::ArchiveStore;
use futures::FutureExt as _;
use model::{Failure, PartitionId, TimestampMs};
use tokio::time::Instant;
use tokio_util::sync::DropGuard;
use tracing::{debug, warn};

use super::state::HOME;
use super::{Schedule, copy_failure, next_check, released};
use crate::archiving::Archiver;
use crate::meta::MetaCommand;
use crate::meta::recovery::{PartitionRecovery, RecoveryStage};
use crate::partitions::LocalPartition;
use crate::status::membership::LEASE;

const IN_PROGRESS: &str = "the cluster or a partition was started from older data: until a compactor has merged the recovery copies in \
                           the archive, queries may lack the samples that only these have; check that a compactor runs, \
                           and wait";

/// The pause between two checks of a recovery grows with its duration, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How long a recovered partition waits for receipts. It gets no recovery copy meanwhile.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(30);
const RECEIPT_PAUSE: Duration = Duration::from_millis(250);

/// The history of all entries that `local` has applied before this call.
pub(crate) fn log_history(local: &LocalPartition) -> LogHistory {
    // Raft reports a command after the head has it. No term begins with a command, so its term is recorded by then.
    let applied = local.group.machine().applied();
    let bounds = local.group.term_bounds().into_iter();
    let bounds = bounds.map(|it| LogPosition { term: it.leader.term, index: it.index });
    LogHistory::of(bounds).extended_to(applied)
}

impl Archiver {
    /// Whether this node leads `local` and has a membership lease. It then has applied every entry that was committed before
    /// this call, unless the log has lost it.
    pub(crate) async fn confirm_leader(&self, local: &LocalPartition) -> bool {
        local.group.ensure_linearizable().await.is_ok()
            && self.node.status.confirm_membership(Instant::now() + LEASE).await.is_ok()
    }

    /// Whether the history of `local` lacks the entry of `manifest`.
    pub(super) fn lacks_samples(&self, local: &LocalPartition, manifest: &CopyManifest) -> bool {
        self.lacks(local, manifest.position, manifest.entry, manifest.taken_ms)
    }

    /// Whether the history of `local` lacks the entry of `state`.
    pub(super) fn lacks_state(&self, local: &LocalPartition, state: &ClusterState) -> bool {
        self.lacks(local, state.history.end(), state.revision.unwrap_or_default(), state.taken_ms)
    }

    fn lacks(
        &self,
        local: &LocalPartition,
        position: Option<LogPosition>,
        entry: u64,
        taken_ms: TimestampMs,
    ) -> bool {
        let history = log_history(local);
        match position {
            Some(position) => !history.contains(position),
            None => released::is_lost(&history, entry, taken_ms, self.node.context.clock.now_ms()),
        }
    }

    /// Begins a recovery if `store` has orphans, or copies that this node knows to be lost. Call it before this node writes to
    /// `store`. `is_recovered` says that the store still belongs to the cluster from which this one was recovered.
    ///
    /// # Errors
    /// When the store fails, or a copy is of an unknown partition while the meta group has no leader.
    pub(crate) async fn protect_copies(
        &self,
        store: &ArchiveStore,
        is_recovered: bool,
    ) -> Result<(), Failure> {
        let copies = RecoveryCopies::new(store.clone());
        let mut inventory = match copies.inventory().await {
            // This node cannot supersede such copies either, and reports that when it tries.
            Err(ArchiveError::Newer { .. }) => return Ok(()),
            read => read?,
        };
        if is_recovered || self.has_lost_any(&inventory).boxed().await? {
            Box::pin(copies.orphan_all()).await?;
            inventory = copies.inventory().await?;
        }
        if inventory.orphans().next().is_some() {
            self.begin_recovery();
            // So that the compactor finds it at its start. A failure is retried with the next check.
            _ = Box::pin(copies.recover(self.node.context.clock.now_ms())).await;
        }
        Ok(())
    }

    /// Whether a partition that this node leads has lost a copy, or the table has lost the partition of one.
    async fn has_lost_any(&self, inventory: &CopyInventory) -> Result<bool, Failure> {
        let routes = self.node.routes.current();
        let is_current =
            |it: &&CopyManifest| it.entry > 0 && lineage(it.log.generation) == self.node.lineage();
        let mut unknown = Vec::new();
        for manifest in inventory.manifests.iter().filter(is_current) {
            let id = manifest.log.partition;
            if routes.partitions.iter().all(|route| route.id != id) {
                unknown.push(id.0);
            }
            // The first check avoids the confirmation at an ordinary start.
            if let Some(local) = self.node.partitions.get(id).filter(|it| it.group.leads())
                && self.lacks_samples(&local, manifest)
                && self.confirm_leader(&local).await
                && self.lacks_samples(&local, manifest)
            {
                return Ok(true);
            }
        }
        if unknown.is_empty() {
            return Ok(false);
        }
        let confirmed = self.node.meta.confirmed_partitions().await.map_err(copy_failure)?;
        Ok(unknown.iter().any(|id| !confirmed.contains(id)))
    }

    /// Call it when the archive has orphans.
    pub(crate) fn begin_recovery(&self) {
        self.node.context.conditions.update(|conditions| conditions.is_recovering = true);
        self.copies.recovery.report(Some(IN_PROGRESS.to_owned()));
    }

    /// Call it when the orphans are merged, or this node no longer follows the recovery and so would never see its end.
    pub(crate) fn end_recovery(&self) {
        self.node.context.conditions.update(|conditions| conditions.is_recovering = false);
        self.copies.recovery.clear();
    }

    /// The recovery of partition `id`, while its existing copies must not be superseded.
    pub(super) fn unfinished_recovery(&self, id: PartitionId) -> Option<PartitionRecovery> {
        let recovery =
            self.node.meta.group.machine().with_table(|table| table.recoveries.get(&id).copied());
        recovery.filter(|it| it.stage != RecoveryStage::Ended)
    }

    /// Ends the recoveries of the partitions that this node leads, once their copies are orphans.
    async fn end_partition_recoveries(&self, copies: &RecoveryCopies) -> Result<(), Failure> {
        let mut ends = Vec::new();
        for local in self.node.partitions.led() {
            let Some(recovery) = self.unfinished_recovery(local.id) else { continue };
            if recovery.stage == RecoveryStage::Fenced || !self.confirm_leader(&local).await {
                continue;
            }
            ends.push(MetaCommand::EndRecovery { partition: local.id, epoch: recovery.epoch });
        }
        if ends.is_empty() {
            return Ok(());
        }
        copies.orphan_all().await?;
        self.begin_recovery();
        // All queries warn until the recovery ends. With the receipt, the partitions refer them to the archive, which warns too.
        if tokio::time::timeout(RECEIPT_TIMEOUT, self.announce_recovery(copies)).await.is_err() {
            warn!(
                "some partitions have not heard of the recovery yet; queries may lack samples without a warning"
            );
        }
        for command in ends {
            self.node.meta.propose(&command).await?;
        }
        Ok(())
    }

    /// Completes when the restore of the orphans has begun, and all partitions have its receipt.
    async fn announce_recovery(&self, copies: &RecoveryCopies) {
        loop {
            if let Ok(progress) = copies.recover(self.node.context.clock.now_ms()).await
                && self.node.status.announce_merge(progress.merge).await == Ok(true)
            {
                return;
            }
            tokio::time::sleep(RECEIPT_PAUSE).await;
        }
    }

    /// Checks all copies once in each term in which this node leads partition 0. No other leader would notice those of a
    /// partition that the table has lost.
    async fn protect_copies_in_new_term(
        &self,
        store: &ArchiveStore,
        checked: &mut Option<u64>,
    ) -> Result<(), Failure> {
        let home = self.node.partitions.get(HOME).filter(|local| local.group.leads());
        let term = home.map(|local| local.group.status().vote.term);
        if term.is_some() && term != *checked {
            self.protect_copies(store, false).await?;
            *checked = term;
        }
        Ok(())
    }

    /// Returns whether queries find the samples of all orphans.
    async fn advance_recovery(&self, copies: &RecoveryCopies) -> Result<bool, Failure> {
        let progress = copies.recover(self.node.context.clock.now_ms()).await?;
        Ok(self.node.status.announce_merge(progress.merge).await? && progress.is_merged)
    }
}

/// Advances each recovery that begins, until the result is dropped. Sends no request otherwise.
pub(super) fn follow(archiver: &Arc<Archiver>, store: ArchiveStore) -> DropGuard {
    let tasks = &archiver.node.context.tasks;
    let (stop, following) = (tasks.stop_token(), run(Arc::downgrade(archiver), store).boxed());
    let guard = stop.clone().drop_guard();
    tasks.spawn("recovery", async move {
        stop.run_until_cancelled(following).await;
    });
    guard
}

async fn run(weak: Weak<Archiver>, store: ArchiveStore) {
    let copies = RecoveryCopies::new(store.clone());
    let mut began = Instant::now();
    let mut due = began;
    let mut protecting = Schedule::at(began);
    let mut checked_term = None;
    while let Some(archiver) = next_check(&weak).await {
        if protecting.is_due(Instant::now()) {
            if let Err(error) = archiver.end_partition_recoveries(&copies).boxed().await {
                warn!(%error, "failed to protect the recovery copies of a partition; will retry");
                protecting.postpone(PAUSE_MAX);
            } else if let Err(error) =
                archiver.protect_copies_in_new_term(&store, &mut checked_term).boxed().await
            {
                // The copies report a store that fails.
                debug!(%error, "failed to check the recovery copies; will retry");
                protecting.postpone(PAUSE_MAX);
            }
        }
        let now = Instant::now();
        if !archiver.copies.recovery.is_set() {
            (began, due) = (now, now);
            continue;
        }
        if now < due {
            continue;
        }
        due = now + (began.elapsed() / 16).min(PAUSE_MAX);
        match archiver.advance_recovery(&copies).boxed().await {
            Ok(false) => {}
            Ok(true) => archiver.end_recovery(),
            Err(error) => debug!(%error, "failed to advance the recovery; will retry"),
        }
    }
}
