//! Expands the templates of an alerting rule, in rounds between which their queries are answered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerting::alert::Alert;
use alerting::evaluation::{AlertingStep, EvaluatedAlerts, EvaluationError, StepOutcome};
use alerting::group::AlertingRule;
use alerting::outage::LastOutage;
use alerting::posted_alert::Fingerprint;
use alerting::template::QueryAnswers;
use model::{Labels, TimestampMs};

use super::{EvaluationFailure, RuleEvaluation};
use crate::node_files::RulerSettings;
use crate::offload::offload;

/// The inputs of an [`AlertingStep`], owned so that they can move to another thread.
struct OwnedStep {
    rule: AlertingRule,
    limit: usize,
    bytes_max: usize,
    known: Arc<BTreeMap<Fingerprint, Alert>>,
    result: Vec<(Labels, f64)>,
    at_ms: TimestampMs,
    outage: LastOutage,
    settings: Arc<RulerSettings>,
    answers: QueryAnswers,
}

/// The outcome of one round.
enum RoundOutcome {
    Done(Result<EvaluatedAlerts, EvaluationError>),
    LabelQueries(BTreeSet<String>),
    AnnotationQueries(BTreeSet<String>),
}

impl RuleEvaluation<'_> {
    /// Computes the alerts of `result`. The outer error is that of a query in a label template, or of a shutdown.
    pub(super) async fn step(
        &self,
        rule: &AlertingRule,
        known: Arc<BTreeMap<Fingerprint, Alert>>,
        result: Vec<(Labels, f64)>,
        bytes_max: usize,
    ) -> Result<Result<EvaluatedAlerts, EvaluationError>, EvaluationFailure> {
        let settings = Arc::clone(&self.runner.settings.borrow());
        // A group with a query offset reaches the end of the outage that much later.
        let last = self.runner.outages.last(&self.group.id.tenant);
        let outage = LastOutage { until_ms: last.until_ms + self.group.query_offset_ms, ..last };
        let items = known.len().max(result.len());
        let mut step = Box::new(OwnedStep {
            rule: rule.clone(),
            limit: self.group.rules.limit,
            bytes_max,
            known,
            result,
            at_ms: self.at_ms,
            outage,
            settings,
            answers: QueryAnswers::default(),
        });
        let mut asked = 0;
        loop {
            let (outcome, returned) = offload(items, move || (step.run(), step)).await?;
            step = returned;
            match outcome {
                RoundOutcome::Done(evaluated) => return Ok(evaluated),
                RoundOutcome::LabelQueries(queries) => {
                    for query in queries {
                        asked += 1;
                        let answer = self.answer_for_label(&query, asked).await?;
                        step.answers.insert(query, answer);
                    }
                }
                RoundOutcome::AnnotationQueries(queries) => {
                    for query in queries {
                        asked += 1;
                        let answer = self.answer(&query, asked).await;
                        step.answers.insert(query, answer);
                    }
                }
            }
        }
    }
}

impl OwnedStep {
    fn run(&self) -> RoundOutcome {
        let step = AlertingStep {
            rule: &self.rule,
            limit: self.limit,
            bytes_max: self.bytes_max,
            known: &self.known,
            result: &self.result,
            at_ms: self.at_ms,
            outage: Some(self.outage),
            external_labels: &self.settings.external_labels,
            external_url: &self.settings.external_url,
            local_zone: &self.settings.local_zone,
            answers: &self.answers,
        };
        let queries = match step.run() {
            Ok(StepOutcome::Queries(queries)) => queries,
            Ok(StepOutcome::Done(evaluated)) => return RoundOutcome::Done(Ok(evaluated)),
            Err(error) => return RoundOutcome::Done(Err(error)),
        };
        // Labels come first, so that they never reuse a failure that an annotation has tolerated.
        let of_labels = step.label_queries();
        if of_labels.is_empty() {
            RoundOutcome::AnnotationQueries(queries)
        } else {
            RoundOutcome::LabelQueries(of_labels)
        }
    }
}
