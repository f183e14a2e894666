//! The rollup of many samples: the loop of merges and of queries over what partitions have.
//!
//! It takes some 2 ns a sample when five minutes are rolled up, because it has no branches and two lanes, so that no
//! number waits for the one before it. Rules for NaN would take branches. Such samples are rare, and make the sum NaN:
//! then they are looked at again, one by one.

use super::Rollup;
use crate::time::TimestampMs;

/// How many numbers are worked on at once.
const LANES: usize = 2;

/// After so many samples NaN is looked for, so that few others are looked at again.
const CHUNK_SAMPLES: usize = 256;

pub(super) fn roll_up(timestamps_ms: &[TimestampMs], values: &[f64]) -> Rollup {
    if values.len() <= CHUNK_SAMPLES {
        return roll_up_chunk(timestamps_ms, values);
    }
    let chunks = timestamps_ms.chunks(CHUNK_SAMPLES).zip(values.chunks(CHUNK_SAMPLES));
    chunks.fold(Rollup::EMPTY, |before, (t, v)| before.then(&roll_up_chunk(t, v)))
}

fn roll_up_chunk(t: &[TimestampMs], v: &[f64]) -> Rollup {
    let one_by_one = || {
        let samples = t.iter().zip(v);
        samples.fold(Rollup::EMPTY, |before, (t, v)| before.then(&Rollup::of(*t, *v)))
    };
    let ([first_ms, .., last_ms], [first, .., last]) = (t, v) else { return one_by_one() };
    let lanes = Lanes::of(*first, v);
    let (sum, min, max) = (lanes.sum.iter().sum::<f64>(), lanes.min(), lanes.max());
    if sum.is_nan() {
        return one_by_one();
    }
    // All zeros are equal, and of equal values the first one counts. It may be a negative zero.
    let first_zero = || v.iter().copied().find(|v| *v == 0.0).unwrap_or_default();
    let in_order = |extreme: f64| if extreme == 0.0 { first_zero() } else { extreme };
    let count = v.len() as u64;
    Rollup {
        count,
        first_ms: *first_ms,
        last_ms: *last_ms,
        first: *first,
        last: *last,
        sum,
        min: in_order(min),
        max: in_order(max),
        corrections: lanes.corrections.iter().sum(),
        resets: count - 1 - lanes.rises.iter().sum::<u64>(),
        changes: lanes.changes.iter().sum(),
        is_stale: false,
    }
}

/// What numbers come to, each lane having every other one.
struct Lanes {
    sum: [f64; LANES],
    min: [f64; LANES],
    max: [f64; LANES],
    corrections: [f64; LANES],
    /// How often a value is not less than the one before.
    rises: [u64; LANES],
    changes: [u64; LANES],
}

impl Lanes {
    fn of(first: f64, v: &[f64]) -> Self {
        let mut lanes = Self {
            sum: [0.0; LANES],
            min: [first; LANES],
            max: [first; LANES],
            corrections: [0.0; LANES],
            rises: [0; LANES],
            changes: [0; LANES],
        };
        lanes.sum[0] = first;
        let (before, (after, rest)) = (v.as_chunks::<LANES>().0, v[1..].as_chunks::<LANES>());
        for (before, after) in before.iter().zip(after) {
            (0..LANES).for_each(|lane| lanes.add(lane, before[lane], after[lane]));
        }
        let rest_before = &v[v.len() - 1 - rest.len()..];
        for (lane, (before, after)) in rest_before.iter().zip(rest).enumerate() {
            lanes.add(lane, *before, *after);
        }
        lanes
    }

    #[inline]
    fn add(&mut self, lane: usize, before: f64, after: f64) {
        self.sum[lane] += after;
        self.min[lane] = if after < self.min[lane] { after } else { self.min[lane] };
        self.max[lane] = if after > self.max[lane] { after } else { self.max[lane] };
        // Resets are looked for in two ways: one that served both would become a branch, which is as good as random for
        // gauges. So would a look for overflows, and there are never so many samples.
        self.corrections[lane] += if after < before { before } else { 0.0 };
        self.rises[lane] = self.rises[lane].wrapping_add(u64::from(after >= before));
        self.changes[lane] = self.changes[lane].wrapping_add(u64::from(after != before));
    }

    fn min(&self) -> f64 {
        self.min.into_iter().reduce(|min, of| if of < min { of } else { min }).unwrap_or_default()
    }

    fn max(&self) -> f64 {
        self.max.into_iter().reduce(|max, of| if of > max { of } else { max }).unwrap_or_default()
    }
}
