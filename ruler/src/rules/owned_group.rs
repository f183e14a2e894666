//! A group of rules that this process owns: what it remembers from one instant to the next.
//!
//! It begins with what the last owner has left: alerts are in their records, and the series of recording rules are those that
//! have a sample at one of the group's instants. Whatever is not renewed then ends. The same happens to what rules have left
//! that are no longer in the group.

mod reconciliation;

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::Alert;
use alerting::group::Rule;
use alerting::outage::is_watchdog;
use alerting::posted_alert::Fingerprint;
use alerting::record_key::parts;
use cluster::records::{Fence, Record};
use model::labels::METRIC_NAME;
use model::{Failure, Labels, LabelsBuilder, TimestampMs};
use parking_lot::Mutex;
use promql::grid::Grid;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::book::HeldGroup;
use crate::offload::offload;
use crate::records::packed::unpack;
use crate::rules::RuleRunner;
use crate::rules::evaluation::{EvaluationFailure, RuleEvaluation, RuleState};
use crate::rules::metrics::GroupCounters;
use crate::rules::orphans::send_resolved;
use crate::rules::turns::Interruptions;

/// A group that this process evaluates.
#[derive(Debug)]
pub(crate) struct OwnedGroup {
    pub(crate) fence: Fence,
    pub(crate) counters: GroupCounters,
    /// Only one evaluation at a time changes it, rule by rule, so users see each result as soon as it is there.
    state: Mutex<GroupState>,
}

/// What is known of a group. Its clones share what is large.
#[derive(Debug, Clone)]
pub(crate) struct GroupState {
    /// As it was evaluated, or will be for the first time.
    pub(crate) group: Arc<HeldGroup>,
    /// In the order of the rules; empty before the first evaluation.
    pub(crate) rules: Vec<RuleState>,
    /// When the last evaluation began.
    pub(crate) evaluated_ms: Option<TimestampMs>,
    pub(crate) took: Duration,
    leftovers: Leftovers,
    /// The alert store's number of reloads when the alerts were last compared with their records.
    reloads: u64,
    /// The evaluation instant of the earliest failed write that may have been committed.
    unconfirmed_since_ms: Option<TimestampMs>,
}

/// What rules have left that are no longer there, or a former owner has.
#[derive(Debug, Clone, Default)]
struct Leftovers {
    /// Alerts by the keys of their rules.
    alerts: BTreeMap<String, BTreeMap<Fingerprint, Alert>>,
    /// When they are resolved, or sent again as resolved.
    due_ms: Option<TimestampMs>,
    series: HashSet<Labels>,
}

impl OwnedGroup {
    pub(crate) fn new(group: &Arc<HeldGroup>, term: u64) -> Self {
        let state = GroupState {
            group: Arc::clone(group),
            rules: vec![],
            evaluated_ms: None,
            took: Duration::ZERO,
            leftovers: Leftovers::default(),
            reloads: 0,
            unconfirmed_since_ms: None,
        };
        Self {
            fence: Fence { unit: Arc::clone(&group.unit), term },
            counters: GroupCounters::default(),
            state: Mutex::new(state),
        }
    }

    /// What is known of it.
    pub(crate) fn state(&self) -> GroupState {
        self.state.lock().clone()
    }

    /// Evaluates all rules, as `group` has them by now, for one instant. Never called while another call goes on.
    pub(crate) async fn evaluate(
        self: &Arc<Self>,
        runner: &Arc<RuleRunner>,
        group: &Arc<HeldGroup>,
        at_ms: TimestampMs,
    ) {
        let (begun, begun_ms) = (Instant::now(), runner.now_ms());
        let evaluation = RuleEvaluation { runner, group, fence: &self.fence, at_ms };
        if let Err(error) = self.follow(group, &evaluation).await {
            warn!(group = %group.id, %error, "skipping group evaluation: failed to load its alerts");
            self.counters.failures.inc_by(group.rule_keys.len() as u64);
            return;
        }
        if let Err(error) = self.reconcile_alerts(runner).await {
            warn!(group = %group.id, %error, "failed to check the recorded alerts");
        }
        for batch in &group.batches {
            if !self.evaluate_batch(runner, group, at_ms, batch).await {
                info!(group = %group.id, "discarding evaluation: another ruler owns the group");
                return;
            }
        }
        self.end_leftovers(&evaluation).await;
        let took = begun.elapsed();
        runner.metrics.group_duration.observe(took.as_secs_f64());
        let mut state = self.state.lock();
        (state.evaluated_ms, state.took) = (Some(begun_ms), took);
    }

