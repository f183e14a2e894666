//! `rate`, `increase`, `delta`, `irate`, `idelta` (`extrapolatedRate`, `instantValue`).

use model::TimestampMs;

use super::extrapolation::Extrapolation;
use super::lanes::is_ascending;
use super::select::Scratch;
use super::window::{Cursor, Windows};
use crate::fragment::RangeFunction;
use crate::roster::series_index;
use crate::source::NumberSamples;
use crate::tile::{ABSENT, is_absent};

/// Timestamps for each step beyond which comparing them with those of the previous series takes longer than finding
/// the windows again.
const COMPARED_PER_STEP_MAX: usize = 64;

/// `rate`, `increase` or `delta`.
#[derive(Debug, Clone, Copy)]
pub struct RateFunction {
    pub(super) is_counter: bool,
    /// The width of the window in seconds, as Go's `Duration.Seconds` has it, if it is divided by that.
    pub(super) per_s: Option<f64>,
}

impl RateFunction {
    /// `function`, one of the three, over windows of this width.
    #[must_use]
    pub fn new(function: RangeFunction, width_ms: i64) -> Self {
        Self {
            is_counter: function != RangeFunction::Delta,
            per_s: (function == RangeFunction::Rate).then(|| seconds(width_ms)),
        }
    }

    /// Fills the row of one series.
    ///
    /// Resets are rare, so their positions are gathered once per series; a window without any
    /// costs two loads. The corrections inside a window are added in the order in which
    /// Prometheus adds them: a difference of running totals would not have the same bits.
    pub(super) fn run(
        self,
        windows: &Windows,
        NumberSamples { timestamps_ms, values: v }: NumberSamples<'_>,
        row: &mut [f64],
        scratch: &mut Scratch,
    ) -> usize {
        let Scratch { positions: resets, extrapolated, .. } = scratch;
        resets.clear();
        if self.is_counter {
            find_resets(v, resets);
        }
        extrapolated.follow(self, windows, timestamps_ms, row.len());
        self.fill(extrapolated, v, resets, row)
    }

    /// Returns how many windows have at least two samples. What is computed never has the bits of an absent cell.
    fn fill(
        self,
        of: &ExtrapolatedWindows,
        v: &[f64],
        mut resets: &[u32],
        row: &mut [f64],
    ) -> usize {
        let (mut next, mut present) = (0, row.len());
        while let Some(cell) = row.get_mut(next) {
            let (step, start, past) = (next, of.firsts[next], of.pasts[next]);
            next += 1;
            let Some([first, .., last]) = v.get(start as usize..past as usize) else {
                (*cell, present) = (ABSENT, present - 1);
                continue;
            };
            resets = &resets[resets.iter().take_while(|at| **at <= start).count()..];
            let inside = resets.iter().take_while(|at| **at < past);
            let difference = inside.fold(last - first, |sum, at| sum + v[*at as usize - 1]);
            if self.may_reach_zero(difference, *first) {
                let extrapolation = of.at(step).starting_at_zero(*first, difference);
                *cell = difference * self.per_window(extrapolation.factor());
                continue;
            }
            *cell = difference * of.factors[step];
            let before_reset = resets.first().map_or(v, |at| &v[..*at as usize]);
            if past as usize <= before_reset.len() {
                next += self.fill_plain(of, next, before_reset, &mut row[next..]);
            }
        }
        present
    }

    /// Computes the steps from `start` on while their windows are inside `v`, have two samples, and need only the usual factor.
    /// Returns how many were done.
    #[inline(never)]
    fn fill_plain(
        self,
        of: &ExtrapolatedWindows,
        start: usize,
        v: &[f64],
        cells: &mut [f64],
    ) -> usize {
        let steps = cells.len();
        let (firsts, pasts) = (&of.firsts[start..][..steps], &of.pasts[start..][..steps]);
        let factors = &of.factors[start..][..steps];
        for i in 0..steps {
            let at = (pasts[i] as usize).wrapping_sub(1);
            let Some(last) = v.get(at) else { return i };
            let Some(first) = v[..at].get(firsts[i] as usize) else { return i };
            let difference = last - first;
            if self.may_reach_zero(difference, *first) {
                return i;
            }
            cells[i] = difference * factors[i];
        }
        steps
    }

