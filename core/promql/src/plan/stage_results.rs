//! What the stages of a running program have left so far.

use std::sync::Arc;

use super::{Body, ResultPlan, Stage};
use crate::fragment::ScalarOperand;
use crate::meter::Meter;
use crate::op::OpError;
use crate::series_set::SeriesSet;

/// The slots of a program. A driver walks over the program's stages: [`StageResults::next`] says what has to
/// be run for a stage, [`StageResults::fill`] takes what came of it. What the slots hold is charged by the meter
/// that is given to both.
#[derive(Debug, Default)]
pub struct StageResults {
    scalars: Vec<Option<ScalarOperand>>,
    sets: Vec<Option<Arc<SeriesSet>>>,
}

impl StageResults {
    /// Whatever needs no data of `stage` is done; else returns what has to be run.
    ///
    /// # Errors
    /// When the query may not go on.
    pub fn next(&mut self, stage: &Stage, meter: &mut Meter<'_>) -> Result<Option<Body>, OpError> {
        match stage {
            Stage::Scalar(body) | Stage::Set(body) | Stage::Derive { body, .. } => {
                Ok(Some(self.resolve(body)))
            }
            Stage::Compute { function, left, right, steps } => {
                meter.charge(steps * size_of::<f64>())?;
                meter.values(*steps)?;
                let (left, right) = (self.scalar(left), self.scalar(right));
                self.push(Some(function.compute(&left, &right, *steps)), None);
                Ok(None)
            }
        }
    }

    /// Takes the result of `stage`, and releases its tiles unless later stages read them.
    ///
    /// # Errors
    /// When nothing can be derived from them, the query may not go on, or they are malformed, which
    /// would be a bug.
    pub fn fill(
        &mut self,
        stage: &Stage,
        set: SeriesSet,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        match stage {
            Stage::Scalar(_) => {
                meter.charge(set.grid.steps * size_of::<f64>())?;
                self.push(Some(set.to_scalar()?), None);
                set.release(meter.runtime());
            }
            Stage::Derive { derivation, .. } => {
                let derived = derivation.apply(&set, &self.sets, meter)?;
                self.push(None, Some(Arc::new(derived)));
                set.release(meter.runtime());
            }
            Stage::Set(_) | Stage::Compute { .. } => self.push(None, Some(Arc::new(set))),
        }
        Ok(())
    }

    /// Takes what is known of a stage without values, for `EXPLAIN`: `set` has none.
    pub fn foresee(&mut self, stage: &Stage, set: SeriesSet) {
        match stage {
            Stage::Set(_) => self.push(None, Some(Arc::new(set))),
            Stage::Scalar(_) | Stage::Compute { .. } | Stage::Derive { .. } => {
                self.push(Some(ScalarOperand::Constant(f64::NAN)), None);
            }
        }
    }

    /// The series that stages have left, by the number of the stage.
    #[must_use]
    pub fn sets(&self) -> &[Option<Arc<SeriesSet>>] {
        &self.sets
    }

    /// The answer's part of a program with all slots replaced.
    #[must_use]
    pub fn result_plan(&self, result: &ResultPlan) -> ResultPlan {
        let mut result = result.clone();
        match &mut result {
            ResultPlan::Scalar { value, .. } => *value = self.scalar(value),
            ResultPlan::Text(_) => {}
            ResultPlan::Samples(fragment) => fragment.scalars_mut(&mut |at| *at = self.scalar(at)),
            ResultPlan::Vector { body, .. } | ResultPlan::Matrix(body) => {
                *body = self.resolve(body);
            }
        }
        result
    }

    fn resolve(&self, body: &Body) -> Body {
        let mut body = body.clone();
        for fragment in &mut body.fragments {
            fragment.scalars_mut(&mut |at| *at = self.scalar(at));
        }
        body.tree.scalars_mut(&mut |at| *at = self.scalar(at));
        body
    }

    fn scalar(&self, operand: &ScalarOperand) -> ScalarOperand {
        match operand {
            ScalarOperand::Slot(slot) => match self.scalars.get(*slot) {
                Some(Some(scalar)) => scalar.clone(),
                _ => ScalarOperand::Constant(f64::NAN),
            },
            known => known.clone(),
        }
    }

    fn push(&mut self, scalar: Option<ScalarOperand>, set: Option<Arc<SeriesSet>>) {
        self.scalars.push(scalar);
        self.sets.push(set);
    }
}
