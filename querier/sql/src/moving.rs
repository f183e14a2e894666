//! Moving sums, averages and variances that depend only on the rows in their frame.
//!
//! DataFusion subtracts the rows that leave a frame. After one NaN or infinite sample, all later results would be NaN, and
//! after a large one they would lose their digits. Two stacks of partial results need no subtraction.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::cast::as_float64_array;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, Signature,
    WindowFunctionDefinition,
};

/// A function's result for a frame with at least one value.
type Statistic = fn(Moments) -> Option<f64>;

/// One of DataFusion's aggregate functions, with another accumulator for moving frames of floats.
#[derive(Debug, PartialEq, Eq, Hash)]
struct MovingAggregate(Arc<AggregateUDF>);

/// A summary of consecutive values.
#[derive(Debug, Clone, Copy, Default)]
struct Moments {
    count: f64,
    sum: f64,
    mean: f64,
    /// The sum of squared distances from the mean.
    squares: f64,
}

/// The values of a frame that are not NULL.
#[derive(Debug)]
struct MovingFrame {
    statistic: Statistic,
    /// The oldest value is last. Each entry summarizes its value and the entries before it.
    older: Vec<Moments>,
    newer: Vec<f64>,
    newer_total: Moments,
}

/// Replaces the affected window functions of an optimized plan.
pub(crate) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Window(_) => {
            node.map_expressions(|expr| expr.transform_up(|expr| Ok(replace(expr))))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(rewritten.data)
}

fn replace(mut expr: Expr) -> Transformed<Expr> {
    if let Expr::WindowFunction(call) = &mut expr
        && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun
        && statistic(function.name()).is_some()
    {
        *function = Arc::new(AggregateUDF::new_from_impl(MovingAggregate(Arc::clone(function))));
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

fn statistic(function: &str) -> Option<Statistic> {
    let statistic: Statistic = match function {
        "sum" => |all| Some(all.sum),
        "avg" => |all| Some(all.sum / all.count),
        "var" => |all| all.variance(1.0),
        "var_pop" => |all| all.variance(0.0),
        "stddev" => |all| all.variance(1.0).map(f64::sqrt),
        "stddev_pop" => |all| all.variance(0.0).map(f64::sqrt),
        _ => return None,
    };
    Some(statistic)
}

impl AggregateUDFImpl for MovingAggregate {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.inner().coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.inner().return_type(types)
    }

    fn accumulator(&self, arguments: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(arguments)
    }

    fn create_sliding_accumulator(
        &self,
        arguments: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        let is_float = arguments.expr_fields.iter().all(|it| *it.data_type() == DataType::Float64);
        match statistic(self.name()).filter(|_| is_float && !arguments.is_distinct) {
            Some(statistic) => {
                let newer_total = Moments::default();
                Ok(Box::new(MovingFrame { statistic, older: vec![], newer: vec![], newer_total }))
            }
            None => self.0.create_sliding_accumulator(arguments),
        }
    }
}

impl Moments {
    const fn of(value: f64) -> Self {
        let squares = if value.is_finite() { 0.0 } else { f64::NAN };
        Self { count: 1.0, sum: value, mean: value, squares }
    }

    fn merge(self, other: Self) -> Self {
        if self.count == 0.0 || other.count == 0.0 {
            return if self.count == 0.0 { other } else { self };
        }
        let (count, distance) = (self.count + other.count, other.mean - self.mean);
        let shift = distance * other.count / count;
        let squares = self.squares + other.squares + distance * shift * self.count;
        Self { count, sum: self.sum + other.sum, mean: self.mean + shift, squares }
    }

    /// `correction` is 1 for a sample, and 0 for a population.
    fn variance(self, correction: f64) -> Option<f64> {
        (self.count > correction).then(|| self.squares / (self.count - correction))
    }
}

impl Accumulator for MovingFrame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in as_float64_array(&values[0])?.iter().flatten() {
            self.newer.push(value);
            self.newer_total = self.newer_total.merge(Moments::of(value));
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for _ in values[0].null_count()..values[0].len() {
            if self.older.is_empty() {
                let mut total = Moments::default();
                for value in self.newer.drain(..).rev() {
                    total = Moments::of(value).merge(total);
                    self.older.push(total);
                }
                self.newer_total = Moments::default();
            }
            self.older.pop();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let all = self.older.last().copied().unwrap_or_default().merge(self.newer_total);
        Ok(ScalarValue::Float64((all.count > 0.0).then_some(all).and_then(self.statistic)))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
            + self.older.capacity() * size_of::<Moments>()
            + self.newer.capacity() * size_of::<f64>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Err(not_mergeable())
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        Err(not_mergeable())
    }
}

fn not_mergeable() -> DataFusionError {
    DataFusionError::Internal("window frames have no partial results".to_owned())
}
