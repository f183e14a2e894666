//! What a node does when the cluster's logs have gone back: it has the recovery copies merged before new ones supersede them.
//!
//! | the logs have gone back by | the copies are made orphans by |
//! |---|---|
//! | `varve cluster recover` | the surviving node, before it becomes the archive's owner |
//! | `varve cluster remove --permanently-stopped` | the leader of each recovered partition, before its first copy |
//! | a start on copies of the data directories | `varve archive take-over` |
//! | `varve recover`, or the snapshot of a volume that still has its lease | a node whose log was shorter than the copies at its start, or is so at a copy |
//! | a majority of the nodes on older data | a node that finds a later election at or before a copy's entry ([`Archiver::has_rewritten`]) |
//!
//! The problem `recovery_in_progress` is set until the orphans are merged and all partitions have the receipt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::ArchiveError;
use archive::copies::{CopyManifest, RecoveryCopies, lineage};
use archive::store::ArchiveStore;
use futures::FutureExt as _;
use model::{Failure, PartitionId, TimestampMs};
use tokio::time::Instant;
use tokio_util::sync::DropGuard;
use tracing::{debug, warn};

use super::newer_state::edited_records;
use super::state::HOME;
use super::{Schedule, next_check};
use crate::archiving::Archiver;
use crate::meta::MetaCommand;
use crate::meta::recovery::{PartitionRecovery, RecoveryStage};
use crate::partitions::LocalPartition;

const IN_PROGRESS: &str = "the cluster or a partition was started from older data: until a compactor has merged the recovery copies in \
                           the archive, queries may lack the samples that only these have; check that a compactor runs, \
                           and wait";

/// The pause between two checks of a recovery grows with its duration, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How far a term may be ahead of a leader's clock, after quick elections or by another node's clock. More than that causes a
/// needless merge.
const TERM_LEAD_MS_MAX: i64 = 2_000;

/// The logs of a node before it served any request.
#[derive(Debug, Default)]
pub(super) struct OpenedLogs {
    /// The last command of each partition without another voter.
    pub(super) ends: BTreeMap<PartitionId, u64>,
    /// The revision of the records.
    pub(super) revision: u64,
    /// The keys of [`edited_records`].
    pub(super) keys: BTreeSet<Arc<str>>,
}

impl Archiver {
    /// Call it before anything is proposed to a partition.
    pub(crate) fn note_opened_logs(&self) {
        let mut opened = OpenedLogs::default();
        for local in self.node.partitions.all() {
            let applied = local.group.machine().applied();
            opened.ends.extend(local.group.may_read().then_some((local.id, applied)));
            if local.id == HOME {
                (opened.revision, opened.keys) =
                    (applied, edited_records(&local).into_keys().collect());
            }
        }
        self.copies.opened.get_or_init(|| opened);
    }

    /// Call it before this node writes to `store`. `is_recovered` says that the store still belongs to the cluster from which this
    /// one was recovered.
    ///
    /// # Errors
    /// When the store fails.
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
        if is_recovered || inventory.manifests.iter().any(|it| self.has_lost_entries_of(it)) {
            Box::pin(copies.orphan_all()).await?;
            inventory = copies.inventory().await?;
        }
        let has_orphans = inventory.orphans().next().is_some();
        if has_orphans || inventory.has_just_gone_back(self.node.lineage(), HOME) {
            self.copies.may_lack_edits.store(true, Ordering::Relaxed);
        }
        if has_orphans {
            self.begin_recovery();
            // So that the compactor finds it at its start. A failure is retried with the next check.
            _ = Box::pin(copies.recover(self.node.context.clock.now_ms())).await;
        }
        Ok(())
    }

    fn has_lost_entries_of(&self, manifest: &CopyManifest) -> bool {
        let copies = &self.copies;
        let end = copies.opened.get().and_then(|it| it.ends.get(&manifest.log.partition));
        let was_shorter =
            manifest.taken_ms < copies.started_ms && end.is_some_and(|end| manifest.entry > *end);
        let local = self.node.partitions.get(manifest.log.partition);
        let is_rewritten =
            local.is_some_and(|it| self.has_rewritten(&it, manifest.entry, manifest.taken_ms));
        lineage(manifest.log.generation) == self.node.lineage() && (was_shorter || is_rewritten)
    }

    /// Whether the log has lost the `entry` of a copy from `taken_ms`, however long it is now. Every later leader would have
    /// had that entry, and begun its term after it.
    pub(super) fn has_rewritten(
        &self,
        local: &LocalPartition,
        entry: u64,
        taken_ms: TimestampMs,
    ) -> bool {
        // The previous process may have stopped before it had merged the copy.
        let starts_ms =
            [self.copies.previous_start_ms.load(Ordering::Relaxed), self.copies.started_ms];
        let now_ms = self.node.context.clock.now_ms();
        // After a clock was ahead, terms stay in the future.
        local.group.elected_ms(entry).filter(|ms| *ms <= now_ms).is_some_and(|elected_ms| {
            elected_ms.saturating_sub(taken_ms) > TERM_LEAD_MS_MAX
                || starts_ms
                    .into_iter()
                    .any(|start_ms| taken_ms < start_ms && start_ms <= elected_ms)
        })
    }

    /// Call it when the archive has orphans.
    pub(crate) fn begin_recovery(&self) {
        self.copies.recovery.report(Some(IN_PROGRESS.to_owned()));
    }

    /// Clears the problem when this node no longer follows the recovery, and so would never see its end.
    pub(crate) fn abandon_recovery(&self) {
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
            if recovery.stage == RecoveryStage::Fenced
                || local.group.ensure_linearizable().await.is_err()
            {
                continue;
            }
            if local.id == HOME {
                self.adopt_state_after(&local, recovery.last_index, copies).boxed().await?;
            }
            ends.push(MetaCommand::EndRecovery { partition: local.id, epoch: recovery.epoch });
        }
        if ends.is_empty() {
            return Ok(());
        }
        // All of them, because the copies of another partition have the series of one that was recently split from it.
        copies.orphan_all().await?;
        self.begin_recovery();
        for command in ends {
            self.node.meta.propose(&command).await?;
        }
        Ok(())
    }

    /// Brings back the stored edits that the log of `local` has lost after `last_index`.
    async fn adopt_state_after(
        &self,
        local: &LocalPartition,
        last_index: u64,
        copies: &RecoveryCopies,
    ) -> Result<(), Failure> {
        let version = copies.next_state(self.node.lineage()).await?;
        let Some(stored) = copies.state_before(&version).await? else { return Ok(()) };
        let base = OpenedLogs { revision: last_index, ..OpenedLogs::default() };
        let revision = stored.state.revision;
        self.merge_state(local, stored, &base, revision).await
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
    let (copies, mut began, mut due) = (RecoveryCopies::new(store), Instant::now(), Instant::now());
    let mut ending = Schedule::at(Instant::now());
    while let Some(archiver) = next_check(&weak).await {
        if ending.is_due(Instant::now())
            && let Err(error) = archiver.end_partition_recoveries(&copies).boxed().await
        {
            warn!(%error, "failed to protect the recovery copies of a partition; will retry");
            ending.postpone(PAUSE_MAX);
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
            Ok(true) => {
                if archiver.node.partitions.get(HOME).is_none_or(|local| !local.group.leads()) {
                    // The leader has done that.
                    archiver.copies.may_lack_edits.store(false, Ordering::Relaxed);
                }
                archiver.copies.recovery.clear();
            }
            Err(error) => debug!(%error, "failed to advance the recovery; will retry"),
        }
    }
}
