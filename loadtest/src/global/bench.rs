//! The cost of sources: pushdown, remote read, pruning, 200 sources, and a comparison with Thanos Query. A time counts only with a correct result.

mod dataset;
mod thanos;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use serde_json::{Value, json};
use testkit::clock::{Stopwatch, pause};
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::process;

use self::dataset::{Dataset, SERIES_PER_TARGET, instance};
use self::thanos::ThanosBench;
use super::instance::Instance;
use crate::report::{Report, median};
use crate::shipped;

/// Every query is computed, and one cluster can stand in for 200.
const FLAGS: [&str; 2] = ["--query.cache-bytes-max=0", "--query.max-queued=2000"];
/// Concurrent queries of the row `many`.
const CLIENTS: i64 = 8;

/// Which program to measure, and how.
#[derive(Debug, clap::Args)]
pub struct GlobalBenchArgs {
    /// The varve binary.
    #[arg(long)]
    varve: String,
    /// An earlier varve binary, for the row `pruned`.
    #[arg(long)]
    before: Option<PathBuf>,
    /// The Thanos program, for the row `thanos`.
    #[arg(long, value_name = "PROGRAM")]
    thanos: Option<PathBuf>,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// Rows to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "pushdown,remote-read,pruned,many,thanos"
    )]
    rows: Vec<Row>,
    /// Number of series, in percent of the default.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
    scale_percent: u32,
    /// Repetitions of each measurement.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Row {
    /// An aggregation over three clusters.
    Pushdown,
    /// Varve and a Prometheus read the same Prometheus.
    RemoteRead,
    /// A small query without sources, and with one that is pruned.
    Pruned,
    /// Connections and memory with 20 and 200 sources.
    Many,
    /// Varve and Thanos Query read the same stores: CPU, memory, and the bytes for a refreshed panel.
    Thanos,
}

impl GlobalBenchArgs {
    /// Measures, and prints a table.
    ///
    /// # Errors
    /// A server fails, or a result is wrong. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if !self.any_build {
            shipped::program(&self.varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let (mut report, mut failures) = (Report::default(), Vec::new());
        for row in &self.rows {
            report.tell(&format!("measuring {row:?}"))?;
            let measured = match row {
                Row::Pushdown => self.pushdown(&mut report),
                Row::RemoteRead => self.remote_read(&mut report),
                Row::Pruned => self.pruned(&mut report),
                Row::Many => self.many(&mut report),
                Row::Thanos => self.beside_thanos(&mut report),
            };
            failures.extend(measured.err().map(|error| format!("{row:?}: {error:#}")));
        }
        report.print(out)?;
        ensure!(failures.is_empty(), "some rows have no figures:\n{}", failures.join("\n"));
        Ok(())
    }

    fn node(&self, config: &Value) -> anyhow::Result<Instance> {
        Instance::varve(Path::new(&self.varve), config, &FLAGS)
    }

    /// A node whose sources are named by their index, which is also their region.
    fn endpoint(&self, sources: impl IntoIterator<Item = Value>) -> anyhow::Result<Instance> {
        let sources = sources.into_iter().enumerate().map(|(index, mut source)| {
            let name = format!("r{index}");
            source["labels"] = json!({"region": name});
            source["name"] = Value::String(name);
            source
        });
        let sources: Vec<_> = sources.collect();
        self.node(&json!({"query": {"labels": {"region": "local"}, "sources": sources}}))
    }

