//! Which gateways are there to scrape. The leader of the meta group keeps that in memory, and has the group change its
//! table only when one comes or goes.
//!
//! ```text
//!  gateway ── a sign of life a second ──► live ─ somebody came or went ─► ScheduleScrapers ─► meta group ─► everybody
//!                                          │
//!  /api/v1/targets ── question ──► questions ──► all other gateways
//! ```
//!
//! A new leader knows nobody at first. Gateways look for it at once, and the lists stay as they are meanwhile.

pub(crate) mod live;
mod registry;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use chassis::telemetry::list;
use cluster::clock::ClockReading;
use cluster::scrapers::{ScraperList, ScraperSchedule};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::meta::{ReportAnswer, ScrapingGateway};
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::coordination::questions::Questions;
use crate::meta::MetaCommand;
use crate::meta::access::AccessError;
use crate::meta::scrapers::ClusterFeature;
use crate::status::levels::FeatureError;
use crate::status::{NodeStatus, ReportSource};
use live::LiveGateways;

pub(crate) use registry::MetaScrapers;

/// Between two looks for gateways that have fallen silent.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Before all nodes are asked again whether they know scraping.
const LEVEL_INTERVAL: Duration = Duration::from_secs(2);

/// The gateways that have enlisted with this node. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct EnlistedGateways {
    enlisted: Arc<Mutex<Enlisted>>,
    questions: Questions,
    /// Somebody came, or wants to go.
    news: Arc<Notify>,
    job_sets: Gauge,
}

/// Empty on a node that does not lead the meta group.
#[derive(Debug, Default)]
struct Enlisted {
    live: Option<LiveGateways>,
    /// Why nobody scrapes.
    obstacle: String,
}

/// Has the meta group's lists follow who is there.
struct Scheduler {
    status: NodeStatus,
    gateways: EnlistedGateways,
    /// Until then, some node does not know scraping.
    waits_until: Instant,
}

/// Starts to follow who is there.
pub(crate) fn start(status: NodeStatus, gateways: EnlistedGateways, context: &Context) {
    gateways.register(&mut context.metrics.lock());
    status.add_source(Arc::new(gateways.clone()));
    let scheduler = Scheduler { status, gateways, waits_until: Instant::now() };
    context.tasks.spawn_until_stopping("schedule-scrapers", scheduler.run());
}

impl EnlistedGateways {
    /// Registers the metric.
    fn register(&self, registry: &mut Registry) {
        registry.sub_registry_with_prefix("varve_ingester").register(
            "scrape_job_sets",
            "Number of distinct sets of scrape jobs among the cluster's gateways: 1 if all have the same. 0 on \
             nodes that do not lead the meta group",
            self.job_sets.clone(),
        );
    }

    /// What this node reports of them.
    pub(crate) fn report(&self) -> Vec<ScrapingGateway> {
        let enlisted = self.enlisted.lock();
        let all = enlisted.live.iter().flat_map(LiveGateways::all);
        all.map(|it| ScrapingGateway { name: it.name.to_string(), jobs: it.jobs }).collect()
    }

    /// Why nobody scrapes.
    #[cfg(test)]
    pub(crate) fn obstacle(&self) -> String {
        self.enlisted.lock().obstacle.clone()
    }

    /// How many different sets of jobs there are.
    #[cfg(test)]
    pub(crate) fn job_sets(&self) -> i64 {
        self.job_sets.get()
    }

    /// Completes when there may be something to do. Takes no time on a node that nobody enlists with.
    async fn news(&self) {
        if self.enlisted.lock().live.is_none() {
            self.news.notified().await;
        } else {
            tokio::time::timeout(POLL_INTERVAL, self.news.notified()).await.ok();
        }
    }

    /// Ends all conversations: another node leads.
    fn dismiss(&self) {
        *self.enlisted.lock() = Enlisted::default();
        self.questions.end();
        self.job_sets.set(0);
    }

    /// The lists that have to hold from now on.
    fn next(&self, schedule: &ScraperSchedule, now: ClockReading) -> Vec<ScraperList> {
        let enlisted = self.enlisted.lock();
        enlisted.live.as_ref().map_or_else(Vec::new, |live| live.next_lists(schedule, now))
    }

    fn count_job_sets(&self) {
        let sets: BTreeSet<u64> = self.report().into_iter().map(|gateway| gateway.jobs).collect();
        self.job_sets.set(i64::try_from(sets.len()).unwrap_or(i64::MAX));
    }

    fn set_obstacle(&self, obstacle: String) {
        let mut enlisted = self.enlisted.lock();
        if enlisted.obstacle != obstacle && !obstacle.is_empty() {
            warn!(reason = %obstacle, "the cluster is not scraping");
        }
        enlisted.obstacle = obstacle;
    }
}

impl Scheduler {
    async fn run(mut self) {
        loop {
            self.gateways.news().await;
            if !self.status.meta.group.leads() {
                self.gateways.dismiss();
                continue;
            }
            self.gateways.count_job_sets();
            if Instant::now() < self.waits_until {
                continue;
            }
            match self.follow().await {
                Ok(()) => self.gateways.set_obstacle(String::new()),
                Err(FeatureError::Access(error)) => {
                    warn!(%error, "failed to update the list of scraping gateways");
                }
                Err(error) => {
                    self.gateways.set_obstacle(error.to_string());
                    if matches!(error, FeatureError::Level(_)) {
                        self.waits_until = Instant::now() + LEVEL_INTERVAL;
                    }
                }
            }
        }
    }

    async fn follow(&self) -> Result<(), FeatureError> {
        let meta = &self.status.meta;
        self.status.begin_feature(ClusterFeature::Scraping).await?;
        let now = || meta.clock.read_agreed();
        if self.gateways.next(&meta.group.machine().scrapers(), now()).is_empty() {
            return Ok(());
        }
        // One that was elected a moment ago may not have the newest lists yet.
        meta.group.ensure_linearizable().await.map_err(AccessError::from)?;
        let lists = self.gateways.next(&meta.group.machine().scrapers(), now());
        if !lists.is_empty() {
            let gateways = list(lists.last().into_iter().flat_map(ScraperList::names));
            info!(gateways, "targets are now sharded across these gateways");
            meta.execute(&MetaCommand::ScheduleScrapers { lists }).await?;
        }
        Ok(())
    }
}

impl ReportSource for EnlistedGateways {
    fn add_to(&self, report: &mut ReportAnswer) {
        report.scrapers = self.report();
    }
}
