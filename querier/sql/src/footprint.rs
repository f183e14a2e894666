//! Estimates the memory that a plan needs outside the memory pool, which covers only the state of operators.
//!
//! Expressions allocate their results for a whole batch, and the optimizer copies and evaluates them. A few nested
//! subqueries that each double a string would take any amount of memory. So every expression gets an upper bound for
//! the length of its value. Their sum is the width of a row, which determines how many rows a batch may have.
//!
//! The bounds assume [`LABEL_BYTES`] and [`ACCUMULATED_BYTES_MAX`], which [`crate::guard`] checks during execution.

mod expression;
mod restrictions;

use std::collections::HashMap;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::failure::{over_limit, to_datafusion, too_complex};
use crate::session::BATCH_ROWS_MAX;

/// Memory for one batch of each operator and expression together.
const BATCH_BYTES_MAX: usize = 32 << 20;

/// The assumed length of a string in a table.
pub(crate) const LABEL_BYTES: usize = 128;

/// The longest string that `string_agg` or a recursive CTE may build.
pub(crate) const ACCUMULATED_BYTES_MAX: usize = 64 << 10;

/// Memory of the plan's expressions, after the optimizer has copied them.
const PLAN_BYTES_MAX: usize = 32 << 20;

/// The size of a number, a timestamp, or a reference to a string.
const FIXED_BYTES: usize = 16;

/// The approximate memory of a node of an expression.
const NODE_BYTES: usize = 128;

/// What a plan needs for each row.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Footprint {
    /// In all operators and expressions together.
    pub(crate) row_bytes: usize,
    /// For a row that a window function buffers.
    pub(crate) window_row_bytes: usize,
    /// How many rows a window function may keep after it has returned them.
    pub(crate) window_kept_rows: usize,
    /// For the computed keys of a row that a join buffers.
    pub(crate) join_key_bytes: usize,
    /// Whether the length of a string can grow with the number of rows.
    pub(crate) accumulates_text: bool,
}

/// Upper bounds for an expression or column; the first three in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct Size {
    value: usize,
    /// Of the expression itself, after simplification.
    tree: usize,
    /// The same when columns are replaced with their definitions, as in a filter that is pushed down.
    inlined_tree: usize,
    /// How often a `CASE` around it would visit its innermost `CASE`, once subqueries are merged.
    case_visits: usize,
    /// How many visits each further level in between adds.
    case_step: usize,
}

/// The input columns of a plan node.
type Columns<'a> = HashMap<&'a str, Size>;

#[derive(Debug, Default)]
struct Estimator {
    footprint: Footprint,
    plan_bytes: usize,
    leaves: usize,
    /// The largest column so far, which stands for any column of an outer query.
    largest: Size,
    /// The names of the recursive CTEs so far.
    work_tables: Vec<String>,
}

/// Rejects a plan that is not safe to optimize.
pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    Footprint::of(plan)?;
    restrictions::check(plan)
}

/// Rejects arguments of a table function that are not safe to evaluate.
pub(crate) fn check_arguments(arguments: &[Expr]) -> Result<()> {
    let mut estimator = Estimator::default();
    for argument in arguments {
        let size = estimator.expression(argument, &Columns::new())?;
        estimator.add_plan_bytes(size.tree)?;
        restrictions::check_expression(argument)?;
    }
    Ok(())
}

impl Footprint {
    pub(crate) fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut estimator = Estimator::default();
        estimator.plan(plan)?;
        Ok(estimator.footprint)
    }

    /// How many rows a batch may have if the longest string in a table has `label_bytes`.
    pub(crate) fn batch_rows(&self, label_bytes: usize) -> Result<usize> {
        let row_bytes = self.row_bytes.saturating_mul(label_bytes.div_ceil(LABEL_BYTES));
        if row_bytes <= BATCH_BYTES_MAX {
            return Ok((BATCH_BYTES_MAX / row_bytes.max(1)).min(BATCH_ROWS_MAX));
        }
        Err(to_datafusion(over_limit(format!(
            "one row of the query could take more than {BATCH_BYTES_MAX} bytes; select fewer columns, or nest fewer \
             operations that make strings longer, such as || and replace()"
        ))))
    }
}

impl Size {
    const fn leaf(value: usize) -> Self {
        Self { value, tree: NODE_BYTES, inlined_tree: NODE_BYTES, case_visits: 0, case_step: 0 }
    }

    fn larger(self, other: Self) -> Self {
        Self {
            value: self.value.max(other.value),
            tree: self.tree.max(other.tree),
            inlined_tree: self.inlined_tree.max(other.inlined_tree),
            case_visits: self.case_visits.max(other.case_visits),
            case_step: self.case_step.max(other.case_step),
        }
    }
}

impl Estimator {
    fn add_row_bytes(&mut self, bytes: usize) -> Result<()> {
        self.footprint.row_bytes = self.footprint.row_bytes.saturating_add(bytes);
        self.footprint.batch_rows(LABEL_BYTES).map(drop)
    }

