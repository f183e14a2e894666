//! The row: what one series (or group) is at every step of a grid; what nodes pass to each other.

use std::ops::Range;
use std::sync::Arc;

use model::Histogram;
use model::rollup::HistogramRollup;

use crate::roster::series_index;
use crate::tile::{ABSENT, count_present, is_absent};

/// One series over the steps of a grid.
///
/// Invariant: a step has a number, or a histogram, or nothing. Where it has a histogram its cell is
/// [`ABSENT`], so that code for numbers passes over it; almost every row has no histogram at all and
/// is one slice of floats.
#[derive(Debug, Clone, Default)]
pub struct Row {
    /// One cell a step.
    pub cells: Vec<f64>,
    /// Native histograms by ascending step, at most one a step.
    pub histograms: Vec<StepHistogram>,
}

/// The native histogram of one step.
#[derive(Debug, Clone)]
pub struct StepHistogram {
    /// The step.
    pub step: u32,
    /// Its value; shared, because most operators pass it on as it is.
    pub value: Arc<Histogram>,
}

/// A borrowed row, which may be trimmed: it has no value before or after its cells.
#[derive(Debug, Clone, Copy, Default)]
pub struct RowRef<'a> {
    /// The step of the first cell.
    pub first: usize,
    /// One cell for each step from `first`.
    pub cells: &'a [f64],
    /// As [`Row::histograms`].
    pub histograms: &'a [StepHistogram],
}

/// A row that lies in somebody's store, to be written.
#[derive(Debug)]
pub struct RowMut<'a> {
    /// One cell a step.
    pub cells: &'a mut [f64],
    /// As [`Row::histograms`].
    pub histograms: &'a mut Vec<StepHistogram>,
}

/// The value of a row at one step.
#[derive(Debug, Clone, Copy)]
pub enum Cell<'a> {
    /// None.
    Absent,
    /// A number.
    Number(f64),
    /// A native histogram.
    Histogram(&'a Arc<Histogram>),
}

/// A value of its own, at one step.
#[derive(Debug, Clone)]
pub enum Value {
    /// A number.
    Number(f64),
    /// A native histogram.
    Histogram(Arc<Histogram>),
}

impl Row {
    /// A row without a value.
    #[must_use]
    pub fn absent(steps: usize) -> Self {
        Self { cells: vec![ABSENT; steps], histograms: vec![] }
    }

    /// Makes it a row of `steps` steps without a value; keeps its buffers.
    pub fn reset(&mut self, steps: usize) {
        self.cells.clear();
        self.cells.resize(steps, ABSENT);
        self.histograms.clear();
    }

    /// Expands `other` to a row of `steps` steps, in the buffers of this one.
    pub fn copy_from(&mut self, other: RowRef<'_>, steps: usize) {
        self.cells.clear();
        other.expand(0..steps, ABSENT, &mut self.cells);
        self.histograms.clear();
        self.histograms.extend_from_slice(other.histograms);
    }

    /// Lends it.
    #[must_use]
    pub fn as_ref(&self) -> RowRef<'_> {
        RowRef { first: 0, cells: &self.cells, histograms: &self.histograms }
    }

    /// Lends it to be written.
    pub fn as_mut(&mut self) -> RowMut<'_> {
        RowMut { cells: &mut self.cells, histograms: &mut self.histograms }
    }

    /// The number of steps.
    #[must_use]
    pub fn steps(&self) -> usize {
        self.cells.len()
    }

    /// Whether there is a value at any step.
    #[must_use]
    pub fn has_value(&self) -> bool {
        self.as_ref().has_value()
    }

    /// The value at `step`, as [`RowRef::at`] finds it.
    #[must_use]
    pub fn at(&self, step: usize) -> Cell<'_> {
        self.as_ref().at(step)
    }

    /// Gives `step`, which comes after all that have a histogram, a histogram.
    pub fn push_histogram(&mut self, step: usize, value: Arc<Histogram>) {
        self.as_mut().push_histogram(step, value);
    }
}

impl<'a> RowRef<'a> {
    /// A row without histograms, whose `cells` begin at step `first`.
    #[must_use]
    pub const fn of_numbers(first: usize, cells: &'a [f64]) -> Self {
        Self { first, cells, histograms: &[] }
    }

    /// The steps that have cells.
    #[must_use]
    pub const fn steps(self) -> Range<usize> {
        self.first..self.first + self.cells.len()
    }

