//! The innermost loops, written so that they become vector code on any x86-64 or ARM processor.
//!
//! Each assumes ordinary numbers, and reports when it met NaN or an infinity. The caller then repeats that part with the
//! plain loop, so results have the same bits either way.

use std::array::from_fn;

/// Values that are processed together: enough to hide the latency of an addition.
pub(super) const LANES: usize = 8;

/// Windows that are summed together.
pub(super) const WINDOW_LANES: usize = 4;

/// Whether any value may be NaN, as stale markers are. Adding is several times faster than comparing bits.
#[inline]
pub(crate) fn may_have_nan(values: &[f64]) -> bool {
    let (chunks, rest) = values.as_chunks::<LANES>();
    let add = |sums: [f64; LANES], chunk: &[f64; LANES]| from_fn(|i| sums[i] + chunk[i]);
    total(chunks.iter().fold([0.0; LANES], add)).is_nan() || rest.iter().any(|it| it.is_nan())
}

/// Whether each value is at least its predecessor. If there are two or more, none is NaN then.
#[inline]
pub(super) fn is_ascending(values: &[f64]) -> bool {
    let pairs = values.iter().zip(values.get(1..).unwrap_or_default());
    // A mask as wide as the values needs no shuffles.
    pairs.fold(0, |any, (before, value)| any | if value >= before { 0 } else { u64::MAX }) == 0
}

/// Whether there are values, and all have the bits of `value`, which is not NaN. The two zeros are different results.
#[inline]
pub(crate) fn all_equal(values: &[f64], value: f64) -> bool {
    let differences = |any: u64, other: &f64| any | (other.to_bits() ^ value.to_bits());
    values.last() == Some(&value) && values.chunks(64).all(|it| it.iter().fold(0, differences) == 0)
}

/// Adds `values` to compensated sums, step by step, while everything is finite. Returns how many steps were done; the
/// others are unchanged.
pub(super) fn add_finite(sums: &mut [f64], compensations: &mut [f64], values: &[f64]) -> usize {
    let (sums, compensations) =
        (sums.as_chunks_mut::<LANES>().0, compensations.as_chunks_mut::<LANES>().0);
    let states = sums.iter_mut().zip(compensations);
    let mut done = 0;
    for ((sums, compensations), values) in states.zip(values.as_chunks::<LANES>().0) {
        let errors: [f64; LANES] = from_fn(|i| rounding_error(sums[i], values[i]));
        if !total(errors).is_finite() {
            break;
        }
        *sums = from_fn(|i| sums[i] + values[i]);
        *compensations = from_fn(|i| compensations[i] + errors[i]);
        done += LANES;
    }
    done
}

/// The sum of each window and its compensation, which is finite if both are valid.
#[inline]
pub(super) fn sum_windows(windows: [&[f64]; WINDOW_LANES]) -> [(f64, f64); WINDOW_LANES] {
    let common = windows.iter().map(|window| window.len()).min().unwrap_or(0);
    let [sums, compensations] = sum_common(windows);
    let add = |(sum, compensation): (f64, f64), value: &f64| {
        (sum + value, compensation + rounding_error(sum, *value))
    };
    from_fn(|i| windows[i][common..].iter().fold((sums[i], compensations[i]), add))
}

/// Sums and compensations of as many values as the shortest window has. Inlined, it would not become vector code.
#[inline(never)]
fn sum_common([a, b, c, d]: [&[f64]; WINDOW_LANES]) -> [[f64; WINDOW_LANES]; 2] {
    let (mut sums, mut compensations) = ([0.0; WINDOW_LANES], [0.0; WINDOW_LANES]);
    for (((a, b), c), d) in a.iter().zip(b).zip(c).zip(d) {
        let values = [*a, *b, *c, *d];
        compensations = from_fn(|i| compensations[i] + rounding_error(sums[i], values[i]));
        sums = from_fn(|i| sums[i] + values[i]);
    }
    [sums, compensations]
}

/// The best of `worst` and the values that are not NaN. A zero may have either sign.
#[inline]
pub(super) fn best(values: &[f64], worst: f64, is_better: impl Fn(f64, f64) -> bool) -> f64 {
    let better = |best: f64, value: f64| if is_better(value, best) { value } else { best };
    let (chunks, rest) = values.as_chunks::<4>();
    let [a, b, c, d] =
        chunks.iter().fold([worst; 4], |best, chunk| from_fn(|i| better(best[i], chunk[i])));
    rest.iter().copied().fold(better(better(a, c), better(b, d)), better)
}

/// What rounding takes from `a + b` (Knuth's 2Sum). It is exact, so it equals the term that `kahan::add` finds by
/// comparing magnitudes. Not finite if anything overflows.
#[inline]
fn rounding_error(a: f64, b: f64) -> f64 {
    let sum = a + b;
    let of_b = sum - a;
    (a - (sum - of_b)) + (b - of_b)
}

#[inline]
fn total(lanes: [f64; LANES]) -> f64 {
    let [even, odd] = from_fn(|i| (lanes[i] + lanes[i + 2]) + (lanes[i + 4] + lanes[i + 6]));
    even + odd
}

#[cfg(test)]
mod tests;
