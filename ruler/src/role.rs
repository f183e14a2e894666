//! The role: builds the parts of the ruler and connects them; the only wiring.

use std::sync::Arc;
use std::time::Duration;

use alerting::group::RuleGroup;
use alerting::kubernetes::RejectedObjects;
use alerting::rule_file::RuleFileOptions;
use bytes::Bytes;
use chassis::{Context, Routes};
use cluster::records::{Records, RulerLease};
use cluster::{Append, Evaluate, RoutingTableWatch, TopologyWatch};
use config::RangeError;
use model::{Failure, TenantId};
use tokio::sync::watch;
use tracing::warn;

use crate::alertmanagers::{AlertmanagerQueues, Alertmanagers};
use crate::book::{RuleBook, read_groups};
use crate::builtin::BuiltinAlerts;
use crate::cluster_view::ClusterView;
use crate::config::Config;
use crate::dispatch::store::AlertStore;
use crate::dispatch::{Dispatcher, is_configured};
use crate::file_sync::FileInventory;
use crate::file_sync::lost_jobs::LostJobs;
use crate::file_sync::proposal::Proposer;
use crate::file_sync::removal::{FileRemoval, Holder};
use crate::http::RulesApi;
use crate::kubernetes::{ObjectInventory, ObjectSync};
use crate::metrics::RulerMetrics;
use crate::node_files::RulerSettings;
use crate::outages::Outages;
use crate::records::measured::MeasuredRecords;
use crate::routing::delivery::Services;
use crate::rules::RuleRunner;
use crate::rules::metrics::GroupCollector;
use crate::rules::orphans::end_orphans;
use crate::rules::schedule::Schedule;
use crate::rules::turns::Turns;

/// Longest wait for evaluations that run when a node stops. Whoever takes the groups over begins with their next instants.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// What the process gives to a ruler. Only this module sees all of it.
#[derive(Debug, Clone)]
pub struct RulerParts {
    /// Its flags.
    pub config: Arc<Config>,
    /// Clock, metrics and tasks.
    pub context: Context,
    /// This process among the rulers. It has the same name when it starts again.
    pub name: Arc<str>,
    /// Its id in the cluster if it stores samples, which stays when its host name or port changes.
    pub node: Option<u64>,
    /// What all rulers know.
    pub records: Arc<dyn Records>,
    /// What this one owns.
    pub lease: Arc<dyn RulerLease>,
    /// Which tenants each partition can have.
    pub routes: RoutingTableWatch,
    /// Says whether the cluster is a drill.
    pub topology: TopologyWatch,
    /// What the node's configuration says, always current.
    pub settings: watch::Receiver<Arc<RulerSettings>>,
    /// Receives the PrometheusRule objects that this ruler cannot store.
    pub rejected_objects: watch::Sender<RejectedObjects>,
}

/// The ruler of one node. Clones are the same.
#[derive(Debug, Clone)]
pub struct Ruler {
    pub(crate) api: Arc<RulesApi>,
    stopping: watch::Sender<bool>,
}

/// Why a ruler cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A setting that it cannot work with.
    #[error(transparent)]
    Config(#[from] RangeError),
    /// Rules would be evaluated, and nobody notified.
    #[error(
        "{errors}\n--alertmanager.config-file is invalid, and {fallback}, so no alert notifications would be sent; \
         correct the file (`varve check alertmanager-config` checks it), or start without the flag"
    )]
    AlertmanagerFile {
        /// What is wrong with the file, a line each.
        errors: String,
        /// Why the cluster's configuration cannot be used instead.
        fallback: String,
    },
}