    /// The same row from its first value to its last one.
    #[must_use]
    #[inline]
    pub fn trimmed(self) -> Self {
        let ends = self.histograms.first().zip(self.histograms.last());
        let histograms = ends.map(|(first, last)| first.step as usize..last.step as usize + 1);
        self.trimmed_around(histograms.unwrap_or_default())
    }

    /// The cells from the first number to the last one, extended to those of the steps `kept`.
    #[inline]
    pub(crate) fn trimmed_around(self, kept: Range<usize>) -> Self {
        let live = live_steps(self.cells);
        self.within(spanning(self.first + live.start..self.first + live.end, kept))
    }

    /// The same row with only the cells at `steps`. Histograms are not filtered.
    #[inline]
    pub(crate) fn within(self, steps: Range<usize>) -> Self {
        let position = |step: usize| step.saturating_sub(self.first).min(self.cells.len());
        let start = position(steps.start);
        let cells = &self.cells[start..position(steps.end).max(start)];
        Self { first: self.first + start, cells, ..self }
    }

    /// Appends a cell for each of `steps` to `out`; `empty` where the row has none.
    #[inline]
    pub fn expand(self, steps: Range<usize>, empty: f64, out: &mut Vec<f64>) {
        let start = out.len();
        let known = self.within(steps.clone());
        if !known.cells.is_empty() {
            out.resize(start + known.first - steps.start, empty);
            out.extend_from_slice(known.cells);
        }
        out.resize(start + steps.len(), empty);
    }

    /// The cell at any step.
    #[must_use]
    #[inline]
    pub fn cell(self, step: usize) -> f64 {
        self.cells.get(step.wrapping_sub(self.first)).copied().unwrap_or(ABSENT)
    }

    /// The steps that have a number, with that number.
    pub fn present(self) -> impl Iterator<Item = (usize, f64)> + 'a {
        self.steps().zip(self.cells.iter().copied()).filter(|(_, cell)| !is_absent(*cell))
    }

    /// The steps that have a number, and then those that have a histogram.
    pub(crate) fn value_steps(self) -> impl Iterator<Item = usize> + 'a {
        let histograms = self.histograms.iter().map(|at| at.step as usize);
        self.present().map(|(step, _)| step).chain(histograms)
    }

    /// The number of values.
    pub(crate) fn samples(self) -> usize {
        count_present(self.cells) + self.histograms.len()
    }

    /// Whether there is a value at any step.
    #[must_use]
    pub fn has_value(self) -> bool {
        !self.histograms.is_empty() || !live_steps(self.cells).is_empty()
    }

    /// Whether there is a value at `step`.
    pub(crate) fn has_value_at(self, step: usize) -> bool {
        !matches!(self.at(step), Cell::Absent)
    }

    /// The value at `step`; looks histograms up by bisection, so loops over all steps should walk
    /// along [`Row::histograms`] instead.
    #[must_use]
    pub fn at(self, step: usize) -> Cell<'a> {
        let cell = self.cell(step);
        if !is_absent(cell) {
            return Cell::Number(cell);
        }
        match self.histograms.binary_search_by_key(&series_index(step), |at| at.step) {
            Ok(place) => Cell::Histogram(&self.histograms[place].value),
            Err(_) => Cell::Absent,
        }
    }
}

impl RowMut<'_> {
    /// Whether there is a value at any step.
    #[must_use]
    pub fn has_value(&self) -> bool {
        self.as_ref().has_value()
    }

    /// Lends it for reading.
    #[must_use]
    pub fn as_ref(&self) -> RowRef<'_> {
        RowRef { first: 0, cells: self.cells, histograms: self.histograms }
    }

    /// Lends it on.
    pub fn reborrow(&mut self) -> RowMut<'_> {
        RowMut { cells: self.cells, histograms: self.histograms }
    }

    /// Gives `step`, which comes after all that have a histogram, a value or none.
    pub fn set(&mut self, step: usize, value: Option<Value>) {
        match value {
            None => self.cells[step] = ABSENT,
            Some(Value::Number(number)) => self.cells[step] = number,
            Some(Value::Histogram(histogram)) => {
                self.cells[step] = ABSENT;
                self.push_histogram(step, histogram);
            }
        }
    }

    /// As [`Row::push_histogram`].
    pub fn push_histogram(&mut self, step: usize, value: Arc<Histogram>) {
        debug_assert!(is_absent(self.cells[step]), "a step has a number or a histogram");
        debug_assert!(self.histograms.last().is_none_or(|last| (last.step as usize) < step));
        self.histograms.push(StepHistogram { step: series_index(step), value });
    }
}

