//! A series that starts, pauses and ends at random, once as samples and once as whole rollups.

use model::TimeRange;
use model::rollup::{CutGrid, RolledSeries};
use model::sample::{is_stale, stale_nan};
use proptest::prelude::{Strategy, any, prop_assert, proptest};
use proptest::sample::select;

use crate::fragment::{RangeFunction, ScalarOperand, Window};
use crate::grid::Grid;
use crate::kernel::select::WindowKernel;
use crate::row::Row;
use crate::source::{DownsampledRange, SeriesRollups, SeriesSamples};
use crate::testing::{Ledger, fragment};
use crate::tile::is_absent;

type Samples = Vec<(i64, f64)>;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

/// The empty name stands for an instant selector.
const FUNCTIONS: [&str; 20] = [
    "",
    "rate",
    "increase",
    "delta",
    "irate",
    "idelta",
    "deriv",
    "predict_linear",
    "changes",
    "resets",
    "sum_over_time",
    "avg_over_time",
    "count_over_time",
    "min_over_time",
    "max_over_time",
    "first_over_time",
    "last_over_time",
    "present_over_time",
    "quantile_over_time",
    "stddev_over_time",
];

fn window(function: &str, width_ms: i64) -> Window {
    let Some(function) = RangeFunction::named(function) else {
        return Window::Instant { lookback_ms: width_ms };
    };
    let mut window = Window::range(function, width_ms);
    if let Window::Range { args, .. } = &mut window {
        args.push(ScalarOperand::Constant(0.5));
    }
    window
}

fn values(row: &Row) -> Vec<Option<f64>> {
    row.cells.iter().map(|cell| Some(*cell).filter(|cell| !is_absent(*cell))).collect()
}

fn of_samples(samples: &Samples, window: Window, grid: Grid) -> Vec<Option<f64>> {
    let (t, v): (Vec<i64>, Vec<f64>) = samples.iter().copied().unzip();
    let samples = SeriesSamples { timestamps_ms: &t, values: &v, ..SeriesSamples::default() };
    let mut row = Row::absent(grid.steps);
    let mut kernel = WindowKernel::of_fragment(&fragment(grid, window, vec![]));
    kernel.run_series(samples, row.as_mut(), &Ledger::default()).unwrap();
    values(&row)
}

/// The values when only hourly rollups are left, which are passed on as the querier does.
fn of_hours(samples: &Samples, window: Window, grid: Grid) -> Vec<Option<f64>> {
    let (t, v): (Vec<i64>, Vec<f64>) = samples.iter().copied().unzip();
    let mut hours = RolledSeries::default();
    hours.roll_up(&t, &v, &CutGrid { first_ms: 0, step_ms: HOUR_MS, steps: 100, width_ms: 0 });
    let fragment = fragment(grid, window, vec![]);
    let needs = fragment.rolls_up();
    let is_kept = |(t, _): &&(i64, f64)| {
        needs.is_none_or(|needs| needs.distributions)
            && hours.rollups.iter().any(|of| of.count > 0 && [of.first_ms, of.last_ms].contains(t))
    };
    let (t, v): (Vec<i64>, Vec<f64>) = samples.iter().filter(is_kept).copied().unzip();
    let rollups = SeriesRollups { ends_ms: &hours.ends_ms, rollups: &hours.rollups };
    let all = SeriesSamples { timestamps_ms: &t, values: &v, rollups, ..SeriesSamples::default() };
    let ranges = [DownsampledRange { range: TimeRange::ALL, resolution_ms: HOUR_MS, widens: true }];
    let mut row = Row::absent(grid.steps);
    let mut kernel = WindowKernel::of_fragment(&fragment);
    kernel.run_downsampled(all, (&ranges, needs), row.as_mut(), &Ledger::default()).unwrap();
    values(&row)
}

