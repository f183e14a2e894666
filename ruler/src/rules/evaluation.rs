//! One rule at one instant: what its expression gives becomes alerts and samples.
//!
//! ```text
//!  still the owner? ─► query ─► what the result comes to (pure) ─► records of changed alerts ─► samples ─► Alertmanagers
//!                                                                     └─ refused: another ruler owns the group
//! ```
//!
//! In this order nothing is sent that is not recorded, and the next rule sees what this one has stored. An evaluation that is
//! refused leaves nothing behind but the alerts that it had recorded by then.

mod alert_limits;
mod expressions;
mod queries;
mod restoration;
mod templates;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::{Alert, AlertState};
use alerting::evaluation::{EvaluatedAlerts, EvaluationError, end_alerts, ended_series, recorded};
use alerting::group::{AlertingRule, RecordingRule, Rule, RuleGroupId};
use alerting::outage::is_watchdog;
use alerting::posted_alert::{Fingerprint, PostedAlert};
use chassis::blocking::GivenUp;
use chassis::problems::ProblemHandle;
use cluster::TimeSeries;
use cluster::records::{Fence, RecordWrite, RecordWriteError};
use model::failure::FailureCause;
use model::time::millis;
use model::{Failure, Labels, TimestampMs};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::book::HeldGroup;
use crate::dispatch::alert_memory::{Growth, MemoryClaim};
use crate::offload::offload;
use crate::records::packed::pack;
use crate::records::split_writes;
use crate::rules::turns::{Interruptions, PENDING_RESULTS_MAX, QueryDurations, TurnRequest};
use crate::rules::{RuleRunner, time_series};

/// What this process knows of a rule of its own. Clones share what is large: each evaluation begins with one, and users are
/// shown others.
#[derive(Debug, Clone, Default)]
pub(crate) struct RuleState {
    /// When it was last evaluated; `None` if this process has not done it yet.
    pub(crate) evaluated_ms: Option<TimestampMs>,
    pub(crate) took: Duration,
    /// Why the last evaluation failed.
    pub(crate) error: Option<String>,
    /// Those of an alerting rule, those that have ended lately too.
    pub(crate) alerts: Arc<BTreeMap<Fingerprint, Alert>>,
    /// Set when a write of alerts fails that may still have been committed. The group resets it.
    pub(super) has_unconfirmed_write: bool,
    /// What it stored last.
    pub(crate) series: Arc<HashSet<Labels>>,
    /// The instant of the last result that this process has applied to its alerts.
    observed_ms: Option<TimestampMs>,
    /// Pending alerts that the first result after an outage lacked. They resume if the next one has them.
    interrupted: Arc<BTreeMap<Fingerprint, Alert>>,
    /// When the Alertmanagers of `alerting` were last told of each alert. All clones have the same.
    told_ms: Arc<Mutex<HashMap<Fingerprint, TimestampMs>>>,
    durations: QueryDurations,
    memory: Option<Arc<MemoryClaim>>,
    /// Set while a limit refuses alerts of the rule.
    refusal: Option<ProblemHandle>,
}

/// The outcome of an alerting rule's queries and templates, before anything is written.
struct ComputedAlerts {
    resumed: BTreeMap<Fingerprint, Alert>,
    evaluated: Result<EvaluatedAlerts, EvaluationError>,
}

/// A rule that is to be evaluated.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RuleEvaluation<'a> {
    pub(crate) runner: &'a RuleRunner,
    pub(crate) group: &'a HeldGroup,
    /// This process' right to the group.
    pub(crate) fence: &'a Fence,
    /// The instant.
    pub(crate) at_ms: TimestampMs,
}

/// Why an evaluation has no result.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EvaluationFailure {
    /// The group has another owner. Nothing that this process knows of it matters any more.
    #[error("another ruler owns the rule")]
    NotOwned,
    /// People see the text.
    #[error("{0}")]
    Failed(String),
    /// Other queries hold the memory that the rule needs.
    #[error("{0}")]
    QueryMemory(String),
    /// The cluster has no room for the rule's alerts.
    #[error("{0}")]
    RecordLimit(String),
}

