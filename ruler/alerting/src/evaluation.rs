//! What the result of a rule's expression comes to: new alerts and the series that are written.
//!
//! ```text
//!  rule, alerts so far, result, instant ─► AlertingStep ─► Queries: what its templates ask, to be answered first
//!                                                       └► Done: alerts, which of them have changed, series
//! ```
//!
//! A step changes nothing: who calls it writes the records of changed alerts first, and takes over the new alerts after
//! that. When a step fails, the alerts stay as they are, except after [`EvaluationError::TooManyAlerts`].

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use model::labels::METRIC_NAME;
use model::time::millis;
use model::{Labels, LabelsBuilder, TimestampMs};

use crate::alert::{ALERT_NAME, Alert, AlertState};
use crate::group::{AlertingRule, RecordingRule, RuleText};
use crate::outage::LastOutage;
use crate::posted_alert::Fingerprint;
use crate::template::{Expansion, QueryAnswers, RuleScope, escape_query};
use crate::zone::TimeZone;

/// How long an alert is kept after its end, so that nobody misses it. As long as in Prometheus.
const RESOLVED_RETENTION_MS: i64 = 15 * 60 * 1000;

/// How often the annotations of a firing alert are recorded at most. Many have a value in them that always changes.
const ANNOTATIONS_INTERVAL_MS: i64 = 60 * 1000;

/// One evaluation of an alerting rule.
#[derive(Debug, Clone, Copy)]
pub struct AlertingStep<'a> {
    /// The rule.
    pub rule: &'a AlertingRule,
    /// The limit of its group; 0 for none.
    pub limit: usize,
    /// The [memory](Alert::memory_bytes) that the alerts of the result may take. No templates are expanded beyond it.
    pub bytes_max: usize,
    /// Its alerts after the last evaluation.
    pub known: &'a BTreeMap<Fingerprint, Alert>,
    /// What its expression gives.
    pub result: &'a [(Labels, f64)],
    /// The instant of the evaluation. Neither alerts nor templates know of a query offset.
    pub at_ms: TimestampMs,
    /// The latest outage of Varve, if any.
    pub outage: Option<LastOutage>,
    /// The cluster's external labels, for templates.
    pub external_labels: &'a Labels,
    /// Under which URL users reach the cluster, without a slash at its end.
    pub external_url: &'a str,
    /// The time zone of the process, for templates.
    pub local_zone: &'a TimeZone,
    /// What templates have asked so far.
    pub answers: &'a QueryAnswers,
}

/// How far an evaluation is.
#[derive(Debug, Clone, PartialEq)]
pub enum StepOutcome {
    /// Templates need the results of these expressions at the instant of the evaluation. The step has to run again with
    /// them among its answers, and may then ask for more.
    Queries(BTreeSet<String>),
    /// It is done.
    Done(EvaluatedAlerts),
}

/// What an alerting rule comes to, or what is left of it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EvaluatedAlerts {
    /// All alerts of the rule, those that have ended lately too.
    pub alerts: BTreeMap<Fingerprint, Alert>,
    /// Whose records have to be written, or deleted if they are no longer among the alerts.
    pub changed: Vec<Fingerprint>,
    /// What is stored, at the instant of the evaluation less the query offset.
    pub series: Vec<(Labels, f64)>,
}

/// Why a result cannot be used, in Prometheus' words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EvaluationError {
    /// The labels of the rule make two series of the result the same alert.
    #[error("vector contains metrics with the same labelset after applying alert labels")]
    DuplicateAlerts,
    /// The labels of the rule make two series of the result the same one.
    #[error("vector contains metrics with the same labelset after applying rule labels")]
    DuplicateSeries,
    /// More than the limit of the group are pending or firing. All alerts of the rule end then ([`end_alerts`]).
    #[error("exceeded limit of {limit} with {count} alerts")]
    TooManyAlerts {
        /// The limit.
        limit: usize,
        /// How many there would be.
        count: usize,
    },
    /// The alerts exceed [`AlertingStep::bytes_max`].
    #[error("{count} alerts need too much memory")]
    TooLarge {
        /// The number of series in the result.
        count: usize,
    },
    /// A recording rule has more series than the limit of the group.
    #[error("exceeded limit of {limit} with {count} series")]
    TooManySeries {
        /// The limit.
        limit: usize,
        /// How many there would be.
        count: usize,
    },
}

