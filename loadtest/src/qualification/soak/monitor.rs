//! Measures the nodes and their clients once a minute, and reports peaks and trends.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;

use anyhow::Context;
use testkit::process;
use testkit::varve::COMPACTED_SAMPLES;

use super::sizing::Sizing;
use super::{FOUNDERS, NODES};
use crate::blast::Latency;
use crate::counters::Counters;
use crate::qualification::MINUTE_MS;
use crate::qualification::journal::{Journal, lock};
use crate::qualification::traffic::{Endpoint, Traffic};
use crate::report::median;

/// The name, the metric and the unit of each column of a node. A counter's column has its increase in the minute.
const NODE_COLUMNS: [(&str, &str, f64); 7] = [
    ("memory_mb", "process_resident_memory_bytes", 1e6),
    ("series", "varve_ingester_series", 1.0),
    ("evicted", "varve_ingester_evicted_series", 1.0),
    ("open_files", "process_open_fds", 1.0),
    ("cpu_percent", "process_cpu_seconds_total", 0.6),
    ("compacted", COMPACTED_SAMPLES, 1.0),
    ("merged", "varve_compactor_samples_total", 1.0),
];
/// A rise by this factor needs an explanation.
const RISE: f64 = 1.2;

/// The values of one column, by minute.
type Column = BTreeMap<i64, f64>;

#[derive(Debug)]
pub(super) struct Monitor<'a> {
    traffic: &'a Traffic<'a>,
    journal: &'a Journal,
    /// The columns by name and source, which is a node or the clients.
    columns: BTreeMap<(&'static str, String), Column>,
    /// The last metrics of each process, by its ID.
    counters: BTreeMap<u32, Counters>,
    peak_bytes: [u64; NODES],
    minute: i64,
}

impl<'a> Monitor<'a> {
    pub(super) const fn new(traffic: &'a Traffic<'a>, journal: &'a Journal) -> Self {
        Self {
            traffic,
            journal,
            columns: BTreeMap::new(),
            counters: BTreeMap::new(),
            peak_bytes: [0; NODES],
            minute: 0,
        }
    }

    /// Prints a line each minute, and appends to a CSV file for each source.
    pub(super) fn run(&mut self, minutes: i64, out: &mut impl Write) -> anyhow::Result<()> {
        while self.minute < minutes {
            // A kill resets the kernel's record of the peak, so that is read more often.
            for second in 1..=60 {
                self.traffic.wait_until(self.minute * MINUTE_MS + second * 1_000);
                self.read_peaks();
            }
            self.minute += 1;
            let clients = self.measure_clients()?;
            let nodes = self.measure_nodes()?;
            writeln!(out, "minute {}: {nodes}; {clients}", self.minute)?;
        }
        Ok(())
    }

    fn read_peaks(&mut self) {
        for (peak, endpoint) in self.peak_bytes.iter_mut().zip(lock(self.traffic.endpoints).iter())
        {
            *peak = process::peak_memory_bytes(endpoint.pid).unwrap_or(0).max(*peak);
        }
    }

    fn measure_clients(&mut self) -> anyhow::Result<String> {
        let requests = self.traffic.take_requests();
        let [writes, recent, archive] =
            [requests.writes_us, requests.recent_panels_us, requests.archive_panels_us]
                .map(Latency::of);
        let row = [
            ("write_p50_ms", writes.p50),
            ("write_p99_ms", writes.p99),
            ("recent_p50_ms", recent.p50),
            ("recent_p99_ms", recent.p99),
            ("archive_p50_ms", archive.p50),
            ("archive_p99_ms", archive.p99),
            ("write_retries", requests.write_retries as f64),
            ("query_failures", requests.query_failures as f64),
        ];
        self.record("clients", &row)?;
        Ok(row.map(|(name, value)| format!("{name} {value:.0}")).join(", "))
    }

    fn measure_nodes(&mut self) -> anyhow::Result<String> {
        let endpoints = lock(self.traffic.endpoints).clone();
        let mut rows = Vec::new();
        for (node, endpoint) in endpoints.iter().enumerate() {
            let row = self.measure_node(endpoint);
            let is_down = lock(self.traffic.endpoints)[node].excused_until_ms == i64::MAX;
            let row = if is_down || endpoint.excused_until_ms == i64::MAX {
                None
            } else {
                self.journal.check("a node has no metrics", row)
            };
            if let Some(row) = &row {
                self.record(&format!("node-{node}"), row)?;
            }
            rows.push(row);
        }
        let columns = NODE_COLUMNS.iter().enumerate().map(|(at, (name, ..))| {
            let cells = rows.iter().map(|row| {
                row.as_ref().map_or_else(|| "-".to_owned(), |row| format!("{:.0}", row[at].1))
            });
            format!("{name} {}", cells.collect::<Vec<_>>().join("/"))
        });
        Ok(columns.collect::<Vec<_>>().join(", "))
    }

