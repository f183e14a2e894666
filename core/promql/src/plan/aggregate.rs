//! Aggregations.

use super::planner::{Operand, Planned, Planner};
use super::rewrite::is_redundant;
use crate::ast::{Aggregate, AggregateOp, Grouping, Span};
use crate::fragment::{PartialAggregate, PartialTopk};
use crate::stage::FinalStage;

impl Planner<'_> {
    pub(super) fn aggregate(&mut self, aggregate: &Aggregate, span: Span) -> Planned {
        if self.is_pushing() && is_redundant(aggregate) {
            self.rewrites.omitted.push(aggregate.op);
            return self.operand(&aggregate.inner);
        }
        let (op, grouping) = (aggregate.op, aggregate.grouping.clone());
        let operand_span = aggregate.inner.unparen().span;
        let Some(parameter) = &aggregate.param else {
            let operand = self.operand(&aggregate.inner)?;
            return Ok(self.aggregated(op, operand_span, grouping, operand));
        };
        if op == AggregateOp::CountValues {
            return self.count_values(aggregate, parameter);
        }
        let spans = [span, parameter.unparen().span, operand_span];
        let parameter = self.scalar(parameter)?;
        let operand = match self.operand(&aggregate.inner)? {
            Operand::Chain(mut fragment)
                if op != AggregateOp::Quantile && self.takes_steps(&fragment) =>
            {
                let (parameter, grouping) = (parameter.clone(), grouping.clone());
                fragment.choice = Some(PartialTopk { op, parameter, grouping, spans });
                Operand::Chain(fragment)
            }
            operand => operand,
        };
        let inner = Box::new(self.close(operand));
        Ok(Operand::Stage(FinalStage::Ranking { op, parameter, grouping, spans, inner }))
    }

    /// An aggregation whose states merge, of an operand that stands at `span`, in the partitions if that hides nothing.
    pub(super) fn aggregated(
        &mut self,
        op: AggregateOp,
        span: Span,
        grouping: Grouping,
        operand: Operand,
    ) -> Operand {
        match operand {
            Operand::Chain(mut fragment) if self.takes_steps(&fragment) => {
                fragment.aggregate =
                    Some(PartialAggregate { op, grouping, span, value_label: None });
                Operand::Chain(fragment)
            }
            operand => {
                let inner = Box::new(self.close(operand));
                Operand::Stage(FinalStage::Aggregate { op, grouping, span, inner })
            }
        }
    }
}
