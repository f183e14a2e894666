//! From the chunks and blocks of one series to its samples: decoded, merged, and cut to the range.
//!
//! Floats go straight into the columns of the [`SampleBlock`]; only late samples have to be brought into order there.
//! Histograms stay in columns if the plan allows that and none is late or deleted. Otherwise each gets an allocation.

use std::ops::RangeInclusive;
use std::sync::Arc;

use model::chunk::histogram::Columns;
use model::chunk::{histogram, xor};
use model::deletes::DeletedRanges;
use model::histogram::ResetHint;
use model::{Histogram, TimeRange, TimestampMs};
use promql::source::{HistogramColumns, ReusableBuffer, SampleBlock, capacity_bytes};

use crate::blocks::Block;
use crate::histograms::HistogramSample;
use crate::sealed_chunks::ChunkContent;
use crate::select::pieces::Piece;
use crate::select::plan::ScanPlan;
use crate::select::scan::LateOfSeries;
use crate::start_timestamps::{StartRun, start_at, take_runs};
use timestamps::TimestampCache;

mod blocks;
mod timestamps;

/// What [`GatheredHistogram::part`] is for late samples that no chunk holds.
const NO_PART: u32 = u32::MAX;

/// Decodes series one after the other; buffers are kept.
#[derive(Debug)]
pub(crate) struct Decoder {
    plan: ScanPlan,
    timestamps: TimestampCache,
    /// Timestamps that are wanted.
    range: RangeInclusive<TimestampMs>,
    /// Except for these.
    deleted: Option<Arc<DeletedRanges>>,
    /// Where the series begins in the block's floats.
    start: usize,
    parts: u32,
    /// Whether samples of different parts may have to be brought into order.
    has_late: bool,
    /// Samples of a chunk that begins before the range.
    early: (Vec<TimestampMs>, Vec<f64>),
    merged: Vec<(TimestampMs, f64, TimestampMs)>,
    runs: Vec<StartRun>,
    /// Histograms that are not in `histograms` yet.
    columns: Columns,
    /// For each chunk in `columns`, where its samples end, and its part.
    chunk_ends: Vec<(usize, u32)>,
    histograms: Vec<GatheredHistogram>,
}

/// A chunk of the series.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EncodedChunk<'a> {
    pub(crate) first_ms: TimestampMs,
    /// Whether it was an out-of-order buffer.
    pub(crate) is_late: bool,
    pub(crate) content: ChunkContent,
    pub(crate) bytes: &'a [u8],
}

/// A histogram with the part that it comes from.
#[derive(Debug)]
struct GatheredHistogram {
    sample: HistogramSample,
    part: u32,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            plan: ScanPlan::ALL,
            timestamps: TimestampCache::default(),
            range: 0..=0,
            deleted: None,
            start: 0,
            parts: 0,
            has_late: false,
            early: Default::default(),
            merged: Vec::new(),
            runs: Vec::new(),
            columns: Columns::default(),
            chunk_ends: Vec::new(),
            histograms: Vec::new(),
        }
    }
}

impl ReusableBuffer for Decoder {
    fn recycle(&mut self) -> usize {
        (self.merged, self.runs, self.columns, self.histograms) = Default::default();
        self.timestamps.bytes() + 2 * capacity_bytes(&self.early.0)
    }
}

impl Decoder {
    /// From now on, may leave out what `plan` does not need.
    pub(crate) const fn follow(&mut self, plan: ScanPlan) {
        self.plan = plan;
    }

    /// From now on, omits the samples in these ranges.
    #[inline]
    pub(super) fn omit(&mut self, deleted: Option<&Arc<DeletedRanges>>) {
        self.deleted = deleted.cloned();
    }

    /// Whether a part of `range` is omitted.
    #[inline]
    pub(super) fn omits_any(&self, range: TimeRange) -> bool {
        self.deleted.as_ref().is_some_and(|deleted| deleted.overlaps(range))
    }

    /// Begins a series, of which only what lies in `range` is wanted.
    pub(crate) fn begin(&mut self, range: RangeInclusive<TimestampMs>, block: &SampleBlock) {
        self.range = range;
        self.start = block.values.len();
        self.parts = 0;
        self.has_late = false;
        self.columns.clear();
        self.chunk_ends.clear();
        self.histograms.clear();
    }

