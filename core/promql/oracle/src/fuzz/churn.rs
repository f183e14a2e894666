//! Heavy churn: the series of another generator are cut into waves of two minutes, with ten minutes from one to the next.
//!
//! Each wave has its own value of the label `wave`. A query has dozens of steps, and a series lives in only a few. The middle
//! wave spans the end of 1 January 1970, where a test can put the boundary of the archive.

use proptest::prelude::{BoxedStrategy, Strategy, any, prop};
use proptest::sample::select;

use super::TimedQuery;
use crate::engine::{Point, SampleValue, Series, stale_marker};

const MINUTE_MS: i64 = 60_000;
const LIFE_MS: i64 = 2 * MINUTE_MS;
/// Longer than a life and the lookback: engines may break a tie between two waves of a series differently.
const PERIOD_MS: i64 = 10 * MINUTE_MS;
const WAVES: i64 = 8;
const START_MS: i64 = 24 * 60 * MINUTE_MS - WAVES / 2 * PERIOD_MS - LIFE_MS / 2;

/// Times of `@`, and replacements that lie within a wave.
const PINNED: [(&str, &str); 3] =
    [("@ 0", "@ 84000"), ("@ 421", "@ 86421"), ("@ 1000.5", "@ 84600.5")];

/// Replacements that make groups short-lived. Without them, the members of a group succeed each other.
const BY_WAVE: [(&str, &str); 4] = [
    ("(job)", "(job, wave)"),
    ("(job, instance)", "(job, instance, wave)"),
    ("(instance, job)", "(instance, job, wave)"),
    ("(namespace, pod", "(wave, namespace, pod"),
];

/// The start and the end of one series in its wave.
#[derive(Debug, Clone, Copy)]
struct Life {
    delay_ms: i64,
    ends_stale: bool,
}

pub(super) fn series(whole: BoxedStrategy<Vec<Series>>) -> BoxedStrategy<Vec<Series>> {
    let life = (select(vec![0_i64, 0, 15_000, 45_000]), 0..4_u8)
        .prop_map(|(delay_ms, end)| Life { delay_ms, ends_stale: end > 0 });
    (whole, prop::collection::vec(life, 101))
        .prop_map(|(whole, lives)| {
            let parts = whole.iter().flat_map(|series| (0..WAVES).map(move |wave| (series, wave)));
            let parts = parts.zip(lives.iter().cycle());
            parts.filter_map(|((series, wave), life)| cut(series, wave, *life)).collect::<Vec<_>>()
        })
        .boxed()
}

fn cut(series: &Series, wave: i64, life: Life) -> Option<Series> {
    let shift_ms = START_MS + wave * (PERIOD_MS - LIFE_MS) + life.delay_ms;
    let shifted = |point: &Point| Point {
        timestamp_ms: point.timestamp_ms + shift_ms,
        value: point.value.clone(),
        start_ms: if point.start_ms == 0 { 0 } else { point.start_ms + shift_ms },
    };
    let points = series.points.iter().filter(|point| point.timestamp_ms / LIFE_MS == wave);
    let mut points: Vec<Point> = points.map(shifted).collect();
    let timestamp_ms = points.last()?.timestamp_ms + 15_000;
    let marker = Point { timestamp_ms, value: SampleValue::Float(stale_marker()), start_ms: 0 };
    points.extend(life.ends_stale.then_some(marker));
    // Labels are not in order of time, so that groups grow at both ends.
    let name = ((wave * 3 + 4) % WAVES).to_string();
    let mut labels = series.labels.clone();
    labels.set("wave", &name);
    Some(Series { labels, points })
}

pub(super) fn query(short: BoxedStrategy<TimedQuery>) -> BoxedStrategy<TimedQuery> {
    let step_ms = select(vec![47_000, MINUTE_MS, MINUTE_MS, 90_000]);
    (short, any::<bool>(), -20..60_i64, 64..96_i64, step_ms)
        .prop_map(|(short, is_by_wave, scrape, steps, step_ms)| {
            let replacements = PINNED.iter().chain(BY_WAVE.iter().filter(|_| is_by_wave));
            let expr = replacements.fold(short.expr, |expr, (from, to)| expr.replace(from, to));
            TimedQuery::with_steps(expr, START_MS + scrape * 15_000, steps, step_ms)
        })
        .boxed()
}
