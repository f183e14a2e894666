//! What is said about histograms, classic and native.

use super::monotonicity::Monotonicity;
use super::{Annotation, for_metric};
use crate::ast::Span;
use crate::lex::quote::quote;

/// What several histograms became one by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// `+`
    Addition,
    /// `-`
    Subtraction,
    /// Sums and means.
    Aggregation,
}

impl Operation {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Addition => "addition",
            Self::Subtraction => "subtraction",
            Self::Aggregation => "aggregation",
        }
    }
}

/// Custom bounds differed: only those that all have are left.
#[must_use]
pub fn reconciled(span: Span, operation: Operation) -> Annotation {
    let operation = operation.as_str();
    Annotation::info(span, format!("mismatched custom buckets were reconciled during {operation}"))
}

/// One histogram was marked as reset and another one as not reset.
#[must_use]
pub fn conflicting_resets(span: Span, operation: Operation) -> Annotation {
    let operation = operation.as_str();
    Annotation::warning(span, format!("conflicting counter resets during histogram {operation}"))
}

/// The bound of a classic bucket is missing or no number.
#[must_use]
pub fn bad_bucket_label(span: Span, metric: &str, bound: &str) -> Annotation {
    let (bound, metric) = (quote(bound), for_metric(metric));
    let text = "bucket label \"le\" is missing or has a malformed value of";
    Annotation::warning(span, format!("{text} {bound}{metric}"))
}

/// The same series has classic buckets and native histograms.
#[must_use]
pub fn mixed_classic_native(span: Span, metric: &str) -> Annotation {
    let text = "vector contains a mix of classic and native histograms";
    Annotation::warning(span, format!("{text}{}", for_metric(metric)))
}

/// The counts of a classic histogram decreased where they must not.
#[must_use]
pub fn forced_monotonicity(span: Span, metric: &str, monotonicity: &Monotonicity) -> Annotation {
    let text = "input to histogram_quantile needed to be fixed for monotonicity (see \
                https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile)";
    Annotation::info(span, format!("{text}{}, {}", for_metric(metric), monotonicity.text()))
}

/// The quantile lies among observations of NaN.
#[must_use]
pub fn quantile_is_nan(span: Span, metric: &str) -> Annotation {
    let text = "input to histogram_quantile has NaN observations, result is NaN";
    Annotation::info(span, format!("{text}{}", for_metric(metric)))
}

/// Observations of NaN count as the greatest.
#[must_use]
pub fn quantile_is_skewed(span: Span, metric: &str) -> Annotation {
    let text = "input to histogram_quantile has NaN observations, result is skewed higher";
    Annotation::info(span, format!("{text}{}", for_metric(metric)))
}

/// Observations of NaN are in no fraction.
#[must_use]
pub fn fraction_lacks_nan(span: Span, metric: &str) -> Annotation {
    let text =
        "input to histogram_fraction has NaN observations, which are excluded from all fractions";
    Annotation::info(span, format!("{text}{}", for_metric(metric)))
}
