//! Rewrites expressions for which DataFusion would silently return other results than PostgreSQL.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions::math::round;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast};

/// The operators whose right side is a regular expression.
pub(crate) const REGEX_OPERATORS: [Operator; 4] = [
    Operator::RegexMatch,
    Operator::RegexIMatch,
    Operator::RegexNotMatch,
    Operator::RegexNotIMatch,
];

/// The escapes that can stand for a backslash.
const ESCAPES: [&str; 4] = [r"\\", r"\x", r"\u", r"\U"];

/// Corrects a plan that is not optimized yet.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let corrected = plan.transform_up_with_subqueries(|node| {
        let (names, schema) = (NamePreserver::new(&node), merge_schema(&node.inputs()));
        let correct = |expr: Expr| -> Result<Transformed<Expr>> {
            let name = names.save(&expr);
            let expr = expr.transform_up(|expr| {
                protect_backslashes(expr).transform_data(|expr| Ok(round_cast(expr, &schema)))
            })?;
            Ok(if expr.transformed { expr.update_data(|expr| name.restore(expr)) } else { expr })
        };
        node.map_expressions(|expr| match expr {
            // Each of its keys is a column with its own name.
            Expr::GroupingSet(_) => expr.map_children(correct),
            _ => correct(expr),
        })
    })?;
    Ok(corrected.data)
}

/// DataFusion 56 turns a regular expression that is a plain string into `LIKE` without escaping backslashes. An empty
/// group at its end prevents that.
fn protect_backslashes(mut expr: Expr) -> Transformed<Expr> {
    let pattern = match &mut expr {
        Expr::BinaryExpr(binary) if REGEX_OPERATORS.contains(&binary.op) => {
            Some(&mut *binary.right)
        }
        Expr::ScalarFunction(call) if call.name() == "regexp_like" => call.args.get_mut(1),
        _ => None,
    };
    if let Some(Expr::Literal(ScalarValue::Utf8(Some(pattern)), _)) = pattern
        && ESCAPES.iter().any(|escape| pattern.contains(escape))
    {
        pattern.push_str("()");
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

/// DataFusion truncates a number that is cast to an integer.
fn round_cast(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    if let Expr::Cast(Cast { expr: number, field }) | Expr::TryCast(TryCast { expr: number, field }) =
        &mut expr
        && field.data_type().is_integer()
        && number.get_type(schema).is_ok_and(|from| from.is_numeric() && !from.is_integer())
    {
        **number = round().call(vec![number.as_ref().clone()]);
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}
