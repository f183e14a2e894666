//! Which samples each step looks at: the window `(t − width, t]`, moved back by the offset.

use std::ops::Range;

use model::TimestampMs;

use crate::grid::Grid;
use crate::row::clear_outside;
use crate::tile::{ABSENT, is_absent};

/// The windows of a grid.
#[derive(Debug, Clone, Copy)]
pub struct Windows {
    /// The end of the first window, included.
    pub first_end_ms: TimestampMs,
    /// From one window's end to the next one's.
    pub step_ms: i64,
    /// The start is the end less this, excluded.
    pub width_ms: i64,
}

/// The samples `first..past` of a series are inside a window.
#[derive(Debug, Clone, Copy)]
pub struct WindowSamples {
    /// The first sample inside.
    pub first: usize,
    /// One past the last sample inside; `first` when there is none.
    pub past: usize,
    /// The end of the window.
    pub end_ms: TimestampMs,
}

/// The first sample after a limit that only grows.
///
/// Samples and steps are mostly regular, so each step passes `stride` samples, or one more if it is no multiple of the
/// scrape interval. That guess costs two comparisons, however many samples are passed over.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Cursor {
    /// The position of the sample; the number of samples when there is none.
    pub(super) at: usize,
    pub(super) stride: usize,
}

impl Windows {
    /// The windows of `width_ms` at the steps of `grid`.
    #[must_use]
    pub const fn new(grid: &Grid, width_ms: i64, offset_ms: i64) -> Self {
        let first_end_ms = grid.start_ms.saturating_sub(offset_ms);
        Self { first_end_ms, step_ms: grid.step_ms, width_ms }
    }

    /// The start, excluded, of the window that ends at `end_ms`. Queries may stand at either end
    /// of time.
    #[inline]
    pub(super) const fn start_ms(&self, end_ms: TimestampMs) -> TimestampMs {
        // Widths and steps are not negative, which makes this shorter than `saturating_sub`.
        let (start_ms, overflows) = end_ms.overflowing_sub(self.width_ms);
        if overflows { TimestampMs::MIN } else { start_ms }
    }

    /// The end of the next window.
    #[inline]
    pub(super) const fn next_ms(&self, end_ms: TimestampMs) -> TimestampMs {
        let (next_ms, overflows) = end_ms.overflowing_add(self.step_ms);
        if overflows { TimestampMs::MAX } else { next_ms }
    }

    /// How many of the first `steps` windows end before `ms`.
    #[inline]
    pub(super) fn ending_before(&self, ms: TimestampMs, steps: usize) -> usize {
        if ms <= self.first_end_ms {
            return 0;
        }
        if steps == 1 || self.step_ms == 0 {
            return steps;
        }
        let windows = ms.abs_diff(self.first_end_ms).div_ceil(self.step_ms.unsigned_abs());
        usize::try_from(windows).map_or(steps, |windows| windows.min(steps))
    }

    /// The steps from the first whose window ends at or after `count` samples to the last whose window starts before `count`
    /// samples. No other window has that many. `count` is positive.
    #[inline]
    pub(super) fn live_steps(&self, t: &[TimestampMs], count: usize, steps: usize) -> Range<usize> {
        let Some(last) = t.len().checked_sub(count) else { return 0..0 };
        let start = self.ending_before(t[count - 1], steps);
        let until_ms = t[last].checked_add(self.width_ms);
        start..until_ms.map_or(steps, |ms| self.ending_before(ms, steps)).max(start)
    }

    /// Makes all cells of `row` absent but those of `steps`, and returns these with their windows.
    #[inline]
    pub(super) fn narrow(self, row: &mut [f64], steps: Range<usize>) -> (Self, &mut [f64]) {
        let later_ms = self.step_ms.unsigned_abs().saturating_mul(steps.start as u64);
        let first_end_ms = self.first_end_ms.saturating_add_unsigned(later_ms);
        (Self { first_end_ms, ..self }, clear_outside(row, steps))
    }

    /// Writes to each step of `row` what `of` makes of its window, which is never empty; steps whose
    /// window is become absent. Returns how many steps have a value.
    #[inline]
    pub fn fill(
        &self,
        timestamps_ms: &[TimestampMs],
        row: &mut [f64],
        mut of: impl FnMut(WindowSamples) -> f64,
    ) -> usize {
        let (steps, mut cells, mut present) = (row.len(), row.iter_mut(), 0);
        self.visit(timestamps_ms, steps, |span| {
            let value = if span.is_empty() { ABSENT } else { of(span) };
            present += usize::from(!is_absent(value));
            if let Some(cell) = cells.next() {
                *cell = value;
            }
        });
        present
    }

    /// As [`Windows::fill`] for what depends on the step, too.
    pub fn fill_steps(
        &self,
        timestamps_ms: &[TimestampMs],
        row: &mut [f64],
        mut of: impl FnMut(usize, WindowSamples) -> f64,
    ) -> usize {
        let (mut steps, mut present) = (0.., 0);
        self.visit(timestamps_ms, row.len(), |span| {
            let step = steps.next().unwrap_or_default();
            row[step] = if span.is_empty() { ABSENT } else { of(step, span) };
            present += usize::from(!is_absent(row[step]));
        });
        present
    }

