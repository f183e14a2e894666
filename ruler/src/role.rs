//! The role: builds the parts of the ruler and connects them; the only wiring.

use std::sync::Arc;
use std::time::Duration;

use alerting::group::RuleGroup;
use alerting::rule_file::RuleFileOptions;
use bytes::Bytes;
use chassis::Routes;
use cluster::records::{Records, RulerLease};
use cluster::{Append, Evaluate};
use config::RangeError;
use model::{Failure, TenantId};
use tokio::sync::watch;
use tracing::warn;

use crate::alertmanagers::{AlertmanagerQueues, Alertmanagers};
use crate::book::{RuleBook, read_groups};
use crate::builtin::BuiltinAlerts;
use crate::config::Config;
use crate::dispatch::{Dispatcher, is_configured};
use crate::file_sync::lost_jobs::LostJobs;
use crate::file_sync::proposal::Proposer;
use crate::file_sync::removal::{FileRemoval, record_holdings};
use crate::http::RulesApi;
use crate::metrics::RulerMetrics;
use crate::node_files::RulerSettings;
use crate::outages::Outages;
use crate::parts::{RulerParts, spawn};
use crate::records::measured::MeasuredRecords;
use crate::rules::RuleRunner;
use crate::rules::metrics::GroupCollector;
use crate::rules::orphans::end_orphans;
use crate::rules::schedule::Schedule;

/// Longest wait for evaluations that run when a node stops. Whoever takes the groups over begins with their next instants.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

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
        let (context, metrics) = (&parts.context, Arc::new(RulerMetrics::default()));
        metrics.notifications.show_capacity(parts.config.queue.alerts_max);
        let rule_options =
            RuleFileOptions { promql: evaluator.parse_options(), ..RuleFileOptions::default() };
        let (book, following) = RuleBook::new(&parts.records, rule_options);
        spawn(context, "rule-records", following);
        let alertmanagers = AlertmanagerQueues::new(parts, found, &metrics);
        spawn(context, "alertmanagers", Arc::clone(&alertmanagers).follow());
        spawn(context, "alertmanagers-collect", Arc::clone(&alertmanagers).collect());
        let outages = Outages::new(parts);
        spawn(context, "outages", Arc::clone(&outages).run());
        let dispatcher = Dispatcher::start(parts, &outages);
        let undelivered = Arc::clone(&dispatcher).report_undelivered(Arc::clone(&alertmanagers));
        spawn(context, "notify-undelivered", undelivered);
        let (alerts, samples) = (&dispatcher.store, (evaluator, appender));
        let runner = RuleRunner::new(parts, &metrics, &alertmanagers, alerts, samples, outages);
        let runner = Arc::new(runner);
        let schedule = Schedule::new(&runner, &book);
        let builtin = BuiltinAlerts::new(parts, &dispatcher, &alertmanagers);
        spawn(context, "builtin-alerts", builtin.run());
        metrics.register(&mut context.metrics.lock());
        let groups = Box::new(GroupCollector(Arc::downgrade(&schedule)));
        context.metrics.lock().register_collector(groups);
        sync_files(parts, &book, &metrics);
        spawn(context, "rules-gone", end_orphans(runner, book.clone()));
        let (stopping, mut is_stopping) = watch::channel(false);
        let is_stopping = async move { drop(is_stopping.wait_for(|it| *it).await) };
        spawn(context, "rules", Arc::clone(&schedule).run(is_stopping));
        let api = RulesApi {
            parts: parts.clone(),
            rule_options,
            book,
            schedule,
            alertmanagers,
            dispatcher,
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

/// Starts the tasks that apply the files of this node, and notice those that have gone.
fn sync_files(parts: &RulerParts, book: &RuleBook, metrics: &Arc<RulerMetrics>) {
    let proposer = |kind| Proposer {
        kind,
        node: Arc::clone(&parts.name),
        records: Arc::clone(&parts.records),
        metrics: Arc::clone(metrics),
    };
    let (context, tenant) = (&parts.context, parts.config.tenant_of_files());
    let files = move |settings: &RulerSettings| settings.alertmanager_files(&tenant);
    spawn(context, "alertmanager-file", proposer("notify").run(parts.settings.clone(), files));
    let files = |settings: &RulerSettings| settings.rule_files.clone();
    spawn(context, "rule-files", proposer("rules").run(parts.settings.clone(), files));
    spawn(context, "rule-files-held", record_holdings(parts.clone(), book.clone()));
    spawn(context, "rule-files-removed", FileRemoval::new(parts, book).run());
    spawn(context, "scrape-jobs-lost", LostJobs::new(parts, book).run());
}

#[cfg(test)]
mod tests;