    /// Whether a counter may have been zero on the way to the start of its window. That way is at most 1.1 times as long as
    /// the sampled time, which rules out most windows without a division.
    #[inline]
    fn may_reach_zero(self, difference: f64, first: f64) -> bool {
        first < difference + difference && self.is_counter
    }

    pub(super) fn per_window(self, factor: f64) -> f64 {
        self.per_s.map_or(factor, |per_s| factor / per_s)
    }
}

/// The extrapolations of all windows over samples at some timestamps, in columns with an entry for each step.
///
/// The series of a target are sampled together, so that one series' timestamps are often the next
/// one's, too: comparing timestamps is much cheaper than cursors and six divisions a window.
/// One kernel has one function, so they need not remember whose they are.
#[derive(Debug, Default)]
pub(super) struct ExtrapolatedWindows {
    timestamps_ms: Vec<TimestampMs>,
    /// The first sample inside, and one past the last one. With fewer than two samples, the other columns are meaningless.
    firsts: Vec<u32>,
    pasts: Vec<u32>,
    /// The fields of an [`Extrapolation`].
    to_starts: Vec<f64>,
    sampled: Vec<f64>,
    to_ends: Vec<f64>,
    /// By what a difference is multiplied.
    factors: Vec<f64>,
}

impl ExtrapolatedWindows {
    fn at(&self, step: usize) -> Extrapolation {
        let (to_start, to_end) = (self.to_starts[step], self.to_ends[step]);
        Extrapolation { sampled: self.sampled[step], to_start, to_end }
    }

    /// Makes these the windows over samples at `t`.
    ///
    /// With jitter, no window is like another. Three short loops are then twice as fast as one: their variables fit into
    /// registers, and the divisions become vector code.
    fn follow(&mut self, of: RateFunction, windows: &Windows, t: &[TimestampMs], steps: usize) {
        if !t.is_empty() && self.timestamps_ms == t && self.factors.len() == steps {
            return;
        }
        self.timestamps_ms.clear();
        if t.len() / COMPARED_PER_STEP_MAX <= steps {
            self.timestamps_ms.extend_from_slice(t);
        }
        let Self { firsts, pasts, to_starts, sampled, to_ends, factors, .. } = self;
        firsts.resize(steps, 0);
        pasts.resize(steps, 0);
        for column in [&mut *to_starts, &mut *sampled, &mut *to_ends, &mut *factors] {
            column.resize(steps, 0.0);
        }
        find_edges::<true>(*windows, t, firsts, to_starts);
        find_edges::<false>(*windows, t, pasts, to_ends);
        // Dividing by 1 changes nothing, and spares the loop a branch.
        let (width_ms, per_s) = (windows.width_ms as f64, of.per_s.unwrap_or(1.0));
        let edges = firsts.iter().zip(&*pasts).zip(to_starts.iter_mut().zip(to_ends));
        for (((first, past), (to_start, to_end)), (sampled, factor)) in
            edges.zip(sampled.iter_mut().zip(factors))
        {
            // Exact, since no window is longer than 2^53 ms.
            let times_ms = [width_ms - *to_start, *to_start - *to_end, *to_end];
            let intervals = past.wrapping_sub(*first).wrapping_sub(1).cast_signed();
            let it = Extrapolation::of_floats(times_ms, f64::from(intervals));
            (*to_start, *sampled, *to_end) = (it.to_start, it.sampled, it.to_end);
            *factor = it.factor() / per_s;
        }
    }
}

/// For each window, finds the position of its first sample, or else the one past its last sample, and how long before the end of
/// the window that first or last sample was taken.
#[inline(never)]
fn find_edges<const FIRST: bool>(
    windows: Windows,
    t: &[TimestampMs],
    positions: &mut [u32],
    ages_ms: &mut [f64],
) {
    let (mut cursor, mut end_ms) = (Cursor::default(), windows.first_end_ms);
    for (position, age_ms) in positions.iter_mut().zip(ages_ms) {
        let [before_ms, after_ms] =
            cursor.advance(t, if FIRST { windows.start_ms(end_ms) } else { end_ms });
        #[expect(clippy::cast_possible_truncation, reason = "a block has fewer than 2^32 samples")]
        let at = cursor.at as u32;
        *position = at;
        *age_ms = end_ms.wrapping_sub(if FIRST { after_ms } else { before_ms }) as f64;
        end_ms = windows.next_ms(end_ms);
    }
}

