//! Scrapes targets: asks each at its instants, and stores what it exposes.
//!
//! ```text
//!  settings ─► pools, one a job ◄─ groups ─ discovery
//!                │ targets
//!                ▼
//!              instants ─► run ─► fetch ─► PageStore ─► Distributor ─► partitions
//!                           ▲
//!                           └─ owner of the instant ─ ScraperSchedule
//! ```
//!
//! Every gateway finds all targets, and asks those whose instant is its own. All have the same instants
//! ([`instants::Grid`]), so a target that moves misses none, and one that two gateways ask has one sample all the same.
//!
//! Limits: a target has one scrape at a time, which ends by its timeout. [`body_room`] bounds the memory of the bodies
//! that are being received. The configuration limits the number of targets (`target_limit`).

mod body_room;
mod failure_log;
mod fetch;
mod global_url;
mod instants;
mod job;
mod metrics;
mod outdated_jobs;
pub(crate) mod page;
pub(crate) mod paging;
mod pool;
mod preview;
pub(crate) mod question;
pub(crate) mod report;
mod run;
mod selection;
mod target;
mod target_labels;
#[cfg(test)]
mod testing;
mod url;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use chassis::problems::ProblemKind;
use cluster::scrapers::ScraperSchedule;
use config::scrape_job::{ScrapeFeatures, ScrapeSettings};
use discovery::Discovery;
use model::{TenantId, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::body_room::BodyRoom;
use self::failure_log::FailureLogs;
use self::instants::{Action, Due, Instants};
use self::metrics::ScrapeMetrics;
use self::outdated_jobs::OutdatedJobs;
use self::page::PageStore;
use self::pool::Pool;
use self::target::Target;
use crate::config::Config;

pub use self::preview::{PreviewOutcome, TargetPreview, preview_targets};

/// Between two checks for service discovery that fails.
const DISCOVERY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What a gateway needs to scrape.
#[derive(Debug, Clone)]
pub struct Scraping {
    /// The gateway's name in the schedule.
    pub name: Arc<str>,
    /// The cluster's id: clusters that scrape the same targets do it at different times.
    pub cluster_id: [u8; 16],
    /// The port on which this process answers HTTP.
    pub port: u16,
    /// Finds the targets.
    pub discovery: Discovery,
    /// The jobs, always current.
    pub settings: watch::Receiver<Arc<ScrapeSettings>>,
    /// Which gateway scrapes what.
    pub schedule: watch::Receiver<Arc<ScraperSchedule>>,
}

/// The scraping part of a gateway. Clones are the same.
#[derive(Debug, Clone)]
pub struct Scraper {
    shared: Arc<Shared>,
}

/// What pools and scrapes have in common.
#[derive(Debug)]
struct Shared {
    context: Context,
    discovery: Discovery,
    pages: Arc<PageStore>,
    instants: Instants,
    metrics: ScrapeMetrics,
    failures: FailureLogs,
    room: BodyRoom,
    pools: Mutex<BTreeMap<String, Arc<Pool>>>,
    settings: watch::Receiver<Arc<ScrapeSettings>>,
    schedule: watch::Receiver<Arc<ScraperSchedule>>,
    outdated: OutdatedJobs,
    name: Arc<str>,
    cluster: [u8; 16],
    port: u16,
    /// Whose series are that no label gives to a tenant.
    tenant: TenantId,
    has_tenants: bool,
    features: ScrapeFeatures,
}

impl Scraper {
    /// Begins to follow the settings, and scrapes.
    pub(crate) fn start(
        config: &Config,
        context: &Context,
        pages: Arc<PageStore>,
        scraping: Scraping,
    ) -> Self {
        let Scraping { name, cluster_id, port, discovery, settings, schedule } = scraping;
        let shared = Arc::new(Shared {
            context: context.clone(),
            discovery,
            pages,
            instants: Instants::default(),
            metrics: ScrapeMetrics::new(),
            failures: FailureLogs::default(),
            room: BodyRoom::new(
                config.in_flight_bytes_max,
                config.memory_limit_bytes,
                context.memory.clone(),
            ),
            pools: Mutex::default(),
            settings: settings.clone(),
            schedule,
            outdated: OutdatedJobs::default(),
            name,
            cluster: cluster_id,
            port,
            tenant: config.scrape_tenant.clone(),
            has_tenants: config.tenancy_enabled,
            features: config.scrape_features,
        });
        shared.metrics.register(&mut context.metrics.lock(), &shared);
        let (followed, stopping) = (Arc::clone(&shared), context.tasks.stopping());
        context.tasks.spawn("scrape-settings", async move {
            tokio::select! {
                () = followed.follow(settings) => {}
                () = followed.report_discovery() => {}
                () = stopping => {}
            }
        });
        context.tasks.spawn("scrape-instants", run::run(Arc::clone(&shared)));
        Self { shared }
    }
}

impl Shared {
    async fn follow(self: &Arc<Self>, mut settings: watch::Receiver<Arc<ScrapeSettings>>) {
        loop {
            let current = Arc::clone(&settings.borrow_and_update());
            self.apply(&current);
            if settings.changed().await.is_err() {
                return;
            }
        }
    }

    /// Reports a job whose targets are missing because its service discovery has never succeeded. Never completes.
    async fn report_discovery(&self) {
        let problem = self.context.problems.handle(ProblemKind::DiscoveryFailing);
        loop {
            self.context.tasks.ticker().next(DISCOVERY_CHECK_INTERVAL).await;
            let settings = Arc::clone(&self.settings.borrow());
            let message = settings.jobs.iter().find_map(|job| {
                let (name, reason) = (&job.name, self.discovery.initial_failure(&job.targets)?);
                Some(format!(
                    "the service discovery of job {name} has failed since it started, so targets are not scraped: {reason}; \
                     check that service, and the job's discovery settings"
                ))
            });
            problem.report(message);
        }
    }

    /// Begins new jobs, ends those that are gone, and changes the others.
    fn apply(self: &Arc<Self>, settings: &ScrapeSettings) {
        self.failures.reopen();
        let now_ms = self.context.clock.now_ms();
        let mut pools = self.pools.lock();
        pools.retain(|name, pool| {
            let is_over = pool.is_over(now_ms);
            if is_over {
                self.metrics.forget(name);
            }
            !is_over
        });
        let jobs: BTreeMap<_, _> = settings.jobs.iter().map(|job| (&job.name, job)).collect();
        for (name, pool) in &*pools {
            pool.set(jobs.get(name).copied());
        }
        for job in &settings.jobs {
            pools.entry(job.name.clone()).or_insert_with(|| Arc::new(Pool::start(job, self)));
        }
    }

    /// All pools by name, also those whose job has just gone.
    fn pools(&self) -> BTreeMap<String, Arc<Pool>> {
        self.pools.lock().clone()
    }

    /// The gateway that scrapes a target at an instant.
    fn owner(&self, target: &Target, at_ms: TimestampMs) -> Option<String> {
        let schedule = self.schedule.borrow();
        let owner = schedule.owner(target.key(), at_ms)?;
        Some(self.outdated.substitute(target, owner).unwrap_or_else(|| owner.to_owned()))
    }

    /// Whether this gateway scrapes the target at an instant.
    fn scrapes(&self, target: &Target, at_ms: TimestampMs) -> bool {
        let schedule = self.schedule.borrow();
        let owner = || schedule.owner(target.key(), at_ms);
        schedule.scrapes(&self.name, target.key(), at_ms)
            || (owner().and_then(|owner| self.outdated.substitute(target, owner)))
                .is_some_and(|substitute| substitute == *self.name)
    }

    /// Has the target asked at its next instant.
    fn push_next(&self, target: Arc<Target>, after_ms: TimestampMs) {
        let at_ms = target.grid.next_after(after_ms);
        self.instants.push(Due { at_ms, target, what: Action::Scrape });
    }

    /// Whose series are: without tenants all are one's, whatever a label says.
    fn tenant(&self, named: Option<TenantId>) -> TenantId {
        match named {
            _ if !self.has_tenants => TenantId::anonymous(),
            Some(tenant) => tenant,
            None => self.tenant.clone(),
        }
    }

    /// The URL by which people reach this node.
    fn external_url(&self) -> String {
        let given = self.settings.borrow().external_url.clone();
        // Its name is that of the machine, with the port.
        given.unwrap_or_else(|| format!("http://{}", self.name))
    }
}

#[cfg(test)]
mod tests;
