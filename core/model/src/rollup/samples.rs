//! The rollup of many samples: the loop of merges and of queries over what partitions have.
//!
//! Each pass is a simple loop without branches, which compiles to vector instructions. Counters and constants need only
//! two of them. Rules for NaN would take branches. Such samples are rare, and make the sum NaN: then they are looked at
//! again, one by one.
//!
//! Blocks store these rollups. If the order of additions changes, the last bits of a sum differ between existing blocks and
//! chunks.

use super::Rollup;
use crate::time::TimestampMs;

/// From so many samples on, more lanes pay off: an addition then never waits for the previous one.
const WIDE_SAMPLES_MIN: usize = 64;

/// After so many samples NaN is looked for, so that few others are looked at again.
const CHUNK_SAMPLES: usize = 256;

#[inline]
pub(super) fn roll_up(timestamps_ms: &[TimestampMs], values: &[f64]) -> Rollup {
    if values.len() <= CHUNK_SAMPLES {
        return roll_up_chunk(timestamps_ms, values);
    }
    roll_up_chunks(timestamps_ms, values)
}

#[inline(never)]
fn roll_up_chunks(timestamps_ms: &[TimestampMs], values: &[f64]) -> Rollup {
    let chunks = timestamps_ms.chunks(CHUNK_SAMPLES).zip(values.chunks(CHUNK_SAMPLES));
    chunks.fold(Rollup::EMPTY, |before, (t, v)| before.then(&roll_up_chunk(t, v)))
}

#[inline]
fn roll_up_chunk(t: &[TimestampMs], v: &[f64]) -> Rollup {
    if v.len() < WIDE_SAMPLES_MIN { roll_up_lanes::<2>(t, v) } else { roll_up_lanes::<8>(t, v) }
}

fn roll_up_lanes<const LANES: usize>(t: &[TimestampMs], v: &[f64]) -> Rollup {
    let (&[first_ms, .., last_ms], &[first, .., last]) = (t, v) else { return one_by_one(t, v) };
    let mut sums = [0.0; LANES];
    sums[0] = first;
    let sum: f64 = fold_pairs(v, sums, |sum, _, after| sum + after).iter().sum();
    if sum.is_nan() {
        return one_by_one(t, v);
    }
    let (mut resets, mut changes) = (0_u64, 0_u64);
    for (before, after) in v.iter().zip(&v[1..]) {
        resets = resets.wrapping_add(u64::from(after < before));
        changes = changes.wrapping_add(u64::from(after != before));
    }
    let (min, max, corrections) =
        if resets == 0 { (first, last, 0.0) } else { extremes_and_corrections::<LANES>(v) };
    // All zeros are equal, and of equal values the first one counts. It may be a negative zero.
    let first_zero = || v.iter().copied().find(|v| *v == 0.0).unwrap_or_default();
    let in_order = |extreme: f64| if extreme == 0.0 { first_zero() } else { extreme };
    Rollup {
        count: v.len() as u64,
        first_ms,
        last_ms,
        first,
        last,
        sum,
        min: in_order(min),
        max: in_order(max),
        corrections,
        resets,
        changes,
        is_stale: false,
    }
}

#[inline(never)]
fn one_by_one(t: &[TimestampMs], v: &[f64]) -> Rollup {
    t.iter().zip(v).fold(Rollup::EMPTY, |before, (t, v)| before.then(&Rollup::of(*t, *v)))
}

fn extremes_and_corrections<const LANES: usize>(v: &[f64]) -> (f64, f64, f64) {
    let less = |a: f64, b: f64| if a < b { a } else { b };
    let greater = |a: f64, b: f64| if a > b { a } else { b };
    let min = fold_pairs(v, [v[0]; LANES], |min, _, after| less(min, after));
    let max = fold_pairs(v, [v[0]; LANES], |max, _, after| greater(max, after));
    let corrections = fold_pairs(v, [0.0; LANES], |sum, before, after| {
        sum + if after < before { before } else { 0.0 }
    });
    (
        min.into_iter().fold(v[0], less),
        max.into_iter().fold(v[0], greater),
        corrections.iter().sum(),
    )
}

/// Folds each pair of consecutive values into one of the lanes, in turn.
#[inline]
fn fold_pairs<const LANES: usize>(
    v: &[f64],
    mut lanes: [f64; LANES],
    fold: impl Fn(f64, f64, f64) -> f64,
) -> [f64; LANES] {
    let (before, rest_before) = v[..v.len() - 1].as_chunks::<LANES>();
    let (after, rest_after) = v[1..].as_chunks::<LANES>();
    for (before, after) in before.iter().zip(after) {
        lanes = std::array::from_fn(|lane| fold(lanes[lane], before[lane], after[lane]));
    }
    for (lane, (before, after)) in lanes.iter_mut().zip(rest_before.iter().zip(rest_after)) {
        *lane = fold(*lane, *before, *after);
    }
    lanes
}
