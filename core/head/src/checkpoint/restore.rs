//! Restore: from the records of a checkpoint back to a head.
//!
//! No label is hashed as text but each distinct string once: series are stored with their
//! fingerprints and by the numbers of their pairs. Sealed chunks stay where they are. Pages are read a part
//! after the other, and evicted as they were before, so a start needs no more memory than running does.

use std::cell::Cell;
use std::fmt::Debug;
use std::ops::ControlFlow;

use model::closed_days::ClosedDays;
use model::codec::FieldReader;
use model::storage::keys::applied_key;
use model::storage::{Column, StateStore, StorageError};
use model::{PartitionId, TenantId};

use crate::checkpoint::page_records::{read_open_chunks, read_series};
use crate::checkpoint::{PAGE_KEY_BYTES, PAIRS, STRINGS, page_key, ref_reuse_key, state_key};
use crate::closed::{ClosedWindows, LateMerges};
use crate::dirty_pages::PAGE_LEN;
use crate::forwarding::Forwarding;
use crate::forwarding::kept_commands::list_key;
use crate::index::symbols::Symbol;
use crate::index::{PairId, PairRecord, TenantNumber};
use crate::metadata::Family;
use crate::record::{RecordError, open_record};
use crate::records::RECORDS_TENANT;
use crate::ref_reuse::RefReuse;
use crate::sealed_chunks::{WindowStats, window_hour};
use crate::split::ownership::Ownership;
use crate::state::{Counters, State, StoreView};

/// Why a head cannot be read from the state store.
#[derive(Debug, Clone, thiserror::Error)]
pub enum HeadError {
    /// The store failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A record is not what a checkpoint wrote.
    #[error("partition {} cannot be restored: {what}: {reason}", partition.0)]
    Damaged {
        /// Whose state.
        partition: PartitionId,
        /// Which record.
        what: &'static str,
        /// What is wrong with it.
        reason: RecordError,
    },
}

/// Ends the loading of a checkpoint before the process runs out of memory.
pub trait LoadBudget: Debug + Send + Sync {
    /// Whether nothing more may be loaded.
    fn is_exhausted(&self) -> bool;
}

/// Contradicts a record that was read before.
pub(crate) const CONTRADICTION: RecordError =
    RecordError::Malformed("it contradicts another record");

/// There are fewer records than others speak of.
pub(crate) const MISSING: RecordError = RecordError::Malformed("some of its records are missing");

/// Pages that are read before those among them are evicted that may be: a quarter of a million series.
const PAGES_AT_A_TIME: u32 = 1 << 10;
/// The most series that room is made for beforehand. Of more, most may be evicted.
const RESERVED_SERIES_MAX: u32 = 1 << 21;
/// The size of the records that are read between two checks of the [`LoadBudget`].
const UNCHECKED_BYTES_MAX: usize = 256 << 10;

/// How many series or exemplars have records in the side pages, and what else is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct SideRecordCounts {
    histograms: u64,
    starts: u64,
    exemplars: u64,
    /// Of what is kept beside samples.
    records: u64,
}

/// Reads the records of one partition.
struct Reader<'a> {
    partition: PartitionId,
    store: &'a StoreView<'a>,
    budget: Option<&'a dyn LoadBudget>,
    unchecked_bytes: Cell<usize>,
}

/// Whether a record could be read.
pub(crate) type ReadResult = Result<(), RecordError>;

/// The number of series in the newest checkpoint under `state_id`, without loading them; 0 if that cannot be read.
#[must_use]
pub fn stored_series(state_id: u64, store: &dyn StateStore) -> u64 {
    let record = store.get(Column::Meta, &state_key(state_id)).ok().flatten();
    let counters = record.and_then(|record| Counters::read(&mut open_record(&record).ok()?).ok());
    counters.map_or(0, |counters| counters.series.into())
}

impl Counters {
    fn read(record: &mut FieldReader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            applied: record.u64()?,
            next_ref: record.u32()?,
            series: record.u32()?,
            newest_ms: record.i64()?,
            dropped_before_ms: record.i64()?,
            samples: record.u64()?,
        })
    }
}

