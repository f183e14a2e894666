//! An open-loop load on every node of a cluster: what it costs, and whether its samples can be queried afterwards.
//!
//! ```text
//!  create the series ─▶ count ─▶ splits ─▶ warm-up ─▶ measured window ─▶ count ─▶ queries of one series
//!                                          └── one uninterrupted schedule ──┘
//! ```
//!
//! Each node has its own [senders](super::sender). The time that a request waits for its predecessor in its shard counts
//! towards its latency. The peer ignores the tenant header, and stores all series under one tenant.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::query::{NO_CACHE, QueryClient};
use testkit::wait::await_some;

use super::deployment::Deployment;
use super::sender::{
    SAMPLES_PER_REQUEST, SHARDS_PER_GATEWAY, Schedule, Sender, SenderPlan, Timing,
};
use crate::blast::{Latency, join};
use crate::counters::Counters;
use crate::identity::Cadence;
use crate::report::median;

/// The names of events, and the metrics that count them.
pub(super) const EVENTS: [(&str, &str); 5] = [
    ("Write requests", "varve_gateway_requests_total"),
    ("Log writes", "varve_ingester_log_batch_bytes_count"),
    ("Log syncs", "varve_ingester_log_sync_seconds_count"),
    ("Raft messages received", "varve_ingester_log_message_entries_count"),
    ("Log entries received", "varve_ingester_log_message_entries_sum"),
];
/// A cluster has kept the rate if it has acknowledged all requests this long after the end of the window.
const GRACE: Duration = Duration::from_secs(1);
/// Longest wait for the peer, which acknowledges samples before it stores them, to return them.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the background work that the load and the counting have caused.
const QUERY_DELAY: Duration = Duration::from_secs(1);
const QUERIES: usize = 101;

/// How requests arrive at each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Inflow {
    /// Samples per second.
    pub(super) rate: u32,
    /// Whether all nodes get their requests at the same instants, instead of random ones.
    pub(super) is_in_phase: bool,
}

/// What each node receives.
#[derive(Debug, Clone, Copy)]
pub(super) struct SteadyLoad {
    pub(super) inflow: Inflow,
    /// Rounded up to whole requests of each shard.
    pub(super) series: u32,
    pub(super) seed: u64,
    pub(super) has_random_gateways: bool,
    /// The longest wait for the splits and moves that its series cause.
    pub(super) settle_timeout: Duration,
    pub(super) warm_up: Duration,
    pub(super) window: Duration,
}

/// The results of a load.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LoadFigures {
    pub(super) cpu_us_per_sample: f64,
    pub(super) write_p99_ms: f64,
    /// Of the requests that were due in the window, those acknowledged by its end and [`GRACE`]; rounded down.
    pub(super) kept_percent: usize,
    pub(super) query_ms: f64,
    /// At the end of the window.
    pub(super) partitions: Option<usize>,
    /// Whether splits and moves had stopped before the load, and it has caused no further split.
    pub(super) is_settled: Option<bool>,
    pub(super) cache_miss_percent: Option<f64>,
    /// None without zones.
    pub(super) cross_zone_bytes_per_sample: Option<f64>,
    /// Each of [`EVENTS`] per node and second, if the servers count it.
    pub(super) events: [Option<f64>; EVENTS.len()],
}

/// What a cluster did while it was measured.
struct Measurement {
    window: Range<Duration>,
    cpu_seconds: f64,
    counters: Counters,
}

