//! Frames made anew, without what is refused of them.

use bytes::Bytes;
use cluster::frame::{ExemplarRecord, MetadataRecord};
use cluster::{AppendAck, FrameBuilder, FrameRef, FrameView, RejectReason, Written};
use head::each_borrowed_histogram;
use model::chunk::histogram::DecodedSample;
use model::{SeriesRef, TenantId, TimestampMs};

use super::room::NoRoom;

/// What was refused of a frame, on the way to the sender's acknowledgement.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Refused {
    /// Where each new series of the frame is in what was left; `None` for those of which nothing was.
    places: Vec<Option<u32>>,
    by_reason: Vec<(RejectReason, u32)>,
    /// The first refused sample; `None` when only exemplars were refused.
    pub(super) first: Option<FirstRefused>,
    /// The error message for the first one.
    pub(super) text: Option<String>,
    /// The reason why new series were taken out that the sender should retry.
    pub(super) deferral: Option<NoRoom>,
    /// What was taken out because it is stored already.
    written: Written,
    /// What was added, and so must not be reported to the sender.
    added: Written,
}

/// Why a sample is taken out of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is stored already, and counts as written.
    Written,
    /// It is not stored.
    Rejected(RejectReason),
}

impl From<RejectReason> for Verdict {
    fn from(reason: RejectReason) -> Self {
        Self::Rejected(reason)
    }
}

/// The first sample that was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FirstRefused {
    pub(super) reason: RejectReason,
    /// Its series in the frame as it came.
    pub(super) series: FrameRef,
    pub(super) timestamp_ms: TimestampMs,
}

/// What is left of a frame while it is gone through.
struct SiftedFrame<'a> {
    builder: FrameBuilder,
    /// Labels of the frame's new series.
    series: Vec<&'a [u8]>,
    refused: Refused,
}

/// Takes out of a frame what `judge` has a reason against. A new series goes with its last sample, so that it takes no
/// room. The frame's histograms have been checked.
pub(super) fn sift<V: Into<Verdict>>(
    view: &FrameView<'_>,
    tenant: &TenantId,
    judge: impl Fn(FrameRef, TimestampMs) -> Option<V>,
) -> (Bytes, Refused) {
    let judge = |series, t| judge(series, t).map(Into::<Verdict>::into);
    let mut rest = SiftedFrame::new(view, tenant);
    for (raw, timestamp_ms, start_ms, value) in view.floats() {
        let series = FrameRef::decode(raw);
        match (judge(series, timestamp_ms), start_ms) {
            (Some(Verdict::Written), _) => rest.refused.written.samples += 1,
            (Some(Verdict::Rejected(reason)), _) => {
                rest.refuse(FirstRefused { reason, series, timestamp_ms });
            }
            (None, 0) => {
                let series = rest.place(series);
                rest.builder.push(series, timestamp_ms, value);
            }
            (None, _) => {
                let series = rest.place(series);
                rest.builder.push_started(series, timestamp_ms, start_ms, value);
            }
        }
    }
    each_borrowed_histogram(view, |series, DecodedSample { timestamp_ms: t, start_ms, value }| {
        if let Some(verdict) = judge(series, t) {
            return match verdict {
                Verdict::Written => rest.refused.written.histograms += 1,
                Verdict::Rejected(reason) => {
                    rest.refuse(FirstRefused { reason, series, timestamp_ms: t });
                }
            };
        }
        let series = rest.place(series);
        if let Err(error) = rest.builder.push_histogram(series, t, start_ms, value) {
            // It came out of such a frame.
            tracing::error!(%error, "dropped a histogram before writing it to the log");
        }
    });
    for record in view.exemplars() {
        let series = FrameRef::decode(record.series);
        match judge(series, record.timestamp_ms) {
            Some(Verdict::Written) => rest.refused.written.exemplars += 1,
            Some(Verdict::Rejected(_)) => {
                RejectReason::OutOfOrderExemplar.count_in(&mut rest.refused.by_reason);
            }
            None => {
                let series = rest.place(series).encode();
                rest.builder.push_exemplar(&ExemplarRecord { series, ..record });
            }
        }
    }
    for MetadataRecord { kind, family, help, unit } in view.metadata() {
        rest.builder.push_metadata(&MetadataRecord { kind, family, help, unit });
    }
    (rest.builder.finish(), rest.refused)
}

impl<'a> SiftedFrame<'a> {
    fn new(view: &FrameView<'a>, tenant: &TenantId) -> Self {
        let mut builder = FrameBuilder::default();
        if view.is_deltas() {
            builder.start_deltas(tenant);
        } else {
            builder.start(tenant);
        }
        let series: Vec<&[u8]> = view.series().collect();
        let refused = Refused { places: vec![None; series.len()], ..Refused::default() };
        Self { builder, series, refused }
    }

    /// A series as the new frame has it.
    fn place(&mut self, series: FrameRef) -> FrameRef {
        let FrameRef::New(index) = series else { return series };
        let index = index as usize;
        let place = &mut self.refused.places[index];
        FrameRef::New(*place.get_or_insert_with(|| self.builder.add_series(self.series[index])))
    }

    fn refuse(&mut self, sample: FirstRefused) {
        self.refused.first.get_or_insert(sample);
        sample.reason.count_in(&mut self.refused.by_reason);
    }
}

impl Refused {
    /// Whether a sample was refused for `reason`.
    pub(super) fn has(&self, reason: RejectReason) -> bool {
        self.by_reason.iter().any(|(given, _)| *given == reason)
    }

    /// For a frame that has all its new series, and `added` samples that its sender did not send.
    pub(super) fn with_added(view: &FrameView<'_>, added: Written) -> Self {
        let places = (0..).take(view.new_series()).map(Some).collect();
        Self { places, added, ..Self::default() }
    }

    /// Makes the answer for what was left of the frame that for the whole one.
    pub(super) fn add_to(self, ack: &mut AppendAck) {
        let left = std::mem::take(&mut ack.new_refs);
        let known = |place: Option<u32>| left.get(place? as usize).copied();
        let refs = self.places.into_iter().map(known);
        ack.new_refs = refs.map(|known| known.unwrap_or(SeriesRef(SeriesRef::LIMIT))).collect();
        let samples = self.written.samples + self.written.histograms;
        ack.duplicates += u32::try_from(samples).unwrap_or(u32::MAX);
        ack.written = ack.written.map(|written| written + self.written);
        let added = self.added.samples + self.added.histograms;
        ack.accepted = ack.accepted.saturating_sub(u32::try_from(added).unwrap_or(u32::MAX));
        if let Some(written) = &mut ack.written {
            written.samples = written.samples.saturating_sub(self.added.samples);
            written.histograms = written.histograms.saturating_sub(self.added.histograms);
        }
        ack.rejected.extend(self.by_reason);
        ack.first_rejection = ack.first_rejection.take().or(self.text);
    }
}
