//! Samples and windows in, one sequence of rollups out.

use std::ops::Range;

use model::TenantId;
use model::rollup::RolledSeries;
use promql::fragment::Selector;
use promql::grid::Grid;
use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use super::*;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const ALL: TimeRange = TimeRange::new(0, 6 * HOUR_MS);

/// A counter whose value is its minute. It is scraped in the middle of each.
fn counter(minutes: Range<i64>) -> (Vec<TimestampMs>, Vec<f64>) {
    minutes.map(|minute| (minute * MINUTE_MS + 30_000, minute as f64)).unzip()
}

fn add(windows: &mut Windows<Rollup>, position: usize, minutes: Range<i64>) {
    let ((times, values), mut rolled) = (counter(minutes), RolledSeries::default());
    let width_ms = TIERS[position].resolution_ms().unwrap();
    rolled.add_samples(Rollup::of_samples, &times, &values, width_ms);
    windows.add(position, &mut rolled, TimestampMs::MAX);
}

/// The tiers that are used beside the `raw` minutes, and the rollup of everything.
fn merged(windows: &mut Windows<Rollup>, raw: Range<i64>) -> (Vec<Tier>, Rollup) {
    let (times, values) = counter(raw);
    windows.choose(&times, &values, ALL, TimestampMs::MAX);
    let cuts = CutGrid { first_ms: ALL.end_ms, step_ms: 1, steps: 1, width_ms: ALL.end_ms };
    let rolled = windows.rolled(&times, &values, &cuts, true);
    assert!(rolled.ends_ms.is_sorted_by(|a, b| a < b));
    let mut tiers: Vec<Tier> = windows.spans().map(|(tier, _)| tier).collect();
    tiers.dedup();
    (tiers, rolled.rollups.iter().fold(Rollup::EMPTY, |all, next| all.then(next)))
}

#[test]
fn the_finest_complete_data_is_used_once() {
    for (five_minutes, raw, expected) in [
        (0..0, 0..360, &[][..]),
        (120..360, 240..360, &[Tier::OneHour, Tier::FiveMinutes]),
        // Half of an hour is not enough.
        (0..0, 90..360, &[Tier::OneHour]),
        (30..360, 0..0, &[Tier::OneHour, Tier::FiveMinutes]),
    ] {
        let mut windows = Windows::default();
        add(&mut windows, 1, 0..360);
        add(&mut windows, 0, five_minutes);
        let (tiers, all) = merged(&mut windows, raw);
        assert_eq!(tiers, expected);
        assert_eq!((all.count, all.last - all.first, all.corrections), (360, 359.0, 0.0));
    }
}

#[test]
fn samples_that_were_not_fetched_are_no_gap() {
    let (mut windows, (times, values)) = (Windows::default(), counter(80..95));
    add(&mut windows, 1, 0..360);
    let needs = TimeRange::new(85 * MINUTE_MS, 90 * MINUTE_MS);
    windows.choose(&times, &values, needs, TimestampMs::MAX);
    assert_eq!(windows.spans().count(), 0);
}

#[test]
fn a_range_that_starts_with_an_hour_does_not_use_the_previous_window() {
    let (mut windows, (times, values)) = (Windows::default(), counter(60..120));
    add(&mut windows, 1, 0..360);
    windows.choose(&times, &values, TimeRange::new(HOUR_MS, 2 * HOUR_MS - 1), TimestampMs::MAX);
    assert_eq!(windows.spans().count(), 0);
}

#[test]
fn windows_replace_samples_only_on_request() {
    let (exact, max) = (SourceResolution::default(), RangeFunction::MaxOverTime);
    let hourly = SourceResolution { coarsest: Tier::OneHour, ..exact };
    let fast = SourceResolution { mode: ResolutionMode::Fast, ..exact };
    let raw = SourceResolution { coarsest: Tier::Raw, ..exact };
    let instant = || Window::Instant { lookback_ms: 5 * MINUTE_MS };
    for (window, start_ms, resolution, expected) in [
        (Window::range(max, 6 * HOUR_MS), 0, exact, Tier::Raw),
        (Window::range(max, 6 * HOUR_MS), 0, hourly, Tier::OneHour),
        (Window::range(max, 6 * HOUR_MS), 5 * MINUTE_MS, hourly, Tier::FiveMinutes),
        (Window::range(max, 6 * HOUR_MS), 1, hourly, Tier::Raw),
        (Window::range(max, 6 * HOUR_MS), 0, raw, Tier::Raw),
        (Window::range(max, 5 * MINUTE_MS), 0, hourly, Tier::Raw),
        (Window::range(RangeFunction::Changes, 6 * HOUR_MS), 0, hourly, Tier::Raw),
        (Window::range(RangeFunction::Deriv, 6 * HOUR_MS), 0, fast, Tier::Raw),
        (instant(), 0, hourly, Tier::Raw),
        (instant(), 1, fast, Tier::OneHour),
    ] {
        let grid = Grid { start_ms, step_ms: 6 * HOUR_MS, steps: 1 };
        let fragment = Fragment::new(TenantId::anonymous(), grid, Selector::new(vec![]), window);
        assert_eq!(coarsest_tier(&fragment, resolution), expected, "{fragment}");
    }
}

proptest! {
    #[test]
    fn a_seam_anywhere_keeps_the_increase_and_counts_nothing_twice(
        end in 70..300_i64,
        overlap in 0..60_i64,
        position in 0..2_usize,
    ) {
        let mut windows = Windows::default();
        add(&mut windows, position, 0..end);
        let (_, all) = merged(&mut windows, end - overlap..360);
        prop_assert_eq!((all.last - all.first, all.corrections), (359.0, 0.0));
        prop_assert!((357..=360).contains(&all.count), "{}", all.count);
    }
}
