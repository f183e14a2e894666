//! A misplaced series on its way: read a day at a time, and written as frames for the partition that owns it.

use std::sync::Arc;

use bytes::Bytes;
use model::frame::{ExemplarRecord, FrameBuilder, FrameRef};
use model::shard::position_of;
use model::{Labels, Position, SeriesRef, TenantId, TimeRange, TimestampMs};
use promql::op::OpError;
use promql::source::{SampleBlock, SampleScan, SeriesSamples};

use crate::head::Head;
use crate::misplaced::SeriesVersion;
use crate::select::evicted::unreadable;
use crate::select::plan::ScanPlan;
use crate::select::scan::HeadScan;
use crate::state::State;

/// Windows that are read at a time: a day, which is a few thousand samples.
const PART_WINDOWS: usize = 12;
/// A frame is closed when it has reached this size. Its partition applies it in about a millisecond.
const FRAME_BYTES: usize = 128 << 10;
/// In milliseconds.
const HOUR_MS: i64 = 3_600_000;

/// One series that is being copied.
#[derive(Debug)]
pub struct SeriesCopy {
    head: Arc<Head>,
    version: SeriesVersion,
    tenant: TenantId,
    labels: Labels,
    /// What is still to be read. In the beginning, all of time.
    parts: std::vec::IntoIter<TimeRange>,
}

/// Frames of one series while they grow.
struct Frames<'a> {
    labels: &'a Labels,
    builder: FrameBuilder,
    series: FrameRef,
    done: Vec<Bytes>,
}

impl SeriesCopy {
    /// Begins to copy a series as it is now; `None` when it is gone.
    ///
    /// # Errors
    /// When it is evicted and cannot be read.
    pub fn begin(head: &Arc<Head>, series: SeriesRef) -> Result<Option<Self>, OpError> {
        let state = head.read_loaded(series.0).map_err(|error| unreadable(&error))?;
        Ok(Self::of_loaded(head, &state, series))
    }

    fn of_loaded(head: &Arc<Head>, state: &State, series: SeriesRef) -> Option<Self> {
        let version = state.version(series)?;
        let tenant = state.index.tenant_of(state.pages.pairs(series.0))?;
        let tenant = state.index.tenants().get(tenant.0 as usize)?.clone();
        let labels = state.index.labels(state.pages.pairs(series.0), &mut Vec::new());
        let parts = parts(&hours(state, series.0)).into_iter();
        Some(Self { head: Arc::clone(head), version, tenant, labels, parts })
    }

    /// Where it belongs.
    #[must_use]
    pub fn position(&self) -> Position {
        position_of(&self.tenant, &self.labels)
    }

    /// What it was when it was begun.
    #[must_use]
    pub const fn version(&self) -> SeriesVersion {
        self.version
    }

    /// The frames of the next part; `None` once there is none left. Blocks.
    ///
    /// # Errors
    /// When a chunk is damaged.
    pub fn next_part(&mut self) -> Result<Option<Vec<Bytes>>, OpError> {
        let Some(range) = self.parts.next() else { return Ok(None) };
        let SeriesRef(series) = self.version.series;
        let mut frames = Frames::new(&self.tenant, &self.labels);
        let state = self.head.read_loaded(series).map_err(|error| unreadable(&error))?;
        let mut scan = HeadScan::new(&self.head, &state, &[series], range, ScanPlan::ALL);
        drop(state);
        let mut block = SampleBlock::default();
        while scan.next(1, &mut block)? {
            for at in 0..block.series.len() {
                frames.add(&block.series_samples(at));
            }
        }
        if self.parts.len() == 0 {
            frames.add_exemplars(&self.head.read(), series);
        }
        Ok(Some(frames.finish()))
    }
}

impl<'a> Frames<'a> {
    fn new(tenant: &TenantId, labels: &'a Labels) -> Self {
        let mut builder = FrameBuilder::default();
        builder.start_moved(tenant);
        let series = FrameRef::New(builder.add_series(labels.encoded()));
        Self { labels, builder, series, done: Vec::new() }
    }

    fn add(&mut self, samples: &SeriesSamples<'_>) {
        let start = |starts_ms: &[TimestampMs], at: usize| starts_ms.get(at).copied().unwrap_or(0);
        for (at, (t, value)) in samples.timestamps_ms.iter().zip(samples.values).enumerate() {
            match start(samples.starts_ms, at) {
                0 => self.builder.push(self.series, *t, *value),
                start_ms => self.builder.push_started(self.series, *t, start_ms, *value),
            }
            self.close_if_full();
        }
        let histograms = samples.histograms;
        for (at, (t, value)) in histograms.timestamps_ms.iter().zip(histograms.values).enumerate() {
            let start_ms = Some(start(histograms.starts_ms, at)).filter(|start_ms| *start_ms != 0);
            if let Err(error) = self.builder.push_histogram(self.series, *t, start_ms, value) {
                // It came out of such a frame.
                tracing::error!(labels = %self.labels, %error, "failed to move a histogram");
            }
            self.close_if_full();
        }
    }

    fn add_exemplars(&mut self, state: &State, series: u32) {
        let Some(tenant) = state.index.tenant_of(state.pages.pairs(series)) else { return };
        for exemplar in state.exemplars.of(tenant, series, TimeRange::ALL) {
            self.builder.push_exemplar(&ExemplarRecord {
                series: self.series.encode(),
                timestamp_ms: exemplar.timestamp_ms,
                value: exemplar.value,
                labels: &exemplar.labels,
            });
            self.close_if_full();
        }
    }

    fn close_if_full(&mut self) {
        if self.builder.bytes() >= FRAME_BYTES {
            self.done.push(self.builder.finish());
            self.builder.restart();
            self.series = FrameRef::New(self.builder.add_series(self.labels.encoded()));
        }
    }

    fn finish(mut self) -> Vec<Bytes> {
        if !self.builder.is_empty() {
            self.done.push(self.builder.finish());
        }
        self.done
    }
}

/// The windows in which a series may have sealed chunks, ascending by hour.
fn hours(state: &State, series: u32) -> Vec<i32> {
    let own = state.hours_of(series);
    state.sealed.windows().keys().copied().filter(|hour| own.contains(hour)).collect()
}

/// All of time, cut where some windows begin.
fn parts(hours: &[i32]) -> Vec<TimeRange> {
    let starts = hours.chunks(PART_WINDOWS).skip(1).map(|part| i64::from(part[0]) * HOUR_MS);
    let mut from_ms = TimestampMs::MIN;
    let ends = starts.map(|start_ms| start_ms - 1).chain([TimestampMs::MAX]);
    ends.map(|end_ms| {
        let part = TimeRange::new(from_ms, end_ms);
        from_ms = end_ms.saturating_add(1);
        part
    })
    .collect()
}
