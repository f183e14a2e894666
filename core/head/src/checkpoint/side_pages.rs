//! What checkpoints keep beside the open float chunks, for the few series that have it: histograms and
//! start timestamps, by the pages of their series, and exemplars, by pages of slots.
//!
//! The records stand in the column `pages`, behind a kind that makes their keys one byte longer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Histogram;
use model::chunk::HistogramChunk;
use model::chunk::histogram::{Columns, decode};
use model::codec::FieldReader;
use model::storage::{Column, StateBatch};

use crate::checkpoint::restore::{CONTRADICTION, ReadResult};
use crate::dirty_pages::{PAGE_LEN, refs_of};
use crate::exemplars::StoredExemplar;
use crate::histograms::{HistogramSample, SeriesHistograms};
use crate::index::TenantNumber;
use crate::record::{RecordError, RecordWriter, open_record};
use crate::shared_series::SideRecords;
use crate::start_timestamps::{SeriesStarts, StartRun, put_runs, take_runs};
use crate::state::State;

/// Kinds of records behind the page's number.
const HISTOGRAMS: u8 = 1;
const EXEMPLARS: u8 = 2;

/// The key of a page of one kind.
fn side_page_key(state_id: u64, page: u32, kind: u8) -> [u8; 13] {
    let mut key = [kind; 13];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key[8..12].copy_from_slice(&page.to_be_bytes());
    key
}

impl SideRecords {
    /// Puts the histograms and start timestamps of these pages.
    pub(super) fn put_pages(
        mut self,
        pages: BTreeSet<u32>,
        state_id: u64,
        batch: &mut StateBatch,
        record: &mut RecordWriter,
    ) {
        for page in pages {
            let key = side_page_key(state_id, page, HISTOGRAMS);
            let series = self.series(refs_of(page));
            if series.is_empty() {
                batch.delete(Column::Pages, &key);
                continue;
            }
            record.start();
            for series in series {
                self.put_series(series, record);
            }
            batch.put(Column::Pages, &key, record.finish());
            self.release_before(refs_of(page).end);
        }
    }

    /// Puts the histograms and start timestamps of one series.
    pub(crate) fn put_series(&self, series: u32, record: &mut RecordWriter) {
        let histograms = self.histograms.get(series);
        let (first_ms, open) = histograms.and_then(SeriesHistograms::open).unwrap_or((0, &[]));
        record.uvarint(u64::from(series)).i64(first_ms).bytes(open);
        let mut late = HistogramChunk::default();
        for sample in histograms.map_or(&[][..], SeriesHistograms::late) {
            // It was appended to a chunk's form before, in its frame.
            if let Err(error) = late.append(sample.t, sample.start_ms, Some(&sample.value)) {
                tracing::error!(series, t = sample.t, %error, "dropped a late histogram");
            }
        }
        record.bytes(late.bytes());
        let starts = self.starts.get(series);
        for runs in [starts.map(|starts| &starts.open[..]), starts.map(|starts| &starts.late[..])] {
            let mut bytes = Vec::new();
            put_runs(&mut bytes, runs.unwrap_or_default());
            record.bytes(&bytes);
        }
    }
}

impl State {
    /// Puts the pages of exemplars that have changed since the last durable checkpoint.
    pub(super) fn put_exemplars(
        &self,
        state_id: u64,
        batch: &mut StateBatch,
        record: &mut RecordWriter,
    ) {
        let mut changed: BTreeMap<u32, Vec<_>> =
            self.exemplars.dirty.since(self.progress.durable).map(|page| (page, vec![])).collect();
        if changed.is_empty() {
            return;
        }
        for one in self.exemplars.iter() {
            if let Some(page) = changed.get_mut(&(one.2.slot / PAGE_LEN)) {
                page.push(one);
            }
        }
        for (page, mut exemplars) in changed {
            let key = side_page_key(state_id, page, EXEMPLARS);
            if exemplars.is_empty() {
                batch.delete(Column::Pages, &key);
                continue;
            }
            exemplars.sort_by_key(|(_, _, exemplar)| exemplar.slot);
            record.start();
            for (tenant, series, exemplar) in exemplars {
                record
                    .uvarint(u64::from(exemplar.slot))
                    .uvarint(exemplar.number)
                    .uvarint(u64::from(tenant.0))
                    .uvarint(u64::from(series))
                    .i64(exemplar.timestamp_ms)
                    .u64(exemplar.value.to_bits())
                    .bytes(&exemplar.labels);
            }
            batch.put(Column::Pages, &key, record.finish());
        }
    }

    /// Reads a page of one kind.
    pub(crate) fn read_side_page(&mut self, kind: u8, record: &[u8]) -> ReadResult {
        let mut record = open_record(record)?;
        while !record.is_empty() {
            match kind {
                HISTOGRAMS => self.read_side_record(&mut record)?,
                EXEMPLARS => self.read_exemplar(&mut record)?,
                _ => return Err(RecordError::Malformed("its key is of an unknown kind")),
            }
        }
        Ok(())
    }

    fn read_side_record(&mut self, record: &mut FieldReader<'_>) -> ReadResult {
        let series = record.uvarint32()?;
        let (first_ms, open) = (record.i64()?, record.prefixed_bytes()?);
        let late = read_late(record.prefixed_bytes()?)?;
        let starts =
            SeriesStarts { open: read_runs(record)?.as_slice().into(), late: read_runs(record)? };
        if self.pages.find(series).is_none() {
            return Err(CONTRADICTION);
        }
        if !open.is_empty() || !late.is_empty() {
            let histograms = SeriesHistograms::resume(open, first_ms, late).ok_or(CONTRADICTION)?;
            self.histograms.restore(series, histograms);
        }
        if !starts.open.is_empty() || !starts.late.is_empty() {
            self.starts.restore(series, starts);
        }
        Ok(())
    }

    fn read_exemplar(&mut self, record: &mut FieldReader<'_>) -> ReadResult {
        let (slot, number) = (record.uvarint32()?, record.uvarint()?);
        let (tenant, series) = (TenantNumber(record.uvarint32()?), record.uvarint32()?);
        let (timestamp_ms, bits) = (record.i64()?, record.u64()?);
        let labels = record.prefixed_bytes()?.into();
        let value = f64::from_bits(bits);
        let exemplar = StoredExemplar { slot, number, timestamp_ms, value, labels };
        self.exemplars.restore(tenant, series, exemplar);
        Ok(())
    }
}

fn read_late(chunk: &[u8]) -> Result<Vec<HistogramSample>, RecordError> {
    let mut columns = Columns::default();
    decode(chunk, &mut columns).map_err(|_| CONTRADICTION)?;
    let sample = |i: usize| {
        let mut value = Histogram::default();
        columns.get(i, &mut value);
        let (t, start_ms) = (columns.timestamps_ms[i], columns.starts_ms[i]);
        HistogramSample { t, start_ms, value: Arc::new(value) }
    };
    Ok((0..columns.len()).map(sample).collect())
}

fn read_runs(record: &mut FieldReader<'_>) -> Result<Vec<StartRun>, RecordError> {
    let mut runs = Vec::new();
    match take_runs(record.prefixed_bytes()?, &mut runs) {
        Some([]) => Ok(runs),
        _ => Err(CONTRADICTION),
    }
}
