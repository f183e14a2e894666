//! Rows whose windows hold very many samples: computed a few steps at a time, so that a query can be
//! stopped in between.

use std::ops::Range;

use model::TimestampMs;

use super::WindowKernel;
use crate::fragment::{RangeFunction, ScalarOperand};
use crate::grid::Grid;
use crate::kernel::annotation::WindowAnnotations;
use crate::kernel::window::Windows;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{RowMut, StepHistogram};
use crate::source::SeriesSamples;

/// Samples that are looked at without a question whether the query goes on: some ten milliseconds'
/// worth.
const LOOKS_MAX: usize = 1 << 21;

/// How many numbers a histogram is worth.
const HISTOGRAM_LOOKS: usize = 64;

/// The same for a rollup that stands for samples.
const ROLLUP_LOOKS: usize = 32;

impl WindowKernel {
    /// Computes the row of one series, which has no histograms yet; whether it has a value now.
    ///
    /// # Errors
    /// When an argument of the function is refused, the query was cancelled, or its deadline passed.
    pub fn run_series(
        &mut self,
        samples: SeriesSamples<'_>,
        row: RowMut<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        let (all, steps) = (looks_at_all(&samples), row.cells.len());
        // Nearly always.
        if all.saturating_mul(steps) <= LOOKS_MAX {
            return self.run_whole(samples, row);
        }
        let share = self.share(&samples);
        // Short windows over a long range: there is no need to count resets.
        if all as f64 * share * steps as f64 <= LOOKS_MAX as f64 {
            return self.run_whole(samples, row);
        }
        let looks = self.looks_per_step(&samples) as f64 * share;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "not negative, and at most LOOKS_MAX"
        )]
        let steps_at_once = (LOOKS_MAX as f64 / looks.max(1.0)).max(1.0) as usize;
        if steps <= steps_at_once {
            return self.run_whole(samples, row);
        }
        self.run_pieces(samples, row, steps_at_once, rt)
    }

    fn run_pieces(
        &mut self,
        samples: SeriesSamples<'_>,
        row: RowMut<'_>,
        steps_at_once: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        let (mut annotations, mut has_value) = (WindowAnnotations::default(), false);
        for start in (0..row.cells.len()).step_by(steps_at_once) {
            rt.check()?;
            let steps = start..row.cells.len().min(start + steps_at_once);
            let (mut piece, mut histograms) = (self.part(steps.clone()), vec![]);
            let cells = &mut row.cells[steps];
            has_value |= piece.run_whole(samples, RowMut { cells, histograms: &mut histograms })?;
            let later = series_index(start);
            let moved = |at: StepHistogram| StepHistogram { step: at.step + later, ..at };
            row.histograms.extend(histograms.into_iter().map(moved));
            annotations.add_all(&piece.annotations);
        }
        self.annotations = annotations;
        Ok(has_value)
    }

    /// The same kernel for some of the steps.
    fn part(&self, steps: Range<usize>) -> Self {
        let part = |grid: &Grid| Grid {
            start_ms: grid.at(steps.start),
            step_ms: grid.step_ms,
            steps: steps.len(),
        };
        let later_ms = self.windows.step_ms.saturating_mul(i64::from(series_index(steps.start)));
        let first_end_ms = self.windows.first_end_ms.saturating_add(later_ms);
        Self {
            windows: Windows { first_end_ms, ..self.windows },
            function: self.function,
            args: self.args.iter().map(|arg: &ScalarOperand| arg.part(steps.clone())).collect(),
            time: self.time,
            evaluated: part(&self.evaluated),
            edges: self.edges,
            uses_starts: self.uses_starts,
            widens: self.widens,
            live: super::LiveSamples::default(),
            scratch: super::Scratch::default(),
            annotations: WindowAnnotations::default(),
        }
    }

    /// About how many samples are looked at for each step.
    fn looks_per_step(&self, samples: &SeriesSamples<'_>) -> usize {
        use RangeFunction as F;
        match self.function {
            None => 1,
            // What is known of the whole series answers these for each window.
            Some(
                F::Delta
                | F::Irate
                | F::Idelta
                | F::Changes
                | F::Resets
                | F::CountOverTime
                | F::PresentOverTime
                | F::FirstOverTime
                | F::LastOverTime
                | F::TsOfFirstOverTime
                | F::TsOfLastOverTime,
            ) if self.is_plain(samples) => 1,
            // The resets inside are looked at one by one.
            Some(F::Rate | F::Increase) if self.is_plain(samples) => {
                samples.values.windows(2).filter(|pair| pair[1] < pair[0]).count()
            }
            Some(_) => looks_at_all(samples),
        }
    }

    /// Which part of the samples one window holds, if they are spread evenly.
    fn share(&self, samples: &SeriesSamples<'_>) -> f64 {
        let length_ms = |t: &[TimestampMs]| match t {
            [first, .., last] => last.saturating_sub(*first),
            _ => 0,
        };
        let histograms_ms = length_ms(samples.histograms.timestamps_ms);
        let rollups_ms = length_ms(samples.detailed_rollups.ends_ms);
        let length_ms = length_ms(samples.timestamps_ms).max(histograms_ms).max(rollups_ms).max(1);
        (self.windows.width_ms as f64 / length_ms as f64).min(1.0)
    }
}