impl Ruler {
    /// Begins to evaluate the rules that this process owns, to notify, and to have the files of this node hold. Registers
    /// metrics, so there is one in a process. `found` has the Alertmanagers that `alerting` names.
    ///
    /// # Errors
    /// When a setting is out of range.
    pub fn start(
        parts: &RulerParts,
        evaluator: Arc<dyn Evaluate>,
        appender: Arc<dyn Append>,
        found: watch::Receiver<Arc<Alertmanagers>>,
    ) -> Result<Self, Error> {
        parts.config.validate()?;
        let records = MeasuredRecords::new(&parts.records, &mut parts.context.metrics.lock());
        let parts = &RulerParts { records, ..parts.clone() };
        let (tasks, metrics) = (&parts.context.tasks, Arc::new(RulerMetrics::default()));
        let rule_options =
            RuleFileOptions { promql: evaluator.parse_options(), ..RuleFileOptions::default() };
        let (book, following) = RuleBook::new(&parts.records, rule_options);
        tasks.spawn_until_stopping("rule-records", following);
        let RulerParts { config, context, lease, routes, .. } = parts.clone();
        let outages = Outages::new(config, context, lease, routes);
        tasks.spawn_until_stopping("outages", Arc::clone(&outages).run());
        let alertmanagers = parts.start_alertmanagers(found, &metrics);
        let dispatcher = parts.start_dispatcher(&outages, &alertmanagers);
        let runner = Arc::new(RuleRunner {
            config: Arc::clone(&parts.config),
            context: parts.context.clone(),
            records: Arc::clone(&parts.records),
            lease: Arc::clone(&parts.lease),
            settings: parts.settings.clone(),
            metrics: Arc::clone(&metrics),
            alertmanagers: Arc::clone(&alertmanagers),
            alerts: Arc::clone(&dispatcher.store),
            evaluator,
            appender,
            outages,
            units: parts.lease.units(),
            turns: Turns::new(parts.config.evaluations()),
        });
        let schedule = Schedule::new(&runner, &book);
        metrics.register(&mut parts.context.metrics.lock());
        let groups = Box::new(GroupCollector(Arc::downgrade(&schedule)));
        parts.context.metrics.lock().register_collector(groups);
        let files = parts.start_file_sync(&book, &dispatcher.store, &metrics);
        let objects = parts.start_object_sync(&book, rule_options);
        tasks.spawn_until_stopping("rules-gone", end_orphans(runner, book.clone()));
        let (stopping, mut is_stopping) = watch::channel(false);
        let is_stopping = async move { drop(is_stopping.wait_for(|it| *it).await) };
        tasks.spawn_until_stopping("rules", Arc::clone(&schedule).run(is_stopping));
        let RulerParts { config, context: Context { problems, .. }, records, lease, .. } =
            parts.clone();
        let api = RulesApi {
            config,
            problems,
            records,
            lease,
            files,
            objects,
            rule_options,
            book,
            schedule,
            alertmanagers,
            dispatcher,
            forwarded_posts: <_>::default(),
        };
        Ok(Self { api: Arc::new(api), stopping })
    }

    /// Checks that a node whose `alertmanager.yml` is invalid can use the configuration of its cluster instead.
    ///
    /// # Errors
    /// When the cluster has none, or that cannot be determined.
    pub async fn check_notifications(
        settings: &RulerSettings,
        config: &Config,
        records: &dyn Records,
    ) -> Result<(), Error> {
        if settings.alertmanager_errors.is_empty() {
            return Ok(());
        }
        let fallback = match is_configured(records, &config.tenant_of_files()).await {
            Ok(true) => return Ok(()),
            Ok(false) => "the cluster has no valid configuration to use instead".to_owned(),
            Err(failure) => format!("the configuration of the cluster cannot be read ({failure})"),
        };
        Err(Error::AlertmanagerFile { errors: settings.alertmanager_errors.join("\n"), fallback })
    }

    /// The rule groups of `tenant`. Needs no running ruler.
    ///
    /// # Errors
    /// When the records or one of the groups cannot be read.
    pub async fn groups(
        records: &dyn Records,
        tenant: &TenantId,
    ) -> Result<Vec<RuleGroup>, Failure> {
        read_groups(records, tenant).await
    }

    /// The routes of rules, alerts and silences for a process without a ruler: where people send their queries, they look
    /// for these, too. A ruler of the cluster answers.
    pub fn remote_router(rulers: Arc<dyn RulerLease>, tenancy_enabled: bool) -> Routes {
        crate::http::remote::router(rulers, tenancy_enabled)
    }

    /// The ruler's routes: Prometheus' API for rules and alerts, and Alertmanager's.
    pub fn router(&self) -> Routes {
        crate::http::router(&self.api)
    }

    /// Answers a question of another process.
    ///
    /// # Errors
    /// When it is not understood.
    pub async fn answer(&self, question: Bytes) -> Result<Bytes, Failure> {
        self.api.answer(&question).await
    }

    /// Begins nothing more, and waits for what runs. After that, the lease can be given back.
    pub async fn stop(&self) {
        self.stopping.send_replace(true);
        if tokio::time::timeout(STOP_TIMEOUT, self.api.schedule.idle()).await.is_err() {
            warn!("some rules were still being evaluated when the node stopped");
        }
        self.api.alertmanagers.drain().await;
    }
}

