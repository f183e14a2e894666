//! Histogram functions that take classic histograms (series with `le`) beside native ones.

use promql::ast::{Expr, Span};

use super::annotations::{FixedCounts, bad_quantile, for_metric};
use super::call::Call;
use super::constant::is_constant;
use super::eval::{Evaluator, Fallible};
use super::labelling::text;
use super::vector::Sample;
use crate::engine::{MetricNameRemoval, SampleValue};
use crate::histogram::FloatHistogram;
use crate::histogram::interval::{Interval, fraction};
use crate::labels::LabelSet;
use crate::number::open_metrics;
use crate::promqltest::compare::within;

/// `histogram_quantile(q, vector)`
pub(super) fn quantile(call: &Call<'_>) -> Fallible<Vec<Sample>> {
    let (q, histograms) = (call.scalar(0)?, Histograms::of(call, 1)?);
    check_quantile(call.evaluator, q, &call.args[0]);
    Ok(histograms.quantiles(call, q, call.args[1].unparen().span, None))
}

/// `histogram_quantiles(vector, label, q…)`
pub(super) fn quantiles(call: &Call<'_>) -> Fallible<Vec<Sample>> {
    let label = text(&call.args[1]);
    let mut quantiles = Vec::new();
    for (i, arg) in call.args.iter().enumerate().skip(2) {
        let q = call.scalar(i)?;
        check_quantile(call.evaluator, q, arg);
        quantiles.push(q);
    }
    let histograms = Histograms::of(call, 0)?;
    let of = |q| histograms.quantiles(call, q, call.args[0].unparen().span, Some(&label));
    Ok(quantiles.into_iter().flat_map(of).collect())
}

/// `histogram_fraction(lower, upper, vector)`
pub(super) fn fractions(call: &Call<'_>) -> Fallible<Vec<Sample>> {
    let (lower, upper) = (call.scalar(0)?, call.scalar(1)?);
    let histograms = Histograms::of(call, 2)?;
    let of = |intervals: &[Interval], total: f64, in_buckets: f64| {
        if total == 0.0 || lower.is_nan() || upper.is_nan() {
            f64::NAN
        } else if lower >= upper {
            0.0
        } else {
            let fraction = fraction(intervals, lower, upper, in_buckets) / total;
            call.evaluator.rounding.moved(fraction, 1.0)
        }
    };
    let mut result = Vec::new();
    for sample in &histograms.native {
        let Some(histogram) = sample.value.histogram() else { continue };
        let mut intervals = histogram.intervals();
        for interval in intervals.iter_mut().filter(|it| it.lower <= 0.0 && it.upper >= 0.0) {
            // Here, Prometheus has also a custom bucket around 0 begin there.
            interval.lower = if histogram.uses_custom_buckets() { 0.0 } else { interval.lower };
        }
        let in_buckets = match histogram.sum.is_nan() {
            true => intervals.iter().map(|interval| interval.count).sum(),
            false => histogram.count,
        };
        let value = of(&intervals, histogram.count, in_buckets);
        if in_buckets < histogram.count && lower < upper {
            let what = "fraction has NaN observations, which are excluded from all fractions";
            annotate_nans(call, what, &sample.labels, call.args[2].unparen().span);
        }
        result.push(Sample { value: SampleValue::Float(value), ..sample.clone() });
    }
    for classic in &histograms.classic {
        let buckets = sorted(&classic.buckets);
        let value = match buckets.last() {
            Some(CumulativeBucket { upper: f64::INFINITY, count }) => {
                of(&intervals(&buckets), *count, *count)
            }
            _ => f64::NAN,
        };
        let value = SampleValue::Float(value);
        result.push(Sample::new(classic.labels.clone(), value, call.scope.at_ms));
    }
    result.iter_mut().for_each(|sample| call.evaluator.drop_name(sample));
    Ok(result)
}

fn check_quantile(evaluator: &Evaluator<'_>, q: f64, arg: &Expr) {
    if !(0.0..=1.0).contains(&q) {
        evaluator.warn(arg.unparen().span, bad_quantile(q));
    }
}

/// Prometheus has removed the name by then, unless it removes names at the end.
fn shown_name(evaluator: &Evaluator<'_>, labels: &LabelSet) -> String {
    for_metric(match evaluator.name_removal {
        MetricNameRemoval::Immediate => "",
        MetricNameRemoval::Delayed => labels.metric_name(),
    })
}

fn annotate_nans(call: &Call<'_>, what: &str, labels: &LabelSet, span: Span) {
    let name = shown_name(call.evaluator, labels);
    call.evaluator.inform(span, format!("input to histogram_{what}{name}"));
}

