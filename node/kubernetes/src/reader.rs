//! The task that follows the configuration and the objects, and publishes their jobs, rules and status.
//!
//! It looks at the watches once a second, which also combines the changes of that second.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alerting::kubernetes::{KubernetesRules, RejectedObjects};
use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::{Context, blocking};
use config::ConfigFile;
use config::scrape_job::{KubernetesJobs, ScrapeJob};
use config::sections::client::Http;
use config::sections::discovery::kubernetes::Kubernetes;
use discovery::{Discovery, KubernetesApi};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::TenantId;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::catalog::{Catalog, Configuration};
use crate::metrics::StatusMetrics;
use crate::object::Kind;
use crate::output::Rejection;
use crate::policy::Policies;
use crate::secrets::Secrets;
use crate::status::{KindState, KindStatus, KubernetesStatus};
use crate::watches::{View, Watches};

/// Between two looks at the watches.
const INTERVAL: Duration = Duration::from_secs(1);

/// The longest that a starting gateway waits for its jobs and their targets.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a kind may be unreadable before that is a problem. An API server restarts in less.
const KIND_GRACE: Duration = Duration::from_secs(30);

/// The same for an invalid object, whose Secret may be created just after it.
const OBJECT_GRACE: Duration = Duration::from_secs(3);

/// The most Secrets and ConfigMaps that are read at a time.
const READS_MAX: usize = 8;

/// A missing list weighs more than the missing Secrets and targets of all objects, since it hides how many those are.
const LIST_WEIGHT: u32 = 1 << 16;

/// The roles of a process, which decide what it reads.
#[derive(Debug, Clone)]
pub struct ReaderRoles {
    /// A gateway reads monitors, probes and ScrapeConfig objects.
    pub is_gateway: bool,
    /// A ruler reads rules.
    pub is_ruler: bool,
    /// With tenancy, the default tenants of targets and of rules.
    pub tenants: Option<(TenantId, TenantId)>,
}

/// What the objects currently add to the configuration.
#[derive(Debug, Clone, Default)]
pub struct KubernetesSnapshot {
    /// The jobs of monitors, probes and ScrapeConfig objects.
    pub jobs: Vec<Arc<ScrapeJob>>,
    /// The names of those whose object has become invalid.
    pub outdated_jobs: Vec<String>,
    /// How complete the jobs are.
    pub progress: KubernetesJobs,
    /// The groups of PrometheusRule objects.
    pub rules: Arc<KubernetesRules>,
    /// What this process knows of each kind and object.
    pub status: Arc<KubernetesStatus>,
}

/// Reads the objects for the roles of one process.
#[derive(Debug)]
pub struct KubernetesReader {
    roles: ReaderRoles,
    rejected_rules: watch::Receiver<RejectedObjects>,
    discovery: Discovery,
    context: Context,
    metrics: StatusMetrics,
    started: Instant,
    object_failing: ProblemHandle,
    kind_failing: ProblemHandle,
}

/// What outlasts a reload, as long as the section is there.
#[derive(Default)]
struct State {
    catalog: Catalog,
    connection: Option<Http<Kubernetes>>,
    /// Kept until the next ones have started, so that unchanged watches continue.
    watches: Option<Watches>,
    /// The kinds that have been listed, with the namespace of the watch.
    listed: BTreeSet<(Kind, String)>,
    /// Whether all jobs and their targets have been known once.
    was_complete: bool,
    kinds: Vec<KindStatus>,
}

impl ReaderRoles {
    fn kinds(&self) -> Vec<Kind> {
        let is_read =
            |kind: &Kind| if kind.is_for_ruler() { self.is_ruler } else { self.is_gateway };
        Kind::ALL.into_iter().filter(is_read).collect()
    }

    fn default_tenant(&self, kind: Kind) -> Option<TenantId> {
        let (of_targets, of_rules) = self.tenants.as_ref()?;
        Some(if kind.is_for_ruler() { of_rules } else { of_targets }.clone())
    }
}

impl KubernetesSnapshot {
    /// That of a process which starts with `file`, and has read no object yet.
    #[must_use]
    pub fn starting(file: &ConfigFile) -> Self {
        if file.sections().kubernetes_resources.is_none() {
            return Self::default();
        }
        Self {
            jobs: Vec::new(),
            outdated_jobs: Vec::new(),
            progress: KubernetesJobs::Awaited,
            rules: Arc::new(KubernetesRules::Pending),
            status: Arc::new(KubernetesStatus { enabled: true, ..KubernetesStatus::default() }),
        }
    }
}

