//! Evaluates groups of rules over series in memory, as a ruler does it: what a rule writes, the next one sees.

use std::collections::{BTreeMap, HashSet};

use model::{Labels, sample::stale_nan};
use promql_oracle::promqltest::{run, script};
use promql_oracle::{
    Engine, LabelSet, MetricNameRemoval, Point, QueryValue, ReferenceEngine, SampleValue, Series,
};

use crate::alert::{Alert, AlertState};
use crate::evaluation::{
    AlertingStep, EvaluatedAlerts, EvaluationError, StepOutcome, end_alerts, ended_series, recorded,
};
use crate::group::{AlertingRule, Rule, RuleGroup};
use crate::posted_alert::Fingerprint;
use crate::rule_file::{RuleFile, RuleFileOptions};
use crate::template::{QueryAnswers, QuerySample};
use crate::zone::TimeZone;

/// What is kept of each rule between evaluations.
#[derive(Debug, Clone, Default)]
pub(super) struct RuleState {
    pub(super) alerts: BTreeMap<Fingerprint, Alert>,
    series: HashSet<Labels>,
    /// How often one of its alerts had to be recorded.
    pub(super) records_written: usize,
}

#[derive(Debug)]
pub(super) struct Simulation {
    engine: ReferenceEngine,
    pub(super) groups: Vec<RuleGroup>,
    /// By the rule's name.
    pub(super) rules: BTreeMap<String, RuleState>,
    pub(super) external_labels: Labels,
    pub(super) external_url: &'static str,
}

pub(super) fn groups(rules: &str) -> Vec<RuleGroup> {
    RuleFile::read("rules.yml", rules, &RuleFileOptions::default()).unwrap().groups
}

impl Simulation {
    /// `load` has series in the notation of Prometheus' tests.
    pub(super) fn new(rules: &str, load: &str) -> Self {
        let mut engine = ReferenceEngine::new(MetricNameRemoval::Immediate);
        run::run(&script::parse(load).unwrap(), &mut engine).unwrap();
        let (external_labels, external_url) = (Labels::empty(), "");
        let (groups, rules) = (groups(rules), BTreeMap::new());
        Self { engine, groups, rules, external_labels, external_url }
    }

    /// Evaluates all rules in their order. Returns which alerts have another state than before, as `{labels} state`.
    pub(super) fn evaluate(&mut self, at_ms: i64) -> Result<Vec<String>, EvaluationError> {
        let mut changes = vec![];
        for group in self.groups.clone() {
            for rule in &group.rules {
                let mut state = self.rules.remove(rule.name()).unwrap_or_default();
                let evaluated = self.rule(rule, group.limit, &mut state, at_ms, &mut changes);
                self.rules.insert(rule.name().to_owned(), state);
                evaluated?;
            }
        }
        Ok(changes)
    }

    /// The alerts of a rule that are pending or firing.
    pub(super) fn active(&self, rule: &str) -> Vec<&Alert> {
        let alerts = self.rules[rule].alerts.values();
        alerts.filter(|alert| alert.state != AlertState::Inactive).collect()
    }

    fn rule(
        &mut self,
        rule: &Rule,
        limit: usize,
        state: &mut RuleState,
        at_ms: i64,
        changes: &mut Vec<String>,
    ) -> Result<(), EvaluationError> {
        let result = self.query(rule.expression().text(), at_ms);
        let series = match rule {
            Rule::Recording(rule) => recorded(rule, limit, result)?,
            Rule::Alerting(rule) => {
                let evaluated = self.alerts(rule, limit, &state.alerts, &result, at_ms);
                if let Err(EvaluationError::TooManyAlerts { .. }) = evaluated {
                    state.alerts = end_alerts(&state.alerts, at_ms).alerts;
                }
                let EvaluatedAlerts { alerts, changed, series } = evaluated?;
                state.records_written += changed.len();
                note_changes(&state.alerts, &alerts, changes);
                state.alerts = alerts;
                series
            }
        };
        let now: HashSet<Labels> = series.iter().map(|(labels, _)| labels.clone()).collect();
        let ended = ended_series(&state.series, &now);
        state.series = now;
        let stale = ended.into_iter().map(|labels| (labels, stale_nan()));
        self.write(series.into_iter().chain(stale), at_ms);
        Ok(())
    }

    fn alerts(
        &mut self,
        rule: &AlertingRule,
        limit: usize,
        known: &BTreeMap<Fingerprint, Alert>,
        result: &[(Labels, f64)],
        at_ms: i64,
    ) -> Result<EvaluatedAlerts, EvaluationError> {
        let (external_labels, external_url) = (self.external_labels.clone(), self.external_url);
        let mut answers = QueryAnswers::default();
        loop {
            let (external_labels, answers_so_far) = (&external_labels, &answers);
            let step = AlertingStep {
                local_zone: &TimeZone::UTC,
                rule,
                limit,
                known,
                result,
                at_ms,
                outage: None,
                bytes_max: usize::MAX,
                external_labels,
                external_url,
                answers: answers_so_far,
            };
            match step.run()? {
                StepOutcome::Done(evaluated) => return Ok(evaluated),
                StepOutcome::Queries(queries) => {
                    for query in queries {
                        let result = self.query(&query, at_ms).into_iter();
                        let samples = result.map(|(labels, value)| QuerySample { labels, value });
                        answers.insert(query, Ok(samples.collect()));
                    }
                }
            }
        }
    }

    fn query(&mut self, text: &str, at_ms: i64) -> Vec<(Labels, f64)> {
        match self.engine.instant(text, at_ms).unwrap().value {
            QueryValue::Vector(series) => {
                let sample = |(labels, value): (LabelSet, SampleValue)| {
                    (Labels::from_pairs(labels.iter()), value.float().unwrap_or_default())
                };
                series.into_iter().map(sample).collect()
            }
            other => panic!("{text} is no vector: {other:?}"),
        }
    }

    fn write(&mut self, series: impl Iterator<Item = (Labels, f64)>, timestamp_ms: i64) {
        let series = series.map(|(labels, value)| Series {
            labels: LabelSet::from_pairs(&labels),
            points: vec![Point { timestamp_ms, value: SampleValue::Float(value), start_ms: 0 }],
        });
        self.engine.load(&series.collect::<Vec<_>>()).unwrap();
    }
}

fn note_changes(
    old: &BTreeMap<Fingerprint, Alert>,
    new: &BTreeMap<Fingerprint, Alert>,
    changes: &mut Vec<String>,
) {
    let state = |alert: Option<&Alert>| alert.map_or("inactive", |alert| alert.state.text());
    let mut lines: Vec<_> = old
        .iter()
        .chain(new.iter().filter(|(key, _)| !old.contains_key(key)))
        .map(|(key, alert)| (alert, state(old.get(key)), state(new.get(key))))
        .filter(|(_, old, new)| old != new)
        .map(|(alert, _, new)| format!("{} {new}", alert.labels))
        .collect();
    lines.sort_unstable();
    changes.append(&mut lines);
}