    fn pushdown(&self, report: &mut Report) -> anyhow::Result<()> {
        let (dataset, series) = (Dataset::new(), 1_000 * self.scale_percent);
        let clusters = in_parallel(0..3, |seed| {
            let cluster = self.node(&json!({}))?;
            dataset.load(&cluster, series, seed)?;
            Ok(cluster)
        })?;
        let endpoint = self.endpoint(clusters.iter().map(|it| varve_source(it.url())))?;
        report.tell(&format!("querying process {}", endpoint.process.pid()?))?;
        dataset.query(&endpoint)?;
        let mut rounds = Vec::new();
        for _ in 0..3 * self.rounds {
            // Together, because they share this machine's cores in the global query too.
            let direct = in_parallel(&clusters, |cluster| dataset.query(cluster))?;
            let slowest_ms = direct.iter().map(|it| it.ms).fold(0.0, f64::max);
            let before = endpoint.counters()?;
            let ms =
                dataset.query(&endpoint)?.checked_ms(direct.iter().map(|it| it.total).sum())?;
            let counted = endpoint.counters()?.since(&before);
            let [bytes, seconds] = ["received_bytes", "request_seconds"].map(|name| {
                let of = |index| {
                    counted.sum(&format!("varve_source_{name}_total{{source=\"r{index}\"}}"))
                };
                (0..clusters.len()).map(of).fold(0.0, f64::max)
            });
            ensure!(bytes > 0.0 && seconds > 0.0, "the endpoint counted no response");
            rounds.push([bytes / 1e3, ms, slowest_ms, ms - slowest_ms, ms - seconds * 1e3]);
        }
        let [kb, ms, slowest_ms, added_ms, own_ms] = medians(&rounds);
        report.add(
            &format!("3 clusters of {series} series: largest response"),
            "≤ 60 kB",
            format!("{kb:.1} kB"),
        );
        let measured = format!("{added_ms:+.1} ms ({ms:.1} ms and {slowest_ms:.1} ms)");
        report.add("time beyond the slowest direct query", "≤ 10 ms", measured);
        report.add(
            "time beyond the endpoint's slowest request",
            "≤ 10 ms",
            format!("{own_ms:+.1} ms"),
        );
        Ok(())
    }

    fn remote_read(&self, report: &mut Report) -> anyhow::Result<()> {
        let (dataset, source) = (Dataset::new(), Instance::prometheus(&json!({}))?);
        let millions = dataset.load(&source, 100 * self.scale_percent, 0)? as f64 / 1e6;
        let total = dataset.query(&source)?.total;
        let config = json!({"remote_read": [{"url": source.read_url(), "read_recent": true}]});
        let readers = [
            (self.node(&config)?, "≥ 10 M samples per CPU second; faster than Prometheus"),
            (Instance::prometheus(&config)?, ""),
        ];
        for (reader, target) in readers {
            let pid = reader.process.pid()?;
            report.tell(&format!("querying process {pid}"))?;
            dataset.query(&reader)?;
            let before = process::cpu_seconds(pid)?;
            let times = (0..self.rounds).map(|_| dataset.query(&reader)?.checked_ms(total));
            let ms = median(&times.collect::<anyhow::Result<Vec<_>>>()?);
            let rate = millions * f64::from(self.rounds) / (process::cpu_seconds(pid)? - before);
            let mb = process::peak_memory_bytes(pid)? / 1_000_000;
            report.add(
                &format!("remote read of {millions:.1} M samples by {}", reader.process.product),
                target,
                format!("{rate:.1} M samples per CPU second, {ms:.0} ms, {mb} MB"),
            );
        }
        Ok(())
    }

    fn pruned(&self, report: &mut Report) -> anyhow::Result<()> {
        const QUERY: &str = "sum(x{region!='r0'})";
        let (dataset, requests) = (Dataset::new(), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&requests);
        let source = PageListener::start(vec![free_socket_address()?], move |_, _| {
            counted.fetch_add(1, Ordering::Relaxed);
            ServedPage::new("503 Service Unavailable", "text/plain", "unavailable\n")
        })?;
        let endpoint = self.endpoint([varve_source(&format!("http://{}", source.addresses[0]))])?;
        let mut nodes = vec![
            ("with a pruned source", "", endpoint),
            ("without sources", "as in the earlier version", self.node(&json!({}))?),
        ];
        if let Some(before) = &self.before {
            nodes.push((
                "in the earlier version",
                "",
                Instance::varve(before, &json!({}), &FLAGS)?,
            ));
        }
        for (.., node) in &nodes {
            dataset.load(node, 10, 0)?;
        }
        let mut times_us = vec![Vec::new(); nodes.len()];
        for _ in 0..500 * self.rounds {
            for ((.., node), times_us) in nodes.iter().zip(&mut times_us) {
                let watch = Stopwatch::start();
                ensure!(node.client.vector(QUERY, dataset.end_ms)?.len() == 1, "{QUERY} is empty");
                times_us.push(watch.seconds() * 1e6);
            }
        }
        let pruned = requests.load(Ordering::Relaxed);
        nodes[0].2.client.get("/api/v1/query", &[("query", "x")])?;
        ensure!(requests.load(Ordering::Relaxed) > pruned, "the source is never queried");
        report.add("requests to a pruned source", "0", pruned.to_string());
        for ((name, target, _), times_us) in nodes.iter().zip(&times_us) {
            report.add(
                &format!("a small query {name}"),
                target,
                format!("{:.0} µs", median(times_us)),
            );
        }
        Ok(())
    }

