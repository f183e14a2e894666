//! Checkpoints: every page that changed since the last one, overwritten in place.
//!
//! ```text
//!  meta      state_id │ 10             counters, tenants, windows with their bytes
//!            state_id │ 11             refs that are free or retired, see [`crate::ref_reuse`]
//!            state_id │ 12, 13         deletes, and what they have purged, see [`crate::deletes`]
//!  symbols   state_id │ 01 │ page u32  256 strings           state_id │ 02 │ page u32  256 label pairs
//!  series    state_id │ page u32       who lives, fingerprints, pairs: 256 series
//!  pages     state_id │ page u32       open chunks and late samples of the same series
//!            state_id │ page u32 │ 01  their histograms and start timestamps
//!            state_id │ page u32 │ 02  256 slots of exemplars
//!            state_id │ ffffffff …     what remote storages still need, see [`crate::forwarding`]
//!  metadata  state_id │ tenant u32 │ family
//!            state_id │ ffffffff │ key     a record that is kept beside samples
//! ```
//!
//! Commands wait only while the small records are encoded. Those of series are encoded afterwards, from
//! [shared pages](crate::shared_series).
//!
//! The records are described byte by byte in `docs/internals/formats/head.md`.

pub(crate) mod page_records;
pub(crate) mod restore;
mod series_records;
mod side_pages;

use model::closed_days::ClosedDays;
use model::storage::{Column, StateBatch};

use crate::record::RecordWriter;
use crate::split::Ownership;
use crate::state::State;

/// The machine's key in the column `meta`.
pub(crate) const STATE_TAG: u8 = 0x10;
/// The key of the record of reused refs there.
const REF_REUSE_TAG: u8 = 0x11;
/// Kinds of records in the column `symbols`.
pub(crate) const STRINGS: u8 = 1;
pub(crate) const PAIRS: u8 = 2;

/// Bytes of the key of a numbered page.
pub(crate) const PAGE_KEY_BYTES: usize = 12;

/// The key of a numbered page.
pub(crate) fn page_key(state_id: u64, page: u32) -> [u8; PAGE_KEY_BYTES] {
    let mut key = [0; PAGE_KEY_BYTES];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key[8..].copy_from_slice(&page.to_be_bytes());
    key
}

/// The key of a numbered page of one kind.
pub(crate) fn kind_key(state_id: u64, kind: u8, page: u32) -> [u8; 13] {
    let mut key = [kind; 13];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key[9..].copy_from_slice(&page.to_be_bytes());
    key
}

/// The key of the counters.
pub(crate) fn state_key(state_id: u64) -> [u8; 9] {
    let mut key = [STATE_TAG; 9];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key
}

/// The key of the record of reused refs.
pub(crate) fn ref_reuse_key(state_id: u64) -> [u8; 9] {
    let mut key = [REF_REUSE_TAG; 9];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key
}

/// The key of a tenant's family.
pub(crate) fn family_key(state_id: u64, tenant: u32, family: &str) -> Vec<u8> {
    [&state_id.to_be_bytes()[..], &tenant.to_be_bytes(), family.as_bytes()].concat()
}

impl State {
    /// Puts the records that have changed since the last durable checkpoint, except those of series.
    pub(crate) fn put_changes(&self, state_id: u64, batch: &mut StateBatch) {
        let mut record = RecordWriter::default();
        self.put_state(state_id, batch, &mut record);
        self.put_reuse(state_id, batch, &mut record);
        self.deletes.put_changes(self.progress.durable, state_id, batch, &mut record);
        self.put_symbols(state_id, batch, &mut record);
        self.put_exemplars(state_id, batch, &mut record);
        self.put_metadata(state_id, batch, &mut record);
        self.records.put_changes(self.progress.durable, state_id, batch, &mut record);
        self.put_forwarding(state_id, batch, &mut record);
    }

    fn put_state(&self, state_id: u64, batch: &mut StateBatch, record: &mut RecordWriter) {
        let counters = &self.counters;
        record
            .start()
            .u64(counters.applied)
            .u32(counters.next_ref)
            .u32(counters.series)
            .i64(counters.newest_ms)
            .i64(counters.dropped_before_ms)
            .u64(counters.samples);
        record.uvarint(self.index.tenants().len() as u64);
        for tenant in self.index.tenants() {
            record.bytes(tenant.as_str().as_bytes());
        }
        record.uvarint(self.sealed.windows().len() as u64);
        for (hour, window) in self.sealed.windows() {
            record.varint(i64::from(*hour)).uvarint(window.bytes).uvarint(window.late_chunks);
        }
        record
            .u32(self.exemplars.limit())
            .uvarint(self.histograms.len() as u64)
            .uvarint(self.starts.len() as u64)
            .uvarint(self.exemplars.iter().count() as u64);
        let has_records = !self.records.map().is_empty();
        let has_closed = has_records || self.closed != ClosedDays::default();
        if has_closed || self.ownership != Ownership::default() {
            self.ownership.put(record);
        }
        // What older versions read ends before this, and so it does where nothing was ever closed.
        if has_closed {
            let mut days = Vec::new();
            self.closed.encode(&mut days);
            record.bytes(&days);
            self.sealed.closed.put(record);
        }
        if has_records || !self.late_merges.by_day().is_empty() {
            record.uvarint(self.records.map().len() as u64);
            self.late_merges.put(record);
        }
        batch.put(Column::Meta, &state_key(state_id), record.finish());
    }

    fn put_symbols(&self, state_id: u64, batch: &mut StateBatch, record: &mut RecordWriter) {
        let durable = self.progress.durable;
        for page in self.index.symbols.dirty.since(durable) {
            record.start();
            for (id, text) in self.index.symbols.page(page) {
                record.uvarint(u64::from(id)).bytes(text.as_bytes());
            }
            batch.put(Column::Symbols, &kind_key(state_id, STRINGS, page), record.finish());
        }
        for page in self.index.dirty.since(durable) {
            record.start();
            for pair in self.index.page(page) {
                record.uvarint(u64::from(pair.id.0)).uvarint(u64::from(pair.tenant.0));
                record.uvarint(u64::from(pair.name.0)).uvarint(u64::from(pair.value.0));
            }
            batch.put(Column::Symbols, &kind_key(state_id, PAIRS, page), record.finish());
        }
    }

    fn put_metadata(&self, state_id: u64, batch: &mut StateBatch, record: &mut RecordWriter) {
        for ((tenant, name), family) in self.metadata.since(self.progress.durable) {
            let key = family_key(state_id, tenant.0, name);
            let Some(family) = family else {
                batch.delete(Column::Metadata, &key);
                continue;
            };
            record.start().u8(family.kind).i64(family.seen_ms);
            record.bytes(family.help.as_bytes()).bytes(family.unit.as_bytes());
            batch.put(Column::Metadata, &key, record.finish());
        }
    }
}
