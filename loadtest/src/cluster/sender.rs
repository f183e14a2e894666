//! Senders as Prometheus has them: a series belongs to the shard of its ref modulo the number of shards, and a shard has one
//! request in flight, which it retries until it is acknowledged. So the samples of a series stay in order.
//!
//! Each gateway has three senders: one of the tenant that all gateways share, one of a tenant that three gateways share, and
//! one of a tenant of its own. They have 60, 20 and 20 % of its series.

use std::ops::{Range, RangeInclusive};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{bail, ensure};
use testkit::clock::{Stopwatch, pause};

use super::workload::{self, SeriesLabels, choose};
use crate::blast::join;
use crate::http::{HttpConnection, PostResponse, PostTarget};
use crate::identity::{Cadence, mix};
use crate::template::RequestTemplate;

pub(super) const SAMPLES_PER_REQUEST: u32 = 2000;
/// Of all senders of one gateway. Each shard has as many series as any other.
pub(super) const SHARDS_PER_GATEWAY: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a request is retried before the load fails.
const PATIENCE: Duration = Duration::from_secs(120);

/// When a request was due, and when it was acknowledged, if it was.
pub(super) type Timing = (Duration, Option<Duration>);

/// What the senders of one load have in common.
#[derive(Debug)]
pub(super) struct SenderPlan<'a> {
    /// Distinguishes their series from those of other loads.
    pub(super) name: &'a str,
    /// The base URL of each gateway.
    pub(super) urls: &'a [String],
    /// Requests that a shard needs for one sample of each of its series.
    pub(super) requests_per_tick: u32,
    pub(super) seed: u64,
    /// Whether each request goes to a random gateway, as behind a load balancer.
    pub(super) has_random_gateways: bool,
}

/// One Prometheus.
#[derive(Debug)]
pub(super) struct Sender {
    /// The value of its external label `prometheus`.
    pub(super) name: String,
    pub(super) tenant: String,
    /// Selects one of its series.
    pub(super) selector: String,
    shards: Vec<Shard>,
}

#[derive(Debug)]
struct Shard {
    /// Its position among the shards of its gateway.
    turn: u32,
    seed: u64,
    /// Its series in the order of their refs.
    requests: Vec<RequestTemplate>,
    gateways: Vec<(PostTarget, Option<HttpConnection>)>,
    requests_sent: u64,
    requests_acked: u64,
}

/// When each shard sends, regardless of how long its earlier requests take.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    pub(super) watch: Stopwatch,
    pub(super) cadence: Cadence,
    pub(super) first_tick: u32,
    /// Of each shard.
    pub(super) requests: u32,
    /// A shard has one request in each interval, at a random instant.
    pub(super) interval: Duration,
    /// Instead, the shards of a gateway take turns evenly, and all gateways get their requests at the same instants.
    pub(super) is_in_phase: bool,
}

