//! Sends scrapes of all hosts, one after the other, so that the samples of each series arrive in order.
//!
//! A request is sent again until it is acknowledged, as Prometheus does.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use testkit::clock::{Stopwatch, pause};

use super::workload::{REQUEST_HOSTS, Workload};
use crate::blast::join;
use crate::http::{HttpConnection, PostResponse, PostTarget};
use crate::template::RequestTemplate;

/// With ten million series, these keep up while a request takes less than 48 ms on average.
const CONNECTIONS: u32 = 16;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) struct Sender<'a> {
    workload: &'a Workload,
    connections: Vec<Connection>,
    requests: Vec<Request>,
    /// The number of scrapes that were begun.
    scrapes: u32,
}

/// The times at which requests are due. Those of a scrape are spread evenly over its interval.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timetable {
    pub(super) start: Stopwatch,
    /// The scrape that begins at `start`.
    pub(super) first_scrape: u32,
}

/// The worst outcomes of some writes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Writes {
    /// The attempts that were not acknowledged.
    pub(super) failed: u32,
    /// From the first attempt to the acknowledgement.
    pub(super) longest: Duration,
    /// From the time at which a request was due to its acknowledgement.
    pub(super) longest_delay: Duration,
}

/// The request of some neighboring hosts, which is reused for each scrape.
#[derive(Debug, Default)]
struct Request {
    template: Option<RequestTemplate>,
    acknowledged_scrapes: u32,
}

#[derive(Debug)]
struct Connection {
    target: PostTarget,
    open: Option<HttpConnection>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(workload: &'a Workload, url: &str) -> anyhow::Result<Self> {
        let target = PostTarget::new(url, "/api/v1/write")?;
        let connections = (0..CONNECTIONS.min(workload.requests()))
            .map(|_| Connection { target: target.clone(), open: None })
            .collect();
        let requests = (0..workload.requests()).map(|_| Request::default()).collect();
        Ok(Self { workload, connections, requests, scrapes: 0 })
    }

    pub(super) const fn scrapes(&self) -> u32 {
        self.scrapes
    }

    pub(super) fn acknowledged_scrapes(&self, position: u32) -> u32 {
        self.requests[(position / REQUEST_HOSTS) as usize].acknowledged_scrapes
    }

    /// Call it before a pause. A connection that the server has closed meanwhile would count as a failed write.
    pub(super) fn disconnect(&mut self) {
        for connection in &mut self.connections {
            connection.open = None;
        }
    }

    /// Sends the next scrape, or its requests until `is_stopped`. Without a timetable, all are due at once.
    pub(super) fn send_scrape(
        &mut self,
        timetable: Option<Timetable>,
        is_stopped: &AtomicBool,
    ) -> anyhow::Result<Writes> {
        let workload = self.workload;
        let number = self.scrapes;
        self.scrapes += 1;
        let queue = Mutex::new((0..).zip(&mut self.requests));
        let next =
            || queue.lock().map(|mut it| it.next()).map_err(|_| anyhow!("a sender panicked"));
        let send = |connection: &mut Connection| {
            let mut writes = Writes::default();
            while let Some((index, request)) = next()? {
                let body = workload.request(index, number, &mut request.template)?;
                let wait = |timetable: Timetable| timetable.await_turn(workload, number, index);
                let lateness = timetable.map_or(Duration::ZERO, wait);
                let watch = Stopwatch::start();
                let Some(failed) = connection.deliver(body, is_stopped)? else { break };
                let longest = watch.elapsed();
                writes.add(Writes { failed, longest, longest_delay: lateness + longest });
                request.acknowledged_scrapes = number + 1;
            }
            anyhow::Ok(writes)
        };
        thread::scope(|scope| {
            let connections = self.connections.iter_mut();
            let threads: Vec<_> = connections.map(|it| scope.spawn(|| send(it))).collect();
            let mut writes = Writes::default();
            for thread in threads {
                writes.add(join(thread).with_context(|| format!("send scrape {number}"))?);
            }
            Ok(writes)
        })
    }
}

impl Timetable {
    /// Waits until request `index` of scrape `number` is due. Returns how long ago that was.
    fn await_turn(self, workload: &Workload, number: u32, index: u32) -> Duration {
        let interval = workload.profile.interval();
        let due = interval * (number - self.first_scrape) + interval * index / workload.requests();
        self.start.wait_until(due);
        self.start.elapsed().saturating_sub(due)
    }
}

impl Writes {
    pub(super) fn add(&mut self, other: Self) {
        self.failed += other.failed;
        self.longest = self.longest.max(other.longest);
        self.longest_delay = self.longest_delay.max(other.longest_delay);
    }
}

impl Connection {
    /// Returns the number of failed attempts, or none if it has stopped without an acknowledgement.
    fn deliver(&mut self, body: &[u8], is_stopped: &AtomicBool) -> anyhow::Result<Option<u32>> {
        let watch = Stopwatch::start();
        let mut failed = 0;
        while !is_stopped.load(Ordering::Relaxed) {
            let reason = match self.post(body) {
                Ok(PostResponse { status: 200..300, .. }) => return Ok(Some(failed)),
                Ok(PostResponse { status: status @ (429 | 500..), text, .. }) => {
                    format!("{status} {text}")
                }
                Ok(PostResponse { status, text, .. }) => bail!("rejected: {status} {text}"),
                Err(error) => format!("{error:#}"),
            };
            ensure!(
                watch.elapsed() < REQUEST_TIMEOUT,
                "not acknowledged after {REQUEST_TIMEOUT:?}: {reason}"
            );
            failed += 1;
            pause(RETRY_PAUSE);
        }
        Ok(None)
    }

    fn post(&mut self, body: &[u8]) -> anyhow::Result<PostResponse> {
        let mut open = self.open.take().map_or_else(|| HttpConnection::open(&self.target), Ok)?;
        let response = open.post(&self.target, body)?;
        self.open = response.is_kept.then_some(open);
        Ok(response)
    }
}
