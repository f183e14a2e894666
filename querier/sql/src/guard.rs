//! Enforces the limits of a query between any two operators.
//!
//! DataFusion stops only when an operator waits, and a join or a recursion can compute for hours without waiting. So each
//! operator gets a [`GuardExec`] above it. That checks deadline and cancellation for each batch, splits batches
//! according to the [`Footprint`], and charges buffers that DataFusion does not account for.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, UInt64Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{ColumnarValue, LogicalPlan, Volatility, create_udf};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::work_table::WorkTableExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr,
    PlanProperties, ReplaceChildrenOptions,
};
use futures::{StreamExt, TryStreamExt, stream};

use crate::failure::{over_limit, to_datafusion};
use crate::footprint::{ACCUMULATED_BYTES_MAX, Footprint, LABEL_BYTES};
use crate::pool::ChargedPool;

/// Iterations of all recursive CTEs of a query.
const ITERATIONS_MAX: usize = 10_000;

/// What the guards of one query share.
#[derive(Debug)]
struct Guards {
    pool: Arc<ChargedPool>,
    footprint: Footprint,
    /// The longest string that a table has returned.
    label_bytes: AtomicUsize,
    iterations: AtomicUsize,
}

/// Passes on the rows of its input while the query is within its limits.
#[derive(Debug, Clone)]
pub(crate) struct GuardExec {
    input: Arc<dyn ExecutionPlan>,
    guards: Arc<Guards>,
    /// The buffer of the operator above.
    fills: Option<Arc<RowBuffer>>,
    /// The buffer of the operator below.
    drains: Option<Arc<RowBuffer>>,
}

/// The charge for the rows that an operator holds.
#[derive(Debug)]
struct RowBuffer {
    memory: MemoryReservation,
    row_bytes: usize,
}

