//! The clients of a cluster: senders of live series with churn, users of dashboards, and a reader of the newest samples.
//!
//! Each client asks all nodes in turn, including those that are down. A *position* in the fleet has one host at a time.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause, this_second_ms};
use testkit::query::{QueryClient, seconds};

use super::answers::Matrix;
use super::journal::{Journal, lock};
use super::samples::{OFFSET_MS, Samples};
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::fleet::{Fleet, SERIES_MAX, Shape};
use crate::http::{HttpConnection, PostResponse, PostTarget};
use crate::identity::{Cadence, mix};
use crate::peers::dashboard::PANELS;
use crate::template::{Compression, RequestTemplate};

const HOST_SERIES: u32 = 1_000;
/// A host is replaced after this many ticks, which are three hours at an interval of 15 s.
pub(super) const HOST_TICKS: u32 = 720;
const SENDERS_MAX: u32 = 30;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The longest time from when a request is due until its acknowledgement.
const WRITE_DELAY_MS_MAX: i64 = MINUTE_MS;
const REFRESH_MS: i64 = 30_000;
/// The range, the step and the window of each user's dashboard.
const DASHBOARDS: [(i64, i64, &str); 3] =
    [(15 * MINUTE_MS, 15_000, "1m"), (HOUR_MS, 30_000, "5m"), (14 * DAY_MS, HOUR_MS, "1h")];
/// Panels may be empty for this long after the start.
const WARM_UP_MS: i64 = 2 * MINUTE_MS;
const READ_INTERVAL_MS: i64 = 2_000;

/// A node as the clients know it.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    pub(super) url: String,
    pub(super) pid: u32,
    /// Queries that begin before this time may fail.
    pub(super) excused_until_ms: i64,
}

/// The latencies and failed attempts of all clients.
#[derive(Debug, Default)]
pub(super) struct Requests {
    /// From the first attempt to the acknowledgement.
    pub(super) writes_us: Vec<u32>,
    pub(super) recent_panels_us: Vec<u32>,
    pub(super) archive_panels_us: Vec<u32>,
    pub(super) write_retries: u64,
    pub(super) query_failures: u64,
}

#[derive(Debug)]
pub(super) struct Traffic<'a> {
    pub(super) samples: Samples,
    pub(super) endpoints: &'a Mutex<Vec<Endpoint>>,
    journal: &'a Journal,
    positions: u32,
    /// The number of ticks that each sender has completed.
    progress: Vec<AtomicU32>,
    requests: Mutex<Requests>,
    is_over: AtomicBool,
}

/// The connections of one sender, by URL.
type Connections = BTreeMap<String, HttpConnection>;

impl<'a> Traffic<'a> {
    /// Traffic whose first tick is now.
    pub(super) fn new(
        series: u32,
        shape: Shape,
        step_ms: i64,
        endpoints: &'a Mutex<Vec<Endpoint>>,
        journal: &'a Journal,
    ) -> Self {
        let positions = series.div_ceil(HOST_SERIES);
        let hosts = SERIES_MAX / HOST_SERIES;
        let fleet = Fleet { hosts, series_per_host: HOST_SERIES, run: "live".to_owned(), shape };
        Self {
            samples: Samples::new(
                fleet,
                Cadence { start_ms: this_second_ms() + OFFSET_MS, step_ms },
            ),
            endpoints,
            journal,
            positions,
            progress: (0..positions.min(SENDERS_MAX)).map(|_| AtomicU32::new(0)).collect(),
            requests: Mutex::default(),
            is_over: AtomicBool::new(false),
        }
    }