/// A counter that grows by 2 a second, sampled in `times_ms`.
fn counter(times_ms: std::ops::RangeInclusive<i64>, interval_ms: usize) -> Samples {
    times_ms.step_by(interval_ms).map(|t| (t, 1e6 + t as f64 / 500.0)).collect()
}

fn at(samples: &Samples, function: &str, width_ms: i64, t: i64) -> Option<f64> {
    of_hours(samples, window(function, width_ms), Grid::instant(t))[0]
}

fn is_close(found: Option<f64>, expected: f64) -> bool {
    found.is_some_and(|found| (found - expected).abs() <= 1e-6 * expected.abs())
}

/// One to three runs of samples, from seconds to hours long and apart. Some end with a stale marker.
fn series() -> impl Strategy<Value = Samples> {
    let length = || (0..4 * HOUR_MS, 0..8_u32).prop_map(|(ms, shift)| ms >> shift);
    let runs = proptest::collection::vec((length(), length(), any::<bool>()), 1..4);
    let interval = select(vec![15_000_u32, 60_000, 1_800_000, 3_600_000]);
    (runs, interval).prop_map(|(runs, interval_ms)| {
        let (mut samples, mut t) = (vec![], HOUR_MS);
        for (pause_ms, length_ms, has_marker) in runs {
            samples.extend(counter(t + pause_ms..=t + pause_ms + length_ms, interval_ms as usize));
            t = samples[samples.len() - 1].0 + i64::from(interval_ms);
            samples.extend(has_marker.then(|| (t, stale_nan())));
            t += i64::from(interval_ms);
        }
        samples
    })
}

fn query() -> impl Strategy<Value = (&'static str, i64, Grid)> {
    let width = select(vec![MINUTE_MS, 5 * MINUTE_MS, HOUR_MS, HOUR_MS + 15_000, 5 * HOUR_MS]);
    let grid = (select(vec![0, 7_001]), select(vec![MINUTE_MS, 7 * MINUTE_MS, HOUR_MS]));
    let grid = grid.prop_map(|(start_ms, step_ms)| Grid::range(start_ms, 36 * HOUR_MS, step_ms));
    (select(FUNCTIONS.to_vec()), width, grid)
}

proptest! {
    #[test]
    fn no_point_of_the_samples_is_lost(samples in series(), (function, width_ms, grid) in query()) {
        let raw = of_samples(&samples, window(function, width_ms), grid);
        let widened = of_hours(&samples, window(function, width_ms), grid);
        for (step, (raw, widened)) in raw.iter().zip(&widened).enumerate() {
            prop_assert!(raw.is_none() || widened.is_some(), "at {}", grid.at(step));
        }
    }

    /// Over raw samples, too, a series lasts while the window has its last sample.
    #[test]
    fn no_point_is_added_before_the_first_sample_after_the_last_or_in_an_empty_rollup(
        samples in series(),
        (function, width_ms, grid) in query(),
    ) {
        let live = samples.iter().filter(|(_, value)| !is_stale(*value));
        let times_ms: Vec<i64> = live.map(|(t, _)| *t).collect();
        let has_sample = |after_ms: i64, until_ms: i64| {
            let next = times_ms.partition_point(|t| *t <= after_ms);
            times_ms.get(next).is_some_and(|t| *t <= until_ms)
        };
        let widened = of_hours(&samples, window(function, width_ms), grid);
        for (step, _) in widened.iter().enumerate().filter(|(_, value)| value.is_some()) {
            let t = grid.at(step);
            let hour_ms = t + (-t).rem_euclid(HOUR_MS);
            let is_inside = has_sample(i64::MIN, t)
                && has_sample(t, i64::MAX)
                && has_sample(hour_ms - HOUR_MS, hour_ms);
            prop_assert!(is_inside || has_sample(t - width_ms, t), "at {}", t);
        }
    }

    #[test]
    fn a_steady_counter_has_its_rate_in_every_window(
        interval_ms in select(vec![15_000_usize, 60_000, 1_800_000]),
        first_ms in 1..HOUR_MS,
        width_ms in select(vec![MINUTE_MS, 5 * MINUTE_MS, HOUR_MS, 5 * HOUR_MS + 15_000]),
        step_ms in select(vec![15_000, 7 * MINUTE_MS, HOUR_MS]),
    ) {
        let samples = counter(first_ms..=12 * HOUR_MS, interval_ms);
        let grid = Grid::range(8 * HOUR_MS, 10 * HOUR_MS, step_ms);
        let increase = width_ms as f64 / 500.0;
        for (function, expected) in
            [("rate", 2.0), ("irate", 2.0), ("deriv", 2.0), ("increase", increase), ("delta", increase)]
        {
            for found in of_hours(&samples, window(function, width_ms), grid) {
                prop_assert!(is_close(found, expected), "{}: {:?}", function, found);
            }
        }
    }
}