    /// Adds a chunk or a block. Fails with the first timestamp of a damaged one.
    pub(super) fn add_piece(
        &mut self,
        piece: &Piece<'_>,
        block: &mut SampleBlock,
    ) -> Result<(), TimestampMs> {
        if self.deleted.as_ref().is_some_and(|deleted| deleted.covers(piece.range())) {
            return Ok(());
        }
        let added = match piece {
            Piece::Chunk { chunk, .. } => self.add(chunk, block),
            Piece::Block(stored) => self.add_block(stored, block),
        };
        added.ok_or(piece.range().start_ms)
    }

    /// Adds a block; `None` when it is damaged.
    pub(crate) fn add_block(&mut self, stored: &Block<'_>, block: &mut SampleBlock) -> Option<()> {
        let (before, range) =
            (block.values.len(), TimeRange::new(*self.range.start(), *self.range.end()));
        // A step needs older samples if its newest ones are deleted.
        let is_whole = !self.omits_any(TimeRange::new(stored.first_ms, stored.last_ms));
        let windows = self.plan.windows.as_ref().filter(|_| is_whole);
        blocks::decode(stored, range, windows, &mut self.timestamps, block)?;
        if !stored.start_runs.is_empty() {
            take_runs(stored.start_runs, &mut self.runs)?;
            self.add_starts(before, block);
        }
        if !block.starts_ms.is_empty() {
            block.starts_ms.resize(block.values.len(), 0);
        }
        Some(())
    }

    /// Gives the floats from position `from` on their start timestamps.
    fn add_starts(&self, from: usize, block: &mut SampleBlock) {
        if self.plan.needs_starts {
            block.starts_ms.resize(from, 0);
            let times = block.timestamps_ms[from..].iter();
            block.starts_ms.extend(times.map(|t| start_at(&self.runs, *t)));
        }
    }

    /// Adds a chunk; `None` when it is damaged.
    pub(crate) fn add(&mut self, part: &EncodedChunk<'_>, block: &mut SampleBlock) -> Option<()> {
        self.has_late |= part.is_late;
        self.parts += 1;
        match part.content {
            ChunkContent::Floats => self.add_floats(part.first_ms, part.bytes, block),
            ChunkContent::StartedFloats => {
                let chunk = take_runs(part.bytes, &mut self.runs)?;
                let before = block.values.len();
                self.add_floats(part.first_ms, chunk, block)?;
                self.add_starts(before, block);
                Some(())
            }
            ChunkContent::Histograms => self.add_histograms(part.bytes),
        }
    }

    fn add_floats(
        &mut self,
        first_ms: TimestampMs,
        chunk: &[u8],
        block: &mut SampleBlock,
    ) -> Option<()> {
        let SampleBlock { timestamps_ms, values, .. } = block;
        let parts = xor::ChunkParts::of(chunk);
        if let Some(parts) = &parts
            && let Some(all_ms) = self.timestamps.of_constant(parts)
        {
            let wanted_ms = &all_ms[all_ms.partition_point(|t| t < self.range.start())..];
            timestamps_ms.extend_from_slice(wanted_ms);
            values.resize(values.len() + wanted_ms.len(), parts.first_value);
        } else if first_ms >= *self.range.start() {
            let start = values.len();
            xor::decode(chunk, timestamps_ms, values).ok()?;
            if let Some(parts) = &parts {
                self.timestamps.offer(parts, &timestamps_ms[start..], &values[start..]);
            }
        } else {
            // What comes before the range would have to be cut off from in front of the others.
            let (early_ms, early) = &mut self.early;
            early_ms.clear();
            early.clear();
            xor::decode(chunk, early_ms, early).ok()?;
            if let Some(parts) = &parts {
                self.timestamps.offer(parts, early_ms, early);
            }
            let before = early_ms.partition_point(|t| t < self.range.start());
            timestamps_ms.extend_from_slice(&early_ms[before..]);
            values.extend_from_slice(&early[before..]);
        }
        if !block.starts_ms.is_empty() {
            block.starts_ms.resize(block.values.len(), 0);
        }
        Some(())
    }

