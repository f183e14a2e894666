//! Series whose value never changes, such as info metrics, limits and most error counters.
//!
//! Without a long gap, their row is one value over a range of steps. Checking that takes vector loops only, which are several
//! times faster than finding each window.

use model::TimestampMs;

use crate::fragment::RangeFunction;
use crate::kernel::lanes::all_equal;
use crate::kernel::window::Windows;
use crate::source::NumberSamples;

/// Shorter rows are computed faster than they are checked.
const STEPS_MIN: usize = 8;
/// So are those with more samples for each step.
const SAMPLES_PER_STEP_MAX: usize = 6;

/// Fills `row` with `function`, or with the selected value, and returns how many steps have a value. `None` if the series
/// or the function needs the general kernel.
#[inline]
pub(super) fn fill(
    function: Option<RangeFunction>,
    windows: Windows,
    NumberSamples { timestamps_ms, values }: NumberSamples<'_>,
    row: &mut [f64],
) -> Option<usize> {
    use RangeFunction as F;
    let is_worthwhile = row.len() >= STEPS_MIN && values.len() <= SAMPLES_PER_STEP_MAX * row.len();
    let value = *values.first().filter(|value| is_worthwhile && value.is_finite())?;
    let (needed, result) = match function {
        None | Some(F::LastOverTime | F::MinOverTime | F::MaxOverTime) => (1, value),
        Some(F::Rate | F::Increase | F::Delta | F::Irate | F::Idelta) => (2, 0.0),
        Some(_) => return None,
    };
    if !all_equal(values, value) || has_gap(timestamps_ms, needed, windows.width_ms) {
        return None;
    }
    let live = windows.live_steps(timestamps_ms, needed, row.len());
    let (_, cells) = windows.narrow(row, live);
    cells.fill(result);
    Some(cells.len())
}

/// Whether a window of `width_ms` between the first `needed` samples and the last ones can have fewer than that.
fn has_gap(t: &[TimestampMs], needed: usize, width_ms: i64) -> bool {
    if t.first().zip(t.last()).is_none_or(|(first, last)| last.checked_sub(*first).is_none()) {
        return true;
    }
    let pairs = t.iter().zip(t.get(needed..).unwrap_or_default());
    // Not every x86-64 processor compares vectors of 64-bit integers, but all can collect sign bits.
    let spare_ms = pairs.map(|(from, to)| width_ms.wrapping_sub(to.wrapping_sub(*from)));
    spare_ms.fold(0, |signs, ms| signs | ms) < 0
}
