//! Instant selection of numbers: at each step, the newest sample within the lookback.

use model::TimestampMs;

use super::constant;
use crate::kernel::window::{Cursor, Windows};
use crate::source::NumberSamples;
use crate::tile::{ABSENT, count_present, has_absent, is_absent};

/// Steps that are copied together if each has one sample.
const ALIGNED_STEPS: usize = 8;

/// The newest sample of each window, unless it is a stale marker. Returns how many steps have a value.
pub(super) fn select(windows: &Windows, samples: NumberSamples<'_>, row: &mut [f64]) -> usize {
    let (samples, steps) = match (samples.timestamps_ms, samples.values) {
        ([timestamps_ms @ .., ended_ms], [values @ .., last]) if is_absent(*last) => {
            (NumberSamples { timestamps_ms, values }, windows.ending_before(*ended_ms, row.len()))
        }
        _ => (samples, row.len()),
    };
    let live = windows.live_steps(samples.timestamps_ms, 1, steps);
    let (windows, row) = windows.narrow(row, live);
    if let Some(present) = constant::fill(None, windows, samples, row) {
        return present;
    }
    // Stale marker and absent cell are the same bits, so the marker ends the series by itself.
    let (mut cursor, mut end_ms) = (Cursor::default(), windows.first_end_ms);
    for cells in row.chunks_mut(ALIGNED_STEPS) {
        if cells.len() == ALIGNED_STEPS
            && cursor.stride == 1
            && let Some(next_ms) = aligned(windows, end_ms, &samples.timestamps_ms[cursor.at..])
        {
            cells.copy_from_slice(&samples.values[cursor.at..][..ALIGNED_STEPS]);
            (cursor.at, end_ms) = (cursor.at + ALIGNED_STEPS, next_ms);
            continue;
        }
        for cell in cells {
            let [newest_ms, _] = cursor.advance(samples.timestamps_ms, end_ms);
            let is_inside = newest_ms > windows.start_ms(end_ms);
            let newest = samples.values.get(cursor.at.wrapping_sub(1)).filter(|_| is_inside);
            *cell = newest.copied().unwrap_or(ABSENT);
            end_ms = windows.next_ms(end_ms);
        }
    }
    if has_absent(row) { count_present(row) } else { row.len() }
}

/// If the first [`ALIGNED_STEPS`] of `t` are the newest samples of as many windows from the one that ends at `end_ms`, returns
/// the end of the window after those. That is usual, since a scan skips the samples that no step needs.
#[inline]
fn aligned(windows: Windows, end_ms: TimestampMs, t: &[TimestampMs]) -> Option<TimestampMs> {
    // The sample after them shows that the last one is the newest of its window.
    let t = t.first_chunk::<{ ALIGNED_STEPS + 1 }>()?;
    let next_ms = end_ms.checked_add(windows.step_ms.checked_mul(ALIGNED_STEPS as i64)?)?;
    let age_max_ms = windows.width_ms.min(windows.step_ms).wrapping_sub(1);
    let signs = t.iter().zip(0..).fold(0, |signs, (t, step)| {
        let age_ms = end_ms.wrapping_add(windows.step_ms.wrapping_mul(step)).wrapping_sub(*t);
        signs | age_ms | age_max_ms.wrapping_sub(age_ms)
    });
    (signs >= 0).then_some(next_ms)
}
