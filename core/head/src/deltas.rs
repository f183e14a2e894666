//! Converts a frame of deltas into an ordinary frame of running totals, which the leader then proposes.
//!
//! The samples are the only replicated state: the total of a series is its newest sample, and a sample at the timestamp of a delta
//! keeps it from counting again, unless the leader's [`identities`] prove that it is another one. So totals survive whatever
//! samples survive. [`series`] has the rules.
//!
//! The result is valid only if nothing else writes to its series between the read and the apply. The caller ensures that.

mod identities;
mod lookup;
mod series;
mod start_zeros;
mod value;

use std::collections::BTreeMap;

use bytes::Bytes;
use model::append::RejectReason;
use model::deletes::{DeleteFilter, DeletedRanges};
use model::frame::{DeltaStart, FrameBuilder, FrameError, FrameRef, FrameView, into_unordered};
use model::sample::STALE_NAN_BITS;
use model::storage::StorageError;
use model::tenant::TenantIdError;
use model::{Labels, SeriesKey, SeriesRef, TenantId, TimestampMs};

use crate::append::each_histogram;
use crate::applied_frame::{AppliedFrame, SampleOutcome};
use crate::head::Head;
use crate::lookup::StoredValue;
use identities::CountedDeltas;
use series::SeriesSum;

pub use identities::DeltaIdentities;
pub use start_zeros::add_start_zeros;

/// Deltas that need a search of chunks, from which on a frame takes milliseconds.
const SLOW_DELTAS_MIN: usize = 128;

/// Floats and buckets that the baselines of one frame may have together, unless each is a single sample.
const BASELINE_VALUES_MAX: usize = 1 << 18;

/// A frame of deltas whose series have been looked up.
#[derive(Debug)]
pub struct DeltaFrame {
    tenant: TenantId,
    /// Ordered by series and time.
    deltas: Vec<Delta>,
    /// The encoded labels of the frame's new series.
    labels: Vec<Bytes>,
    /// The refs under which the totals of these series are written.
    refs: Vec<FrameRef>,
    /// Has the new series, exemplars and metadata already.
    builder: FrameBuilder,
}

#[derive(Debug, Clone)]
struct Delta {
    /// An encoded [`FrameRef`], the same for all deltas of a series. It is new only if the partition lacks the series.
    series: u32,
    t: TimestampMs,
    /// The frame's start column.
    start_ms: TimestampMs,
    value: StoredValue,
}

/// What becomes of the deltas of a frame, provided that its totals are applied.
#[derive(Debug)]
pub struct DeltaOutcome {
    counts: AppliedFrame,
    /// As [`DeltaFrame::refs`].
    refs: Vec<FrameRef>,
    counted: CountedDeltas,
}

/// Why a frame of deltas cannot be summed.
#[derive(Debug, thiserror::Error)]
pub enum DeltaSumError {
    /// It is malformed.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// Its tenant is invalid.
    #[error(transparent)]
    Tenant(#[from] TenantIdError),
    /// An evicted series cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The totals of native histograms can be much larger than their deltas.
    #[error(
        "the totals of these deltas exceed {0} bytes, the limit for a log entry; send smaller requests"
    )]
    TooLarge(usize),
}

/// The frame of totals while it is built.
#[derive(Debug)]
struct Totals {
    builder: FrameBuilder,
    bytes_max: usize,
    /// The share of each delta in [`BASELINE_VALUES_MAX`].
    baseline_samples_max: usize,
    outcome: AppliedFrame,
    counted: CountedDeltas,
    has_late_samples: bool,
}