impl State {
    /// The state that the newest checkpoint wrote; an empty one when there is none.
    pub(crate) fn restore(
        partition: PartitionId,
        store: &StoreView<'_>,
        budget: Option<&dyn LoadBudget>,
    ) -> Result<Self, HeadError> {
        let mut state = Self { partition, ..Self::default() };
        let Some(counters) = store.store.get(Column::Meta, &state_key(store.state_id))? else {
            // Every checkpoint writes both, in one batch.
            return match store.store.get(Column::Meta, &applied_key(store.state_id))? {
                Some(_) => Err(HeadError::Damaged { partition, what: "counters", reason: MISSING }),
                None => Ok(state),
            };
        };
        let side_counts = state.read_counters(&counters).map_err(|reason| HeadError::Damaged {
            partition,
            what: "counters",
            reason,
        })?;
        if let Some(record) = store.store.get(Column::Meta, &ref_reuse_key(store.state_id))? {
            state.reuse = RefReuse::decode(&record, state.counters.next_ref)
                .map_err(|reason| HeadError::Damaged { partition, what: "reused refs", reason })?;
        }
        state.restore_deletes(store)?;
        let reader = Reader { partition, store, budget, unchecked_bytes: Cell::new(0) };
        reader.all("symbols", Column::Symbols, |key, value| state.read_symbols(key, value))?;
        let pages_read = state.read_pages(&reader)?;
        reader.all("metadata", Column::Metadata, |key, value| state.read_family(key, value))?;
        state.forwarding = Forwarding::restore(store)?.map_err(|reason| {
            let what = "forwarding state";
            HeadError::Damaged { partition, what, reason }
        })?;
        state.index.symbols.restored();
        state.exemplars.restored();
        state.load(state.pages_with_exemplars().collect::<Vec<_>>(), store)?;
        state.is_complete(pages_read, side_counts).map_err(|what| HeadError::Damaged {
            partition,
            what,
            reason: MISSING,
        })?;
        state.progress.checkpointed_hour = window_hour(state.counters.dropped_before_ms);
        state.restore_blocks(store);
        state.sealed.restored_at = state.counters.applied;
        state.changes.begin_after(state.counters.applied);
        state.records.begin_after(state.counters.applied);
        Ok(state)
    }

    /// Reads the series and all that they hold. Returns how many pages have come with their open chunks.
    fn read_pages(&mut self, reader: &Reader<'_>) -> Result<usize, HeadError> {
        let (state_id, mut pages_read) = (reader.store.state_id, 0);
        let last = self.counters.next_ref / PAGE_LEN;
        for first in (0..=last).step_by(PAGES_AT_A_TIME as usize) {
            let from = page_key(state_id, first);
            // Pages of exemplars have numbers of their own. Behind all pages are commands, which nobody needs to start.
            let to = match first + PAGES_AT_A_TIME {
                next if next <= last => page_key(state_id, next).to_vec(),
                _ => list_key(state_id).to_vec(),
            };
            let keys = (&from[..], &to[..]);
            reader
                .some("series", Column::Series, keys, |key, value| self.read_series(key, value))?;
            reader.some("open chunks", Column::Pages, keys, |key, value| {
                pages_read += usize::from(key.len() == PAGE_KEY_BYTES);
                self.read_page(key, value)
            })?;
            self.evict_all();
        }
        Ok(pages_read)
    }