/// Starts the parts, each with what it uses.
impl RulerParts {
    pub(crate) fn cluster_view(&self) -> ClusterView {
        ClusterView { lease: Arc::clone(&self.lease), topology: self.topology.clone() }
    }

    fn start_alertmanagers(
        &self,
        found: watch::Receiver<Arc<Alertmanagers>>,
        metrics: &Arc<RulerMetrics>,
    ) -> Arc<AlertmanagerQueues> {
        let Self { config, context, settings, .. } = self.clone();
        let tasks = &self.context.tasks;
        metrics.notifications.show_capacity(config.queue.alerts_max);
        let queues =
            AlertmanagerQueues::new(config, context, self.cluster_view(), settings, found, metrics);
        tasks.spawn_until_stopping("alertmanagers", Arc::clone(&queues).follow());
        tasks.spawn_until_stopping("alertmanagers-collect", Arc::clone(&queues).collect());
        queues
    }

    /// Starts the notifications, and Varve's own alerts.
    fn start_dispatcher(
        &self,
        outages: &Arc<Outages>,
        alertmanagers: &Arc<AlertmanagerQueues>,
    ) -> Arc<Dispatcher> {
        let Self { config, context, name, records, settings, .. } = self.clone();
        let services = Services {
            context: context.clone(),
            external_url: settings.borrow().external_url.clone(),
            local_zone: settings.borrow().local_zone.clone(),
            metrics: Arc::default(),
        };
        services.metrics.register(&mut context.metrics.lock());
        let store =
            AlertStore::new(config, records, Arc::clone(&context.clock), Arc::new(services));
        let outages = Some(Arc::clone(outages));
        let dispatcher =
            Dispatcher::start(store, &context, name, self.cluster_view(), settings, outages);
        let tasks = &self.context.tasks;
        tasks.spawn_until_stopping("notify-nobody", Arc::clone(&dispatcher).warn_of_silence());
        let undelivered = Arc::clone(&dispatcher).report_undelivered(Arc::clone(alertmanagers));
        tasks.spawn_until_stopping("notify-undelivered", undelivered);
        let Self { config, lease, settings, .. } = self.clone();
        let builtin =
            BuiltinAlerts::new(config, context, lease, settings, &dispatcher, alertmanagers);
        tasks.spawn_until_stopping("builtin-alerts", builtin.run());
        dispatcher
    }

    /// Starts the tasks that apply the files of this node, and notice those that have gone.
    fn start_file_sync(
        &self,
        book: &RuleBook,
        store: &AlertStore,
        metrics: &Arc<RulerMetrics>,
    ) -> FileInventory {
        let Self { config, context, node, records, lease, settings, .. } = self.clone();
        let (Context { tasks, problems, .. }, tenant) = (context, config.tenant_of_files());
        let holder = Holder { tenant: tenant.clone(), node, records: Arc::clone(&records) };
        let proposer = |kind| Proposer {
            kind,
            node: Arc::clone(&self.name),
            records: Arc::clone(&self.records),
            metrics: Arc::clone(metrics),
        };
        let files = move |settings: &RulerSettings| settings.alertmanager_files(&tenant);
        tasks.spawn_until_stopping(
            "alertmanager-file",
            proposer("notify").run(settings.clone(), store.reloads.subscribe(), files),
        );
        let files = |settings: &RulerSettings| settings.rule_files.clone();
        tasks.spawn_until_stopping(
            "rule-files",
            proposer("rules").run(settings.clone(), store.reloads.subscribe(), files),
        );
        let holdings = holder.clone().record_holdings(settings.clone(), book.clone());
        tasks.spawn_until_stopping("rule-files-held", holdings);
        let files = FileInventory { config, lease, settings };
        let removal = FileRemoval::new(files.clone(), holder, &problems, book);
        tasks.spawn_until_stopping("rule-files-removed", removal.run());
        let lost_jobs = LostJobs::new(files.clone(), records, &problems, book);
        tasks.spawn_until_stopping("scrape-jobs-lost", lost_jobs.run());
        files
    }

    /// Starts the task that stores the groups of PrometheusRule objects.
    fn start_object_sync(&self, book: &RuleBook, options: RuleFileOptions) -> ObjectInventory {
        let Self { config, context, name, records, lease, settings, .. } = self.clone();
        let rejected = self.rejected_objects.clone();
        let objects = ObjectInventory { name, config, lease, settings, rejected };
        let sync = ObjectSync::new(objects.clone(), records, &context.problems, book, options);
        self.context.tasks.spawn_until_stopping("kubernetes-rules", sync.run());
        objects
    }
}

#[cfg(test)]
mod tests;
