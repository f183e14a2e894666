//! Since when alerts count as active after a time without evaluations. As in Prometheus, that time does not count for `for`.
//!
//! Recorded alerts are resumed. Those without a record are restored from their series, which a Prometheus may have written.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use alerting::alert::{Alert, AlertState};
use alerting::evaluation::EvaluatedAlerts;
use alerting::group::AlertingRule;
use alerting::posted_alert::Fingerprint;
use alerting::restore::{restore_active_since, restoring_selector};
use cluster::TimeSeries;
use model::time::format_duration;
use model::{Failure, Labels, Sample, TimestampMs};
use promql::grid::Grid;
use tracing::{info, warn};

use super::{RuleEvaluation, RuleState};
use crate::outages::INTERRUPTION_MS_MIN;

impl RuleEvaluation<'_> {
    /// The pending alerts that an outage has interrupted, each active since as much later as the interruption has lasted.
    pub(super) async fn resumed(&self, state: &RuleState) -> BTreeMap<Fingerprint, Alert> {
        let outage_ms = self.runner.outages.last(&self.group.id.tenant).until_ms;
        let was_interrupted = |observed_ms: TimestampMs| {
            let missed_ms = self.at_ms - observed_ms - self.group.interval_ms();
            observed_ms <= outage_ms && missed_ms >= INTERRUPTION_MS_MIN
        };
        let mut observed_ms = state.observed_ms.unwrap_or(self.at_ms);
        if state.observed_ms.is_none() {
            let first = state
                .alerts
                .values()
                .find(|it| it.state == AlertState::Pending && was_interrupted(it.recorded_at_ms));
            let Some(alert) = first else { return BTreeMap::new() };
            // If the query fails, an early notification is better than a late one.
            observed_ms = self.last_stored_ms(alert).await.unwrap_or(observed_ms);
        }
        if !was_interrupted(observed_ms) {
            return BTreeMap::clone(&state.interrupted);
        }
        let pending = state.alerts.iter().filter(|(_, it)| it.state == AlertState::Pending);
        let resumed = pending.map(|(fingerprint, old)| {
            let unobserved_ms = self.at_ms - observed_ms.max(old.recorded_at_ms);
            let active_at_ms = old.active_at_ms + unobserved_ms;
            (*fingerprint, Alert { active_at_ms, recorded_at_ms: self.at_ms, ..old.clone() })
        });
        resumed.collect()
    }

    /// Marks the `resumed` alerts as changed. Returns those that are not in the result and get a second chance:
    /// as in Prometheus, a long `for` does not start over because the first evaluation precedes the first scrape.
    pub(super) fn apply_resumed(
        &self,
        rule: &AlertingRule,
        mut resumed: BTreeMap<Fingerprint, Alert>,
        state: &RuleState,
        evaluated: &mut EvaluatedAlerts,
    ) -> BTreeMap<Fingerprint, Alert> {
        if resumed.is_empty() {
            return resumed;
        }
        evaluated.changed.retain(|fingerprint| !resumed.contains_key(fingerprint));
        evaluated.changed.extend(resumed.keys());
        let grace = Duration::from_millis(self.runner.config.for_grace_ms.unsigned_abs());
        resumed.retain(|fingerprint, _| {
            rule.for_duration >= grace
                && !state.interrupted.contains_key(fingerprint)
                && evaluated
                    .alerts
                    .get(fingerprint)
                    .is_none_or(|it| it.state == AlertState::Inactive)
        });
        resumed
    }

    /// The instant of the last evaluation that stored the series of a pending alert, or else when it was recorded.
    async fn last_stored_ms(&self, alert: &Alert) -> Option<TimestampMs> {
        let (labels, _) = alert.series().pop()?;
        let range = format_duration(self.runner.config.outage_tolerance_ms.max(1));
        let (text, now) = (format!("{labels}[{range}]"), Grid::instant(self.sample_ms()));
        let found = self.runner.select(&self.group.id.tenant, text, now).await.ok()?;
        let last = found.iter().find(|it| it.labels == labels).and_then(|it| it.samples.last());
        Some(last.map_or(alert.recorded_at_ms, |it| it.timestamp_ms + self.group.query_offset_ms))
    }

    /// Has the alerts of a rule that is evaluated for the first time begin when their series say.
    pub(super) async fn restore(&self, rule: &AlertingRule, evaluated: &mut EvaluatedAlerts) {
        let config = &self.runner.config;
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
        let outage = format_duration(self.runner.config.outage_tolerance_ms);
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
