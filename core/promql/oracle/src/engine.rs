//! What an engine is to those who judge it, and the data that passes between the two.

use std::fmt::Debug;
use std::sync::Arc;

use crate::histogram::FloatHistogram;
use crate::labels::LabelSet;

/// The value of a sample.
#[derive(Debug, Clone)]
pub enum SampleValue {
    /// A number.
    Float(f64),
    /// A native histogram.
    Histogram(Arc<FloatHistogram>),
}

/// A sample.
#[derive(Debug, Clone)]
pub struct Point {
    /// When, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// What.
    pub value: SampleValue,
    /// Since when the counter counts; 0 when that is unknown.
    pub start_ms: i64,
}

/// Samples of one series in ascending order of time.
#[derive(Debug, Clone)]
pub struct Series {
    /// Its identity.
    pub labels: LabelSet,
    /// Its samples.
    pub points: Vec<Point>,
}

/// What a query evaluates to.
#[derive(Debug, Clone)]
pub enum QueryValue {
    /// One number.
    Scalar(f64),
    /// A text, which need not be UTF-8.
    String(Vec<u8>),
    /// One value a series, in the engine's order.
    Vector(Vec<(LabelSet, SampleValue)>),
    /// Several values a series, in the engine's order.
    Matrix(Vec<Series>),
}

/// A warning or an info beside the value, rendered with its position.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShownAnnotation {
    /// Whether it is a warning, not an info.
    pub is_warning: bool,
    /// The text as the API shows it.
    pub text: String,
}

/// What an engine answers.
#[derive(Debug, Clone)]
pub struct QueryResult {
    /// The value.
    pub value: QueryValue,
    /// Its warnings and infos, each once.
    pub annotations: Vec<ShownAnnotation>,
}

/// When metric names go that an operator or function makes meaningless.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricNameRemoval {
    /// At once, as Prometheus does by default.
    Immediate,
    /// When the query is done, behind Prometheus' flag `promql-delayed-name-removal`.
    Delayed,
}

/// An engine under test. It has all experimental parts of the language on, names are removed
/// late, start timestamps are used, the lookback is 5 minutes, a subquery's default step is 1
/// minute.
pub trait Engine: Debug {
    /// Forgets everything that was loaded.
    ///
    /// # Errors
    /// When it cannot, with the reason.
    fn clear(&mut self) -> Result<(), String>;

    /// Takes samples that are later than all it has of these series.
    ///
    /// # Errors
    /// When it refuses one, with the reason.
    fn load(&mut self, series: &[Series]) -> Result<(), String>;

    /// Whether answers came through the HTTP API, which does not show all; see [`crate::api`].
    fn is_remote(&self) -> bool {
        false
    }

    /// Whether it also cuts histogram chunks by time or size. As in Prometheus, the counter reset hint of a chunk's first
    /// histogram is unknown.
    fn cuts_chunks(&self) -> bool {
        false
    }

    /// Whether it may skip series that have no partner in a join, and so lack their annotations.
    fn propagates_matchers(&self) -> bool {
        true
    }

    /// Evaluates at one time.
    ///
    /// # Errors
    /// With Prometheus' text, without position unless Prometheus has one.
    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String>;

    /// Evaluates at `start_ms`, `start_ms + step_ms`, … up to `end_ms`; the value is a matrix
    /// sorted by labels.
    ///
    /// # Errors
    /// As [`Engine::instant`].
    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String>;

    /// Asked at the end: whether the engine did what it is there to show.
    ///
    /// # Errors
    /// With what it never did, so that right answers prove nothing.
    fn proves_something(&self) -> Result<(), String> {
        Ok(())
    }
}

/// The times of a range query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueryRange {
    /// The first.
    pub start_ms: i64,
    /// No time is later.
    pub end_ms: i64,
    /// The distance; at least 1.
    pub step_ms: i64,
}

/// The NaN with which a series ends (`model/value`: `StaleNaN`).
#[must_use]
pub const fn stale_marker() -> f64 {
    f64::from_bits(0x7ff0_0000_0000_0002)
}

/// Whether a number is [`stale_marker`]; another NaN is a value.
#[must_use]
pub const fn is_stale(number: f64) -> bool {
    number.to_bits() == stale_marker().to_bits()
}

impl SampleValue {
    /// The number, if it is one.
    #[must_use]
    pub const fn float(&self) -> Option<f64> {
        match self {
            Self::Float(float) => Some(*float),
            Self::Histogram(_) => None,
        }
    }

    /// The histogram, if it is one.
    #[must_use]
    pub const fn histogram(&self) -> Option<&Arc<FloatHistogram>> {
        match self {
            Self::Float(_) => None,
            Self::Histogram(histogram) => Some(histogram),
        }
    }

    /// Whether it marks the end of a series.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        is_stale(match self {
            Self::Float(float) => *float,
            Self::Histogram(histogram) => histogram.sum,
        })
    }
}

impl From<FloatHistogram> for SampleValue {
    fn from(histogram: FloatHistogram) -> Self {
        Self::Histogram(Arc::new(histogram))
    }
}

impl QueryRange {
    /// One time.
    #[must_use]
    pub const fn instant(at_ms: i64) -> Self {
        Self { start_ms: at_ms, end_ms: at_ms, step_ms: 1 }
    }

    /// The times in ascending order.
    pub fn times(self) -> impl Iterator<Item = i64> {
        let after = move |t: &i64| t.checked_add(self.step_ms);
        std::iter::successors(Some(self.start_ms), after).take_while(move |t| *t <= self.end_ms)
    }

    /// Whether there is at most one time.
    #[must_use]
    pub const fn is_instant(self) -> bool {
        self.start_ms == self.end_ms
    }
}
