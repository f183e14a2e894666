//! Divides a stored series into periods with regular samples, and the gaps between them.

use std::ops::Range;

use model::TimestampMs;

/// Samples further apart always enclose a gap: the default lookback delta of queries, plus jitter.
const SPACING_MS_MAX: i64 = 330_000;

/// A period of a series. Each end is a stored sample, or unbounded.
#[derive(Debug, Clone)]
pub(super) struct Span {
    pub(super) range_ms: Range<TimestampMs>,
    pub(super) is_gap: bool,
}

impl Span {
    /// The span that contains `t`, given the [timestamps around it](head::Head::timestamps_around). A gap is longer than two
    /// scrape intervals, as estimated from the samples up to `last_ms`.
    pub(super) fn around(t: TimestampMs, times: &[TimestampMs], last_ms: TimestampMs) -> Self {
        let spacing_ms = |pair: &[TimestampMs]| pair[1].saturating_sub(pair[0]);
        let mut spacings: Vec<i64> =
            times.windows(2).filter(|pair| pair[1] <= last_ms).map(spacing_ms).collect();
        spacings.sort_unstable();
        let median_ms = spacings.get(spacings.len() / 2).copied().unwrap_or(SPACING_MS_MAX);
        let spacing_ms_max = median_ms.saturating_mul(2).min(SPACING_MS_MAX);
        let mut gap_start_ms = TimestampMs::MIN;
        for run in times.chunk_by(|one, next| next.saturating_sub(*one) <= spacing_ms_max) {
            let range_ms = run[0]..run[run.len() - 1];
            if t < range_ms.start {
                return Self { range_ms: gap_start_ms..range_ms.start, is_gap: true };
            }
            if t < range_ms.end {
                return Self { range_ms, is_gap: false };
            }
            gap_start_ms = range_ms.end;
        }
        Self { range_ms: gap_start_ms..TimestampMs::MAX, is_gap: true }
    }
}
