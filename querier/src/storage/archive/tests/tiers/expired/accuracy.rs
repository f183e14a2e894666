//! What each range function promises on downsampled data. `docs/promql.md` has the same list.

use promql::kernel::over_time::{max, min, quantile, variance};

use super::samples::{Group, RangeSamples};
use super::shapes::Shape;
use super::*;

/// The accuracy of a function over a range of whole rollups.
#[derive(Debug, Clone, Copy)]
pub(super) enum Accuracy {
    Exact,
    /// The function tells whether a value is within the bound, given that of the raw samples.
    Bounded(fn(&Point<'_>, f64, f64) -> bool),
    Unbounded,
}

pub(super) const ACCURACIES: [(&str, Accuracy); 27] = [
    ("absent_over_time", Accuracy::Exact),
    ("avg_over_time", Accuracy::Exact),
    ("changes", Accuracy::Exact),
    ("count_over_time", Accuracy::Exact),
    ("delta", Accuracy::Exact),
    ("deriv", Accuracy::Bounded(is_slope_close)),
    ("double_exponential_smoothing", Accuracy::Unbounded),
    ("first_over_time", Accuracy::Exact),
    ("idelta", Accuracy::Unbounded),
    ("increase", Accuracy::Exact),
    ("irate", Accuracy::Unbounded),
    ("last_over_time", Accuracy::Exact),
    ("mad_over_time", Accuracy::Bounded(is_mad_close)),
    ("max_over_time", Accuracy::Exact),
    ("min_over_time", Accuracy::Exact),
    ("predict_linear", Accuracy::Bounded(is_prediction_close)),
    ("present_over_time", Accuracy::Exact),
    ("quantile_over_time", Accuracy::Bounded(is_quantile_close)),
    ("rate", Accuracy::Exact),
    ("resets", Accuracy::Exact),
    ("stddev_over_time", Accuracy::Bounded(is_deviation_close)),
    ("stdvar_over_time", Accuracy::Bounded(is_variance_close)),
    ("sum_over_time", Accuracy::Exact),
    ("ts_of_first_over_time", Accuracy::Exact),
    ("ts_of_last_over_time", Accuracy::Exact),
    ("ts_of_max_over_time", Accuracy::Bounded(is_time_close)),
    ("ts_of_min_over_time", Accuracy::Bounded(is_time_close)),
];

/// One step of a query.
pub(super) struct Point<'a> {
    pub(super) query: &'a Query,
    pub(super) samples: RangeSamples,
    /// The value from the remaining tiers.
    pub(super) found: Option<&'a Value>,
    pub(super) raw: Option<&'a Value>,
    /// Whether the answer says that it is approximate.
    pub(super) is_marked: bool,
}

impl Accuracy {
    /// Its name in the manual.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Exact => "Exact",
            Self::Bounded(_) => "Bounded",
            Self::Unbounded => "No bound",
        }
    }
}

impl Point<'_> {
    /// The promise that the value breaks, if any.
    pub(super) fn broken_promise(&self) -> Option<&'static str> {
        let is_equal = match (self.found, self.raw) {
            (Some(found), Some(raw)) => is_close(found, raw),
            (found, raw) => found.is_none() && raw.is_none(),
        };
        if is_equal {
            return None;
        }
        if !self.is_marked {
            return Some("an approximate result says so");
        }
        // `anchored` and `smoothed` also read the samples beside the range.
        if self.samples.is_raw && self.query.modifier.is_empty() {
            return Some("a range of raw samples is exact");
        }
        if !self.samples.is_whole {
            return self.broken_promise_of_cut_range();
        }
        let (_, accuracy) = ACCURACIES.iter().find(|(name, _)| *name == self.query.function)?;
        match (accuracy, number(self.found), number(self.raw)) {
            (Accuracy::Exact, ..) => Some("whole rollups are exact"),
            (Accuracy::Bounded(holds), Some(found), Some(raw)) if holds(self, found, raw) => None,
            (Accuracy::Bounded(_), ..) => Some("whole rollups are within the bound"),
            (Accuracy::Unbounded, ..) => None,
        }
    }

    fn broken_promise_of_cut_range(&self) -> Option<&'static str> {
        let Query { function, shape, is_strict, .. } = *self.query;
        // A range beside the last sample has a value only through `anchored` or `smoothed`.
        let has_samples = !self.samples.inner_values().is_empty() || self.query.modifier.is_empty();
        let raw = number(self.raw)?;
        let Some(found) = number(self.found) else {
            let may_be_lost = is_strict || !has_samples || function == "absent_over_time";
            return (!may_be_lost).then_some("no point is lost");
        };
        let is_long = self.samples.length_ms() >= self.samples.edge_width_ms;
        let is_meter = matches!(shape, Shape::Meter | Shape::FallingMeter);
        match function {
            "max_over_time" | "min_over_time" if is_meter && is_long && !is_strict => {
                let is_close = self.meter_error_max().is_none_or(|it| (found - raw).abs() <= it);
                (!is_close).then_some("a steady meter's extremes are interpolated")
            }
            "max_over_time" | "min_over_time" if !is_strict => {
                let hides = if function == "max_over_time" { found < raw } else { found > raw };
                let is_interpolated = is_long && self.cut_groups().any(Group::is_steady);
                (hides && !is_interpolated).then_some("no peak or outage is hidden")
            }
            "resets" | "increase" if shape.is_counter() => {
                let kept = counted(function, &self.samples.inner_values());
                // The samples beside the rollups may add a reset, or the increase of a few samples.
                let margin = if function == "resets" { 2.0 } else { 400.0 };
                let of_group =
                    |group: &Group| counted(function, &group.values().collect::<Vec<_>>());
                let all = raw + self.cut_groups().map(of_group).sum::<f64>() + margin;
                (!is_between(found, kept, all))
                    .then_some("counters keep the resets of whole rollups")
            }
            _ => None,
        }
    }

    fn cut_groups(&self) -> impl Iterator<Item = &Group> {
        self.samples.groups.iter().filter(|group| !self.samples.contains(group))
    }

    /// The error of each extreme with which their difference is within 10 %. `None` unless all cut rollups are steady.
    fn meter_error_max(&self) -> Option<f64> {
        let all = self.samples.groups.iter().flat_map(|group| &group.samples);
        let range = self.samples.after_ms + 1..=self.samples.until_ms;
        let inside: Vec<f64> = all.filter(|(t, _)| range.contains(t)).map(|it| it.1).collect();
        // An extreme can be off by one sample, which matters where the series starts just before the range ends.
        let is_applicable = inside.len() >= 30 && self.cut_groups().all(Group::is_steady);
        is_applicable.then(|| 0.05 * (max(&inside) - min(&inside)))
    }

    fn span(&self) -> f64 {
        let values = self.samples.values();
        max(&values) - min(&values)
    }

    /// Whether the range has whole days of a daily sine.
    fn is_daily_sine(&self) -> bool {
        self.query.shape == Shape::DailySine && self.samples.widest_ms() == DAY * 1000
    }

    /// The greatest distance of the regression line from the raw one, within the range. `None` without a bound.
    fn line_error_max(&self) -> Option<f64> {
        let times = self.samples.groups.iter().flat_map(|group| &group.samples).map(|it| it.0);
        let sampled_ms = times.clone().max()? - times.min()? + 60_000;
        let length_ms = self.samples.length_ms();
        let widest_ms = self.samples.widest_ms();
        let is_even = self.query.shape.is_evenly_spaced() && sampled_ms >= length_ms;
        match self.query.shape {
            Shape::Line | Shape::LineWithGaps => Some(0.0),
            _ if is_even && length_ms >= 4 * widest_ms => {
                Some(self.span() * widest_ms as f64 / length_ms as f64)
            }
            _ => None,
        }
    }
}

