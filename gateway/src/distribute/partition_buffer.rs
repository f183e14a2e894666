//! One partition's frames while they grow.

use bytes::Bytes;
use cluster::frame::{ExemplarRecord, MetadataRecord};
use cluster::{FrameBuilder, FrameRef};
use model::chunk::histogram::EncodedHistogram;
use model::histogram::HistogramError;
use model::{TenantId, TimestampMs};

use super::exemplar_order::{self, SORTING_BYTES, SeriesKey};
use crate::batch::SentHistogram;
use crate::series_cache::Fingerprint;

/// A frame is closed when it has reached this size, so that it fits the log entries of a partition
/// (14 MiB at most) whatever a request holds. Only requests of some 50,000 samples get there.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// Samples of one series that are added before the frame's size is looked at again.
const SAMPLES_AT_ONCE: usize = 16 << 10;

/// Labels of one series, encoded. They stand in one frame with at least [`SAMPLES_AT_ONCE`] of its samples, and more
/// than that has no room in a log entry.
pub(super) const LABELS_BYTES_MAX: usize = 12 << 20;

/// A frame that is ready to go.
#[derive(Debug, Clone)]
pub(crate) struct Frame {
    /// The frame.
    pub(crate) bytes: Bytes,
    /// Its new series, in order; the ack answers with their refs.
    pub(crate) new: Vec<Fingerprint>,
    /// It has only generated series.
    pub(crate) is_generated: bool,
}

/// One partition's frames.
#[derive(Debug, Default)]
pub(super) struct PartitionBuffer {
    builder: FrameBuilder,
    new: Vec<Fingerprint>,
    done: Vec<Frame>,
    done_bytes: usize,
    /// The series of each exemplar in all frames.
    exemplar_keys: Vec<SeriesKey>,
    is_generated: bool,
    /// The newest sample of the frames that are done.
    newest_ms: Option<TimestampMs>,
}

/// The series that something is added to.
#[derive(Debug, Clone, Copy)]
pub(super) enum BufferedSeries<'a> {
    /// By its ref.
    Known(FrameRef),
    /// With its labels, encoded; they are in the growing frame already if it has a ref there.
    New { labels: &'a [u8], fingerprint: Fingerprint, in_frame: Option<FrameRef> },
}

impl PartitionBuffer {
    /// Forgets what was gathered before.
    pub(super) fn start(&mut self, tenant: &TenantId) {
        self.builder.start(tenant);
        self.is_generated = false;
        self.new.clear();
        self.done.clear();
        self.exemplar_keys = Vec::new();
        self.done_bytes = 0;
        self.newest_ms = None;
    }

    /// An empty buffer for deltas.
    pub(super) fn for_deltas(tenant: &TenantId) -> Self {
        let mut buffer = Self::default();
        buffer.builder.start_deltas(tenant);
        buffer
    }

    /// An empty buffer for generated series.
    pub(super) fn for_generated(tenant: &TenantId) -> Self {
        let mut buffer = Self { is_generated: true, ..Self::default() };
        buffer.builder.start(tenant);
        buffer
    }

    /// The newest sample so far.
    pub(super) fn newest_ms(&self) -> Option<TimestampMs> {
        self.newest_ms.max(self.builder.newest_ms())
    }

    /// The frames that are ready, the last one included.
    pub(super) fn take(&mut self) -> Vec<Frame> {
        self.close();
        self.done_bytes = 0;
        let keys = std::mem::take(&mut self.exemplar_keys);
        if keys.len() > 1 {
            let mut frames: Vec<_> = self.done.iter_mut().map(|frame| &mut frame.bytes).collect();
            exemplar_order::sort(&mut frames, &keys);
        }
        std::mem::take(&mut self.done)
    }

    /// Bytes of the frames so far.
    pub(super) fn held_bytes(&self) -> usize {
        self.done_bytes + self.builder.bytes() + self.exemplar_keys.len() * SORTING_BYTES
    }

    /// Bytes of the buffers that are kept between requests, roughly.
    pub(super) const fn capacity_bytes(&self) -> usize {
        self.builder.capacity_bytes()
    }

    /// Adds samples without starts of a known series: the way that nearly all take.
    #[inline]
    pub(super) fn push_known(&mut self, series: FrameRef, samples: &[(TimestampMs, f64)]) {
        if let [(timestamp_ms, value)] = samples {
            self.builder.push(series, *timestamp_ms, *value);
            return;
        }
        self.push_samples(&mut BufferedSeries::Known(series), samples, &[]);
    }

