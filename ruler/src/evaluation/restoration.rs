//! Since when alerts have been active that have no record: their series say it, if these were written by a Prometheus.

use std::collections::HashSet;
use std::time::Duration;

use alerting::alert::Alert;
use alerting::evaluation::EvaluatedAlerts;
use alerting::group::AlertingRule;
use alerting::restore::{restore_active_since, restoring_selector};
use cluster::TimeSeries;
use model::time::format_duration;
use model::{Failure, Labels, Sample, TimestampMs};
use promql::grid::Grid;
use tracing::{info, warn};

use super::RuleEvaluation;

impl RuleEvaluation<'_> {
    /// Has the alerts of a rule that is evaluated for the first time begin when their series say.
    pub(super) async fn restore(&self, rule: &AlertingRule, evaluated: &mut EvaluatedAlerts) {
        let config = &self.runner.parts.config;
        let grace = Duration::from_millis(config.for_grace_ms.unsigned_abs());
        let is_wanted = config.outage_tolerance_ms > 0 && !evaluated.alerts.is_empty();
        let selector = restoring_selector(rule, grace).filter(|_| is_wanted);
        let Some(selector) = selector else { return };
        let samples = match self.last_samples(&selector).await {
            Ok(samples) => samples,
            Err(error) => {
                warn!(alert = rule.name, %error, "failed to restore alert state; alerts start over");
                return;
            }
        };
        let alerts = &mut evaluated.alerts;
        let restored = restore_active_since(rule, grace, alerts, &samples, self.at_ms);
        if !restored.is_empty() {
            info!(
                alert = rule.name,
                count = restored.len(),
                "restored alert state from stored series"
            );
            evaluated.series = evaluated.alerts.values().flat_map(Alert::series).collect();
        }
    }

    /// The last sample of each series that had not ended when the last one was written.
    async fn last_samples(&self, selector: &str) -> Result<Vec<(Labels, Sample)>, Failure> {
        let outage = format_duration(self.runner.parts.config.outage_tolerance_ms);
        let before = Grid::instant(self.sample_ms() - 1);
        let (runner, tenant) = (self.runner, &self.group.id.tenant);
        let series = runner.select(tenant, format!("{selector}[{outage}]"), before).await?;
        let last = |series: TimeSeries| Some((series.labels, *series.samples.last()?));
        let mut last: Vec<(Labels, Sample)> = series.into_iter().filter_map(last).collect();
        let Some(end_ms) = last.iter().map(|(_, sample)| sample.timestamp_ms).max() else {
            return Ok(last);
        };
        // A range has no stale markers. Those of alerts that had ended came with the next evaluation.
        let next =
            Grid::instant(next_evaluation(end_ms, self.group.interval_ms(), self.sample_ms()));
        let open = runner.select(tenant, selector.to_owned(), next).await?;
        let open: HashSet<Labels> = open.into_iter().map(|series| series.labels).collect();
        last.retain(|(labels, sample)| sample.timestamp_ms == end_ms && open.contains(labels));
        Ok(last)
    }
}

/// When the evaluation after that at `last_ms` was, with a second for delays. At `now_ms` there is none yet.
fn next_evaluation(last_ms: TimestampMs, interval_ms: i64, now_ms: TimestampMs) -> TimestampMs {
    (last_ms + interval_ms + 1_000).min(now_ms - 1)
}
