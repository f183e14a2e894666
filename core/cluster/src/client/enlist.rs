//! The gateway of this process among those that scrape: says that it is there, hears which targets are its own, and answers
//! what others ask about them.
//!
//! Without a word from the meta group's leader it goes on by the last lists that it knows. At worst, two gateways ask a
//! target for the same instant, which makes one sample.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chassis::grpc::describe;
use chassis::problems::ProblemHandle;
use chassis::{Context, jitter};
use config::scrape_job::{KubernetesJobs, ScrapeSettings};
use futures::future::BoxFuture;
use model::{Clock, Failure, TimestampMs};
use proto::questions::Answer;
use proto::scrapers as pb;
use tokio::sync::watch;
use tonic::{Code, Status};
use tracing::{debug, info, warn};
use xxhash_rust::xxh3::xxh3_64;

use super::meta_leader::RETRY_INTERVAL;
use super::name_clash;
use super::scraper_registry::ScrapersClient;
use super::session::{self, Connection, Event, RoleEnd, TaskEnd, silent};
use crate::clock::ClockProblem;
use crate::scrapers::ScraperSchedule;
use crate::topology::TopologyWatch;

/// Between two signs of life. The leader takes a gateway for dead after four seconds without any.
const SIGN_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader may take to answer one.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long a gateway that stops waits until others have its targets. Mostly that takes three seconds.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// This process among the gateways that scrape, for as long as it has scrape jobs.
#[derive(Debug)]
pub struct Registration {
    client: ScrapersClient,
    schedule: watch::Receiver<Arc<ScraperSchedule>>,
    end: RoleEnd,
}

/// Since when all gateways know each version of the lists.
type KnownSince = BTreeMap<u64, TimestampMs>;

/// The conversation with the leader.
struct Member {
    name: Arc<str>,
    clock: Arc<dyn Clock>,
    is_unfit: Arc<AtomicBool>,
    client: ScrapersClient,
    settings: watch::Receiver<Arc<ScrapeSettings>>,
    schedule: watch::Receiver<Arc<ScraperSchedule>>,
    known_since: watch::Sender<KnownSince>,
    end: TaskEnd,
    clash: ProblemHandle,
    wrong_clock: ClockProblem,
    /// Why nobody scrapes, as it was last logged.
    obstacle: String,
}

impl Registration {
    /// Enlists the gateway `name` for as long as `settings` have jobs.
    #[must_use]
    pub fn start(
        name: &Arc<str>,
        settings: watch::Receiver<Arc<ScrapeSettings>>,
        client: &ScrapersClient,
        context: &Context,
    ) -> Self {
        let client = client.of_gateway(name);
        let topology = client.topology().clone();
        let current = topology.current().scrapers.clone();
        // What others do not know yet, this process has never had.
        let known = current.lists.iter().map(|list| (list.version, TimestampMs::MIN));
        let known_since = watch::Sender::new(known.collect::<KnownSince>());
        let schedule = watch::Sender::new(Arc::new(current.shared(&known_since.borrow())));
        let (role_end, task_end) = session::ends();
        let registration =
            Self { client: client.clone(), schedule: schedule.subscribe(), end: role_end };
        let following = follow(topology, known_since.subscribe(), schedule);
        let member = Member {
            name: Arc::clone(name),
            clock: Arc::clone(&context.clock),
            is_unfit: Arc::clone(&context.is_unfit),
            client,
            settings,
            schedule: registration.schedule.clone(),
            known_since,
            end: task_end,
            clash: name_clash::handle(&context.problems),
            wrong_clock: ClockProblem::new(&context.problems),
            obstacle: String::new(),
        };
        let stopping = context.tasks.stopping();
        context.tasks.spawn("enlist", async move {
            tokio::select! {
                ((), ()) = async { tokio::join!(member.run(), following) } => {}
                () = stopping => {}
            }
        });
        registration
    }

    /// Which gateway scrapes what, always current.
    #[must_use]
    pub fn schedule(&self) -> watch::Receiver<Arc<ScraperSchedule>> {
        self.schedule.clone()
    }

    /// What asks the others.
    #[must_use]
    pub const fn others(&self) -> &ScrapersClient {
        &self.client
    }

    /// Has `answer` answer what others ask from now on.
    pub fn answer_with(
        &self,
        answer: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Failure>> + Send + Sync + 'static,
    ) {
        self.end.answerer.answer_with(answer);
    }

    /// Gives the targets to other gateways. The process should go on scraping until this returns.
    pub async fn leave(&self) {
        if !self.end.leave(LEAVE_TIMEOUT).await {
            warn!(
                "this gateway's targets will miss a scrape: other gateways did not take over in time"
            );
        }
    }
}

