//! Varve and Thanos Query over the same two store gateways, each with one replica of an HA pair.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use model::Labels;
use model::chunk::prometheus::encode_series;
use promql_oracle::{LabelSet, QueryRange};
use serde_json::json;
use tempfile::TempDir;
use testkit::clock::Stopwatch;
use testkit::process;
use testkit::query::QueryClient;

use super::dataset::{Dataset, HOUR_MS, INTERVAL_MS, labels, query_range};
use super::{in_parallel, medians};
use crate::counters::Counters;
use crate::global::instance::Instance;
use crate::global::thanos::components::{Component, Thanos};
use crate::report::Report;

/// Each query takes Thanos many seconds.
const ROUNDS_MAX: u32 = 3;

/// The default of both readers for a query.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The readers prefer different replicas after a gap, so their results are not equal.
const DIFFERENCE_MAX: f64 = 0.01;

/// The programs, and the size of the measurement.
#[derive(Debug, Clone, Copy)]
pub(super) struct ThanosBench<'a> {
    pub(super) varve: &'a Path,
    pub(super) thanos: &'a Path,
    pub(super) scale_percent: u32,
    pub(super) rounds: u32,
}

/// Processes that have answered no query yet.
struct Readers {
    varve: Instance,
    thanos: Component,
    gateways: Vec<Component>,
    end_ms: i64,
    _directory: TempDir,
}

/// For each series of a result: the number of its values, and their sum.
type Totals = BTreeMap<LabelSet, (usize, f64)>;

impl ThanosBench<'_> {
    /// The CPU time and the peak memory of each reader for a panel of six hours, without a result cache.
    pub(super) fn cost(self, report: &mut Report) -> anyhow::Result<()> {
        let series = 100 * self.scale_percent;
        let Readers { varve, thanos, end_ms, .. } =
            &self.start(series, 6, &["--query.cache-bytes-max=0"])?;
        let range = QueryRange { start_ms: end_ms - 6 * HOUR_MS, end_ms: *end_ms, step_ms: 30_000 };
        let readers = [(varve.url(), varve.process.pid()?), (thanos.url.as_str(), thanos.pid()?)];
        let (mut figures, mut results) = (Vec::new(), Vec::new());
        for (url, pid) in readers {
            report.tell(&format!("querying process {pid}"))?;
            let (mut rounds, mut result) = (Vec::new(), Totals::new());
            for _ in 0..self.rounds.min(ROUNDS_MAX) {
                let (before, watch) = (process::cpu_seconds(pid)?, Stopwatch::start());
                result = totals(url, range)?;
                rounds.push([process::cpu_seconds(pid)? - before, watch.seconds()]);
            }
            let [cpu_seconds, seconds] = medians(&rounds);
            figures.push([cpu_seconds, process::peak_memory_bytes(pid)? as f64 / 1e6, seconds]);
            results.push(result);
        }
        let difference = difference(&results[0], &results[1])?;
        let name = format!("{series} series of an HA pair, 6 h");
        let columns = [("CPU", "≤ 0.33", "s"), ("peak memory", "≤ 0.33", "MB"), ("time", "", "s")];
        for (column, (figure, target, unit)) in columns.into_iter().enumerate() {
            let (own, peer) = (figures[0][column], figures[1][column]);
            report.add(
                &format!("{name}: {figure}, relative to Thanos Query"),
                target,
                format!("{:.2} ({own:.1} {unit} and {peer:.1} {unit})", own / peer),
            );
        }
        let measured = format!("{:.3} %", difference * 100.0);
        report.add(&format!("{name}: difference of the results"), "≤ 1 %", measured);
        Ok(())
    }

    /// The bytes that the stores send for a panel of six days, and for the same panel one step later.
    pub(super) fn refresh(self, report: &mut Report) -> anyhow::Result<()> {
        const STEP_MS: i64 = 600_000;
        const HOURS: i64 = 6 * 24;
        let series = 5 * self.scale_percent;
        let readers = self.start(series, HOURS, &[])?;
        let Readers { varve, thanos, end_ms, .. } = &readers;
        let mut rounds = Vec::new();
        for end_ms in [end_ms - STEP_MS, *end_ms] {
            let range = QueryRange { start_ms: end_ms - HOURS * HOUR_MS, end_ms, step_ms: STEP_MS };
            let before = varve.counters()?;
            let (own, own_bytes) = readers.with_chunk_bytes(varve.url(), range)?;
            let all_bytes =
                varve.counters()?.since(&before).sum("varve_source_received_bytes_total");
            let (peer, peer_bytes) = readers.with_chunk_bytes(&thanos.url, range)?;
            difference(&own, &peer)?;
            rounds.push([all_bytes, own_bytes, peer_bytes].map(|bytes| bytes / 1e6));
        }
        ensure!(rounds[0].iter().all(|mb| *mb > 0.0), "no bytes were counted: {:?}", rounds[0]);
        let columns = [
            ("all bytes to Varve", "≤ 10 %"),
            ("chunks to Varve", "≤ 10 %"),
            ("chunks to Thanos Query", ""),
        ];
        for (column, (figure, target)) in columns.into_iter().enumerate() {
            let (first, refreshed) = (rounds[0][column], rounds[1][column]);
            let percent = refreshed / first * 100.0;
            report.add(
                &format!("{series} series of an HA pair, 6 days, refreshed: {figure}"),
                target,
                format!("{percent:.1} % ({refreshed:.2} MB, and {first:.2} MB the first time)"),
            );
        }
        Ok(())
    }

    /// Writes the last `hours`, and one more for the windows of the first steps.
    fn start(self, series: u32, hours: i64, flags: &[&str]) -> anyhow::Result<Readers> {
        let directory = tempfile::Builder::new().prefix("varve-global-").tempdir()?;
        let (dataset, span_ms) = (Dataset::new(), (hours + 1) * HOUR_MS);
        let mut all: Vec<_> = (0..series).map(|id| (Labels::from_pairs(labels(id)), id)).collect();
        // Prometheus writes chunks in the order of the index.
        all.sort_by(|one, other| one.0.iter().cmp(other.0.iter()));
        let gateways = in_parallel([(0, "a"), (1, "b")], |(replica, name)| {
            let thanos = Thanos::new(self.thanos, &directory.path().join(name))?;
            let encoded = all.iter().map(|(labels, id)| {
                let samples = dataset.samples(*id, replica, span_ms / INTERVAL_MS);
                let (timestamps_ms, values): (Vec<_>, Vec<_>) = samples.into_iter().unzip();
                (labels.clone(), encode_series(&timestamps_ms, &values, &[]))
            });
            let range = dataset.end_ms - span_ms..dataset.end_ms;
            thanos.write_block(&[("cluster", "eu"), ("replica", name)], range, encoded)?;
            thanos.gateway("gateway", &[])
        })?;
        let addresses: Vec<_> = gateways.iter().map(|it| it.grpc_address.as_str()).collect();
        let source = json!({
            "name": "thanos", "type": "thanos_store", "urls": addresses,
            "replica_labels": ["replica"], "timeout": "90s",
        });
        let varve = Instance::varve(self.varve, &json!({"query": {"sources": [source]}}), flags)?;
        let thanos = Thanos::new(self.thanos, directory.path())?.query("query", &addresses)?;
        Ok(Readers { varve, thanos, gateways, end_ms: dataset.end_ms, _directory: directory })
    }
}