    fn add_histograms(&mut self, chunk: &[u8]) -> Option<()> {
        let range = TimeRange::new(*self.range.start(), *self.range.end());
        histogram::decode_range(chunk, range, &mut self.columns).ok()?;
        self.chunk_ends.push((self.columns.len(), self.parts));
        if self.plan.histogram_rate.is_none() {
            self.expand_columns();
        }
        Some(())
    }

    /// Moves the samples of `columns` to `histograms`.
    fn expand_columns(&mut self) {
        let mut start = 0;
        for (end, part) in self.chunk_ends.drain(..) {
            for i in std::mem::replace(&mut start, end)..end {
                let mut value = Histogram::default();
                self.columns.get(i, &mut value);
                let (t, start_ms) = (self.columns.timestamps_ms[i], self.columns.starts_ms[i]);
                let sample = HistogramSample { t, start_ms, value: Arc::new(value) };
                self.histograms.push(GatheredHistogram { sample, part });
            }
        }
        self.columns.clear();
    }

    /// Gives `columns` to the block, if the fragment can be computed from them.
    fn finish_columns(&mut self, block: &mut SampleBlock) {
        let floats = &block.values[self.start..];
        if self.plan.histogram_rate.is_some_and(|rate| rate.accepts(floats, &self.columns)) {
            // As in `push_histogram`.
            let resets = self.columns.hints.iter_mut().filter(|hint| **hint == ResetHint::Reset);
            resets.for_each(|hint| *hint = ResetHint::Unknown);
            block.push_flat_histograms(&mut self.columns);
        } else {
            self.expand_columns();
        }
    }

    /// Adds the late samples that are not sealed yet.
    pub(crate) fn add_late(&mut self, late: &LateOfSeries, block: &mut SampleBlock) {
        if !late.histograms.is_empty() {
            // Of equal timestamps, the first one is kept.
            self.expand_columns();
        }
        let is_wanted = |sample: &&HistogramSample| self.range.contains(&sample.t);
        let histograms = late.histograms.iter().filter(is_wanted).cloned();
        self.histograms
            .extend(histograms.map(|sample| GatheredHistogram { sample, part: NO_PART }));
        self.has_late |= !late.floats.is_empty() || !late.histograms.is_empty();
        if late.floats.is_empty() {
            return;
        }
        let before = block.values.len();
        block.timestamps_ms.extend(late.floats.iter().map(|sample| sample.t));
        block.values.extend(late.floats.iter().map(|sample| f64::from_bits(sample.bits)));
        if !late.starts.is_empty() {
            block.starts_ms.resize(before, 0);
            block
                .starts_ms
                .extend(late.floats.iter().map(|sample| start_at(&late.starts, sample.t)));
        } else if !block.starts_ms.is_empty() {
            block.starts_ms.resize(block.values.len(), 0);
        }
    }

    /// Has [`Decoder::finish`] sort and deduplicate the samples of this series.
    pub(crate) const fn expect_overlap(&mut self) {
        self.has_late = true;
    }

    /// Ends the series.
    pub(crate) fn finish(&mut self, block: &mut SampleBlock) {
        if self.has_late || self.deleted.is_some() {
            self.expand_columns();
        }
        if let Some(deleted) = &self.deleted {
            remove_histograms(&mut self.histograms, deleted);
        }
        if self.has_late {
            self.merge_floats(block);
            self.merge_histograms();
        }
        if let Some(deleted) = &self.deleted {
            remove_floats(block, self.start, deleted);
        }
        self.trim(block);
        if !self.columns.is_empty() {
            self.finish_columns(block);
        }
        for GatheredHistogram { sample, .. } in self.histograms.drain(..) {
            push_histogram(&mut block.histograms, sample);
        }
    }

