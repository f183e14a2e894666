//! Selectors and subqueries: which samples an expression sees at a step.

use std::collections::BTreeMap;
use std::sync::Arc;

use promql::ast::{At, DurationExpr, RangeExtension, Span, Subquery, VectorSelector};

use super::eval::{EvalStep, Evaluator, Fallible, HistogramReading, LOOKBACK_MS};
use super::extended;
use super::rate::SampleTime;
use super::vector::{FloatPoint, HistogramPoint, Sample, Window, is_metadata};
use crate::engine::{Point, QueryRange, SampleValue, Series};
use crate::histogram::{CounterResetHint, FloatHistogram};
use crate::labels::{LabelSet, Matchers};

/// The step of a subquery that does not say one.
const DEFAULT_STEP_MS: i64 = 60_000;

/// The time that a selector looks at.
fn reference_ms(
    evaluator: &Evaluator<'_>,
    at: Option<At>,
    offset: Option<&DurationExpr>,
    scope: EvalStep,
) -> Fallible<i64> {
    let at_ms = match at {
        None => scope.at_ms,
        Some(At::Timestamp(ms)) => ms,
        Some(At::Start) => evaluator.query.start_ms,
        Some(At::End) => evaluator.query.end_ms,
    };
    Ok(at_ms - evaluator.offset_ms(offset)?)
}

/// The newest sample of each series that is not older than the lookback. Samples have their own
/// timestamps.
pub(super) fn instant(
    evaluator: &Evaluator<'_>,
    selector: &VectorSelector,
    span: Span,
    scope: EvalStep,
) -> Fallible<Vec<Sample>> {
    let t = reference_ms(evaluator, selector.at, selector.offset.as_ref(), scope)?;
    let stats = StatsReading::new(evaluator, selector, scope, LOOKBACK_MS, 0)?;
    let mut vector = Vec::new();
    for (labels, points) in evaluator.storage.select(&Matchers::new(&selector.matchers)?) {
        let value = match selector.extension {
            Some(RangeExtension::Smoothed) => {
                let extension = selector.extension;
                let window = window(labels, points, t - LOOKBACK_MS, t + LOOKBACK_MS);
                let window = Window { extension, ..window };
                extended::smoothed(evaluator, &window, t, span).map(|value| Point {
                    timestamp_ms: t,
                    value,
                    start_ms: 0,
                })
            }
            _ => match &stats {
                Some(reads) => newest(&reads.stats(points), t).cloned(),
                None => newest(points, t).cloned(),
            },
        };
        if let Some(Point { timestamp_ms, value, start_ms }) = value {
            let sample = Sample::new(labels.clone(), value, timestamp_ms);
            vector.push(Sample { start_ms, ..sample });
        }
    }
    Ok(vector)
}

/// The newest sample at or before `t`.
pub(super) fn newest(points: &[Point], t: i64) -> Option<&Point> {
    let newest = points.iter().rev().find(|point| point.timestamp_ms <= t)?;
    (newest.timestamp_ms > t - LOOKBACK_MS && !newest.value.is_stale()).then_some(newest)
}

/// What is read of each series: at each step the samples after `end − width_ms` up to `end`.
struct StatsReading {
    ends_ms: Vec<i64>,
    width_ms: i64,
}

impl StatsReading {
    /// Windows that begin and end so much before and after the times that the selector looks at; none when
    /// histograms are read with their buckets.
    fn new(
        evaluator: &Evaluator<'_>,
        selector: &VectorSelector,
        scope: EvalStep,
        before_ms: i64,
        after_ms: i64,
    ) -> Fallible<Option<Self>> {
        if scope.reading != HistogramReading::Stats {
            return Ok(None);
        }
        let end_ms = |at_ms| -> Fallible<i64> {
            let scope = EvalStep { at_ms, ..scope };
            Ok(reference_ms(evaluator, selector.at, selector.offset.as_ref(), scope)? + after_ms)
        };
        let ends_ms = scope.steps.times().map(end_ms).collect::<Fallible<_>>()?;
        Ok(Some(Self { ends_ms, width_ms: before_ms + after_ms }))
    }

    /// The samples without the buckets of histograms. What is a reset is said where another histogram was
    /// read before; all steps together read each sample once (`promql/histogram_stats_iterator.go`).
    fn stats(&self, points: &[Point]) -> Vec<Point> {
        let mut last: Option<Arc<FloatHistogram>> = None;
        let start_ms = self.ends_ms.first().map_or(0, |end_ms| end_ms - self.width_ms);
        let mut read = Vec::new();
        for point in points.iter().filter(|point| point.timestamp_ms > start_ms) {
            read.push(match &point.value {
                SampleValue::Histogram(histogram) if !point.value.is_stale() => {
                    let stats = without_buckets(histogram, last.as_deref());
                    last = Some(Arc::clone(histogram));
                    Point { value: stats.into(), ..point.clone() }
                }
                _ => point.clone(),
            });
            if self.is_passed_over(point.timestamp_ms) {
                last = None;
            }
        }
        read
    }

    /// Whether a step goes on behind the sample at `t`, because its window begins later.
    fn is_passed_over(&self, t: i64) -> bool {
        self.ends_ms.windows(2).any(|ends| ends[0] <= t && t < ends[1] - self.width_ms)
    }
}

fn without_buckets(histogram: &FloatHistogram, last: Option<&FloatHistogram>) -> FloatHistogram {
    let hint = match (histogram.counter_reset_hint, last) {
        (CounterResetHint::Unknown, Some(last)) if histogram.detect_reset(last) => {
            CounterResetHint::CounterReset
        }
        (CounterResetHint::Unknown, Some(_)) => CounterResetHint::NotCounterReset,
        (hint, _) => hint,
    };
    let FloatHistogram { count, sum, schema, .. } = *histogram;
    FloatHistogram { counter_reset_hint: hint, count, sum, schema, ..FloatHistogram::default() }
}