/// The texts of one alert, by the names that the rule gives them.
type Texts = BTreeMap<String, String>;

/// What a recording rule stores: the result under its name and with its labels. `T` is a sample of any kind.
///
/// # Errors
/// When two series become the same, or there are more than `limit`, unless that is 0.
pub fn recorded<T>(
    rule: &RecordingRule,
    limit: usize,
    result: Vec<(Labels, T)>,
) -> Result<Vec<(Labels, T)>, EvaluationError> {
    let with_labels = |labels: &Labels| {
        let mut builder = LabelsBuilder::from_labels(labels);
        for (name, value) in &rule.labels {
            builder.set(name, value);
        }
        builder.set(METRIC_NAME, &rule.name);
        builder.build()
    };
    let series: Vec<_> =
        result.into_iter().map(|(labels, sample)| (with_labels(&labels), sample)).collect();
    let mut seen = HashSet::with_capacity(series.len());
    if !series.iter().all(|(labels, _)| seen.insert(labels)) {
        return Err(EvaluationError::DuplicateSeries);
    }
    match series.len() {
        count if limit > 0 && count > limit => Err(EvaluationError::TooManySeries { limit, count }),
        _ => Ok(series),
    }
}

/// The series of the last evaluation that this one lacks: each of them gets a stale marker.
#[must_use]
pub fn ended_series(last: &HashSet<Labels>, now: &HashSet<Labels>) -> Vec<Labels> {
    last.difference(now).cloned().collect()
}

/// Ends the alerts of a rule that is evaluated no longer, or whose alerts are too many.
#[must_use]
pub fn end_alerts(known: &BTreeMap<Fingerprint, Alert>, at_ms: TimestampMs) -> EvaluatedAlerts {
    let left =
        |(fingerprint, old): (&Fingerprint, &Alert)| Some((*fingerprint, ended(old, at_ms)?));
    let mut alerts = known.iter().filter_map(left).collect();
    let changed = take_changed(known, &mut alerts, at_ms);
    EvaluatedAlerts { alerts, changed, series: vec![] }
}

/// What is left of an alert that has ended by now; `None` if nobody has to know of it.
fn ended(old: &Alert, at_ms: TimestampMs) -> Option<Alert> {
    old.fired_at_ms?;
    let resolved_at_ms = old.resolved_at_ms.unwrap_or(at_ms);
    (at_ms - resolved_at_ms <= RESOLVED_RETENTION_MS).then(|| Alert {
        state: AlertState::Inactive,
        resolved_at_ms: Some(resolved_at_ms),
        keep_firing_since_ms: None,
        ..old.clone()
    })
}

/// Finds the alerts whose records are no longer right, and marks them as recorded now.
fn take_changed(
    known: &BTreeMap<Fingerprint, Alert>,
    alerts: &mut BTreeMap<Fingerprint, Alert>,
    at_ms: TimestampMs,
) -> Vec<Fingerprint> {
    let gone = known.keys().filter(|fingerprint| !alerts.contains_key(fingerprint));
    let mut changed: Vec<_> = gone.copied().collect();
    for (fingerprint, alert) in alerts {
        let has_old_annotations = alert.state == AlertState::Firing
            && alert.has_new_annotations
            && at_ms - alert.recorded_at_ms >= ANNOTATIONS_INTERVAL_MS;
        let old = known.get(fingerprint);
        if has_old_annotations || old.is_none_or(|old| times(old) != times(alert)) {
            alert.recorded_at_ms = at_ms;
            alert.has_new_annotations = false;
            changed.push(*fingerprint);
        }
    }
    changed
}

