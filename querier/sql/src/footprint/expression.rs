//! Upper bounds for the value of an expression, and for what the optimizer makes of it.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, Operator, Subquery, WindowFrameBound, WindowFrameUnits};

use super::restrictions::pattern_of;
use super::{
    ACCUMULATED_BYTES_MAX, Columns, Estimator, FIXED_BYTES, LABEL_BYTES, NODE_BYTES, Size,
};
use crate::failure::to_datafusion;
use crate::statement::{CASE_VISITS_MAX, too_many_cases};

/// The output of `to_char` for a byte of its format: `%+` gives up to 35 bytes.
const FORMAT_GROWTH: usize = 18;

/// DataFusion turns an `IN` list up to this length into comparisons.
const INLINED_LIST_MAX: usize = 3;

impl Estimator {
    /// Adds `expr` with its subqueries.
    pub(super) fn expression(&mut self, expr: &Expr, columns: &Columns<'_>) -> Result<Size> {
        match expr {
            Expr::Alias(alias) => return self.expression(&alias.expr, columns),
            Expr::Column(column) => {
                return Ok(columns.get(column.name()).copied().unwrap_or(Size::leaf(LABEL_BYTES)));
            }
            Expr::OuterReferenceColumn(..) => return Ok(self.largest),
            _ => {}
        }
        let mut children = vec![];
        expr.apply_children(|child| {
            children.push(self.expression(child, columns)?);
            Ok(TreeNodeRecursion::Continue)
        })?;
        if let Some(subquery) = subquery_of(expr) {
            let before = self.plan_bytes;
            let outputs = self.plan(&subquery.subquery)?;
            let tree = std::mem::replace(&mut self.plan_bytes, before) - before;
            let value = outputs.iter().map(|size| size.value).max().unwrap_or(0);
            children.push(Size { tree, inlined_tree: tree, ..Size::leaf(value) });
        }
        if let Expr::WindowFunction(call) = expr {
            self.footprint.window_kept_rows = self.footprint.window_kept_rows.max(kept_rows(call));
        }
        let lengths: Vec<_> = children.iter().map(|child| child.value).collect();
        let value = match expr {
            Expr::AggregateFunction(call) if call.func.name() == "string_agg" => {
                self.footprint.accumulates_text = true;
                ACCUMULATED_BYTES_MAX
            }
            _ => value_bytes(expr, &lengths).max(FIXED_BYTES),
        };
        self.add_row_bytes(value)?;
        let (case_visits, case_step) = nested_cases(expr, &children)?;
        // Constant folding may replace the node with its value.
        let tree = NODE_BYTES + value;
        let mut size = Size { value, tree, inlined_tree: tree, case_visits, case_step };
        for (at, child) in children.iter().enumerate() {
            let copies = copies(expr, at, children.len());
            size.tree = size.tree.saturating_add(child.tree.saturating_mul(copies));
            size.inlined_tree =
                size.inlined_tree.saturating_add(child.inlined_tree.saturating_mul(copies));
        }
        // No filter is pushed through these.
        if matches!(expr, Expr::AggregateFunction(_) | Expr::WindowFunction(_)) {
            size = Size { tree: size.tree, ..Size::leaf(value) };
        }
        Ok(size)
    }
}

/// The fields `case_visits` and `case_step` of the size of `expr`.
fn nested_cases(expr: &Expr, children: &[Size]) -> Result<(usize, usize)> {
    let inner = children.iter().copied().fold(Size::default(), Size::larger);
    let is_case = match expr {
        Expr::ScalarFunction(call) => matches!(call.name(), "coalesce" | "nvl" | "nvl2"),
        other => matches!(other, Expr::Case(_)),
    };
    if !is_case {
        return Ok((inner.case_visits + inner.case_step, inner.case_step));
    }
    let visits = inner.case_visits.max(1);
    if visits > CASE_VISITS_MAX {
        Err(to_datafusion(too_many_cases()))
    } else {
        Ok((visits, visits))
    }
}