/// The histograms of a vector.
struct Histograms {
    native: Vec<Sample>,
    classic: Vec<ClassicBuckets>,
}

/// A classic histogram: how many observations are at most so large.
struct ClassicBuckets {
    /// Without `le`.
    labels: LabelSet,
    buckets: Vec<CumulativeBucket>,
}

#[derive(Debug, Clone, Copy)]
struct CumulativeBucket {
    upper: f64,
    count: f64,
}

impl Histograms {
    /// Sorts an argument's samples; a series that is both classic and native counts as neither.
    fn of(call: &Call<'_>, arg: usize) -> Fallible<Self> {
        let span = call.args[arg].unparen().span;
        let (mut native, mut classic) = (Vec::new(), Vec::<ClassicBuckets>::new());
        for sample in call.vector(arg)? {
            let Some(count) = sample.value.float() else {
                native.push(sample);
                continue;
            };
            let le = sample.labels.get("le");
            let Ok(upper) = le.parse() else {
                let name = shown_name(call.evaluator, &sample.labels);
                let text = format!(
                    "bucket label \"le\" is missing or has a malformed value of {le:?}{name}"
                );
                call.evaluator.warn(span, text);
                continue;
            };
            let labels = sample.labels.filtered(|name| name != "le");
            let bucket = CumulativeBucket { upper, count };
            match classic.iter_mut().find(|classic| classic.labels == labels) {
                Some(classic) => classic.buckets.push(bucket),
                None => classic.push(ClassicBuckets { labels, buckets: vec![bucket] }),
            }
        }
        native.retain(|sample: &Sample| {
            let before = classic.len();
            classic.retain(|classic| classic.labels != sample.labels);
            let is_both = classic.len() < before;
            if is_both {
                let name = shown_name(call.evaluator, &sample.labels);
                let what = "vector contains a mix of classic and native histograms";
                call.evaluator.warn(span, format!("{what}{name}"));
            }
            !is_both
        });
        Ok(Self { native, classic })
    }

    fn quantiles(&self, call: &Call<'_>, q: f64, span: Span, label: Option<&str>) -> Vec<Sample> {
        let moved = |value: f64| SampleValue::Float(call.evaluator.rounding.moved(value, value));
        let mut result = Vec::new();
        for sample in &self.native {
            let Some(histogram) = sample.value.histogram() else { continue };
            let (value, effect_of_nans) = quantile_of_native(q, histogram);
            if let Some(effect) = effect_of_nans {
                let what = format!("quantile has NaN observations, result is {effect}");
                annotate_nans(call, &what, &sample.labels, span);
            }
            result.push(Sample { value: moved(value), ..sample.clone() });
        }
        for ClassicBuckets { labels, buckets } in &self.classic {
            let (value, fixed) = quantile_of_classic(q, buckets, call.scope.at_ms);
            if let Some(fixed) = fixed {
                let text = format!(
                    "input to histogram_quantile needed to be fixed for monotonicity (see \
                     https://prometheus.io/docs/prometheus/latest/querying/functions/\
                     #histogram_quantile){}",
                    shown_name(call.evaluator, labels)
                );
                let at_ms = (!call.args.iter().all(is_constant)).then_some(call.scope.at_ms);
                let case = (at_ms, q.to_bits(), labels.clone());
                call.evaluator.annotations.borrow_mut().add_fixed(span, text, case, fixed);
            }
            result.push(Sample::new(labels.clone(), moved(value), call.scope.at_ms));
        }
        for sample in &mut result {
            if let Some(label) = label {
                sample.labels.set(label, &open_metrics(q));
            }
            call.evaluator.drop_name(sample);
        }
        result
    }
}

/// What lies outside of all observations, or at no place among them.
fn out_of_range(q: f64) -> Option<f64> {
    match q {
        q if q.is_nan() => Some(f64::NAN),
        ..0.0 => Some(f64::NEG_INFINITY),
        ..=1.0 => None,
        _ => Some(f64::INFINITY),
    }
}