    /// Shows the span of each step in turn, empty ones, too.
    #[inline]
    pub(super) fn visit(
        &self,
        timestamps_ms: &[TimestampMs],
        steps: usize,
        show: impl FnMut(WindowSamples),
    ) {
        self.spans(timestamps_ms).take(steps).for_each(show);
    }

    /// The span of each step, without an end.
    #[inline]
    pub(super) fn spans(
        self,
        timestamps_ms: &[TimestampMs],
    ) -> impl Iterator<Item = WindowSamples> {
        let (mut first, mut past) = (Cursor::default(), Cursor::default());
        let mut end_ms = self.first_end_ms;
        std::iter::repeat_with(move || {
            past.advance(timestamps_ms, end_ms);
            first.advance(timestamps_ms, self.start_ms(end_ms));
            let span = WindowSamples { first: first.at.min(past.at), past: past.at, end_ms };
            end_ms = self.next_ms(end_ms);
            span
        })
    }
}

impl Cursor {
    /// Moves on to the first sample after `limit_ms`. Returns the timestamp before that sample and its own, or the ends of
    /// time for those that are missing.
    #[inline]
    pub(super) fn advance(&mut self, t: &[TimestampMs], limit_ms: TimestampMs) -> [TimestampMs; 2] {
        // Both are at most the length of a slice.
        let guess = self.at.wrapping_add(self.stride);
        if let Some(&[before, at, after]) = t.array_windows().nth(guess.wrapping_sub(1)) {
            if at > limit_ms {
                if before <= limit_ms {
                    self.at = guess;
                    return [before, at];
                }
            } else if after > limit_ms {
                self.at = guess.wrapping_add(1);
                return [at, after];
            }
        }
        self.stride = passed_over(&t[self.at..], limit_ms, self.stride);
        self.at += self.stride;
        let before = self.at.checked_sub(1).map_or(TimestampMs::MIN, |before| t[before]);
        [before, t.get(self.at).copied().unwrap_or(TimestampMs::MAX)]
    }
}

/// How many samples are not after `limit_ms`. With jitter, or a step that is no multiple of the scrape interval, that is
/// close to `guess`.
#[inline(never)]
fn passed_over(timestamps_ms: &[TimestampMs], limit_ms: TimestampMs, guess: usize) -> usize {
    const NEAR: usize = 3;
    let start = guess.saturating_sub(NEAR);
    let count = |near: &[TimestampMs]| near.iter().filter(|t| **t <= limit_ms).count();
    match timestamps_ms.get(start..start + 2 * NEAR).map(count) {
        Some(count) if count < 2 * NEAR && (count > 0 || start == 0) => start + count,
        _ => timestamps_ms.partition_point(|t| *t <= limit_ms),
    }
}

impl WindowSamples {
    /// How many samples are inside.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.past - self.first
    }

    /// Whether no sample is inside.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.past == self.first
    }

    /// What is inside.
    #[must_use]
    pub fn of<'a, T>(&self, samples: &'a [T]) -> &'a [T] {
        &samples[self.first..self.past]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_are_open_on_the_left_and_closed_on_the_right() {
        let grid = Grid::range(100, 160, 20);
        let mut seen = vec![];
        let mut row = [0.0; 4];
        let present = Windows::new(&grid, 20, 0).fill(&[80, 81, 100, 119, 140], &mut row, |span| {
            seen.push((span.end_ms, span.first, span.past));
            1.0
        });
        assert_eq!(seen, [(100, 1, 3), (120, 3, 4), (140, 4, 5)]);
        assert_eq!(present, 3);
        assert!(is_absent(row[3]));
    }

    #[test]
    fn windows_at_the_ends_of_time() {
        for (start_ms, offset_ms) in [(i64::MIN, 1), (i64::MAX, -1), (i64::MAX - 1, 0)] {
            let grid = Grid { start_ms, step_ms: i64::MAX, steps: 1 };
            let mut row = [0.0];
            let windows = Windows::new(&grid, 1_000, offset_ms);
            assert_eq!(windows.fill(&[0], &mut row, |_| 1.0), 0);
        }
    }

    #[test]
    fn live_steps_are_those_whose_windows_reach_the_samples() {
        let windows = Windows::new(&Grid::range(100, 200, 10), 25, 0);
        assert_eq!(windows.live_steps(&[], 1, 11), 0..0);
        assert_eq!(windows.live_steps(&[120, 135], 1, 11), 2..6);
        assert_eq!(windows.live_steps(&[121, 136], 1, 11), 3..7);
        assert_eq!(windows.live_steps(&[120, 135], 2, 11), 4..5);
        assert_eq!(windows.live_steps(&[i64::MIN, i64::MAX], 1, 11), 0..11);
        assert!(windows.live_steps(&[75], 1, 11).is_empty());
        assert!(windows.live_steps(&[201], 1, 11).is_empty());
    }

    #[test]
    fn an_offset_moves_windows_back() {
        let grid = Grid::instant(100);
        let mut row = [0.0];
        let windows = Windows::new(&grid, 10, 30);
        assert_eq!(windows.fill(&[60, 61, 70, 71], &mut row, |span| span.len() as f64), 1);
        assert_eq!(row, [2.0]);
    }
}
