//! What a partition's head holds in memory, and how a command changes it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hashbrown::HashTable;
use model::append::RejectReason;
use model::closed_days::ClosedDays;
use model::frame::{FrameRef, FrameView};
use model::machine::Checkpointed;
use model::storage::{StateStore, StorageError};
use model::{PartitionId, TenantId, TimestampMs};
use parking_lot::Mutex;

use crate::applied_frame::AppliedFrame;
use crate::changes::Changes;
use crate::closed::LateMerges;
use crate::command::{Command, CommandError};
use crate::deletes::Deletes;
use crate::dirty_pages::DirtyPages;
use crate::evicted::EvictedPages;
use crate::exemplars::{ExemplarOutcome, Exemplars};
use crate::forwarding::Forwarding;
use crate::histograms::Histograms;
use crate::idle_counts::IdleCounts;
use crate::index::{Index, TenantNumber};
use crate::late_samples::LateSamples;
use crate::metadata::{Metadata, NO_TIME_MS};
use crate::new_series::why_missing;
use crate::pages::Pages;
use crate::records::ReplicatedRecords;
use crate::ref_reuse::{Generation, RefReuse};
use crate::reply::HeadReply;
use crate::sealed_chunks::{SealedChunks, window_hour};
use crate::select::preserved::SteppedReads;
use crate::split::ownership::Ownership;
use crate::start_timestamps::StartTimestamps;

/// All that memory holds of a partition.
#[derive(Debug)]
pub(crate) struct State {
    /// Whose state it is: a copy of a partition becomes another one.
    pub(crate) partition: PartitionId,
    pub(crate) index: Index,
    pub(crate) pages: Pages,
    pub(crate) evicted: EvictedPages,
    pub(crate) late: LateSamples,
    pub(crate) histograms: Histograms,
    pub(crate) starts: StartTimestamps,
    pub(crate) exemplars: Exemplars,
    pub(crate) sealed: SealedChunks,
    pub(crate) metadata: Metadata,
    pub(crate) records: ReplicatedRecords,
    pub(crate) counters: Counters,
    pub(crate) reuse: RefReuse,
    pub(crate) ownership: Ownership,
    pub(crate) closed: ClosedDays,
    pub(crate) late_merges: LateMerges,
    pub(crate) forwarding: Forwarding,
    pub(crate) deletes: Deletes,
    pub(crate) changes: Changes,
    pub(crate) stepped_reads: SteppedReads,
    /// How many series of a tenant had only exemplars left, when that was last looked at. Each replica's own.
    pub(crate) without_samples: BTreeMap<TenantNumber, u32>,
    pub(crate) idle: IdleCounts,
    /// Ref by fingerprint, of the series in memory.
    pub(crate) by_fingerprint: HashTable<u32>,
    /// Pages in which series came or went.
    pub(crate) series_dirty: DirtyPages,
    pub(crate) progress: Progress,
    /// Whether the command at [`Counters::applied`] is still being applied.
    pub(crate) is_applying: bool,
    /// Locked while dropped windows are deleted from the store. Taken with the state's lock, and held beyond it.
    pub(crate) deleting: Arc<Mutex<()>>,
}

/// How far the disk is behind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    /// What changes of this moment belong to, see [`crate::dirty_pages`].
    pub(crate) epoch: u64,
    /// The newest epoch that is on disk.
    pub(crate) durable: u64,
    /// The first window that the newest checkpoint still has.
    pub(crate) checkpointed_hour: i32,
    /// Windows before this are gone from the store.
    pub(crate) deleted_hour: i32,
    /// The epoch in which sealed chunks were last put out of sight: of series that went to another partition, or of
    /// windows that went to the archive.
    pub(crate) last_unseen: u64,
}

/// Numbers of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Counters {
    /// The log index of the last command.
    pub(crate) applied: u64,
    /// The first ref that was never assigned.
    pub(crate) next_ref: u32,
    /// Series that live, in memory or evicted.
    pub(crate) series: u32,
    /// The newest timestamp of any sample; `i64::MIN` without samples.
    pub(crate) newest_ms: TimestampMs,
    /// Samples before this do not exist any more and are refused.
    pub(crate) dropped_before_ms: TimestampMs,
    /// Samples stored since the partition began.
    pub(crate) samples: u64,
}

