//! Binary operators.

use super::planner::{Operand, Planned, Planner};
use crate::ast::{Binary, Span};
use crate::fragment::MapStep;
use crate::series_set::ScalarFunction;
use crate::stage::FinalStage;

impl Planner<'_> {
    pub(super) fn binary(&mut self, binary: &Binary, span: Span) -> Planned {
        let (op, is_bool) = (binary.op, binary.is_bool);
        let matching = &binary.matching;
        let left = self.operand(&binary.left)?;
        let right = self.operand(&binary.right)?;
        let scalar_step = |operand, series_on_left| MapStep::Scalar {
            op,
            operand,
            series_on_left,
            is_bool,
            span,
        };
        Ok(match (left, right) {
            (Operand::Scalar(left), Operand::Scalar(right)) => {
                Operand::Scalar(self.compute(ScalarFunction::Binary(op), left, right)?)
            }
            (vector, Operand::Scalar(right)) => self.map(vector, scalar_step(right, true)),
            (Operand::Scalar(left), vector) => self.map(vector, scalar_step(left, false)),
            (left, right) => {
                let (left, right) = (Box::new(self.close(left)), Box::new(self.close(right)));
                let matching = matching.clone();
                Operand::Stage(if op.is_set() {
                    FinalStage::SetOperator { op, matching, left, right }
                } else {
                    FinalStage::Binary { op, is_bool, matching, span, left, right }
                })
            }
        })
    }
}