#[test]
fn a_short_window_has_the_values_of_the_enclosing_rollup() {
    // The second hour has 1, 2, …, 60; the first one ends with 0.
    let value = |minute: i64| if minute > 120 { 500.0 } else { (minute - 60).max(0) as f64 };
    let samples: Samples = (1..=180).map(|minute| (minute * MINUTE_MS, value(minute))).collect();
    for (function, expected) in [
        ("", 1.0),
        ("rate", 1.0 / 60.0),
        ("irate", 1.0 / 60.0),
        ("deriv", 1.0 / 60.0),
        ("increase", 5.0),
        ("idelta", 1.0),
        ("changes", 5.0),
        ("resets", 0.0),
        ("count_over_time", 5.0),
        ("sum_over_time", 152.5),
        ("avg_over_time", 30.5),
        ("quantile_over_time", 30.5),
        ("min_over_time", 1.0),
        ("max_over_time", 60.0),
    ] {
        let found = at(&samples, function, 5 * MINUTE_MS, 97 * MINUTE_MS);
        assert!(is_close(found, expected), "{function}: {found:?}");
    }
}

#[test]
fn a_reset_inside_a_rollup_does_not_lower_its_rate() {
    let samples: Samples = (1..=180).map(|i| (i * MINUTE_MS, ((i - 1) % 90 + 1) as f64)).collect();
    for function in ["rate", "irate"] {
        let found = at(&samples, function, 5 * MINUTE_MS, 67 * MINUTE_MS);
        assert!(is_close(found, 1.0 / 60.0), "{function}: {found:?}");
    }
}

#[test]
fn a_known_outage_stays_visible_and_adds_no_growth() {
    let mut samples = counter(MINUTE_MS..=70 * MINUTE_MS, 60_000);
    let later = counter(71 * MINUTE_MS..=200 * MINUTE_MS, 60_000);
    samples.extend(later.iter().map(|(t, value)| (t + 90 * MINUTE_MS, *value)));
    let has_point = |minute: i64| at(&samples, "", 5 * MINUTE_MS, minute * MINUTE_MS).is_some();
    assert_eq!([74, 76, 119, 160, 161].map(has_point), [true, false, false, false, true]);
    let (window, grid) = (window("increase", 2 * HOUR_MS), Grid::instant(185 * MINUTE_MS));
    let found = of_hours(&samples, window, grid)[0];
    assert!(found.is_some_and(|found| (found - 30.0 * 120.0).abs() < 1.0), "{found:?}");
}

#[test]
fn a_stale_marker_ends_a_series_one_interval_after_its_last_sample() {
    let mut samples = counter(MINUTE_MS..=70 * MINUTE_MS, 60_000);
    samples.push((71 * MINUTE_MS, stale_nan()));
    let has_point = |t| at(&samples, "", 5 * MINUTE_MS, t).is_some();
    assert_eq!([71 * MINUTE_MS - 1, 71 * MINUTE_MS].map(has_point), [true, false]);
}
