//! Which fragments can be computed from rollups instead of samples, so that the archive's tiers answer them.

use model::rollup::CutGrid;

use super::{Edges, Fragment, RangeFunction, SampleTime, Selector, Window};
use crate::grid::Grid;

/// What rollups have to be like for a fragment to have the same values as from samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RollupNeeds {
    /// What no rollup may lie across, in the time of the samples. Where only the newest sample of a window matters, that
    /// is the window's end, and a rollup may begin before the window.
    pub cuts: CutGrid,
    /// Whether the function also has to know how values are spread ([`model::rollup::Distribution`]). Not all series have that,
    /// and it is for samples that are gone.
    pub distributions: bool,
}

impl Fragment {
    /// What the fragment needs of rollups; `None` if its values do not follow from any.
    #[must_use]
    pub fn rolls_up(&self) -> Option<RollupNeeds> {
        let Selector { offset_ms, edges, uses_starts, .. } = self.selector;
        if edges != Edges::Extrapolated {
            return None;
        }
        let (width_ms, distributions) = match self.window {
            Window::Instant { .. } | Window::Time { of: SampleTime::Taken, .. } => (0, false),
            Window::Range { function, range_ms, .. } => match function {
                _ if function.rolls_up(uses_starts) => (range_ms, false),
                _ if function.needs_distributions() => (range_ms, true),
                _ => return None,
            },
            _ => return None,
        };
        let Grid { start_ms, step_ms, steps } = self.reference();
        let first_ms = start_ms.saturating_sub(offset_ms);
        Some(RollupNeeds { cuts: CutGrid { first_ms, step_ms, steps, width_ms }, distributions })
    }
}

impl RangeFunction {
    /// Whether the function of a window follows from a [`model::Rollup`] of its samples.
    const fn rolls_up(self, uses_starts: bool) -> bool {
        match self {
            // Rollups do not know since when samples have been counted.
            Self::Rate | Self::Increase | Self::Resets => !uses_starts,
            Self::Delta
            | Self::Changes
            | Self::SumOverTime
            | Self::AvgOverTime
            | Self::CountOverTime
            | Self::MinOverTime
            | Self::MaxOverTime
            | Self::LastOverTime
            | Self::FirstOverTime
            | Self::PresentOverTime
            | Self::TsOfFirstOverTime
            | Self::TsOfLastOverTime => true,
            Self::Irate
            | Self::Idelta
            | Self::StddevOverTime
            | Self::StdvarOverTime
            | Self::QuantileOverTime
            | Self::MadOverTime
            | Self::TsOfMinOverTime
            | Self::TsOfMaxOverTime
            | Self::Deriv
            | Self::PredictLinear
            | Self::DoubleExponentialSmoothing => false,
        }
    }

    /// Whether the function is estimated from the counts, averages and extremes of rollups whose samples have expired.
    #[must_use]
    pub const fn weighs_rollups(self) -> bool {
        self.needs_distributions()
            || matches!(
                self,
                Self::MadOverTime
                    | Self::Deriv
                    | Self::PredictLinear
                    | Self::TsOfMinOverTime
                    | Self::TsOfMaxOverTime
            )
    }

    /// Whether the function of a window follows from how its values are spread.
    const fn needs_distributions(self) -> bool {
        matches!(self, Self::StddevOverTime | Self::StdvarOverTime | Self::QuantileOverTime)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::HistogramReading;
    use crate::testing::fragment;

    #[test]
    fn windows_of_samples_that_rollups_know_roll_up() {
        let range = |function| Window::range(function, 300);
        let (plain, lookback_ms) = (Selector::new(vec![]), 300);
        let anchored = Selector { edges: Edges::Anchored { lookback_ms }, ..plain.clone() };
        let since_start = Selector { uses_starts: true, ..plain.clone() };
        let of_histograms = Selector { reading: HistogramReading::Stats, ..plain.clone() };
        for (window, selector, width_ms) in [
            (Window::Instant { lookback_ms }, &plain, Some(0)),
            (Window::Time { of: SampleTime::Taken, lookback_ms }, &plain, Some(0)),
            (Window::Time { of: SampleTime::Start, lookback_ms }, &plain, None),
            (Window::Samples { range_ms: 300 }, &plain, None),
            (range(RangeFunction::Rate), &plain, Some(300)),
            (range(RangeFunction::Rate), &anchored, None),
            (range(RangeFunction::Rate), &since_start, None),
            (range(RangeFunction::Rate), &of_histograms, Some(300)),
            (range(RangeFunction::Delta), &since_start, Some(300)),
            (range(RangeFunction::Irate), &plain, None),
            (range(RangeFunction::QuantileOverTime), &plain, Some(300)),
            (range(RangeFunction::QuantileOverTime), &anchored, None),
            (range(RangeFunction::MadOverTime), &plain, None),
        ] {
            let grid = Grid { start_ms: 1_000, step_ms: 60, steps: 3 };
            let mut fragment = fragment(grid, window, vec![]);
            fragment.selector = Selector { offset_ms: 100, ..selector.clone() };
            let cuts = |width_ms| CutGrid { first_ms: 900, step_ms: 60, steps: 3, width_ms };
            let needs = fragment.rolls_up();
            let distributions = matches!(
                fragment.window,
                Window::Range { function: RangeFunction::QuantileOverTime, .. }
            );
            let expected = width_ms.map(|ms| RollupNeeds { cuts: cuts(ms), distributions });
            assert_eq!(needs, expected, "{fragment}");
        }
    }
}
