//! What rules and their templates ask of the querier's engine.

use std::sync::Arc;
use std::time::Duration;

use alerting::template::QuerySample;
use cluster::{Evaluation, Expression, TimeSeries};
use model::TimestampMs;
use promql::ast::ValueType;
use promql::grid::Grid;
use tracing::warn;

use super::expressions::lookback_ms;
use super::{EvaluationFailure, RuleEvaluation};

/// Queries that the templates of a rule may have at one instant, for all of its alerts together.
const TEMPLATE_QUERIES_MAX: usize = 1_000;

/// Younger samples are never in the archive: they are handed over after 12 hours at the earliest.
const RECENT_MS: i64 = 11 * 3_600_000;

/// How long a query may take that reads an archive which is known to fail. The other rules of its group wait for it.
const FAILING_ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10);

impl RuleEvaluation<'_> {
    /// Whether an expression may read the archive or sources.
    pub(super) fn may_hang(&self, expression: &Expression) -> bool {
        self.group.rules.reads_sources || self.may_read_archive(expression)
    }

    /// The result of a rule's expression. The ruler may have lost the group while the rule waited for its turn.
    pub(super) async fn query_if_owned(
        &self,
        expression: &Arc<Expression>,
    ) -> Result<Vec<TimeSeries>, EvaluationFailure> {
        if !self.runner.owns(self.fence) {
            return Err(EvaluationFailure::NotOwned);
        }
        self.query(expression, self.sample_ms()).await
    }

    fn may_read_archive(&self, expression: &Expression) -> bool {
        lookback_ms(expression.expr()).saturating_add(self.group.query_offset_ms) > RECENT_MS
    }

    /// The result of an expression at one instant.
    pub(super) async fn query(
        &self,
        expression: &Arc<Expression>,
        at_ms: TimestampMs,
    ) -> Result<Vec<TimeSeries>, EvaluationFailure> {
        let kind = expression.expr().value_type();
        if !matches!(kind, ValueType::Vector | ValueType::Scalar) {
            let text = "rule result is not a vector or scalar";
            return Err(EvaluationFailure::Failed(text.to_owned()));
        }
        let may_hang = self.runner.context.conditions.current().is_archive_failing
            && self.may_read_archive(expression);
        let evaluation = Evaluation {
            tenant: self.group.id.tenant.clone(),
            expression: Arc::clone(expression),
            grid: Grid::instant(at_ms),
            subquery_step_ms: Some(self.group.subquery_step_ms),
            timeout: may_hang.then_some(FAILING_ARCHIVE_TIMEOUT),
            reads_sources: self.group.rules.reads_sources,
            allows_partial_response: self.group.rules.allows_partial_response,
        };
        let evaluated = self.runner.evaluator.evaluate(evaluation).await?;
        if self.group.rules.allows_partial_response && !evaluated.warnings.is_empty() {
            let (group, warnings) = (&self.group.id.name, evaluated.warnings.join("; "));
            warn!(%group, %warnings, "the result of a rule may be incomplete");
        }
        Ok(evaluated.series)
    }

    /// The answer to a query of a template, which is the rule's `number`th at this instant.
    pub(super) async fn answer(
        &self,
        query: &str,
        number: usize,
    ) -> Result<Vec<QuerySample>, String> {
        if number > TEMPLATE_QUERIES_MAX {
            return Err(format!(
                "the rule has more than {TEMPLATE_QUERIES_MAX} queries in templates"
            ));
        }
        let expression = self.template_expression(query)?;
        let series = self.query(&expression, self.at_ms).await.map_err(|it| it.to_string())?;
        Ok(series.into_iter().filter_map(query_sample).collect())
    }

    /// The same for a label. A failed query fails the rule: its error text would change the label,
    /// and so resolve the alert. A syntax error or too many queries are permanent, and stay template errors.
    pub(super) async fn answer_for_label(
        &self,
        query: &str,
        number: usize,
    ) -> Result<Result<Vec<QuerySample>, String>, EvaluationFailure> {
        let was_run = || number <= TEMPLATE_QUERIES_MAX && self.template_expression(query).is_ok();
        match self.answer(query, number).await {
            Err(error) if was_run() => {
                let text = format!("query {query:?} in a label template failed: {error}");
                Err(EvaluationFailure::Failed(text))
            }
            answer => Ok(answer),
        }
    }

    /// Parses the query of a template, and adds the group's enforced label.
    fn template_expression(&self, query: &str) -> Result<Arc<Expression>, String> {
        let parsed = self.runner.parse(query.to_owned()).map_err(|it| it.message.into_owned())?;
        match self.group.kubernetes.as_ref().and_then(|policy| policy.enforced_label.as_ref()) {
            Some(label) => label.restrict(&parsed).map(Arc::new).map_err(|it| it.to_string()),
            None => Ok(parsed),
        }
    }
}

fn query_sample(series: TimeSeries) -> Option<QuerySample> {
    let value = series.samples.first()?.value;
    Some(QuerySample { labels: series.labels, value })
}
