//! Functions of range vectors.

use super::planner::{Operand, Planned, Planner, unsupported};
use super::{PlanError, ResultPlan};
use crate::ast::{Expr, ExprKind, RangeExtension, Span, Subquery, ValueType};
use crate::fragment::{RangeFunction, Window};

impl Planner<'_> {
    /// A function with one range vector among its arguments, and scalars.
    pub(super) fn range_call(
        &mut self,
        function: RangeFunction,
        args: &[Expr],
        span: Span,
    ) -> Planned {
        let (mut scalars, mut range) = (vec![], None);
        for arg in args {
            match arg.value_type() {
                ValueType::Matrix => range = Some(arg.unparen()),
                _ => scalars.push(self.scalar(arg)?),
            }
        }
        let range = range.ok_or_else(|| unsupported(span, "a call without a range vector"))?;
        let first = args.first().map_or(span, |arg| arg.unparen().span);
        let counters = self.context.counters;
        let window =
            |range_ms| Window::Range { function, range_ms, args: scalars, span: first, counters };
        match &range.kind {
            ExprKind::Matrix { selector, range: width, .. } => {
                let window = window(self.width_ms(width)?);
                Ok(Operand::Chain(Box::new(self.fragment(selector, window, range.span)?)))
            }
            ExprKind::Subquery(subquery) => {
                let window = window(self.width_ms(&subquery.range)?);
                self.subquery(subquery, window).map(Operand::Stage)
            }
            _ => Err(unsupported(range.span, "this range vector")),
        }
    }

    /// A subquery that is the answer.
    pub(super) fn matrix(&mut self, subquery: &Subquery) -> Result<ResultPlan, PlanError> {
        let range_ms = self.width_ms(&subquery.range)?;
        let (grid, _) = self.subquery_grids(subquery, range_ms)?;
        let body = match grid {
            Some(grid) => {
                self.on_grid(grid, self.counted, |planner| planner.body(&subquery.inner))?
            }
            None => super::Body {
                grid: self.grid,
                fragments: vec![],
                tree: crate::stage::FinalStage::Nothing,
            },
        };
        Ok(ResultPlan::Matrix(body))
    }
}

/// Refuses functions that have no use for samples beside their windows.
pub(super) fn check_extensions(name: &str, args: &[Expr]) -> Result<(), PlanError> {
    for arg in args {
        let ExprKind::Matrix { selector, .. } = &arg.unparen().kind else { continue };
        let (word, allowed): (_, &[&str]) = match selector.extension {
            None => continue,
            Some(RangeExtension::Anchored) => {
                ("anchored", &["changes", "delta", "increase", "rate", "resets"])
            }
            Some(RangeExtension::Smoothed) => ("smoothed", &["delta", "increase", "rate"]),
        };
        if !allowed.contains(&name) {
            let allowed = allowed.join(", ");
            let text =
                format!("{word} modifier can only be used with: {allowed} - not with {name}");
            return Err(PlanError::Argument { text });
        }
    }
    Ok(())
}