impl EvaluationFailure {
    const fn lacks_memory(&self) -> bool {
        matches!(self, Self::QueryMemory(_))
    }
}

impl From<Failure> for EvaluationFailure {
    fn from(failure: Failure) -> Self {
        if failure.is(FailureCause::TotalQueryMemory) {
            Self::QueryMemory(failure.message.into_owned())
        } else if failure.is(FailureCause::RecordLimit) {
            Self::RecordLimit(failure.message.into_owned())
        } else {
            Self::Failed(failure.message.into_owned())
        }
    }
}

impl From<EvaluationError> for EvaluationFailure {
    fn from(error: EvaluationError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<GivenUp> for EvaluationFailure {
    fn from(error: GivenUp) -> Self {
        Self::Failed(error.to_string())
    }
}

impl RuleState {
    /// That of a rule whose alerts are recorded, and which this process has not evaluated yet.
    pub(crate) fn of_alerts(alerts: BTreeMap<Fingerprint, Alert>) -> Self {
        let series = alerts.values().flat_map(Alert::series).map(|(labels, _)| labels).collect();
        Self { alerts: Arc::new(alerts), series: Arc::new(series), ..Self::default() }
    }

    /// Applies some of the changes of an evaluation.
    fn adopt(&mut self, evaluated: &EvaluatedAlerts, changed: &[Fingerprint]) {
        for fingerprint in changed {
            let alerts = Arc::make_mut(&mut self.alerts);
            match evaluated.alerts.get(fingerprint) {
                Some(alert) => alerts.insert(*fingerprint, alert.clone()),
                None => alerts.remove(fingerprint),
            };
        }
    }

    /// Applies the alerts of a write that was not acknowledged. They become due for external Alertmanagers, because the failed
    /// evaluation may have resent their previous state.
    pub(super) fn adopt_recorded(&mut self, alerts: BTreeMap<Fingerprint, Alert>) {
        self.told_ms.lock().retain(|fingerprint, _| !alerts.contains_key(fingerprint));
        Arc::make_mut(&mut self.alerts).extend(alerts);
    }

    /// The highest state of its alerts; `None` before the first evaluation.
    pub(crate) fn alert_state(&self) -> Option<AlertState> {
        self.evaluated_ms?;
        let states = self.alerts.values().map(|alert| alert.state);
        Some(states.max().unwrap_or(AlertState::Inactive))
    }
}

impl RuleEvaluation<'_> {
    /// Evaluates a rule of the group, by its number. `state` is what came of it last. `false` if the group has another
    /// owner; all other failures are part of the state.
    pub(crate) async fn run(
        &self,
        index: usize,
        state: &mut RuleState,
        interruptions: &Interruptions,
    ) -> bool {
        let rule = &self.group.rules.rules[index];
        let mut request = TurnRequest {
            interruptions,
            may_hang: self.may_hang(rule.expression()),
            durations: state.durations,
            begun: Instant::now(),
        };
        let done = match rule {
            Rule::Recording(rule) => self.record(rule, state, &mut request).await,
            Rule::Alerting(rule) => {
                self.alert(rule, &self.group.rule_keys[index], state, &mut request).await
            }
        };
        let error = match done {
            Ok(()) => None,
            Err(EvaluationFailure::NotOwned) => return false,
            Err(failure) => Some(failure.to_string()),
        };
        state.durations = request.durations;
        let took = request.begun.elapsed();
        let begun_ms = self.runner.now_ms() - millis(took);
        self.runner.metrics.rule_duration.observe(took.as_secs_f64());
        if let Some(reason) = &error {
            let group = self.group.id.to_string();
            let rule = self.group.rules.rules[index].name();
            let tenant = self.group.id.tenant.as_str();
            tracing::warn!(group, rule, reason, tenant, "rule evaluation failed");
            // They resolve what they do not receive again.
            self.tell_alertmanagers(state);
        }
        (state.evaluated_ms, state.took, state.error) = (Some(begun_ms), took, error);
        true
    }

    /// Where the samples are that it reads and writes.
    pub(crate) const fn sample_ms(&self) -> TimestampMs {
        self.at_ms - self.group.query_offset_ms
    }

    async fn record(
        &self,
        rule: &RecordingRule,
        state: &mut RuleState,
        request: &mut TurnRequest<'_>,
    ) -> Result<(), EvaluationFailure> {
        let query = || self.query_if_owned(&rule.expression);
        let (result, mut turn) =
            self.runner.turns.run(request, query, EvaluationFailure::lacks_memory).await;
        let result: Vec<_> =
            result?.into_iter().map(|series| (series.labels.clone(), series)).collect();
        let rule = rule.clone();
        let limit = self.group.rules.limit;
        let series = offload(result.len(), move || recorded(&rule, limit, result)).await??;
        self.runner.turns.free(&mut turn, series.len().max(state.series.len()));
        let series = series.into_iter().map(|(labels, series)| TimeSeries { labels, ..series });
        self.store(series.collect(), state).await
    }

    async fn compute_alerts(
        &self,
        rule: &AlertingRule,
        owner: &str,
        state: &RuleState,
    ) -> Result<ComputedAlerts, EvaluationFailure> {
        let result = self.query_if_owned(&rule.expression).await?;
        // Native histograms count as zero, as in Prometheus.
        let value = |series: &TimeSeries| series.samples.first().map_or(0.0, |it| it.value);
        let result: Vec<(Labels, f64)> =
            result.into_iter().map(|series| (series.labels.clone(), value(&series))).collect();
        let resumed = self.resumed(state).await;
        let mut known = Arc::clone(&state.alerts);
        if !resumed.is_empty() {
            Arc::make_mut(&mut known).extend(resumed.clone());
        }
        let bytes_max = self.runner.alerts.memory.allowance(owner, Growth::Texts);
        let evaluated = self.step(rule, known, result, bytes_max).await?;
        Ok(ComputedAlerts { resumed, evaluated })
    }

    async fn alert(
        &self,
        rule: &AlertingRule,
        rule_key: &str,
        state: &mut RuleState,
        request: &mut TurnRequest<'_>,
    ) -> Result<(), EvaluationFailure> {
        let owner = self.group.id.rule(rule_key);
        let previous = &*state;
        let compute = || self.compute_alerts(rule, &owner, previous);
        let (computed, mut turn) =
            self.runner.turns.run(request, compute, EvaluationFailure::lacks_memory).await;
        let has_failed = computed.as_ref().is_err_and(|it| *it != EvaluationFailure::NotOwned);
        if has_failed && self.has_exceeded_tolerance(state) {
            self.resolve_all(rule_key, state).await?;
        }
        let ComputedAlerts { resumed, evaluated } = computed?;
        let mut evaluated = match evaluated {
            Ok(evaluated) => evaluated,
            Err(EvaluationError::TooLarge { count }) => {
                self.report_refusal(rule, state);
                return Err(self.runner.alerts.memory.refusal(&owner, count).into());
            }
            Err(error @ EvaluationError::TooManyAlerts { .. }) => {
                state.refusal = None;
                self.resolve_all(rule_key, state).await?;
                return Err(error.into());
            }
            Err(error) => return Err(error.into()),
        };
        let interrupted = self.apply_resumed(rule, resumed, state, &mut evaluated);
        let admitted = self.admit(rule, &owner, state, &mut evaluated);
        if state.evaluated_ms.is_none() && state.alerts.is_empty() {
            self.restore(rule, &mut evaluated).await;
        }
        // New alerts are written last. If they are refused, the end of a storm can still make room for them.
        evaluated.changed.sort_by_key(|it| !state.alerts.contains_key(it));
        // The tenant's limit does not count alerts whose writes are pending.
        let tenant = &self.group.id.tenant;
        if matches!(admitted, Ok(0) | Err(_))
            || self.runner.alerts.check_count(tenant, PENDING_RESULTS_MAX).is_ok()
        {
            self.runner.turns.free(&mut turn, evaluated.alerts.len().max(state.alerts.len()));
        }
        let evaluated = Arc::new(evaluated);
        let written = self.write_alerts(rule_key, &evaluated, state).await;
        if matches!(written, Err(EvaluationFailure::RecordLimit(_))) {
            state.memory = None;
            self.report_refusal(rule, state);
        }
        written?;
        let evaluated = Arc::unwrap_or_clone(evaluated);
        state.alerts = Arc::new(evaluated.alerts);
        (state.observed_ms, state.interrupted) = (Some(self.at_ms), Arc::new(interrupted));
        self.tell_alertmanagers(state);
        let sample_ms = self.sample_ms();
        let series = evaluated.series.into_iter();
        let series = series.map(|(labels, value)| time_series(labels, sample_ms, value));
        self.store(series.collect(), state).await?;
        admitted.map(drop).map_err(EvaluationFailure::from)
    }

    /// Whether an outage has prevented all results of a rule for longer than alerts are kept.
    fn has_exceeded_tolerance(&self, state: &RuleState) -> bool {
        let working_ms = self.runner.outages.working_ms(&self.group.id.tenant);
        let since_ms = state.observed_ms.map_or(working_ms, |at_ms| at_ms.max(working_ms));
        self.at_ms - since_ms > self.runner.config.outage_tolerance_ms
    }

    /// Ends all alerts of a rule that fails or is gone.
    pub(super) async fn resolve_all(
        &self,
        rule_key: &str,
        state: &mut RuleState,
    ) -> Result<(), EvaluationFailure> {
        let known = Arc::clone(&state.alerts);
        let at_ms = self.at_ms;
        let ended = Arc::new(offload(known.len(), move || end_alerts(&known, at_ms)).await?);
        self.write_alerts(rule_key, &ended, state).await?;
        state.alerts = Arc::new(Arc::unwrap_or_clone(ended).alerts);
        state.memory = None;
        Ok(())
    }

    /// Records the alerts that have changed. If a write fails, `state` keeps what the writes before it have recorded:
    /// no later evaluation would end these alerts otherwise.
    async fn write_alerts(
        &self,
        rule_key: &str,
        evaluated: &Arc<EvaluatedAlerts>,
        state: &mut RuleState,
    ) -> Result<(), EvaluationFailure> {
        let group = self.group.id.clone();
        let rule_key = rule_key.to_owned();
        let shared = Arc::clone(evaluated);
        let encode = move || alert_writes(&group, &rule_key, &shared);
        let mut written = 0;
        for mut write in offload(evaluated.changed.len(), encode).await? {
            write.fence = Some(self.fence.clone());
            let changes = write.puts.len() + write.deletes.len();
            match self.runner.records.write(write).await {
                Ok(_) => written += changes,
                Err(RecordWriteError::Failed(failure)) => {
                    state.adopt(evaluated, &evaluated.changed[..written]);
                    state.has_unconfirmed_write = !failure.is(FailureCause::RecordLimit);
                    return Err(failure.into());
                }
                Err(RecordWriteError::Refused(_)) => {
                    return Err(EvaluationFailure::NotOwned);
                }
            }
        }
        Ok(())
    }

    /// Stores samples, and ends the series that were there the last time and are not now.
    async fn store(
        &self,
        series: Vec<TimeSeries>,
        state: &mut RuleState,
    ) -> Result<(), EvaluationFailure> {
        let mut now: HashSet<Labels> = series.iter().map(|series| series.labels.clone()).collect();
        // The query may have taken longer than the lease.
        if !self.runner.owns(self.fence) {
            return Err(EvaluationFailure::NotOwned);
        }
        let stored = self.runner.append(&self.group.id.tenant, &series).await;
        if let Err(failure) = stored {
            // Nobody knows which of them are there.
            now.extend(state.series.iter().cloned());
            state.series = Arc::new(now);
            return Err(failure.into());
        }
        let ended = ended_series(&state.series, &now);
        let has_ended = self.runner.end_series(&self.group.id.tenant, &ended, self.sample_ms());
        if !has_ended.await {
            now.extend(ended);
        }
        state.series = Arc::new(now);
        match stored {
            Ok(Some(rejection)) => Err(EvaluationFailure::Failed(rejection)),
            _ => Ok(()),
        }
    }

    /// Hands the alerts over that the Alertmanagers of `alerting` have to hear of.
    pub(crate) fn tell_alertmanagers(&self, state: &RuleState) {
        let RuleRunner { config, alertmanagers, .. } = self.runner;
        if !alertmanagers.has_any() {
            return;
        }
        let (delay_ms, at_ms) = (config.resend_delay_ms, self.at_ms);
        let (is_outage, is_too_old) = (
            self.runner.outages.is_ongoing(&self.group.id.tenant),
            self.has_exceeded_tolerance(state),
        );
        let (alerts, mut told_ms) = (&state.alerts, state.told_ms.lock());
        told_ms.retain(|fingerprint, _| alerts.contains_key(fingerprint));
        let mut due = Vec::new();
        for (fingerprint, alert) in &**alerts {
            let is_withheld = (is_outage && is_watchdog(&alert.labels))
                || (is_too_old && alert.state == AlertState::Firing);
            if !is_withheld
                && alert.is_due(told_ms.get(fingerprint).copied(), at_ms, delay_ms)
                && let Some(posted) = alert.posted()
            {
                told_ms.insert(*fingerprint, at_ms);
                let ends_at_ms = posted.ends_at_ms.or_else(|| Some(self.expires_ms(alert, state)));
                due.push(PostedAlert { ends_at_ms, ..posted });
            }
        }
        drop(told_ms);
        alertmanagers.send(&self.group.id.tenant, due);
    }

    /// When an Alertmanager resolves a firing alert that it does not receive again. Nothing is sent while Varve is down, so
    /// this has to cover the time for which an outage keeps the alert.
    fn expires_ms(&self, alert: &Alert, state: &RuleState) -> TimestampMs {
        let usual_ms = self.at_ms + self.runner.expiry_ms(self.group);
        let result_ms = alert.keep_firing_since_ms.or(state.observed_ms);
        let kept_ms = result_ms.filter(|_| !is_watchdog(&alert.labels));
        let tolerance_ms = self.runner.config.outage_tolerance_ms;
        kept_ms.map_or(usual_ms, |since_ms| usual_ms.max(since_ms + tolerance_ms))
    }
}

/// What records the changed alerts of a rule, in their order and in pieces of a reasonable size.
pub(crate) fn alert_writes(
    group: &RuleGroupId,
    rule_key: &str,
    evaluated: &EvaluatedAlerts,
) -> Vec<RecordWrite> {
    let changes = evaluated.changed.iter().map(|fingerprint| {
        (group.alert(rule_key, *fingerprint), evaluated.alerts.get(fingerprint).map(pack), None)
    });
    split_writes(changes)
}

#[cfg(test)]
mod tests {
    use model::TenantId;

