//! What some users of a node cost the others: a tenant that does ten times as much as the rest, and a query over everything
//! beside as many writes as the node takes.
//!
//! Rounds with and without the disturbance take turns, so that whatever else the machine does hits both alike.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use testkit::clock::now_ms;
use testkit::query::QueryClient;

use crate::askers::Askers;
use crate::blast::{Blast, join, run_beside, run_for};
use crate::peers::{queries, writes};
use crate::report::{Report, median};
use crate::server::{Product, ServerProcess};

const ROUND_S: u32 = 10;
/// Samples of each series before the first round: the quarter of an hour that simple queries look at.
const HISTORY_TICKS: u32 = 60;
const STEP_MS: i64 = 15_000;

/// Hosts and samples of a series that the query over everything reads: an hour.
const EVERYTHING: (u32, u32) = (100, 240);
const QUERY: &str = "sum by (__name__) ({run=\"a\"})";
/// Hosts of the full load. A round has more samples of each than it can send.
const FULL_LOAD: (u32, u32) = (20, 10_000);

const OTHERS: Tenant = Tenant {
    name: "others",
    header: "X-Scope-OrgID: others\r\n",
    hosts: 20,
    queries_per_second: 30,
};
const NOISY: Tenant = Tenant {
    name: "noisy",
    header: "X-Scope-OrgID: noisy\r\n",
    hosts: 200,
    queries_per_second: 300,
};

/// What to run.
#[derive(Debug, clap::Args)]
pub struct NeighborsArgs {
    /// The varve binary.
    #[arg(long, value_parser = crate::shipped::program)]
    varve: PathBuf,
    /// Rounds of ten seconds with each disturbance, and as many without. The table has their medians.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=20))]
    rounds: u32,
}

/// Writes a sample a second of each series, and asks simple queries.
#[derive(Debug, Clone, Copy)]
struct Tenant {
    name: &'static str,
    header: &'static str,
    /// Of a thousand series each.
    hosts: u32,
    queries_per_second: u32,
}

impl NeighborsArgs {
    /// Measures, says meanwhile what goes on, and prints a table.
    ///
    /// # Errors
    /// When a node does not start or answer. A figure that is not as it must be is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let (folder, mut report) = (tempfile::tempdir()?, Report::default());
        self.noisy_tenant(&folder.path().join("tenants"), &mut report)?;
        self.query_over_everything(&folder.path().join("everything"), &mut report)?;
        report.print(out)
    }

    fn start(&self, folder: &Path, flags: &[&str]) -> anyhow::Result<ServerProcess> {
        let node = ServerProcess::new(Product::Varve, self.varve.clone(), folder.to_owned())?;
        let mut node = node.with_arguments(flags);
        node.start()?;
        Ok(node)
    }

    fn noisy_tenant(&self, folder: &Path, report: &mut Report) -> anyhow::Result<()> {
        report.tell("one tenant writes and queries ten times as much as the others")?;
        let node = self.start(folder, &["--tenancy.enabled"])?;
        for tenant in [OTHERS, NOISY] {
            let start_ms = now_ms() - i64::from(HISTORY_TICKS) * STEP_MS;
            tenant.load(&node, HISTORY_TICKS, start_ms)?.run(&AtomicBool::new(false))?;
        }
        let (mut alone, mut beside) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            alone.push(OTHERS.work(&node)?);
            beside.push(thread::scope(|scope| {
                let noise = scope.spawn(|| NOISY.work(&node));
                let felt = OTHERS.work(&node);
                join(noise).and(felt)
            })?);
        }
        for (at, what) in ["write", "query"].into_iter().enumerate() {
            let [alone, beside] = [&alone, &beside]
                .map(|all| median(&all.iter().map(|p99| p99[at]).collect::<Vec<_>>()));
            let measured =
                format!("× {:.2}: {alone:.1} ms alone, {beside:.1} ms beside it", beside / alone);
            report.add(
                &format!("p99 of a {what} of the others, beside a noisy tenant"),
                "≤ × 2",
                measured,
            );
        }
        Ok(())
    }

    fn query_over_everything(&self, folder: &Path, report: &mut Report) -> anyhow::Result<()> {
        report.tell("running a query over all series under full write load")?;
        let (node, end_ms) = (self.start(folder, &[])?, now_ms());
        let (hosts, ticks) = EVERYTHING;
        writes::blast(&node, hosts, ticks, end_ms - i64::from(ticks) * STEP_MS)?
            .run(&AtomicBool::new(false))?;
        let (mut alone, mut beside, mut query_s) = (Vec::new(), Vec::new(), Vec::new());
        let round_time = Duration::from_secs(ROUND_S.into());
        for round in 0..self.rounds {
            alone.push(
                run_for(&full_load(&node, 2 * round, end_ms)?, round_time)?.samples_per_second,
            );
            let (load, stop) = (full_load(&node, 2 * round + 1, end_ms)?, AtomicBool::new(false));
            let (written, answers) = thread::scope(|scope| {
                let asker = scope.spawn(|| ask_until(&node, end_ms, &stop));
                let written = run_for(&load, round_time);
                stop.store(true, Ordering::Relaxed);
                (written, join(asker))
            });
            beside.push(written?.samples_per_second);
            query_s.push(round_time.as_secs_f64() / f64::from(answers?));
        }
        let (alone, beside) = (median(&alone) / 1e6, median(&beside) / 1e6);
        let lost = (1.0 - beside / alone) * 100.0;
        let measured =
            format!("{lost:.0} %: {alone:.2} M samples/s alone, {beside:.2} M beside it");
        report.add("write throughput lost during a query over all series", "≤ 10 %", measured);
        report.add("… and the query takes", "", format!("{:.1} s", median(&query_s)));
        Ok(())
    }
}