impl Member {
    async fn run(mut self) {
        loop {
            if self.has_jobs()
                && let Err(status) = self.take_part().await
            {
                debug!(
                    error = describe(&status),
                    "failed to register this gateway with the meta group's leader"
                );
                if status.code() == Code::AlreadyExists {
                    name_clash::report(&self.clash, &self.name);
                }
                obstacle(&status).into_iter().for_each(|obstacle| self.log_obstacle(obstacle));
            }
            if self.end.is_leaving() {
                return;
            }
            if self.has_jobs() {
                jitter::sleep(RETRY_INTERVAL).await;
                continue;
            }
            self.clash.clear();
            tokio::select! {
                Ok(()) = self.settings.changed() => {}
                Ok(()) = self.end.leaving.changed() => {}
                else => return,
            }
        }
    }

    /// Keeps the gateway registered until the leader releases it.
    async fn take_part(&mut self) -> Result<(), Status> {
        let (requests, stream) = session::requests(self.request(None));
        let enlisted = tokio::time::timeout(SILENCE_MAX, self.client.enlist(stream)).await;
        let replies = enlisted.map_err(|_| silent())??;
        let mut session = self.end.session(Connection { requests, replies }, SILENCE_MAX);
        loop {
            let answer = tokio::select! {
                event = session.next(SIGN_INTERVAL, |reply| reply.question.take()) => match event? {
                    Event::Reply(reply) if reply.is_released => return Ok(()),
                    Event::Reply(reply) => {
                        self.learn(reply);
                        continue;
                    }
                    Event::Due(answer) => answer,
                },
                Ok(()) = self.schedule.changed() => None,
                Ok(()) = self.settings.changed() => None,
                Ok(()) = self.end.leaving.changed() => None,
            };
            session.send(self.request(answer))?;
        }
    }

    /// One that reads Kubernetes objects registers even without a job, so that others can ask why it has none.
    fn has_jobs(&self) -> bool {
        let settings = self.settings.borrow();
        match settings.kubernetes {
            KubernetesJobs::Disabled => !settings.jobs.is_empty(),
            KubernetesJobs::Awaited => false,
            KubernetesJobs::Known { .. } => true,
        }
    }

    fn request(&self, answer: Option<Answer>) -> pb::EnlistRequest {
        let settings = Arc::clone(&self.settings.borrow());
        let missing = match settings.kubernetes {
            KubernetesJobs::Known { missing } => missing,
            KubernetesJobs::Disabled | KubernetesJobs::Awaited => 0,
        };
        pb::EnlistRequest {
            missing,
            cluster: Bytes::copy_from_slice(&self.client.topology().current().cluster),
            name: self.name.to_string(),
            jobs: digest(&settings),
            clock_ms: self.clock.now_ms(),
            is_unfit: self.is_unfit.load(Ordering::Relaxed),
            node: self.client.local_id(),
            version: self.schedule.borrow().version(),
            leaves: !self.has_jobs() || self.end.is_leaving(),
            answer,
        }
    }

    fn learn(&mut self, reply: pb::EnlistReply) {
        let schedule = Arc::clone(&self.schedule.borrow());
        self.known_since.send_if_modified(|known_since| {
            let before = known_since.clone();
            known_since.retain(|version, _| schedule.lists.iter().any(|it| it.version == *version));
            for list in schedule.lists.iter().filter(|it| it.version <= reply.known_version) {
                known_since.entry(list.version).or_insert(reply.known_ms);
            }
            *known_since != before
        });
        self.clash.clear();
        self.wrong_clock.note(reply.is_clock_wrong);
        self.log_obstacle(reply.obstacle);
    }

    fn log_obstacle(&mut self, obstacle: String) {
        if obstacle == self.obstacle {
            return;
        }
        if obstacle.is_empty() {
            info!("this gateway is registered for scraping");
        } else {
            warn!(reason = %obstacle, "the scrape jobs of this process are not running");
        }
        self.obstacle = obstacle;
    }
}

/// Publishes the lists of the topology, together with since when all know them.
async fn follow(
    topology: TopologyWatch,
    mut known_since: watch::Receiver<KnownSince>,
    schedule: watch::Sender<Arc<ScraperSchedule>>,
) {
    let mut topology = topology.subscribe();
    loop {
        let scrapers = topology.borrow_and_update().scrapers.clone();
        let next = scrapers.shared(&known_since.borrow_and_update());
        if **schedule.borrow() != next {
            schedule.send_replace(Arc::new(next));
        }
        tokio::select! {
            Ok(()) = topology.changed() => {}
            Ok(()) = known_since.changed() => {}
            else => return,
        }
    }
}

/// Equal for equal jobs, in whatever order.
fn digest(settings: &ScrapeSettings) -> u64 {
    let mut ids: Vec<[u8; 8]> = settings.jobs.iter().map(|job| job.id.to_le_bytes()).collect();
    ids.sort_unstable();
    xxh3_64(ids.as_flattened())
}

/// What a person has to do about a refusal, if anything.
fn obstacle(status: &Status) -> Option<String> {
    let is_old = status.code() == Code::Unimplemented;
    let old = "the leader of the meta group runs a version that does not support scraping; upgrade all nodes";
    let is_final = is_old || matches!(status.code(), Code::AlreadyExists | Code::PermissionDenied);
    is_final.then(|| if is_old { old } else { status.message() }.to_owned())
}
