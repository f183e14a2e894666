//! The rows that write samples, or query recent ones.

use std::fs;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::now_ms;
use testkit::process;
use testkit::query::{NO_CACHE, QueryClient, seconds};

use super::{Bench, SQL_PATH, timed};
use crate::blast::{Blast, run_beside, run_for};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::report::median;
use crate::server::ServerProcess;

const QUERY_PATH: &str = "/api/v1/query";
const RATES: &str = "sum by (mode) (rate(node_cpu_seconds_total[5m]))";
const CROSS_JOIN: &str =
    "SELECT max(a.value * b.value) FROM node_cpu_seconds_total a, range(1e6) b";
const DROP_ALL: &str = "overrides: {anonymous: {metric_relabel_configs: [{source_labels: [__name__], regex: '(node|http)_.*', action: drop}]}}";
const STEP_MS: i64 = 15_000;
const PHASE: Duration = Duration::from_secs(5);

impl Bench<'_> {
    pub(super) fn short(&mut self) -> anyhow::Result<()> {
        let (node, end_ms) = (self.node("node", &[])?, now_ms());
        history(&node, 10, 40, end_ms).run(&AtomicBool::new(false))?;
        let (client, time) = (QueryClient::new(&node.url), seconds(end_ms));
        let wrapped = format!("SELECT * FROM promql('{RATES}', {time})");
        let requests = [
            (SQL_PATH, vec![("query", "SELECT 1")], "rows", 1),
            (SQL_PATH, vec![("query", wrapped.as_str())], "rows", 8),
            (QUERY_PATH, vec![("query", RATES), ("time", time.as_str())], "result", 8),
        ];
        let mut times_ms: [Vec<f64>; 3] = Default::default();
        for _ in 0..200 {
            for ((path, params, key, rows), times_ms) in requests.iter().zip(&mut times_ms) {
                let (took_ms, data) = timed(&client, path, params)?;
                ensure!(data[*key].as_array().map(Vec::len) == Some(*rows), "{params:?}: {data}");
                times_ms.push(took_ms);
            }
        }
        let [constant, sql, promql] = times_ms.map(|times_ms| median(&times_ms));
        self.report.add("`SELECT 1`", "≤ 5 ms", format!("{constant:.1} ms"));
        let text = format!("{:.1} ms more: {sql:.1} ms, PromQL {promql:.1} ms", sql - promql);
        self.report.add("`promql()` over the same PromQL query", "≤ 10 ms more", text);
        Ok(())
    }

    pub(super) fn writes(&mut self) -> anyhow::Result<()> {
        let node = self.node("node", &[])?;
        let steady = || {
            let mut load = load(&node, 100, Cadence { start_ms: now_ms(), step_ms: 1_000 }, 3_600);
            load.pace.rate = Some(100_000.0);
            load.load.samples_per_request = 1_000;
            load
        };
        let (client, timeout) = (QueryClient::new(&node.url), PHASE.as_secs().to_string());
        let join = || client.get(SQL_PATH, &[("query", CROSS_JOIN), ("timeout", &timeout)]);
        // Creates the series.
        run_for(&steady(), Duration::from_secs(3))?;
        let (mut alone, mut beside) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            alone.push(run_for(&steady(), PHASE)?.latency_ms.p99);
            let (sent, (_, body)) = run_beside(&steady(), join)?;
            ensure!(body.contains("\"timeout\""), "the join ended before its timeout: {body}");
            ensure!(sent.unacked.is_empty(), "writes failed: {:?}", sent.unacked);
            beside.push(sent.latency_ms.p99);
        }
        let (alone, beside) = (median(&alone), median(&beside));
        let text = format!("{:.1} ×: {alone:.1} ms, then {beside:.1} ms", beside / alone);
        self.report.add("p99 of writes beside a cross join", "≤ 2 ×", text);
        Ok(())
    }

    /// Two processes can differ by more than the target, so each round has a new pair.
    pub(super) fn usage(&mut self) -> anyhow::Result<()> {
        let (mut percents, mut bases_ms) = (Vec::new(), Vec::new());
        for round in 0..7 {
            let off = self.node(&format!("off-{round}"), &["--query.usage.enabled=false"])?;
            let on = self.node(&format!("on-{round}"), &[])?;
            let [off_ms, on_ms] = short_query_ms([&off, &on])?;
            percents.push((on_ms / off_ms - 1.0) * 100.0);
            bases_ms.push(off_ms);
        }
        percents.sort_by(f64::total_cmp);
        let text = format!(
            "{:+.1} % of {:.2} ms; rounds from {:+.1} to {:+.1} %",
            median(&percents),
            median(&bases_ms),
            percents[0],
            percents[percents.len() - 1]
        );
        self.report.add("recording usage", "≤ 1 % of a short query", text);
        Ok(())
    }

    pub(super) fn usage_report(&mut self) -> anyhow::Result<()> {
        let (node, end_ms) = (self.node("node", &[])?, now_ms());
        history(&node, 1_000, 2, end_ms).run(&AtomicBool::new(false))?;
        let (client, pid) = (QueryClient::new(&node.url), node.pid()?);
        // Savings are counted only for metrics that are read.
        let names: Vec<String> = client.data("/api/v1/label/__name__/values", &[])?;
        for name in &names {
            client.vector(&format!("sum by (instance, le) ({name})"), end_ms)?;
        }
        self.report.tell(&format!("requesting usage reports from process {pid}"))?;
        let (before, mut times_ms) = (process::peak_memory_bytes(pid)?, Vec::new());
        for _ in 0..3 {
            let (took_ms, data) = timed(&client, "/api/v1/usage", &[])?;
            let (series, needed) = (&data["series"], &data["seriesNeeded"]);
            // Each host needs one series of each metric, but ten of its histogram.
            let is_exact = *series == 1_000_000 && *needed == (names.len() + 9) * 1_000;
            ensure!(is_exact, "{} metrics have {series} series, and need {needed}", names.len());
            times_ms.push(took_ms);
        }
        let growth = process::peak_memory_bytes(pid)?.saturating_sub(before) / 1_000_000;
        let text =
            format!("{:.2} s; the node's peak grows by {growth} MB", median(&times_ms) / 1e3);
        self.report.add("usage report over 1 M series", "≤ 2 s", text);
        Ok(())
    }

    pub(super) fn dropped(&mut self) -> anyhow::Result<()> {
        let file = self.directory.join("limits.yml");
        fs::write(&file, DROP_ALL)?;
        let flag = format!("--limits.file={}", file.display());
        let stored = sample_cpu_us(&self.node("storing", &[])?, true)?;
        let dropped = sample_cpu_us(&self.node("dropping", &[&flag])?, false)?;
        let text =
            format!("{:.2} ×: {dropped:.3} µs of CPU, stored {stored:.3} µs", dropped / stored);
        self.report.add("a dropped sample", "≤ 0.5 × a stored one", text);
        Ok(())
    }
}

