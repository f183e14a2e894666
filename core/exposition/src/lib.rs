//! Parses Prometheus' text format and OpenMetrics, for scrapes and for imports.
//!
//! [`Lines`] reads a page in place. An entry refers to its series by position, so that a caller can look the text up in a
//! cache, and parse the [`labels`] of new series only. It accepts and rejects what Prometheus does.
//!
//! [`influx`] parses InfluxDB's line protocol in the same way.
//!
//! The gateway adds the protobuf format, and tests whole pages of all formats. [`protobuf`] is the wire format reader
//! that it shares with remote write and OTLP.

pub mod influx;
mod lines;
mod number;
mod openmetrics;
pub mod protobuf;
mod series;
mod text;

use std::borrow::Cow;

use model::{Histogram, TimestampMs};
use smallvec::SmallVec;

pub use lines::{Fault, Lines};
pub use number::number;
pub use openmetrics::{check_unit, exemplar};
pub use series::{Syntax, is_series, labels, put_label, put_series};

/// In UTF-8. Tools on Windows write it at the start of a file.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A range of a buffer that is smaller than 4 GiB.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ByteRange {
    /// Inclusive.
    pub start: u32,
    /// Exclusive.
    pub end: u32,
}

/// The type in the last `TYPE` line before a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[expect(missing_docs, reason = "the types of OpenMetrics")]
pub enum MetricKind {
    #[default]
    Unknown,
    Counter,
    Gauge,
    Histogram,
    GaugeHistogram,
    Summary,
    Info,
    StateSet,
}

/// The text of a series, from its name to the closing brace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SeriesText {
    /// Its position.
    pub at: ByteRange,
    /// It is in the caller's buffer for generated texts, not in the page.
    pub is_made: bool,
}

/// One entry of a page.
#[derive(Debug, Clone, PartialEq)]
pub enum PageEntry {
    /// A float sample.
    Sample(SampleEntry),
    /// A native histogram. The text formats have none.
    Histogram(Box<HistogramEntry>),
    /// The type, help or unit of a metric family.
    Metadata(MetadataEntry),
}

/// A float sample.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct SampleEntry {
    /// Its series.
    pub series: SeriesText,
    /// Its value.
    pub value: f64,
    /// If the page has one.
    pub timestamp_ms: Option<TimestampMs>,
    /// The start timestamp, if the page has one.
    pub start_ms: Option<TimestampMs>,
    /// The position of its exemplar.
    pub exemplar: Option<ByteRange>,
    /// The type of its family.
    pub kind: MetricKind,
    /// The series is unchecked: call [`is_series`], unless the text is already known.
    pub is_guessed: bool,
}

/// A native histogram.
#[derive(Debug, Clone, PartialEq)]
pub struct HistogramEntry {
    /// Its series.
    pub series: SeriesText,
    /// Its value.
    pub value: Histogram,
    /// If the page has one.
    pub timestamp_ms: Option<TimestampMs>,
    /// The start timestamp, if the page has one.
    pub start_ms: Option<TimestampMs>,
    /// The positions of its exemplars.
    pub exemplars: Vec<ByteRange>,
}

/// One line of metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataEntry {
    /// The name of the metric family.
    pub family: SeriesText,
    /// The content.
    pub what: MetadataText,
}

/// The content of a line of metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetadataText {
    /// `# TYPE`.
    Kind(MetricKind),
    /// `# HELP`.
    Help(SeriesText),
    /// `# UNIT`.
    Unit(SeriesText),
}

/// The labels of a series in the page's order, with the metric name as `__name__`. Only their syntax is checked.
pub type ExposedLabels<'a> = SmallVec<(Cow<'a, str>, Cow<'a, str>), 16>;

/// Why a page cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct SyntaxError {
    /// With line and column, if known.
    pub text: String,
}

impl MetricKind {
    /// The number of remote write's `MetricType`.
    pub const fn number(self) -> u8 {
        match self {
            Self::Unknown => 0,
            Self::Counter => 1,
            Self::Gauge => 2,
            Self::Histogram => 3,
            Self::GaugeHistogram => 4,
            Self::Summary => 5,
            Self::Info => 6,
            Self::StateSet => 7,
        }
    }
}

impl ByteRange {
    /// The range `start..end`.
    #[inline]
    pub fn new(start: usize, end: usize) -> Self {
        let offset = |offset: usize| u32::try_from(offset).unwrap_or(u32::MAX);
        Self { start: offset(start), end: offset(end) }
    }

    /// Whether it has no bytes.
    #[inline]
    pub const fn is_empty(self) -> bool {
        self.start == self.end
    }

    /// This part of `bytes`; empty if they are too short.
    #[inline]
    pub fn of(self, bytes: &[u8]) -> &[u8] {
        bytes.get(self.start as usize..self.end as usize).unwrap_or_default()
    }
}
