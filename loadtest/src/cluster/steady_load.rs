//! An open-loop load on every node of a cluster: what it costs, and whether its samples can be queried afterwards.
//!
//! ```text
//!  create the series ─▶ count ─▶ warm-up ─▶ measured window ─▶ count ─▶ queries of one series
//!                                └── one uninterrupted schedule ──┘
//! ```
//!
//! Each node has a sender with its own series. The senders take turns at even intervals, because independent senders do
//! not all send at the same instant. As in Prometheus, a series has one request in flight at most; the time that a request
//! waits for its predecessor counts towards its latency.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::query::{NO_CACHE, QueryClient};
use testkit::wait::await_some;

use super::SERIES_PER_HOST;
use super::deployment::Deployment;
use crate::blast::{Blast, BlastReport, Latency, Pace, join, run_all};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::report::median;

const SAMPLES_PER_REQUEST: u32 = 2000;
/// A cluster has kept the rate if it has acknowledged all requests this long after the end of the window.
const GRACE: Duration = Duration::from_secs(1);
/// Longest wait for the peer, which acknowledges samples before it stores them, to return them.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the background work that the load and the counting have caused.
const QUERY_DELAY: Duration = Duration::from_secs(1);
const QUERIES: usize = 101;

/// What each node receives.
#[derive(Debug, Clone, Copy)]
pub(super) struct SteadyLoad {
    /// Samples per second.
    pub(super) rate: u32,
    /// Rounded up to whole requests.
    pub(super) series: u32,
    pub(super) warm_up: Duration,
    pub(super) window: Duration,
}

/// The results of a load.
#[derive(Debug, Clone, Copy)]
pub(super) struct LoadFigures {
    pub(super) cpu_us_per_sample: f64,
    pub(super) write_p99_ms: f64,
    /// Of the requests that were due in the window, those acknowledged by its end and [`GRACE`]; rounded down.
    pub(super) kept_percent: usize,
    pub(super) query_ms: f64,
}

/// When a request was due, and when it was acknowledged, if it was.
type Timing = (Duration, Option<Duration>);

impl SteadyLoad {
    /// Runs it, and passes the name of each phase to `progress`.
    pub(super) fn run(
        &self,
        cluster: &Deployment,
        progress: impl Fn(&str) -> anyhow::Result<()>,
    ) -> anyhow::Result<LoadFigures> {
        progress("creating series")?;
        let first = self.senders(cluster);
        let reports = run_all(&first, &AtomicBool::new(false))?;
        verify(cluster, &first, &reports).context("create the series")?;

        progress(&format!("warming up, pids {}", cluster.pid_list()?))?;
        let watch = Stopwatch::start();
        let senders = self.on_schedule(first, watch)?;
        let stop = AtomicBool::new(false);
        let (measured, reports) = thread::scope(|scope| {
            let sending = scope.spawn(|| run_all(&senders, &stop));
            let measured = self.measure(cluster, watch, &progress).and_then(|measured| {
                await_some(GRACE, || anyhow::Ok(sending.is_finished().then_some(())))?;
                Ok(measured)
            });
            stop.store(true, Ordering::Relaxed);
            (measured, join(sending))
        });
        let (reports, (window, cpu_seconds), end) = (reports?, measured?, watch.elapsed());

        progress("counting samples, then querying")?;
        verify(cluster, &senders, &reports)?;
        let timings = senders.iter().zip(&reports).flat_map(|(it, report)| timings(it, report));
        let timings: Vec<Timing> = timings.collect();
        let acked = timings.iter().filter_map(|(_, acked)| *acked);
        let acked = acked.filter(|acked| window.contains(acked)).count();
        ensure!(acked > 0, "no request was acknowledged in {:?}", self.window);
        let (write_p99_ms, kept_percent) = punctuality(&timings, &window, end);
        Ok(LoadFigures {
            cpu_us_per_sample: cpu_seconds * 1e6 / (acked as f64 * f64::from(SAMPLES_PER_REQUEST)),
            write_p99_ms,
            kept_percent,
            query_ms: query_ms(cluster, &senders[0])?,
        })
    }