/// Why a command is not applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// It cannot be read. Nothing has changed then, on any replica.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// This replica cannot read an evicted page that it needs. It may be applied by half.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Default for State {
    fn default() -> Self {
        Self {
            partition: PartitionId(0),
            index: Index::default(),
            pages: Pages::default(),
            evicted: EvictedPages::default(),
            late: LateSamples::default(),
            histograms: Histograms::default(),
            starts: StartTimestamps::default(),
            exemplars: Exemplars::default(),
            sealed: SealedChunks::default(),
            metadata: Metadata::default(),
            records: ReplicatedRecords::default(),
            counters: Counters {
                applied: 0,
                next_ref: 0,
                series: 0,
                newest_ms: TimestampMs::MIN,
                // One instant is left over to mean "never".
                dropped_before_ms: TimestampMs::MIN + 1,
                samples: 0,
            },
            reuse: RefReuse::default(),
            ownership: Ownership::default(),
            closed: ClosedDays::default(),
            late_merges: LateMerges::default(),
            forwarding: Forwarding::default(),
            deletes: Deletes::default(),
            changes: Changes::default(),
            stepped_reads: SteppedReads::default(),
            without_samples: BTreeMap::new(),
            idle: IdleCounts::default(),
            by_fingerprint: HashTable::new(),
            series_dirty: DirtyPages::default(),
            progress: Progress {
                epoch: 1,
                durable: 0,
                checkpointed_hour: i32::MIN,
                deleted_hour: i32::MIN,
                last_unseen: 0,
            },
            is_applying: false,
            deleting: Arc::default(),
        }
    }
}