impl SteadyLoad {
    /// Runs it, and passes the name of each phase to `progress`.
    pub(super) fn run(
        &self,
        cluster: &Deployment,
        progress: impl Fn(&str) -> anyhow::Result<()>,
    ) -> anyhow::Result<LoadFigures> {
        progress("creating series")?;
        let Inflow { rate, is_in_phase } = self.inflow;
        let (name, urls) = (format!("{rate}-{is_in_phase}"), cluster.write_urls());
        let plan = SenderPlan {
            name: &name,
            urls: &urls,
            requests_per_tick: self.series.div_ceil(SHARDS_PER_GATEWAY * SAMPLES_PER_REQUEST),
            seed: self.seed,
            has_random_gateways: self.has_random_gateways,
        };
        let mut senders = plan.senders()?;
        let created_ms = create(cluster, &mut senders, plan.requests_per_tick)?;
        progress("waiting for splits and moves")?;
        let is_settled = cluster.await_settled(self.settle_timeout)?;
        let before = cluster.partitions()?;

        progress(&format!("warming up, pids {}", cluster.pid_list()?))?;
        let schedule = self.schedule(plan.requests_per_tick)?;
        let stop = AtomicBool::new(false);
        let (measured, timings) = thread::scope(|scope| {
            let sending = scope.spawn(|| schedule.run(&mut senders, &stop));
            let measured = self.measure(cluster, schedule.watch, &progress).and_then(|measured| {
                await_some(GRACE, || anyhow::Ok(sending.is_finished().then_some(())))?;
                Ok(measured)
            });
            stop.store(true, Ordering::Relaxed);
            (measured, join(sending))
        });
        let (timings, end) = (timings?, schedule.watch.elapsed());
        let Measurement { window, cpu_seconds, counters } = measured?;
        let partitions = cluster.partitions()?;

        progress("counting samples, then querying")?;
        let last_ms = schedule.cadence.at(schedule.requests.div_ceil(plan.requests_per_tick));
        verify(cluster, &senders, created_ms, last_ms)?;
        let acked = timings.iter().filter_map(|(_, acked)| *acked);
        let acked = acked.filter(|acked| window.contains(acked)).count();
        ensure!(acked > 0, "no request was acknowledged in {:?}", self.window);
        let (write_p99_ms, kept_percent) = punctuality(&timings, &window, end);
        let node_seconds =
            window.end.saturating_sub(window.start).as_secs_f64() * urls.len() as f64;
        let samples = acked as f64 * f64::from(SAMPLES_PER_REQUEST);
        let cross_zone_bytes = counters.sum("varve_ingester_cross_zone_sent_bytes_total");
        Ok(LoadFigures {
            cpu_us_per_sample: cpu_seconds * 1e6 / samples,
            write_p99_ms,
            kept_percent,
            query_ms: query_ms(cluster, &senders[0], last_ms)?,
            partitions,
            is_settled: is_settled.map(|is_settled| is_settled && partitions == before),
            cache_miss_percent: cache_miss_percent(&counters),
            cross_zone_bytes_per_sample: (cross_zone_bytes > 0.0)
                .then_some(cross_zone_bytes / samples),
            events: EVENTS.map(|(_, metric)| Some(counters.find(metric)? / node_seconds)),
        })
    }

    /// Continues the series at the rate, from the present until the end of the window.
    fn schedule(&self, requests_per_tick: u32) -> anyhow::Result<Schedule> {
        let Inflow { rate, is_in_phase } = self.inflow;
        let interval =
            Duration::from_secs((SHARDS_PER_GATEWAY * SAMPLES_PER_REQUEST).into()) / rate;
        let step_ms = i64::try_from((interval * requests_per_tick).as_millis())?;
        let requests = (self.warm_up + self.window).as_micros().div_ceil(interval.as_micros());
        Ok(Schedule {
            watch: Stopwatch::start(),
            cadence: Cadence { start_ms: now_ms() - step_ms, step_ms },
            first_tick: 1,
            requests: u32::try_from(requests)?,
            interval,
            is_in_phase,
        })
    }

    /// Waits for the end of the window. Metrics are read outside of it, because that takes CPU time.
    fn measure(
        &self,
        cluster: &Deployment,
        watch: Stopwatch,
        progress: &impl Fn(&str) -> anyhow::Result<()>,
    ) -> anyhow::Result<Measurement> {
        let urls = cluster.storage_urls();
        watch.wait_until(self.warm_up);
        let counted = Counters::read(&urls)?;
        let (start, before) = (watch.elapsed(), cluster.cpu_seconds()?);
        progress(&format!("measuring for {:?}", self.window))?;
        watch.wait_until(self.warm_up + self.window);
        let (window, cpu_seconds) = (start..watch.elapsed(), cluster.cpu_seconds()? - before);
        Ok(Measurement { window, cpu_seconds, counters: Counters::read(&urls)?.since(&counted) })
    }
}

