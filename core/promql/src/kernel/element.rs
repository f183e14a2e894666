//! Binary operators where an operand may be a native histogram (`promql/engine.go`:
//! `vectorElemBinop`).
//!
//! | operands              | operators                  | result                              |
//! |-----------------------|----------------------------|-------------------------------------|
//! | number, number        | all but `</` `>/`          | [`super::scalar`]                   |
//! | number, histogram     | `*`                        | the histogram, scaled               |
//! | histogram, number     | `*` `/` `</` `>/`          | the histogram, scaled or trimmed    |
//! | histogram, histogram  | `+` `-` `==` `!=`          | their sum, or the left one if kept  |
//!
//! All else has no result and an annotation. Rows without histograms take the loops over numbers.

use std::sync::Arc;

use model::Histogram;
use model::histogram::{Keep, ResetHint};

use super::scalar::{combine_row_scalar, combine_rows, combine_scalar_row};
use crate::annotation::Annotation;
use crate::annotation::histogram::{Operation, conflicting_resets, reconciled};
use crate::annotation::operator::{incompatible_layouts, incompatible_types};
use crate::ast::{BinaryOp, Span};
use crate::fragment::ScalarOperand;
use crate::row::{Cell, Row, RowMut, RowRef, Value, clear_outside};
use crate::tile::is_absent;

/// Why an operator has no result, or one to be careful with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperatorAnnotation {
    /// No operator for two numbers.
    Numbers,
    /// No operator for a number and a histogram.
    NumberHistogram,
    /// No operator for a histogram and a number.
    HistogramNumber,
    /// No operator for two histograms.
    Histograms,
    /// One histogram has custom buckets, the other has not.
    Layout,
    /// One histogram was marked as reset and the other as not reset.
    Collision,
    /// Custom buckets differed: only the bounds of both are left.
    Reconciled,
}

const OPERATOR_ANNOTATIONS: [OperatorAnnotation; 7] = [
    OperatorAnnotation::Numbers,
    OperatorAnnotation::NumberHistogram,
    OperatorAnnotation::HistogramNumber,
    OperatorAnnotation::Histograms,
    OperatorAnnotation::Layout,
    OperatorAnnotation::Collision,
    OperatorAnnotation::Reconciled,
];

/// The annotations about one operator. Of those at a step Prometheus makes only the last one, in the
/// order of the series.
#[derive(Debug, Clone, Default)]
pub struct OperatorAnnotations {
    series: u32,
    step: usize,
    /// Of each step the last annotation and whose it is; shorter when the rest has none.
    last: Vec<Option<(u32, OperatorAnnotation)>>,
}

/// A series with a scalar.
#[derive(Debug, Clone, Copy)]
pub struct WithScalar<'a> {
    /// The operator.
    pub op: BinaryOp,
    /// Whether a comparison yields 0 and 1.
    pub is_bool: bool,
    /// Whether the series stands on the left.
    pub series_on_left: bool,
    /// The other operand.
    pub scalar: &'a ScalarOperand,
}

impl WithScalar<'_> {
    /// `row op scalar` or `scalar op row`, into `row`. A comparison that is not `bool` keeps the
    /// row's value where it holds.
    pub fn apply(self, mut row: RowMut<'_>, annotations: &mut OperatorAnnotations) {
        let Self { op, is_bool, series_on_left, scalar } = self;
        if is_trim(op) {
            annotate_numbers(row.cells, |_| true, annotations);
        }
        let mut results: Vec<(usize, Value)> = vec![];
        for at in row.histograms.iter() {
            let step = at.step as usize;
            let (series, scalar) = (Cell::Histogram(&at.value), Cell::Number(scalar.at(step)));
            annotations.step = step;
            let (left, right) = if series_on_left { (series, scalar) } else { (scalar, series) };
            if let Some(result) = compute(op, is_bool, left, right, annotations) {
                results.push((step, result));
            }
        }
        if series_on_left {
            combine_row_scalar(op, is_bool, row.cells, scalar);
        } else {
            combine_scalar_row(op, is_bool, scalar, row.cells);
        }
        if !row.histograms.is_empty() {
            write(&mut row, results);
        }
    }
}

impl OperatorAnnotations {
    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Says which series the next annotations are about.
    pub const fn set_series(&mut self, series: u32) {
        self.series = series;
    }

    fn add(&mut self, annotation: OperatorAnnotation) {
        if self.last.len() <= self.step {
            self.last.resize(self.step + 1, None);
        }
        let last = &mut self.last[self.step];
        if last.is_none_or(|(series, _)| series <= self.series) {
            *last = Some((self.series, annotation));
        }
    }

