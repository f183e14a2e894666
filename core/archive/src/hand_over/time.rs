//! Up to which instant windows are closed.

use model::TimestampMs;

/// The width of the windows that chunks lie in, and that are closed one after the other.
pub(crate) const WINDOW_MS: i64 = 2 * 3_600_000;

/// Up to where all partitions should close, when the newest sample is at `newest_ms`: the end of the last window that
/// is `late_ms` ago. Time is that of samples, so nothing is closed while none come.
#[must_use]
pub const fn closed_before(newest_ms: TimestampMs, late_ms: i64) -> TimestampMs {
    newest_ms.saturating_sub(late_ms).div_euclid(WINDOW_MS).saturating_mul(WINDOW_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    #[test]
    fn a_window_is_closed_when_the_newest_sample_is_late_enough() {
        for (newest_ms, closed_hour) in
            [(14 * HOUR_MS - 1, 0), (14 * HOUR_MS, 2), (16 * HOUR_MS - 1, 2), (0, -12), (-1, -14)]
        {
            assert_eq!(
                closed_before(newest_ms, 12 * HOUR_MS),
                closed_hour * HOUR_MS,
                "{newest_ms}"
            );
        }
        assert!(closed_before(TimestampMs::MIN, HOUR_MS) <= TimestampMs::MIN + WINDOW_MS);
    }
}
