//! The series of the Thanos campaign. A value depends only on the minute, so replicas agree, and every run has the same shapes.

use std::ops::Range;

use model::chunk::prometheus::{EncodedChunk, encode_series};
use model::histogram::Side;
use model::{Histogram, Labels};
use testkit::clock::now_ms;

pub(super) const MINUTE_MS: i64 = 60_000;
pub(super) const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;

/// The minutes between two restarts of the target. It is a prime, so resets move through the windows.
const UPTIME_MINUTES: i64 = 4_441;

/// A Prometheus server.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scraper {
    pub(super) cluster: &'static str,
    pub(super) replica: &'static str,
    /// When it scrapes in each minute. No sample is on the edge of a range, which Prometheus 2 includes.
    offset_ms: i64,
    /// Whether it is down from 00:10 to 02:50 on the day of the outage.
    has_outage: bool,
}

/// An HA pair, whose preferred replica has an outage, and a third server.
pub(super) const SCRAPERS: [Scraper; 3] = [
    Scraper { cluster: "eu", replica: "a", offset_ms: 7_000, has_outage: true },
    Scraper { cluster: "eu", replica: "b", offset_ms: 37_000, has_outage: false },
    Scraper { cluster: "us", replica: "a", offset_ms: 19_000, has_outage: false },
];

/// The times of a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct History {
    /// The start of yesterday.
    pub(super) bucket_end_ms: i64,
    /// The start of this hour.
    pub(super) end_ms: i64,
}

impl History {
    pub(super) fn until_now() -> Self {
        let now_ms = now_ms();
        Self { bucket_end_ms: (now_ms / DAY_MS - 1) * DAY_MS, end_ms: now_ms / HOUR_MS * HOUR_MS }
    }

    /// The midnight that is `days` before the end of the bucket.
    pub(super) const fn day(self, days: i64) -> i64 {
        self.bucket_end_ms - days * DAY_MS
    }

    /// The start of the day of the outage. `peak` is 100 at 00:30 of that day, and otherwise 1.
    pub(super) const fn outage_day(self) -> i64 {
        self.day(40)
    }

    /// The start of the day on which `start_time` changes.
    pub(super) const fn restart_day(self) -> i64 {
        self.day(35)
    }

    /// What a server has stored, without external labels.
    pub(super) fn scraped(
        self,
        scraper: Scraper,
        range: Range<i64>,
    ) -> Vec<(Labels, Vec<EncodedChunk>)> {
        self.series(scraper, range, "")
    }

    /// What each cluster would have with one server that never fails.
    pub(super) fn complete(self, range: Range<i64>) -> Vec<(Labels, Vec<EncodedChunk>)> {
        let first = SCRAPERS.into_iter().filter(|it| it.replica == "a");
        let series = first.flat_map(|it| {
            self.series(Scraper { has_outage: false, ..it }, range.clone(), it.cluster)
        });
        series.collect()
    }

    fn series(
        self,
        scraper: Scraper,
        range: Range<i64>,
        cluster: &str,
    ) -> Vec<(Labels, Vec<EncodedChunk>)> {
        let (outage, restart) = (self.outage_day() / MINUTE_MS, self.restart_day() / MINUTE_MS);
        let is_up = |minute: &i64| !scraper.has_outage || !(10..170).contains(&(minute - outage));
        let minutes = (range.start / MINUTE_MS..range.end / MINUTE_MS).filter(is_up);
        let times: Vec<i64> = minutes.map(|it| it * MINUTE_MS + scraper.offset_ms).collect();
        let labels = |name: &str| Labels::from_pairs([("__name__", name), ("cluster", cluster)]);
        let floats = |name: &str, value: &dyn Fn(i64) -> i64| {
            let values: Vec<_> = times.iter().map(|t| value(t / MINUTE_MS) as f64).collect();
            (labels(name), encode_series(&times, &values, &[]))
        };
        let histograms: Vec<_> = times.iter().map(|t| (*t, latency(t / MINUTE_MS))).collect();
        vec![
            floats("alive", &|_| 1),
            floats("crashing_total", &|minute| 60 * (minute % 22 + 1)),
            floats("free_bytes", &|minute| 1_000_000_000_000 - 6_000 * minute),
            (labels("latency"), encode_series(&[], &[], &histograms)),
            floats("peak", &|minute| if minute == outage + 30 { 100 } else { 1 }),
            floats("requests_total", &|minute| 600 * (minute % UPTIME_MINUTES + 1)),
            floats("spiky", &|minute| if minute % 60 == 30 { 100 } else { 1 }),
            floats("start_time", &|minute| if minute < restart + 750 { 1_000 } else { 2_000 }),
        ]
    }
}

fn latency(minute: i64) -> Histogram {
    let uptime = (minute % UPTIME_MINUTES + 1) as f64;
    let positive = Side::consecutive(0, vec![uptime, 2.0 * uptime, 3.0 * uptime]);
    Histogram { count: 6.0 * uptime, sum: 12.0 * uptime, positive, ..Histogram::default() }
}
