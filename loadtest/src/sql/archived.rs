//! The rows that read imported days from the archive.

use std::process::Command;

use anyhow::{Context, ensure};
use serde::de::DeserializeOwned;
use serde_json::Value;
use testkit::clock::Stopwatch;
use testkit::process;
use testkit::query::QueryClient;

use super::{Bench, SQL_PATH, timed};
use crate::fleet::Shape;
use crate::import::recovery::await_archive;
use crate::import::source::History;
use crate::report::median;
use crate::server::ServerProcess;

/// They have 10 million samples a day.
const SERIES: u32 = 1_740;
const METRIC: &str = "node_cpu_seconds_total";
const REPETITIONS: usize = 7;

/// Title, keys and filter.
const GROUPINGS: [(&str, &str, &str); 3] = [
    ("by a label", "mode", ""),
    ("by a label and the hour", "mode, date_trunc('hour', time)", ""),
    ("by a label, filtered by value", "mode", "WHERE value > 0"),
];

impl Bench<'_> {
    pub(super) fn group(&mut self) -> anyhow::Result<()> {
        let (node, _) = self.node_with_days(1)?;
        let client = QueryClient::new(&node.url);
        let files =
            format!("{}/archive/tenants/anonymous/raw/day=*/*.parquet", self.directory.display());
        for (title, keys, filter) in GROUPINGS {
            let query = format!(
                "SELECT count(*), max(value), avg(value) FROM {METRIC} {filter} GROUP BY {keys} ORDER BY {keys}"
            );
            let (peer_ms, expected): (Vec<f64>, Vec<[f64; 3]>) =
                self.python(&["group", &files, METRIC, &query, &REPETITIONS.to_string()])?;
            self.report.tell(&format!("grouping {title} in process {}", node.pid()?))?;
            let mut times_ms = Vec::new();
            for _ in 0..REPETITIONS {
                let (took_ms, mut data) = timed(&client, SQL_PATH, &[("query", &query)])?;
                compare(data["rows"].take(), &expected)?;
                times_ms.push(took_ms);
            }
            let (own, peer) = (median(&times_ms), median(&peer_ms));
            let text = format!(
                "{:.2} ×: {own:.0} ms, DuckDB {peer:.0} ms; first runs {:.0} and {:.0} ms",
                own / peer,
                times_ms[0],
                peer_ms[0]
            );
            self.report.add(
                &format!("grouping 10 M archived samples {title}"),
                "≤ 2 × DuckDB",
                text,
            );
        }
        Ok(())
    }

    pub(super) fn export(&mut self) -> anyhow::Result<()> {
        let (mut node, samples) = self.node_with_days(10)?;
        let query = format!("SELECT time, value, instance, cpu, mode FROM {METRIC}");
        for format in &self.args.formats {
            // A new process has neither the peak nor the freed memory of earlier work.
            node.stop()?;
            node.start()?;
            await_archive(&node)?;
            let (pid, watch) = (node.pid()?, Stopwatch::start());
            self.report.tell(&format!("exporting {format} from process {pid}"))?;
            let before = process::memory_bytes(pid)? / 1_000_000;
            let rows: u64 = self.python(&["export", &node.url, &query, format])?;
            ensure!(rows == samples, "the {format} export has {rows} of {samples} samples");
            let peak = process::peak_memory_bytes(pid)? / 1_000_000;
            let text = format!(
                "{} MB: the node grows from {before} to {peak} MB; {:.0} s",
                peak.saturating_sub(before),
                watch.seconds()
            );
            self.report.add(&format!("exporting 100 M samples, {format}"), "≤ 200 MB", text);
        }
        Ok(())
    }

    /// A node with these days in its archive, and the number of their samples.
    fn node_with_days(&self, days: u32) -> anyhow::Result<(ServerProcess, u64)> {
        let archive = format!("--archive.url={}/archive", self.directory.display());
        let node =
            self.node("node", &["--web.enable-admin-api", "--query.timeout=10m", &archive])?;
        let history = History::new(SERIES, days, 1).with_shape(Shape::Counters);
        let blocks = history.write_blocks(self.directory)?;
        await_archive(&node)?;
        let mut import = Command::new(&self.args.varve);
        import.args(["import", "blocks"]).arg(blocks);
        output(import.args(["--yes", "--url", &node.url, "--work-dir"]).arg(self.directory))?;
        history.check(&node.url)?;
        Ok((node, history.samples()))
    }

    fn python<T: DeserializeOwned>(&self, arguments: &[&str]) -> anyhow::Result<T> {
        let mut command = Command::new(&self.args.python);
        command.args(["-c", include_str!("readers.py")]).args(arguments);
        Ok(serde_json::from_slice(&output(&mut command)?)?)
    }
}

fn output(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("start {program}"))?;
    ensure!(
        output.status.success(),
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output.stdout)
}

fn compare(rows: Value, expected: &[[f64; 3]]) -> anyhow::Result<()> {
    let rows: Vec<[f64; 3]> = serde_json::from_value(rows)?;
    ensure!(
        rows.len() == expected.len(),
        "{} groups, but DuckDB has {}",
        rows.len(),
        expected.len()
    );
    for (found, expected) in rows.as_flattened().iter().zip(expected.as_flattened()) {
        ensure!(
            (found - expected).abs() <= expected.abs() * 1e-9,
            "{found}, but DuckDB has {expected}"
        );
    }
    Ok(())
}
