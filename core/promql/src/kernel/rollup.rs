//! Window functions over rollups, which stand for the samples of a series ([`model::rollup`]).
//!
//! Results are those of the kernels over samples: to the bit where nothing is added, and else but for the order of
//! addition. [`Fragment::rolls_up`] says which functions these are, and what no rollup may lie across.
//!
//! ```text
//!                      first      middle      past
//!  rollups     · · · · · │ ▪ ▪ ▪ ▪ ▪ │ ▪ ▪ ▪ ▪ │ · · ·
//!                        └── front ──┘└─ back ─┘
//! ```
//!
//! Nothing can be subtracted from a rollup. So a window that moves on keeps two: what its newer rollups come to, and for
//! each of the older ones what it and those between it and the newer ones come to. That takes at most three additions for
//! each rollup and step, however wide the windows are.
//!
//! [`Fragment::rolls_up`]: crate::fragment::Fragment::rolls_up

use model::Rollup;
use model::rollup::SampleRollup;

use super::extrapolation::{Extrapolation, SamplePositions};
use super::rate::RateFunction;
use super::window::{Cursor, WindowSamples, Windows};
use crate::fragment::RangeFunction;
use crate::source::SeriesRollups;
use crate::tile::{ABSENT, is_absent};

mod accuracy;

pub use accuracy::RollupAccuracy;

/// What the rollups in a window come to whose ends only move on. Recycled from series to series.
#[derive(Debug, Default)]
pub(super) struct SlidingRollup<R = Rollup> {
    /// What each of the older rollups and all after it up to `middle` come to; the first one's stands last.
    front: Vec<R>,
    middle: usize,
    /// What those from `middle` to `past` come to.
    back: R,
    past: usize,
}

impl<R: SampleRollup> SlidingRollup<R> {
    fn start(&mut self) {
        self.front.clear();
        (self.middle, self.past, self.back) = (0, 0, R::default());
    }

    /// Moves on to a window that has rollups. Windows in between may be left out.
    pub(super) fn advance(&mut self, rollups: &[R], window: WindowSamples) -> R {
        if window.first < self.middle {
            self.front.truncate(self.middle - window.first);
            let newer = &rollups[self.past..window.past];
            let back = std::mem::take(&mut self.back);
            self.back = newer.iter().fold(back, |back, rollup| back.then(rollup));
        } else {
            self.front.clear();
            for rollup in window.of(rollups).iter().rev() {
                let later = self.front.last();
                let sum = later.map_or_else(|| rollup.clone(), |later| rollup.then(later));
                self.front.push(sum);
            }
            (self.middle, self.back) = (window.past, R::default());
            self.past = window.past;
            return self.front.last().cloned().unwrap_or_default();
        }
        self.past = window.past;
        self.front.last().map(|front| front.then(&self.back)).unwrap_or_default()
    }
}

/// `function` over the windows of one series; returns how many steps have a value.
pub(super) fn run(
    function: RangeFunction,
    windows: &Windows,
    SeriesRollups { ends_ms, rollups }: SeriesRollups<'_>,
    row: &mut [f64],
    sliding: &mut SlidingRollup,
) -> usize {
    let rate = RateFunction::new(function, windows.width_ms);
    sliding.start();
    windows.fill(ends_ms, row, |window| {
        let joined;
        let of = match window.of(rollups) {
            [only] => only,
            _ => {
                joined = sliding.advance(rollups, window);
                &joined
            }
        };
        if of.count == 0 {
            return ABSENT;
        }
        let count = of.count as f64;
        match function {
            RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Delta => {
                rate_of(rate, windows, window, of)
            }
            RangeFunction::Changes => of.changes as f64,
            RangeFunction::Resets => of.resets as f64,
            RangeFunction::SumOverTime => of.sum,
            // The average of a constant has no rounding error. Extremes that were not read are 0.
            RangeFunction::AvgOverTime if of.min == of.max && of.min != 0.0 && !of.sum.is_nan() => {
                of.min
            }
            RangeFunction::AvgOverTime => of.sum / count,
            RangeFunction::CountOverTime => count,
            RangeFunction::MinOverTime => of.min,
            RangeFunction::MaxOverTime => of.max,
            RangeFunction::FirstOverTime => of.first,
            RangeFunction::LastOverTime => of.last,
            RangeFunction::PresentOverTime => 1.0,
            RangeFunction::TsOfFirstOverTime => of.first_ms as f64 / 1000.0,
            RangeFunction::TsOfLastOverTime => of.last_ms as f64 / 1000.0,
            // These do not follow from rollups, and are never asked for.
            _ => ABSENT,
        }
    })
}

fn rate_of(function: RateFunction, windows: &Windows, window: WindowSamples, of: &Rollup) -> f64 {
    let Some(intervals) = of.count.checked_sub(1).filter(|intervals| *intervals > 0) else {
        return ABSENT;
    };
    let mut extrapolation = Extrapolation::new(SamplePositions {
        to_start_ms: of.first_ms.saturating_sub(windows.start_ms(window.end_ms)),
        sampled_ms: of.last_ms.saturating_sub(of.first_ms),
        to_end_ms: window.end_ms.saturating_sub(of.last_ms),
        intervals: usize::try_from(intervals).unwrap_or(usize::MAX),
    });
    let mut difference = of.last - of.first;
    if function.is_counter {
        // Adding 0 would change a negative zero.
        if of.corrections != 0.0 {
            difference += of.corrections;
        }
        extrapolation = extrapolation.starting_at_zero(of.first, difference);
    }
    difference * function.per_window(extrapolation.factor())
}

/// Of the newest sample of each window what `value` makes of its rollup, unless a stale marker came after it. The rollup
/// may begin before the window.
pub(super) fn select_newest(
    windows: &Windows,
    SeriesRollups { ends_ms, rollups }: SeriesRollups<'_>,
    row: &mut [f64],
    value: impl Fn(&Rollup) -> f64,
) -> usize {
    let (mut cursor, mut present) = (Cursor::default(), 0);
    let mut end_ms = windows.first_end_ms;
    for cell in row {
        cursor.advance(ends_ms, end_ms);
        let newest = cursor.at.checked_sub(1).map(|i| &rollups[i]);
        let is_inside =
            |of: &&Rollup| of.count > 0 && !of.is_stale && of.last_ms > windows.start_ms(end_ms);
        *cell = newest.filter(is_inside).map_or(ABSENT, &value);
        present += usize::from(!is_absent(*cell));
        end_ms = windows.next_ms(end_ms);
    }
    present
}

#[cfg(test)]
mod tests;