/// Median times on two nodes with the same samples, which take turns.
fn short_query_ms(nodes: [&ServerProcess; 2]) -> anyhow::Result<[f64; 2]> {
    let end_ms = now_ms();
    for node in nodes {
        history(node, 1, 40, end_ms).run(&AtomicBool::new(false))?;
    }
    let (clients, time) = (nodes.map(|node| QueryClient::new(&node.url)), seconds(end_ms));
    let mut times_ms = [Vec::new(), Vec::new()];
    for side in (0..2).cycle().take(4_000) {
        let params = [("query", RATES), ("time", time.as_str()), NO_CACHE];
        let (took_ms, data) = timed(&clients[side], QUERY_PATH, &params)?;
        ensure!(data["result"][0].is_object(), "{RATES} has no result");
        times_ms[side].push(took_ms);
    }
    Ok(times_ms.map(|times_ms| median(&times_ms)))
}

/// The node's CPU for a sample of a series that it has seen before.
fn sample_cpu_us(node: &ServerProcess, is_stored: bool) -> anyhow::Result<f64> {
    let (end_ms, ticks) = (now_ms(), 150);
    history(node, 100, 2, end_ms - i64::from(ticks) * STEP_MS).run(&AtomicBool::new(false))?;
    let mut load = history(node, 100, ticks, end_ms);
    load.server_pid = Some(node.pid()?);
    let sent = load.run(&AtomicBool::new(false))?;
    ensure!(sent.samples_acked == u64::from(ticks) * 100_000, "writes failed: {:?}", sent.unacked);
    let found = QueryClient::new(&node.url).vector(r#"count({job="node"})"#, end_ms)?;
    ensure!(found.len() == usize::from(is_stored), "unexpected number of series: {found:?}");
    sent.server_cpu_us_per_sample.context("the node's CPU time is unknown")
}

fn history(node: &ServerProcess, hosts: u32, ticks: u32, end_ms: i64) -> Blast {
    let start_ms = end_ms - i64::from(ticks) * STEP_MS;
    load(node, hosts, Cadence { start_ms, step_ms: STEP_MS }, ticks)
}

fn load(node: &ServerProcess, hosts: u32, cadence: Cadence, ticks: u32) -> Blast {
    let fleet =
        Fleet { hosts, series_per_host: 1_000, run: "live".to_owned(), shape: Shape::Typical };
    Blast::new(node.url.clone(), LoadPlan { fleet, cadence, samples_per_request: 2_000 }, ticks)
}
