//! Writes and queries that go on while a cluster changes, and how many of them fail.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::query::QueryClient;

use super::SERIES_PER_HOST;
use crate::blast::{Blast, BlastReport, Pace, join, run_all};
use crate::fleet::{Fleet, Shape};
use crate::identity::{Cadence, mix};
use crate::ledger::LoadPlan;
use crate::witness::{CONNECTIONS, Witness};

const STEP_MS: i64 = 1000;
/// Samples a series that one change may take.
const TICKS: u32 = 1200;
/// Changes that there is room for between the first samples and the present.
const CHANGES_MAX: i64 = 3;
/// Samples a second for each series, at most, so that the ticks last for ten minutes.
const RATE_PER_SERIES_MAX: f64 = 2.0;
/// Between two queries.
const PAUSE: Duration = Duration::from_millis(20);

/// Series that are written through each node, and asked for through any.
#[derive(Debug)]
pub(super) struct Traffic {
    /// Who sends to which node; each has series of its own.
    sources: Vec<(String, Fleet)>,
    /// Samples a second of each.
    rate: f64,
    folder: PathBuf,
    start_ms: i64,
    /// How many changes there were.
    changes: i64,
}

/// What was felt of a change.
#[derive(Debug, Default)]
pub(super) struct Felt {
    /// How long the change took.
    pub(super) seconds: f64,
    /// Requests to write, and how often one was not acked at once.
    pub(super) writes: (u64, u64),
    /// Queries, and how many of them did not show everything.
    pub(super) queries: (u64, u64),
    /// The p99 of writes.
    pub(super) write_p99_ms: f64,
    /// The slowest write.
    pub(super) write_ms: f64,
    /// The slowest query.
    pub(super) query_ms: f64,
    /// What the first query that failed was told.
    pub(super) complaint: Option<String>,
}

impl Traffic {
    /// Sends a sample of each of so many series, or some more, through these nodes. During changes they get `rate`
    /// samples a second.
    pub(super) fn begin(
        urls: &[String],
        series: u32,
        rate: f64,
        folder: PathBuf,
    ) -> anyhow::Result<Self> {
        let nodes = u32::try_from(urls.len())?;
        let hosts = series.div_ceil(nodes * SERIES_PER_HOST).max(1);
        let fleet = |at: usize| {
            let run = format!("node-{at}");
            // All of one metric, and none hidden, so that a count tells whether anything is missing.
            Fleet { hosts, series_per_host: SERIES_PER_HOST, run, shape: Shape::Counters }
        };
        let sources = urls.iter().enumerate().map(|(at, url)| (url.clone(), fleet(at))).collect();
        let start_ms = now_ms() - (CHANGES_MAX + 1) * i64::from(TICKS) * STEP_MS;
        let traffic = Self { sources, rate: rate / f64::from(nodes), folder, start_ms, changes: 0 };
        let first = traffic.loads().into_iter().map(|load| {
            let pace = Pace { rate: None, ..load.pace };
            Blast { ticks: 1, pace, ledger: None, ..load }
        });
        run_all(&first.collect::<Vec<_>>(), &AtomicBool::new(false))?;
        Ok(traffic)
    }

    /// Leaves a node alone from now on.
    pub(super) fn avoid(&mut self, url: &str) {
        self.sources.retain(|(other, _)| other != url);
    }

    /// Writes and asks while `change` happens, from before it until all nodes have taken writes after it.
    pub(super) fn during(
        &mut self,
        change: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Felt> {
        self.changes += 1;
        let loads = self.loads();
        let ledgers: Vec<PathBuf> = loads.iter().filter_map(|load| load.ledger.clone()).collect();
        let stop = AtomicBool::new(false);
        let mut witness = Witness::new(&ledgers, &stop);
        let (seconds, reports, felt) = thread::scope(|scope| {
            let senders = scope.spawn(|| run_all(&loads, &stop));
            let asking = scope.spawn(|| self.ask(&stop));
            let seconds = witness.await_acks(|_| true).and_then(|()| {
                let watch = Stopwatch::start();
                change()?;
                let seconds = watch.seconds();
                witness.await_acks(|_| true)?;
                Ok(seconds)
            });
            stop.store(true, Ordering::Relaxed);
            (seconds, join(senders), join(asking))
        });
        // A sender that fails ends the load, and so everything else.
        let reports = reports?;
        let failures = |report: &BlastReport| report.unacked.values().sum::<u64>();
        Ok(Felt {
            seconds: seconds?,
            writes: (
                reports.iter().map(|report| report.requests).sum(),
                reports.iter().map(failures).sum(),
            ),
            write_p99_ms: super::p99_ms(&reports),
            write_ms: reports.iter().map(|report| report.latency_ms.max).fold(0.0, f64::max),
            ..felt?
        })
    }

    /// Asks a random node for the first samples of a random host, again and again.
    fn ask(&self, stop: &AtomicBool) -> anyhow::Result<Felt> {
        let clients = self.sources.iter().map(|(url, _)| QueryClient::new(url));
        let clients: Vec<QueryClient> = clients.collect();
        let index = |random: u64| usize::try_from(random % clients.len() as u64);
        let expected = SERIES_PER_HOST.to_string();
        let mut felt = Felt::default();
        let mut random = 0;
        while !stop.load(Ordering::Relaxed) {
            random = mix(random);
            let (client, (_, fleet)) =
                (&clients[index(random)?], &self.sources[index(random >> 16)?]);
            let host = u32::try_from((random >> 32) % u64::from(fleet.hosts))?;
            let (instance, run) = (Fleet::instance(host), &fleet.run);
            let watch = Stopwatch::start();
            let query = format!("count({{instance={instance:?},run={run:?}}})");
            let complaint = match client.vector(&query, self.start_ms) {
                Ok(counted) if counted.iter().any(|sample| sample.value.1 == expected) => None,
                Ok(counted) => Some(format!("{query}: {counted:?}, not {expected}")),
                Err(error) => Some(format!("{query}: {error:#}")),
            };
            felt.query_ms = felt.query_ms.max(watch.seconds() * 1e3);
            felt.queries.0 += 1;
            felt.queries.1 += u64::from(complaint.is_some());
            felt.complaint = felt.complaint.or(complaint);
            pause(PAUSE);
        }
        Ok(felt)
    }

    /// What is sent during a change. Each has timestamps of its own.
    fn loads(&self) -> Vec<Blast> {
        let start_ms = self.start_ms + self.changes * i64::from(TICKS) * STEP_MS;
        let load = |(at, (url, fleet)): (usize, &(String, Fleet))| {
            let rate = self.rate.min(f64::from(fleet.n_series()) * RATE_PER_SERIES_MAX);
            let load = LoadPlan {
                fleet: fleet.clone(),
                cadence: Cadence { start_ms, step_ms: STEP_MS },
                samples_per_request: 2000,
            };
            Blast {
                pace: Pace { connections: CONNECTIONS, rate: Some(rate), ..Pace::default() },
                ledger: Some(self.folder.join(format!("ledger-{}-{at}", self.changes))),
                ..Blast::new(url.clone(), load, TICKS)
            }
        };
        self.sources.iter().enumerate().map(load).collect()
    }
}
