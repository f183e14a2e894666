//! Deletes in one partition: its copy of the list, and how far each delete is purged.
//!
//! ```text
//!  hidden   reads omit the samples (`select`), and frames lose them (`writes`). Shipments and recovery copies keep them
//!  purging  the list's command seals the series ─► checkpoint ─► `purge` commands rewrite chunks and blocks in place
//!  ended    the range accepts writes. Each replica removes what is left in its files (`erasure`)
//! ```
//!
//! Invariant: a delete stays a filter until this partition has purged it, whatever state the list gives it. So a partition
//! whose log was restored from an older copy catches up by itself.

mod chunks;
mod erasure;
mod purge;
mod shipped;
mod tenant;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::deletes::{Delete, DeleteFilter, DeleteList, DeletedRanges, PurgeCounts};
use model::storage::{Column, StateBatch};
use model::{TenantId, TimeRange, TimestampMs};

use crate::checkpoint::restore::{CONTRADICTION, HeadError, ReadResult};
use crate::head::Head;
use crate::read_cache::RowsVersion;
use crate::record::{RecordWriter, open_record};
use crate::sealed_chunks::WINDOW_MS;
use crate::state::{State, StoreView};

pub(crate) use chunks::Floats;
pub(crate) use purge::PurgedSeries;
pub(crate) use tenant::{RangeCache, TenantDeletes};
pub(crate) use writes::DeletedInFrame;

/// The keys of the two records in the column `meta`.
const LIST_TAG: u8 = 0x12;
const COUNTS_TAG: u8 = 0x13;
/// The position of a purge that has visited all series.
const PURGED: u32 = u32::MAX;

/// The deletes of a partition.
#[derive(Debug, Default)]
pub(crate) struct Deletes {
    pub(crate) list: Arc<DeleteList>,
    /// For each irreversible delete in the list, the next ref to purge.
    positions: BTreeMap<u64, u32>,
    /// Stored with the rewritten rows, because a replay finds nothing to count. So they may be ahead of the log, and are
    /// not part of the digest.
    counts: BTreeMap<u64, PurgeCounts>,
    open: Vec<Arc<TenantDeletes>>,
    /// The last entry that has sealed samples for a purge.
    sealed_at: u64,
    /// See [`Head::missed_deletes_version`].
    missed_version: Option<u64>,
    /// The epoch of the last change.
    changed: u64,
    /// Changes when a purge rewrites rows or trims series, and with an installed snapshot.
    /// Background work that began earlier must not write.
    pub(crate) rewrites: RowsVersion,
    /// How often it has deleted rows that running scans may need.
    pub(crate) sweeps: u64,
}

/// The times of the window that begins at `hour`.
pub(crate) fn window_range(hour: i32) -> TimeRange {
    let start_ms = i64::from(hour) * 3_600_000;
    // The outermost windows also hold all times beyond them.
    let end_ms = if hour >= i32::MAX - 1 { TimestampMs::MAX } else { start_ms + WINDOW_MS - 1 };
    TimeRange::new(if hour == i32::MIN { TimestampMs::MIN } else { start_ms }, end_ms)
}

/// A partition that receives a delete only after it has ended may have acknowledged newer samples.
fn bounded(delete: &Arc<Delete>) -> Arc<Delete> {
    match delete.bounded_range() {
        range if range == delete.range => Arc::clone(delete),
        range => Arc::new(Delete { range, ..Delete::clone(delete) }),
    }
}

fn record_key(state_id: u64, tag: u8) -> [u8; 9] {
    let mut key = [tag; 9];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key
}

impl Deletes {
    /// The deletes that filter a tenant's reads and writes, if there are any.
    #[inline]
    pub(crate) fn of(&self, tenant: &TenantId) -> Option<&Arc<TenantDeletes>> {
        self.open.iter().find(|open| open.tenant == *tenant)
    }

    /// As [`Deletes::of`], if one of them overlaps `range`.
    #[inline]
    pub(crate) fn within(
        &self,
        tenant: &TenantId,
        range: TimeRange,
    ) -> Option<&Arc<TenantDeletes>> {
        self.of(tenant).filter(|open| open.filter.overlaps(range))
    }

    /// A copy of a tenant's filter.
    pub(crate) fn filter(&self, tenant: &TenantId) -> DeleteFilter {
        self.of(tenant).map(|open| open.filter.clone()).unwrap_or_default()
    }