    /// Brings the floats into order. Of equal timestamps, which only a crash between sealing and
    /// checkpoint can leave behind, all have the same bits.
    fn merge_floats(&mut self, block: &mut SampleBlock) {
        let SampleBlock { timestamps_ms, values, starts_ms, .. } = block;
        let has_starts = !starts_ms.is_empty();
        let starts = starts_ms.drain(self.start.min(starts_ms.len())..);
        let starts = starts.chain(std::iter::repeat(0));
        let floats = timestamps_ms.drain(self.start..).zip(values.drain(self.start..)).zip(starts);
        self.merged.clear();
        self.merged.extend(floats.map(|((t, value), start_ms)| (t, value, start_ms)));
        self.merged.sort_by_key(|(t, ..)| *t);
        self.merged.dedup_by_key(|(t, ..)| *t);
        timestamps_ms.extend(self.merged.iter().map(|(t, ..)| *t));
        values.extend(self.merged.iter().map(|(_, value, _)| *value));
        if has_starts {
            starts_ms.extend(self.merged.iter().map(|(.., start_ms)| *start_ms));
        }
    }

    /// As [`Decoder::merge_floats`]. A hint tells of the sample before in the same chunk; where another
    /// one has come in between, nothing is known, as in Prometheus.
    fn merge_histograms(&mut self) {
        self.histograms.sort_by_key(|gathered| gathered.sample.t);
        self.histograms.dedup_by_key(|gathered| gathered.sample.t);
        let mut before = NO_PART;
        for GatheredHistogram { sample, part } in &mut self.histograms {
            let follows = before == *part && before != NO_PART;
            before = *part;
            if !follows && !matches!(sample.value.hint, ResetHint::Gauge | ResetHint::Unknown) {
                Arc::make_mut(&mut sample.value).hint = ResetHint::Unknown;
            }
        }
    }

    /// Leaves of the floats those that are wanted.
    fn trim(&self, block: &mut SampleBlock) {
        let SampleBlock { timestamps_ms, values, starts_ms, .. } = block;
        let (start, range) = (self.start, &self.range);
        let is_wanted = |t: Option<&TimestampMs>| t.is_none_or(|t| range.contains(t));
        if is_wanted(timestamps_ms.get(start)) && is_wanted(timestamps_ms.last()) {
            return;
        }
        let after = start + timestamps_ms[start..].partition_point(|t| t <= range.end());
        timestamps_ms.truncate(after);
        values.truncate(after);
        starts_ms.truncate(after);
        let before = start + timestamps_ms[start..].partition_point(|t| t < range.start());
        if before > start {
            timestamps_ms.drain(start..before);
            values.drain(start..before);
            if !starts_ms.is_empty() {
                starts_ms.drain(start..before);
            }
        }
    }
}

/// Removes deleted floats from position `start` on, where they ascend.
fn remove_floats(block: &mut SampleBlock, start: usize, deleted: &DeletedRanges) {
    let SampleBlock { timestamps_ms, values, starts_ms, .. } = block;
    for range in deleted.as_slice() {
        let from = start + timestamps_ms[start..].partition_point(|t| *t < range.start_ms);
        let to = from + timestamps_ms[from..].partition_point(|t| *t <= range.end_ms);
        timestamps_ms.drain(from..to);
        values.drain(from..to);
        if from < to && !starts_ms.is_empty() {
            starts_ms.drain(from..to);
        }
    }
}

/// Removes deleted histograms, and the hints that were relative to them.
fn remove_histograms(histograms: &mut Vec<GatheredHistogram>, deleted: &DeletedRanges) {
    let mut is_deleted = false;
    histograms.retain_mut(|GatheredHistogram { sample, .. }| {
        let follows_gap = std::mem::replace(&mut is_deleted, deleted.contains(sample.t));
        if follows_gap && sample.value.hint == ResetHint::NotReset {
            Arc::make_mut(&mut sample.value).hint = ResetHint::Unknown;
        }
        !is_deleted
    });
}

/// Prometheus begins a chunk at each reset, and says nothing about the first sample of a chunk.
fn push_histogram(columns: &mut HistogramColumns, mut sample: HistogramSample) {
    if sample.value.hint == ResetHint::Reset {
        Arc::make_mut(&mut sample.value).hint = ResetHint::Unknown;
    }
    if let Some(start_ms) = sample.start_ms {
        columns.starts_ms.resize(columns.values.len(), 0);
        columns.starts_ms.push(start_ms);
    } else if !columns.starts_ms.is_empty() {
        columns.starts_ms.push(0);
    }
    columns.timestamps_ms.push(sample.t);
    columns.values.push(sample.value);
}