    /// Whether every series has come, and each page of them with its open chunks.
    fn is_complete(
        &self,
        pages_read: usize,
        expected: SideRecordCounts,
    ) -> Result<(), &'static str> {
        let in_memory: u32 = self.pages.iter().map(|(_, page)| page.len()).sum();
        if in_memory + self.evicted.series() != self.counters.series {
            return Err("series");
        }
        if pages_read != self.pages.iter().count() + self.evicted.iter().count() {
            return Err("open chunks");
        }
        let read = SideRecordCounts {
            histograms: self.histograms.len() as u64,
            starts: self.starts.len() as u64,
            exemplars: self.exemplars.iter().count() as u64,
            records: self.records.map().len() as u64,
        };
        if read != expected {
            return Err("histograms, start timestamps, exemplars and records");
        }
        Ok(())
    }

    fn read_counters(&mut self, record: &[u8]) -> Result<SideRecordCounts, RecordError> {
        let mut record = open_record(record)?;
        self.counters = Counters::read(&mut record)?;
        for _ in 0..record.uvarint()? {
            let tenant = TenantId::new(record.prefixed_text()?)
                .map_err(|_| RecordError::Malformed("not a tenant id"))?;
            self.index.tenant(&tenant);
        }
        for _ in 0..record.uvarint()? {
            let hour = record.varint32()?;
            let (bytes, late_chunks) = (record.uvarint()?, record.uvarint()?);
            self.sealed.restore_window(hour, WindowStats { bytes, late_chunks });
        }
        self.reserve(self.counters.series.min(RESERVED_SERIES_MAX) as usize);
        // Checkpoints of versions without histograms and exemplars end here.
        if record.is_empty() {
            return Ok(SideRecordCounts::default());
        }
        self.exemplars.set_limit(record.u32()?);
        let (histograms, starts) = (record.uvarint()?, record.uvarint()?);
        let exemplars = record.uvarint()?;
        self.ownership = Ownership::take(&mut record)?;
        if !record.is_empty() {
            let days = ClosedDays::decode(&mut FieldReader(record.prefixed_bytes()?));
            self.closed =
                days.map_err(|_| RecordError::Malformed("its closed days are truncated"))?;
            self.sealed.closed = ClosedWindows::take(&mut record, &self.closed)?;
        }
        let records = if record.is_empty() { 0 } else { record.uvarint()? };
        self.late_merges = LateMerges::take(&mut record)?;
        Ok(SideRecordCounts { histograms, starts, exemplars, records })
    }

    fn read_symbols(&mut self, key: &[u8], record: &[u8]) -> ReadResult {
        let kind = key.get(8).copied();
        let mut record = open_record(record)?;
        while !record.is_empty() {
            let id = record.uvarint32()?;
            let read = match kind {
                Some(STRINGS) => self.index.symbols.restore(id, record.prefixed_text()?),
                Some(PAIRS) => self.index.restore(PairRecord {
                    id: PairId(id),
                    tenant: TenantNumber(record.uvarint32()?),
                    name: Symbol(record.uvarint32()?),
                    value: Symbol(record.uvarint32()?),
                }),
                _ => None,
            };
            read.ok_or(CONTRADICTION)?;
        }
        Ok(())
    }

    fn read_series(&mut self, key: &[u8], record: &[u8]) -> ReadResult {
        let number = page_number(key)?;
        let page = read_series(number, record)?;
        for (series, at) in page.refs(number) {
            if series >= self.counters.next_ref || !self.index.knows(page.pairs(at)) {
                return Err(CONTRADICTION);
            }
            self.index.add(series, page.pairs(at));
        }
        self.put_page_in_memory(number, page);
        Ok(())
    }

    fn read_page(&mut self, key: &[u8], record: &[u8]) -> ReadResult {
        if let Some(kind) = key.get(PAGE_KEY_BYTES) {
            return self.read_side_page(*kind, record);
        }
        let number = page_number(key)?;
        let page = self.pages.page_mut(number).ok_or(CONTRADICTION)?;
        for (series, late) in read_open_chunks(number, record, page)? {
            self.late.restore(series, late);
        }
        Ok(())
    }

    fn read_family(&mut self, key: &[u8], record: &[u8]) -> ReadResult {
        let malformed = RecordError::Malformed("its key is truncated");
        let (tenant, name) = key.get(8..).and_then(<[u8]>::split_first_chunk).ok_or(malformed)?;
        let name = std::str::from_utf8(name).map_err(|_| malformed)?;
        let mut record = open_record(record)?;
        if *tenant == RECORDS_TENANT.to_be_bytes() {
            return self.records.read(name, &mut record);
        }
        let (kind, seen_ms) = (record.u8()?, record.i64()?);
        let (help, unit) = (record.prefixed_text()?.into(), record.prefixed_text()?.into());
        let key = (TenantNumber(u32::from_be_bytes(*tenant)), name.into());
        self.metadata.restore(key, Family { kind, help, unit, seen_ms });
        Ok(())
    }
}

fn page_number(key: &[u8]) -> Result<u32, RecordError> {
    let number = key.get(8..).and_then(|number| number.try_into().ok()).map(u32::from_be_bytes);
    number.ok_or(RecordError::Malformed("its key is truncated"))
}

impl Reader<'_> {
    /// Shows `read` every record of the replica in one column; `what` names them in an error.
    fn all(
        &self,
        what: &'static str,
        column: Column,
        read: impl FnMut(&[u8], &[u8]) -> ReadResult,
    ) -> Result<(), HeadError> {
        let [from, to] = [self.store.state_id, self.store.state_id + 1].map(u64::to_be_bytes);
        self.some(what, column, (&from, &to), read)
    }

    /// As [`Reader::all`], from one key to before another.
    fn some(
        &self,
        what: &'static str,
        column: Column,
        (from, to): (&[u8], &[u8]),
        mut read: impl FnMut(&[u8], &[u8]) -> ReadResult,
    ) -> Result<(), HeadError> {
        let damaged = |reason| HeadError::Damaged { partition: self.partition, what, reason };
        let mut outcome = Ok(());
        self.store.store.scan(column, from, to, &mut |key, value| {
            outcome = self.charge(value.len()).and_then(|()| read(key, value).map_err(damaged));
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome
    }

    fn charge(&self, record_bytes: usize) -> Result<(), HeadError> {
        let bytes = self.unchecked_bytes.get() + record_bytes;
        self.unchecked_bytes.set(bytes % UNCHECKED_BYTES_MAX);
        if bytes >= UNCHECKED_BYTES_MAX && self.budget.is_some_and(LoadBudget::is_exhausted) {
            return Err(StorageError::NoMemory.into());
        }
        Ok(())
    }
}
