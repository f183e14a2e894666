//! Two years of the series that [`promql_oracle::dashboards`] maps queries to.
//!
//! Counters follow the time of day and the day of the week, with noise and resets. Gauges fall, like free disk space.
//! Instance `b` starts later, misses scrapes, and has outages in each tier.

use std::f64::consts::TAU;
use std::ops::Range;

use model::sample::stale_nan;

use crate::backfill::Backfill;
use crate::identity::mix;
use crate::snappy::put_varint;
use crate::template::put_field;
use crate::year::load::{DAY_MS, HOUR_MS};

/// A rate over a minute needs two samples.
pub(super) const SCRAPE_MS: i64 = 30_000;
/// No sample lies where a window starts: Prometheus 2 counts such a sample, and Prometheus 3 does not.
const SCRAPE_OFFSET_MS: i64 = 7_123;
/// Two years, and the longest range of a panel before them.
const DAYS: i64 = 762;
/// Each day costs a merge. So by default, only the first [`SENT_DAYS`] of each period have samples, except for the newest days.
const PERIOD_DAYS: i64 = 32;
const SENT_DAYS: i64 = 3;
const NEWEST_DAYS: i64 = 92;

/// Scrapes between two resets of a counter: about ten days.
const RESET_EVERY: i64 = 30_011;
/// Instance `b` misses one in so many scrapes.
const MISSED_ONE_IN: u64 = 2_000;
/// When it is down, in hours before the last sample.
const OUTAGES: [Range<i64>; 6] =
    [14_619..i64::MAX, 10_757..10_806, 4_634..4_641, 1_802..1_809, 962..965, 101..102];
/// Outages start and end inside rollups.
const OUTAGE_OFFSET_MS: i64 = 700_000;

#[derive(Debug)]
struct SimulatedSeries {
    labels: [(&'static str, &'static str); 2],
    /// The mean increase between two scrapes; `None` for a gauge.
    increase: Option<f64>,
    total: f64,
    was_up: bool,
}

/// Sends all samples before `end_ms` to the server at `url`, one day in each request.
pub(super) fn send(url: &str, end_ms: i64, every_day: bool) -> anyhow::Result<()> {
    let mut all = [
        ("requests_total", ("instance", "a"), Some(3_000.0)),
        ("requests_total", ("instance", "b"), Some(9_000.0)),
        ("duration_bucket", ("le", "0.5"), Some(2_250.0)),
        ("duration_bucket", ("le", "5"), Some(2_900.0)),
        ("duration_bucket", ("le", "+Inf"), Some(3_000.0)),
        ("free_bytes", ("instance", "a"), None),
        ("free_bytes", ("instance", "b"), None),
    ]
    .map(|(name, label, increase)| SimulatedSeries {
        labels: [("__name__", name), label],
        increase,
        total: 0.0,
        was_up: false,
    });
    let (mut backfill, last_day) = (Backfill::open(url)?, (end_ms - 1) / DAY_MS);
    let is_sent = |age: &i64| every_day || *age < NEWEST_DAYS || age % PERIOD_DAYS < SENT_DAYS;
    for day in (0..=DAYS).rev().filter(is_sent).map(|age| last_day - age) {
        let scrapes = day * DAY_MS / SCRAPE_MS..end_ms.min((day + 1) * DAY_MS) / SCRAPE_MS;
        let mut request = Vec::new();
        for series in &mut all {
            series.encode(scrapes.clone(), end_ms, &mut request);
        }
        backfill.deliver(&snap::raw::Encoder::new().compress_vec(&request)?)?;
    }
    Ok(())
}

impl SimulatedSeries {
    /// Appends the samples of `scrapes` to a `prometheus.WriteRequest`, if there are any.
    fn encode(&mut self, scrapes: Range<i64>, end_ms: i64, request: &mut Vec<u8>) {
        let (mut series, mut field) = (Vec::new(), Vec::new());
        for (name, value) in self.labels {
            field.clear();
            put_field(&mut field, 1, name.as_bytes());
            put_field(&mut field, 2, value.as_bytes());
            put_field(&mut series, 1, &field);
        }
        let labels_bytes = series.len();
        for scrape in scrapes {
            let Some(value) = self.scrape(scrape, end_ms) else { continue };
            field.clear();
            field.push(0x09);
            field.extend_from_slice(&value.to_le_bytes());
            field.push(0x10);
            put_varint(&mut field, (scrape * SCRAPE_MS + SCRAPE_OFFSET_MS).unsigned_abs());
            put_field(&mut series, 2, &field);
        }
        if series.len() > labels_bytes {
            put_field(request, 1, &series);
        }
    }

    /// The sample of a scrape, counted from 1970. The first failed one gives a stale marker.
    fn scrape(&mut self, scrape: i64, end_ms: i64) -> Option<f64> {
        let (age_ms, random) = (end_ms - scrape * SCRAPE_MS, mix(scrape.unsigned_abs()));
        let noise = (random >> 54) as f64 / 1_024.0;
        self.total = match self.increase {
            Some(increase) => {
                let days = (scrape * SCRAPE_MS) as f64 / DAY_MS as f64;
                let load =
                    (1.0 + 0.5 * (TAU * days).sin()) * (1.0 + 0.2 * (TAU * days / 7.0).sin());
                let before = if scrape % RESET_EVERY == 0 { 0.0 } else { self.total };
                before + (increase * load * (0.9 + 0.2 * noise)).round()
            }
            None => 1e10 + (age_ms / SCRAPE_MS * 1_000) as f64 + (500.0 * noise).round(),
        };
        let is_down = self.labels[1] == ("instance", "b")
            && (random.is_multiple_of(MISSED_ONE_IN)
                || OUTAGES
                    .iter()
                    .any(|hours| hours.contains(&((age_ms + OUTAGE_OFFSET_MS) / HOUR_MS))));
        let was_up = std::mem::replace(&mut self.was_up, !is_down);
        if is_down { was_up.then(stale_nan) } else { Some(self.total) }
    }
}