    /// Sends the last known alerts to the Alertmanagers of `alerting` again, if an evaluation is overdue. The watchdog is left
    /// out: it says that rules are evaluated.
    pub(crate) fn resend_if_overdue(&self, runner: &RuleRunner) {
        let at_ms = runner.now_ms();
        if !self.state.lock().is_overdue(at_ms) {
            return;
        }
        let GroupState { group, rules, .. } = &self.state();
        let evaluation = RuleEvaluation { runner, group, fence: &self.fence, at_ms };
        for rule in rules {
            if !rule.alerts.values().any(|alert| is_watchdog(&alert.labels)) {
                evaluation.tell_alertmanagers(rule);
            }
        }
    }

    /// Has a state for each rule of the group as it is by now. For the first time, that is what the last owner has left.
    async fn follow(
        &self,
        group: &Arc<HeldGroup>,
        evaluation: &RuleEvaluation<'_>,
    ) -> Result<(), EvaluationFailure> {
        let is_first = self.state.lock().evaluated_ms.is_none();
        let reloads = *evaluation.runner.alerts.reloads.borrow();
        let left = if is_first { Some(take_over(evaluation).await?) } else { None };
        let mut state = self.state.lock();
        if let Some(left) = left {
            (state.rules, state.leftovers) = left;
            state.reloads = reloads;
        } else if !Arc::ptr_eq(&state.group, group) {
            state.follow(group);
        }
        state.group = Arc::clone(group);
        Ok(())
    }

    /// Evaluates independent rules concurrently. `false` if the group has another owner, or the runtime is shutting down.
    async fn evaluate_batch(
        self: &Arc<Self>,
        runner: &Arc<RuleRunner>,
        group: &Arc<HeldGroup>,
        at_ms: TimestampMs,
        batch: &Range<usize>,
    ) -> bool {
        // Turns are granted in order, so one batch often holds them all. In a single task, it would limit the ruler to one core.
        let mut tasks = JoinSet::new();
        let interruptions = Arc::new(Interruptions::default());
        for index in batch.clone() {
            let interruptions = Arc::clone(&interruptions);
            let (owned, runner, group) = (Arc::clone(self), Arc::clone(runner), Arc::clone(group));
            tasks.spawn(async move {
                let evaluation =
                    RuleEvaluation { runner: &runner, group: &group, fence: &owned.fence, at_ms };
                owned.evaluate_rule(&evaluation, index, &interruptions).await
            });
        }
        let mut is_owned = true;
        while let Some(joined) = tasks.join_next().await {
            is_owned &= match joined {
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                joined => joined.unwrap_or(false),
            };
        }
        is_owned
    }

    /// `false` if the group has another owner.
    async fn evaluate_rule(
        &self,
        evaluation: &RuleEvaluation<'_>,
        index: usize,
        interruptions: &Interruptions,
    ) -> bool {
        let mut rule = self.state.lock().rules[index].clone();
        if !evaluation.run(index, &mut rule, interruptions).await {
            return false;
        }
        self.counters.evaluations.inc();
        self.counters.failures.inc_by(u64::from(rule.error.is_some()));
        let mut state = self.state.lock();
        if std::mem::take(&mut rule.has_unconfirmed_write) {
            state.unconfirmed_since_ms.get_or_insert(evaluation.at_ms);
        }
        state.rules[index] = rule;
        true
    }