    /// For each node, a sender of one sample per series.
    fn senders(&self, cluster: &Deployment) -> Vec<Blast> {
        let series = self.series.next_multiple_of(SAMPLES_PER_REQUEST);
        let step_ms = i64::from(series) * 1000 / i64::from(self.rate);
        // One step ago, so that the following samples are newer.
        let cadence = Cadence { start_ms: now_ms() - step_ms, step_ms };
        let sender = |(node, url): (usize, String)| {
            // Each counter is hashed to a partition on its own, and none has stale markers, which counts would miss.
            let fleet = Fleet {
                hosts: series / SERIES_PER_HOST,
                series_per_host: SERIES_PER_HOST,
                run: format!("{}-{node}", self.rate),
                shape: Shape::Counters,
            };
            let load = LoadPlan { fleet, cadence, samples_per_request: SAMPLES_PER_REQUEST };
            let pace = Pace { connections: series / SAMPLES_PER_REQUEST, ..Pace::default() };
            Blast { pace, ..Blast::new(url, load, 1) }
        };
        cluster.write_urls().into_iter().enumerate().map(sender).collect()
    }

    /// The same senders, continuing their series at the rate until the end of the window.
    fn on_schedule(&self, mut senders: Vec<Blast>, watch: Stopwatch) -> anyhow::Result<Vec<Blast>> {
        let interval = Duration::from_secs(SAMPLES_PER_REQUEST.into()) / self.rate;
        let (nodes, start_ms) = (u32::try_from(senders.len())?, now_ms());
        let samples = (self.warm_up + self.window).as_secs() * u64::from(self.rate);
        for (node, sender) in (0..nodes).zip(&mut senders) {
            sender.load.cadence.start_ms = start_ms;
            sender.ticks = u32::try_from(samples.div_ceil(sender.load.fleet.n_series().into()))?;
            sender.pace.rate = Some(self.rate.into());
            sender.pace.origin = Some((watch, interval * node / nodes));
        }
        Ok(senders)
    }

    /// Waits for the end of the window. Returns its actual bounds, and the cluster's CPU seconds between them.
    fn measure(
        &self,
        cluster: &Deployment,
        watch: Stopwatch,
        progress: &impl Fn(&str) -> anyhow::Result<()>,
    ) -> anyhow::Result<(Range<Duration>, f64)> {
        watch.wait_until(self.warm_up);
        let (start, before) = (watch.elapsed(), cluster.cpu_seconds()?);
        progress(&format!("measuring for {:?}", self.window))?;
        watch.wait_until(self.warm_up + self.window);
        Ok((start..watch.elapsed(), cluster.cpu_seconds()? - before))
    }
}

/// Those of all requests on a sender's schedule, including any that it did not get to send.
fn timings(sender: &Blast, report: &BlastReport) -> Vec<Timing> {
    let acks: HashMap<u64, Duration> = report.acks.iter().copied().collect();
    let per_tick = sender.load.fleet.n_series() / SAMPLES_PER_REQUEST;
    let requests = 0..u64::from(sender.ticks) * u64::from(per_tick);
    requests
        .filter_map(|request| Some((sender.due(request)?, acks.get(&request).copied())))
        .collect()
}

/// The p99 latency in milliseconds of the requests that were due in `window`, and the percentage that was acknowledged in
/// time. A request without an acknowledgement counts as if it had got one at `end`.
fn punctuality(timings: &[Timing], window: &Range<Duration>, end: Duration) -> (f64, usize) {
    let (mut latencies_us, mut in_time) = (Vec::new(), 0);
    for (due, acked) in timings.iter().filter(|(due, _)| window.contains(due)) {
        let latency = acked.unwrap_or(end).saturating_sub(*due);
        latencies_us.push(u32::try_from(latency.as_micros()).unwrap_or(u32::MAX));
        in_time += usize::from(acked.is_some_and(|acked| acked <= window.end + GRACE));
    }
    let percent = in_time * 100 / latencies_us.len().max(1);
    (Latency::of(latencies_us).p99, percent)
}

