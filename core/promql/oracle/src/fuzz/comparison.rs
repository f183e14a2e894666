//! Whether two engines say the same.

use std::sync::Arc;

use super::TimedQuery;
use crate::engine::{Engine, Point, QueryResult, QueryValue, SampleValue, Series, ShownAnnotation};
use crate::histogram::{CounterResetHint, FloatHistogram};
use crate::labels::LabelSet;
use crate::product::is_narrowed;
use crate::promqltest::script::EvalTime;
use crate::promqltest::write::is_ordered;

/// Histograms are added up until one comes that does not fit, or a number; then their sum is forgotten.
const MIX: &str = "a mix of histograms";

/// What an engine made of a query: a result, or why there is none.
pub type EngineAnswer = Result<QueryResult, String>;

/// Nothing, or where what was found differs from what was wanted.
pub type Comparison = fn(&EngineAnswer, &EngineAnswer) -> Result<(), String>;

/// Asks an engine, and returns the [`normalized`] result.
pub fn ask(engine: &mut dyn Engine, TimedQuery { expr, time }: &TimedQuery) -> EngineAnswer {
    let result = match time {
        EvalTime::Instant(at_ms) => engine.instant(expr, *at_ms)?,
        EvalTime::Range(range) => engine.range(expr, *range)?,
    };
    Ok(normalized(expr, result))
}

/// The result of `expr` in a form that can be compared: annotations and series are sorted. Where the query itself puts
/// series in order, only those that it finds equal are.
#[must_use]
pub fn normalized(expr: &str, mut result: QueryResult) -> QueryResult {
    result.annotations = comparable(&result.annotations);
    if let QueryValue::Vector(vector) = &mut result.value {
        let is_equal =
            |(_, a): &(LabelSet, SampleValue), (_, b): &(LabelSet, SampleValue)| is_near(a, b);
        match is_ordered(expr) {
            true => vector.chunk_by_mut(is_equal).for_each(sort),
            false => sort(vector),
        }
    }
    result
}

/// The answer with "unknown" for the hint "no counter reset", which depends on where chunks begin.
pub(super) fn without_chunk_hints(answer: EngineAnswer) -> EngineAnswer {
    let clear = |value: &mut SampleValue| {
        if let SampleValue::Histogram(histogram) = value
            && histogram.counter_reset_hint == CounterResetHint::NotCounterReset
        {
            Arc::make_mut(histogram).counter_reset_hint = CounterResetHint::Unknown;
        }
    };
    let mut result = answer?;
    match &mut result.value {
        QueryValue::Vector(vector) => vector.iter_mut().for_each(|(_, value)| clear(value)),
        QueryValue::Matrix(matrix) => {
            let points = matrix.iter_mut().flat_map(|series| &mut series.points);
            points.for_each(|point| clear(&mut point.value));
        }
        QueryValue::Scalar(_) | QueryValue::String(_) => {}
    }
    Ok(result)
}

/// If the planner narrows `query`, removes from the `complete` answer the annotations that the `narrowed` one lacks: they
/// may be about series that were not read.
pub fn omit_unread_annotations(
    query: &TimedQuery,
    narrowed: &mut EngineAnswer,
    complete: &mut EngineAnswer,
) {
    if let (Ok(narrowed), Ok(complete)) = (narrowed, complete)
        && narrowed.annotations != complete.annotations
        && is_narrowed(&query.expr, query.time)
    {
        // With a mix, the other annotations of aggregations have been left out of `complete`.
        if complete.annotations.iter().any(|it| it.text.contains(MIX)) {
            narrowed.annotations.retain(|it| !it.text.contains("aggregation"));
        }
        complete.annotations.retain(|it| narrowed.annotations.contains(it));
    }
}

fn sort(vector: &mut [(LabelSet, SampleValue)]) {
    vector.sort_by(|(a, _), (b, _)| a.cmp(b));
}

