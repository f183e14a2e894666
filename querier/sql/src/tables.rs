//! The tables of one request: one for each metric, `samples()`, `series()`, `promql()`, `metrics` and `usage`.
//!
//! ```text
//!  WHERE ─► pushdown ─► matchers, range ─► source ─► tiles ─► scan ─► one row a sample, or one a series and interval
//! ```
//!
//! Invariant: pushdown changes neither rows nor aggregates, except for the order in which floats are added.

mod arguments;
mod columns;
mod lists;
mod preaggregate;
mod provider;
mod pushdown;
mod rows;
mod scan;

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::logical_expr::LogicalPlan;
use model::labels::METRIC_NAME;
use model::{Failure, Matcher, TimestampMs};

use crate::source::SqlSource;
use arguments::TableCall;
use lists::{ListKind, ListTable};
use provider::{Input, SeriesTable};

/// The table functions that read metrics.
pub(crate) const FUNCTIONS: [&str; 3] = ["samples", "series", "promql"];

/// Resolves the tables of one request.
#[derive(Debug, Clone)]
pub(crate) struct Tables {
    source: Arc<dyn SqlSource>,
    now_ms: TimestampMs,
    pushdown: bool,
}

impl Tables {
    pub(crate) fn new(source: Arc<dyn SqlSource>, now_ms: TimestampMs, pushdown: bool) -> Self {
        Self { source, now_ms, pushdown }
    }

    /// The table `name`, if there is one.
    pub(crate) async fn table(
        &self,
        name: &str,
    ) -> Result<Option<Arc<dyn TableProvider>>, Failure> {
        if let Some(kind) = ListKind::ALL.into_iter().find(|kind| kind.name() == name) {
            return Ok(Some(Arc::new(ListTable { tables: self.clone(), kind })));
        }
        if name.is_empty() {
            return Ok(None);
        }
        let matchers = vec![Matcher::equal(METRIC_NAME, name)];
        let mut labels = self.source.label_names(matchers.clone(), None).await?;
        if labels.is_empty() {
            return Ok(None);
        }
        labels.retain(|label| label != METRIC_NAME);
        Ok(Some(Arc::new(SeriesTable::new(self, Input::Samples(matchers), &labels)?)))
    }

    /// The result of one of [`FUNCTIONS`].
    pub(crate) async fn function(
        &self,
        name: &str,
        args: &[ScalarValue],
    ) -> Result<Arc<dyn TableProvider>, Failure> {
        let (labels, input) = match TableCall::parse(name, args, self.now_ms)? {
            TableCall::Samples(matchers) => {
                let labels = self.source.label_names(matchers.clone(), None).await?;
                (with_selected(labels, &matchers), Input::Samples(matchers))
            }
            TableCall::Series(matchers, range) => {
                let labels = self.source.label_names(matchers.clone(), Some(range)).await?;
                (with_selected(labels, &matchers), Input::Series(matchers, range))
            }
            TableCall::Promql(call) => {
                let text = call.text.clone();
                let (labels, result) = self.source.promql(call).await?;
                (labels, Input::Promql(text, result))
            }
        };
        Ok(Arc::new(SeriesTable::new(self, input, &labels)?))
    }

    /// The names of all tables, sorted.
    pub(crate) async fn names(&self) -> Result<Vec<String>, Failure> {
        let mut names = self.source.metric_names().await?;
        names.extend(ListKind::ALL.map(|kind| kind.name().to_owned()));
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Moves aggregations into the scans of an optimized plan.
    pub(crate) fn optimize(&self, plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
        if self.pushdown { preaggregate::rewrite(plan) } else { Ok(plan) }
    }

    /// Complete once the physical plan exists.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.source.notes().warnings.lock().iter().cloned().collect()
    }

    /// Complete once the physical plan exists.
    pub(crate) fn infos(&self) -> Vec<String> {
        self.source.notes().infos.lock().iter().cloned().collect()
    }
}

/// A selector that matches nothing still has columns for the metric name and for its own labels.
fn with_selected(mut labels: Vec<String>, matchers: &[Matcher]) -> Vec<String> {
    if labels.is_empty() {
        labels.extend(matchers.iter().map(Matcher::name).chain([METRIC_NAME]).map(str::to_owned));
        labels.sort();
        labels.dedup();
    }
    labels
}

fn external(failure: impl Into<Failure>) -> DataFusionError {
    let failure: Failure = failure.into();
    DataFusionError::External(Box::new(failure))
}