/// A float, or the count of a native histogram.
fn number(value: Option<&Value>) -> Option<f64> {
    let value = value?;
    value.as_str().or_else(|| value["count"].as_str())?.parse().ok()
}

fn is_between(value: f64, low: f64, high: f64) -> bool {
    let tolerance = 1e-9 * low.abs().max(high.abs()).max(1.0);
    (low - tolerance..=high + tolerance).contains(&value)
}

/// `resets`, or `increase` without extrapolation.
fn counted(function: &str, values: &[f64]) -> f64 {
    let of_pair = |pair: &[f64]| match (function, pair[1] < pair[0]) {
        ("resets", is_reset) => f64::from(u8::from(is_reset)),
        (_, true) => pair[1],
        (_, false) => pair[1] - pair[0],
    };
    values.windows(2).map(of_pair).sum()
}

fn is_quantile_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    let phi = point.query.phi;
    if phi == 0.0 || phi == 1.0 {
        return found == raw;
    }
    if point.query.shape == Shape::Distributed {
        return is_between(found, 0.99 * raw, 1.01 * raw);
    }
    let of = |extreme| quantile(phi, &point.samples.each_replaced_by(extreme), &mut vec![]);
    let is_checked = point.is_daily_sine() && (phi == 0.5 || phi == 0.95);
    is_between(found, of(Group::min), of(Group::max))
        && (!is_checked || (found - raw).abs() <= 0.1 * point.span())
}

fn is_variance_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    if point.query.shape == Shape::Distributed {
        return is_between(found, raw, raw);
    }
    let between = variance(&point.samples.each_replaced_by(Group::mean));
    let greatest = |group: &Group| (group.max() - group.mean()) * (group.mean() - group.min());
    let within = point.samples.each_replaced_by(greatest);
    let within = within.iter().sum::<f64>() / within.len() as f64;
    is_between(found, between, between + within)
        && (!point.is_daily_sine() || is_between((found / raw).sqrt(), 0.75, 1.25))
}

fn is_deviation_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    is_variance_close(point, found * found, raw * raw)
}

fn is_mad_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    let error = 2.0 * max(&point.samples.each_replaced_by(|group| group.max() - group.min()));
    is_between(found, raw - error, raw + error)
}

fn is_prediction_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    // The rounding error of a line is relative to its greatest value.
    let error = |error: f64| error + 1e-9 * point.span();
    point.line_error_max().map(error).is_none_or(|it| is_between(found, raw - it, raw + it))
}

/// The line may be too low at one end of the range, and too high at the other.
fn is_slope_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    let error = |error: f64| 2.0 * error / point.query.range as f64;
    point.line_error_max().map(error).is_none_or(|it| is_between(found, raw - it, raw + it))
}

fn is_time_close(point: &Point<'_>, found: f64, raw: f64) -> bool {
    let is_in = |group: &Group, seconds: f64| {
        let [first, last] = [0, group.samples.len() - 1].map(|i| group.samples[i].0 as f64);
        (first - 0.5..=last + 0.5).contains(&(seconds * 1000.0))
    };
    point.samples.groups.iter().any(|group| is_in(group, raw) && is_in(group, found))
}
