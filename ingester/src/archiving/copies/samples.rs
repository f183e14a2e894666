//! One copy of a partition's samples: a single pass over its series in the order of their refs, on a blocking thread.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use archive::copies::{
    ArchivedClosings, CopyBuffer, CopyDirectory, CopyPlan, LabelCache, RecoveryCopies,
};
use archive::hand_over::Shipment;
use archive::inbox::{ShipmentWriter, ShippedSeries};
use chassis::blocking;
use head::{ChangedLabels, ChangedSamples, ChangedSeries, Head, ShippedChunks, WINDOW_HOURS};
use model::{Day, Failure, PartitionId, Region, RegionMap, TimeRange};
use tokio::time::Instant;

use super::last_copy::CopyRole;
use super::recovery::log_history;
use super::status::Subject;
use super::{Copier, copy_failure};
use crate::archiving::Archiver;
use crate::archiving::hand_over::{LeaderView, has_delete_ended, is_replaceable};
use crate::partitions::LocalPartition;

/// Series that are read under one lock of the head.
const SERIES_AT_A_TIME: usize = 256;
/// Fewer series are read at a time if they would have more windows than this together.
const WINDOWS_AT_A_TIME: usize = 8_192;
/// The memory of a copy while the process has little left.
const COPY_BYTES_MIN: usize = 7 << 20;
const WINDOW_MS: i64 = WINDOW_HOURS as i64 * 3_600_000;

/// What a leader remembers of its previous copy.
#[derive(Debug)]
pub(super) struct PreviousCopy {
    view: LeaderView,
    number: u64,
    pub(super) entry: u64,
    began: Instant,
    deletes_version: u64,
    cache: LabelCache,
}

/// A copy in progress.
struct Pass {
    head: Arc<Head>,
    copies: RecoveryCopies,
    plan: CopyPlan,
    changed: ChangedSamples,
    deletes_version: u64,
    archived: ArchivedClosings,
    /// Whether damage fails the copy, because an intact replica will take over.
    is_replaceable: bool,
    series: Vec<ChangedSeries>,
    /// How many of them are in the buffer.
    read: usize,
    batch_series: usize,
    next_page: Option<u32>,
    buffer: CopyBuffer,
    /// Set by the last step.
    cache: Option<LabelCache>,
}

impl Copier {
    /// Whether the last copy has everything, so that an idle archive needs no other.
    pub(super) async fn is_current(&self, archiver: &Archiver, local: &LocalPartition) -> bool {
        let last = Arc::clone(self.last.lock().entry(local.id).or_default());
        let last = last.lock().await.as_ref().map(|it| (it.view, it.entry, it.began));
        let Some((view, entry, _)) = last.filter(|(.., began)| self.store.is_idle_since(*began))
        else {
            return false;
        };
        let now_ms = archiver.node.context.clock.now_ms();
        let is_current = local.group.ensure_linearizable().await.is_ok()
            && LeaderView::of(archiver, local) == Some(view)
            && local.group.machine().changed_samples(entry).to == entry;
        if is_current {
            self.status.set_copied(Subject::Samples(local.id), now_ms);
        }
        is_current
    }

    /// Returns `false` if the partition's leader, generation or region has changed meanwhile, or a delete has ended.
    pub(super) async fn copy_samples(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        inbox: &[Shipment],
        role: CopyRole,
    ) -> Result<bool, Failure> {
        let last = Arc::clone(self.last.lock().entry(local.id).or_default());
        let mut last = last.lock().await;
        let (turn, began) = (self.incremental.lock().await, Instant::now());
        let Some(view) = role.view(archiver, local) else { return Ok(false) };
        let (plan, archived) = match self.plan(archiver, local, view, inbox, role).await? {
            ControlFlow::Continue(planned) => planned,
            ControlFlow::Break(is_copied) => return Ok(is_copied),
        };
        let _turn = if plan.from == 0 || plan.lacks_older {
            drop(turn);
            // The cached row groups would become too large.
            *last = None;
            self.full.lock().await
        } else {
            turn
        };
        let (number, taken_ms) = (plan.manifest.number, plan.manifest.taken_ms);
        let previous = last.take().filter(|it| (it.view, it.number + 1) == (view, number));
        let mut pass = self.begin_pass(archiver, local, plan, archived, previous);
        let lease = archiver.node.context.memory.step(COPY_BYTES_MIN, CopyBuffer::BYTES_MAX).await;
        pass.buffer.limit_to(lease.bytes());
        let deletes_version = pass.deletes_version;
        let target = role.target(&self.copies);
        let cache = loop {
            let stepped = blocking::run(move || pass.step().map(|writers| (pass, writers))).await;
            let writers;
            (pass, writers) = stepped.map_err(copy_failure)??;
            if role.view(archiver, local) != Some(view) || has_delete_ended(local, deletes_version)
            {
                return Ok(false);
            }
            for writer in writers {
                let object = target.finish(writer.with_deletes_version(deletes_version)).await?;
                self.status.add_bytes(object.bytes);
                pass.plan.manifest.add(object.path);
            }
            if let Some(cache) = pass.cache.take() {
                break cache;
            }
        };
        let (entry, has_orphans) = (pass.plan.manifest.entry, pass.plan.manifest.has_orphans());
        let mut is_committed = target.commit(pass.plan).await?;
        if is_committed && role != CopyRole::Leader {
            // Other nodes may have used this number and deleted its manifest since. No later copy would make up for that.
            is_committed = target.prepare(view.log).await?.entry() >= Some(entry);
        }
        if is_committed {
            *last = Some(PreviousCopy { view, number, entry, began, deletes_version, cache });
            if has_orphans {
                archiver.begin_recovery();
            }
            self.status.set_copied(Subject::Samples(local.id), taken_ms);
        }
        Ok(is_committed)
    }