impl Tenant {
    fn load(self, node: &ServerProcess, ticks: u32, start_ms: i64) -> anyhow::Result<Blast> {
        let mut load = writes::blast(node, self.hosts, ticks, start_ms)?;
        load.pace.headers = self.header;
        Ok(load)
    }

    /// Does so for a round. Returns the p99 of its writes and of its queries, in milliseconds.
    fn work(self, node: &ServerProcess) -> anyhow::Result<[f64; 2]> {
        let mut load = self.load(node, ROUND_S, now_ms())?;
        load.load.cadence.step_ms = 1000;
        load.load.samples_per_request = 500;
        load.pace.rate = Some(f64::from(load.load.fleet.n_series()));
        let client = QueryClient::new(&node.url).of_tenant(self.name);
        let askers = Askers {
            client,
            hosts: self.hosts,
            per_second: self.queries_per_second,
            seconds: ROUND_S,
        };
        let (written, waits) = run_beside(&load, || askers.run())?;
        ensure!(waits.failures == 0, "{} queries of {} have failed", waits.failures, self.name);
        Ok([written.latency_ms.p99, waits.percentile_ms(99)])
    }
}

/// As many samples as the node takes. Each load has series of its own, which the query does not read.
fn full_load(node: &ServerProcess, number: u32, start_ms: i64) -> anyhow::Result<Blast> {
    let mut load = writes::blast(node, FULL_LOAD.0, FULL_LOAD.1, start_ms)?;
    load.load.fleet.run = format!("full-{number}");
    load.load.cadence.step_ms = 10;
    Ok(load)
}

/// Asks for everything again and again; returns how often.
fn ask_until(node: &ServerProcess, end_ms: i64, stop: &AtomicBool) -> anyhow::Result<u32> {
    let (client, mut answers) = (QueryClient::new(&node.url), 0);
    while !stop.load(Ordering::Relaxed) {
        let (status, answer) = queries::ask_hour(&client, QUERY, end_ms)?;
        ensure!(status == 200, "{QUERY}: {status} {answer:.200}");
        answers += 1;
    }
    Ok(answers)
}
