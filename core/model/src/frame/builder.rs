//! Writing a frame: samples in, bytes out; the buffers stay for the next one.

use crate::chunk::histogram::EncodedHistogram;
use crate::histogram::{Histogram, HistogramError};
use crate::{TenantId, TimestampMs};
use bytes::Bytes;

use super::exemplars::{self, ExemplarRecord};
use super::histograms::HistogramsBuilder;
use super::refs::RefsBuilder;
use super::{
    DELTAS, FLOATS, FrameRef, HEADER_3_BYTES, HEADER_BYTES, MOVED, MetadataRecord, RUN_BYTES,
    VERSION,
};

/// Gathers one frame; its buffers are kept from frame to frame.
#[derive(Debug, Default)]
pub struct FrameBuilder {
    tenant: Vec<u8>,
    mode: u8,
    series: Vec<u8>,
    n_series: u32,
    refs: RefsBuilder,
    runs: Vec<(TimestampMs, u32)>,
    values: Vec<u8>,
    n_samples: u32,
    metadata: Vec<u8>,
    /// Starts of the samples so far; those behind the last run have none.
    starts: Vec<(TimestampMs, u32)>,
    /// Samples in these runs.
    started: u32,
    histograms: HistogramsBuilder,
    exemplars: Vec<u8>,
}

impl FrameBuilder {
    /// Starts a frame of `tenant`, forgetting what was gathered before.
    pub fn start(&mut self, tenant: &TenantId) {
        self.tenant.clear();
        self.tenant.extend_from_slice(tenant.as_str().as_bytes());
        self.mode = 0;
        self.restart();
    }

    /// As [`FrameBuilder::start`], for samples that another partition has stored and hands over.
    pub fn start_moved(&mut self, tenant: &TenantId) {
        self.start(tenant);
        self.mode = MOVED;
    }

    /// As [`FrameBuilder::start`], for deltas.
    pub fn start_deltas(&mut self, tenant: &TenantId) {
        self.start(tenant);
        self.mode = DELTAS;
    }

    /// Starts a further frame of the same tenant.
    pub fn restart(&mut self) {
        self.series.clear();
        self.refs.clear();
        self.runs.clear();
        self.values.clear();
        self.metadata.clear();
        self.starts.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.n_series = 0;
        self.n_samples = 0;
        self.started = 0;
    }

    /// Adds a new series by its encoded labels and returns its index.
    pub fn add_series(&mut self, encoded_labels: &[u8]) -> u32 {
        let len = u32::try_from(encoded_labels.len()).unwrap_or(u32::MAX);
        self.series.extend_from_slice(&len.to_le_bytes());
        self.series.extend_from_slice(encoded_labels);
        self.n_series += 1;
        self.n_series - 1
    }

    /// Adds one sample. Samples of one series come in the order in which they are to be applied.
    #[inline]
    pub fn push(&mut self, series: FrameRef, timestamp_ms: TimestampMs, value: f64) {
        self.refs.push(series.encode());
        self.values.extend_from_slice(&value.to_bits().to_le_bytes());
        self.n_samples += 1;
        match self.runs.last_mut() {
            Some((last, count)) if *last == timestamp_ms => *count += 1,
            _ => self.runs.push((timestamp_ms, 1)),
        }
    }

    /// As [`FrameBuilder::push`], for a sample that has been counted since `start_ms`.
    #[inline]
    pub fn push_started(
        &mut self,
        series: FrameRef,
        timestamp_ms: TimestampMs,
        start_ms: TimestampMs,
        value: f64,
    ) {
        self.close_starts();
        self.push(series, timestamp_ms, value);
        match self.starts.last_mut() {
            Some((last, count)) if *last == start_ms => *count += 1,
            _ => self.starts.push((start_ms, 1)),
        }
        self.started += 1;
    }

    /// Says of the samples behind the last run of starts that they have none.
    #[inline]
    fn close_starts(&mut self) {
        if self.started < self.n_samples {
            self.starts.push((0, self.n_samples - self.started));
            self.started = self.n_samples;
        }
    }

    /// Adds a native histogram, or its stale marker. Histograms of one series come in the order in
    /// which they are to be applied, after the series' floats.
    ///
    /// # Errors
    /// When it cannot be stored: spans and counts do not fit together, or there are too many.
    pub fn push_histogram(
        &mut self,
        series: FrameRef,
        timestamp_ms: TimestampMs,
        start_ms: Option<TimestampMs>,
        histogram: &Histogram,
    ) -> Result<(), HistogramError> {
        self.histograms.push(series.encode(), timestamp_ms, start_ms, histogram)
    }

    /// As [`FrameBuilder::push_histogram`], in a chunk of its own.
    pub fn push_encoded_histogram(&mut self, series: FrameRef, histogram: EncodedHistogram<'_>) {
        self.histograms.push_encoded(series.encode(), histogram);
    }

