//! Which samples in a fragment's time range do not affect its result, so that a source can skip them.

use model::rollup::CutGrid;
use model::{TimeRange, TimestampMs};

use super::{Edges, Fragment, HistogramReading, RangeFunction, SampleTime, Window};
use crate::grid::Grid;
use crate::roster::series_index;

/// The windows of a fragment that needs only some samples. Any superset of these gives the same result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeededWindows {
    /// The ends of the windows, with a positive step.
    ends: CutGrid,
    width_ms: i64,
    /// How many samples at the end of each window are needed.
    newest: usize,
}

impl Fragment {
    /// Whether the result may depend on start timestamps.
    #[must_use]
    pub fn needs_starts(&self) -> bool {
        match self.window {
            Window::Instant { .. } | Window::Rollups { .. } => false,
            Window::Time { of, .. } => of == SampleTime::Start,
            Window::Range { .. } => self.selector.uses_starts,
            Window::Samples { .. } | Window::Stored { .. } => true,
        }
    }

    /// `None` if every sample in [`Fragment::needs`] may be needed.
    #[must_use]
    pub fn needed_windows(&self) -> Option<NeededWindows> {
        let (selector, width_ms) = (&self.selector, self.window.width_ms());
        let looks_between_windows =
            selector.edges != Edges::Extrapolated || selector.reading == HistogramReading::Stats;
        if looks_between_windows || self.reference().is_instant() {
            return None;
        }
        let newest = match self.window {
            Window::Instant { .. } | Window::Time { .. } => 1,
            // Statistics count all samples of a window.
            Window::Range { .. } if self.counted.is_some() => usize::MAX,
            Window::Range { function: RangeFunction::LastOverTime, .. } => 1,
            Window::Range { function: RangeFunction::Irate | RangeFunction::Idelta, .. } => 2,
            Window::Range { .. } => usize::MAX,
            Window::Samples { .. } | Window::Stored { .. } | Window::Rollups { .. } => return None,
        };
        let Grid { start_ms, step_ms, steps } = self.reference();
        let first_ms = start_ms.saturating_sub(selector.offset_ms);
        let ends = CutGrid { first_ms, step_ms, steps, width_ms: 0 };
        (newest < usize::MAX || step_ms > width_ms).then_some(NeededWindows {
            ends,
            width_ms,
            newest,
        })
    }
}

impl NeededWindows {
    /// Whether any window overlaps `range`.
    #[must_use]
    pub fn overlaps(&self, range: TimeRange) -> bool {
        let end_ms = self.ends.next(range.start_ms);
        end_ms.is_some_and(|end_ms| end_ms.saturating_sub(self.width_ms) < range.end_ms)
    }

    /// About which share of the samples is needed, if they are `interval_ms` apart. May exceed 1.
    #[must_use]
    pub fn share(&self, interval_ms: f64) -> f64 {
        (self.newest as f64 * interval_ms).min(self.width_ms as f64) / self.ends.step_ms as f64
    }

    /// Appends the positions of the needed ones among some ascending samples of a series, none of which is a stale marker.
    pub fn put_positions(&self, timestamps_ms: &[TimestampMs], out: &mut Vec<u32>) {
        let Some(mut end_ms) = timestamps_ms.first().and_then(|t| self.ends.next(*t)) else {
            return;
        };
        let (mut at, mut stride) = (0, 1);
        while let rest @ [next_ms, ..] = &timestamps_ms[at..] {
            if *next_ms > end_ms {
                let Some(later_ms) = self.ends.next(*next_ms) else { return };
                end_ms = later_ms.max(*next_ms);
            }
            // Most steps have as many samples as the previous one.
            let is_inside = |i: usize| rest.get(i).is_some_and(|t| *t <= end_ms);
            if !is_inside(stride - 1) || is_inside(stride) {
                stride = rest.partition_point(|t| *t <= end_ms).max(1);
            }
            let start_ms = end_ms.saturating_sub(self.width_ms);
            let newest = rest[..stride].iter().rev().take(self.newest);
            let needed = newest.take_while(|t| **t > start_ms).count();
            at += stride;
            out.extend(series_index(at - needed)..series_index(at));
            end_ms = end_ms.saturating_add(self.ends.step_ms);
            // The same for a run of steps that each need one sample, without the searches.
            while self.newest == 1
                && let Some(&[last_ms, next_ms]) = timestamps_ms.get(at + stride - 1..=at + stride)
                && last_ms <= end_ms
                && next_ms > end_ms
                && last_ms > end_ms.saturating_sub(self.width_ms)
            {
                at += stride;
                out.push(series_index(at - 1));
                end_ms = end_ms.saturating_add(self.ends.step_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;
    use crate::testing::fragment;

    #[test]
    fn only_samples_that_a_step_uses_are_needed() {
        let timestamps_ms = [70, 80, 90, 100, 110, 160, 190, 195, 410, 470];
        for (window, expected) in [
            (Window::Instant { lookback_ms: 300 }, Some(vec![3, 7, 9])),
            (Window::range(RangeFunction::Irate, 50), Some(vec![2, 3, 6, 7, 9])),
            (Window::range(RangeFunction::Rate, 30), Some(vec![1, 2, 3, 6, 7])),
            (Window::range(RangeFunction::Rate, 100), None),
        ] {
            let fragment = fragment(Grid::range(100, 500, 100), window, vec![]);
            let positions = fragment.needed_windows().map(|windows| {
                let mut positions = vec![];
                windows.put_positions(&timestamps_ms, &mut positions);
                positions
            });
            assert_eq!(positions, expected, "{fragment}");
        }
    }

    proptest! {
        #[test]
        fn a_selector_needs_the_newest_sample_of_each_window(
            missed in prop::collection::btree_set(0..60_i64, 0..20),
            jitter_ms in prop::collection::vec(0..4_i64, 60),
            lookback_ms in 1..300_i64,
        ) {
            let scrapes = (0..).zip(jitter_ms).filter(|(i, _)| !missed.contains(i));
            let timestamps_ms: Vec<i64> = scrapes.map(|(i, late_ms)| 23 + 25 * i + late_ms).collect();
            let (grid, window) = (Grid::range(100, 1_600, 100), Window::Instant { lookback_ms });
            let mut positions = vec![];
            let windows = fragment(grid, window, vec![]).needed_windows().unwrap();
            windows.put_positions(&timestamps_ms, &mut positions);
            let newest = |end_ms: i64| {
                timestamps_ms.iter().rposition(|t| (end_ms - lookback_ms + 1..=end_ms).contains(t))
            };
            let mut expected: Vec<u32> =
                (1..=16).filter_map(|step| newest(step * 100)).map(series_index).collect();
            expected.dedup();
            prop_assert_eq!(positions, expected);
        }
    }
}