impl KubernetesReader {
    /// Registers metrics, so there is one in a process. `rejected_rules` follows the ruler of this process.
    #[must_use]
    pub fn new(
        roles: ReaderRoles,
        rejected_rules: watch::Receiver<RejectedObjects>,
        discovery: &Discovery,
        context: &Context,
    ) -> Self {
        let metrics = StatusMetrics::default();
        context.metrics.lock().register_collector(Box::new(metrics.clone()));
        let handle = || context.problems.handle(ProblemKind::KubernetesResourcesFailing);
        Self {
            roles,
            rejected_rules,
            discovery: discovery.clone(),
            context: context.clone(),
            metrics,
            started: Instant::now(),
            object_failing: handle().with_grace(OBJECT_GRACE),
            // Created last, so that its message takes precedence.
            kind_failing: handle().with_grace(KIND_GRACE),
        }
    }

    /// Follows `files` until their sender is dropped. `publish` is also called when nothing has changed.
    pub async fn run(
        self,
        mut files: watch::Receiver<Arc<ConfigFile>>,
        publish: &(dyn Fn(KubernetesSnapshot) + Send + Sync),
    ) {
        let mut state = State::default();
        loop {
            let file = Arc::clone(&files.borrow_and_update());
            if file.sections().kubernetes_resources.is_none() || self.roles.kinds().is_empty() {
                // A gateway that already scrapes does not wait when a reload adds the section.
                state = State { was_complete: true, ..State::default() };
                self.metrics.set(&Arc::default());
                self.object_failing.clear();
                self.kind_failing.clear();
                publish(KubernetesSnapshot::starting(&file));
            } else {
                self.follow(&file, &files, &mut state, publish).await;
            }
            if files.changed().await.is_err() {
                return;
            }
        }
    }

    /// Follows the objects until `files` has another file than `file`.
    async fn follow(
        &self,
        file: &Arc<ConfigFile>,
        files: &watch::Receiver<Arc<ConfigFile>>,
        state: &mut State,
        publish: &(dyn Fn(KubernetesSnapshot) + Send + Sync),
    ) {
        let Some(section) = &file.sections().kubernetes_resources else { return };
        let own_namespace = KubernetesApi::own_namespace().ok().filter(|_| section.own.is_in_pod());
        let policies = Policies::new(file, own_namespace);
        let configuration = Arc::new(Configuration { file: Arc::clone(file), policies });
        let connection = section.own.connection(&section.inline);
        if state.connection.replace(connection.clone()).is_some_and(|it| it != connection) {
            state.catalog.secrets = Secrets::default();
        }
        state.catalog.secrets.request_all(Instant::now());
        let tenant_label = section.own.tenant_label.clone().filter(|label| !label.is_empty());
        if tenant_label.is_some() && self.roles.tenants.is_none() {
            warn!("kubernetes_resources.tenant_label has no effect without --tenancy.enabled");
        }
        let tenant_label = tenant_label.filter(|_| self.roles.tenants.is_some());
        let (kinds, mut api, mut reads) = (self.roles.kinds(), None, FuturesUnordered::new());
        while matches!(files.has_changed(), Ok(false)) {
            let mut failure = None;
            if api.is_none() {
                match self.discovery.kubernetes_api(&connection) {
                    Ok(new) => {
                        let label = tenant_label.clone();
                        let watches =
                            Watches::new(&section.own, &kinds, label, &new, &self.discovery);
                        (state.watches, api) = (Some(watches), Some(new));
                    }
                    Err(error) => {
                        failure = Some(View::failing(&kinds, &error, tenant_label.is_some(), file));
                    }
                }
            }
            let view = failure.or_else(|| state.watches.as_ref().map(|it| it.view(file)));
            let Some(view) = update(state, view.unwrap_or_default(), &configuration).await else {
                return;
            };
            publish(self.snapshot(state, &view));
            let mut next = std::pin::pin!(self.context.tasks.ticker().next(INTERVAL));
            loop {
                if let Some(api) = &api {
                    let due =
                        state.catalog.secrets.take_due(Instant::now(), READS_MAX - reads.len());
                    reads.extend(due.into_iter().map(|source| source.read(api.clone())));
                }
                tokio::select! {
                    () = &mut next => break,
                    Some((source, result)) = reads.next() => {
                        state.catalog.secrets.store(&source, result, Instant::now());
                    }
                }
            }
        }
    }