    /// Adds an exemplar; the order of a series' exemplars is kept.
    pub fn push_exemplar(&mut self, record: &ExemplarRecord<'_>) {
        exemplars::put(&mut self.exemplars, record);
    }

    /// Adds metadata of one family; texts beyond 64 KiB are cut at a character boundary.
    pub fn push_metadata(&mut self, record: &MetadataRecord<'_>) {
        let texts = [record.family, record.help, record.unit]
            .map(|text| &text[..text.floor_char_boundary(usize::from(u16::MAX))]);
        self.metadata.push(record.kind);
        for text in texts {
            let len = u16::try_from(text.len()).unwrap_or(u16::MAX);
            self.metadata.extend_from_slice(&len.to_le_bytes());
        }
        for text in texts {
            self.metadata.extend_from_slice(text.as_bytes());
        }
    }

    /// The number of samples so far.
    #[must_use]
    pub const fn samples(&self) -> u32 {
        self.n_samples
    }

    /// The number of histograms so far.
    #[must_use]
    pub const fn histograms(&self) -> u32 {
        self.histograms.count
    }

    /// The newest of the samples and histograms so far.
    #[must_use]
    pub fn newest_ms(&self) -> Option<TimestampMs> {
        let floats = self.runs.iter().map(|(timestamp_ms, _)| *timestamp_ms).max();
        floats.max(self.histograms.newest_ms)
    }

    /// The number of new series so far.
    #[must_use]
    pub const fn new_series(&self) -> u32 {
        self.n_series
    }

    /// The size that the frame would have now.
    #[must_use]
    pub fn bytes(&self) -> usize {
        HEADER_BYTES
            + self.tenant.len()
            + self.newer_bytes()
            + self.series.len()
            + self.refs.bytes()
            + self.runs.len() * RUN_BYTES
            + self.values.len()
            + self.metadata.len()
    }

    /// What the sections of version 3 take, with their part of the header.
    fn newer_bytes(&self) -> usize {
        let sections =
            self.starts.len() * RUN_BYTES + self.histograms.bytes() + self.exemplars.len();
        if sections == 0 { 0 } else { HEADER_3_BYTES + sections }
    }

    /// Bytes of the buffers that are kept from frame to frame.
    #[must_use]
    pub const fn capacity_bytes(&self) -> usize {
        self.series.capacity()
            + self.refs.capacity_bytes()
            + self.runs.capacity() * size_of::<(TimestampMs, u32)>()
            + self.values.capacity()
            + self.metadata.capacity()
            + self.starts.capacity() * size_of::<(TimestampMs, u32)>()
            + self.histograms.capacity_bytes()
            + self.exemplars.capacity()
    }

    /// Whether there is nothing to send.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.n_samples == 0
            && self.metadata.is_empty()
            && self.histograms.count == 0
            && self.exemplars.is_empty()
    }

    /// The encoded frame. The builder keeps its buffers; [`FrameBuilder::start`] begins the next.
    #[must_use]
    pub fn finish(&mut self) -> Bytes {
        if !self.starts.is_empty() {
            self.close_starts();
        }
        let is_newer = self.newer_bytes() > 0;
        let len32 = |len: usize| u32::try_from(len).unwrap_or(u32::MAX).to_le_bytes();
        let mut out = Vec::with_capacity(self.bytes());
        out.extend_from_slice(&[if is_newer { VERSION } else { FLOATS }, self.mode]);
        out.extend_from_slice(&u16::try_from(self.tenant.len()).unwrap_or(u16::MAX).to_le_bytes());
        out.extend_from_slice(&self.n_series.to_le_bytes());
        out.extend_from_slice(&self.n_samples.to_le_bytes());
        out.extend_from_slice(&len32(self.runs.len()));
        out.extend_from_slice(&len32(self.series.len()));
        out.extend_from_slice(&len32(self.metadata.len()));
        out.extend_from_slice(&len32(self.refs.bytes()));
        if is_newer {
            out.extend_from_slice(&len32(self.starts.len()));
            out.extend_from_slice(&self.histograms.count.to_le_bytes());
            out.extend_from_slice(&len32(self.histograms.bytes()));
            out.extend_from_slice(&len32(self.exemplars.len()));
        }
        out.extend_from_slice(&self.tenant);
        out.extend_from_slice(&self.series);
        self.refs.write_to(&mut out);
        put_runs(&mut out, &self.runs);
        out.extend_from_slice(&self.values);
        out.extend_from_slice(&self.metadata);
        put_runs(&mut out, &self.starts);
        self.histograms.write_to(&mut out);
        out.extend_from_slice(&self.exemplars);
        Bytes::from(out)
    }
}

fn put_runs(out: &mut Vec<u8>, runs: &[(TimestampMs, u32)]) {
    for (timestamp_ms, count) in runs {
        out.extend_from_slice(&timestamp_ms.to_le_bytes());
        out.extend_from_slice(&count.to_le_bytes());
    }
}