    /// Breaks with `true` if a stopped replica has nothing to add, and with `false` if the copy must be repeated.
    async fn plan(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        view: LeaderView,
        inbox: &[Shipment],
        role: CopyRole,
    ) -> Result<ControlFlow<bool, (CopyPlan, ArchivedClosings)>, Failure> {
        let head = local.group.machine();
        // Preparing cancels an unfinished copy, which may be that of the real leader.
        if role == CopyRole::Leader && !archiver.confirm_leader(local).await {
            return Ok(ControlFlow::Break(false));
        }
        let mut directory = role.target(&self.copies).prepare(view.log).await?;
        if let Some(taken_ms) = directory.taken_ms() {
            self.status.set_uncopied(Subject::Samples(local.id), taken_ms);
        }
        let Some(taken_ms) = role.complete_until_ms(archiver, local, directory.taken_ms()).await
        else {
            return Ok(ControlFlow::Break(false));
        };
        let is_foreign = |directory: &CopyDirectory| {
            directory.manifest().is_some_and(|manifest| archiver.lacks_samples(local, manifest))
        };
        if role != CopyRole::Leader
            && (is_foreign(&directory) || directory.entry() >= Some(head.applied()))
        {
            return Ok(ControlFlow::Break(true));
        }
        if is_foreign(&directory) {
            Box::pin(self.copies.orphan_all()).await?;
            archiver.begin_recovery();
            directory = self.copies.prepare(view.log).await?;
            if is_foreign(&directory) {
                return Ok(ControlFlow::Break(false));
            }
        }
        let (routes, ownership) = (archiver.node.routes.current(), head.ownership());
        let routed = routes.regions.region(local.id);
        if routed.is_empty() {
            // It is being split off, which can still be canceled.
            return Ok(ControlFlow::Break(false));
        }
        let leaving = ownership.split.map(|current| current.split.region).unwrap_or_default();
        let region = ownership.region.unwrap_or(routed).without(&leaving);
        self.store.allow_region(&region).await?;
        let mut heirs = owners_of(&directory.region().without(&region), &routes.regions);
        heirs.remove(&local.id);
        let split_off = self.copies.region_copied_by(heirs, view.log).await?;
        let now = head.changed_samples(0);
        let archived =
            ArchivedClosings::new(view.log, &head.closed().days, inbox, now.dropped_before_ms);
        let mut plan = directory.plan(view.log, now.to, region, &split_off, &archived);
        if plan.lacks_older {
            self.status.set_uncopied(
                Subject::Samples(local.id),
                unshipped_since_ms(head, &archived).min(taken_ms),
            );
        }
        plan.manifest.taken_ms = taken_ms;
        let interval_ms = archiver.node.config.archive_copy_interval.as_millis();
        plan.manifest.interval_ms = u64::try_from(interval_ms).unwrap_or(u64::MAX);
        Ok(ControlFlow::Continue((plan, archived)))
    }

