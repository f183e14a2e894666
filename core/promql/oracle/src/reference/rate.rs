//! `rate`, `increase` and `delta`: a line through the first and the last sample of a window, drawn on to the edges of
//! the window. `irate` and `idelta` look at the last two samples only.
//!
//! ```text
//!   window  │    ·               ·──●──·  │      ● samples
//!           │·──●──────●──────●──         │      · how far the line goes: to an edge that is near, else by half
//!                                                  a distance of samples, and for a counter not below 0
//! ```
//!
//! A counter that falls began anew, at 0. What it has counted is the sum of what each of its runs has.

use std::sync::Arc;

use super::annotations::{mixed_schemas, mixed_types, not_a_counter, not_a_gauge, reconciled};
use super::vector::{FloatPoint, HistogramPoint, Window, seconds};
use super::windowed::WindowCall;
use super::{extended, operator};
use crate::engine::SampleValue;
use crate::histogram::{CounterResetHint, FloatHistogram};
use crate::sums::sum;

/// Which of the three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RateKind {
    Rate,
    Increase,
    Delta,
}

/// When a sample was taken, and since when it counts.
#[derive(Debug, Clone, Copy)]
pub(super) struct SampleTime {
    pub(super) t: i64,
    pub(super) start_ms: i64,
}

impl SampleTime {
    const fn has_start(self) -> bool {
        self.start_ms != 0 && self.start_ms < self.t
    }

    /// Whether a counter began anew between two samples, by its start timestamps: behind the first one, or with it
    /// if that has a start of its own. Then both are deltas.
    pub(super) const fn is_restart_after(self, before: Self) -> bool {
        let is_behind = self.start_ms > before.t;
        let is_delta = self.start_ms == before.t && before.has_start();
        self.has_start() && (is_behind || is_delta)
    }

    /// Whether a sample counts what the one before it has counted, but from another start.
    const fn overlaps(self, before: Self) -> bool {
        self.start_ms != 0 && self.start_ms < before.t && self.start_ms != before.start_ms
    }
}

/// `rate`, `increase`, `delta`.
pub(super) fn extrapolated(applied: &WindowCall<'_>, kind: RateKind) -> Option<SampleValue> {
    let window = applied.window;
    let is_counter = kind != RateKind::Delta;
    if !window.floats.is_empty() && !window.histograms.is_empty() {
        applied.warn(mixed_types(window.name()));
        return None;
    }
    if window.extension.is_some() {
        return extended::rate(applied, kind);
    }
    let times = window.times();
    if is_counter && times.windows(2).any(|pair| pair[1].overlaps(pair[0])) {
        let name = window.name();
        applied.warn(format!(
            "sample has start time that overlaps with previous sample timestamp for metric {name:?}"
        ));
    }
    let first = *times.first()?;
    let starts_inside = is_counter && first.has_start() && first.start_ms > window.start_ms;
    if times.len() < 2 && !starts_inside {
        return None;
    }
    let per_second = if kind == RateKind::Rate { window.seconds() } else { 1.0 };
    let line = |first_value, rise| Line { window, times: &times, starts_inside, first_value, rise };
    if window.histograms.is_empty() {
        let first_value = window.floats[0].v;
        // Prometheus subtracts the first value and adds it again, which is NaN unless it is finite.
        let began_at = if starts_inside { 0.0 * first_value.abs() } else { first_value };
        let rise = rise_of_floats(&window.floats, is_counter, began_at);
        let line = line(first_value, if is_counter { rise } else { f64::NAN });
        return Some(SampleValue::Float(rise / line.known() * line.drawn() / per_second));
    }
    let rise = rise_of_histograms(applied, is_counter, starts_inside)?;
    let first_value = window.histograms[0].h.count;
    let line = line(first_value, if is_counter { rise.count } else { f64::NAN });
    let factor = line.drawn() / line.known() / per_second;
    Some(operator::scaled(&rise, applied.evaluator.rounding.moved(factor, factor)).into())
}