/// A quantile, and what observations that are NaN do to it. The place of an observation is counted from the nearer end;
/// from below if some are NaN, because those are in no bucket.
fn quantile_of_native(q: f64, histogram: &FloatHistogram) -> (f64, Option<&'static str>) {
    if let Some(value) = out_of_range(q) {
        return (value, None);
    }
    let total = histogram.count;
    if total == 0.0 {
        return (f64::NAN, None);
    }
    if histogram.uses_custom_buckets() && histogram.custom_values.is_empty() {
        // The only bucket has all numbers.
        return (f64::INFINITY * q, None);
    }
    let has_nans = histogram.sum.is_nan();
    let is_from_below = has_nans || q < 0.5;
    let place = total * if is_from_below { q } else { 1.0 - q };
    let mut intervals = histogram.intervals();
    if !is_from_below {
        intervals.reverse();
    }
    // How many observations there are up to the end of each.
    let count_up_to = |i: usize| intervals[..=i].iter().fold(0.0, |total, it| total + it.count);
    let reaches = |i: &usize| intervals[*i].count != 0.0 && count_up_to(*i) >= place;
    let found = (0..intervals.len()).find(reaches).or(intervals.len().checked_sub(1));
    let empty = Interval { lower: 0.0, upper: 0.0, count: 0.0, below: 0.0, is_logarithmic: false };
    let (interval, counted) = found.map_or((empty, 0.0), |i| (intervals[i], count_up_to(i)));
    let is_open = interval.lower.is_infinite() || interval.upper.is_infinite();
    if histogram.uses_custom_buckets() && is_open {
        return (interval.value_at(0.0), None);
    }
    // Rounding may have made more of the buckets than there is.
    let counted = counted.min(total);
    if counted < place {
        return if has_nans { (f64::NAN, Some("NaN")) } else { (interval.upper, None) };
    }
    let beyond = (counted - place) / interval.count;
    let value = interval.value_at(if is_from_below { 1.0 - beyond } else { beyond });
    let in_buckets = intervals.iter().fold(0.0, |total, it| total + it.count);
    (value, (has_nans && in_buckets < total).then_some("skewed higher"))
}

/// Sorted by bound, each bound once.
fn sorted(buckets: &[CumulativeBucket]) -> Vec<CumulativeBucket> {
    let mut buckets = buckets.to_vec();
    buckets.sort_by(|a, b| a.upper.total_cmp(&b.upper));
    let same_bound = |a: &CumulativeBucket, b: &CumulativeBucket| a.upper == b.upper;
    let merged = buckets.chunk_by(same_bound).map(|same| CumulativeBucket {
        upper: same[0].upper,
        count: same.iter().map(|bucket| bucket.count).sum(),
    });
    merged.collect()
}

/// Classic buckets as intervals. The first one begins at 0, unless it ends below that.
fn intervals(buckets: &[CumulativeBucket]) -> Vec<Interval> {
    let is_positive = buckets.first().is_some_and(|first| first.upper > 0.0);
    let mut lower = if is_positive { 0.0 } else { f64::NEG_INFINITY };
    let mut below = 0.0;
    let interval = |bucket: &CumulativeBucket| {
        let CumulativeBucket { upper, count } = *bucket;
        let count = count - below;
        let interval = Interval { lower, upper, count, below, is_logarithmic: false };
        (lower, below) = (upper, bucket.count);
        interval
    };
    buckets.iter().map(interval).collect()
}

/// Raises counts that are lower than those of smaller bounds; differences that are rounding errors
/// vanish silently.
fn make_monotonic(buckets: &mut [CumulativeBucket], at_ms: i64) -> Option<FixedCounts> {
    let mut highest = buckets.first()?.count;
    let mut raised: Vec<(f64, f64)> = Vec::new();
    for bucket in &mut buckets[1..] {
        let is_same = within(highest, bucket.count, 1e-12);
        if !is_same && bucket.count < highest {
            raised.push((bucket.upper, highest - bucket.count));
        }
        if is_same || bucket.count < highest {
            bucket.count = highest;
        }
        highest = bucket.count;
    }
    Some(FixedCounts {
        first_ms: at_ms,
        last_ms: at_ms,
        lowest: raised.first()?.0,
        highest: raised.last()?.0,
        difference: raised.iter().map(|(_, difference)| *difference).fold(0.0, f64::max),
        samples: 1,
    })
}

fn quantile_of_classic(
    q: f64,
    buckets: &[CumulativeBucket],
    at_ms: i64,
) -> (f64, Option<FixedCounts>) {
    if let Some(value) = out_of_range(q) {
        return (value, None);
    }
    let mut buckets = sorted(buckets);
    let is_whole = buckets.last().is_some_and(|last| last.upper == f64::INFINITY);
    if !is_whole {
        return (f64::NAN, None);
    }
    let fixed = make_monotonic(&mut buckets, at_ms);
    let last = buckets.len() - 1;
    let observations = buckets[last].count;
    if last == 0 || observations == 0.0 {
        return (f64::NAN, None);
    }
    let place = q * observations;
    // Go's `sort.Search`, which shows where a count is NaN: it has no bucket below it.
    let (mut found, mut end) = (0, last);
    while found < end {
        let middle = usize::midpoint(found, end);
        if buckets[middle].count >= place {
            end = middle;
        } else {
            found = middle + 1;
        }
    }
    let interval = intervals(&buckets)[found];
    (interval.value_at((place - interval.below) / interval.count), fixed)
}
