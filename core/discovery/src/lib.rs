//! Service discovery: finds targets in files, over HTTP and DNS, in Kubernetes and other registries.
//!
//! ```text
//!                      ┌ static_configs ──────────────────────────────────┐
//!  settings of a job ──┼ section ─► provider ─► groups ─► GroupSender ─┐  ├─► GroupWatch
//!                      └ section ─► provider ─► …                      ┴──┘   (all groups of the job)
//! ```
//!
//! - A section of the configuration has one provider, however many jobs have an equal one. It goes on through a reload.
//! - Only a true answer removes a target. A provider that cannot reach its server, or does not understand it, keeps what
//!   it has found earlier for as long as that lasts, and counts the failure.
//! - What a job has found changes at most once a second, so that a server which starts again does not start all scrapes
//!   again with it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::{Context, jitter};
use config::sections::scrape::Targets;
use parking_lot::Mutex;
use tokio::sync::watch;

mod group;
mod job;
mod metrics;
mod provider;
mod section;

use job::JobGroups;
use metrics::{DiscoveryMetrics, ProviderFailures};
use provider::{Environment, Found, GroupSender};
use section::Section;

pub use group::{TargetGroup, TargetGroups};
pub use provider::kubernetes::{KubernetesApi, KubernetesError, KubernetesObject, ObjectWatch};

/// How long a provider goes on without a job that wants it: a reload ends all watches before it begins new ones, or the
/// other way around.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Until a provider that could not be made, or has ended, is made again.
const RESTART_PAUSE: Duration = Duration::from_secs(5);

/// The groups of a job, and their changes.
pub type GroupWatch = watch::Receiver<Arc<TargetGroups>>;

/// The same, or why targets may be missing.
pub type CompleteGroupWatch = watch::Receiver<Result<TargetGroups, String>>;

/// Finds the targets of all jobs of a process. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Discovery {
    environment: Environment,
    metrics: DiscoveryMetrics,
    providers: Arc<Mutex<HashMap<Arc<Section>, Running>>>,
}

/// A provider at work.
#[derive(Debug)]
struct Running {
    found: watch::Sender<Found>,
    failures: ProviderFailures,
    /// How many jobs have wanted it so far.
    jobs: u64,
}

/// What a job has found once, and why that may not be all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FoundOnce {
    /// All groups.
    pub groups: TargetGroups,
    /// One text for each section that has failed, has not answered in time, or is not supported.
    pub failures: Vec<String>,
    /// Why targets may be missing although discovery has succeeded.
    pub warnings: Vec<String>,
}

impl Discovery {
    /// Finds nothing yet. Registers metrics, so there is one in a process.
    #[must_use]
    pub fn new(context: &Context) -> Self {
        let metrics = DiscoveryMetrics::default();
        metrics.register(&mut context.metrics.lock());
        let environment = Environment::new(context);
        Self { environment, metrics, providers: Arc::default() }
    }

    /// Looks for the targets of a job until the watch is dropped. It shows at once what is known without a wait: targets
    /// that the configuration lists, and what other jobs with an equal section have found.
    #[must_use]
    pub fn watch(&self, job: &str, targets: &Arc<Targets>) -> GroupWatch {
        let mut groups = self.groups(job, targets);
        let (sender, receiver) = watch::channel(Arc::new(groups.gather()));
        self.spawn_job(sender.clone(), async move { groups.follow(&sender, Arc::new).await });
        receiver
    }

    /// As [`Self::watch`], for callers that must not take missing targets for none: the watch has an error until every
    /// section has succeeded once.
    #[must_use]
    pub fn watch_complete(&self, job: &str, targets: &Targets) -> CompleteGroupWatch {
        let mut groups = self.groups(job, targets);
        let (sender, receiver) = watch::channel(groups.gather_complete());
        self.spawn_job(sender.clone(), async move { groups.follow_complete(&sender).await });
        receiver
    }