/// A line through the first and the last sample.
struct Line<'a> {
    window: &'a Window,
    times: &'a [SampleTime],
    /// Whether the counter is known to have begun inside the window.
    starts_inside: bool,
    first_value: f64,
    /// By how much a counter has grown; NaN for a gauge, which may be below 0.
    rise: f64,
}

impl Line<'_> {
    fn first_ms(&self) -> i64 {
        if self.starts_inside { self.times[0].start_ms } else { self.times[0].t }
    }

    fn last_ms(&self) -> i64 {
        self.times[self.times.len() - 1].t
    }

    /// The seconds between the samples.
    fn known(&self) -> f64 {
        seconds(self.last_ms() - self.first_ms())
    }

    /// The seconds for which the line is drawn.
    fn drawn(&self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "windows are short")]
        let gaps = (self.times.len() - 1).max(1) as f64;
        let gap = seconds(self.last_ms() - self.times[0].t) / gaps;
        let on_to = |edge: f64| if edge < gap * 1.1 { edge } else { gap / 2.0 };
        let end = on_to(seconds(self.window.end_ms - self.last_ms()));
        let mut start = on_to(seconds(self.first_ms() - self.window.start_ms));
        if self.rise > 0.0 && self.first_value >= 0.0 {
            // So long ago, at this pace, it was 0.
            start = start.min(self.first_value / (self.rise / self.known()));
        }
        self.known() + end + if self.starts_inside { 0.0 } else { start }
    }
}

/// The last value, and those before each reset, less the one that the first run began at.
pub(super) fn rise_of_floats(floats: &[FloatPoint], is_counter: bool, began_at: f64) -> f64 {
    let is_run = |before: &FloatPoint, now: &FloatPoint| {
        !is_counter || !(now.v < before.v || now.time().is_restart_after(before.time()))
    };
    let runs = floats.chunk_by(is_run);
    sum(runs.filter_map(|run| run.last()).map(|point| point.v).chain([-began_at]))
}

/// The same of histograms.
#[expect(
    clippy::fn_params_excessive_bools,
    reason = "they say what the window is like, and no more"
)]
fn rise_of_histograms(
    applied: &WindowCall<'_>,
    is_counter: bool,
    starts_inside: bool,
) -> Option<FloatHistogram> {
    let points = &applied.window.histograms;
    let (first, last) = (&points[0], &points[points.len() - 1]);
    if points.len() == 1 {
        return Some(FloatHistogram::clone(&first.h));
    }
    let is_run =
        |before: &HistogramPoint, now: &HistogramPoint| !is_counter || !resets(before, now);
    let runs: Vec<&[HistogramPoint]> = points.chunk_by(is_run).collect();
    // Of a run of one sample there is nothing to subtract, and its buckets do not matter.
    let began_at = match runs[..] {
        [[_], [second, ..], ..] => FloatHistogram {
            schema: second.h.schema,
            custom_values: second.h.custom_values.clone(),
            ..FloatHistogram::default()
        },
        _ => FloatHistogram::clone(&first.h),
    };
    check(applied, is_counter, &began_at)?;
    let inner = points[1..points.len() - 1].iter().filter(|_| is_counter);
    let schemas = inner.map(|point| point.h.schema).chain([began_at.schema, last.h.schema]);
    let mut rise = FloatHistogram::clone(&last.h);
    rise.reduce(schemas.min()?);
    subtract(applied, &mut rise, &began_at)?;
    for (i, run) in runs.iter().enumerate().take(runs.len() - 1) {
        let ended_at = if i == 0 && run.len() == 1 { &began_at } else { &run.last()?.h };
        add(applied, &mut rise, ended_at)?;
    }
    rise.counter_reset_hint = CounterResetHint::Gauge;
    rise.compact();
    if starts_inside {
        add(applied, &mut rise, &first.h)?;
    }
    Some(rise)
}

fn resets(before: &HistogramPoint, now: &HistogramPoint) -> bool {
    now.time().is_restart_after(before.time()) || now.h.detect_reset(&before.h)
}

