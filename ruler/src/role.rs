//! The role: builds the parts of the ruler and connects them; the only wiring.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use alerting::group::RuleGroup;
use alerting::rule_file::RuleFileOptions;
use bytes::Bytes;
use chassis::{Context, Routes};
use cluster::records::{Records, RulerLease};
use cluster::{Append, Evaluate};
use config::RangeError;
use futures::future::select;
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
use crate::records::measured::MeasuredRecords;
use crate::rules::RuleRunner;
use crate::rules::orphans::end_orphans;
use crate::rules::schedule::Schedule;

/// Longest wait for evaluations that run when a node stops. Whoever takes the groups over begins with their next instants.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// What a ruler works with.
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
    /// Evaluates expressions.
    pub evaluator: Arc<dyn Evaluate>,
    /// Stores what rules record.
    pub appender: Arc<dyn Append>,
    /// What the node's configuration says, always current.
    pub settings: watch::Receiver<Arc<RulerSettings>>,
    /// The Alertmanagers that `alerting` names, as far as they have been found.
    pub alertmanagers: watch::Receiver<Arc<Alertmanagers>>,
}

/// The ruler of one node. Clones are the same.
#[derive(Debug, Clone)]
pub struct Ruler {
    api: Arc<RulesApi>,
    pub(crate) dispatcher: Arc<Dispatcher>,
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
    /// metrics, so there is one in a process.
    ///
    /// # Errors
    /// When a setting is out of range.
    pub fn start(parts: &RulerParts) -> Result<Self, Error> {
        parts.config.validate()?;
        let records = MeasuredRecords::new(&parts.records, &mut parts.context.metrics.lock());
        let parts = &RulerParts { records, ..parts.clone() };
        let metrics = Arc::new(RulerMetrics::default());
        metrics.notifications.show_capacity(parts.config.queue.alerts_max);
        let promql = parts.evaluator.parse_options();
        let (book, following) =
            RuleBook::new(&parts.records, RuleFileOptions { promql, ..RuleFileOptions::default() });
        spawn(&parts.context, "rule-records", following);
        let alertmanagers = AlertmanagerQueues::new(parts, &metrics);
        spawn(&parts.context, "alertmanagers", Arc::clone(&alertmanagers).follow());
        spawn(&parts.context, "alertmanagers-collect", Arc::clone(&alertmanagers).collect());
        let outages = Outages::new(parts);
        spawn(&parts.context, "outages", Arc::clone(&outages).run());
        let dispatcher = Dispatcher::start(parts, &metrics, &outages);
        let undelivered =
            Arc::clone(&dispatcher).report_undelivered(parts.clone(), Arc::clone(&alertmanagers));
        spawn(&parts.context, "notify-undelivered", undelivered);
        let runner = RuleRunner::new(parts, &metrics, &alertmanagers, &dispatcher, outages);
        let runner = Arc::new(runner);
        let schedule = Schedule::new(&runner, &book);
        spawn(&parts.context, "builtin-alerts", BuiltinAlerts::new(&runner, &schedule).run());
        metrics.register(&mut parts.context.metrics.lock(), &schedule);
        let proposer = Proposer {
            kind: "rules",
            node: Arc::clone(&parts.name),
            records: Arc::clone(&parts.records),
            metrics: Arc::clone(&metrics),
        };
        let files = |settings: &RulerSettings| settings.rule_files.clone();
        spawn(&parts.context, "rule-files", proposer.run(parts.settings.clone(), files));
        spawn(&parts.context, "rule-files-held", record_holdings(parts.clone(), book.clone()));
        spawn(&parts.context, "rule-files-removed", FileRemoval::new(parts, &book).run());
        spawn(&parts.context, "scrape-jobs-lost", LostJobs::new(parts, &book).run());
        spawn(&parts.context, "rules-gone", end_orphans(runner, book.clone()));
        let (stopping, mut is_stopping) = watch::channel(false);
        let is_stopping = async move { drop(is_stopping.wait_for(|it| *it).await) };
        spawn(&parts.context, "rules", Arc::clone(&schedule).run(is_stopping));
        let api = RulesApi {
            parts: parts.clone(),
            book,
            schedule,
            alertmanagers,
            dispatcher: Arc::clone(&dispatcher),
        };
        Ok(Self { api: Arc::new(api), dispatcher, stopping })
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

    /// The routes of Prometheus' API for a process without a ruler: where people send their queries, they look for rules,
    /// too. A ruler of the cluster answers.
    pub fn remote_router(rulers: Arc<dyn RulerLease>, tenancy_enabled: bool) -> Routes {
        crate::http::remote::router(rulers, tenancy_enabled)
    }

    /// The ruler's routes: Prometheus' API for rules and alerts, and Alertmanager's.
    pub fn router(&self) -> Routes {
        crate::http::router(&self.api).merge(self.dispatcher.router())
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

/// Runs something until the node stops.
pub(crate) fn spawn(
    context: &Context,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) {
    let stopping = context.tasks.stopping();
    context.tasks.spawn(name, async move {
        select(pin!(work), pin!(stopping)).await;
    });
}

#[cfg(test)]
mod tests;