impl StepHistogram {
    /// About how much memory it holds, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + histogram_bytes(&self.value)
    }
}

/// The steps from the first number to the last one; `0..0` if there is none. Steps between them may be absent.
///
/// Under churn, most cells of a long row are absent, and kernels skip them. The range is not stored with a [`Row`], because
/// every operator would have to maintain it, and absent cells are skipped here many times faster than they are computed.
#[must_use]
#[inline]
pub fn live_steps(cells: &[f64]) -> Range<usize> {
    const CHUNK: usize = 16;
    let is_present = |cell: &f64| !is_absent(*cell);
    if cells.first().is_some_and(is_present) && cells.last().is_some_and(is_present) {
        return 0..cells.len();
    }
    let is_empty = |chunk: &&[f64; CHUNK]| {
        chunk.iter().fold(0, |any, cell| any | (cell.to_bits() ^ ABSENT.to_bits())) == 0
    };
    let before = cells.as_chunks::<CHUNK>().0.iter().take_while(is_empty).count() * CHUNK;
    let Some(first) = cells[before..].iter().position(is_present) else { return 0..0 };
    let after = cells.as_rchunks::<CHUNK>().1.iter().rev().take_while(is_empty).count() * CHUNK;
    let last = cells[..cells.len() - after].iter().rposition(is_present);
    before + first..last.map_or(0, |last| last + 1)
}

/// Makes all cells absent but those of `steps`, and returns these.
#[inline]
pub(crate) fn clear_outside(cells: &mut [f64], steps: Range<usize>) -> &mut [f64] {
    cells[..steps.start].fill(ABSENT);
    cells[steps.end..].fill(ABSENT);
    &mut cells[steps]
}

/// The smallest range that includes the steps of both ranges.
#[inline]
pub(crate) fn spanning(a: Range<usize>, b: Range<usize>) -> Range<usize> {
    if b.is_empty() {
        a
    } else if a.is_empty() {
        b
    } else {
        a.start.min(b.start)..a.end.max(b.end)
    }
}

/// About how much memory a histogram holds, in bytes.
#[must_use]
pub fn histogram_bytes(histogram: &Histogram) -> usize {
    let side = |side: &model::histogram::Side| {
        size_of_val(side.spans.as_slice()) + size_of_val(side.counts.as_slice())
    };
    size_of::<Histogram>() + side(&histogram.positive) + side(&histogram.negative)
}

/// The same of a rollup. What one sample comes to shares that.
#[must_use]
pub fn histogram_rollup_bytes(rollup: &HistogramRollup) -> usize {
    let HistogramRollup { count, first, last, sum, corrections, .. } = rollup;
    let others = [Some(last), sum.as_ref(), corrections.as_ref()].into_iter().flatten();
    let others = others.filter(|_| *count > 1).map(|it| histogram_bytes(it));
    size_of::<HistogramRollup>() + histogram_bytes(first) + others.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_has_a_number_or_a_histogram_or_nothing() {
        let mut row = Row::absent(3);
        assert!(!row.has_value());
        row.cells[2] = f64::NAN;
        row.push_histogram(1, Arc::default());
        assert!(matches!(row.at(0), Cell::Absent));
        assert!(matches!(row.at(1), Cell::Histogram(_)));
        assert!(matches!(row.at(2), Cell::Number(number) if number.is_nan()));
        assert!(row.has_value());
        row.reset(2);
        assert!(!row.has_value() && row.steps() == 2);
    }

    #[test]
    fn live_steps_reach_from_the_first_number_to_the_last() {
        for steps in [0, 1, 15, 16, 17, 50] {
            assert_eq!(live_steps(&vec![ABSENT; steps]), 0..0);
            for (first, last) in (0..steps).flat_map(|i| (i..steps).map(move |j| (i, j))) {
                let mut cells = vec![ABSENT; steps];
                (cells[first], cells[last]) = (f64::NAN, 0.0);
                assert_eq!(live_steps(&cells), first..last + 1);
            }
        }
    }
}