    /// Ends what nobody goes on with. Mostly there is nothing.
    async fn end_leftovers(&self, evaluation: &RuleEvaluation<'_>) {
        let (rules, mut leftovers) = {
            let state = self.state.lock();
            if state.leftovers.is_empty() {
                return;
            }
            (state.rules.clone(), state.leftovers.clone())
        };
        leftovers.end_series(evaluation, &rules).await;
        let is_confirmed = leftovers.end_alerts(evaluation).await;
        let mut state = self.state.lock();
        if !is_confirmed {
            state.unconfirmed_since_ms.get_or_insert(evaluation.at_ms);
        }
        state.leftovers = leftovers;
    }
}

impl GroupState {
    /// Whether the evaluation after the last complete one should have ended by now.
    fn is_overdue(&self, now_ms: TimestampMs) -> bool {
        let overdue_ms = self.group.interval_ms().saturating_mul(2);
        self.evaluated_ms.is_none_or(|begun_ms| now_ms - begun_ms >= overdue_ms)
    }

    /// Gives each rule of a changed group the state that it had, and keeps what the others have left.
    fn follow(&mut self, group: &HeldGroup) {
        let states = std::mem::take(&mut self.rules);
        let mut known: BTreeMap<String, RuleState> =
            self.group.rule_keys.iter().cloned().zip(states).collect();
        let state = |key: &String| {
            let left = self.leftovers.alerts.remove(key).map(RuleState::of_alerts);
            known.remove(key).or(left).unwrap_or_default()
        };
        self.rules = group.rule_keys.iter().map(state).collect();
        if self.leftovers.alerts.is_empty() {
            self.leftovers.due_ms = None;
        }
        for (key, state) in known {
            self.leftovers.series.extend(state.series.iter().cloned());
            if !state.alerts.is_empty() {
                self.leftovers.alerts.insert(key, BTreeMap::clone(&state.alerts));
            }
        }
    }

    /// All series that the group has stored last.
    pub(crate) fn series(&self) -> HashSet<Labels> {
        let series = self.rules.iter().flat_map(|rule| rule.series.iter());
        series.chain(&self.leftovers.series).cloned().collect()
    }
}

impl Leftovers {
    fn is_empty(&self) -> bool {
        self.alerts.is_empty() && self.series.is_empty()
    }

    /// Ends the alerts when those of Prometheus would expire. A rule that was only moved has its own by then. Returns `false`
    /// if a write has failed.
    async fn end_alerts(&mut self, evaluation: &RuleEvaluation<'_>) -> bool {
        let RuleEvaluation { runner, group, at_ms, .. } = *evaluation;
        if self.alerts.is_empty()
            || at_ms < *self.due_ms.get_or_insert(at_ms + runner.expiry_ms(group))
        {
            return true;
        }
        self.due_ms = None;
        let mut is_confirmed = true;
        for (rule_key, known) in &mut self.alerts {
            let mut state = RuleState::of_alerts(known.clone());
            match evaluation.resolve_all(rule_key, &mut state).await {
                Ok(()) => *known = Arc::unwrap_or_clone(state.alerts),
                Err(error) => {
                    is_confirmed = false;
                    let group = group.id.to_string();
                    warn!(group, rule_key, %error, "cannot resolve alerts of a removed rule yet");
                }
            }
        }
        self.alerts.retain(|_, known| !known.is_empty());
        let ended = self.alerts.values().flat_map(BTreeMap::values).cloned().collect();
        send_resolved(runner, &group.id.tenant, ended).await;
        is_confirmed
    }

    /// Ends the series that none of the rules has by now.
    async fn end_series(&mut self, evaluation: &RuleEvaluation<'_>, rules: &[RuleState]) {
        let group = &evaluation.group.rules.rules;
        self.series.retain(|labels| !rules.iter().any(|rule| rule.series.contains(labels)));
        // A rule that fails does not say which series it would have.
        let is_open = |labels: &Labels| {
            let mut named = rules.iter().zip(group);
            named.any(|(state, rule)| state.error.is_some() && rule.name() == labels.metric_name())
        };
        let ended = self.series.iter().filter(|labels| !is_open(labels));
        let ended: Vec<Labels> = ended.cloned().collect();
        let (runner, tenant) = (evaluation.runner, &evaluation.group.id.tenant);
        if runner.end_series(tenant, &ended, evaluation.sample_ms()).await {
            for labels in &ended {
                self.series.remove(labels);
            }
        }
    }
}