impl SenderPlan<'_> {
    /// Those of all gateways.
    pub(super) fn senders(&self) -> anyhow::Result<Vec<Sender>> {
        let mut senders = Vec::new();
        for gateway in 0..self.urls.len() {
            senders.push(self.sender(gateway, "large", 0..3)?);
            senders.push(self.sender(gateway, &format!("medium-{}", gateway / 3), 3..4)?);
            senders.push(self.sender(
                gateway,
                &format!("small-{gateway}"),
                4..SHARDS_PER_GATEWAY,
            )?);
        }
        Ok(senders)
    }

    /// A sender with a shard for each of `turns`.
    pub(super) fn sender(
        &self,
        gateway: usize,
        tenant: &str,
        turns: Range<u32>,
    ) -> anyhow::Result<Sender> {
        let name = format!("{}-{gateway}-{tenant}", self.name);
        let first_shard = u32::try_from(gateway)? * SHARDS_PER_GATEWAY;
        let seed_of = |turn: u32| mix(mix(self.seed) ^ u64::from(first_shard + turn));
        let (shard_series, shard_count) =
            (self.requests_per_tick * SAMPLES_PER_REQUEST, turns.len());
        let series =
            workload::series(&name, seed_of(turns.start), shard_series as usize * shard_count);
        // `PostTarget` takes static headers, and a run has a few thousand senders at most.
        let headers: &'static str = format!("X-Scope-OrgID: {tenant}\r\n").leak();
        let urls = if self.has_random_gateways { self.urls } else { &self.urls[gateway..=gateway] };
        let connect = |url: &String| {
            anyhow::Ok((PostTarget { headers, ..PostTarget::new(url, "/api/v1/write")? }, None))
        };
        let mut shards = Vec::new();
        for (shard, turn) in turns.enumerate() {
            let own: Vec<&SeriesLabels> = series.iter().skip(shard).step_by(shard_count).collect();
            let ids = ((first_shard + turn) * shard_series..).step_by(SAMPLES_PER_REQUEST as usize);
            let requests = own.chunks(SAMPLES_PER_REQUEST as usize).zip(ids);
            shards.push(Shard {
                turn,
                seed: seed_of(turn),
                requests: requests.map(|(of, id)| RequestTemplate::of_scraped(id, of)).collect(),
                gateways: urls.iter().map(connect).collect::<anyhow::Result<_>>()?,
                requests_sent: 0,
                requests_acked: 0,
            });
        }
        let matchers: Vec<String> =
            series[0].iter().map(|(label, value)| format!("{label}={value:?}")).collect();
        let selector = format!("{{{}}}", matchers.join(","));
        Ok(Sender { name, tenant: tenant.to_owned(), selector, shards })
    }
}

impl Sender {
    /// How many of its samples must be stored: those that were acknowledged, and perhaps those that it gave up on.
    pub(super) fn expected_samples(&self) -> RangeInclusive<u64> {
        let samples = |requests: fn(&Shard) -> u64| {
            self.shards.iter().map(requests).sum::<u64>() * u64::from(SAMPLES_PER_REQUEST)
        };
        samples(|shard| shard.requests_acked)..=samples(|shard| shard.requests_sent)
    }
}

impl Schedule {
    /// Sends until the schedule ends or `stop` is set. Returns the timings of all its requests, including unsent ones.
    pub(super) fn run(
        &self,
        senders: &mut [Sender],
        stop: &AtomicBool,
    ) -> anyhow::Result<Vec<Timing>> {
        let run = |shard: &mut Shard| {
            shard.run(self, stop).inspect_err(|_| stop.store(true, Ordering::Relaxed))
        };
        let shards = senders.iter_mut().flat_map(|sender| &mut sender.shards);
        let timings = thread::scope(|scope| {
            let threads: Vec<_> = shards.map(|shard| scope.spawn(move || run(shard))).collect();
            threads.into_iter().map(join).collect::<anyhow::Result<Vec<Vec<Timing>>>>()
        });
        Ok(timings?.concat())
    }

    fn due(&self, shard: &Shard, request: u32) -> Duration {
        let offset = if self.is_in_phase {
            self.interval * shard.turn / SHARDS_PER_GATEWAY
        } else {
            let millionths = mix(shard.seed ^ u64::from(request)) % 1_000_000;
            self.interval.mul_f64(millionths as f64 / 1e6)
        };
        self.interval * request + offset
    }
}

impl Shard {
    fn run(&mut self, schedule: &Schedule, stop: &AtomicBool) -> anyhow::Result<Vec<Timing>> {
        let mut timings = Vec::new();
        for request in 0..schedule.requests {
            let (due, mut acked) = (schedule.due(self, request), None);
            if !stop.load(Ordering::Relaxed) {
                schedule.watch.wait_until(due);
            }
            if !stop.load(Ordering::Relaxed) {
                acked = self.send(schedule, request, stop)?.then(|| schedule.watch.elapsed());
            }
            timings.push((due, acked));
        }
        Ok(timings)
    }