    /// Whether the whole tenant is being deleted, which includes its metadata.
    pub(crate) fn hides_metadata(&self, tenant: &TenantId) -> bool {
        self.of(tenant)
            .is_some_and(|open| open.filter.deletes().iter().any(|it| it.is_whole_tenant()))
    }

    /// The deletes that have yet to be purged here, oldest first, each with its position.
    fn unpurged(&self) -> impl Iterator<Item = (&Arc<Delete>, u32)> {
        let positions = self.positions.iter().filter(|(_, next)| **next != PURGED);
        positions.filter_map(|(id, next)| Some((self.list.get(*id)?, *next)))
    }

    /// See [`Head::deletes_version`].
    fn version(&self) -> u64 {
        let missed = self.unpurged().filter_map(|(delete, _)| delete.heads_clean_version);
        missed.min().map_or(self.list.version, |version| version.saturating_sub(1))
    }

    /// Derives the filters from the list, and empties their caches.
    pub(crate) fn refresh(&mut self) {
        let (version, mut by_tenant) = (self.version(), BTreeMap::<_, Vec<_>>::new());
        for delete in &self.list.deletes {
            // A range stays closed as long as merges would drop it from this partition's shipments.
            let is_pending = delete.state.is_irreversible()
                && delete.heads_clean_version.is_none_or(|clean| version < clean);
            if delete.state.is_open() || is_pending {
                by_tenant.entry(&delete.tenant).or_default().push(bounded(delete));
            }
        }
        let open = by_tenant
            .into_iter()
            .map(|(tenant, all)| TenantDeletes::new(tenant, all.into_iter().collect()));
        self.open = open.map(Arc::new).collect();
    }

    /// The replicated state; `None` before the first delete, as in older versions.
    pub(crate) fn encode<'a>(&self, record: &'a mut RecordWriter) -> Option<&'a [u8]> {
        if self.list.version == 0 {
            return None;
        }
        record.start().bytes(&self.list.encode());
        for (id, next) in &self.positions {
            record.uvarint(*id).u32(*next);
        }
        Some(record.finish())
    }

    /// Puts the record of the list, if it has changed after the epoch `durable`.
    pub(crate) fn put_changes(
        &self,
        durable: u64,
        state_id: u64,
        batch: &mut StateBatch,
        record: &mut RecordWriter,
    ) {
        if self.changed > durable
            && let Some(record) = self.encode(record)
        {
            batch.put(Column::Meta, &record_key(state_id, LIST_TAG), record);
        }
    }

    fn put_counts(&self, state_id: u64, batch: &mut StateBatch) {
        let mut record = RecordWriter::default();
        record.start();
        for (id, counts) in &self.counts {
            record.uvarint(*id).uvarint(counts.series).uvarint(counts.samples);
        }
        batch.put(Column::Meta, &record_key(state_id, COUNTS_TAG), record.finish());
    }

    fn read_list(&mut self, record: &[u8]) -> ReadResult {
        let mut record = open_record(record)?;
        self.list =
            Arc::new(DeleteList::decode(record.prefixed_bytes()?).map_err(|_| CONTRADICTION)?);
        while !record.is_empty() {
            self.positions.insert(record.uvarint()?, record.u32()?);
        }
        Ok(())
    }

    fn read_counts(&mut self, record: &[u8]) -> ReadResult {
        let mut record = open_record(record)?;
        while !record.is_empty() {
            let (id, series, samples) = (record.uvarint()?, record.uvarint()?, record.uvarint()?);
            self.counts.insert(id, PurgeCounts { series, samples });
        }
        Ok(())
    }
}

impl State {
    /// Replaces the list by a newer one.
    pub(crate) fn set_deletes(&mut self, list: DeleteList, store: &StoreView<'_>) {
        if list.version <= self.deletes.list.version {
            return;
        }
        let (list, before) = (Arc::new(list), self.open_deletes());
        self.deletes.list = Arc::clone(&list);
        self.deletes.changed = self.progress.epoch;
        self.deletes.positions.retain(|id, _| list.get(*id).is_some());
        self.deletes.counts.retain(|id, _| list.get(*id).is_some());
        for delete in list.deletes.iter().filter(|delete| delete.state.is_irreversible()) {
            if !self.deletes.positions.contains_key(&delete.id) {
                self.begin_purge(&bounded(delete), store);
            }
        }
        let missed = self.deletes.unpurged().filter_map(|(delete, _)| delete.ended_version).max();
        self.deletes.missed_version = self.deletes.missed_version.max(missed);
        self.deletes.refresh();
        let after = self.open_deletes();
        for (id, delete) in before.iter().chain(&after) {
            if before.contains_key(id) != after.contains_key(id)
                && let Some(tenant) = self.index.find_tenant(delete.tenant.as_str())
            {
                self.changes.touch(delete.range.start_ms);
                self.changes.end_frame(tenant, self.counters.applied);
            }
        }
    }

