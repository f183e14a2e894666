//! What a head promises: the semantics of samples, and that no restart changes anything.

mod background;
mod blocks;
mod cached_chunks;
mod changed;
mod closed;
mod cuts;
mod deletes;
mod deltas;
mod digests;
mod evicted;
mod exemplars;
mod formats;
mod forwarding;
mod fragments;
mod histogram_runs;
mod key_cuts;
mod laws;
mod limits;
mod load_budget;
mod metadata;
mod misplaced;
mod mixed;
mod months;
mod reach;
mod records;
mod ref_reuse;
mod select;
mod semantics;
mod series_limits;
mod shipments;
mod split;
pub(crate) mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::frame::{FrameBuilder, FrameRef, MetadataRecord};
use model::machine::Machine;
use model::storage::memory::MemoryState;
use model::storage::{Column, StateStore};
use model::{
    Cut, Labels, Matcher, PartitionId, Region, SeriesRef, TenantId, TimeRange, TimestampMs,
};
use promql::source::{SampleBlock, SampleScan, SampleSource, Selection};

use crate::applied_frame::AppliedFrame;
use crate::command::{
    encode_close, encode_digest, encode_forget_foreign, encode_keep_window, encode_limits,
    encode_readmit, encode_receipt, encode_release, encode_retention, encode_split,
    encode_split_end,
};
use crate::head::Head;
use crate::sealed_chunks::ChunkKey;
use crate::select::plan::ScanPlan;
use crate::testing::{
    BASE_MS, PARTITION, STID, SamplesBySeries, TestHead, Write, closed_series, compact, digest,
    drain, frames, labels, read, restore, write_checkpoint,
};

const NEWEST_ONLY: ScanPlan = ScanPlan { newest_only: true, ..ScanPlan::ALL };

impl TestHead {
    /// Writes sealed chunks to the store, as once there are many.
    fn spill(&self) {
        self.head.state.write().sealed.unstored.store_all(&self.head.store()).unwrap();
    }
}

/// The slots that stay when the only partition is cut in the middle of its slots, and those that leave.
fn halves() -> (Region, Region) {
    Region::all().split(Cut::Slots).unwrap()
}

/// Compacts what the last checkpoint covers in up to `steps` small steps, and runs `during` inside the last one.
fn compact_partly(head: &Head, steps: usize, during: impl FnOnce()) {
    (1..steps).for_each(|_| _ = head.compact_step(&|_, _| true, 200, || {}).unwrap());
    head.compact_step(&|_, _| true, 200, during).unwrap();
}

fn metadata_frame(record: &MetadataRecord<'_>) -> Vec<u8> {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    builder.push_metadata(record);
    frames(&[&builder.finish()])
}