/// How many rows before the current one `call` may need.
fn kept_rows(call: &WindowFunction) -> usize {
    let frame = &call.params.window_frame;
    let reach = |bound: &WindowFrameBound| match (bound, frame.units) {
        _ if bound.is_unbounded() => 0,
        (WindowFrameBound::Preceding(ScalarValue::UInt64(Some(rows))), WindowFrameUnits::Rows) => {
            *rows
        }
        (WindowFrameBound::Preceding(_), _) => u64::MAX,
        _ => 0,
    };
    let offset = match (call.fun.name(), call.params.args.get(1)) {
        ("lag" | "lead" | "nth_value", Some(Expr::Literal(ScalarValue::Int64(Some(rows)), _))) => {
            rows.unsigned_abs()
        }
        ("lag" | "lead" | "nth_value", Some(_)) => u64::MAX,
        _ => 0,
    };
    let rows = offset.max(reach(&frame.start_bound)).max(reach(&frame.end_bound));
    usize::try_from(rows).unwrap_or(usize::MAX)
}

fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

/// How many copies of its child number `at` the simplified `expr` can have.
fn copies(expr: &Expr, at: usize, children: usize) -> usize {
    let is_last = at + 1 == children;
    match expr {
        Expr::Between(_) if at == 0 => 2,
        Expr::InList(within) if at == 0 && within.list.len() <= INLINED_LIST_MAX => {
            INLINED_LIST_MAX
        }
        // A boolean CASE becomes a disjunction, in which a branch repeats the conditions before it.
        Expr::Case(case) if case.expr.is_none() && at.is_multiple_of(2) && !is_last => 3,
        Expr::SetComparison(_) => 2,
        // A regular expression with a few alternatives becomes comparisons.
        Expr::BinaryExpr(_) if at == 0 && pattern_of(expr).is_some() => 4,
        Expr::ScalarFunction(call) => match call.name() {
            "regexp_like" if at == 0 => 4,
            // Two copies, and the one in the condition is visited repeatedly.
            "coalesce" | "nvl" | "nvl2" if !is_last => 3,
            // Comparing their results becomes a range check of the argument.
            "floor" | "ceil" | "date_part" | "date_trunc" => 2,
            _ => 1,
        },
        _ => 1,
    }
}

/// The longest value of `expr`, given those of its children.
fn value_bytes(expr: &Expr, lengths: &[usize]) -> usize {
    let longest = lengths.iter().copied().max().unwrap_or(0);
    let sum: usize = lengths.iter().sum();
    match expr {
        Expr::Literal(value, _) => value.size().saturating_sub(size_of::<ScalarValue>()),
        Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat => sum,
        Expr::BinaryExpr(_) | Expr::Like(_) | Expr::Between(_) | Expr::InList(_) => FIXED_BYTES,
        Expr::WindowFunction(call) => lengths.iter().take(call.params.args.len()).sum(),
        Expr::ScalarFunction(call) => match (call.name(), lengths) {
            ("concat" | "overlay" | "struct" | "named_struct", _) => sum,
            ("concat_ws", [separator, ..]) => sum + separator * lengths.len(),
            ("upper" | "lower" | "initcap", _) => 2 * longest,
            ("to_char", [_, format]) => FORMAT_GROWTH * format,
            ("replace", [text, _, to]) => {
                let from = string_of(&call.args[1]).map_or(0, |from| from.chars().count());
                let to = string_of(&call.args[2]).map_or(*to, str::len);
                text * if from == 0 { to + 1 } else { to.div_ceil(from).max(1) }
            }
            ("regexp_replace", [text, _, to, flags @ ..]) => {
                let literal = string_of(&call.args[2]);
                let groups = literal.map_or(*to, |to| to.matches(['\\', '$']).count());
                let matches = if flags.is_empty() { 1 } else { text + 1 };
                text * groups.max(1) + matches * literal.map_or(*to, str::len)
            }
            _ => longest,
        },
        _ => longest,
    }
}

/// The value of a string literal.
pub(super) fn string_of(expr: &Expr) -> Option<&str> {
    let Expr::Literal(value, _) = expr else { return None };
    value.try_as_str().flatten()
}
