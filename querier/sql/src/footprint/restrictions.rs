//! Rejects expressions for which one batch could take unbounded memory or time.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, WindowFrameBound, WindowFrameUnits};

use super::expression::string_of;
use crate::corrections::REGEX_OPERATORS;
use crate::failure::{invalid, to_datafusion, too_complex};

/// A character class of two bytes takes kilobytes when it is parsed.
const PATTERN_BYTES_MAX: usize = 4_096;

/// Each regular expression is compiled for each batch.
const PATTERNS_MAX: usize = 64;

/// How far the frame of a moving quantile may reach, since each row takes time in proportion to it.
const QUANTILE_FRAME_ROWS_MAX: u64 = 1_000;

/// Checks a plan as it was written.
pub(super) fn check(plan: &LogicalPlan) -> Result<()> {
    let mut patterns = 0;
    plan.apply_with_subqueries(|node| {
        if node.schema().fields().iter().any(|field| field.data_type().is_nested()) {
            return reject(
                "arrays and structs are not supported as columns; select the values separately",
            );
        }
        node.apply_expressions(|expr| {
            patterns += check_expression(expr)?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    if patterns > PATTERNS_MAX {
        let what = format!("it has {patterns} regular expressions, more than {PATTERNS_MAX}");
        return Err(to_datafusion(too_complex(what, "combine them with |")));
    }
    Ok(())
}

/// Checks `expr`, and returns how many regular expressions it has.
pub(super) fn check_expression(expr: &Expr) -> Result<usize> {
    let mut patterns = 0;
    expr.apply(|expr| {
        // DataFusion would keep a compiled expression of up to 10 MB for each row of a batch.
        if let Some(pattern) = pattern_of(expr) {
            patterns += 1;
            if !is_literal(pattern) || string_of(pattern).map_or(0, str::len) > PATTERN_BYTES_MAX {
                return reject(&format!(
                    "a regular expression must be a string literal of at most {PATTERN_BYTES_MAX} bytes"
                ));
            }
        }
        match expr {
            Expr::ScalarFunction(call)
                if (call.name() == "replace" || call.name().starts_with("regexp_"))
                    && !call.args.iter().skip(2).all(is_literal) =>
            {
                reject(&format!("the arguments of {}() after the second must be literals", call.name()))
            }
            Expr::ScalarFunction(call)
                if call.name() == "to_char" && call.args.get(1).and_then(string_of).is_some_and(|it| !it.contains('%')) =>
            {
                reject("to_char() needs a strftime format, such as '%Y-%m-%d %H:%M'")
            }
            Expr::WindowFunction(call) => check_window(call),
            Expr::Placeholder(parameter) => {
                reject(&format!("parameters are not supported; replace {} with its value", parameter.id))
            }
            _ => Ok(TreeNodeRecursion::Continue),
        }
    })?;
    Ok(patterns)
}

/// The regular expression that `expr` applies.
pub(super) fn pattern_of(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::BinaryExpr(binary) if REGEX_OPERATORS.contains(&binary.op) => Some(&binary.right),
        Expr::SimilarTo(similar) => Some(&similar.pattern),
        Expr::ScalarFunction(call) if call.name().starts_with("regexp_") => call.args.get(1),
        _ => None,
    }
}

fn check_window(call: &WindowFunction) -> Result<TreeNodeRecursion> {
    let frame = &call.params.window_frame;
    let bounds = [&frame.start_bound, &frame.end_bound];
    let is_near = |bound: &WindowFrameBound| match bound {
        WindowFrameBound::CurrentRow => true,
        WindowFrameBound::Preceding(rows) | WindowFrameBound::Following(rows) => {
            matches!(rows, ScalarValue::UInt64(Some(0..=QUANTILE_FRAME_ROWS_MAX)))
        }
    };
    let is_linear = bounds.into_iter().all(WindowFrameBound::is_unbounded)
        || (frame.units == WindowFrameUnits::Rows && bounds.into_iter().all(is_near));
    match call.fun.name() {
        "string_agg" => reject("string_agg() is not supported with OVER; use GROUP BY"),
        // They would have the fault that `crate::moving` describes.
        name if !frame.start_bound.is_unbounded()
            && ["corr", "covar_", "regr_"].iter().any(|it| name.starts_with(it)) =>
        {
            reject(&format!(
                "the window of {name}() must start at UNBOUNDED PRECEDING; or group by date_bin()"
            ))
        }
        name @ ("median" | "percentile_cont") if !is_linear => reject(&format!(
            "the window of {name}() must be a whole partition, or ROWS within {QUANTILE_FRAME_ROWS_MAX} of the current \
             row; for a time range, use quantile_over_time in promql()"
        )),
        _ => Ok(TreeNodeRecursion::Continue),
    }
}

const fn is_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(..))
}

fn reject(text: &str) -> Result<TreeNodeRecursion> {
    Err(to_datafusion(invalid(text)))
}