impl Readers {
    /// The result from the reader at `url`, and the size of the chunks that the gateways have sent for it.
    fn with_chunk_bytes(&self, url: &str, range: QueryRange) -> anyhow::Result<(Totals, f64)> {
        let gateways: Vec<_> = self.gateways.iter().map(|gateway| gateway.url.clone()).collect();
        let before = Counters::read(&gateways)?;
        let result = totals(url, range)?;
        let sent = Counters::read(&gateways)?.since(&before);
        Ok((result, sent.sum("thanos_bucket_store_sent_chunk_size_bytes_sum")))
    }
}

fn totals(url: &str, range: QueryRange) -> anyhow::Result<Totals> {
    let (matrix, _) = query_range(&QueryClient::with_timeout(url, TIMEOUT), range)?;
    let totals = matrix.into_iter().map(|series| {
        let values = series.points.iter().filter_map(|point| point.value.float());
        let total: (usize, f64) = (series.points.len(), values.sum());
        (series.labels, total)
    });
    Ok(totals.collect())
}

/// The largest relative difference of a series' sum. Fails if the results have other series or steps, or differ too much.
fn difference(own: &Totals, peer: &Totals) -> anyhow::Result<f64> {
    ensure!(!own.is_empty() && own.len() == peer.len(), "Varve has {own:?}, Thanos {peer:?}");
    let mut largest = 0.0_f64;
    for (labels, (steps, sum)) in own {
        let (peer_steps, peer_sum) =
            peer.get(labels).with_context(|| format!("only Varve has {labels:?}"))?;
        let difference = (sum / peer_sum - 1.0).abs();
        ensure!(
            steps == peer_steps && difference <= DIFFERENCE_MAX,
            "{labels:?} has {steps} values with the sum {sum} in Varve, and {peer_steps} with {peer_sum} in Thanos"
        );
        largest = largest.max(difference);
    }
    Ok(largest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_must_have_the_same_series_and_steps_and_similar_sums() {
        let result = |job: &str, steps: usize, sum: f64| {
            Totals::from([(LabelSet::from_pairs([("job", job)]), (steps, sum))])
        };
        let peer = result("a", 10, 1_000.0);
        let close = difference(&result("a", 10, 1_005.0), &peer).unwrap();
        assert!((close - 0.005).abs() < 1e-9, "{close}");
        for wrong in [
            result("b", 10, 1_000.0),
            result("a", 9, 1_000.0),
            result("a", 10, 1_020.0),
            result("a", 10, f64::NAN),
            Totals::new(),
        ] {
            assert!(difference(&wrong, &peer).is_err(), "{wrong:?}");
        }
    }
}
