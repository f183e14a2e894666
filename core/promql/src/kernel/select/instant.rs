//! Instant selection of numbers: at each step, the newest sample within the lookback.

use super::constant;
use crate::kernel::window::{Cursor, Windows};
use crate::source::NumberSamples;
use crate::tile::{ABSENT, is_absent};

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
    let (mut cursor, mut end_ms, mut present) = (Cursor::default(), windows.first_end_ms, 0_usize);
    for cell in row {
        let [newest_ms, _] = cursor.advance(samples.timestamps_ms, end_ms);
        let is_inside = newest_ms > windows.start_ms(end_ms);
        let newest = samples.values.get(cursor.at.wrapping_sub(1)).filter(|_| is_inside);
        *cell = newest.copied().unwrap_or(ABSENT);
        present = present.wrapping_add(usize::from(!is_absent(*cell)));
        end_ms = windows.next_ms(end_ms);
    }
    present
}