/// The latency of a query of one series, after each node has received one write request and `settle` has returned.
pub(super) fn quiet_query_ms(
    cluster: &Deployment,
    seed: u64,
    settle: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<f64> {
    let urls = cluster.write_urls();
    let plan = SenderPlan {
        name: "query",
        urls: &urls,
        requests_per_tick: 1,
        seed,
        has_random_gateways: false,
    };
    let senders = (0..urls.len()).map(|gateway| plan.sender(gateway, "large", 0..1));
    let mut senders = senders.collect::<anyhow::Result<Vec<Sender>>>()?;
    let created_ms = create(cluster, &mut senders, 1)?;
    settle()?;
    query_ms(cluster, &senders[0], created_ms + 500)
}

/// Sends the first sample of each series as fast as possible, and returns its timestamp.
fn create(cluster: &Deployment, senders: &mut [Sender], requests: u32) -> anyhow::Result<i64> {
    // In the past, so that the following samples are newer.
    let start_ms = now_ms() - 1000;
    let schedule = Schedule {
        watch: Stopwatch::start(),
        cadence: Cadence { start_ms, step_ms: 1 },
        first_tick: 0,
        requests,
        interval: Duration::ZERO,
        is_in_phase: true,
    };
    schedule.run(senders, &AtomicBool::new(false)).context("create the series")?;
    verify(cluster, senders, start_ms, start_ms).context("create the series")?;
    Ok(start_ms)
}

fn cache_miss_percent(counters: &Counters) -> Option<f64> {
    let hits = counters.find("varve_gateway_series_cache_hits_total")?;
    let misses = counters.find("varve_gateway_series_cache_misses_total")?;
    Some(misses * 100.0 / (hits + misses).max(1.0))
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

/// Checks that queries count the acknowledged samples of each sender, whose timestamps are from `first_ms` to `last_ms`.
fn verify(
    cluster: &Deployment,
    senders: &[Sender],
    first_ms: i64,
    last_ms: i64,
) -> anyhow::Result<()> {
    let clients = cluster.query_clients();
    let (time_ms, range_ms) = (last_ms + 500, last_ms - first_ms + 1000);
    for (sender, client) in senders.iter().zip(clients.iter().cycle()) {
        let client = client.clone().of_tenant(&sender.tenant);
        let (name, expected, mut attempt) = (&sender.name, sender.expected_samples(), 0);
        let mut count = || {
            // The peer caches the series of a selector for ten seconds, even while it is still creating them.
            attempt += 1;
            let selector = format!(r#"{{prometheus="{name}",attempt!="{last_ms}-{attempt}"}}"#);
            let query = format!("sum(count_over_time({selector}[{range_ms}ms]))");
            let counted = client.vector_with(&query, time_ms, &[NO_CACHE])?;
            anyhow::Ok(counted.first().map_or(Ok(0), |sample| sample.value.1.parse::<u64>())?)
        };
        let (acked, mut stored) = (*expected.start(), count()?);
        if let Deployment::VictoriaMetrics(peer) = cluster
            && stored < acked
        {
            await_some(VISIBILITY_TIMEOUT, || {
                peer.flush()?;
                stored = count()?;
                anyhow::Ok((stored >= acked).then_some(()))
            })?;
        }
        ensure!(
            expected.contains(&stored),
            "{acked} samples of sender {name} were acknowledged, but queries count {stored}"
        );
    }
    Ok(())
}

/// The median latency of an instant query of one series, which is sent to each node in turn.
fn query_ms(cluster: &Deployment, sender: &Sender, time_ms: i64) -> anyhow::Result<f64> {
    let clients = cluster.query_clients().into_iter().map(|it| it.of_tenant(&sender.tenant));
    let (clients, query): (Vec<QueryClient>, &str) = (clients.collect(), sender.selector.as_str());
    let time = |client: &QueryClient| {
        let watch = Stopwatch::start();
        let found = client.vector_with(query, time_ms, &[NO_CACHE])?;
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
    fn the_schedule_has_the_rate_and_covers_the_window() {
        let load = SteadyLoad {
            inflow: Inflow { rate: 4000, is_in_phase: false },
            series: 20_000,
            seed: 1,
            has_random_gateways: false,
            settle_timeout: ms(0),
            warm_up: ms(1000),
            window: ms(10_000),
        };
        let Schedule { interval, cadence, requests, .. } = load.schedule(2).unwrap();
        assert_eq!((interval, cadence.step_ms, requests), (ms(2500), 5000, 5));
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
}
