//! Timestamps as a first one and a step, where there is a step.
//!
//! Prometheus aligns scrapes to a grid, so nearly every series needs two numbers for the times of a day.

use std::ops::Range;

use crate::time::{TimeRange, TimestampMs};

/// The distance between any two neighbours; `None` when they differ, or do not fit. A single timestamp has distance 0.
#[must_use]
pub fn step_ms(timestamps_ms: &[TimestampMs]) -> Option<i32> {
    let [first, second, ..] = timestamps_ms else { return Some(0) };
    let step_ms = i32::try_from(second.checked_sub(*first)?).ok()?;
    let is_next = |pair: &[TimestampMs]| pair[1].wrapping_sub(pair[0]) == i64::from(step_ms);
    timestamps_ms.windows(2).all(is_next).then_some(step_ms)
}

/// Of the timestamps `start_ms + k · step_ms` for each `k` below `n`, appends those in `range`, and returns which they
/// are. `None` when they do not ascend, or the last one is beyond the end of time.
pub fn put_steps(
    start_ms: TimestampMs,
    step_ms: i32,
    n: usize,
    range: TimeRange,
    timestamps_ms: &mut Vec<TimestampMs>,
) -> Option<Range<usize>> {
    let positions = step_positions(start_ms, step_ms, n, range)?;
    put_positions(start_ms, step_ms, positions.clone(), timestamps_ms);
    Some(positions)
}

/// Appends `start_ms + k · step_ms` for each `k` in `positions`.
pub(super) fn put_positions(
    start_ms: TimestampMs,
    step_ms: i32,
    positions: Range<usize>,
    timestamps_ms: &mut Vec<TimestampMs>,
) {
    let step_ms = i64::from(step_ms);
    // A running sum vectorizes well; SSE2 has no 64-bit multiplication.
    let mut t = start_ms.wrapping_add(step_ms.wrapping_mul(positions.start as i64 - 1));
    timestamps_ms.extend(positions.map(move |_| {
        t = t.wrapping_add(step_ms);
        t
    }));
}

/// What [`put_steps`] returns, without the timestamps.
#[inline]
pub(super) fn step_positions(
    start_ms: TimestampMs,
    step_ms: i32,
    n: usize,
    range: TimeRange,
) -> Option<Range<usize>> {
    let (step_ms, all) = (i64::from(step_ms), i64::try_from(n).ok()?);
    if step_ms < i64::from(all > 1) {
        return None;
    }
    start_ms.checked_add(step_ms.checked_mul((all - 1).max(0))?)?;
    let before = |t: TimestampMs| match step_ms {
        _ if t <= start_ms => 0,
        0 => all,
        // A difference that does not fit is larger than any row.
        _ => ((t.saturating_sub(start_ms) - 1) / step_ms + 1).min(all),
    };
    let end = range.end_ms.checked_add(1).map_or(all, before);
    let start = before(range.start_ms).min(end);
    Some(usize::try_from(start).ok()?..usize::try_from(end).ok()?)
}

/// Which of ascending timestamps are in `range`.
#[must_use]
#[inline]
pub fn places_in(timestamps_ms: &[TimestampMs], range: TimeRange) -> Range<usize> {
    let end = timestamps_ms.partition_point(|t| *t <= range.end_ms);
    timestamps_ms[..end].partition_point(|t| *t < range.start_ms)..end
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};

    use super::*;

    #[test]
    fn only_equal_distances_are_a_step() {
        for (timestamps_ms, step) in [
            (&[][..], Some(0)),
            (&[5], Some(0)),
            (&[i64::MIN], Some(0)),
            (&[5, 20], Some(15)),
            (&[-15, 0, 15, 30], Some(15)),
            (&[0, 15, 31], None),
            (&[0, 1 << 31], None),
            (&[0, (1 << 31) - 1], Some(i32::MAX)),
            (&[i64::MIN, i64::MAX], None),
            (&[i64::MAX - 3, i64::MAX], Some(3)),
        ] {
            assert_eq!(step_ms(timestamps_ms), step, "{timestamps_ms:?}");
        }
    }

    #[test]
    fn steps_beyond_the_end_of_time_are_refused() {
        let mut out = Vec::new();
        assert_eq!(put_steps(i64::MAX - 3, 3, 3, TimeRange::ALL, &mut out), None);
        assert_eq!(put_steps(0, -3, 3, TimeRange::ALL, &mut out), None);
        assert_eq!(put_steps(0, 0, 2, TimeRange::ALL, &mut out), None);
        assert_eq!(put_steps(i64::MAX - 3, 3, 2, TimeRange::ALL, &mut out), Some(0..2));
        assert_eq!(out, [i64::MAX - 3, i64::MAX]);
    }

    proptest! {
        #[test]
        fn a_step_gives_back_the_timestamps_of_a_range(
            timestamps in prop_oneof![
                prop::collection::vec(any::<i64>(), 0..2),
                (any::<i64>(), 1..i32::MAX, 0..100_i64).prop_map(|(start, step, n)| {
                    let time = |k| start.checked_add(k * i64::from(step));
                    (0..n).map_while(time).collect()
                }),
            ],
            places in (0..100_usize, 0..100_usize),
            beside_ms in (-1..=1_i64, -1..=1_i64),
        ) {
            let at = |place: usize, beside_ms, otherwise| {
                timestamps.get(place).map_or(otherwise, |t: &i64| t.saturating_add(beside_ms))
            };
            let range =
                TimeRange::new(at(places.0, beside_ms.0, i64::MIN), at(places.1, beside_ms.1, i64::MAX));
            let expected: Vec<i64> =
                timestamps.iter().copied().filter(|t| range.contains(*t)).collect();
            prop_assert_eq!(&timestamps[places_in(&timestamps, range)], &expected);
            if let Some(step) = step_ms(&timestamps) {
                let start = timestamps.first().copied().unwrap_or_default();
                let mut back = Vec::new();
                let places = put_steps(start, step, timestamps.len(), range, &mut back);
                prop_assert_eq!(&timestamps[places.unwrap()], &expected);
                prop_assert_eq!(back, expected);
            }
        }
    }
}