/// The annotations without what depends on the order in which an engine goes through expressions, steps and
/// series. Places are left out: of the same words about two places, the first place stays.
fn comparable(annotations: &[ShownAnnotation]) -> Vec<ShownAnnotation> {
    // Of the pairs of a step that a binary operator cannot combine, only the last is mentioned.
    const OF_PAIRS: [&str; 3] = ["binary operator", "addition", "subtraction"];
    let is_mixed = annotations.iter().any(|it| it.text.contains(MIX));
    let mut kept = Vec::new();
    for ShownAnnotation { is_warning, text } in annotations {
        let is_of_pair = OF_PAIRS.iter().any(|part| text.contains(part));
        if is_mixed && text.contains("aggregation") && !text.contains(MIX) {
            continue;
        }
        let (words, _) = text.rsplit_once(" (").unwrap_or((text, ""));
        // The metric that is named is that of the later series.
        let words = words.split(" schemas for metric name").next().unwrap_or_default();
        // A computed quantile may differ in its last digit.
        let words = words.split(" and 1, got").next().unwrap_or_default();
        let words = if is_of_pair { "a pair cannot be combined as it is" } else { words };
        let is_warning = *is_warning && !is_of_pair;
        kept.push(ShownAnnotation { is_warning, text: words.to_owned() });
    }
    kept.sort();
    kept.dedup();
    kept
}

/// Values, order, failures and annotations: nothing, or where the two differ.
///
/// # Errors
/// With the difference.
pub fn same(ours: &EngineAnswer, theirs: &EngineAnswer) -> Result<(), String> {
    match (ours, theirs) {
        (Ok(ours), Ok(theirs)) => {
            value(&ours.value, &theirs.value)?;
            if has_same_annotations(&ours.annotations, &theirs.annotations) {
                return Ok(());
            }
            Err(format!("annotations {:#?}\nexpected {:#?}", ours.annotations, theirs.annotations))
        }
        (Err(ours), Err(theirs)) if is_same_failure(ours, theirs) => Ok(()),
        (Err(ours), Err(theirs)) => Err(format!("fails with {ours}\nexpected {theirs}")),
        (Err(ours), Ok(theirs)) => Err(format!("fails with {ours}\nexpected {:?}", theirs.value)),
        (Ok(ours), Err(theirs)) => Err(format!("is {:?}\nexpected failure {theirs}", ours.value)),
    }
}

/// The HTTP API shows ten annotations of a kind, and how many it omits.
fn has_same_annotations(ours: &[ShownAnnotation], theirs: &[ShownAnnotation]) -> bool {
    let is_count = |it: &&ShownAnnotation| it.text.contains("annotations omitted");
    match ours.iter().any(|it| is_count(&it)) {
        true => ours.iter().filter(|it| !is_count(it)).all(|it| theirs.contains(it)),
        false => ours == theirs,
    }
}

/// A query with two faults fails with the one that an engine finds first, and names the series that
/// come first; two texts that begin alike are of one fault.
fn is_same_failure(ours: &str, theirs: &str) -> bool {
    let fault = |text: &str| -> String { text.split(' ').take(5).collect() };
    let series = [" for the match group", ": existing"];
    let text = |text: &str| -> String {
        let ends = series.iter().filter_map(|series| text.find(series));
        text[..ends.min().unwrap_or(text.len())].to_owned()
    };
    fault(ours) != fault(theirs) || text(ours) == text(theirs)
}

/// As [`same`], but failures may have any text and annotations do not matter, and ours may find a second
/// match where the other has not looked: Prometheus 3 looks before it drops what compares false, and
/// it takes infinities for the number of series.
///
/// # Errors
/// With the difference.
pub fn same_values(ours: &EngineAnswer, theirs: &EngineAnswer) -> Result<(), String> {
    match (ours, theirs) {
        (Ok(ours), Ok(theirs)) => value(&ours.value, &theirs.value),
        (Err(_), Err(_)) => Ok(()),
        (Ok(_), Err(text)) if text.contains("overflows int64") => Ok(()),
        (Err(text), Ok(_)) if text.starts_with("multiple matches for labels") => Ok(()),
        _ => same(ours, theirs),
    }
}

