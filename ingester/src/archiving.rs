//! How samples and state get from this node's partitions into the archive.
//!
//! [`hand_over`] ships closed windows, and [`copies`] writes recovery copies of the rest. [`cluster_archive`] decides when
//! they may run, and for which store: this module and [`meta_group`] implement its traits.

pub(crate) mod copies;
pub(crate) mod hand_over;
pub(crate) mod meta_group;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use archive::deletes::ArchiveDeletes;
use archive::gaps::HandedOver;
use archive::hand_over::FinishedMerge;
use archive::retention::RetentionRecord;
use archive::store::ArchiveStore;
use async_trait::async_trait;
use cluster::ArchiveLocation;
use cluster_archive::ArchiveWriter;
use head::command::{encode_forget_archive, encode_receipt};
use model::closed_days::Closing;
use model::time::format_duration;
use model::{Day, Failure, PartitionId, TimestampMs};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::control_plane::deletes::DeleteControl;
use crate::coordination::records::LocalRecords;
use crate::level;
use crate::local_node::LocalNode;
use crate::partitions::LocalPartition;
use copies::NodeCopies;
use hand_over::status::HandOverStatus;
use hand_over::{ArchiveLag, HandOverTask, Overdue};
use meta_group::begin_level;

/// As in the bundled alert `VarveArchiveBehind`.
const BEHIND_MS_MAX: i64 = 6 * 3_600_000;

/// The state that hand-over and recovery copies share.
#[derive(Debug)]
pub(crate) struct Archiver {
    pub(crate) node: Arc<LocalNode>,
    /// Gets the edits that only a recovery copy has.
    pub(crate) records: LocalRecords,
    /// Knows the archive's list of deletes.
    pub(crate) deletes: Arc<DeleteControl>,
    pub(crate) hand_over: HandOverStatus,
    pub(crate) copies: NodeCopies,
    /// `None` while no samples leave.
    pub(crate) leaving: Mutex<Option<HandOverTask>>,
    pub(crate) overdue: Mutex<Overdue>,
}

impl Archiver {
    /// The led partitions without a receipt from the archive, with their generations. Those that have closed samples are
    /// omitted: a receipt could make these leave for an archive with one copy.
    fn without_receipt(&self) -> Vec<(LocalPartition, u64)> {
        let routes = self.node.routes.current();
        let with_generation = |local: LocalPartition| {
            let route = routes.partitions.iter().find(|route| route.id == local.id)?;
            let closed = local.group.machine().closed().days;
            let is_new = closed.generation() == 0 && closed.last() == Closing::NONE;
            is_new.then_some((local, route.generation))
        };
        self.node.partitions.led().into_iter().filter_map(with_generation).collect()
    }

    /// How far the archive is behind.
    fn lag(&self) -> ArchiveLag {
        let late_ms = self.node.config.archive_late_ms();
        let lag = ArchiveLag::of(&self.node.partitions.view(), self.hand_over.archived(), late_ms);
        // A later sample was stored while a clock was wrong.
        ArchiveLag { newest_ms: lag.newest_ms.min(self.node.context.clock.now_ms()), ..lag }
    }

    /// Why the store fails, while samples are to leave for it.
    pub(crate) fn store_failure(&self) -> Option<Failure> {
        self.hand_over.store_failure().filter(|_| self.leaving.lock().is_some())
    }
}

#[async_trait]
impl ArchiveWriter for Archiver {
    fn handed_over(&self) -> HandedOver {
        let mut known = HandedOver {
            merge: 0,
            left: Day::NONE,
            reach_ms: TimestampMs::MIN,
            late_merges: <_>::default(),
        };
        for local in self.node.partitions.all() {
            let head = local.group.machine();
            let closed = head.closed().days;
            known.merge = known.merge.max(closed.merge());
            known.left = known.left.max(closed.left());
            known.reach_ms = known.reach_ms.max(closed.reach_ms());
            for (day, merge) in head.late_merges() {
                let newest = known.late_merges.entry(day).or_default();
                *newest = merge.max(*newest);
            }
        }
        known
    }

    fn lineage(&self) -> u32 {
        self.node.lineage()
    }

    fn dropped_before_ms(&self) -> Option<TimestampMs> {
        let dropped = |local: &LocalPartition| local.group.machine().extent().dropped_before_ms;
        self.node.partitions.all().iter().map(dropped).max()
    }