/// Fills the row of one series with [`instant_value`]; returns how many steps have a value.
pub(super) fn instant_values(
    windows: &Windows,
    NumberSamples { timestamps_ms: t, values: v }: NumberSamples<'_>,
    row: &mut [f64],
    is_rate: bool,
) -> usize {
    let (mut past, mut end_ms, mut present) = (Cursor::default(), windows.first_end_ms, 0);
    for cell in row {
        past.advance(t, end_ms);
        let first = past.at.checked_sub(2).filter(|i| t[*i] > windows.start_ms(end_ms));
        *cell = first.map_or(ABSENT, |i| instant_value(&t[i..past.at], &v[i..past.at], is_rate));
        present += usize::from(!is_absent(*cell));
        end_ms = windows.next_ms(end_ms);
    }
    present
}

/// `irate` and `idelta`: from the last two samples alone.
#[must_use]
#[inline]
pub fn instant_value(t: &[TimestampMs], v: &[f64], is_rate: bool) -> f64 {
    let ([.., t0, t1], [.., v0, v1]) = (t, v) else { return ABSENT };
    let sampled_ms = t1 - t0;
    if sampled_ms == 0 {
        return ABSENT;
    }
    let is_reset = is_rate && v1 < v0;
    let difference = if is_reset { *v1 } else { v1 - v0 };
    if is_rate { difference / (sampled_ms as f64 / 1000.0) } else { difference }
}

/// Go's `Duration.Seconds`: whole seconds and the rest are converted apart.
pub(super) fn seconds(ms: i64) -> f64 {
    (ms / 1000) as f64 + ((ms % 1000) * 1_000_000) as f64 / 1e9
}

