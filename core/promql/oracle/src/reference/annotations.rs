//! Warnings and infos. The same text comes once, with the place where it came up first; only the
//! one about bucket counts that had to be fixed gathers its occurrences
//! (`util/annotations/annotations.go`).

use std::collections::HashSet;

use promql::ast::Span;

use super::calendar::rfc3339;
use crate::engine::ShownAnnotation;
use crate::labels::LabelSet;
use crate::number::{general, general_rounded};

/// What there was to say so far, in order.
#[derive(Debug, Default)]
pub(super) struct Annotations {
    annotations: Vec<Annotation>,
    fixed: HashSet<(Span, FixedCase)>,
}

/// A quantile of a histogram at a time, or at all times if it is always the same. Where windows
/// overlap, a step of a subquery is looked at more than once here, and only once by Prometheus.
pub(super) type FixedCase = (Option<i64>, u64, LabelSet);

#[derive(Debug)]
struct Annotation {
    is_warning: bool,
    text: String,
    span: Span,
    fixed: Option<FixedCounts>,
}

/// Bucket counts that had to be raised for a quantile.
#[derive(Debug, Clone, Copy)]
pub(super) struct FixedCounts {
    pub(super) first_ms: i64,
    pub(super) last_ms: i64,
    pub(super) lowest: f64,
    pub(super) highest: f64,
    pub(super) difference: f64,
    pub(super) samples: usize,
}

impl Annotations {
    pub(super) fn add(&mut self, is_warning: bool, span: Span, text: String) {
        self.push(Annotation { is_warning, text, span, fixed: None });
    }

    pub(super) fn add_fixed(
        &mut self,
        span: Span,
        text: String,
        case: FixedCase,
        fixed: FixedCounts,
    ) {
        if !self.fixed.insert((span, case)) {
            return;
        }
        self.push(Annotation { is_warning: false, text, span, fixed: Some(fixed) });
    }

    fn push(&mut self, added: Annotation) {
        let is_same =
            |it: &&mut Annotation| it.is_warning == added.is_warning && it.text == added.text;
        match self.annotations.iter_mut().find(is_same) {
            None => self.annotations.push(added),
            Some(known) => {
                if let (Some(fixed), Some(more)) = (&mut known.fixed, added.fixed) {
                    fixed.merge(more);
                }
            }
        }
    }

    /// The annotations as the API shows them.
    pub(super) fn render(self, query: &str) -> Vec<ShownAnnotation> {
        let render = |Annotation { is_warning, text, span, fixed }: Annotation| {
            let kind = if is_warning { "warning" } else { "info" };
            let fixed = fixed.map(FixedCounts::text).unwrap_or_default();
            let position = position(query, span.start as usize);
            let text = format!("PromQL {kind}: {text}{fixed} ({position})");
            ShownAnnotation { is_warning, text }
        };
        self.annotations.into_iter().map(render).collect()
    }
}

/// Line and column of a byte, both from 1.
fn position(query: &str, byte: usize) -> String {
    let before = &query[..byte];
    let line_start = before.rfind('\n').map_or(0, |line_break| line_break + 1);
    format!("{}:{}", before.matches('\n').count() + 1, byte - line_start + 1)
}

impl FixedCounts {
    fn merge(&mut self, more: Self) {
        self.first_ms = self.first_ms.min(more.first_ms);
        self.last_ms = self.last_ms.max(more.last_ms);
        self.lowest = self.lowest.min(more.lowest);
        self.highest = self.highest.max(more.highest);
        self.difference = self.difference.max(more.difference);
        self.samples += more.samples;
    }

    fn text(self) -> String {
        format!(
            ", from buckets {} to {}, with a max diff of {}, over {} samples from {} to {}",
            general(self.lowest),
            general(self.highest),
            general_rounded(self.difference, 2),
            self.samples,
            rfc3339(self.first_ms / 1000),
            rfc3339(self.last_ms / 1000),
        )
    }
}

/// ` for metric name "…"`, if there is a name.
pub(super) fn for_metric(name: &str) -> String {
    if name.is_empty() { String::new() } else { format!(" for metric name {name:?}") }
}

pub(super) fn mixed_types(name: &str) -> String {
    format!("encountered a mix of histograms and floats for metric name {name:?}")
}

pub(super) fn mixed_schemas(name: &str) -> String {
    format!(
        "vector contains a mix of histograms with exponential and custom buckets schemas for \
         metric name {name:?}"
    )
}

pub(super) fn ignored_histograms(name: &str) -> String {
    format!(
        "ignored histograms in a range containing both floats and histograms for metric name \
         {name:?}"
    )
}

pub(super) fn not_a_counter(name: &str) -> String {
    format!("this native histogram metric is not a counter: {name:?}")
}

pub(super) fn not_a_gauge(name: &str) -> String {
    format!("this native histogram metric is not a gauge: {name:?}")
}

/// `operation`: `addition`, `subtraction` or `aggregation`.
pub(super) fn reconciled(operation: &str) -> String {
    format!("mismatched custom buckets were reconciled during {operation}")
}

/// As [`reconciled`].
pub(super) fn conflicting_resets(operation: &str) -> String {
    format!("conflicting counter resets during histogram {operation}")
}

pub(super) fn bad_quantile(quantile: f64) -> String {
    format!("quantile value should be between 0 and 1, got {}", general(quantile))
}
