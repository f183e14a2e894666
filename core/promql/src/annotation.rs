//! What a query's answer should be read with: warnings and infos, each at its place in the text.
//!
//! The texts are Prometheus' (`util/annotations/annotations.go`), one function each, by what they
//! are about. Prefix and position are added where the answer is made.

use model::Day;

use crate::ast::Span;
use crate::lex::quote::quote;

mod downsampling;
pub mod histogram;
mod intermittent;
pub mod monotonicity;
pub mod operator;
pub mod parameter;
pub mod range;
mod render;
mod set;

pub use downsampling::Downsampling;
pub use render::{render, render_some};
pub use set::AnnotationSet;

/// How much it matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// The answer lacks something or may be wrong.
    Warning,
    /// The answer is right if the question was.
    Info,
}

/// One annotation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Annotation {
    /// How much it matters.
    pub level: Level,
    /// What is said, without prefix and position; Prometheus' text
    /// (`util/annotations/annotations.go`).
    pub text: String,
    /// The part of the query that it is about.
    pub span: Option<Span>,
    /// Set if it reports that values are approximate because of downsampling.
    pub downsampling: Option<Downsampling>,
}

impl Annotation {
    /// An annotation without a position, which appears once for the whole query.
    #[must_use]
    pub fn new(level: Level, text: impl Into<String>) -> Self {
        Self { level, text: text.into(), span: None, downsampling: None }
    }

    /// A warning about `span`.
    #[must_use]
    pub fn warning(span: Span, text: impl Into<String>) -> Self {
        Self { span: Some(span), ..Self::new(Level::Warning, text) }
    }

    /// An info about `span`.
    #[must_use]
    pub fn info(span: Span, text: impl Into<String>) -> Self {
        Self { span: Some(span), ..Self::new(Level::Info, text) }
    }

    /// An info about downsampled data at `span`. [`Downsampling::decode`] must understand its `text`.
    #[must_use]
    pub fn downsampled(span: Span, text: String, until: Day, is_thinned: bool) -> Self {
        Self { downsampling: Some(Downsampling { until, is_thinned }), ..Self::info(span, text) }
    }

    /// If it reports that stored samples were taken from rollups: the last day of these.
    #[must_use]
    pub fn thinned_until(&self) -> Option<Day> {
        self.downsampling.filter(|it| it.is_thinned).map(|it| it.until)
    }
}

/// ` for metric name "…"`, if there is a name.
fn for_metric(metric: &str) -> String {
    if metric.is_empty() { String::new() } else { format!(" for metric name {}", quote(metric)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_prometheus() {
        let span = Span::default();
        for (annotation, level, text) in [
            (
                range::mixed_types(span, "a\"b"),
                Level::Warning,
                "encountered a mix of histograms and floats for metric name \"a\\\"b\"",
            ),
            (
                histogram::bad_bucket_label(span, "", "x"),
                Level::Warning,
                "bucket label \"le\" is missing or has a malformed value of \"x\"",
            ),
            (
                histogram::quantile_is_nan(span, "m"),
                Level::Info,
                "input to histogram_quantile has NaN observations, result is NaN for metric name \
                 \"m\"",
            ),
            (
                parameter::bad_quantile(span, 1e6),
                Level::Warning,
                "quantile value should be between 0 and 1, got 1e+06",
            ),
            (
                parameter::bad_ratio(span, -1.1, -1.0),
                Level::Warning,
                "ratio value should be between -1 and 1, got -1.1, capping to -1",
            ),
            (
                operator::incompatible_types(span, "float", "-", "histogram"),
                Level::Info,
                "incompatible sample types encountered for binary operator \"-\": float - histogram",
            ),
        ] {
            assert_eq!((annotation.level, annotation.text.as_str()), (level, text));
        }
    }
}