fn value(ours: &QueryValue, theirs: &QueryValue) -> Result<(), String> {
    match (ours, theirs) {
        (QueryValue::Scalar(a), QueryValue::Scalar(b)) if close(*a, *b) => Ok(()),
        (QueryValue::String(a), QueryValue::String(b)) if a == b => Ok(()),
        (QueryValue::Vector(a), QueryValue::Vector(b)) => vector(a, b),
        (QueryValue::Matrix(a), QueryValue::Matrix(b)) => matrix(a, b),
        (ours, theirs) => Err(format!("{ours:?}\nexpected {theirs:?}")),
    }
}

fn vector(
    ours: &[(LabelSet, SampleValue)],
    theirs: &[(LabelSet, SampleValue)],
) -> Result<(), String> {
    let is_same = |((a, x), (b, y)): (&(LabelSet, SampleValue), &(LabelSet, SampleValue))| {
        a == b && is_near(x, y)
    };
    if ours.len() == theirs.len() && ours.iter().zip(theirs).all(is_same) {
        return Ok(());
    }
    Err(format!("{}\nexpected\n{}", lines(ours), lines(theirs)))
}

fn lines(vector: &[(LabelSet, SampleValue)]) -> String {
    vector.iter().map(|(labels, value)| format!("  {labels} {value:?}\n")).collect()
}

fn matrix(ours: &[Series], theirs: &[Series]) -> Result<(), String> {
    let names = |matrix: &[Series]| matrix.iter().map(|it| it.labels.clone()).collect::<Vec<_>>();
    if names(ours) != names(theirs) {
        return Err(format!("series {:?}\nexpected {:?}", names(ours), names(theirs)));
    }
    for (ours, theirs) in ours.iter().zip(theirs) {
        let point = |(a, b): (&Point, &Point)| {
            a.timestamp_ms == b.timestamp_ms && is_near(&a.value, &b.value)
        };
        if ours.points.len() != theirs.points.len()
            || !ours.points.iter().zip(&theirs.points).all(point)
        {
            let at = ours.points.iter().zip(&theirs.points).position(|pair| !point(pair));
            let pair = at.map(|i| (&ours.points[i], &theirs.points[i]));
            let (n, m) = (ours.points.len(), theirs.points.len());
            return Err(format!(
                "{}: {n} points, expected {m}; first difference {pair:?}",
                ours.labels
            ));
        }
    }
    Ok(())
}

fn is_near(ours: &SampleValue, theirs: &SampleValue) -> bool {
    match (ours, theirs) {
        (SampleValue::Float(a), SampleValue::Float(b)) => close(*a, *b),
        (SampleValue::Histogram(a), SampleValue::Histogram(b)) => histogram(a, b),
        _ => false,
    }
}

fn histogram(ours: &FloatHistogram, theirs: &FloatHistogram) -> bool {
    let buckets = |histogram: &FloatHistogram| {
        let finite = histogram.all_buckets().map(|it| it.count.abs()).filter(|it| it.is_finite());
        let greatest = finite.fold(0.0, f64::max);
        // What is left of a difference of equals is as good as nothing.
        let is_empty = |count: f64| count.abs() <= 1e-12 * greatest;
        let all = histogram.all_buckets().filter(|bucket| !is_empty(bucket.count));
        all.map(|bucket| (bucket.lower, bucket.upper, bucket.count)).collect::<Vec<_>>()
    };
    let (a, b) = (buckets(ours), buckets(theirs));
    ours.schema == theirs.schema
        && ours.counter_reset_hint == theirs.counter_reset_hint
        && ours.custom_values == theirs.custom_values
        && close(ours.count, theirs.count)
        && close(ours.sum, theirs.sum)
        && close(ours.zero_threshold, theirs.zero_threshold)
        && close(ours.zero_count, theirs.zero_count)
        && a.len() == b.len()
        && a.iter().zip(&b).all(|(a, b)| close(a.0, b.0) && close(a.1, b.1) && close(a.2, b.2))
}

/// Equal but for what the order of partial sums may change: a billionth.
fn close(a: f64, b: f64) -> bool {
    if a.to_bits() == b.to_bits() || (a.is_nan() && b.is_nan()) {
        return true;
    }
    (a - b).abs() <= 1e-9 * a.abs().max(b.abs()) || (a - b).abs() < 1e-12
}
