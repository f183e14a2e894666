//! What is said about operators and aggregations.

use super::{Annotation, Level};
use crate::ast::Span;

/// An operator has no result for two kinds of values, each `float` or `histogram`.
#[must_use]
pub fn incompatible_types(span: Span, left: &str, op: &str, right: &str) -> Annotation {
    let text = "incompatible sample types encountered for binary operator";
    Annotation::info(span, format!("{text} \"{op}\": {left} {op} {right}"))
}

/// An operator has no result for two histograms, one of which has custom buckets.
#[must_use]
pub fn incompatible_layouts(span: Span, op: &str) -> Annotation {
    let text = "incompatible bucket layout encountered for binary operator";
    Annotation::warning(span, format!("{text} {op}"))
}

/// An aggregation of numbers passed over a histogram.
#[must_use]
pub fn ignored_histogram(span: Span, aggregation: &str) -> Annotation {
    Annotation::info(span, format!("ignored histogram in {aggregation} aggregation"))
}

/// A group has numbers and histograms.
#[must_use]
pub fn mixed_group(span: Span) -> Annotation {
    let text = "encountered a mix of histograms and floats for aggregation";
    Annotation::warning(span, text)
}

/// An operator that needs unique series has chosen among [downsampled](crate::downsampled) ones. Prometheus has no such text.
#[must_use]
pub fn overlapping_series() -> Annotation {
    let text = "several series match where only one is allowed; downsampled data does not show whether they \
                existed at the same time, so the one that appeared last was used";
    Annotation::new(Level::Warning, text)
}