    fn measure_node(&mut self, endpoint: &Endpoint) -> anyhow::Result<Vec<(&'static str, f64)>> {
        let now = Counters::read(std::slice::from_ref(&endpoint.url))?;
        let last = self.counters.entry(endpoint.pid).or_default();
        let increases = now.since(last);
        *last = now;
        let cells = NODE_COLUMNS.into_iter().map(|(name, metric, unit)| {
            let values = if metric.ends_with("_total") { &increases } else { &*last };
            Ok((name, values.find(metric).with_context(|| format!("{metric} is missing"))? / unit))
        });
        cells.collect()
    }

    fn record(&mut self, source: &str, row: &[(&'static str, f64)]) -> anyhow::Result<()> {
        let path = self.journal.folder.join(format!("{source}.csv"));
        let mut file = File::options().append(true).create(true).open(path)?;
        if file.metadata()?.len() == 0 {
            let names: Vec<_> = row.iter().map(|(name, _)| *name).collect();
            writeln!(file, "minute,{}", names.join(","))?;
        }
        write!(file, "{}", self.minute)?;
        for (name, value) in row {
            write!(file, ",{value:.1}")?;
            self.columns.entry((name, source.to_owned())).or_default().insert(self.minute, *value);
        }
        Ok(writeln!(file)?)
    }

    /// The samples that all nodes have compacted into blocks after this minute.
    pub(super) fn compacted_after(&self, minute: i64) -> f64 {
        let columns = self.columns.iter().filter(|((name, _), _)| *name == "compacted");
        columns.flat_map(|(_, column)| column.range(minute + 1..)).map(|(_, value)| value).sum()
    }

    pub(super) fn print_trends(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let span = (self.minute / 3).min(30);
        writeln!(out, "changes over the last {span} minutes:")?;
        for ((name, source), column) in &self.columns {
            if matches!(*name, "memory_mb" | "open_files") || name.ends_with("_ms") {
                writeln!(out, "  {source} {name}: {}", trend(column, self.minute, span))?;
            }
        }
        Ok(())
    }

    /// Compares each node's peak with the formulas for the smallest cluster that it was part of.
    pub(super) fn check_memory(&mut self, series: u32, out: &mut impl Write) -> anyhow::Result<()> {
        let under_load = self.peak_bytes;
        self.read_peaks();
        writeln!(
            out,
            "peak resident memory; the bound is the machine figure, because the process formula excludes queries and caches:"
        )?;
        for (node, peaks) in under_load.into_iter().zip(self.peak_bytes).enumerate() {
            let [load_mb, peak_mb] = [peaks.0, peaks.1].map(|bytes| bytes as f64 / 1e6);
            let Sizing { process_mb, machine_mb } =
                Sizing::of(series, if node < FOUNDERS { FOUNDERS } else { NODES });
            let line = format!(
                "node-{node}: {load_mb:.0} MB, {:.0} % of the process formula ({process_mb:.0} MB); \
                 {peak_mb:.0} MB with the final checks, {:.0} % of the machine ({machine_mb:.0} MB)",
                100.0 * load_mb / process_mb,
                100.0 * peak_mb / machine_mb
            );
            writeln!(out, "  {line}")?;
            if peak_mb > machine_mb {
                self.journal.violation("memory exceeds the manual's figure", &line);
            }
        }
        Ok(())
    }
}

/// Compares the median of the last five minutes with that of `span` minutes earlier.
///
/// Memory follows the chunks, which fill in half an hour, so both medians of a full run have the same phase.
fn trend(column: &Column, last: i64, span: i64) -> String {
    let [before, after] = [last - span, last].map(|end| {
        let minutes = column.range(end + 1 - span.clamp(1, 5)..=end);
        median(&minutes.map(|(_, value)| *value).collect::<Vec<_>>())
    });
    let mark = if after >= before * RISE { " RISE" } else { "" };
    format!("{before:.1} to {after:.1}, {:+.0} %{mark}", 100.0 * (after / before - 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_marked_but_a_spike_or_the_cycle_of_chunks_is_not() {
        let of = |value: fn(i64) -> i64| {
            trend(&(1..=90).map(|minute| (minute, value(minute) as f64)).collect(), 90, 30)
        };
        assert_eq!(of(|minute| 42 + minute), "100.0 to 130.0, +30 % RISE");
        assert_eq!(of(|minute| if minute == 90 { 900 } else { 100 }), "100.0 to 100.0, +0 %");
        assert_eq!(of(|minute| 100 + minute % 30), "127.0 to 127.0, +0 %");
    }
}