/// Annotations about gauges that are taken for counters and the other way round; fails where buckets of both kinds meet.
fn check(applied: &WindowCall<'_>, is_counter: bool, began_at: &FloatHistogram) -> Option<()> {
    let (points, name) = (&applied.window.histograms, applied.window.name());
    let (first, last) = (&points[0].h, &points[points.len() - 1].h);
    let inner = if is_counter { &points[1..points.len() - 1] } else { &points[..0] };
    let is_gauge = |h: &FloatHistogram| h.counter_reset_hint == CounterResetHint::Gauge;
    let is_mixed = |h: &FloatHistogram| h.uses_custom_buckets() != began_at.uses_custom_buckets();
    let is_inner_mixed = inner.iter().any(|point| is_mixed(&point.h));
    // Prometheus forgets what it has noted when a schema in the middle is another.
    if is_counter && (is_mixed(last) || !is_inner_mixed) {
        let looked_at = if is_mixed(last) { &points[..0] } else { inner };
        if is_gauge(first) || is_gauge(last) || looked_at.iter().any(|point| is_gauge(&point.h)) {
            applied.warn(not_a_counter(name));
        }
    }
    if is_mixed(last) || is_inner_mixed {
        applied.warn(mixed_schemas(name));
        return None;
    }
    if !is_counter && (!is_gauge(first) || !is_gauge(last)) {
        applied.warn(not_a_gauge(name));
    }
    Some(())
}

/// Adds, and notes what there is to note; `None` when the two cannot be added.
pub(super) fn add(
    applied: &WindowCall<'_>,
    total: &mut FloatHistogram,
    other: &FloatHistogram,
) -> Option<()> {
    let Ok(reconciliation) = total.add(other) else {
        applied.warn(mixed_schemas(applied.window.name()));
        return None;
    };
    if reconciliation.bounds_reconciled {
        applied.inform(reconciled("addition"));
    }
    Some(())
}

/// As [`add`].
pub(super) fn subtract(
    applied: &WindowCall<'_>,
    total: &mut FloatHistogram,
    other: &FloatHistogram,
) -> Option<()> {
    let Ok(reconciliation) = total.sub(other) else {
        applied.warn(mixed_schemas(applied.window.name()));
        return None;
    };
    if reconciliation.bounds_reconciled {
        applied.inform(reconciled("subtraction"));
    }
    Some(())
}

/// `irate` and `idelta`.
pub(super) fn instant(applied: &WindowCall<'_>, is_rate: bool) -> Option<SampleValue> {
    let window = applied.window;
    let samples = window.samples();
    let [.., (before, old), (now, new)] = samples.as_slice() else { return None };
    let interval = seconds(now.t - before.t);
    match (old, new) {
        (SampleValue::Float(old), SampleValue::Float(new)) => {
            let is_reset = is_rate && (new < old || now.is_restart_after(*before));
            let change = if is_reset { *new } else { new - old };
            Some(SampleValue::Float(if is_rate { change / interval } else { change }))
        }
        (SampleValue::Histogram(old), SampleValue::Histogram(new)) => {
            let is_gauge = |h: &FloatHistogram| h.counter_reset_hint == CounterResetHint::Gauge;
            if is_rate && (is_gauge(old) || is_gauge(new)) {
                applied.warn(not_a_counter(window.name()));
            }
            if !is_rate && (!is_gauge(old) || !is_gauge(new)) {
                applied.warn(not_a_gauge(window.name()));
            }
            let mut change = FloatHistogram::clone(new);
            if !is_rate || !(now.is_restart_after(*before) || new.detect_reset(old)) {
                subtract(applied, &mut change, old)?;
            }
            change.counter_reset_hint = CounterResetHint::Gauge;
            change.compact();
            if is_rate {
                change.div(interval);
            }
            Some(SampleValue::Histogram(Arc::new(change)))
        }
        _ => {
            applied.warn(mixed_types(window.name()));
            None
        }
    }
}