fn looks_at_all(samples: &SeriesSamples<'_>) -> usize {
    samples.values.len()
        + HISTOGRAM_LOOKS * samples.histograms.values.len()
        + ROLLUP_LOOKS * samples.detailed_rollups.rollups.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::Window;
    use crate::row::Row;
    use crate::testing::Ledger;

    #[test]
    fn pieces_are_the_whole() {
        let grid = Grid { start_ms: 20_000, step_ms: 1_000, steps: 10 };
        let (t, v): (Vec<i64>, Vec<f64>) =
            (0..40).map(|i| (i * 1_000, (i * i % 11) as f64)).unzip();
        let samples = SeriesSamples { timestamps_ms: &t, values: &v, ..SeriesSamples::default() };
        let phi = ScalarOperand::PerStep((0..10).map(|i| f64::from(i) / 8.0).collect());
        let ledger = Ledger::default();
        for (function, args) in [
            (RangeFunction::Rate, vec![]),
            (RangeFunction::SumOverTime, vec![]),
            (RangeFunction::QuantileOverTime, vec![phi.clone()]),
            (RangeFunction::PredictLinear, vec![phi]),
        ] {
            let mut window = Window::range(function, 10_000);
            if let Window::Range { args: of_window, .. } = &mut window {
                *of_window = args;
            }
            let mut kernel = WindowKernel::new(&window, &grid, 500);
            let (mut whole, mut pieces) = (Row::absent(10), Row::absent(10));
            kernel.run_series(samples, whole.as_mut(), &ledger).unwrap();
            let annotations = kernel.annotations.clone();
            kernel.run_pieces(samples, pieces.as_mut(), 3, &ledger).unwrap();
            let bits = |row: &Row| row.cells.iter().map(|cell| cell.to_bits()).collect::<Vec<_>>();
            assert_eq!(bits(&whole), bits(&pieces), "{function:?}");
            assert_eq!(kernel.annotations, annotations, "{function:?}");
        }
    }

    #[test]
    fn a_row_of_long_windows_can_be_stopped() {
        let (t, v): (Vec<i64>, Vec<f64>) = (0..4_096).map(|i| (i * 1_000, i as f64)).unzip();
        let samples = SeriesSamples { timestamps_ms: &t, values: &v, ..SeriesSamples::default() };
        let grid = Grid { start_ms: 4_096_000, step_ms: 1, steps: 4_096 };
        let window = Window::range(RangeFunction::SumOverTime, 4_096_000);
        let stopped = Ledger { is_stopped: true, ..Ledger::default() };
        let mut row = Row::absent(grid.steps);
        let mut kernel = WindowKernel::new(&window, &grid, 0);
        assert!(kernel.run_series(samples, row.as_mut(), &stopped).is_err());
        let window = Window::range(RangeFunction::CountOverTime, 4_096_000);
        let mut kernel = WindowKernel::new(&window, &grid, 0);
        assert!(kernel.run_series(samples, row.as_mut(), &stopped).is_ok());
    }
}
