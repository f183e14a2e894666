//! Whether the rollups of a series give the result of its samples, for a source that has both.
//!
//! Only additions can differ. Prometheus adds the resets of a counter one by one, which gives the same bits for at most one
//! reset. It compensates sums, which matters when they cancel or overflow.

use model::Rollup;
use model::rollup::{CutGrid, RolledSeries};

use super::SlidingRollup;
use crate::fragment::RangeFunction;
use crate::kernel::window::Windows;

/// Checks one series after the other.
#[derive(Debug, Default)]
pub struct RollupAccuracy {
    sliding: SlidingRollup,
}

impl RollupAccuracy {
    /// Whether `function` of each window of `cuts` is the same as from samples: within about 1e-12 for sums and averages,
    /// and otherwise bit for bit.
    pub fn holds(
        &mut self,
        function: RangeFunction,
        cuts: &CutGrid,
        rolled: &RolledSeries,
    ) -> bool {
        let total = || rolled.rollups.iter().fold(Rollup::EMPTY, |total, next| total.then(next));
        match function {
            RangeFunction::Rate | RangeFunction::Increase => {
                total().resets <= 1 || self.all_windows(cuts, rolled, |window| window.resets <= 1)
            }
            RangeFunction::SumOverTime | RangeFunction::AvgOverTime => {
                let cannot_cancel =
                    |of: &Rollup| (of.min >= 0.0 || of.max <= 0.0) && of.sum.is_finite();
                let is_accurate = |of: &Rollup| cannot_cancel(of) || of.has_accurate_sum();
                cannot_cancel(&total()) || self.all_windows(cuts, rolled, is_accurate)
            }
            _ => true,
        }
    }

    fn all_windows(
        &mut self,
        cuts: &CutGrid,
        rolled: &RolledSeries,
        is_accurate: impl Fn(&Rollup) -> bool,
    ) -> bool {
        let windows =
            Windows { first_end_ms: cuts.first_ms, step_ms: cuts.step_ms, width_ms: cuts.width_ms };
        let mut holds = true;
        self.sliding.start();
        windows.visit(&rolled.ends_ms, cuts.steps, |window| {
            if holds && !window.is_empty() {
                holds = is_accurate(&self.sliding.advance(&rolled.rollups, window));
            }
        });
        holds
    }
}