    /// The annotations as they are shown for operator `op`, whose expression stands at `span`.
    pub fn shown(&self, op: BinaryOp, span: Span) -> impl Iterator<Item = Annotation> {
        let is_made = |annotation: &OperatorAnnotation| {
            self.last.iter().flatten().any(|(_, it)| it == annotation)
        };
        let made: Vec<OperatorAnnotation> =
            OPERATOR_ANNOTATIONS.into_iter().filter(is_made).collect();
        made.into_iter().map(move |annotation| annotation.shown(op, span))
    }
}

impl OperatorAnnotation {
    fn shown(self, op: BinaryOp, span: Span) -> Annotation {
        let sign = op.as_str();
        let operation =
            if op == BinaryOp::Sub { Operation::Subtraction } else { Operation::Addition };
        match self {
            Self::Numbers => incompatible_types(span, "float", sign, "float"),
            Self::NumberHistogram => incompatible_types(span, "float", sign, "histogram"),
            Self::HistogramNumber => incompatible_types(span, "histogram", sign, "float"),
            Self::Histograms => incompatible_types(span, "histogram", sign, "histogram"),
            Self::Layout => incompatible_layouts(span, sign),
            Self::Collision => conflicting_resets(span, operation),
            Self::Reconciled => reconciled(span, operation),
        }
    }
}

/// Whether `op` has a result for two values; a missing one has none.
#[must_use]
pub fn is_defined(op: BinaryOp, left: Cell<'_>, right: Cell<'_>) -> bool {
    match (left, right) {
        (Cell::Absent, _) | (_, Cell::Absent) => false,
        (Cell::Number(_), Cell::Number(_)) => !is_trim(op),
        (Cell::Number(_), Cell::Histogram(_)) => op == BinaryOp::Mul,
        (Cell::Histogram(_), Cell::Number(_)) => {
            matches!(op, BinaryOp::Mul | BinaryOp::Div) || is_trim(op)
        }
        (Cell::Histogram(left), Cell::Histogram(right)) => match op {
            BinaryOp::Eql | BinaryOp::Neq => true,
            BinaryOp::Add | BinaryOp::Sub => left.is_custom() == right.is_custom(),
            _ => false,
        },
    }
}

/// `left op right`, step by step, into `left`; absent where either is or the operator has no
/// result. A comparison that is not `bool` keeps the left value where it holds.
pub fn combine(
    op: BinaryOp,
    is_bool: bool,
    left: &mut Row,
    right: RowRef<'_>,
    annotations: &mut OperatorAnnotations,
) {
    if is_trim(op) {
        annotate_numbers(&left.cells, |step| !is_absent(right.cell(step)), annotations);
    }
    if left.histograms.is_empty() && right.histograms.is_empty() {
        combine_rows(op, is_bool, clear_outside(&mut left.cells, right.steps()), right.cells);
        return;
    }
    let mut results: Vec<(usize, Value)> = vec![];
    for step in histogram_steps(left, right) {
        annotations.step = step;
        if let Some(result) = compute(op, is_bool, left.at(step), right.at(step), annotations) {
            results.push((step, result));
        }
    }
    // Where a histogram takes part the cells of one side are absent, and so are the results.
    combine_rows(op, is_bool, clear_outside(&mut left.cells, right.steps()), right.cells);
    write(&mut left.as_mut(), results);
}

/// The histogram times `factor`, as the unary minus has it: its buckets stay as they are.
#[must_use]
pub fn scaled(histogram: &Histogram, factor: f64) -> Arc<Histogram> {
    let mut product = histogram.clone();
    product.mul(factor);
    Arc::new(product)
}

/// The steps at which either row has a histogram, ascending.
fn histogram_steps(left: &Row, right: RowRef<'_>) -> Vec<usize> {
    let steps = left.histograms.iter().chain(right.histograms).map(|at| at.step as usize);
    let mut steps: Vec<usize> = steps.collect();
    steps.sort_unstable();
    steps.dedup();
    steps
}

/// Gives a row results, which ascend; its cells at their steps are absent.
fn write(row: &mut RowMut<'_>, results: Vec<(usize, Value)>) {
    row.histograms.clear();
    for (step, result) in results {
        match result {
            Value::Number(number) => row.cells[step] = number,
            Value::Histogram(histogram) => row.push_histogram(step, histogram),
        }
    }
}

