//! Works around a wrong simplification in DataFusion 56: it turns a regular expression that is a plain string into
//! `LIKE` without escaping backslashes, so `path ~ 'C:\\temp'` would match other values.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

/// The operators whose right side is a regular expression.
pub(crate) const REGEX_OPERATORS: [Operator; 4] = [
    Operator::RegexMatch,
    Operator::RegexIMatch,
    Operator::RegexNotMatch,
    Operator::RegexNotIMatch,
];

/// The escapes that can stand for a backslash.
const ESCAPES: [&str; 4] = [r"\\", r"\x", r"\u", r"\U"];

/// Appends an empty group to such patterns, which prevents the simplification.
pub(crate) fn protect_backslashes(plan: LogicalPlan) -> Result<LogicalPlan> {
    let protected = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let expr = expr.transform_up(|expr| Ok(protect(expr)))?;
            Ok(if expr.transformed { expr.update_data(|expr| name.restore(expr)) } else { expr })
        })
    })?;
    Ok(protected.data)
}

fn protect(mut expr: Expr) -> Transformed<Expr> {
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