impl DeltaFrame {
    /// Finds the series of `frame`, whose histograms have been checked.
    ///
    /// # Errors
    /// When it is malformed, or an evicted page cannot be read.
    pub fn resolve(head: &Head, frame: &Bytes) -> Result<Self, DeltaSumError> {
        let view = FrameView::parse(frame)?;
        let tenant = TenantId::new(view.tenant())?;
        let mut builder = FrameBuilder::default();
        builder.start(&tenant);
        let (mut refs, mut first_indexes) = (Vec::new(), BTreeMap::new());
        for encoded in view.series() {
            let index = builder.add_series(encoded);
            refs.push(match head.find_and_load(&tenant, encoded)? {
                Some(series) => FrameRef::Known(series),
                None => FrameRef::New(*first_indexes.entry(encoded).or_insert(index)),
            });
        }
        view.exemplars().for_each(|record| builder.push_exemplar(&record));
        view.metadata().for_each(|record| builder.push_metadata(&record));
        let resolved = |series: FrameRef| match series {
            FrameRef::New(index) => refs[index as usize].encode(),
            FrameRef::Known(_) => series.encode(),
        };
        let mut deltas = Vec::with_capacity(view.samples() + view.histogram_count());
        for (raw, t, start_ms, value) in view.floats() {
            let value = StoredValue::Float(value.to_bits());
            deltas.push(Delta { series: resolved(FrameRef::decode(raw)), t, start_ms, value });
        }
        each_histogram(&view, |series, sample| {
            let (t, start_ms) = (sample.t, sample.start_ms.unwrap_or_default());
            let value = StoredValue::Histogram(sample.value);
            deltas.push(Delta { series: resolved(series), t, start_ms, value });
        });
        // Stable, so that a retry adds the deltas of one millisecond in the same order.
        deltas.sort_by_key(|delta| (delta.series, delta.t));
        let labels = view.series().map(|encoded| frame.slice_ref(encoded)).collect();
        Ok(Self { tenant, deltas, labels, refs, builder })
    }

    /// A number for each series. Frames that were resolved in the same state and share a series share a number.
    pub fn series_ids(&self) -> impl Iterator<Item = u64> {
        let series = self.deltas.chunk_by(|a, b| a.series == b.series);
        series.map(|deltas| match FrameRef::decode(deltas[0].series) {
            FrameRef::Known(series) => u64::from(series.0),
            FrameRef::New(index) => {
                SeriesKey::of_encoded(&self.tenant, &self.labels[index as usize]).fingerprint()
            }
        })
    }

    /// Whether [`DeltaFrame::sum`] has to search many chunks, as for a retry.
    #[must_use]
    pub fn is_slow(&self, head: &Head) -> bool {
        let state = head.read();
        let is_slow = |delta: &&Delta| match state.pages.find(delta.series) {
            Some((page, at)) => {
                let open = page.open(at);
                let is_sealed =
                    !open.newest_is_float() && state.histograms.of(delta.series).is_none();
                delta.t <= open.last_ms() || open.last_bits() == STALE_NAN_BITS || is_sealed
            }
            None => delta.series < SeriesRef::LIMIT,
        };
        self.deltas.iter().filter(is_slow).count() >= SLOW_DELTAS_MIN
    }

    /// The frame to propose. A delta may be `window_ms` older than the newest sample of its series.
    ///
    /// # Errors
    /// When that frame would exceed `bytes_max`, or an evicted page cannot be read.
    pub fn sum(
        mut self,
        head: &Head,
        identities: &DeltaIdentities,
        window_ms: i64,
        bytes_max: usize,
    ) -> Result<(Bytes, DeltaOutcome), DeltaSumError> {
        let values: usize = self.deltas.iter().map(|delta| 1 + delta.value.buckets()).sum();
        let mut totals = Totals {
            builder: std::mem::take(&mut self.builder),
            bytes_max,
            baseline_samples_max: BASELINE_VALUES_MAX / values.max(1),
            outcome: AppliedFrame::default(),
            counted: CountedDeltas::default(),
            has_late_samples: false,
        };
        let filter = head.delete_filter(&self.tenant);
        for deltas in self.deltas.chunk_by(|a, b| a.series == b.series) {
            let series = deltas[0].series;
            let deleted = self.deleted_ranges(head, &filter, series);
            // The lock is released between series, so that a slow frame does not delay apply.
            let state = head.read_loaded(series)?;
            let sum = SeriesSum {
                state: &state,
                store: head.store(),
                identities,
                series,
                deleted,
                window_ms,
            };
            sum.add_all(deltas, &mut totals);
        }
        // The gateway sends everything again. A delta with a stale ref may belong to the same sample as one without.
        if totals.outcome.rejected.iter().any(|(reason, _)| *reason == RejectReason::UnknownRef) {
            totals.builder.restart();
            (totals.outcome, totals.counted) = Default::default();
            totals.count(&self.deltas, SampleOutcome::Rejected(RejectReason::UnknownRef));
        }
        let frame = totals.builder.finish();
        if frame.len() > bytes_max {
            return Err(DeltaSumError::TooLarge(bytes_max));
        }
        // The window was checked here. Apply must not reject the proof of a delta that it counts.
        let frame = if totals.has_late_samples { into_unordered(&frame) } else { frame };
        Ok((
            frame,
            DeltaOutcome { counts: totals.outcome, refs: self.refs, counted: totals.counted },
        ))
    }