    /// Returns whether the request was acknowledged before `stop` was set.
    fn send(
        &mut self,
        schedule: &Schedule,
        request: u32,
        stop: &AtomicBool,
    ) -> anyhow::Result<bool> {
        let per_tick = u32::try_from(self.requests.len())?;
        let tick = schedule.first_tick + request / per_tick;
        let body = self.requests[(request % per_tick) as usize].at(schedule.cadence, tick)?;
        let gateway = choose(mix(self.seed) ^ self.requests_sent, self.gateways.len());
        let (target, connection) = &mut self.gateways[gateway];
        self.requests_sent += 1;
        let watch = Stopwatch::start();
        while !stop.load(Ordering::Relaxed) {
            let failure = match post(target, connection, body) {
                Ok(PostResponse { status: 200..=299, .. }) => {
                    self.requests_acked += 1;
                    return Ok(true);
                }
                Ok(PostResponse { status: 429 | 500..=599, text, .. }) => text,
                Ok(PostResponse { status, text, .. }) => bail!("a write got {status}: {text}"),
                Err(error) => format!("{error:#}"),
            };
            ensure!(watch.elapsed() < PATIENCE, "a write has failed for {PATIENCE:?}: {failure}");
            pause(RETRY_PAUSE);
        }
        Ok(false)
    }
}

/// Keeps the connection if it can be used again.
fn post(
    target: &PostTarget,
    connection: &mut Option<HttpConnection>,
    body: &[u8],
) -> anyhow::Result<PostResponse> {
    let mut open = connection.take().map_or_else(|| HttpConnection::open(target), Ok)?;
    let response = open.post(target, body)?;
    *connection = response.is_kept.then_some(open);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn senders() -> Vec<Sender> {
        let urls = ["http://127.0.0.1:1".to_owned(), "http://127.0.0.1:2".to_owned()];
        let plan = SenderPlan {
            name: "a",
            urls: &urls,
            requests_per_tick: 1,
            seed: 1,
            has_random_gateways: false,
        };
        plan.senders().unwrap()
    }

    fn schedule(is_in_phase: bool) -> Schedule {
        Schedule {
            watch: Stopwatch::start(),
            cadence: Cadence { start_ms: 0, step_ms: 1000 },
            first_tick: 0,
            requests: 2,
            interval: Duration::from_secs(1),
            is_in_phase,
        }
    }

    /// The due times of a sender that is stopped before its first request.
    fn due_ms(is_in_phase: bool, sender: &mut Sender) -> Vec<u128> {
        let timings =
            schedule(is_in_phase).run(std::slice::from_mut(sender), &AtomicBool::new(true));
        timings.unwrap().iter().map(|(due, _)| due.as_millis()).collect()
    }

    #[test]
    fn senders_are_due_together_only_in_phase_and_unsent_requests_stay_on_the_schedule() {
        let mut senders = senders();
        let tenants: Vec<&str> = senders.iter().map(|sender| sender.tenant.as_str()).collect();
        assert_eq!(tenants, ["large", "medium-0", "small-0", "large", "medium-0", "small-1"]);
        for at in [0, 3] {
            assert_eq!(due_ms(true, &mut senders[at]), [0, 1000, 200, 1200, 400, 1400]);
        }
        let random = due_ms(false, &mut senders[0]);
        assert_eq!(random.iter().map(|ms| ms / 1000).collect::<Vec<_>>(), [0, 1, 0, 1, 0, 1]);
        assert_eq!(random, due_ms(false, &mut senders[0]));
        assert_ne!(random, due_ms(false, &mut senders[3]));
    }

    #[test]
    fn only_an_abandoned_request_excuses_a_difference_and_never_a_loss() {
        let mut sender = senders().remove(0);
        (sender.shards[0].requests_sent, sender.shards[0].requests_acked) = (2, 2);
        assert_eq!(sender.expected_samples(), 4000..=4000);
        sender.shards[1].requests_sent = 1;
        assert_eq!(sender.expected_samples(), 4000..=6000);
    }
}
