//! The product over real heads, whose samples are in chunks, in blocks, or in both.

use std::ops::Range;

use head::command::encode_seal_pages;
use head::testing::{TestHead, frames};
use model::frame::{FrameBuilder, FrameRef};
use model::{Labels, TenantId};
use promql::source::SampleSource;

use super::{Evaluator, Pushdown, partition_of};
use crate::engine::{
    Engine, MetricNameRemoval, Point, QueryRange, QueryResult, SampleValue, Series,
};

const PARTITIONS: usize = 2;
/// Series of a page, which is the unit of sealing.
const PAGE_LEN: u64 = 256;
/// Samples are at most so late: within what a head accepts, and so that some windows have no late ones.
const LATE_MS: i64 = 30 * 60_000;

/// Where the samples are when they are queried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// In stored and open chunks.
    Chunks,
    /// All floats in blocks.
    Blocks,
    /// In blocks of two compactions, in stored and open chunks, and out of order; after a crash.
    Mixed,
}

/// Programs over heads.
#[derive(Debug)]
pub(crate) struct HeadEngine {
    layout: Layout,
    heads: [TestHead; PARTITIONS],
    evaluator: Evaluator,
    has_starts: bool,
    /// Samples that were moved into blocks, in all loads.
    compacted: u64,
}

impl HeadEngine {
    pub(crate) fn new(layout: Layout, name_removal: MetricNameRemoval) -> Self {
        let evaluator = Evaluator::new(Pushdown::All, name_removal);
        Self { layout, heads: Default::default(), evaluator, has_starts: false, compacted: 0 }
    }

    fn evaluate(
        &self,
        text: &str,
        range: QueryRange,
        is_range: bool,
    ) -> Result<QueryResult, String> {
        // Rates are computed from summaries only without start timestamps, so these are enabled only where they matter.
        let uses_starts = self.has_starts || text.contains("start_timestamp");
        let heads = self.heads.each_ref().map(|it| &*it.head as &dyn SampleSource);
        Evaluator { uses_starts, ..self.evaluator }.evaluate(&heads, text, range, is_range)
    }

    /// Writes the samples in these tenths of each series. In a mix, every third series of floats sends some of them late.
    fn write(&mut self, series: &[Series], tenths: Range<usize>, late: bool) -> Result<(), String> {
        let is_float = |point: &Point| point.value.float().is_some();
        for Series { labels, points } in series {
            let has_late = self.layout == Layout::Mixed
                && partition_of(labels, 3) == 0
                && points.iter().all(is_float);
            let places = points.len() * tenths.start / 10..points.len() * tenths.end / 10;
            let Some(newest) = points[places.clone()].last() else { continue };
            let is_recent = |i: usize| newest.timestamp_ms - points[i].timestamp_ms < LATE_MS;
            let places = places.filter(|i| late == (has_late && i % 3 == 1 && is_recent(*i)));
            let points: Vec<&Point> = places.map(|i| &points[i]).collect();
            let head = &mut self.heads[partition_of(labels, PARTITIONS)];
            // A frame has its histograms after its floats.
            for run in points.chunk_by(|a, b| is_float(a) == is_float(b)) {
                append(head, &Labels::from(labels), run)?;
            }
        }
        Ok(())
    }

    /// Seals all chunks, and compacts the windows with the chosen hours.
    fn compact(&mut self, is_chosen: fn(i32) -> bool) {
        for head in &mut self.heads {
            let count = head.head.stats().series.div_ceil(PAGE_LEN);
            let pages: Vec<u32> = (0..).take_while(|page| u64::from(*page) < count).collect();
            if !pages.is_empty() {
                head.apply(encode_seal_pages(&pages));
                self.compacted += head.compact_windows(is_chosen);
            }
        }
    }
}

impl Engine for HeadEngine {
    fn clear(&mut self) -> Result<(), String> {
        (self.heads, self.has_starts) = (Default::default(), false);
        Ok(())
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        self.has_starts |= series.iter().flat_map(|it| &it.points).any(|it| it.start_ms != 0);
        match self.layout {
            Layout::Chunks => {
                self.write(series, 0..10, false)?;
                self.heads.iter().for_each(TestHead::checkpoint);
            }
            Layout::Blocks => {
                self.write(series, 0..10, false)?;
                self.compact(|_| true);
            }
            Layout::Mixed => {
                self.write(series, 0..4, false)?;
                self.compact(|_| true);
                self.write(series, 0..4, true)?;
                self.write(series, 4..8, false)?;
                self.write(series, 4..8, true)?;
                self.compact(|hour| hour.rem_euclid(4) == 2);
                self.write(series, 8..10, false)?;
                self.write(series, 8..10, true)?;
                self.heads[0].checkpoint();
                self.heads[0].crash();
            }
        }
        Ok(())
    }

    fn cuts_chunks(&self) -> bool {
        true
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.evaluate(query, QueryRange::instant(at_ms), false)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.evaluate(query, range, true)
    }

    fn proves_something(&self) -> Result<(), String> {
        match (self.layout, self.compacted) {
            (Layout::Blocks | Layout::Mixed, 0) => Err("no sample was in a block".to_owned()),
            _ => Ok(()),
        }
    }
}

fn append(head: &mut TestHead, labels: &Labels, points: &[&Point]) -> Result<(), String> {
    let mut frame = FrameBuilder::default();
    frame.start(&TenantId::anonymous());
    push_series(&mut frame, labels, points.iter().copied())?;
    match &head.apply(frames(&[&frame.finish()]))[..] {
        [applied] if applied.rejected.is_empty() => Ok(()),
        applied => Err(format!("{labels}: samples were rejected: {applied:?}")),
    }
}

/// Adds a series with these samples to a frame.
///
/// # Errors
/// When a histogram cannot be encoded.
pub fn push_series<'a>(
    frame: &mut FrameBuilder,
    labels: &Labels,
    points: impl IntoIterator<Item = &'a Point>,
) -> Result<(), String> {
    let new = FrameRef::New(frame.add_series(labels.encoded()));
    for Point { timestamp_ms, value, start_ms } in points {
        match (value, Some(*start_ms).filter(|start_ms| *start_ms != 0)) {
            (SampleValue::Float(float), None) => frame.push(new, *timestamp_ms, *float),
            (SampleValue::Float(float), Some(start_ms)) => {
                frame.push_started(new, *timestamp_ms, start_ms, *float);
            }
            (SampleValue::Histogram(histogram), start_ms) => frame
                .push_histogram(new, *timestamp_ms, start_ms, &(&**histogram).into())
                .map_err(|error| format!("{labels}: {error}"))?,
        }
    }
    Ok(())
}
