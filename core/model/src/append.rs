//! What becomes of an append: the answer to one frame.

use std::ops::Add;

use crate::series::SeriesRef;

/// What became of the samples of one frame.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppendAck {
    /// Samples stored by this append.
    pub accepted: u32,
    /// Samples that were stored already with the same bits; they count as written.
    pub duplicates: u32,
    /// Samples refused, by reason; only reasons that occurred.
    pub rejected: Vec<(RejectReason, u32)>,
    /// The text for the first refused sample of the frame, e.g.
    /// `too old sample for series {a="1"}, timestamp 5`.
    pub first_rejection: Option<String>,
    /// Refs of the frame's new series, in the frame's order. A ref is permanent within the
    /// partition's generation.
    pub new_refs: Vec<SeriesRef>,
    /// How much of each kind was written; nodes of older versions do not say.
    pub written: Option<Written>,
}

/// What is stored of a write, samples that were there before included. Remote write 2.0 counts these kinds apart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Written {
    /// Samples, histograms apart.
    pub samples: u64,
    /// Native histograms.
    pub histograms: u64,
    /// Exemplars.
    pub exemplars: u64,
}

/// Why a sample was refused; retrying cannot help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RejectReason {
    /// Same timestamp, other bits.
    DuplicateTimestamp,
    /// Older than the out-of-order window, or than what retention keeps.
    TooOld,
    /// More than ten minutes ahead of the leader's clock.
    TooFarInFuture,
    /// In the range of a delete that has not ended.
    Deleted,
    /// There is no room for a new series: by the tenant's limit, in the partition, or in the node's memory.
    SeriesLimit,
    /// The ref is not known to the partition: the sender's cache is of another generation.
    UnknownRef,
    /// The histogram cannot be stored.
    InvalidHistogram,
    /// A delta that cannot be added to the total of its series.
    InvalidDelta,
    /// An exemplar that is not newer than its series' newest one, or at whose time a sample would be refused. It is
    /// dropped, and fails nothing.
    OutOfOrderExemplar,
    /// No exemplars are kept. It is dropped, and fails nothing.
    ExemplarsDisabled,
}

impl Add for Written {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            samples: self.samples + other.samples,
            histograms: self.histograms + other.histograms,
            exemplars: self.exemplars + other.exemplars,
        }
    }
}

impl RejectReason {
    /// All of them.
    const ALL: [Self; 10] = [
        Self::DuplicateTimestamp,
        Self::TooOld,
        Self::TooFarInFuture,
        Self::Deleted,
        Self::SeriesLimit,
        Self::UnknownRef,
        Self::InvalidHistogram,
        Self::InvalidDelta,
        Self::OutOfOrderExemplar,
        Self::ExemplarsDisabled,
    ];

    /// The reason whose [`RejectReason::id`] is `id`.
    #[must_use]
    pub fn with_id(id: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.id() == id)
    }

    /// Whether it is reported to the sender. Exemplars are extras: a Prometheus that sends one twice, or late,
    /// would otherwise see its samples refused.
    #[must_use]
    pub const fn fails_the_request(self) -> bool {
        !matches!(self, Self::OutOfOrderExemplar | Self::ExemplarsDisabled)
    }

    /// Counts one more sample that was refused for this reason.
    pub fn count_in(self, rejected: &mut Vec<(Self, u32)>) {
        match rejected.iter_mut().find(|(reason, _)| *reason == self) {
            Some((_, count)) => *count += 1,
            None => rejected.push((self, 1)),
        }
    }

    /// The immutable id, as in `docs/errors.md`.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Self::DuplicateTimestamp => "err-varve-duplicate-timestamp",
            Self::TooOld => "err-varve-sample-too-old",
            Self::TooFarInFuture => "err-varve-sample-too-far-in-future",
            Self::Deleted => "err-varve-sample-deleted",
            Self::SeriesLimit => "err-varve-series-limit",
            Self::UnknownRef => "err-varve-unknown-series-ref",
            Self::InvalidHistogram => "err-varve-invalid-histogram",
            Self::InvalidDelta => "err-varve-invalid-delta",
            Self::OutOfOrderExemplar => "err-varve-out-of-order-exemplar",
            Self::ExemplarsDisabled => "err-varve-exemplars-disabled",
        }
    }
}