    fn add_plan_bytes(&mut self, bytes: usize) -> Result<()> {
        self.plan_bytes = self.plan_bytes.saturating_add(bytes);
        if self.plan_bytes <= PLAN_BYTES_MAX {
            return Ok(());
        }
        Err(to_datafusion(too_complex(
            format!("its expressions could expand to more than {PLAN_BYTES_MAX} bytes"),
            "nest fewer subqueries and conditions",
        )))
    }

    /// Adds `plan`, and returns the sizes of its columns.
    fn plan(&mut self, plan: &LogicalPlan) -> Result<Vec<Size>> {
        if let LogicalPlan::RecursiveQuery(query) = plan {
            self.work_tables.push(query.name.clone());
        }
        let (mut columns, mut inputs, leaves_before) = (Columns::new(), vec![], self.leaves);
        for input in plan.inputs() {
            let sizes = self.plan(input)?;
            for (field, size) in input.schema().fields().iter().zip(&sizes) {
                let known = columns.entry(field.name().as_str()).or_default();
                *known = known.larger(*size);
            }
            inputs.push(sizes);
        }
        self.leaves += usize::from(inputs.is_empty());
        let row_bytes_before = self.footprint.row_bytes;
        let computed = self.expressions(plan, &columns, self.leaves - leaves_before)?;
        let computed_bytes = self.footprint.row_bytes - row_bytes_before;
        let any = computed.iter().copied().fold(Size::leaf(LABEL_BYTES), Size::larger);
        let (fields, mut outputs) = (plan.schema().fields(), vec![]);
        for (at, field) in fields.iter().enumerate() {
            let size = match plan {
                LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_)
                    if computed.len() == fields.len() =>
                {
                    computed[at]
                }
                LogicalPlan::Union(_) | LogicalPlan::SubqueryAlias(_) => {
                    let sizes = inputs.iter().filter_map(|sizes| sizes.get(at));
                    sizes.copied().reduce(Size::larger).unwrap_or(any)
                }
                // `DISTINCT ON` can give a computed column the name of an input.
                LogicalPlan::Distinct(_) if !computed.is_empty() => any,
                _ => columns.get(field.name().as_str()).copied().unwrap_or(any),
            };
            outputs.push(self.column(plan, field, size)?);
        }
        self.add_buffers(plan, computed_bytes, &outputs);
        Ok(outputs)
    }

    /// Adds the expressions of a node that has `leaves` scans below it.
    fn expressions(
        &mut self,
        plan: &LogicalPlan,
        columns: &Columns<'_>,
        leaves: usize,
    ) -> Result<Vec<Size>> {
        let mut sizes = vec![];
        plan.apply_expressions(|expr| {
            let size = self.expression(expr, columns)?;
            self.add_plan_bytes(match plan {
                // A condition may be pushed down to each scan.
                LogicalPlan::Filter(_) | LogicalPlan::Join(_) => {
                    size.inlined_tree.saturating_mul(leaves)
                }
                _ => size.tree,
            })?;
            sizes.push(size);
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(sizes)
    }

    /// Adds an output column of `plan`.
    fn column(&mut self, plan: &LogicalPlan, field: &Field, mut size: Size) -> Result<Size> {
        let is_recursive = match plan {
            LogicalPlan::TableScan(scan) => {
                size = Size::leaf(LABEL_BYTES);
                // DataFusion parses and normalizes the name of a work table.
                let is_named =
                    |name: &String| scan.table_name == TableReference::from(name.as_str());
                self.work_tables.iter().any(is_named)
            }
            other => matches!(other, LogicalPlan::RecursiveQuery(_)),
        };
        if field.data_type().is_primitive() || *field.data_type() == DataType::Boolean {
            size.value = FIXED_BYTES;
        } else if is_recursive {
            self.footprint.accumulates_text = true;
            size.value = ACCUMULATED_BYTES_MAX;
        }
        size.tree = NODE_BYTES;
        self.largest = self.largest.larger(size);
        self.add_plan_bytes(NODE_BYTES)?;
        // These nodes pass columns on without copying them.
        if !matches!(plan, LogicalPlan::SubqueryAlias(_) | LogicalPlan::Limit(_)) {
            self.add_row_bytes(size.value)?;
        }
        Ok(size)
    }

    /// Window functions and hash joins evaluate expressions over all the rows that they buffer.
    fn add_buffers(&mut self, plan: &LogicalPlan, computed_bytes: usize, outputs: &[Size]) {
        let Footprint { window_row_bytes, join_key_bytes, .. } = &mut self.footprint;
        let is_column = |key: &Expr| matches!(key, Expr::Column(_));
        match plan {
            LogicalPlan::Window(_) => {
                // Rows share the text of their labels, and are copied once.
                let bytes =
                    |size: &Size| if size.value > LABEL_BYTES { size.value } else { FIXED_BYTES };
                let row_bytes = computed_bytes + 2 * outputs.iter().map(bytes).sum::<usize>();
                *window_row_bytes = row_bytes.max(*window_row_bytes);
            }
            LogicalPlan::Join(join)
                if !join.on.iter().all(|(a, b)| is_column(a) && is_column(b)) =>
            {
                *join_key_bytes = computed_bytes.max(*join_key_bytes);
            }
            _ => {}
        }
    }
}