    fn beside_thanos(&self, report: &mut Report) -> anyhow::Result<()> {
        let Some(thanos) = &self.thanos else {
            let measured = "not measured: add --thanos PROGRAM".to_owned();
            report.add("compared with Thanos Query", "", measured);
            return Ok(());
        };
        let (varve, scale_percent) = (Path::new(&self.varve), self.scale_percent);
        let bench = ThanosBench { varve, thanos, scale_percent, rounds: self.rounds };
        bench.cost(report)?;
        bench.refresh(report)
    }

    fn many(&self, report: &mut Report) -> anyhow::Result<()> {
        for count in [20, 200] {
            self.many_of("varve", count, &self.node(&json!({}))?, report)?;
            self.many_of("remote_read", count, &Instance::prometheus(&json!({}))?, report)?;
        }
        Ok(())
    }

    /// Each source is one target of `server`: Varve rejects sources that read the same series of a cluster.
    fn many_of(
        &self,
        kind: &str,
        count: u32,
        server: &Instance,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let dataset = Dataset::new();
        dataset.load(server, count * SERIES_PER_TARGET * self.scale_percent.min(100) / 100, 0)?;
        let endpoint = self.endpoint((0..count).map(|target| {
            let selector = format!("{{instance={:?}}}", instance(target));
            json!({"type": kind, "urls": [server.url()], "match": selector})
        }))?;
        let pid = endpoint.process.pid()?;
        let (idle, idle_mb) = (process::sockets(pid)?, process::memory_bytes(pid)? / 1_000_000);
        let mut queries = Vec::new();
        for client in 0..CLIENTS {
            // Equal queries would share one run.
            let own = Dataset { end_ms: dataset.end_ms - client * 15_000 };
            queries.push((own, own.query(server)?.total));
        }
        let client = |(own, total): (Dataset, f64)| {
            let times = (0..self.rounds).map(|_| own.query(&endpoint)?.checked_ms(total));
            times.collect::<anyhow::Result<Vec<_>>>()
        };
        let (times, peak) = with_peak_sockets(pid, || in_parallel(queries, client))?;
        let (ms, mb) = (median(&times.concat()), process::peak_memory_bytes(pid)? / 1_000_000);
        let connections = peak.saturating_sub(idle);
        report.add(
            &format!("{count} `{kind}` sources, {CLIENTS} queries at a time"),
            "bounded",
            format!("{connections} connections, {mb} MB ({idle_mb} MB idle), {ms:.0} ms"),
        );
        Ok(())
    }
}

fn varve_source(url: &str) -> Value {
    json!({"type": "varve", "urls": [url]})
}

/// Runs `work`, and returns the most sockets that process `pid` was seen to have meanwhile.
fn with_peak_sockets<T: Send>(
    pid: u32,
    work: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<(T, usize)> {
    thread::scope(|scope| {
        let (work, mut peak) = (scope.spawn(work), 0);
        while !work.is_finished() {
            pause(Duration::from_millis(20));
            peak = peak.max(process::sockets(pid)?);
        }
        Ok((work.join().expect("the work does not panic")?, peak))
    })
}

fn in_parallel<I: Send, T: Send>(
    inputs: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let threads: Vec<_> =
            inputs.into_iter().map(|input| scope.spawn(move || work(input))).collect();
        threads.into_iter().map(|thread| thread.join().expect("the work does not panic")).collect()
    })
}

fn medians<const N: usize>(rounds: &[[f64; N]]) -> [f64; N] {
    std::array::from_fn(|column| median(&rounds.iter().map(|it| it[column]).collect::<Vec<_>>()))
}
