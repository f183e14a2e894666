//! Evaluates rules. [`RuleRunner`] has what evaluations share: who owns what, how many run at a time, where they read and write.

mod evaluation;
pub(crate) mod metrics;
pub(crate) mod orphans;
pub(crate) mod owned_group;
pub(crate) mod schedule;
pub(crate) mod status;
pub(crate) mod turns;

use std::collections::BTreeMap;
use std::sync::Arc;

use chassis::Context;
use cluster::records::{Fence, Records, RulerLease};
use cluster::{Append, Appended, Evaluate, Evaluation, Expression, TimeSeries};
use model::sample::stale_nan;
use model::{Failure, FailureKind, Labels, Sample, TenantId, TimestampMs};
use promql::grid::Grid;
use tokio::sync::watch;
use tracing::warn;

use crate::alertmanagers::AlertmanagerQueues;
use crate::book::HeldGroup;
use crate::config::Config;
use crate::dispatch::store::AlertStore;
use crate::metrics::RulerMetrics;
use crate::node_files::RulerSettings;
use crate::outages::Outages;
use crate::rules::turns::Turns;

/// Runs evaluations.
#[derive(Debug)]
pub(crate) struct RuleRunner {
    pub(crate) config: Arc<Config>,
    pub(crate) context: Context,
    pub(crate) records: Arc<dyn Records>,
    pub(crate) lease: Arc<dyn RulerLease>,
    pub(crate) settings: watch::Receiver<Arc<RulerSettings>>,
    pub(crate) metrics: Arc<RulerMetrics>,
    pub(crate) alertmanagers: Arc<AlertmanagerQueues>,
    /// Knows all alerts of the cluster.
    pub(crate) alerts: Arc<AlertStore>,
    pub(crate) evaluator: Arc<dyn Evaluate>,
    pub(crate) appender: Arc<dyn Append>,
    pub(crate) outages: Arc<Outages>,
    /// What this process owns, with terms.
    pub(crate) units: watch::Receiver<Arc<BTreeMap<Arc<str>, u64>>>,
    pub(crate) turns: Turns,
}

impl RuleRunner {
    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.context.clock.now_ms()
    }

    /// How long after Prometheus has last sent an alert of the group an Alertmanager resolves it.
    pub(crate) fn expiry_ms(&self, group: &HeldGroup) -> i64 {
        4 * self.config.resend_delay_ms.max(group.interval_ms())
    }

    /// Whether a unit certainly is this process' still.
    pub(crate) fn owns(&self, fence: &Fence) -> bool {
        self.lease.is_fresh() && self.units.borrow().get(&fence.unit) == Some(&fence.term)
    }

    /// The series that a query gives in this cluster.
    pub(crate) async fn select(
        &self,
        tenant: &TenantId,
        text: String,
        grid: Grid,
    ) -> Result<Vec<TimeSeries>, Failure> {
        let (tenant, expression) = (tenant.clone(), self.parse(text)?);
        let evaluation = Evaluation {
            tenant,
            expression,
            grid,
            subquery_step_ms: None,
            timeout: None,
            reads_sources: false,
            allows_partial_response: false,
        };
        Ok(self.evaluator.evaluate(evaluation).await?.series)
    }

    pub(crate) fn parse(&self, text: String) -> Result<Arc<Expression>, Failure> {
        let expression = Expression::parse(text, self.evaluator.parse_options());
        expression.map(Arc::new).map_err(|errors| {
            Failure::new(FailureKind::Invalid, "err-varve-invalid-query", errors.to_string())
        })
    }

    /// Stores samples. Returns why some of them are not there, if the storage does not want them.
    pub(crate) async fn append(
        &self,
        tenant: &TenantId,
        series: &[TimeSeries],
    ) -> Result<Option<String>, Failure> {
        if series.is_empty() {
            return Ok(None);
        }
        let Appended { rejected, first_rejection, .. } =
            self.appender.append(tenant, series).await?;
        let count: u64 = rejected.values().sum();
        Ok((count > 0).then(|| {
            let first = first_rejection.unwrap_or_default();
            format!("{count} samples of the result are not stored: {first}")
        }))
    }

    /// Has series end at an instant. `false` if that has to be tried again. A series that goes on does not end: its storage has
    /// a later sample, or another one at this instant.
    pub(crate) async fn end_series(
        &self,
        tenant: &TenantId,
        series: &[Labels],
        at_ms: TimestampMs,
    ) -> bool {
        let marker = |labels: &Labels| time_series(labels.clone(), at_ms, stale_nan());
        let markers: Vec<TimeSeries> = series.iter().map(marker).collect();
        let ended = self.append(tenant, &markers).await;
        let count = series.len();
        ended
            .inspect_err(|error| warn!(%tenant, count, %error, "failed to write stale markers for rule series"))
            .is_ok()
    }
}

fn time_series(labels: Labels, timestamp_ms: TimestampMs, value: f64) -> TimeSeries {
    TimeSeries { labels, samples: vec![Sample { timestamp_ms, value }], histograms: vec![] }
}
