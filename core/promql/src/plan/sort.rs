//! The sorting functions: they order an instant query's answer.

use super::PlanError;
use super::invariant::is_steady;
use super::planner::{Operand, Planned, Planner, unsupported};
use crate::annotation::Annotation;
use crate::ast::{Expr, ExprKind, Span};
use crate::stage::{FinalStage, SortBy};

impl Planner<'_> {
    pub(super) fn sort(&mut self, by: SortBy, inner: &Expr, span: Span) -> Planned {
        if self.grid.steps > 1 && !is_steady(inner) {
            // Prometheus' text (`util/annotations/annotations.go`).
            let text =
                "sort is ineffective for range queries since results are always ordered by labels";
            self.annotations.push(Annotation::warning(span, text));
        }
        let inner = Box::new(self.stage(inner)?);
        Ok(Operand::Stage(FinalStage::Sort { by, inner }))
    }

    pub(super) fn sort_by_labels(
        &mut self,
        args: &[Expr],
        is_descending: bool,
        span: Span,
    ) -> Planned {
        let Some((inner, names)) = args.split_first() else {
            return Err(unsupported(span, "a call without arguments"));
        };
        let names = names.iter().map(text_of).collect::<Result<_, _>>()?;
        self.sort(SortBy::Labels { names, is_descending }, inner, span)
    }
}

/// The text of a string argument.
pub(super) fn text_of(arg: &Expr) -> Result<String, PlanError> {
    match &arg.unparen().kind {
        ExprKind::String(text) => Ok(text.clone()),
        // No label has such a name, as no label has one with a replacement character in it.
        ExprKind::Bytes(bytes) => Ok(String::from_utf8_lossy(bytes).into_owned()),
        _ => Err(unsupported(arg.span, "a computed string")),
    }
}

impl FinalStage {
    /// Whether its series come in an order that means something.
    pub(super) const fn is_ordered(&self) -> bool {
        use crate::ast::AggregateOp::{Bottomk, Topk};
        matches!(self, Self::Sort { .. } | Self::Ranking { op: Topk | Bottomk, .. })
    }
}