/// Two values of which at least one is a histogram; `None` when a comparison does not hold or there
/// is no result.
fn compute(
    op: BinaryOp,
    is_bool: bool,
    left: Cell<'_>,
    right: Cell<'_>,
    annotations: &mut OperatorAnnotations,
) -> Option<Value> {
    let histogram = |value: Histogram| Some(Value::Histogram(Arc::new(value)));
    match (left, right) {
        (Cell::Number(number), Cell::Histogram(of)) => match op {
            BinaryOp::Mul => histogram(compacted(of, |product| product.mul(number))),
            _ => refuse(annotations, OperatorAnnotation::NumberHistogram),
        },
        (Cell::Histogram(of), Cell::Number(number)) => match op {
            BinaryOp::Mul => histogram(compacted(of, |product| product.mul(number))),
            BinaryOp::Div => histogram(compacted(of, |quotient| quotient.div(number))),
            BinaryOp::TrimUpper | BinaryOp::TrimLower => {
                let keep = if op == BinaryOp::TrimUpper { Keep::Below } else { Keep::Above };
                let mut rest = Histogram::clone(of);
                rest.trim(number, keep);
                histogram(rest)
            }
            _ => refuse(annotations, OperatorAnnotation::HistogramNumber),
        },
        (Cell::Histogram(left), Cell::Histogram(right)) => match op {
            BinaryOp::Eql | BinaryOp::Neq => {
                let is_kept = left.same_bits(right) == (op == BinaryOp::Eql);
                if is_bool {
                    return Some(Value::Number(f64::from(u8::from(is_kept))));
                }
                is_kept.then(|| Value::Histogram(Arc::clone(left)))
            }
            BinaryOp::Add | BinaryOp::Sub => add(op, left, right, annotations).and_then(histogram),
            _ => refuse(annotations, OperatorAnnotation::Histograms),
        },
        _ => None,
    }
}

/// The sum or difference. Where the reset hints contradict each other there is none.
fn add(
    op: BinaryOp,
    left: &Histogram,
    right: &Histogram,
    annotations: &mut OperatorAnnotations,
) -> Option<Histogram> {
    let mut result = left.clone();
    let combined = if op == BinaryOp::Sub { result.sub(right) } else { result.add(right) };
    let Ok(combined) = combined else {
        annotations.add(OperatorAnnotation::Layout);
        return None;
    };
    if combined.hints_collide {
        annotations.add(OperatorAnnotation::Collision);
        return None;
    }
    if combined.bounds_reconciled {
        annotations.add(OperatorAnnotation::Reconciled);
    }
    if op == BinaryOp::Sub {
        result.hint = ResetHint::Gauge;
    }
    result.compact(0);
    Some(result)
}

fn compacted(histogram: &Histogram, change: impl Fn(&mut Histogram)) -> Histogram {
    let mut changed = histogram.clone();
    change(&mut changed);
    changed.compact(0);
    changed
}

fn refuse(annotations: &mut OperatorAnnotations, annotation: OperatorAnnotation) -> Option<Value> {
    annotations.add(annotation);
    None
}

const fn is_trim(op: BinaryOp) -> bool {
    matches!(op, BinaryOp::TrimUpper | BinaryOp::TrimLower)
}