/// Checks that queries count the acknowledged samples of each sender.
fn verify(cluster: &Deployment, senders: &[Blast], reports: &[BlastReport]) -> anyhow::Result<()> {
    let clients = cluster.query_clients();
    for ((sender, report), client) in senders.iter().zip(reports).zip(clients.iter().cycle()) {
        let LoadPlan { fleet, cadence, .. } = &sender.load;
        // The range begins and ends between two samples.
        let time_ms = cadence.at(sender.ticks) - cadence.step_ms / 2;
        let range_ms = i64::from(sender.ticks) * cadence.step_ms;
        let (run, mut attempt) = (&fleet.run, 0);
        let mut count = || {
            // The peer caches the series of a selector for ten seconds, even while it is still creating them.
            attempt += 1;
            let selector = format!(r#"{{run="{run}",attempt!="{attempt}"}}"#);
            let query = format!("sum(count_over_time({selector}[{range_ms}ms]))");
            let counted = client.vector_with(&query, time_ms, &[NO_CACHE])?;
            anyhow::Ok(counted.first().map_or(Ok(0), |sample| sample.value.1.parse::<u64>())?)
        };
        let mut stored = count()?;
        if let Deployment::VictoriaMetrics(peer) = cluster
            && stored < report.samples_acked
        {
            await_some(VISIBILITY_TIMEOUT, || {
                peer.flush()?;
                stored = count()?;
                anyhow::Ok((stored >= report.samples_acked).then_some(()))
            })?;
        }
        let acked = report.samples_acked;
        ensure!(
            is_complete(stored, report),
            "{acked} samples of sender {run} were acknowledged, but queries count {stored}"
        );
    }
    Ok(())
}

/// Whether `stored` is what was acknowledged. A request that failed may have been stored as well.
fn is_complete(stored: u64, report: &BlastReport) -> bool {
    let uncertain = report.unacked.values().sum::<u64>() * u64::from(SAMPLES_PER_REQUEST);
    (report.samples_acked..=report.samples_acked + uncertain).contains(&stored)
}

/// The median latency of an instant query of one series, which is sent to each node in turn.
fn query_ms(cluster: &Deployment, sender: &Blast) -> anyhow::Result<f64> {
    let (clients, LoadPlan { fleet, cadence, .. }) = (cluster.query_clients(), &sender.load);
    let (run, instance) = (&fleet.run, Fleet::instance(0));
    let query = format!(
        r#"node_cpu_seconds_total{{run="{run}",instance="{instance}",cpu="0",mode="idle"}}"#
    );
    let time = |client: &QueryClient| {
        let watch = Stopwatch::start();
        let found = client.vector_with(&query, cadence.at(sender.ticks - 1), &[NO_CACHE])?;
        ensure!(found.len() == 1, "{query} returns {} series", found.len());
        anyhow::Ok(watch.seconds() * 1e3)
    };
    // Opens the connections.
    for client in &clients {
        time(client)?;
    }
    pause(QUERY_DELAY);
    let times = clients.iter().cycle().take(QUERIES).map(time);
    Ok(median(&times.collect::<anyhow::Result<Vec<f64>>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn senders_take_turns_and_unsent_requests_stay_on_the_schedule() {
        let fleet =
            Fleet { hosts: 4, series_per_host: 1000, run: "a".to_owned(), shape: Shape::Counters };
        let cadence = Cadence { start_ms: 0, step_ms: 1000 };
        let plan = LoadPlan { fleet, cadence, samples_per_request: SAMPLES_PER_REQUEST };
        let senders = vec![Blast::new(String::new(), plan, 1); 2];
        let load = SteadyLoad { rate: 4000, series: 4000, warm_up: ms(1000), window: ms(1000) };
        let senders = load.on_schedule(senders, Stopwatch::start()).unwrap();
        let report = BlastReport { acks: vec![(1, ms(900))], ..BlastReport::default() };
        assert_eq!(
            timings(&senders[1], &report),
            [(ms(250), None), (ms(750), Some(ms(900))), (ms(1250), None), (ms(1750), None)]
        );
    }

    #[test]
    fn latency_counts_from_the_due_time_of_requests_in_the_window() {
        let (window, end) = (ms(1000)..ms(2000), ms(5000));
        let mut timings = vec![(ms(0), Some(ms(1500))), (ms(1000), Some(ms(1600)))];
        assert_eq!(punctuality(&timings, &window, end), (600.0, 100));
        timings.push((ms(1400), Some(ms(3100))));
        assert_eq!(punctuality(&timings, &window, end), (1700.0, 50));
        timings.push((ms(1800), None));
        assert_eq!(punctuality(&timings, &window, end), (3200.0, 33));
    }

    #[test]
    fn only_failed_requests_excuse_a_difference_and_never_a_loss() {
        let mut report = BlastReport { samples_acked: 4000, ..BlastReport::default() };
        let verdicts =
            |report: &BlastReport| [3999, 4000, 6000, 6001].map(|n| is_complete(n, report));
        assert_eq!(verdicts(&report), [false, true, false, false]);
        report.unacked.insert(503, 1);
        assert_eq!(verdicts(&report), [false, true, true, false]);
    }
}
