//! Encodes the records of the pages that have changed. They are most of a checkpoint, and need no lock.

use std::collections::BTreeSet;

use model::storage::{Column, StateBatch};

use super::page_key;
use crate::dirty_pages::refs_of;
use crate::late_samples::LateSample;
use crate::pages::Page;
use crate::record::RecordWriter;
use crate::ref_map::RefMap;
use crate::shared_series::SharedSeries;
use crate::state::State;

/// The size of the batch is estimated from one page in this many.
const SAMPLING_STRIDE: usize = 16;

/// The pages that a checkpoint writes.
#[derive(Debug)]
pub(crate) struct ChangedPages {
    shared: SharedSeries,
    /// The pages in which series were added or removed. Those that `shared` lacks have no series left.
    with_changed_series: BTreeSet<u32>,
    /// The pages whose histograms or start timestamps have changed.
    with_side_records: BTreeSet<u32>,
}

impl State {
    /// Shares the pages that have changed since the last durable checkpoint.
    pub(crate) fn changed_pages(&mut self) -> ChangedPages {
        let durable = self.progress.durable;
        let with_changed_series: BTreeSet<u32> = self.series_dirty.since(durable).collect();
        let side = self.histograms.dirty.since(durable).chain(self.starts.dirty.since(durable));
        let with_side_records = side.collect();
        let shared = self.share_series(|number, page| {
            page.changed > durable || with_changed_series.contains(&number)
        });
        ChangedPages { shared, with_changed_series, with_side_records }
    }
}

impl ChangedPages {
    /// A little more than the size of the records, which are smaller than their pages.
    pub(crate) fn estimated_bytes(&self) -> usize {
        let sample = self.shared.pages.iter().step_by(SAMPLING_STRIDE);
        let sampled = sample.len().max(1);
        let bytes: usize = sample.map(|(_, page)| page.heap_bytes()).sum();
        bytes / sampled * self.shared.pages.len()
    }

    /// Puts the records.
    pub(crate) fn put(self, state_id: u64, batch: &mut StateBatch) {
        let Self { shared, mut with_changed_series, with_side_records } = self;
        let SharedSeries { pages, mut late, side } = shared;
        let mut record = RecordWriter::default();
        for (number, page) in pages {
            let key = page_key(state_id, number);
            if with_changed_series.remove(&number) {
                batch.put(Column::Series, &key, encode_series(number, &page, &mut record));
            }
            batch.put(Column::Pages, &key, encode_open_chunks(number, &page, &late, &mut record));
            late.release_before(refs_of(number).end);
        }
        for emptied in with_changed_series {
            let key = page_key(state_id, emptied);
            batch.delete(Column::Series, &key);
            batch.delete(Column::Pages, &key);
        }
        side.put_pages(with_side_records, state_id, batch, &mut record);
    }
}

fn encode_series<'a>(number: u32, page: &Page, record: &'a mut RecordWriter) -> &'a [u8] {
    record.start();
    for (series, at) in page.refs(number) {
        let pairs = page.pairs(at);
        record.uvarint(u64::from(series)).u64(page.series(at).fingerprint);
        record.uvarint(pairs.len() as u64);
        for pair in pairs {
            record.uvarint(u64::from(*pair));
        }
    }
    record.finish()
}

fn encode_open_chunks<'a>(
    number: u32,
    page: &Page,
    late: &RefMap<Vec<LateSample>>,
    record: &'a mut RecordWriter,
) -> &'a [u8] {
    record.start();
    let mut before_ms = 0_i64;
    for (series, at) in page.refs(number) {
        let open = page.open(at);
        let state = open.state();
        let (whole, rest) = open.body();
        record
            .varint(state.last_ms.wrapping_sub(before_ms))
            .u64(state.last_bits)
            .uvarint(state.delta_ms)
            .u16(state.body_bits)
            .u8(u8::try_from(state.samples).unwrap_or(u8::MAX))
            .u8(state.leading)
            .u8(state.trailing)
            .varint(i64::from(page.series(at).first_hour))
            .raw(whole)
            .raw(&rest);
        before_ms = state.last_ms;
        let late = late.get(series).map_or(&[][..], Vec::as_slice);
        record.uvarint(late.len() as u64);
        for sample in late {
            record.i64(sample.t).u64(sample.bits);
        }
    }
    record.finish()
}