    fn begin_pass(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        mut plan: CopyPlan,
        archived: ArchivedClosings,
        previous: Option<PreviousCopy>,
    ) -> Pass {
        let head = Arc::clone(local.group.machine());
        let changed = head.changed_samples(plan.from);
        plan.manifest.entry = changed.to;
        plan.manifest.position = log_history(local).end();
        plan.manifest.newest_ms = changed.newest_ms;
        let starts = head.window_bytes().into_keys().map(|hour| i64::from(hour) * 3_600_000);
        let windows = 1 + starts.filter(|start_ms| changed.range().contains(*start_ms)).count();
        let deletes_version = head.deletes_version();
        // Its cache may have the labels of deleted series.
        let previous = previous.filter(|previous| previous.deletes_version == deletes_version);
        Pass {
            head,
            deletes_version,
            copies: self.copies.clone(),
            plan,
            changed,
            archived,
            is_replaceable: is_replaceable(archiver, local),
            series: Vec::new(),
            read: 0,
            batch_series: (WINDOWS_AT_A_TIME / windows).clamp(1, SERIES_AT_A_TIME),
            next_page: (!changed.range().is_empty()).then_some(0),
            buffer: CopyBuffer::new(previous.map(|previous| previous.cache).unwrap_or_default()),
            cache: None,
        }
    }
}

/// The partitions that own a part of `region`.
fn owners_of(region: &Region, map: &RegionMap) -> BTreeSet<PartitionId> {
    let Some(keys) = region.keys() else { return BTreeSet::new() };
    let near = map.regions().iter().filter(|(_, own)| own.overlaps(keys));
    near.filter(|(_, own)| !own.intersection(region).is_empty()).map(|(id, _)| *id).collect()
}

/// The start of the oldest window that is not shipped; the maximum if there is none. When its samples arrived is not known.
fn unshipped_since_ms(head: &Head, archived: &ArchivedClosings) -> i64 {
    let sealed = head.window_bytes().into_keys().map(|hour| i64::from(hour) * 3_600_000);
    let newest_ms = head.extent().newest_ms;
    let starts = sealed.chain(newest_ms.checked_sub(newest_ms.rem_euclid(WINDOW_MS)));
    let unshipped =
        starts.filter(|start_ms| *start_ms >= archived.of(Day::of(start_ms + 1)).before_ms);
    unshipped.min().unwrap_or(i64::MAX)
}

impl Pass {
    /// Reads up to some thousand series. Returns objects to upload if the buffer is full, or these were the last ones.
    fn step(&mut self) -> Result<Vec<ShipmentWriter>, Failure> {
        let range = self.changed.range();
        if let Some(page) = self.next_page.filter(|_| self.read == self.series.len()) {
            let mut find = |series, fingerprint| self.buffer.find(series, fingerprint);
            (self.series, self.next_page) =
                self.head.changed_series(&self.changed, page, &mut find)?;
            self.read = 0;
        }
        while self.read < self.series.len() && !self.buffer.is_full() {
            self.read_next()?;
        }
        let is_last = self.next_page.is_none() && self.read == self.series.len();
        if !is_last && !self.buffer.is_full() {
            return Ok(Vec::new());
        }
        // Open chunks have grown since the copy began.
        let newest_ms = self.head.changed_samples(self.changed.to).newest_ms;
        let bounds = TimeRange::new(range.start_ms, newest_ms);
        let writers = self.buffer.encode(&self.copies, &self.plan, bounds)?;
        self.cache = is_last.then(|| self.buffer.take_cache());
        Ok(writers)
    }

    fn read_next(&mut self) -> Result<(), Failure> {
        let batch = &self.series[self.read..self.series.len().min(self.read + self.batch_series)];
        self.read += batch.len();
        let mut push = |at: usize, chunk: &[u8]| {
            let (series, range) = (batch[at].series, ShippedChunks::bounds(chunk));
            let has_blocks = ShippedChunks::is_block(chunk);
            match &batch[at].labels {
                ChangedLabels::Cached(position) => {
                    self.buffer.push_cached(*position, chunk, has_blocks, range);
                }
                ChangedLabels::New(tenant, labels) => {
                    let shipped =
                        ShippedSeries { tenant, labels, series, chunks: &[chunk], has_blocks };
                    self.buffer.push(shipped, range);
                }
            }
        };
        let archived = |day| self.archived.of(day);
        for unreadable in self.head.changed_chunks(batch, &self.changed, &archived, &mut push)? {
            if self.is_replaceable {
                return Err(unreadable.failure);
            }
            let window = (unreadable.start_ms, unreadable.start_ms + WINDOW_MS - 1);
            self.plan.manifest.unreadable.insert(window);
        }
        Ok(())
    }
}