/// Positions of samples that are less than their predecessors.
fn find_resets(v: &[f64], resets: &mut Vec<u32>) {
    const CHUNK: usize = 256;
    for (chunk, start) in v.chunks(CHUNK).zip((0..).step_by(CHUNK)) {
        // Together with the last sample of the chunk before.
        let before = start.max(1) - 1;
        if !is_ascending(&v[before..start + chunk.len()]) {
            let at = before + 1..start + chunk.len();
            resets.extend(at.filter(|i| v[*i] < v[i - 1]).map(series_index));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grid::Grid;

    const S: i64 = 1000;

    fn run(of: RangeFunction, width_ms: i64, at: i64, samples: &[(i64, f64)]) -> f64 {
        let (t, v): (Vec<i64>, Vec<f64>) = samples.iter().copied().unzip();
        let mut row = [0.0];
        let windows = Windows::new(&Grid::instant(at), width_ms, 0);
        let samples = NumberSamples { timestamps_ms: &t, values: &v };
        RateFunction::new(of, width_ms).run(&windows, samples, &mut row, &mut Scratch::default());
        row[0]
    }

    #[test]
    fn samples_at_regular_distances_extend_to_the_edges() {
        // 10 s apart, window (0 s, 60 s]: 5 s from the first sample to the start.
        let samples: Vec<_> = (0..6).map(|i| (5 * S + i * 10 * S, 100.0 + i as f64)).collect();
        let increase = run(RangeFunction::Increase, 60 * S, 60 * S, &samples);
        assert_eq!(increase, 5.0 * ((50.0 + 5.0 + 5.0) / 50.0));
        let rate = run(RangeFunction::Rate, 60 * S, 60 * S, &samples);
        assert_eq!(rate, 5.0 * ((50.0 + 5.0 + 5.0) / 50.0 / 60.0));
        let delta = run(RangeFunction::Delta, 60 * S, 60 * S, &samples);
        assert_eq!(delta, increase);
    }

    #[test]
    fn a_series_that_starts_inside_is_extended_by_half_a_distance() {
        // Distance 10 s, threshold 11 s; the start is 30 s away, the end 11 s.
        let samples = [(30 * S, 50.0), (40 * S, 51.0), (49 * S + 999, 52.0)];
        let increase = run(RangeFunction::Increase, 60 * S, 60 * S, &samples);
        let (sampled, mean) = (19.999, 19.999 / 2.0);
        assert_eq!(increase, 2.0 * ((sampled + mean / 2.0 + 10.001) / sampled));
        let samples = [(30 * S, 50.0), (40 * S, 51.0), (48 * S, 52.0)];
        let increase = run(RangeFunction::Increase, 60 * S, 60 * S, &samples);
        assert_eq!(increase, 2.0 * ((18.0 + 4.5 + 4.5) / 18.0));
    }

    #[test]
    fn a_counter_is_not_extended_below_zero() {
        let samples = [(10 * S, 1.0), (20 * S, 5.0), (30 * S, 9.0)];
        // It was zero 20 s × 1/8 = 2.5 s before the first sample, not 10 s.
        assert_eq!(
            run(RangeFunction::Increase, 30 * S, 30 * S, &samples),
            8.0 * ((20.0 + 2.5 + 0.0) / 20.0)
        );
        assert_eq!(
            run(RangeFunction::Delta, 30 * S, 30 * S, &samples),
            8.0 * ((20.0 + 10.0 + 0.0) / 20.0)
        );
    }

    #[test]
    fn resets_are_added_back_for_counters_only() {
        let samples = [(10 * S, 100.0), (20 * S, 110.0), (30 * S, 5.0), (40 * S, 7.0)];
        let factor = (30.0 + 10.0) / 30.0;
        assert_eq!(run(RangeFunction::Increase, 40 * S, 40 * S, &samples), 17.0 * factor);
        assert_eq!(run(RangeFunction::Delta, 40 * S, 40 * S, &samples), -93.0 * factor);
    }

    #[test]
    fn one_sample_has_no_rate() {
        assert!(is_absent(run(RangeFunction::Rate, S, S, &[(S, 1.0)])));
    }

    #[test]
    fn the_last_two_samples_decide_the_instant_rate() {
        let t = [0, 10 * S, 15 * S];
        assert_eq!(instant_value(&t, &[0.0, 10.0, 20.0], true), 2.0);
        assert_eq!(instant_value(&t, &[0.0, 10.0, 20.0], false), 10.0);
        assert_eq!(instant_value(&t, &[0.0, 10.0, 5.0], true), 1.0);
        assert_eq!(instant_value(&t, &[0.0, 10.0, 5.0], false), -5.0);
        assert!(is_absent(instant_value(&t[..1], &[1.0], true)));
    }

    #[test]
    fn resets_are_found_across_chunks() {
        for reset in [1, 255, 256, 257, 512, 599] {
            let v: Vec<f64> =
                (0..600).map(|i| if i < reset { 1000.0 + i as f64 } else { i as f64 }).collect();
            let mut resets = vec![];
            find_resets(&v, &mut resets);
            assert_eq!(resets, [u32::try_from(reset).unwrap()]);
        }
    }

    #[test]
    fn extrapolations_serve_only_series_with_the_same_timestamps() {
        let windows = Windows::new(&Grid::range(0, 120 * S, 15 * S), 40 * S, 0);
        let of = RateFunction::new(RangeFunction::Rate, 40 * S);
        let row = |t: &[i64], v: &[f64], scratch: &mut Scratch| {
            let mut row = vec![0.0; 9];
            let present =
                of.run(&windows, NumberSamples { timestamps_ms: t, values: v }, &mut row, scratch);
            (present, row.into_iter().map(f64::to_bits).collect::<Vec<_>>())
        };
        let regular: Vec<i64> = (0..8).map(|i| i * 15 * S).collect();
        let shifted: Vec<i64> = regular.iter().map(|t| t + 7).collect();
        let steady: Vec<f64> = (0..8).map(f64::from).collect();
        let with_reset = [5.0, 9.0, 13.0, 2.0, 3.0, 1.0, 8.0, 8.5];
        let mut recycled = Scratch::default();
        for (t, v) in [
            (&regular[..], &steady[..]),
            (&regular, &with_reset),
            (&shifted, &steady),
            (&regular[..5], &with_reset[..5]),
            (&regular[1..], &steady[1..]),
            (&[], &[]),
            (&regular, &steady),
        ] {
            assert_eq!(row(t, v, &mut recycled), row(t, v, &mut Scratch::default()));
        }
    }

    #[test]
    fn seconds_are_go_s() {
        assert_eq!(seconds(300_000), 300.0);
        assert_eq!(seconds(1_500), 1.5);
        assert_eq!(seconds(1_100), 1.0 + 1e8 / 1e9);
    }
}
