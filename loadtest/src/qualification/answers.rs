//! Compares aggregations, label values and series with the results that follow from the acknowledged samples.
//!
//! Windows are aligned to their width, so that those of archived days are read from the tier of that resolution.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context, ensure};
use serde::Deserialize;
use serde_json::Value;
use testkit::query::{LabelMap, MatrixSeries, NO_CACHE, QueryClient, milliseconds, seconds};

use super::samples::Samples;
use crate::fleet::{Fleet, Shape};
use crate::identity::{Lane, value_bits};

/// The order of additions changes the last digits of a sum.
const TOLERANCE: f64 = 1e-9;
const FUNCTIONS: [&str; 3] = ["count_over_time", "sum_over_time", "increase"];

#[derive(Debug, Deserialize)]
pub(super) struct Matrix {
    pub(super) result: Vec<MatrixSeries>,
    #[serde(default)]
    stats: Value,
}

/// Checks the sums of [`FUNCTIONS`] over all windows up to `end_ms`, on each node. No earlier sample may be in flight.
///
/// Returns the tiers of the archive that the queries have read.
pub(super) fn check_aggregations(
    samples: &Samples,
    urls: &[String],
    width_ms: i64,
    end_ms: i64,
) -> anyhow::Result<BTreeSet<String>> {
    let mut tiers = BTreeSet::new();
    let windows = samples.cadence.start_ms / width_ms + 1..end_ms / width_ms + 1;
    if windows.is_empty() {
        return Ok(tiers);
    }
    let expected: BTreeMap<i64, [f64; 3]> = windows
        .clone()
        .map(|window| window * width_ms)
        .map(|at_ms| (at_ms, expected_sums(samples, &(at_ms - width_ms..at_ms))))
        .collect();
    let [start, end, step] = [windows.start, windows.end - 1, 1].map(|it| seconds(it * width_ms));
    // Only the count of histograms is a float.
    let functions = if samples.fleet.shape == Shape::Histograms { 1 } else { FUNCTIONS.len() };
    for (at, function) in FUNCTIONS[..functions].iter().enumerate() {
        let query = format!("sum({function}({}[{width_ms}ms]))", selector(&samples.fleet));
        let params = [
            ("query", &*query),
            ("start", &start),
            ("end", &end),
            ("step", &step),
            ("stats", "true"),
            NO_CACHE,
        ];
        for url in urls {
            let found: Matrix =
                QueryClient::new(url).data("/api/v1/query_range", &params).context(url.clone())?;
            let reads = found.stats["archive"].as_array().into_iter().flatten();
            tiers.extend(reads.filter_map(|read| read["resolution"].as_str()).map(str::to_owned));
            let points = found.result.iter().flat_map(|series| &series.values);
            let points: BTreeMap<_, _> =
                points.map(|(at, text)| (milliseconds(*at), text)).collect();
            for (at_ms, sums) in &expected {
                let value: f64 = points.get(at_ms).map_or(Ok(0.0), |text| text.parse())?;
                let is_equal = (value - sums[at]).abs() <= sums[at] * TOLERANCE;
                ensure!(is_equal, "{url}: {query} is {value} at {at_ms}, not {}", sums[at]);
            }
        }
    }
    Ok(tiers)
}

/// Checks that a node lists all hosts and series that have samples up to `end_ms`, once each.
pub(super) fn check_labels(samples: &Samples, url: &str, end_ms: i64) -> anyhow::Result<()> {
    let hosts = samples.hosts(end_ms);
    let client = QueryClient::new(url);
    let selector = selector(&samples.fleet);
    let [start, end] = [samples.cadence.start_ms, end_ms].map(seconds);
    let params = [("match[]", &*selector), ("start", &start), ("end", &end)];
    let instances: Vec<String> = client.data("/api/v1/label/instance/values", &params)?;
    let listed: Vec<LabelMap> = client.data("/api/v1/series", &params)?;
    let distinct: BTreeSet<_> = listed.iter().collect();
    ensure!(distinct.len() == listed.len(), "{url} lists series of {selector} twice");
    for (host, _) in hosts {
        ensure!(
            instances.contains(&Fleet::instance(host)),
            "{url} omits host {host} of {selector}"
        );
        for series in selected(samples, host) {
            let labels = samples.fleet.labels(series).into_iter();
            let labels: LabelMap = labels.map(|(name, value)| (name.to_owned(), value)).collect();
            ensure!(distinct.contains(&labels), "{url} omits {labels:?}");
        }
    }
    Ok(())
}

/// Selects the fleet's first metric: the CPU counters, or the native histograms.
fn selector(fleet: &Fleet) -> String {
    format!("{}{{run={:?}}}", fleet.labels(0)[0].1, fleet.run)
}

fn selected(samples: &Samples, host: u32) -> impl Iterator<Item = u32> {
    samples
        .series_of(host)
        .take_while(|series| samples.fleet.lane(*series) == samples.fleet.lane(0))
}

/// The sum of each of [`FUNCTIONS`] over the CPU counters in one window.
fn expected_sums(samples: &Samples, window_ms: &Range<i64>) -> [f64; 3] {
    let mut sums = [0.0; 3];
    for (host, ticks) in samples.hosts(window_ms.end) {
        let ticks = ticks.start.max(samples.ticks_until(window_ms.start))..ticks.end;
        for series in selected(samples, host) {
            let value = |tick| f64::from_bits(value_bits(Lane::Centiseconds, series, tick));
            let points: Vec<_> =
                ticks.clone().map(|tick| (samples.cadence.at(tick), value(tick))).collect();
            sums[0] += points.len() as f64;
            sums[1] += points.iter().map(|(_, value)| value).sum::<f64>();
            sums[2] += increase(&points, window_ms);
        }
    }
    sums
}

/// PromQL's `increase` of a counter that rises with each sample, or 0 if it has no result.
fn increase(points: &[(i64, f64)], window_ms: &Range<i64>) -> f64 {
    let [(first_ms, first), .., (last_ms, last)] = *points else { return 0.0 };
    let span_ms = (last_ms - first_ms) as f64;
    let step_ms = span_ms / (points.len() - 1) as f64;
    let slope = (last - first) / span_ms;
    let [before_ms, after_ms] = [first_ms - window_ms.start, window_ms.end - last_ms]
        .map(|gap_ms| if (gap_ms as f64) < 1.1 * step_ms { gap_ms as f64 } else { step_ms / 2.0 });
    slope * (before_ms.min(first / slope) + span_ms + after_ms)
}
