//! Rejections: which parts of a write are not stored, why, and how many samples that concerns. The rest of the
//! write is stored.

use std::collections::BTreeMap;

use cluster::RejectReason;
use model::histogram::HistogramError;

/// For senders whose points are less than a millisecond apart.
pub(crate) const MILLISECOND_REMEDY: &str = "a series has one sample per millisecond, so add a tag \
    that distinguishes the points, or aggregate them in the sender";

/// Why samples, exemplars or metadata were not stored. Each reason has an immutable id, which is
/// the `reason` label of the metrics and a heading in `docs/errors.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Reason {
    /// No metric name, an empty label name, or a text that is not UTF-8.
    InvalidLabels,
    /// A line of a push that cannot be parsed.
    InvalidLine,
    /// An Influx point whose millisecond another point of its series has taken.
    SameMillisecond,
    /// A label name twice.
    DuplicateLabel,
    /// More labels than `--limits.label-names-per-series-max`.
    TooManyLabels,
    /// A name longer than `--limits.label-name-bytes-max`.
    LabelNameTooLong,
    /// A value longer than `--limits.label-value-bytes-max`.
    LabelValueTooLong,
    /// A series whose labels together exceed their limit, or what a partition's log can take.
    SeriesTooLarge,
    /// A series of remote write 2.0 with neither samples nor histograms.
    NoSamples,
    /// A native histogram that is not valid.
    InvalidHistogram,
    /// An OTLP data point that cannot be translated.
    InvalidPoint,
    /// A native histogram with more buckets than `--limits.histogram-buckets-max`.
    TooManyBuckets,
    /// An exemplar whose labels have more characters than exemplars may have.
    ExemplarLabelsTooLong,
    /// An exemplar with a label twice, without a name or that is not UTF-8, or of such a series.
    InvalidExemplar,
    /// Metadata without a family name, or not UTF-8.
    InvalidMetadata,
    /// The ingester refused the sample.
    Ingester(RejectReason),
}

/// The first rejection of a request: why, and the text for the sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FirstRejection {
    pub(crate) reason: Reason,
    pub(crate) text: String,
}

/// All rejections of one request: how many by reason, and the first one's text.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Rejections {
    by_reason: BTreeMap<Reason, u64>,
    first: Option<FirstRejection>,
    /// How many of the rejected samples the source had generated.
    pub(crate) generated: u64,
}

/// Why a native histogram cannot be stored.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(crate) enum InvalidHistogram {
    /// It contradicts itself; Prometheus' text.
    #[error(transparent)]
    Malformed(#[from] HistogramError),
    /// It has more buckets, spans or custom bounds than are allowed.
    #[error(
        "native histogram has more than {limit} buckets, spans or custom bounds, the limit of \
         --limits.histogram-buckets-max, or of max_native_histogram_buckets in --limits.file"
    )]
    TooMany { limit: usize },
}

impl Reason {
    /// The immutable id.
    pub(crate) const fn id(self) -> &'static str {
        match self {
            Self::InvalidLabels => "err-varve-invalid-labels",
            Self::InvalidLine => "err-varve-invalid-line",
            Self::SameMillisecond => "err-varve-same-millisecond",
            Self::DuplicateLabel => "err-varve-duplicate-label",
            Self::TooManyLabels => "err-varve-too-many-labels",
            Self::LabelNameTooLong => "err-varve-label-name-too-long",
            Self::LabelValueTooLong => "err-varve-label-value-too-long",
            Self::SeriesTooLarge => "err-varve-series-too-large",
            Self::NoSamples => "err-varve-no-samples",
            Self::InvalidHistogram => "err-varve-invalid-histogram",
            Self::InvalidPoint => "err-varve-invalid-data-point",
            Self::TooManyBuckets => "err-varve-too-many-buckets",
            Self::ExemplarLabelsTooLong => "err-varve-exemplar-labels-too-long",
            Self::InvalidExemplar => "err-varve-invalid-exemplar",
            Self::InvalidMetadata => "err-varve-invalid-metadata",
            Self::Ingester(reason) => reason.id(),
        }
    }

    /// Whether a tenant has reached one of its limits.
    pub(crate) const fn is_limit(self) -> bool {
        matches!(
            self,
            Self::TooManyLabels
                | Self::LabelNameTooLong
                | Self::LabelValueTooLong
                | Self::SeriesTooLarge
                | Self::TooManyBuckets
                | Self::Ingester(RejectReason::SeriesLimit)
        )
    }

    /// Whether the sender is told by a 400. Of exemplars and metadata it is not, as by Prometheus: they are extras,
    /// and a sender that repeats some would otherwise never see a success.
    const fn fails_the_request(self) -> bool {
        match self {
            Self::ExemplarLabelsTooLong | Self::InvalidExemplar | Self::InvalidMetadata => false,
            Self::Ingester(reason) => reason.fails_the_request(),
            _ => true,
        }
    }
}

impl InvalidHistogram {
    /// The reason that metrics count it by.
    pub(crate) const fn reason(&self) -> Reason {
        match self {
            Self::Malformed(_) => Reason::InvalidHistogram,
            Self::TooMany { .. } => Reason::TooManyBuckets,
        }
    }
}

impl Rejections {
    /// Counts `n` samples that were refused for one reason. The text is made for the first only: a
    /// request may hold millions.
    pub(crate) fn add(&mut self, reason: Reason, n: u64, text: impl FnOnce() -> String) {
        self.count(reason, n);
        if n > 0 && reason.fails_the_request() && self.first.is_none() {
            self.first = Some(FirstRejection { reason, text: text() });
        }
    }

    /// Counts `n` samples, exemplars or families without a text of their own.
    pub(crate) fn count(&mut self, reason: Reason, n: u64) {
        if n > 0 {
            *self.by_reason.entry(reason).or_default() += n;
        }
    }

    /// How much was refused, by reason.
    pub(crate) fn by_reason(&self) -> impl Iterator<Item = (Reason, u64)> + '_ {
        self.by_reason.iter().map(|(reason, n)| (*reason, *n))
    }

    /// The reasons for which the request fails, and how many samples each concerns.
    pub(crate) fn failing(&self) -> impl Iterator<Item = (Reason, u64)> + '_ {
        self.by_reason().filter(|(reason, _)| reason.fails_the_request())
    }

    /// How many samples and histograms were refused.
    pub(crate) fn samples(&self) -> u64 {
        let failing = self.failing().filter(|(reason, _)| *reason != Reason::NoSamples);
        failing.map(|(_, samples)| samples).sum()
    }

    /// Why the first sample was refused; `None` when none was.
    pub(crate) const fn first(&self) -> Option<&FirstRejection> {
        self.first.as_ref()
    }

    /// Whether nothing was refused, exemplars and metadata included.
    pub(crate) fn is_empty(&self) -> bool {
        self.by_reason.is_empty()
    }
}
