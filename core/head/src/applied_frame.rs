//! What became of the samples of an applied frame, on the way to the sender's acknowledgement.

use model::append::{AppendAck, RejectReason, Written};
use model::frame::FrameRef;
use model::{Labels, SeriesRef, TimestampMs};

use crate::new_series::NO_SERIES;

/// The outcome of one frame, decided in apply and so the same on every replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppliedFrame {
    /// Nothing was applied: the sender's routes are stale. Some of it belongs to another partition, or its refs are of an older
    /// generation.
    pub is_elsewhere: bool,
    /// Some samples are refused only because this replica cannot read whether it has them.
    pub is_unsure: bool,
    /// Samples stored.
    pub accepted: u32,
    /// Samples that were stored already with the same bits.
    pub duplicates: u32,
    /// How many of both are histograms.
    pub histograms: u32,
    /// Exemplars that are stored.
    pub exemplars: u32,
    /// Samples refused, by reason.
    pub rejected: Vec<(RejectReason, u32)>,
    /// The first of the refused ones.
    pub first_rejection: Option<RejectedSample>,
    /// Refs of the frame's new series, in the frame's order.
    pub new_refs: Vec<SeriesRef>,
    /// The places of the samples that are not stored, if anybody has to know them.
    pub(crate) unstored: Option<Vec<u32>>,
}

/// One refused sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RejectedSample {
    /// Why.
    pub reason: RejectReason,
    /// Its series.
    pub series: SeriesRef,
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
}

/// What became of one sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SampleOutcome {
    Accepted,
    Duplicate,
    Rejected(RejectReason),
    /// Not stored, since it may be there.
    Unsure,
}

impl AppliedFrame {
    /// The series that a sample of the frame belongs to.
    #[inline]
    pub(crate) fn series(&self, series: FrameRef) -> SeriesRef {
        match series {
            FrameRef::Known(series) => series,
            FrameRef::New(new) => self.new_refs.get(new as usize).copied().unwrap_or(NO_SERIES),
        }
    }

    /// Samples that are stored, histograms among them.
    pub(crate) const fn stored(&self) -> u32 {
        self.accepted + self.duplicates
    }

    /// Counts a sample of the frame.
    #[inline]
    pub(crate) fn count(&mut self, outcome: SampleOutcome, series: SeriesRef, t: TimestampMs) {
        let rejected = |reason| RejectedSample { reason, series, timestamp_ms: t };
        if self.unstored.is_some() && outcome != SampleOutcome::Accepted {
            self.note_unstored();
        }
        match outcome {
            SampleOutcome::Accepted => self.accepted += 1,
            SampleOutcome::Duplicate => self.duplicates += 1,
            SampleOutcome::Rejected(reason) => self.reject(rejected(reason)),
            SampleOutcome::Unsure => {
                self.is_unsure = true;
                self.reject(rejected(RejectReason::DuplicateTimestamp));
            }
        }
    }

    #[cold]
    fn note_unstored(&mut self) {
        let rejected: u32 = self.rejected.iter().map(|(_, samples)| samples).sum();
        let place = self.accepted + self.duplicates + rejected;
        self.unstored.get_or_insert_default().push(place);
    }

    /// Counts an exemplar that is not stored. It fails nothing, so it has no text.
    pub(crate) fn drop_exemplar(&mut self, reason: RejectReason) {
        reason.count_in(&mut self.rejected);
    }

    fn reject(&mut self, rejection: RejectedSample) {
        self.first_rejection.get_or_insert(rejection);
        rejection.reason.count_in(&mut self.rejected);
    }

    /// The acknowledgement; `labels` tells the labels of the first refused sample's series.
    #[must_use]
    pub fn into_ack(self, labels: impl FnOnce(SeriesRef) -> Option<Labels>) -> AppendAck {
        let written = Written {
            samples: u64::from(self.stored() - self.histograms),
            histograms: self.histograms.into(),
            exemplars: self.exemplars.into(),
        };
        AppendAck {
            accepted: self.accepted,
            duplicates: self.duplicates,
            rejected: self.rejected,
            first_rejection: self
                .first_rejection
                .map(|rejection| rejection.text(labels(rejection.series).as_ref())),
            new_refs: self.new_refs,
            written: Some(written),
        }
    }
}

impl RejectedSample {
    fn text(&self, labels: Option<&Labels>) -> String {
        refusal_text(why_refused(self.reason), self.series, labels, self.timestamp_ms)
    }
}

/// Why a sample is refused, in Prometheus' words where it has some: people search for them.
#[must_use]
pub const fn why_refused(reason: RejectReason) -> &'static str {
    match reason {
        RejectReason::DuplicateTimestamp => "duplicate sample for timestamp",
        // Of what retention does not keep the leader tells, before the log.
        RejectReason::TooOld => {
            "too old sample (too far behind the newest sample of its series; raise out_of_order_time_window to store older ones)"
        }
        RejectReason::TooFarInFuture => "out of bounds: timestamp is too far in the future",
        RejectReason::Deleted => {
            "sample in a deleted time range (it can be written once the delete has ended or is undone)"
        }
        // Of other limits the leader tells, before the log.
        RejectReason::SeriesLimit => {
            "the partition has used all of its series refs and accepts no new series"
        }
        RejectReason::UnknownRef => "unknown series ref",
        RejectReason::InvalidHistogram => "invalid histogram",
        RejectReason::InvalidDelta => {
            "invalid delta (it is not finite, or differs from the total in type or bucket bounds)"
        }
        RejectReason::OutOfOrderExemplar => "out of order exemplar",
        RejectReason::ExemplarsDisabled => "exemplar storage is disabled",
    }
}

/// The error message for a refused sample. Its series may have no labels any more, or no ref yet.
#[must_use]
pub fn refusal_text(
    why: &str,
    series: SeriesRef,
    labels: Option<&Labels>,
    timestamp_ms: TimestampMs,
) -> String {
    match labels {
        Some(labels) => format!("{why} for series {labels}, timestamp {timestamp_ms}"),
        None if series.0 >= SeriesRef::LIMIT => format!("{why}, timestamp {timestamp_ms}"),
        None => format!("{why} {}, timestamp {timestamp_ms}", series.0),
    }
}