    use super::*;

    #[test]
    fn only_adopted_alerts_become_due_for_external_alertmanagers() {
        let [adopted, other] = ["a", "b"].map(|job| {
            let pending = Alert::pending(Labels::from_pairs([("job", job)]), 0);
            Alert { state: AlertState::Firing, fired_at_ms: Some(0), ..pending }
        });
        let mut state = RuleState::of_alerts([(other.fingerprint(), other.clone())].into());
        state.told_ms.lock().extend([(adopted.fingerprint(), 0), (other.fingerprint(), 0)]);
        state.adopt_recorded([(adopted.fingerprint(), adopted.clone())].into());
        let is_due = [adopted.fingerprint(), other.fingerprint()].map(|fingerprint| {
            let sent_ms = state.told_ms.lock().get(&fingerprint).copied();
            state.alerts[&fingerprint].is_due(sent_ms, 1_000, 60_000)
        });
        assert_eq!(is_due, [true, false]);
    }

    #[test]
    fn the_alerts_of_a_storm_are_deleted_in_writes_that_are_not_too_large() {
        let (tenant, name) = (TenantId::anonymous(), "g".repeat(500));
        let group = RuleGroupId { tenant, namespace: "rules.yml".to_owned(), name };
        let labels = |at: usize| Labels::from_pairs([("pod", &*at.to_string())]);
        let changed = (0..5_000).map(|at| Fingerprint::of(&labels(at))).collect();
        let ended = EvaluatedAlerts { alerts: BTreeMap::new(), changed, series: Vec::new() };
        let writes = alert_writes(&group, "rule", &ended);
        assert!(writes.iter().all(|write| write.check_size().is_ok()));
        assert_eq!(writes.iter().map(|write| write.deletes.len()).sum::<usize>(), 5_000);
    }
}
