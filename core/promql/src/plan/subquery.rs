//! Subqueries: an expression at times of its own, and windows over its values.

use super::PlanError;
use super::needed::Needed;
use super::planner::Planner;
use crate::ast::Subquery;
use crate::fragment::Window;
use crate::grid::Grid;
use crate::stage::FinalStage;

impl Planner<'_> {
    /// `window` over the values of a subquery.
    pub(super) fn subquery(
        &mut self,
        subquery: &Subquery,
        window: Window,
    ) -> Result<FinalStage, PlanError> {
        let (grid, reference) = self.subquery_grids(subquery, window.width_ms())?;
        let Some(grid) = grid else { return Ok(FinalStage::Nothing) };
        let stage = |planner: &mut Self| planner.stage(&subquery.inner);
        let needing = |planner: &mut Self| planner.needing(Needed::AlwaysWhole, stage);
        // Windows that all look at the same time are as good as one.
        let offset_ms = match subquery.at {
            None => Some(self.offset_ms(subquery.offset.as_ref())?),
            Some(_) => None,
        };
        let (counted, below) = (self.counted, self.counted.map(|it| it.below(offset_ms)));
        let inner = Box::new(self.on_grid(grid, below, needing)?);
        Ok(FinalStage::Subquery { grid, reference, window, counted, inner })
    }

    /// When the inner expression is evaluated, if at all, and where its windows end. The instants
    /// are multiples of the step, so that they do not depend on when the query is asked.
    pub(super) fn subquery_grids(
        &self,
        subquery: &Subquery,
        range_ms: i64,
    ) -> Result<(Option<Grid>, Grid), PlanError> {
        let step_ms = match &subquery.step {
            Some(step) => self.width_ms(step)?,
            None => 0,
        };
        let step_ms = if step_ms == 0 { self.context.subquery_step_ms } else { step_ms };
        let offset_ms = self.offset_ms(subquery.offset.as_ref())?;
        let reference = match subquery.at {
            Some(at) => Grid { start_ms: self.at_ms(at), step_ms: 0, steps: self.grid.steps },
            None => self.grid,
        };
        let start_ms = reference.start_ms.saturating_sub(offset_ms);
        let reference = Grid { start_ms, ..reference };
        let after_ms = start_ms.saturating_sub(range_ms);
        let first_ms = (after_ms.div_euclid(step_ms)).saturating_add(1).saturating_mul(step_ms);
        let last_ms = reference.end_ms().div_euclid(step_ms).saturating_mul(step_ms);
        if last_ms < first_ms {
            return Ok((None, reference));
        }
        let steps =
            i128::from(last_ms).abs_diff(i128::from(first_ms)) / u128::from(step_ms.unsigned_abs());
        // Of one row.
        self.must_fit(usize::try_from(steps).unwrap_or(usize::MAX))?;
        Ok((Some(Grid::range(first_ms, last_ms, step_ms)), reference))
    }
}