    fn snapshot(&self, state: &mut State, view: &View) -> KubernetesSnapshot {
        let mut status = KubernetesStatus::merged([KubernetesStatus {
            enabled: true,
            kinds: view.lists.iter().map(|list| list.status.clone()).collect(),
            objects: state.catalog.statuses(|kind| self.roles.default_tenant(kind)),
        }]);
        self.report(state, &status);
        // The ruler reports these as a problem of its own.
        status.reject_rules(&self.rejected_rules.borrow());
        let status = Arc::new(status);
        self.metrics.set(&status);
        let is_current =
            |it: &KindStatus| it.kind == Kind::PrometheusRule && it.state == KindState::Listed;
        let rules = match status.kinds.iter().any(is_current) {
            true => state.catalog.rules(),
            false => KubernetesRules::Pending,
        };
        let (jobs, outdated_jobs) = (state.catalog.jobs(), state.catalog.outdated_jobs());
        let progress = self.progress(state, view, &jobs);
        KubernetesSnapshot { jobs, outdated_jobs, progress, rules: Arc::new(rules), status }
    }

    /// Counts what is missing, so that a job which fails on every gateway does not hide what only this one lacks.
    fn progress(&self, state: &mut State, view: &View, jobs: &[Arc<ScrapeJob>]) -> KubernetesJobs {
        let mut missing = 0_u32;
        let mut awaits_list = false;
        for list in &view.lists {
            let (kind, is_failing) = (list.status.kind, list.status.is_failing());
            let key = (kind, list.namespace.clone());
            if list.is_known {
                state.listed.insert(key);
            } else if is_failing && !kind.is_for_ruler() && !state.listed.contains(&key) {
                missing = missing.saturating_add(LIST_WEIGHT);
                // A missing permission for the optional kind must not delay the others at every start.
                awaits_list |=
                    kind != Kind::ScrapeConfig || list.status.state != KindState::Forbidden;
            }
        }
        let mut awaited = 0;
        if !state.was_complete {
            awaited = state.catalog.rejections().filter(|it| **it == Rejection::Waiting).count()
                + jobs.iter().filter(|job| self.discovery.is_pending(&job.targets)).count();
        }
        state.was_complete |= !awaits_list && awaited == 0;
        if !state.was_complete && self.started.elapsed() < FIRST_LIST_TIMEOUT {
            return KubernetesJobs::Awaited;
        }
        let unread =
            state.catalog.rejections().filter(|it| matches!(it, Rejection::Unreachable(_)));
        let failed = jobs.iter().filter_map(|job| self.discovery.initial_failure(&job.targets));
        let lacking = u16::try_from(awaited + unread.count() + failed.count()).unwrap_or(u16::MAX);
        KubernetesJobs::Known { missing: missing.saturating_add(u32::from(lacking)) }
    }

    /// Updates the log and the problem.
    fn report(&self, state: &mut State, status: &KubernetesStatus) {
        for new in &status.kinds {
            if state.kinds.iter().any(|it| it.kind == new.kind && it.state == new.state) {
                continue;
            }
            let (kind, error) = (new.kind.to_string(), new.error.as_str());
            match new.state {
                KindState::Pending => {}
                KindState::Listed => info!(kind, "watching Kubernetes objects"),
                KindState::NotInstalled => info!(kind, "this Kubernetes resource is not installed"),
                KindState::Forbidden | KindState::Failing => {
                    warn!(kind, error, "cannot watch Kubernetes objects; keeping the known ones");
                }
            }
        }
        let unmatched =
            status.kinds.iter().find(|it| it.state == KindState::Listed && !it.error.is_empty());
        if let Some(new) = unmatched
            && state.kinds.iter().all(|it| it.error != new.error)
        {
            warn!(reason = new.error.as_str(), "this process has selected no Kubernetes object");
        }
        state.kinds.clone_from(&status.kinds);
        let of_object = status.object_problem();
        self.object_failing
            .report(of_object.map(|it| format!("{it}; correct or delete the object")));
        let step = "check the API server, and the permissions of the service account";
        self.kind_failing.report(status.kind_problem().map(|it| format!("{it}; {step}")));
    }
}

