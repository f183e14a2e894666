//! The step of subqueries without one, which is `global.evaluation_interval`, as in Prometheus.
//!
//! Only the planner uses it. Partitions, shards, sources and cache keys get the resulting grid, so neither the
//! configuration of other nodes nor a result from before a reload affects a query.

use std::fmt;

use config::sections::global::EVALUATION_INTERVAL;

use super::{QueryEngine, QueryRequest};

/// Returns the interval of the current configuration, in milliseconds.
pub(super) struct EvaluationInterval(Box<dyn Fn() -> i64 + Send + Sync>);

impl fmt::Debug for EvaluationInterval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EvaluationInterval")
    }
}

impl QueryEngine {
    /// Calls `current_ms` for each query from now on.
    pub(crate) fn follow_evaluation_interval(
        &self,
        current_ms: impl Fn() -> i64 + Send + Sync + 'static,
    ) {
        self.evaluation_interval.get_or_init(|| EvaluationInterval(Box::new(current_ms)));
    }

    pub(super) fn subquery_step_ms(&self, query: &QueryRequest) -> i64 {
        let configured = || self.evaluation_interval.get().map(|interval| (interval.0)());
        let step_ms = query.subquery_step_ms.or_else(configured);
        step_ms.filter(|step_ms| *step_ms > 0).unwrap_or(EVALUATION_INTERVAL.ms)
    }
}
