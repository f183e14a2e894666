//! The parameters of a query, and which of them decide whether two queries can share a run.

use std::sync::Arc;
use std::time::Duration;

use cluster::client::IngesterReader;
use cluster::client::reads::Omissions;
use model::{Failure, Tenants, TimestampMs};
use promql::ast::{Expr, ValueType};
use promql::grid::Grid;

use super::invalid;
use crate::federation::global::SourceOptions;
use crate::query::report::StatisticsWanted;
use crate::query::waiting::{expr_bytes, parameter_bytes, selector_bytes};
use crate::series_filter::SeriesFilter;

/// All that decides the answer to a range query, as panels ask it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct RangeQuery {
    tenants: Tenants,
    filter: SeriesFilter,
    text: String,
    start_ms: TimestampMs,
    end_ms: TimestampMs,
    step_ms: i64,
    lookback_ms: Option<i64>,
    subquery_step_ms: Option<i64>,
    /// So nobody waits for a request that has more time left.
    timeout: Option<Duration>,
    /// A run takes the current sources when it begins, which is after all of its requests have arrived.
    sources: SourceOptions,
}

/// One query with all of its parameters.
#[derive(Debug)]
pub(crate) struct QueryRequest {
    /// Whose series.
    pub(crate) tenants: Tenants,
    /// Which of them may be read.
    pub(crate) filter: SeriesFilter,
    /// The query's text.
    pub(crate) text: String,
    /// When it is evaluated.
    pub(crate) grid: Grid,
    /// Of a range query, the end of the range, which may lie after the last step; `None` for an instant query.
    pub(crate) range_end_ms: Option<TimestampMs>,
    /// Replaces the configured one.
    pub(crate) lookback_ms: Option<i64>,
    /// Replaces the configured step of subqueries without one.
    pub(crate) subquery_step_ms: Option<i64>,
    /// Shortens the configured one.
    pub(crate) timeout: Option<Duration>,
    /// Which statistics the answer has, if any.
    pub(crate) statistics: Option<StatisticsWanted>,
    /// Whether the answer has a trace.
    pub(crate) is_traced: bool,
    /// Whether the result cache may be used.
    pub(crate) uses_cache: bool,
    /// Replaces the engine's own client, and bypasses the cache.
    pub(crate) client: Option<Arc<dyn IngesterReader>>,
    /// Lets partitions be missing, and records them. Unlike `client`, it does not bypass the cache.
    pub(crate) omissions: Option<Arc<Omissions>>,
    /// Which sources are read, and how.
    pub(crate) sources: SourceOptions,
}

impl QueryRequest {
    pub(super) const fn is_range(&self) -> bool {
        self.range_end_ms.is_some()
    }

    /// A range query has a value at each step, which only numbers and instant vectors have.
    pub(super) fn check_type(&self, expr: &Expr) -> Result<(), Failure> {
        let got = expr.value_type();
        if self.is_range() && !matches!(got, ValueType::Scalar | ValueType::Vector) {
            return Err(invalid(format!(
                "invalid parameter \"query\": invalid expression type \"{got}\" for range query, must \
                 be Scalar or instant Vector"
            )));
        }
        Ok(())
    }

    /// The memory of its parameters, with its parsed `expr`.
    pub(super) fn held_bytes(&self, expr: &Expr) -> usize {
        let filter = selector_bytes(self.filter.parts().iter().flatten());
        parameter_bytes(&self.text) + expr_bytes(expr) + filter
    }

    /// What other requests must have to share a run with this one. `None` if it asks about its own run, or for a special
    /// one. Instant queries hardly ever have the same time.
    pub(super) fn shared_as(&self) -> Option<RangeQuery> {
        let is_watched = self.statistics.is_some() || self.is_traced;
        let is_usual =
            self.uses_cache && self.client.is_none() && self.omissions.is_none() && !is_watched;
        self.range_end_ms.filter(|_| is_usual).map(|end_ms| RangeQuery {
            tenants: self.tenants.clone(),
            filter: self.filter.clone(),
            text: self.text.clone(),
            start_ms: self.grid.start_ms,
            end_ms,
            step_ms: self.grid.step_ms,
            lookback_ms: self.lookback_ms,
            subquery_step_ms: self.subquery_step_ms,
            timeout: self.timeout,
            sources: self.sources.clone(),
        })
    }
}
