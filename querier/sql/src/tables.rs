//! The tables of one request: one for each metric, `samples()`, `series()`, `promql()`, `metrics` and `usage`.
//!
//! ```text
//!  WHERE ─► pushdown ─► matchers, range ─► source ─► tiles ─► scan ─► one row a sample, or one a series and interval
//! ```
//!
//! Columns must be known before the time range is. So a query is first planned with the labels that the ingesters have, and
//! again with those of the archive if that fails. A query of recent samples thus never waits for object storage.
//!
//! Invariant: pushdown changes neither rows nor aggregates, except for the order in which floats are added.

mod arguments;
mod buckets;
mod columns;
mod lists;
mod preaggregate;
mod provider;
mod pushdown;
mod rows;
mod scan;
mod value_filter;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::LogicalPlan;
use model::labels::METRIC_NAME;
use model::{Failure, FailureKind, Matcher, TimeRange, TimestampMs};
use parking_lot::Mutex;

use crate::source::{ALL_TIME, SqlSource};
use arguments::TableCall;
use lists::{ListKind, ListTable};
use provider::{Input, SeriesTable};

/// The table functions that read metrics.
pub(crate) const FUNCTIONS: [&str; 3] = ["samples", "series", "promql"];

/// The label names and results of `promql()`, by its arguments.
type Evaluated = HashMap<Vec<ScalarValue>, (Vec<String>, Input)>;

/// Resolves the tables of one request.
#[derive(Debug, Clone)]
pub(crate) struct Tables {
    source: Arc<dyn SqlSource>,
    now_ms: TimestampMs,
    pushdown: bool,
    /// Present while columns leave out the archive. Set once some do, to the time from which they are complete.
    recent_ms: Option<Arc<OnceLock<TimestampMs>>>,
    /// A second planning evaluates nothing again.
    evaluated: Arc<Mutex<Evaluated>>,
}

impl Tables {
    pub(crate) fn new(source: Arc<dyn SqlSource>, now_ms: TimestampMs, pushdown: bool) -> Self {
        Self { source, now_ms, pushdown, recent_ms: None, evaluated: Arc::default() }
    }

    /// The same tables, with the labels of only the ingesters. Planning a scan of archived samples fails.
    pub(crate) fn recent(&self) -> Self {
        Self { recent_ms: Some(Arc::default()), ..self.clone() }
    }

    /// Undoes [`Self::recent`]. Returns whether that may change any table that was resolved.
    pub(crate) fn include_archive(&mut self) -> bool {
        self.recent_ms.take().is_some_and(|ms| ms.get().is_some())
    }

    /// Fails if the columns may be incomplete for samples from `start_ms` on.
    fn check_columns(&self, start_ms: TimestampMs) -> Result<(), Failure> {
        if self.recent_ms.as_ref().and_then(|ms| ms.get()).is_none_or(|ms| *ms <= start_ms) {
            return Ok(());
        }
        Err(Failure::new(
            FailureKind::Internal,
            "err-varve-internal",
            "the table was planned without the archive",
        ))
    }

    /// The label names of a table of samples.
    async fn label_names(&self, matchers: &[Matcher]) -> Result<Vec<String>, Failure> {
        let mut range = None;
        if let Some(recent_ms) = &self.recent_ms {
            let since_ms = self.source.recent_since_ms(matchers.to_vec()).await?;
            let start_ms = since_ms.map_or(ALL_TIME.start_ms, |ms| *recent_ms.get_or_init(|| ms));
            range = Some(TimeRange::new(start_ms, ALL_TIME.end_ms));
        }
        self.source.label_names(matchers.to_vec(), range).await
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
        let mut labels = self.label_names(&matchers).await?;
        if labels.is_empty() {
            return self.check_columns(ALL_TIME.start_ms).map(|()| None);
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
        if let Some((labels, input)) = self.evaluated.lock().get(args).filter(|_| name == "promql")
        {
            return Ok(Arc::new(SeriesTable::new(self, input.clone(), labels)?));
        }
        let (labels, input) = match TableCall::parse(name, args, self.now_ms)? {
            TableCall::Samples(matchers) => {
                let labels = self.label_names(&matchers).await?;
                (with_selected(labels, &matchers), Input::Samples(matchers))
            }
            TableCall::Series(matchers, range) => {
                let labels = self.source.label_names(matchers.clone(), Some(range)).await?;
                (with_selected(labels, &matchers), Input::Series(matchers, range))
            }
            TableCall::Promql(call) => {
                let text = call.text.clone();
                let (labels, result) = self.source.promql(call).await?;
                let evaluated = (labels, Input::Promql(text, result));
                self.evaluated.lock().insert(args.to_vec(), evaluated.clone());
                evaluated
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