/// The samples of each series in a window; series without any are left out.
pub(super) fn windows(
    evaluator: &Evaluator<'_>,
    selector: &VectorSelector,
    range: &DurationExpr,
    scope: EvalStep,
) -> Fallible<Vec<Window>> {
    let end_ms = reference_ms(evaluator, selector.at, selector.offset.as_ref(), scope)?;
    let start_ms = end_ms - evaluator.width_ms(range)?;
    let (before, after) = match selector.extension {
        None => (0, 0),
        Some(RangeExtension::Anchored) => (LOOKBACK_MS, 0),
        Some(RangeExtension::Smoothed) => (LOOKBACK_MS, LOOKBACK_MS),
    };
    let stats = StatsReading::new(evaluator, selector, scope, end_ms - start_ms + before, after)?;
    let series = evaluator.storage.select(&Matchers::new(&selector.matchers)?);
    let windows = series.into_iter().map(|(labels, points)| {
        let (from_ms, to_ms) = (start_ms - before, end_ms + after);
        let window = match &stats {
            Some(reads) => window(labels, &reads.stats(points), from_ms, to_ms),
            None => window(labels, points, from_ms, to_ms),
        };
        Window { start_ms, end_ms, extension: selector.extension, ..window }
    });
    Ok(windows.filter(|window| !window.is_empty()).collect())
}

/// The samples in `(start, end]` without stale markers.
fn window(labels: &LabelSet, points: &[Point], start_ms: i64, end_ms: i64) -> Window {
    let mut window = Window {
        labels: labels.clone(),
        floats: Vec::new(),
        histograms: Vec::new(),
        start_ms,
        end_ms,
        extension: None,
        drops_name: false,
    };
    let inside = |point: &&Point| start_ms < point.timestamp_ms && point.timestamp_ms <= end_ms;
    for point in points.iter().filter(inside).filter(|point| !point.value.is_stale()) {
        let (t, start_ms) = (point.timestamp_ms, point.start_ms);
        match &point.value {
            SampleValue::Float(v) => window.floats.push(FloatPoint { t, v: *v, start_ms }),
            SampleValue::Histogram(h) => {
                window.histograms.push(HistogramPoint { t, h: Arc::clone(h), start_ms });
            }
        }
    }
    window
}

/// Evaluates the inner expression at the multiples of the step within the window.
pub(super) fn subquery(
    evaluator: &Evaluator<'_>,
    subquery: &Subquery,
    scope: EvalStep,
) -> Fallible<Vec<Window>> {
    let width_ms = evaluator.width_ms(&subquery.range)?;
    let step_ms = match &subquery.step {
        Some(step) => evaluator.width_ms(step)?,
        None => DEFAULT_STEP_MS,
    };
    let step_ms = if step_ms == 0 { DEFAULT_STEP_MS } else { step_ms };
    let window_at = |at_ms| -> Fallible<(i64, i64)> {
        let scope = EvalStep { at_ms, ..scope };
        let end_ms = reference_ms(evaluator, subquery.at, subquery.offset.as_ref(), scope)?;
        Ok((end_ms - width_ms, end_ms))
    };
    let steps_within = |start_ms: i64, end_ms: i64| {
        let first_ms = (start_ms.div_euclid(step_ms) + 1) * step_ms;
        QueryRange { start_ms: first_ms, end_ms: end_ms.div_euclid(step_ms) * step_ms, step_ms }
    };
    let (start_ms, end_ms) = window_at(scope.at_ms)?;
    // Prometheus evaluates the inner expression once, for the windows of all steps together.
    let steps = steps_within(window_at(scope.steps.start_ms)?.0, window_at(scope.steps.end_ms)?.1);
    let mut found: BTreeMap<LabelSet, (bool, Vec<Point>)> = BTreeMap::new();
    for at_ms in steps_within(start_ms, end_ms).times() {
        let scope = EvalStep { steps, at_ms, reading: HistogramReading::AlwaysWhole };
        for sample in evaluator.vector_or_scalar(&subquery.inner, scope)? {
            let value = without_hint(sample.value);
            let point = Point { timestamp_ms: at_ms, value, start_ms: 0 };
            found.entry(sample.labels).or_insert((sample.drops_name, Vec::new())).1.push(point);
        }
    }
    let windows = found.iter().map(|(labels, (drops_name, points))| Window {
        drops_name: *drops_name,
        ..window(labels, points, start_ms, end_ms)
    });
    Ok(windows.filter(|window| !window.is_empty()).collect())
}

/// What a subquery's steps left out may hide a reset, or show it twice.
fn without_hint(value: SampleValue) -> SampleValue {
    match value {
        SampleValue::Histogram(histogram)
            if histogram.counter_reset_hint != CounterResetHint::Gauge =>
        {
            let hint = CounterResetHint::Unknown;
            let histogram = FloatHistogram { counter_reset_hint: hint, ..(*histogram).clone() };
            SampleValue::from(histogram)
        }
        value => value,
    }
}

/// A range vector as an answer: the samples of extended windows are moved to the edges.
pub(super) fn into_series(window: Window) -> Series {
    let window = extended::with_edges(window);
    let point = |(time, value): (SampleTime, _)| Point {
        timestamp_ms: time.t,
        value,
        start_ms: time.start_ms,
    };
    let points = window.samples().into_iter().map(point).collect();
    let labels = match window.drops_name {
        true => window.labels.filtered(|name| !is_metadata(name)),
        false => window.labels,
    };
    Series { labels, points }
}