    fn open_deletes(&self) -> BTreeMap<u64, Arc<Delete>> {
        let all = self.deletes.open.iter().flat_map(|open| open.filter.deletes());
        all.map(|delete| (delete.id, Arc::clone(delete))).collect()
    }

    /// The value of a label of the series with these pairs; empty if it has none.
    fn label_value<'a>(&'a self, pairs: &'a [u32], name: &str) -> &'a str {
        self.index.texts(pairs).find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    }

    /// What `filter` deletes of its tenant's series with these pairs.
    pub(crate) fn deleted_ranges(&self, filter: &DeleteFilter, pairs: &[u32]) -> DeletedRanges {
        filter.ranges_by(|name| self.label_value(pairs, name))
    }

    /// Whether `t` is in a purged range of a series in memory, and that range ends before `newest_ms`.
    pub(crate) fn is_in_purged_gap(
        &self,
        series: u32,
        t: TimestampMs,
        newest_ms: TimestampMs,
    ) -> bool {
        let Some((page, at)) = self.pages.find(series) else { return false };
        let pairs = page.pairs(at);
        self.deletes.list.deletes.iter().any(|delete| {
            delete.state.is_irreversible()
                && delete.range.contains(t)
                && delete.range.end_ms < newest_ms
                && self.index.find_tenant(delete.tenant.as_str()) == self.index.tenant_of(pairs)
                && delete.matches_by(|name| self.label_value(pairs, name))
        })
    }

    /// Reads the deletes of a checkpoint.
    pub(crate) fn restore_deletes(&mut self, store: &StoreView<'_>) -> Result<(), HeadError> {
        let partition = self.partition;
        let damaged = |reason| HeadError::Damaged { partition, what: "deletes", reason };
        let get = |tag| store.store.get(Column::Meta, &record_key(store.state_id, tag));
        let Some(record) = get(LIST_TAG)? else { return Ok(()) };
        self.deletes.read_list(&record).map_err(damaged)?;
        if let Some(record) = get(COUNTS_TAG)? {
            self.deletes.read_counts(&record).map_err(damaged)?;
        }
        self.deletes.refresh();
        Ok(())
    }
}

impl Head {
    /// The list of deletes that the partition has applied.
    #[must_use]
    pub fn deletes(&self) -> Arc<DeleteList> {
        Arc::clone(&self.read().deletes.list)
    }

    /// The newest version of the list that is true of this partition's samples: lower than the list's own if that counts a
    /// delete as purged which is not purged here. Shipments and recovery copies read it before their first chunk.
    #[must_use]
    pub fn deletes_version(&self) -> u64 {
        self.read().deletes.version()
    }

    /// The version that ended the newest delete which this replica had not purged by then. The list may count it as erased,
    /// although this node's files have its samples. Not stored.
    #[must_use]
    pub fn missed_deletes_version(&self) -> Option<u64> {
        self.read().deletes.missed_version
    }

    /// What a tenant can neither read nor write.
    #[must_use]
    pub fn delete_filter(&self, tenant: &TenantId) -> DeleteFilter {
        self.read().deletes.filter(tenant)
    }

    /// What a delete has removed here; `None` until its purge is complete.
    #[must_use]
    pub fn purged(&self, id: u64) -> Option<PurgeCounts> {
        let Deletes { positions, counts, .. } = &self.read().deletes;
        (positions.get(&id) == Some(&PURGED)).then(|| counts.get(&id).copied().unwrap_or_default())
    }

    /// The delete and the ref with which [`crate::command::encode_purge`] continues; `None` if nothing is left.
    #[must_use]
    pub fn purge_position(&self) -> Option<(u64, u32)> {
        self.read().deletes.unpurged().next().map(|(delete, next)| (delete.id, next))
    }
}