/// Trims are no operators on numbers.
fn annotate_numbers(
    cells: &[f64],
    is_met: impl Fn(usize) -> bool,
    annotations: &mut OperatorAnnotations,
) {
    for (step, cell) in cells.iter().enumerate() {
        if !is_absent(*cell) && is_met(step) {
            annotations.step = step;
            annotations.add(OperatorAnnotation::Numbers);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn literal(text: &str) -> Arc<Histogram> {
        Arc::new(text.parse().unwrap())
    }

    /// A number, a histogram, a histogram and nothing.
    fn mixed(texts: [&str; 2]) -> Row {
        let mut row = Row::absent(4);
        row.cells[0] = 6.0;
        row.push_histogram(1, literal(texts[0]));
        row.push_histogram(2, literal(texts[1]));
        row
    }

    fn shown(row: &Row) -> Vec<String> {
        let show = |step| match row.at(step) {
            Cell::Absent => "-".to_owned(),
            Cell::Number(number) => number.to_string(),
            Cell::Histogram(histogram) => histogram.to_literal(),
        };
        (0..row.steps()).map(show).collect()
    }

    fn texts(annotations: &OperatorAnnotations, op: BinaryOp) -> Vec<String> {
        annotations.shown(op, Span::default()).map(|it| it.text).collect()
    }

    const SMALL: &str = "{{schema:0 sum:1 count:1 buckets:[1]}}";
    const LARGE: &str = "{{schema:0 sum:4 count:4 buckets:[1 3]}}";

    #[test]
    fn histograms_add_up_beside_numbers() {
        let (mut left, mut annotations) = (mixed([SMALL, LARGE]), OperatorAnnotations::default());
        combine(BinaryOp::Add, false, &mut left, mixed([LARGE, SMALL]).as_ref(), &mut annotations);
        let sum = "{{schema:0 count:5 sum:5 buckets:[2 3]}}";
        assert_eq!(shown(&left), ["12".to_owned(), norm(sum), norm(sum), "-".to_owned()]);
        assert!(annotations.is_empty());
    }

    fn norm(text: &str) -> String {
        literal(text).to_literal()
    }

    #[test]
    fn what_does_not_go_together_is_annotated() {
        let (mut left, mut annotations) = (mixed([SMALL, LARGE]), OperatorAnnotations::default());
        let mut right = Row::absent(4);
        right.cells[1] = 2.0;
        right.push_histogram(0, literal(SMALL));
        right.push_histogram(2, literal(LARGE));
        combine(BinaryOp::Gtr, false, &mut left, right.as_ref(), &mut annotations);
        assert_eq!(shown(&left), ["-"; 4]);
        let text = "incompatible sample types encountered for binary operator \">\": ";
        let kinds = ["float > histogram", "histogram > float", "histogram > histogram"];
        assert_eq!(texts(&annotations, BinaryOp::Gtr), kinds.map(|kind| format!("{text}{kind}")));
    }

    #[test]
    fn equal_histograms_are_kept_or_counted() {
        let (mut left, mut annotations) = (mixed([SMALL, LARGE]), OperatorAnnotations::default());
        combine(BinaryOp::Eql, false, &mut left, mixed([LARGE, LARGE]).as_ref(), &mut annotations);
        assert_eq!(shown(&left), ["6".to_owned(), "-".to_owned(), norm(LARGE), "-".to_owned()]);
        let mut left = mixed([SMALL, LARGE]);
        combine(BinaryOp::Neq, true, &mut left, mixed([LARGE, LARGE]).as_ref(), &mut annotations);
        assert_eq!(shown(&left), ["0", "1", "0", "-"]);
        assert!(annotations.is_empty());
    }

    #[test]
    fn scalars_scale_and_trim() {
        let (mut row, mut annotations) = (mixed([SMALL, LARGE]), OperatorAnnotations::default());
        let scalar = ScalarOperand::Constant(2.0);
        let two =
            |op, series_on_left| WithScalar { op, is_bool: false, series_on_left, scalar: &scalar };
        two(BinaryOp::Mul, false).apply(row.as_mut(), &mut annotations);
        assert_eq!(shown(&row)[1], norm("{{schema:0 sum:2 count:2 buckets:[2]}}"));
        assert!(annotations.is_empty());
        two(BinaryOp::Div, false).apply(row.as_mut(), &mut annotations);
        assert_eq!(shown(&row)[1], "-");
        let mut row = mixed([SMALL, LARGE]);
        two(BinaryOp::TrimUpper, true).apply(row.as_mut(), &mut annotations);
        assert_eq!((shown(&row)[0].as_str(), shown(&row)[1].as_str()), ("-", norm(SMALL).as_str()));
        assert_eq!(texts(&annotations, BinaryOp::TrimUpper).len(), 2);
    }

    #[test]
    fn only_the_last_annotation_at_a_step_is_made() {
        let mut annotations = OperatorAnnotations::default();
        for (series, text) in [(2, LARGE), (1, "")] {
            annotations.set_series(series);
            let (mut left, mut right) = (Row::absent(4), mixed([LARGE, LARGE]));
            match text {
                "" => left.cells[1] = 1.0,
                text => left.push_histogram(1, literal(text)),
            }
            right.cells[0] = 0.0;
            combine(BinaryOp::Div, false, &mut left, right.as_ref(), &mut annotations);
        }
        let text = "incompatible sample types encountered for binary operator \"/\": ";
        assert_eq!(texts(&annotations, BinaryOp::Div), [format!("{text}histogram / histogram")]);
    }

    #[test]
    fn contradicting_resets_and_mixed_layouts_have_no_sum() {
        let reset = "{{schema:0 sum:1 count:1 buckets:[1] counter_reset_hint:reset}}";
        let not_reset = "{{schema:0 sum:1 count:1 buckets:[1] counter_reset_hint:not_reset}}";
        let custom = "{{schema:-53 sum:1 count:1 custom_values:[5] buckets:[1]}}";
        let (mut left, mut annotations) = (mixed([reset, SMALL]), OperatorAnnotations::default());
        combine(
            BinaryOp::Sub,
            false,
            &mut left,
            mixed([not_reset, custom]).as_ref(),
            &mut annotations,
        );
        assert_eq!(shown(&left), ["0", "-", "-", "-"]);
        assert_eq!(
            texts(&annotations, BinaryOp::Sub),
            [
                "incompatible bucket layout encountered for binary operator -",
                "conflicting counter resets during histogram subtraction"
            ]
        );
    }
}