/// What the last owner of a group has left: the states of its rules, and what belongs to none of them.
async fn take_over(
    evaluation: &RuleEvaluation<'_>,
) -> Result<(Vec<RuleState>, Leftovers), EvaluationFailure> {
    let RuleEvaluation { runner, group, .. } = evaluation;
    let records = runner.records.read(&group.id.alerts()).await?.records;
    let rule_keys = group.rule_keys.clone();
    let (rules, mut leftovers) =
        offload(records.len(), move || decode_alerts(&records, &rule_keys)).await?;
    for selector in recorded_selectors(group) {
        match last_series(evaluation, &selector).await {
            Ok(series) => leftovers.series.extend(series),
            // They end by themselves after five minutes.
            Err(error) => {
                warn!(group = %group.id, %error, "failed to load previous series of a rule");
            }
        }
    }
    Ok((rules, leftovers))
}

/// Decodes alert records into the states of the rules with `rule_keys`, and the alerts of other rules.
fn decode_alerts(records: &[Record], rule_keys: &[String]) -> (Vec<RuleState>, Leftovers) {
    let mut leftovers = Leftovers::default();
    for record in records {
        let rule_key = parts("alert", &record.key).and_then(|parts| parts.into_iter().nth(3));
        match (rule_key, unpack::<Alert>(&record.value)) {
            (Some(rule_key), Ok(alert)) => {
                let alerts = leftovers.alerts.entry(rule_key).or_default();
                alerts.insert(alert.fingerprint(), alert);
            }
            (_, error) => {
                let (key, error) = (&*record.key, error.err().map(|error| error.to_string()));
                warn!(key, error, "failed to read alert record; skipping it");
            }
        }
    }
    let mut known = |key: &String| leftovers.alerts.remove(key).map(RuleState::of_alerts);
    let rules = rule_keys.iter().map(|key| known(key).unwrap_or_default()).collect();
    (rules, leftovers)
}

/// A selector for what each recording rule stores.
fn recorded_selectors(group: &HeldGroup) -> HashSet<Labels> {
    let selectors = group.rules.rules.iter().filter_map(|rule| {
        let Rule::Recording(rule) = rule else { return None };
        let labels = rule.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Some(Labels::from_pairs(labels.chain([(METRIC_NAME, rule.name.as_str())])))
    });
    selectors.collect()
}

/// The series of a recording rule that have a sample at one of the group's instants. Others of the same name are another's.
async fn last_series(
    evaluation: &RuleEvaluation<'_>,
    selector: &Labels,
) -> Result<Vec<Labels>, Failure> {
    let RuleEvaluation { runner, group, .. } = evaluation;
    let before = Grid::instant(evaluation.sample_ms() - 1);
    let series = runner.select(&group.id.tenant, format!("timestamp({selector})"), before).await?;
    let own = series.into_iter().filter_map(|series| {
        let stored_ms = milliseconds(series.samples.first()?.value);
        let is_instant = is_instant(group, stored_ms + group.query_offset_ms);
        let mut labels = LabelsBuilder::from_labels(&series.labels);
        labels.set(METRIC_NAME, selector.metric_name());
        is_instant.then(|| labels.build())
    });
    Ok(own.collect())
}

fn is_instant(group: &HeldGroup, at_ms: TimestampMs) -> bool {
    group.id.next_slot(group.interval, at_ms - 1) == at_ms
}

/// Of seconds since 1970.
#[expect(clippy::cast_possible_truncation, reason = "beyond the range it is the nearest number")]
fn milliseconds(seconds: f64) -> TimestampMs {
    (seconds * 1e3).round() as i64
}