    /// Adds samples, and since when each is counted if `starts` has anything. A new series' labels are sent again in
    /// each frame that its samples need.
    pub(super) fn push_samples(
        &mut self,
        series: &mut BufferedSeries<'_>,
        samples: &[(TimestampMs, f64)],
        starts: &[TimestampMs],
    ) {
        // The usual case in OTLP. The caller closes a full frame after the batch.
        if let (BufferedSeries::Known(known), [(timestamp_ms, value)], [start_ms]) =
            (*series, samples, starts)
        {
            self.builder.push_started(known, *timestamp_ms, *start_ms, *value);
            return;
        }
        for (i, some) in samples.chunks(SAMPLES_AT_ONCE).enumerate() {
            let known = self.frame_ref(series);
            let starts = starts.get(i * SAMPLES_AT_ONCE..).unwrap_or_default();
            if starts.is_empty() {
                for (timestamp_ms, value) in some {
                    self.builder.push(known, *timestamp_ms, *value);
                }
            }
            for ((timestamp_ms, value), start_ms) in some.iter().zip(starts) {
                self.builder.push_started(known, *timestamp_ms, *start_ms, *value);
            }
            self.close_for(series);
        }
    }

    pub(super) fn push_histogram(
        &mut self,
        series: &mut BufferedSeries<'_>,
        histogram: &SentHistogram<'_>,
    ) -> Result<(), HistogramError> {
        let SentHistogram { timestamp_ms, start_ms, value } = histogram;
        let known = self.frame_ref(series);
        let pushed = self.builder.push_histogram(known, *timestamp_ms, *start_ms, value);
        self.close_for(series);
        pushed
    }

    pub(super) fn push_encoded_histogram(
        &mut self,
        series: &mut BufferedSeries<'_>,
        histogram: EncodedHistogram<'_>,
    ) {
        let known = self.frame_ref(series);
        self.builder.push_encoded_histogram(known, histogram);
        self.close_for(series);
    }

    /// Adds an exemplar whose labels are encoded.
    pub(super) fn push_exemplar(
        &mut self,
        series: &mut BufferedSeries<'_>,
        timestamp_ms: TimestampMs,
        value: f64,
        labels: &[u8],
    ) {
        let series_ref = self.frame_ref(series).encode();
        self.exemplar_keys.push(match series {
            BufferedSeries::Known(_) => series_ref.into(),
            BufferedSeries::New { fingerprint, .. } => u128::from_le_bytes(fingerprint.to_bytes()),
        });
        self.builder.push_exemplar(&ExemplarRecord {
            series: series_ref,
            timestamp_ms,
            value,
            labels,
        });
        self.close_for(series);
    }

    pub(super) fn push_metadata(&mut self, record: &MetadataRecord<'_>) {
        self.builder.push_metadata(record);
        self.close_if_full();
    }

    /// Closes the frame if it is full, and says whether it was.
    pub(super) fn close_if_full(&mut self) -> bool {
        let is_full = self.builder.bytes() >= FRAME_BYTES_MAX;
        if is_full {
            self.close();
        }
        is_full
    }

    /// The series' ref in the frame that is growing.
    fn frame_ref(&mut self, series: &mut BufferedSeries<'_>) -> FrameRef {
        match series {
            BufferedSeries::Known(known) => *known,
            BufferedSeries::New { in_frame: Some(known), .. } => *known,
            BufferedSeries::New { labels, fingerprint, in_frame } => {
                // Large ones need a log entry nearly for themselves.
                if labels.len() >= FRAME_BYTES_MAX {
                    self.close();
                }
                self.new.push(*fingerprint);
                let known = FrameRef::New(self.builder.add_series(labels));
                *in_frame = Some(known);
                known
            }
        }
    }

    /// Closes the frame if it is full, after something of a series was added.
    fn close_for(&mut self, series: &mut BufferedSeries<'_>) {
        if self.close_if_full()
            && let BufferedSeries::New { in_frame, .. } = series
        {
            *in_frame = None;
        }
    }

    /// Nothing goes with labels alone, as of a series whose histograms are all refused.
    fn close(&mut self) {
        if !self.builder.is_empty() {
            self.newest_ms = self.newest_ms();
            let bytes = self.builder.finish();
            self.done_bytes += bytes.len();
            self.done.push(Frame {
                bytes,
                new: std::mem::take(&mut self.new),
                is_generated: self.is_generated,
            });
        }
        self.new.clear();
        self.builder.restart();
    }
}