/// Translates on another thread. Returns the view, or `None` if the process is stopping.
async fn update(state: &mut State, view: View, configuration: &Arc<Configuration>) -> Option<View> {
    let (mut catalog, configuration) =
        (std::mem::take(&mut state.catalog), Arc::clone(configuration));
    let now = Instant::now();
    let updated = blocking::run(move || {
        catalog.update(&view, &configuration, now);
        (catalog, view)
    });
    let (catalog, view) = updated.await.ok()?;
    state.catalog = catalog;
    Some(view)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::object::ObjectId;

    fn reader(context: &Context) -> KubernetesReader {
        let roles = ReaderRoles { is_gateway: true, is_ruler: true, tenants: None };
        let rejected = watch::Sender::default().subscribe();
        KubernetesReader::new(roles, rejected, &Discovery::new(context), context)
    }

    #[tokio::test]
    async fn each_monitor_whose_secret_is_unreachable_counts_as_missing() {
        let file = Arc::new(ConfigFile::default());
        let configuration = Arc::new(Configuration { policies: Policies::new(&file, None), file });
        let endpoint = json!({ "authorization": { "credentials": { "name": "a", "key": "b" } } });
        let object = json!({ "spec": { "selector": {}, "podMetricsEndpoints": [endpoint] } });
        let (mut view, now) = (View::default(), Instant::now());
        for name in ["a", "b"].map(str::to_owned) {
            let id = ObjectId { kind: Kind::PodMonitor, namespace: "shop".to_owned(), name };
            view.objects.insert(id, Arc::new(serde_json::from_value(object.clone()).unwrap()));
        }
        let mut state = State::default();
        state.catalog.update(&view, &configuration, now);
        let source = state.catalog.secrets.take_due(now, 1).remove(0);
        let error = discovery::KubernetesError { status: Some(503), message: String::new() };
        state.catalog.secrets.store(&source, Err(error), now);
        state.catalog.update(&view, &configuration, now);
        let progress = reader(&Context::system()).progress(&mut state, &view, &[]);
        assert_eq!(progress, KubernetesJobs::Known { missing: 2 });
    }

    #[tokio::test]
    async fn forbidden_scrape_configs_are_missing_only_if_enabled_and_are_never_awaited() {
        for (is_enabled, missing) in [(false, 0), (true, LIST_WEIGHT)] {
            let text = format!("kubernetes_resources: {{scrape_config_objects: {is_enabled}}}");
            let file = ConfigFile::from_text("prometheus.yml", &text).unwrap();
            let mut view = View::failing(&[Kind::ScrapeConfig], "", false, &file);
            view.lists[0].status.state = KindState::Forbidden;
            let progress = reader(&Context::system()).progress(&mut State::default(), &view, &[]);
            assert_eq!(progress, KubernetesJobs::Known { missing });
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_gateway_without_a_list_waits_30_seconds_and_then_reports_it() {
        let text = "kubernetes_resources: {kubeconfig_file: /nonexistent/kubeconfig}";
        let file = Arc::new(ConfigFile::from_text("prometheus.yml", text).unwrap());
        let context = Context::system();
        let reader = reader(&context);
        let (sender, mut snapshots) = watch::channel(KubernetesSnapshot::starting(&file));
        let (files, started) = (watch::Sender::new(file), Instant::now());
        let publish = |snapshot| drop(sender.send_replace(snapshot));
        let mut running = Box::pin(reader.run(files.subscribe(), &publish));
        let snapshot = tokio::select! {
            () = &mut running => panic!("the reader has ended"),
            snapshot = snapshots.wait_for(|it| it.progress != KubernetesJobs::Awaited) => {
                snapshot.unwrap().clone()
            }
        };
        assert_eq!(started.elapsed().as_secs(), FIRST_LIST_TIMEOUT.as_secs());
        assert_eq!(snapshot.progress, KubernetesJobs::Known { missing: 3 * LIST_WEIGHT });
        assert_eq!(*snapshot.rules, KubernetesRules::Pending);
        let problem = &context.problems.current()[&ProblemKind::KubernetesResourcesFailing];
        assert!(problem.contains("/nonexistent/kubeconfig"), "{problem}");
    }
}
