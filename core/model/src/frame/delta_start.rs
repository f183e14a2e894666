//! What a frame of deltas has in place of a start timestamp: the length of the delta's interval, and its source.
//!
//! ```text
//!  110 │ source, 45 bits │ interval in milliseconds, 16 bits
//! ```
//!
//! As a timestamp, that is millions of years ago. So a leader that predates this encoding reads a very long interval, and a
//! plain start timestamp from an older gateway is read as one without a source.

use crate::TimestampMs;

const MARK: i64 = -(1 << 62);
const PAYLOAD: i64 = (1 << 61) - 1;
const INTERVAL_BITS: u32 = 16;
const SOURCE_BITS: u32 = 45;

/// The beginning of a delta's interval, and what distinguishes it from equal deltas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeltaStart {
    /// 0 if unknown. Longer intervals saturate.
    pub interval_ms: u16,
    /// A hash of the resource and the nanosecond timestamps, the same on all gateways.
    pub source: Option<u64>,
}

impl DeltaStart {
    /// The start column of a delta at `t`. `start_ms` is 0 if unknown.
    #[must_use]
    #[inline]
    pub fn encode(t: TimestampMs, start_ms: TimestampMs, source: u64) -> i64 {
        let source = (source >> (u64::BITS - SOURCE_BITS)).cast_signed();
        MARK | (source << INTERVAL_BITS) | i64::from(interval_ms(t, start_ms))
    }

    /// Reads the start column of a delta at `t`.
    #[must_use]
    #[inline]
    pub fn decode(t: TimestampMs, column: i64) -> Self {
        if column & !PAYLOAD != MARK {
            return Self { interval_ms: interval_ms(t, column), source: None };
        }
        let [low, high, ..] = column.to_le_bytes();
        let source = Some((column & PAYLOAD).cast_unsigned() >> INTERVAL_BITS);
        Self { interval_ms: u16::from_le_bytes([low, high]), source }
    }
}

#[inline]
fn interval_ms(t: TimestampMs, start_ms: TimestampMs) -> u16 {
    if start_ms == 0 || start_ms >= t {
        return 0;
    }
    u16::try_from(t.saturating_sub(start_ms)).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_read_with_and_without_a_source() {
        let t = 1_700_000_000_000;
        for (start_ms, interval_ms) in [(0, 0), (t + 1, 0), (t - 60_000, 60_000), (-5, u16::MAX)] {
            assert_eq!(DeltaStart::decode(t, start_ms), DeltaStart { interval_ms, source: None });
            for (hash, source) in [(0, Some(0)), (u64::MAX, Some((1 << SOURCE_BITS) - 1))] {
                let column = DeltaStart::encode(t, start_ms, hash);
                assert_eq!(DeltaStart::decode(t, column), DeltaStart { interval_ms, source });
                assert!(column < 0, "an older leader reads a start long ago");
            }
        }
    }
}
