//! Scalars: computed at once, a number a step, unless they depend on data.

use super::duration::seconds;
use super::planner::{Operand, Planner, unsupported};
use super::{PlanError, Stage};
use crate::ast::{BinaryOp, Expr};
use crate::fragment::ScalarOperand;
use crate::series_set::ScalarFunction;

impl Planner<'_> {
    /// Plans a scalar.
    pub(super) fn scalar(&mut self, expr: &Expr) -> Result<ScalarOperand, PlanError> {
        match self.operand(expr)? {
            Operand::Scalar(scalar) => Ok(scalar),
            Operand::Chain(_) | Operand::Stage(_) => Err(unsupported(expr.span, "a vector here")),
        }
    }

    /// `scalar(inner)`: a stage of its own.
    pub(super) fn scalar_of(&mut self, inner: &Expr) -> Result<ScalarOperand, PlanError> {
        let body = self.body(inner)?;
        Ok(ScalarOperand::Slot(self.add_stage(Stage::Scalar(body))))
    }

    /// A function of two scalars; a stage of its own when one of them depends on data.
    pub(super) fn compute(
        &mut self,
        function: ScalarFunction,
        left: ScalarOperand,
        right: ScalarOperand,
    ) -> Result<ScalarOperand, PlanError> {
        let steps = self.grid.steps;
        let is_slot = |operand: &ScalarOperand| matches!(operand, ScalarOperand::Slot(_));
        if is_slot(&left) || is_slot(&right) {
            let stage = Stage::Compute { function, left, right, steps };
            return Ok(ScalarOperand::Slot(self.add_stage(stage)));
        }
        let is_constant = |operand: &ScalarOperand| matches!(operand, ScalarOperand::Constant(_));
        if !is_constant(&left) || !is_constant(&right) {
            self.count_numbers()?;
        }
        Ok(function.compute(&left, &right, steps))
    }

    pub(super) fn negate(&mut self, scalar: ScalarOperand) -> Result<ScalarOperand, PlanError> {
        match scalar {
            ScalarOperand::Constant(value) => Ok(ScalarOperand::Constant(-value)),
            steps => {
                let minus_one = ScalarOperand::Constant(-1.0);
                self.compute(ScalarFunction::Binary(BinaryOp::Mul), minus_one, steps)
            }
        }
    }

    /// `time()`: each step's own time, in seconds.
    pub(super) fn time(&mut self) -> Result<ScalarOperand, PlanError> {
        self.count_numbers()?;
        let steps = 0..self.grid.steps;
        Ok(ScalarOperand::per_step(steps.map(|step| seconds(self.grid.at(step))).collect()))
    }
}
