//! Series with their rows, held in memory: what one stage of a program leaves to the next.

use arrow_array::RecordBatch;

use crate::ast::BinaryOp;
use crate::downsampled::OldestRead;
use crate::fragment::ScalarOperand;
use crate::grid::Grid;
use crate::kernel::scalar::combine;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::tile::{TileView, release};

/// Series with their rows.
#[derive(Debug, Clone)]
pub struct SeriesSet {
    /// The instants of the rows.
    pub grid: Grid,
    /// The series.
    pub roster: SharedRoster,
    /// Their rows.
    pub tiles: Vec<RecordBatch>,
    /// What was read for them.
    pub oldest: OldestRead,
}

/// What is computed from two scalars.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScalarFunction {
    /// An operator.
    Binary(BinaryOp),
    /// `min_of`.
    Least,
    /// `max_of`.
    Greatest,
}

impl SeriesSet {
    /// Releases the memory and the samples that were charged for the tiles when they were computed.
    pub fn release(&self, rt: &dyn OperatorRuntime) {
        self.tiles.iter().for_each(|tile| release(tile, rt));
    }

    /// `scalar(v)`: at each step the only number, or NaN when there is none or several.
    ///
    /// # Errors
    /// When a tile is malformed, which would be a bug.
    pub fn to_scalar(&self) -> Result<ScalarOperand, OpError> {
        let mut values = vec![f64::NAN; self.grid.steps];
        let mut found = vec![0_u32; self.grid.steps];
        for tile in &self.tiles {
            let view = TileView::new(tile, self.grid.steps)?;
            for row in 0..view.len() {
                for (step, number) in view.numbers(row).present() {
                    values[step] = number;
                    found[step] += 1;
                }
            }
        }
        for (value, found) in values.iter_mut().zip(found) {
            *value = if found == 1 { *value } else { f64::NAN };
        }
        Ok(ScalarOperand::per_step(values))
    }
}

impl ScalarFunction {
    /// Its value at each of `steps` steps; neither operand is a slot.
    #[must_use]
    pub fn compute(
        self,
        left: &ScalarOperand,
        right: &ScalarOperand,
        steps: usize,
    ) -> ScalarOperand {
        let is_constant = |operand: &ScalarOperand| matches!(operand, ScalarOperand::Constant(_));
        let steps = if is_constant(left) && is_constant(right) { 1 } else { steps };
        let values = (0..steps).map(|step| self.at(left.at(step), right.at(step)));
        ScalarOperand::per_step(values.collect())
    }

    /// Go's `math.Min` and `math.Max` are NaN when either operand is, unless the other is infinite
    /// in the right direction.
    fn at(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Binary(op) => combine(op, left, right),
            Self::Least if left == f64::NEG_INFINITY || right == f64::NEG_INFINITY => {
                f64::NEG_INFINITY
            }
            Self::Greatest if left == f64::INFINITY || right == f64::INFINITY => f64::INFINITY,
            _ if left.is_nan() || right.is_nan() => f64::NAN,
            Self::Least => left.min(right),
            Self::Greatest => left.max(right),
        }
    }
}