    async fn forget_receipts(&self) -> Result<(), Failure> {
        for local in self.node.partitions.all() {
            if local.group.leads() && local.group.machine().closed().days.merge() > 0 {
                begin_level(&self.node.status, level::LOCAL_ARCHIVE).await?;
                local
                    .group
                    .execute(encode_forget_archive().into())
                    .await
                    .map_err(meta_group::no_leader)?;
            }
        }
        Ok(())
    }

    fn awaits_first_receipt(&self) -> bool {
        !self.without_receipt().is_empty()
    }

    async fn give_first_receipts(&self, newest: &FinishedMerge) -> Result<(), Failure> {
        let needed = if newest.reach_ms > TimestampMs::MIN { level::REACH } else { level::ARCHIVE };
        begin_level(&self.node.status, needed).await?;
        for (local, generation) in self.without_receipt() {
            let command = encode_receipt(&FinishedMerge::first_receipt(Some(newest), generation));
            local.group.execute(command.into()).await.map_err(meta_group::no_leader)?;
        }
        Ok(())
    }

    fn suspend(&self, failure: Option<Failure>) {
        self.node.gate.suspend(failure);
    }

    fn set_awaits_archive(&self, is_awaited: bool) {
        self.copies.awaits_archive.store(is_awaited, Ordering::Relaxed);
    }

    fn expect_copies(&self) {
        let status = &self.copies.status;
        if status.report().is_none() {
            status.reset(self.node.config.archive_copy_interval);
            status.pause();
        }
    }

    async fn prepare(&self, store: &ArchiveStore, is_recovered: bool) -> Result<(), Failure> {
        self.protect_copies(store, is_recovered).await
    }

    async fn open_deletes(
        &self,
        location: &ArchiveLocation,
        store: &ArchiveStore,
    ) -> Result<(), Failure> {
        self.deletes.open_archive(location, store).await
    }

    fn start(self: Arc<Self>, store: ArchiveStore) {
        copies::start(&self, store.clone());
        self.set_awaits_archive(false);
        *self.leaving.lock() = Some(hand_over::start(&self, store));
    }

    fn stop(&self) {
        self.interrupt();
        self.end_recovery();
    }

    fn interrupt(&self) {
        self.deletes.close_archive();
        self.copies.stop();
        *self.leaving.lock() = None;
    }

    fn archived(&self) -> Day {
        self.hand_over.archived()
    }

    fn has_store_failure(&self) -> bool {
        self.hand_over.store_failure().is_some()
    }

    fn pause_reason(&self) -> Option<String> {
        // Both have problems of their own.
        if self.leaving.lock().is_none() || self.hand_over.store_failure().is_some() {
            *self.overdue.lock() = Overdue::default();
            return None;
        }
        if let Some(failure) = self.hand_over.failure() {
            return Some(format!(
                "archiving is paused, and samples stay on the nodes: {failure}; if this persists, check the logs of this \
                 node and of the compactors"
            ));
        }
        let lag = self.lag();
        let is_overdue = lag.behind_ms() > BEHIND_MS_MAX;
        self.overdue.lock().note(lag.archived, is_overdue, Instant::now()).then(|| {
            format!(
                "archiving is more than {} behind, and samples stay on the nodes; check that a compactor runs, and its log",
                format_duration(BEHIND_MS_MAX)
            )
        })
    }

    fn status(&self) -> Map<String, Value> {
        let damaged = Some(self.damaged_windows()).filter(|windows| !windows.is_empty());
        let damaged = damaged.map(|windows| ("damaged".to_owned(), json!(windows)));
        let copies = self.copies.status.report().map(|report| ("copies".to_owned(), json!(report)));
        damaged.into_iter().chain(copies).collect()
    }

    fn copies_continuously(&self) -> bool {
        self.copies.running.lock().is_some()
    }

    async fn copy_for_backup(
        &self,
        target: Option<&ArchiveStore>,
    ) -> Result<Vec<PartitionId>, Failure> {
        let copied = self.copy_now(target).await?;
        let has_archive = self.node.topology.current().archive.location.is_some();
        if let Some(store) = target.filter(|_| !has_archive) {
            // A restored node has an archive, whose default retention may be shorter than this node's.
            let age_ms = Some(self.node.retention.longest().age_ms).filter(|age_ms| *age_ms > 0);
            RetentionRecord::of_raw(age_ms).create(store).await?;
            let lists =
                self.node.partitions.all().into_iter().map(|local| local.group.machine().deletes());
            let newest = lists.max_by_key(|list| list.version).unwrap_or_default();
            ArchiveDeletes::new(store.clone()).publish(&newest).await?;
        }
        Ok(copied)
    }
}
