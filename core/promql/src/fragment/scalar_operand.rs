//! Numbers that operators get beside their series.

use std::ops::Range;
use std::sync::Arc;

/// A scalar operand: the same at all steps, or one value a step.
#[derive(Debug, Clone)]
pub enum ScalarOperand {
    /// Constant.
    Constant(f64),
    /// One value per step of the grid, e.g. from `time()`.
    PerStep(Arc<[f64]>),
    /// The value that an earlier stage of the program computes, such as `scalar(v)`. It is replaced
    /// before anything reads it.
    Slot(usize),
}

impl ScalarOperand {
    /// The value at step `step`.
    #[must_use]
    pub fn at(&self, step: usize) -> f64 {
        match self {
            Self::Constant(value) => *value,
            Self::PerStep(values) => values[step],
            Self::Slot(slot) => {
                debug_assert!(false, "slot {slot} was not filled");
                f64::NAN
            }
        }
    }

    /// From one value a step; a constant when there is one step.
    #[must_use]
    pub fn per_step(values: Vec<f64>) -> Self {
        match values[..] {
            [value] => Self::Constant(value),
            _ => Self::PerStep(values.into()),
        }
    }

    /// The values at some of the steps.
    #[must_use]
    pub fn part(&self, steps: Range<usize>) -> Self {
        match self {
            Self::PerStep(values) => Self::PerStep(values[steps].into()),
            same => same.clone(),
        }
    }
}
