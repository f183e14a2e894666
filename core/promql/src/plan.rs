//! From tree to program: what the partitions compute and what is left for the final stage.
//!
//! ```text
//!  sum by (job) (rate(http_requests_total[5m])) / scalar(up)
//!  │ $0: scalar                            a stage of its own, runs first
//!  │     └── fragment #0: select up ──┘
//!  │ result:
//!  │     ├── fragment #0: select, rate, sum by (job) ──┘    pushed to every partition
//!  └─────└── map(merge sum #0)  / $0                        computed where the query arrived
//! ```
//!
//! A chain over one selector grows as long as everything in it is computed series by series; an
//! aggregation ends it with partial states. Whatever needs two series that may live in different
//! partitions is the final stage's. What does not depend on the time is computed at one step and
//! shown at all.
//!
//! A [`Program`] is stages in order. Each stage but the last leaves a slot: a scalar that depends on
//! data, or series whose labels do. A stage is bound and run when the slots before it are filled.
//!
//! Invariant: a fragment never hides what Prometheus would report. Steps that could make two series
//! alike, or hide that two are, are pushed down only where names tell series apart.

use crate::annotation::Annotation;
use crate::ast::{Expr, ExprKind, ValueType};
use crate::derive::Derivation;
use crate::fragment::{CounterSign, Fragment, ScalarOperand, Window};
use crate::grid::Grid;
use crate::observe::StepMapping;
use crate::op::OperatorRuntime;
use crate::roster::NameRemoval;
use crate::series_set::ScalarFunction;
use crate::stage::FinalStage;
use model::{Failure, TenantId};

mod aggregate;
mod binary;
mod call;
mod derive;
mod duration;
mod error;
mod explain;
mod invariant;
mod needed;
mod planner;
mod range;
mod rewrite;
mod scalar;
mod selector;
mod sort;
mod stage_results;
mod subquery;

pub use error::PlanError;
use planner::Planner;
pub use rewrite::Rewrites;
pub use stage_results::StageResults;

/// How a query will be answered.
#[derive(Debug, Clone)]
pub struct Program {
    /// What runs before, in order; the `n`-th leaves slot `n`.
    pub stages: Vec<Stage>,
    /// The answer.
    pub result: ResultPlan,
    /// What the query should be told whatever the data is.
    pub annotations: Vec<Annotation>,
    /// When series lose their names.
    pub removal: NameRemoval,
    /// Numbers that were computed already, one at each step of something.
    pub numbers: usize,
    /// How many values it looks at for each series: one at each step, or all in a subquery's windows.
    pub looks: usize,
    /// How it differs from the text of the query.
    pub rewrites: Rewrites,
}

/// A part of a program that leaves a slot.
#[derive(Debug, Clone)]
pub enum Stage {
    /// `scalar(v)`: a number a step.
    Scalar(Body),
    /// A number a step, from two others.
    Compute {
        /// What is computed.
        function: ScalarFunction,
        /// Its first operand.
        left: ScalarOperand,
        /// Its second operand.
        right: ScalarOperand,
        /// The number of steps.
        steps: usize,
    },
    /// Series with their values.
    Set(Body),
    /// Series that are made of others and whose labels depend on values.
    Derive {
        /// The others.
        body: Body,
        /// How.
        derivation: Derivation,
    },
}

/// Series that are computed.
#[derive(Debug, Clone)]
pub struct Body {
    /// The instants of the result.
    pub grid: Grid,
    /// What every partition runs.
    pub fragments: Vec<Fragment>,
    /// What is computed over their results.
    pub tree: FinalStage,
}

/// What a program answers with.
#[derive(Debug, Clone)]
pub enum ResultPlan {
    /// One number a step.
    Scalar {
        /// The instants.
        grid: Grid,
        /// The numbers.
        value: ScalarOperand,
    },
    /// A text, which need not be UTF-8.
    Text(Vec<u8>),
    /// The samples of a range selector.
    Samples(Box<Fragment>),
    /// Series.
    Vector {
        /// How they are computed.
        body: Body,
        /// Whether they come in the order in which they are shown; else labels decide.
        is_ordered: bool,
    },
    /// A subquery: series with all of their values.
    Matrix(Body),
}

/// Whether partitions compute more than windows, and whether the query is rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Pushdown {
    /// Operators are pushed down to the partitions, and matchers across joins.
    #[default]
    All,
    /// Only operators: selectors stay as they are written.
    Operators,
    /// Neither, and nothing is rewritten.
    Nothing,
}

/// What a query's text does not say.
#[derive(Debug, Clone)]
pub struct PlanContext<'a> {
    /// Whose series.
    pub tenant: &'a TenantId,
    /// When it is evaluated.
    pub grid: Grid,
    /// Whether it was asked for a range, even if of one step.
    pub is_range: bool,
    /// The end of the range; the last step may come before.
    pub end_ms: model::TimestampMs,
    /// How far back instant vectors look.
    pub lookback_ms: i64,
    /// The step of subqueries that name none.
    pub subquery_step_ms: i64,
    /// When series lose their names.
    pub removal: NameRemoval,
    /// Whether functions of counters look at start timestamps: Prometheus' feature
    /// `use-start-timestamps`.
    pub uses_starts: bool,
    /// How a counter is distinguished from other metrics, for annotations.
    pub counters: CounterSign,
    /// What partitions compute.
    pub pushdown: Pushdown,
    /// The steps at which samples are to be counted, if they are.
    pub counted: Option<StepMapping>,
    /// What the query may use.
    pub rt: &'a dyn OperatorRuntime,
}

impl Program {
    /// Plans `expr`, which has passed the checks and was parsed from `text`.
    ///
    /// # Errors
    /// When a duration cannot be computed, or nothing can be planned for a part of `expr`.
    pub fn plan(text: &str, expr: &Expr, context: &PlanContext<'_>) -> Result<Self, Failure> {
        let mut planner = Planner::new(context);
        if context.pushdown == Pushdown::All {
            planner.rewrites = Rewrites::propagate(expr, context.counters);
        }
        let result = planner.result_plan(expr).map_err(|error| error.failure(text))?;
        let Planner { stages, annotations, numbers, looks, rewrites, .. } = planner;
        Ok(Self { stages, result, annotations, removal: context.removal, numbers, looks, rewrites })
    }
}

impl Planner<'_> {
    fn result_plan(&mut self, expr: &Expr) -> Result<ResultPlan, PlanError> {
        let inner = expr.unparen();
        match &inner.kind {
            ExprKind::String(text) => return Ok(ResultPlan::Text(text.clone().into_bytes())),
            ExprKind::Bytes(bytes) => return Ok(ResultPlan::Text(bytes.clone())),
            ExprKind::Matrix { selector, range, .. } => {
                let window = Window::Samples { range_ms: self.width_ms(range)? };
                let fragment = self.fragment(selector, window, inner.span)?;
                return Ok(ResultPlan::Samples(Box::new(fragment)));
            }
            ExprKind::Subquery(subquery) => return self.matrix(subquery),
            _ => {}
        }
        if expr.value_type() == ValueType::Scalar {
            return Ok(ResultPlan::Scalar { grid: self.grid, value: self.scalar(expr)? });
        }
        let body = self.body(expr)?;
        Ok(ResultPlan::Vector { is_ordered: body.tree.is_ordered(), body })
    }
}

#[cfg(test)]
mod tests;
