//! What the [PromQL compliance tester](https://github.com/prometheus/compliance) asks, and an hour of the
//! life of a service like the one that it asks about.
//!
//! The tester tells who speaks Prometheus' language by comparing a server with a Prometheus, query by query.
//! Here engines that must agree are asked the same: `core/promql/oracle/tests/fuzz.rs`, `node/tests/prometheus.rs`.

use crate::engine::{Point, QueryRange, SampleValue, Series, stale_marker};
use crate::labels::LabelSet;
use crate::noise::mix;

/// The queries, and the words that stand for several values in them.
const TEMPLATES: &str = include_str!("compliance/queries.txt");

/// Between two scrapes of an instance.
const SCRAPE_MS: i64 = 5_000;
/// Of each instance: 55 minutes. Prometheus 2.42 takes less than an hour at once.
const SCRAPES: u32 = 660;
/// The scrape before which the last instance was started again; the queries see it.
const RESTART: u32 = 450;
/// Upper bounds of the histograms, and how many of 15 observations they hold. No bucket is empty, so that no
/// quantile jumps where another engine rounds otherwise.
const BUCKETS: [(&str, u32); 6] =
    [("0.1", 2), ("0.25", 5), ("0.5", 9), ("1", 12), ("2.5", 14), ("+Inf", 15)];

/// An hour of three instances of a service.
#[derive(Debug, Clone, Copy)]
pub struct Demo {
    /// A whole multiple of ten seconds, as the steps of subqueries are.
    start_ms: i64,
}

/// One of the instances.
#[derive(Debug, Clone, Copy)]
struct Instance {
    number: u32,
    /// When it was scraped first.
    start_ms: i64,
}

/// All queries of the tester.
#[must_use]
pub fn queries() -> Vec<String> {
    let lines = TEMPLATES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let (words, templates): (Vec<&str>, Vec<&str>) = lines.partition(|line| line.contains(" = "));
    let mut queries: Vec<String> = templates.into_iter().map(str::to_owned).collect();
    for (word, values) in words.into_iter().filter_map(|line| line.split_once(" = ")) {
        let variants = |query: String| -> Vec<String> {
            if !query.contains(word) {
                return vec![query];
            }
            values.split(' ').map(|value| query.replace(word, value)).collect()
        };
        queries = queries.into_iter().flat_map(variants).collect();
    }
    queries
}

impl Demo {
    /// An hour that ends shortly before `end_ms`.
    #[must_use]
    pub fn before(end_ms: i64) -> Self {
        Self { start_ms: end_ms.div_euclid(10_000) * 10_000 - i64::from(SCRAPES) * SCRAPE_MS }
    }

    /// When the queries are asked: for ten minutes, with samples on both sides for all offsets. Neither a
    /// sample nor a step of a subquery lies at the edge of a window, so it does not matter whether windows
    /// are closed or open there.
    #[must_use]
    pub const fn range(self) -> QueryRange {
        let start_ms = self.start_ms + 34 * 60_000 + 1_700;
        QueryRange { start_ms, end_ms: start_ms + 600_000, step_ms: 10_000 }
    }

    /// The series of all instances. Those that are ranked never have equal values.
    #[must_use]
    pub fn series(self) -> Vec<Series> {
        let instance = |number: u32| {
            let start_ms = self.start_ms + 1_200 + i64::from(number) * 1_000;
            Instance { number, start_ms }
        };
        let instances = (0..3).map(instance);
        instances.flat_map(|it| [it.gauges(), it.counters(), it.histograms()].concat()).collect()
    }
}

