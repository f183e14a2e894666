//! Counters with scrape offsets, jitter, missed scrapes and resets, and the query over them. Loading writes an hour.

use anyhow::{bail, ensure};
use promql_oracle::promqltest::script::EvalTime;
use promql_oracle::{LabelSet, Point, QueryRange, QueryValue, SampleValue, Series};
use testkit::clock::Stopwatch;
use testkit::query::QueryClient;

use crate::backfill::Backfill;
use crate::global::instance::Instance;
use crate::identity::mix;
use crate::runner::default_end_ms;
use crate::{answer, served, write_request};

const QUERY: &str = "sum by (job) (rate(x[5m]))";
const JOBS: u32 = 10;
pub(super) const SERIES_PER_TARGET: u32 = 100;
pub(super) const INTERVAL_MS: i64 = 15_000;
pub(super) const HOUR_MS: i64 = 3_600_000;
/// The hour, and the window of its first step.
const SCRAPES: i64 = 260;

#[derive(Debug, Clone, Copy)]
pub(super) struct Dataset {
    pub(super) end_ms: i64,
}

/// One run of the query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    pub(super) ms: f64,
    /// The sum of all values of the result.
    pub(super) total: f64,
}

/// The `instance` label of a target.
pub(super) fn instance(target: u32) -> String {
    format!("host-{target}.example.com:9100")
}

impl Dataset {
    pub(super) fn new() -> Self {
        Self { end_ms: default_end_ms() }
    }

    /// Writes the series, which differ for each `seed`. Returns the number of samples.
    pub(super) fn load(self, server: &Instance, series: u32, seed: u32) -> anyhow::Result<usize> {
        let (mut connection, mut samples) = (Backfill::open(server.url())?, 0);
        let ids: Vec<_> = (seed * series..(seed + 1) * series).collect();
        for ids in ids.chunks(500) {
            let series: Vec<_> = ids.iter().map(|id| self.series(*id)).collect();
            samples += series.iter().map(|series| series.points.len()).sum::<usize>();
            connection
                .deliver(&snap::raw::Encoder::new().compress_vec(&write_request::v1(&series))?)?;
        }
        Ok(samples)
    }

    fn series(self, id: u32) -> Series {
        let point = |(timestamp_ms, value)| Point {
            timestamp_ms,
            value: SampleValue::Float(value),
            start_ms: 0,
        };
        let points = self.samples(id, 0, SCRAPES).into_iter().map(point).collect();
        Series { labels: LabelSet::from_pairs(labels(id)), points }
    }

    /// The last `scrapes` of a series. Replicas read the same values, each with its own offset, delays and gaps.
    pub(super) fn samples(self, id: u32, replica: u32, scrapes: i64) -> Vec<(i64, f64)> {
        let target = id / SERIES_PER_TARGET;
        let scraper = target | replica << 24;
        let random = |of: u32, key: i64, bound: i64| {
            mix(mix(of.into()) ^ key.cast_unsigned()).cast_signed().rem_euclid(bound)
        };
        // No sample is on the edge of a window, which Prometheus 2 includes.
        let first_ms =
            self.end_ms - scrapes * INTERVAL_MS + 1 + random(scraper, -1, INTERVAL_MS - 50);
        let (restart, increase_max) = (random(target, -2, 20 * scrapes), 2 << random(!id, -1, 12));
        let (mut value, mut samples) = (random(!id, -2, 10_000_000), Vec::new());
        for scrape in 0..scrapes {
            value = if scrape == restart { 0 } else { value + random(!id, scrape, increase_max) };
            let delay_ms = match random(scraper, scrape, 200) {
                0 => continue,
                draw @ 1..=20 => 2 + draw,
                _ => 0,
            };
            samples.push((first_ms + scrape * INTERVAL_MS + delay_ms, value as f64));
        }
        samples
    }

    /// Runs the query over the hour, in 241 steps.
    pub(super) fn query(self, server: &Instance) -> anyhow::Result<Timing> {
        let range = QueryRange {
            start_ms: self.end_ms - HOUR_MS,
            end_ms: self.end_ms,
            step_ms: INTERVAL_MS,
        };
        let (matrix, ms) = query_range(&server.client, range)?;
        let values =
            matrix.iter().flat_map(|series| &series.points).filter_map(|it| it.value.float());
        Ok(Timing { ms, total: values.sum() })
    }
}

/// The labels of a series.
pub(super) fn labels(id: u32) -> [(&'static str, String); 4] {
    let target = id / SERIES_PER_TARGET;
    [
        ("__name__", "x".to_owned()),
        ("job", format!("service-{}", target % JOBS)),
        ("instance", instance(target)),
        ("handler", format!("/api/v1/resource-{}", id % SERIES_PER_TARGET)),
    ]
}

/// The result of the query, which must have no warning, and the milliseconds that it took.
pub(super) fn query_range(
    client: &QueryClient,
    range: QueryRange,
) -> anyhow::Result<(Vec<Series>, f64)> {
    let watch = Stopwatch::start();
    let (_, body) = served::evaluate(client, QUERY, EvalTime::Range(range))?;
    let ms = watch.seconds() * 1e3;
    let result = answer::read(&body).map_err(anyhow::Error::msg)?;
    // Thanos lists infos among the warnings.
    let mut warnings = result.annotations.iter().filter(|it| it.is_warning);
    ensure!(warnings.all(|it| it.text.starts_with("PromQL info")), "{:?}", result.annotations);
    let QueryValue::Matrix(matrix) = result.value else { bail!("{QUERY} returns no matrix") };
    Ok((matrix, ms))
}

impl Timing {
    /// The milliseconds, if the result is right. Prometheus 2 extrapolates slightly differently after a reset.
    pub(super) fn checked_ms(self, total: f64) -> anyhow::Result<f64> {
        let is_right = total > 0.0 && (self.total / total - 1.0).abs() < 1e-5;
        ensure!(is_right, "the result adds up to {}, expected {total}", self.total);
        Ok(self.ms)
    }
}