impl State {
    /// Applies one command.
    ///
    /// # Errors
    /// When it, or something that it needs, cannot be read.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        payload: &[u8],
        store: &StoreView<'_>,
    ) -> Result<HeadReply, ApplyError> {
        self.counters.applied = index;
        let command = Command::decode(payload)?;
        self.stepped_reads.before(&command);
        match command {
            Command::Frames(frames) => {
                let applied = frames.iter().map(|(frame, of)| self.apply_frame(frame, *of, store));
                let mut applied = applied.collect::<Result<Vec<_>, _>>()?;
                self.forwarding.note(index, &mut applied);
                return Ok(HeadReply::Frames(applied));
            }
            Command::Retention { before_ms } => self.drop_before(before_ms, store)?,
            Command::Limits { exemplars_max } => self.exemplars.set_limit(exemplars_max),
            // The head takes it when this is done.
            Command::Digest => {}
            Command::BeginSplit(split) => self.begin_split(split),
            Command::EndSplit(end) => self.end_split(end),
            Command::ForgetForeign { series } => self.forget_foreign(series, store)?,
            Command::Release(release) => self.release(&release, store)?,
            Command::Close { before_ms } => self.close(before_ms, self.spiller(store)),
            Command::Receipt(receipt) => self.receive(&receipt, store)?,
            Command::ForgetArchive => self.closed.forget_archive(),
            Command::KeepWindow { start_ms, series } => self.closed.keep(start_ms, series),
            Command::WriteRecords(write) => {
                let written = self.records.write(index, write, self.progress.epoch);
                return Ok(HeadReply::Records(written));
            }
            Command::Forwarded(positions) => self.forwarding.advance(positions),
            Command::ReuseRefs(step) => self.advance_reuse(step),
            Command::SealPages(pages) => self.seal_pages(pages, self.spiller(store)),
            Command::Readmit { from_ms } => self.readmit(from_ms, store)?,
            Command::Deletes(list) => self.set_deletes(list, store),
            Command::Purge => self.purge(store)?,
        }
        Ok(HeadReply::default())
    }

    fn apply_frame(
        &mut self,
        frame: &FrameView<'_>,
        generation: Option<Generation>,
        store: &StoreView<'_>,
    ) -> Result<AppliedFrame, StorageError> {
        if self.reuse.is_stale(generation) {
            return Ok(AppliedFrame { is_elsewhere: true, ..AppliedFrame::default() });
        }
        let Ok(tenant) = TenantId::new(frame.tenant()) else {
            tracing::error!(tenant = frame.tenant(), "skipping a frame without a valid tenant");
            return Ok(AppliedFrame::default());
        };
        self.load_known(frame, store)?;
        if self.is_elsewhere(&tenant, frame) {
            return Ok(AppliedFrame { is_elsewhere: true, ..AppliedFrame::default() });
        }
        let tenant_number = self.index.tenant(&tenant);
        let deleted = self.deleted_in(&tenant, frame);
        let new_refs = self.resolve(&tenant, tenant_number, frame, &deleted, store)?;
        self.preserve_frame(frame, &new_refs);
        let mut applied = if frame.is_moved() {
            self.merge(frame, new_refs, &deleted, store)
        } else {
            self.append(frame, new_refs, &deleted, store)
        };
        self.changes.end_frame(tenant_number, self.counters.applied);
        for record in frame.exemplars() {
            let series = applied.series(FrameRef::decode(record.series));
            let add = if frame.is_moved() { Exemplars::merge } else { Exemplars::add };
            let reason = match self.pages.find(series.0) {
                _ if deleted.contains(record.series, record.timestamp_ms) => {
                    RejectReason::OutOfOrderExemplar
                }
                None => why_missing(series.0),
                Some(_) => match add(&mut self.exemplars, tenant_number, series.0, &record) {
                    ExemplarOutcome::Stored => {
                        applied.exemplars += 1;
                        continue;
                    }
                    ExemplarOutcome::OutOfOrder => RejectReason::OutOfOrderExemplar,
                    ExemplarOutcome::Disabled => RejectReason::ExemplarsDisabled,
                },
            };
            applied.drop_exemplar(reason);
        }
        if self.deletes.hides_metadata(&tenant) {
            return Ok(applied);
        }
        for record in frame.metadata() {
            self.metadata.set(tenant_number, &record, self.sample_time_ms(), self.progress.epoch);
        }
        Ok(applied)
    }

    /// The newest sample's timestamp; [`NO_TIME_MS`] where retention has left none, or none has come yet.
    pub(crate) const fn sample_time_ms(&self) -> TimestampMs {
        let Counters { newest_ms, dropped_before_ms, .. } = self.counters;
        if newest_ms < dropped_before_ms { NO_TIME_MS } else { newest_ms }
    }

    /// Ends the epoch of a checkpoint; what changes now belongs to the next one.
    pub(crate) fn begin_epoch(&mut self) -> Checkpointed {
        let ended = self.progress.epoch;
        self.progress.epoch += 1;
        self.index.symbols.dirty.begin(self.progress.epoch);
        self.index.dirty.begin(self.progress.epoch);
        self.series_dirty.begin(self.progress.epoch);
        self.histograms.dirty.begin(self.progress.epoch);
        self.starts.dirty.begin(self.progress.epoch);
        self.exemplars.dirty.begin(self.progress.epoch);
        self.progress.checkpointed_hour = window_hour(self.counters.dropped_before_ms);
        self.sealed.blocks.checkpointed(ended, self.counters.applied, self.counters.newest_ms);
        let is_on = self.forwarding.is_on();
        self.forwarding.kept.written(is_on);
        Checkpointed(ended)
    }

    /// Notes that a checkpoint is on disk; returns the window hours whose chunks may now go.
    pub(crate) fn end_epoch(&mut self, Checkpointed(epoch): Checkpointed) -> Option<Range<i32>> {
        let progress = &mut self.progress;
        progress.durable = progress.durable.max(epoch);
        self.metadata.persisted(epoch);
        self.records.persisted(epoch);
        self.forwarding.kept.persisted();
        // Compaction and purges may now change the stored chunks, so no copy may stay in memory.
        self.sealed.unstored.forget_stored();
        self.sealed.blocks.persisted(epoch);
        let gone = progress.deleted_hour..progress.checkpointed_hour;
        progress.deleted_hour = progress.checkpointed_hour;
        (!gone.is_empty()).then_some(gone)
    }

    /// Which run of the head this is; its entries mean nothing to another one.
    pub(crate) const fn incarnation(&self) -> u64 {
        self.changes.incarnation()
    }

    /// Before which instant the tenant's samples from `start_ms` on are what they were after the command at
    /// `entry`.
    pub(crate) fn unchanged_before(
        &self,
        tenant: &TenantId,
        start_ms: TimestampMs,
        entry: u64,
    ) -> TimestampMs {
        self.changes.unchanged_before(self.index.find_tenant(tenant.as_str()), start_ms, entry)
    }

    /// Bytes on the heap, roughly.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.index.heap_bytes()
            + self.pages.heap_bytes()
            + self.evicted.heap_bytes()
            + self.late.heap_bytes()
            + self.histograms.heap_bytes()
            + self.starts.heap_bytes()
            + self.exemplars.heap_bytes()
            + self.sealed.unstored.heap_bytes()
            + self.metadata.heap_bytes()
            + self.by_fingerprint.allocation_size()
    }
}

/// The state store as one partition sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreView<'a> {
    pub(crate) store: &'a dyn StateStore,
    pub(crate) state_id: u64,
    /// Something in it is not what was written.
    pub(crate) is_damaged: &'a AtomicBool,
}

impl StoreView<'_> {
    /// Notes why a read has failed, if that is damage.
    pub(crate) fn note(&self, failure: &StorageError) {
        if failure.is_damage() {
            self.is_damaged.store(true, Ordering::Relaxed);
        }
    }
}