impl AlertingStep<'_> {
    /// Evaluates the rule.
    ///
    /// # Errors
    /// When the result cannot be used; the rule's alerts stay as they are, except after
    /// [`EvaluationError::TooManyAlerts`].
    pub fn run(&self) -> Result<StepOutcome, EvaluationError> {
        let mut queries = BTreeSet::new();
        let in_result = self.alerts_of_result(&mut queries)?;
        if !queries.is_empty() {
            return Ok(StepOutcome::Queries(queries));
        }
        let mut alerts = BTreeMap::new();
        for (fingerprint, old) in self.known {
            if !in_result.contains_key(fingerprint)
                && let Some(alert) = self.without_result(old)
            {
                alerts.insert(*fingerprint, alert);
            }
        }
        for (fingerprint, new) in in_result {
            let old = self.known.get(&fingerprint);
            alerts.insert(fingerprint, self.with_result(old, new));
        }
        let count = alerts.values().filter(|alert| alert.state != AlertState::Inactive).count();
        if self.limit > 0 && count > self.limit {
            return Err(EvaluationError::TooManyAlerts { limit: self.limit, count });
        }
        let changed = take_changed(self.known, &mut alerts, self.at_ms);
        let series = alerts.values().flat_map(Alert::series).collect();
        Ok(StepOutcome::Done(EvaluatedAlerts { alerts, changed, series }))
    }

    /// The unanswered queries of label templates. The identity of alerts depends on them.
    #[must_use]
    pub fn label_queries(&self) -> BTreeSet<String> {
        let mut queries = BTreeSet::new();
        for (series, value) in self.result {
            self.expand(&self.rule.labels, &self.scope(series, *value), &mut queries);
        }
        queries
    }

    const fn scope<'s>(&'s self, labels: &'s Labels, value: f64) -> RuleScope<'s> {
        let Self { external_labels, external_url, local_zone, at_ms, .. } = *self;
        RuleScope { labels, value, external_labels, external_url, local_zone, at_ms }
    }

    /// An alert for each series of the result, less those whose templates have `queries`.
    fn alerts_of_result(
        &self,
        queries: &mut BTreeSet<String>,
    ) -> Result<BTreeMap<Fingerprint, Alert>, EvaluationError> {
        let mut alerts = BTreeMap::new();
        // Most rules find nothing most of the time.
        if self.result.is_empty() {
            return Ok(alerts);
        }
        let generator_url = self.generator_url();
        let mut bytes = 0;
        for (series, value) in self.result {
            let scope = self.scope(series, *value);
            let labels = self.expand(&self.rule.labels, &scope, queries);
            let annotations = self.expand(&self.rule.annotations, &scope, queries);
            let (Some(labels), Some(annotations)) = (labels, annotations) else { continue };
            let alert = Alert {
                annotations,
                value: *value,
                generator_url: Arc::clone(&generator_url),
                ..Alert::pending(self.alert_labels(series, &labels), self.at_ms)
            };
            bytes += alert.memory_bytes();
            if bytes > self.bytes_max {
                let count = self.result.len();
                return Err(match self.limit {
                    limit if (1..count).contains(&limit) => {
                        EvaluationError::TooManyAlerts { limit, count }
                    }
                    _ => EvaluationError::TooLarge { count },
                });
            }
            if alerts.insert(alert.fingerprint(), alert).is_some() {
                return Err(EvaluationError::DuplicateAlerts);
            }
        }
        Ok(alerts)
    }

    /// `None` if a text needs a query first.
    fn expand(
        &self,
        texts: &BTreeMap<String, RuleText>,
        scope: &RuleScope<'_>,
        queries: &mut BTreeSet<String>,
    ) -> Option<Texts> {
        let mut expanded = Texts::new();
        for (name, text) in texts {
            let text = match text.expand(scope, self.answers) {
                Ok(Expansion::Text(text)) => text,
                Ok(Expansion::Query(query)) => {
                    queries.insert(query);
                    continue;
                }
                // An error in a template must not prevent the notification.
                Err(error) => format!("<error expanding template: {error}>"),
            };
            expanded.insert(name.clone(), text);
        }
        (expanded.len() == texts.len()).then_some(expanded)
    }

    fn alert_labels(&self, series: &Labels, texts: &Texts) -> Labels {
        let mut labels = LabelsBuilder::from_labels(series);
        labels.remove(METRIC_NAME);
        for (name, text) in texts {
            labels.set(name, text);
        }
        labels.set(ALERT_NAME, &self.rule.name);
        labels.build()
    }

    /// What becomes of an alert whose series is in the result.
    fn with_result(&self, old: Option<&Alert>, new: Alert) -> Alert {
        let alert = match old.filter(|old| old.state != AlertState::Inactive) {
            Some(old) => Alert {
                has_new_annotations: old.has_new_annotations || old.annotations != new.annotations,
                annotations: new.annotations,
                value: new.value,
                generator_url: new.generator_url,
                keep_firing_since_ms: None,
                ..old.clone()
            },
            // Whoever has not heard yet that the earlier alert has ended still can.
            None => Alert {
                fired_at_ms: old.and_then(|old| old.fired_at_ms),
                resolved_at_ms: old.and_then(|old| old.resolved_at_ms),
                ..new
            },
        };
        let alert = self.with_for_duration(alert);
        match alert.resolved_at_ms {
            Some(resolved_at_ms) if self.at_ms - resolved_at_ms > RESOLVED_RETENTION_MS => {
                Alert { fired_at_ms: None, resolved_at_ms: None, ..alert }
            }
            _ => alert,
        }
    }

    /// What becomes of an alert whose series is not in the result; `None` when nothing is left of it.
    fn without_result(&self, old: &Alert) -> Option<Alert> {
        let since_ms = old.keep_firing_since_ms.unwrap_or(self.at_ms);
        let is_kept = self.at_ms - since_ms < millis(self.rule.keep_firing_for)
            || self.outage.zip(old.fired_at_ms).is_some_and(|(outage, fired_at_ms)| {
                outage.keeps(&old.labels, fired_at_ms, since_ms, self.at_ms)
            });
        if old.state != AlertState::Firing || !is_kept {
            return ended(old, self.at_ms);
        }
        let alert = Alert { keep_firing_since_ms: Some(since_ms), ..old.clone() };
        Some(self.with_for_duration(alert))
    }

    /// Has an alert fire once it is old enough, and no longer if `for` has become longer than it has lasted.
    fn with_for_duration(&self, alert: Alert) -> Alert {
        let is_old_enough = self.at_ms - alert.active_at_ms >= millis(self.rule.for_duration);
        match alert.state {
            AlertState::Pending if is_old_enough => Alert {
                state: AlertState::Firing,
                fired_at_ms: Some(self.at_ms),
                resolved_at_ms: None,
                ..alert
            },
            AlertState::Firing if !is_old_enough => Alert {
                state: AlertState::Pending,
                resolved_at_ms: Some(self.at_ms),
                keep_firing_since_ms: None,
                ..alert
            },
            AlertState::Pending | AlertState::Firing | AlertState::Inactive => alert,
        }
    }

    /// Where people see the graph of the expression.
    fn generator_url(&self) -> Arc<str> {
        let expression = escape_query(&self.rule.expression.expr().to_string());
        Arc::from(format!("{}/graph?g0.expr={expression}&g0.tab=1", self.external_url))
    }
}

/// All that a record must never lack.
type Times = (AlertState, TimestampMs, [Option<TimestampMs>; 3]);

const fn times(alert: &Alert) -> Times {
    let later = [alert.fired_at_ms, alert.resolved_at_ms, alert.keep_firing_since_ms];
    (alert.state, alert.active_at_ms, later)
}

#[cfg(test)]
mod tests;