/// Adds a check to the conditions of joins: while a join finds no match, no batch passes a guard.
pub(crate) fn guard_joins(plan: LogicalPlan, pool: &Arc<ChargedPool>) -> Result<LogicalPlan> {
    let pool = Arc::clone(pool);
    let interruptible = create_udf(
        "interruptible",
        vec![DataType::Boolean],
        DataType::Boolean,
        Volatility::Volatile,
        Arc::new(move |arguments: &[ColumnarValue]| pool.check().map(|()| arguments[0].clone())),
    );
    let guarded = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Join(mut join) if join.filter.is_some() => {
            join.filter = join.filter.map(|filter| interruptible.call(vec![filter]));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(guarded.data)
}

/// Puts a guard above each operator of an optimized plan.
pub(crate) fn guard_operators(
    plan: Arc<dyn ExecutionPlan>,
    pool: Arc<ChargedPool>,
    footprint: Footprint,
) -> Result<Arc<dyn ExecutionPlan>> {
    let (label_bytes, iterations) = (AtomicUsize::new(LABEL_BYTES), AtomicUsize::new(0));
    Arc::new(Guards { pool, footprint, label_bytes, iterations }).wrap(plan, None)
}

impl Guards {
    fn wrap(
        self: &Arc<Self>,
        mut plan: Arc<dyn ExecutionPlan>,
        fills: Option<Arc<RowBuffer>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let is_window = plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>();
        let drains = is_window.then(|| self.buffer(self.footprint.window_row_bytes));
        let keys = plan.is::<HashJoinExec>().then(|| self.buffer(self.footprint.join_key_bytes));
        // Only the first input is buffered.
        let mut buffer = keys.or_else(|| drains.clone());
        let children = plan.children().into_iter();
        let children: Vec<_> = children
            .map(|child| self.wrap(Arc::clone(child), buffer.take()))
            .collect::<Result<_>>()?;
        if !children.is_empty() {
            let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
            plan = plan.replace_children(children, options)?;
        }
        Ok(Arc::new(GuardExec { input: plan, guards: Arc::clone(self), fills, drains }))
    }

    fn buffer(&self, row_bytes: usize) -> Arc<RowBuffer> {
        let pool: Arc<dyn MemoryPool> = Arc::<ChargedPool>::clone(&self.pool);
        Arc::new(RowBuffer {
            memory: MemoryConsumer::new("buffered rows").register(&pool),
            row_bytes,
        })
    }
}

impl GuardExec {
    /// Checks the strings of `batch`, and returns how many of its rows may be passed on at a time.
    fn piece_rows(&self, batch: &RecordBatch) -> Result<usize> {
        let Guards { pool, footprint, label_bytes, .. } = &*self.guards;
        pool.check()?;
        let longest = || batch.columns().iter().map(longest_value).max().unwrap_or(0);
        if footprint.accumulates_text && longest() > ACCUMULATED_BYTES_MAX {
            return Err(to_datafusion(over_limit(format!(
                "string_agg() or a recursive CTE built a string of more than {ACCUMULATED_BYTES_MAX} bytes; return the \
                 values as rows, or use DISTINCT"
            ))));
        }
        if self.input.children().is_empty() && !self.input.is::<WorkTableExec>() {
            label_bytes.fetch_max(longest(), Ordering::Relaxed);
        }
        footprint.batch_rows(label_bytes.load(Ordering::Relaxed))
    }

    /// Up to `rows` rows of `batch`, from `start`.
    fn piece(&self, batch: &RecordBatch, start: usize, rows: usize) -> Result<RecordBatch> {
        self.guards.pool.check()?;
        let rows = rows.min(batch.num_rows() - start);
        let scale = self.guards.label_bytes.load(Ordering::Relaxed).div_ceil(LABEL_BYTES);
        if let Some(buffer) = &self.drains {
            let row_bytes = buffer.row_bytes * scale;
            let kept = self.guards.footprint.window_kept_rows.saturating_mul(row_bytes);
            buffer.memory.shrink((rows * row_bytes).min(buffer.memory.size().saturating_sub(kept)));
        }
        if let Some(buffer) = &self.fills {
            buffer.memory.try_grow(rows * buffer.row_bytes * scale)?;
        }
        if rows == batch.num_rows() || batch.num_columns() == 0 {
            return Ok(batch.slice(start, rows));
        }
        // Operators would charge each slice with the memory of the whole batch.
        let indices = UInt64Array::from_iter_values(start as u64..(start + rows) as u64);
        Ok(take_record_batch(batch, &indices)?)
    }
}

impl ExecutionPlan for GuardExec {
    fn name(&self) -> &str {
        "GuardExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0), ..Self::clone(&self) }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if self.input.is::<WorkTableExec>()
            && self.guards.iterations.fetch_add(1, Ordering::Relaxed) >= ITERATIONS_MAX
        {
            return Err(to_datafusion(over_limit(format!(
                "a recursive CTE did not end after {ITERATIONS_MAX} iterations; add a condition that ends it, or use range()"
            ))));
        }
        // In a recursive CTE, the operators of the previous iteration are gone.
        if let (Some(buffer), 0) = (&self.fills, partition) {
            buffer.memory.free();
        }
        let guard = Arc::new(self.clone());
        let pieces = self.input.execute(partition, context)?.map(move |batch| -> Result<_> {
            let (guard, batch) = (Arc::clone(&guard), batch?);
            let rows = guard.piece_rows(&batch)?;
            let starts = (0..batch.num_rows()).step_by(rows);
            Ok(stream::iter(starts.map(move |start| guard.piece(&batch, start, rows))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), pieces.try_flatten())))
    }
}

impl DisplayAs for GuardExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The length of the longest string in `column`; 0 for other types.
fn longest_value(column: &ArrayRef) -> usize {
    let longest = match column.data_type() {
        DataType::Utf8View => column.as_string_view().lengths().max().map(|bytes| bytes as usize),
        DataType::BinaryView => column.as_binary_view().lengths().max().map(|bytes| bytes as usize),
        DataType::Utf8 => column.as_string::<i32>().offsets().lengths().max(),
        DataType::LargeUtf8 => column.as_string::<i64>().offsets().lengths().max(),
        DataType::Binary => column.as_binary::<i32>().offsets().lengths().max(),
        DataType::LargeBinary => column.as_binary::<i64>().offsets().lengths().max(),
        DataType::Dictionary(..) => Some(longest_value(column.as_any_dictionary().values())),
        _ => None,
    };
    longest.unwrap_or(0)
}
