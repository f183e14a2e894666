//! Counts the samples that windows look at, for a query's statistics.

use model::TimestampMs;

use super::window::Windows;
use crate::fragment::{Fragment, Window};
use crate::grid::Grid;
use crate::observe::{StepCounts, StepMapping, weight};
use crate::row::RowRef;
use crate::source::{SeriesRollups, SeriesSamples};
use crate::tile::is_absent;

/// Counts the samples of one series after the other.
#[derive(Debug)]
pub(crate) struct WindowCounter {
    /// As far as samples are looked at; `None` where each step looks at one sample only.
    windows: Option<Windows>,
    /// When the steps are evaluated.
    grid: Grid,
    counts: StepCounts,
    /// How much all samples up to each one count; recycled.
    sums: Vec<u64>,
}

impl WindowCounter {
    /// For `window`s that end at the steps of `reference`, moved back by `offset_ms`, and are
    /// evaluated at those of `grid`.
    pub(crate) fn new(
        mapping: StepMapping,
        window: &Window,
        reference: &Grid,
        offset_ms: i64,
        grid: Grid,
    ) -> Self {
        let looks_at_all = matches!(window, Window::Range { .. } | Window::Samples { .. });
        let windows = looks_at_all.then(|| Windows::new(reference, window.width_ms(), offset_ms));
        Self { windows, grid, counts: StepCounts::new(mapping), sums: vec![] }
    }

    /// For what a fragment selects, if that is to be counted.
    pub(crate) fn of_fragment(fragment: &Fragment) -> Option<Self> {
        let offset_ms = fragment.selector.offset_ms;
        let (window, reference) = (&fragment.window, fragment.reference());
        let mut counter =
            Self::new(fragment.counted?, window, &reference, offset_ms, fragment.grid);
        if let Some(windows) = &mut counter.windows {
            let edges = fragment.selector.edges;
            let after_ms = edges.after_ms();
            windows.first_end_ms = windows.first_end_ms.saturating_add(after_ms);
            windows.width_ms =
                windows.width_ms.saturating_add(edges.before_ms()).saturating_add(after_ms);
        }
        Some(counter)
    }

    /// Counts a series, from whose samples `row` was made.
    pub(crate) fn add(&mut self, samples: &SeriesSamples<'_>, row: RowRef<'_>) {
        let Some(windows) = self.windows else { return self.add_row(row) };
        let values = samples.values.iter();
        let weights = values.map(|value| u64::from(!model::sample::is_stale(*value)));
        self.add_windows(&windows, samples.timestamps_ms, weights);
        let histograms = samples.histograms;
        let weights = histograms.values.iter().map(|it| if it.is_stale() { 0 } else { weight(it) });
        self.add_windows(&windows, histograms.timestamps_ms, weights);
        let SeriesRollups { ends_ms, rollups } = samples.rollups;
        // A rollup of the archive is read like one sample.
        let weight_max = if samples.is_summarized { u64::MAX } else { 1 };
        self.add_windows(&windows, ends_ms, rollups.iter().map(|it| it.count.min(weight_max)));
        let SeriesRollups { ends_ms, rollups } = samples.detailed_rollups;
        self.add_windows(
            &windows,
            ends_ms,
            rollups.iter().map(|it| u64::from(it.rollup.count > 0)),
        );
        let SeriesRollups { ends_ms, rollups } = samples.histogram_rollups;
        let weights = rollups.iter().map(|it| if it.count > 0 { weight(&it.last) } else { 0 });
        self.add_windows(&windows, ends_ms, weights);
    }

    fn add_row(&mut self, row: RowRef<'_>) {
        let present = |(_, cell): &(usize, &f64)| !is_absent(**cell);
        for (step, _) in row.cells.iter().enumerate().filter(present) {
            self.counts.add(step, self.grid.at(step), 1, 1);
        }
        for at in row.histograms {
            let (step, weight) = (at.step as usize, weight(&at.value));
            self.counts.add(step, self.grid.at(step), weight, weight);
        }
    }

    fn add_windows(
        &mut self,
        windows: &Windows,
        timestamps_ms: &[TimestampMs],
        weights: impl Iterator<Item = u64>,
    ) {
        if timestamps_ms.is_empty() {
            return;
        }
        self.sums.clear();
        self.sums.push(0);
        let mut sum = 0;
        self.sums.extend(weights.map(|weight| {
            sum += weight;
            sum
        }));
        let (mut steps, mut seen) = (0.., 0);
        windows.visit(timestamps_ms, self.grid.steps, |span| {
            let step = steps.next().unwrap_or_default();
            let up_to = |place: usize| self.sums[span.past] - self.sums[place.min(span.past)];
            let (looked_at, read) = (up_to(span.first), up_to(span.first.max(seen)));
            self.counts.add(step, self.grid.at(step), looked_at, read);
            seen = seen.max(span.past);
        });
    }

    /// What was counted.
    pub(crate) fn finish(self) -> StepCounts {
        self.counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::RangeFunction;
    use crate::row::Row;

    /// Samples every 10 s; the last one is a stale marker.
    fn counted(window: &Window, grid: Grid) -> (Vec<u64>, Vec<u64>) {
        let timestamps_ms: Vec<i64> = (0..=10).map(|i| i * 10_000).collect();
        let mut values = vec![1.0; 11];
        values[10] = model::sample::stale_nan();
        let samples = SeriesSamples {
            timestamps_ms: &timestamps_ms,
            values: &values,
            ..SeriesSamples::default()
        };
        let mapping = StepMapping::of_query(grid);
        let mut counter = WindowCounter::new(mapping, window, &grid, 0, grid);
        let mut row = Row::absent(grid.steps);
        row.cells[0] = 1.0;
        counter.add(&samples, row.as_ref());
        let counts = counter.finish();
        (counts.looked_at, counts.read)
    }

    #[test]
    fn each_window_counts_and_each_sample_is_read_once() {
        let grid = Grid { start_ms: 60_000, step_ms: 20_000, steps: 3 };
        let window = Window::range(RangeFunction::Rate, 40_000);
        assert_eq!(counted(&window, grid), (vec![4, 4, 3], vec![4, 2, 1]));
        let window = Window::range(RangeFunction::Rate, 10_000);
        assert_eq!(counted(&window, grid), (vec![1, 1, 0], vec![1, 1, 0]));
    }

    #[test]
    fn an_instant_looks_at_one_sample() {
        let grid = Grid { start_ms: 60_000, step_ms: 20_000, steps: 3 };
        let window = Window::Instant { lookback_ms: 300_000 };
        assert_eq!(counted(&window, grid), (vec![1, 0, 0], vec![1, 0, 0]));
    }
}
