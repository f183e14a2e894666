//! How other parts of a process evaluate PromQL, rules first of all.
//!
//! ```text
//!  ruler ── expression, tenant, grid ──► dyn Evaluate: the querier's engine
//!        ◄─ series, warnings, infos ───┘
//! ```
//!
//! Roles do not know each other, so `node` hands the querier's implementation to those that need it.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::{Failure, TenantId};
pub use promql::expression::Expression;
use promql::grid::Grid;
use promql::parse::ParseOptions;

use crate::time_series::TimeSeries;

/// Evaluates PromQL expressions.
#[async_trait]
pub trait Evaluate: Debug + Send + Sync + 'static {
    /// The parts of the language that are enabled. Expressions have to be parsed with them.
    fn parse_options(&self) -> ParseOptions;

    /// Evaluates an expression as if a user had sent it: it has the limits of a query, and sees every write that was
    /// acknowledged before. It never waits for queries of users.
    ///
    /// # Errors
    /// When the expression cannot be evaluated, exceeds a limit, or is a string. Also when a partition cannot be read:
    /// an incomplete result would resolve alerts.
    async fn evaluate(&self, evaluation: Evaluation) -> Result<Evaluated, Failure>;
}

/// What is evaluated, and when.
#[derive(Debug, Clone)]
pub struct Evaluation {
    /// Whose series.
    pub tenant: TenantId,
    /// The expression.
    pub expression: Arc<Expression>,
    /// The instants. [`Grid::instant`] makes it an instant query.
    pub grid: Grid,
    /// The step of subqueries without one. With `None`, the configuration of this process decides.
    pub subquery_step_ms: Option<i64>,
    /// Shortens the time that a query may take.
    pub timeout: Option<Duration>,
    /// Whether it also reads `query.sources`.
    pub reads_sources: bool,
    /// Whether a source that fails is only a warning. Otherwise it fails the evaluation, even if it is optional.
    pub allows_partial_response: bool,
}

/// The result of an expression.
#[derive(Debug, Clone, Default)]
pub struct Evaluated {
    /// Its series, each with at least one sample. A scalar is a series without labels.
    pub series: Vec<TimeSeries>,
    /// Why the result may be wrong, in Prometheus' words.
    pub warnings: Vec<String>,
    /// Why the expression may not mean what its author thinks.
    pub infos: Vec<String>,
}