impl Instance {
    fn gauges(self) -> Vec<Series> {
        let n = self.factor();
        let mut gauges = vec![
            self.series("demo_num_cpus", &[], |_| Some(4.0)),
            self.series("demo_disk_usage_bytes", &[], |scrape| {
                Some(n * 1e10 + f64::from(scrape) * 1e6 + self.noise(0, scrape) * 100.0)
            }),
            // A batch ends every ten minutes.
            self.series("demo_batch_last_success_timestamp_seconds", &[], |scrape| {
                Some((self.at_ms(scrape) / 600_000 * 600) as f64 - n * 10.0)
            }),
            // Two of eight minutes; the first instance does not say when they are over.
            self.series("demo_intermittent_metric", &[], |scrape| match scrape % 96 {
                0..24 => Some(1.0),
                24 if self.number > 0 => Some(stale_marker()),
                _ => None,
            }),
        ];
        for (k, kind) in (1_u32..).zip(["buffers", "cached", "free", "used"]) {
            let used = f64::from(k) * 1e9 + n * 1e8;
            let value = |scrape| Some(used + self.noise(k, scrape) * 4_096.25);
            gauges.push(self.series("demo_memory_usage_bytes", &[("type", kind)], value));
        }
        gauges
    }

    /// Counters that are far from zero, also after a restart: Prometheus 2.42 extends them differently near it.
    fn counters(self) -> Vec<Series> {
        let of_mode = |(k, mode): (u32, &str)| {
            let pace = f64::from(k) * self.factor() / 8.0;
            let value = |scrape: u32| match scrape.checked_sub(RESTART) {
                Some(since) if self.number == 2 => Some(1_000.0 + f64::from(since) * pace),
                _ => Some(20_000.0 + f64::from(scrape) * pace),
            };
            self.series("demo_cpu_usage_seconds_total", &[("mode", mode)], value)
        };
        (1..).zip(["idle", "system", "user"]).map(of_mode).collect()
    }

    fn histograms(self) -> Vec<Series> {
        let mut all = Vec::new();
        for (k, method) in (1_u32..).zip(["GET", "POST"]) {
            // So many of each 15 observations, of which there are more every half minute.
            let counted = |share: f64| {
                let each = share * f64::from(k) * self.factor();
                move |scrape: u32| Some(f64::from(1_000 + scrape / 6) * each)
            };
            let method = ("method", method);
            for (le, share) in BUCKETS {
                let name = "demo_api_request_duration_seconds_bucket";
                all.push(self.series(name, &[method, ("le", le)], counted(f64::from(share))));
            }
            let name = "demo_api_request_duration_seconds_count";
            all.push(self.series(name, &[method], counted(15.0)));
            let name = "demo_api_request_duration_seconds_sum";
            all.push(self.series(name, &[method], counted(6.5)));
        }
        all
    }

    /// A series with a value at each scrape, or none.
    fn series(
        self,
        name: &str,
        more: &[(&str, &str)],
        value: impl Fn(u32) -> Option<f64>,
    ) -> Series {
        let instance = format!("demo.example:{}", 10_000 + self.number);
        let own = [("__name__", name), ("instance", instance.as_str()), ("job", "demo")];
        let labels = LabelSet::from_pairs(own.iter().chain(more).copied());
        let point = |scrape: u32| {
            let value = SampleValue::Float(value(scrape)?);
            Some(Point { timestamp_ms: self.at_ms(scrape), value, start_ms: 0 })
        };
        Series { labels, points: (0..SCRAPES).filter_map(point).collect() }
    }

    fn at_ms(self, scrape: u32) -> i64 {
        self.start_ms + i64::from(scrape) * SCRAPE_MS
    }

    /// What makes its values different from those of the others.
    fn factor(self) -> f64 {
        f64::from(self.number + 1)
    }

    /// From 0 to 999, another one at each scrape of each of its series.
    fn noise(self, series: u32, scrape: u32) -> f64 {
        let seed = (u64::from(series * 3 + self.number) << 32) | u64::from(scrape);
        (mix(seed) % 1_000) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_has_its_values() {
        let queries = queries();
        assert_eq!(queries.len(), 539);
        // No query compares in both directions, so only a word would have both.
        assert_eq!(queries.iter().find(|query| query.contains('<') && query.contains('>')), None);
        let last = "quantile_over_time(1.5, demo_memory_usage_bytes[1h])";
        assert_eq!(queries.iter().filter(|query| *query == last).count(), 1);
    }
}
