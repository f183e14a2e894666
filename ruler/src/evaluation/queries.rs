//! What rules and their templates ask of the querier's engine.

use std::sync::Arc;

use alerting::template::QuerySample;
use cluster::{Expression, TimeSeries};
use model::TimestampMs;
use promql::ast::ValueType;
use promql::grid::Grid;

use super::{EvaluationFailure, RuleEvaluation};

/// Queries that the templates of a rule may have at one instant, for all of its alerts together.
const TEMPLATE_QUERIES_MAX: usize = 1_000;

impl RuleEvaluation<'_> {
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
        Ok(self.runner.evaluate(&self.group.id.tenant, expression, Grid::instant(at_ms)).await?)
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
        let expression = Expression::parse(query, self.runner.parts.evaluator.parse_options());
        let expression = Arc::new(expression.map_err(|errors| errors.to_string())?);
        match self.query(&expression, self.at_ms).await {
            Ok(series) => Ok(series.into_iter().filter_map(query_sample).collect()),
            Err(EvaluationFailure::Failed(text)) => Err(text),
            Err(EvaluationFailure::NotOwned) => Err("the rule has another owner".to_owned()),
        }
    }
}

fn query_sample(series: TimeSeries) -> Option<QuerySample> {
    let value = series.samples.first()?.value;
    Some(QuerySample { labels: series.labels, value })
}