    fn deleted_ranges(&self, head: &Head, filter: &DeleteFilter, series: u32) -> DeletedRanges {
        if filter.is_empty() {
            return DeletedRanges::default();
        }
        let labels = match FrameRef::decode(series) {
            FrameRef::Known(series) => head.labels(series),
            FrameRef::New(index) => Labels::from_encoded(&self.labels[index as usize]).ok(),
        };
        labels.map(|labels| filter.ranges(&labels)).unwrap_or_default()
    }
}

impl Delta {
    #[inline]
    fn start(&self) -> DeltaStart {
        DeltaStart::decode(self.t, self.start_ms)
    }
}

impl Totals {
    #[inline]
    fn push(&mut self, series: u32, t: TimestampMs, value: &StoredValue) {
        let series = FrameRef::decode(series);
        match value {
            StoredValue::Float(bits) => self.builder.push(series, t, f64::from_bits(*bits)),
            // The frame is rejected anyway.
            StoredValue::Histogram(_) if self.builder.bytes() > self.bytes_max => {}
            StoredValue::Histogram(value) => {
                if let Err(error) = self.builder.push_histogram(series, t, None, value) {
                    // No total has more buckets than a histogram that was in a chunk.
                    tracing::error!(%error, "failed to encode the total of histogram deltas");
                }
            }
        }
    }

    #[inline]
    fn count(&mut self, deltas: &[Delta], outcome: SampleOutcome) {
        let is_stored = matches!(outcome, SampleOutcome::Accepted | SampleOutcome::Duplicate);
        for delta in deltas {
            self.outcome.count(outcome, SeriesRef(delta.series), delta.t);
            if outcome == SampleOutcome::Accepted {
                self.counted.push(delta);
            }
            let is_histogram = matches!(delta.value, StoredValue::Histogram(_));
            self.outcome.histograms += u32::from(is_stored && is_histogram);
        }
    }
}

impl DeltaOutcome {
    /// Makes the outcome of the totals count deltas, which is what the sender sent, and records their identities.
    pub fn add_to(self, applied: &mut AppliedFrame, identities: &mut DeltaIdentities) {
        let Self { counts: mut own, refs, counted } = self;
        applied.new_refs = refs.into_iter().map(|series| applied.series(series)).collect();
        // Only if another command, such as a delete, came between the read and the apply.
        let rejected = applied.rejected.iter().filter(|(reason, _)| reason.fails_the_request());
        let rejected: u32 = rejected.map(|(_, count)| count).sum();
        match rejected {
            0 => identities.record(counted, |series| applied.series(FrameRef::decode(series))),
            _ => identities.clear(),
        }
        applied.accepted = own.accepted.saturating_sub(rejected);
        applied.duplicates = own.duplicates;
        applied.histograms = own.histograms.min(applied.stored());
        applied.is_unsure |= own.is_unsure;
        applied.rejected.append(&mut own.rejected);
        if let Some(mut first) = own.first_rejection {
            first.series = applied.series(FrameRef::decode(first.series.0));
            applied.first_rejection = Some(first);
        }
    }
}