    /// Runs `follow` for as long as `sender` has a receiver.
    fn spawn_job<T: Send + Sync + 'static>(
        &self,
        sender: watch::Sender<T>,
        follow: impl Future<Output = ()> + Send + 'static,
    ) {
        self.environment.context.tasks.spawn_until_stopping("discovery-job", async move {
            tokio::select! {
                () = follow => {}
                () = sender.closed() => {}
            }
        });
    }

    /// Looks for the targets of a job once, and waits at most `timeout` for the answers.
    pub async fn find_once(&self, job: &str, targets: &Targets, timeout: Duration) -> FoundOnce {
        let mut groups = self.groups(job, targets);
        let in_time = tokio::time::timeout(timeout, groups.known()).await.is_ok();
        let mut failures = groups.failures();
        failures.extend(targets.discovery.unsupported_errors());
        if !in_time {
            failures.push(format!("service discovery did not complete within {timeout:?}"));
        }
        FoundOnce { groups: groups.gather(), failures, warnings: groups.warnings() }
    }

    /// Why targets of a watched job are missing, if one of its sections has failed since it started. A later failure loses
    /// none: those found earlier stay.
    #[must_use]
    pub fn initial_failure(&self, targets: &Targets) -> Option<String> {
        self.first_failure(targets, Found::initial_failure)
    }

    /// Why targets of a watched job may be missing or out of date: a section has failed last time, or is not supported.
    #[must_use]
    pub fn failure(&self, targets: &Targets) -> Option<String> {
        let failure = self.first_failure(targets, Found::failure);
        failure.or_else(|| targets.discovery.unsupported_errors().pop())
    }

    /// Whether a job is not watched yet, or one of its sections has neither succeeded nor failed.
    #[must_use]
    pub fn is_pending(&self, targets: &Targets) -> bool {
        let (sections, providers) = (Section::all(&targets.discovery), self.providers.lock());
        sections.iter().any(|it| providers.get(it).is_none_or(|it| !it.found.borrow().is_known()))
    }

    fn first_failure(&self, targets: &Targets, of: fn(&Found) -> Option<&str>) -> Option<String> {
        let (sections, providers) = (Section::all(&targets.discovery), self.providers.lock());
        let mut running = sections.iter().filter_map(|section| providers.get(section));
        running.find_map(|it| of(&it.found.borrow()).map(str::to_owned))
    }

    fn groups(&self, job: &str, targets: &Targets) -> JobGroups {
        let sections = Section::all(&targets.discovery).into_iter().map(Arc::new);
        let found = sections.map(|section| self.subscribe(job, section)).collect();
        JobGroups::new(&targets.discovery, found, self.metrics.job(job))
    }

    /// What the provider of a section finds. It is started if there is none.
    fn subscribe(&self, job: &str, section: Arc<Section>) -> watch::Receiver<Found> {
        let mut providers = self.providers.lock();
        if let Some(running) = providers.get_mut(&section) {
            running.jobs += 1;
            return running.found.subscribe();
        }
        let (found, receiver) = watch::channel(Found::default());
        let failures = self.metrics.provider(section.mechanism(), job);
        let groups = GroupSender::new(found.clone(), failures.clone());
        providers.insert(Arc::clone(&section), Running { found, failures, jobs: 1 });
        let discovery = self.clone();
        self.environment.context.tasks.spawn_until_stopping("discovery", async move {
            tokio::select! {
                () = discovery.run(&section, &groups) => {}
                () = discovery.unwanted(&section, &groups) => {}
            }
        });
        receiver
    }

    async fn run(&self, section: &Section, groups: &GroupSender) {
        loop {
            if let Err(reason) = section.run(&self.environment, groups.clone()).await {
                groups.fail(&reason);
            }
            jitter::sleep(RESTART_PAUSE).await;
        }
    }

    /// Completes when no job has wanted a provider for a while. Then nobody finds it any more.
    async fn unwanted(&self, section: &Section, groups: &GroupSender) {
        loop {
            groups.unwatched().await;
            let jobs = self.providers.lock().get(section).map(|running| running.jobs);
            tokio::time::sleep(IDLE_MAX).await;
            let mut providers = self.providers.lock();
            // Who begins to watch holds the lock, too.
            let is_same = jobs == providers.get(section).map(|running| running.jobs);
            if is_same && groups.is_unwatched() {
                let ended = providers.remove(section).map(|running| running.failures);
                let is_shown =
                    |ended: &_| providers.values().any(|other| other.failures.is_shown_with(ended));
                if let Some(ended) = ended.filter(|ended| !is_shown(ended)) {
                    ended.forget();
                }
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