    /// Runs the clients until `work` returns.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            for (first, progress) in (0..).zip(&self.progress) {
                scope.spawn(move || {
                    self.journal.check("a sender has stopped", self.send(first, progress))
                });
            }
            for user in 0..DASHBOARDS.len() {
                scope.spawn(move || self.refresh_dashboard(user));
            }
            scope.spawn(|| self.read_newest());
            let outcome = work();
            self.is_over.store(true, Ordering::Relaxed);
            outcome
        })
    }

    /// The time up to which all samples are acknowledged.
    pub(super) fn complete_ms(&self) -> i64 {
        let ticks = self.progress.iter().map(|ticks| ticks.load(Ordering::Acquire)).min();
        self.samples.cadence.at(ticks.unwrap_or_default()) - 1
    }

    /// Returns the requests since the last call.
    pub(super) fn take_requests(&self) -> Requests {
        std::mem::take(&mut *lock(&self.requests))
    }

    /// Waits until `offset_ms` after the first tick. Returns false if the traffic has ended.
    pub(super) fn wait_until(&self, offset_ms: i64) -> bool {
        while !self.is_over.load(Ordering::Relaxed) {
            let left_ms = offset_ms - self.elapsed_ms();
            if left_ms <= 0 {
                return true;
            }
            pause(Duration::from_millis(left_ms.unsigned_abs().min(1_000)));
        }
        false
    }

    fn elapsed_ms(&self) -> i64 {
        now_ms() - self.samples.cadence.start_ms
    }

    fn endpoint(&self, turn: usize) -> (usize, String) {
        let endpoints = lock(self.endpoints);
        let node = turn % endpoints.len();
        (node, endpoints[node].url.clone())
    }

    /// Sends one sender's share of the positions, spread over each interval.
    fn send(&self, first: u32, progress: &AtomicU32) -> anyhow::Result<()> {
        let Samples { fleet, cadence, .. } = &self.samples;
        let encode =
            |host| RequestTemplate::new(fleet, self.samples.series_of(host), Compression::Patched);
        let positions = (first..self.positions).step_by(self.progress.len());
        let mut requests: Vec<_> = positions.map(|position| (position, encode(position))).collect();
        let mut connections = Connections::new();
        loop {
            let tick = progress.load(Ordering::Relaxed);
            for (position, request) in &mut requests {
                let host = host_at(*position, self.positions, tick);
                ensure!(host < fleet.hosts, "the fleet has no further hosts");
                if request.series != self.samples.series_of(host) {
                    *request = encode(host);
                }
                let due_ms = i64::from(tick * self.positions + *position) * cadence.step_ms
                    / i64::from(self.positions);
                if !self.wait_until(due_ms) {
                    return Ok(());
                }
                self.deliver(
                    &mut connections,
                    (tick + *position) as usize,
                    request.at(*cadence, tick)?,
                )?;
                self.samples.acknowledge(host, tick..tick + 1);
                let delay_ms = self.elapsed_ms() - due_ms;
                if delay_ms > WRITE_DELAY_MS_MAX {
                    self.journal.violation("a sender is behind", &format!("by {delay_ms} ms"));
                }
            }
            progress.store(tick + 1, Ordering::Release);
        }
    }

    /// Sends a request until it is acknowledged. A rejection is a violation, but is retried too, so that later checks stay valid.
    fn deliver(
        &self,
        connections: &mut Connections,
        mut turn: usize,
        body: &[u8],
    ) -> anyhow::Result<()> {
        let watch = Stopwatch::start();
        loop {
            let (_, url) = self.endpoint(turn);
            let response = post(connections, &url, body);
            match response.as_ref().map(|response| response.status) {
                Ok(200..300) => break,
                Ok(500..600) | Err(_) => {}
                // By default, Prometheus does not retry a 429 either.
                Ok(_) => self.journal.violation(
                    "Prometheus would have dropped samples",
                    &format!("{url}: {response:?}"),
                ),
            }
            lock(&self.requests).write_retries += 1;
            let is_stuck = watch.seconds() * 1e3 > WRITE_DELAY_MS_MAX as f64;
            ensure!(!(is_stuck && self.is_over.load(Ordering::Relaxed)), "{url}: {response:?}");
            turn += 1;
            pause(RETRY_PAUSE);
        }
        lock(&self.requests).writes_us.push(microseconds(watch));
        Ok(())
    }

    fn refresh_dashboard(&self, user: usize) {
        let (range_ms, step_ms, window) = DASHBOARDS[user];
        let mut due_ms = REFRESH_MS * user as i64 / DASHBOARDS.len() as i64;
        let mut turn = user;
        while self.wait_until(due_ms) {
            let end_ms = now_ms() / step_ms * step_ms;
            let [start, end, step] = [end_ms - range_ms, end_ms, step_ms].map(seconds);
            for (panel, query) in PANELS.iter().enumerate() {
                let query = query.replace("WINDOW", window);
                let params =
                    [("query", &*query), ("start", &start), ("end", &end), ("step", &step)];
                let took_us = self.query(turn + panel, |url| {
                    let found: Matrix =
                        QueryClient::new(url).data("/api/v1/query_range", &params)?;
                    ensure!(due_ms < WARM_UP_MS || !found.result.is_empty(), "{params:?} is empty");
                    Ok(())
                });
                let mut requests = lock(&self.requests);
                if range_ms > DAY_MS {
                    requests.archive_panels_us.extend(took_us);
                } else {
                    requests.recent_panels_us.extend(took_us);
                }
            }
            due_ms = self.elapsed_ms().max(due_ms + REFRESH_MS);
            turn += 1;
        }
    }

    /// Reads the last acknowledged samples of random hosts.
    fn read_newest(&self) {
        let mut turn = 0;
        while self.wait_until(self.elapsed_ms() + READ_INTERVAL_MS) {
            turn += 1;
            let hosts = self.samples.hosts(i64::MAX).into_iter();
            let chosen = hosts.min_by_key(|(host, _)| mix(mix(turn as u64) ^ u64::from(*host)));
            let Some((host, ticks)) = chosen else { continue };
            let newest = ticks.start.max(ticks.end.saturating_sub(4))..ticks.end;
            self.query(turn, |url| self.samples.read(url, host, newest, self.journal).map(drop));
        }
    }

    /// Asks one node, and returns the latency of a success in microseconds.
    fn query(&self, turn: usize, ask: impl FnOnce(&str) -> anyhow::Result<()>) -> Option<u32> {
        let (node, url) = self.endpoint(turn);
        let began_ms = now_ms();
        let watch = Stopwatch::start();
        let Err(error) = ask(&url).context(url) else { return Some(microseconds(watch)) };
        lock(&self.requests).query_failures += 1;
        if began_ms > lock(self.endpoints)[node].excused_until_ms {
            self.journal.violation("a query of a running node has failed", &format!("{error:#}"));
        }
        None
    }
}

/// The host at a position. The replacements are spread evenly over [`HOST_TICKS`].
const fn host_at(position: u32, positions: u32, tick: u32) -> u32 {
    let first_age = ((position + 1) * HOST_TICKS - 1) / positions;
    (first_age + tick) / HOST_TICKS * positions + position
}

fn post(connections: &mut Connections, url: &str, body: &[u8]) -> anyhow::Result<PostResponse> {
    let target = PostTarget::new(url, "/api/v1/write")?;
    let mut connection =
        connections.remove(url).map_or_else(|| HttpConnection::open(&target), Ok)?;
    let response = connection.post(&target, body)?;
    if response.is_kept {
        connections.insert(url.to_owned(), connection);
    }
    Ok(response)
}

fn microseconds(watch: Stopwatch) -> u32 {
    u32::try_from(watch.elapsed().as_micros()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_third_of_the_hosts_is_replaced_each_hour() {
        let replaced = |tick| (0..300).filter(|at| host_at(*at, 300, tick) != *at).count();
        assert_eq!([0, 120, 240, 720].map(replaced), [0, 50, 100, 300]);
    }
}
