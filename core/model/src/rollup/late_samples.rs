//! Adds samples to finished rollups, whose own samples may have expired.
//!
//! ```text
//!  rollup            first ├─────────┤ last
//!  samples        ●        ●  ●  ●   ●     ●      all of its samples are there: it is computed again
//!  samples        ●           ○            ●      they are not: ● are added, and ○ counts as a duplicate
//! ```
//!
//! A rollup does not know the timestamps between its first and its last one. Shipments and writes are repeated, so a sample
//! there must not count again. That also makes this idempotent: merges and queries apply it to the same rollups.

use super::{RolledValues, SampleRollup};
use crate::time::TimestampMs;

impl<R: SampleRollup> RolledValues<R> {
    /// Adds ascending samples, which `of` rolls up. Where they are, windows are `width_ms` wide.
    pub fn add_samples(
        &mut self,
        of: impl Fn(&[TimestampMs], &[R::Sample]) -> R,
        timestamps_ms: &[TimestampMs],
        values: &[R::Sample],
        width_ms: i64,
    ) {
        let (mut t, mut v) = (timestamps_ms, values);
        while let [first_ms, ..] = t {
            let end_ms = first_ms.saturating_add((-first_ms).rem_euclid(width_ms));
            let count = t.partition_point(|t| *t <= end_ms);
            match self.ends_ms.binary_search(&end_ms) {
                Ok(at) => {
                    self.rollups[at] = joined(&self.rollups[at], &of, &t[..count], &v[..count]);
                }
                Err(at) => {
                    self.ends_ms.insert(at, end_ms);
                    self.rollups.insert(at, of(&t[..count], &v[..count]));
                }
            }
            (t, v) = (&t[count..], &v[count..]);
        }
    }
}

/// A rollup with samples of its window.
fn joined<R: SampleRollup>(
    old: &R,
    of: &impl Fn(&[TimestampMs], &[R::Sample]) -> R,
    t: &[TimestampMs],
    v: &[R::Sample],
) -> R {
    let (first_ms, last_ms) = old.times_ms();
    let (start, end) = (t.partition_point(|t| *t < first_ms), t.partition_point(|t| *t <= last_ms));
    let inside = of(&t[start..end], &v[start..end]);
    if old.count() == 0 || (inside.count() >= old.count() && inside.times_ms() == old.times_ms()) {
        return of(t, v);
    }
    of(&t[..start], &v[..start]).then(old).then(&of(&t[end..], &v[end..]))
}

#[cfg(test)]
mod tests {
    use crate::rollup::{RolledSeries, Rollup};

    fn with(mut rolled: RolledSeries, times: &[i64]) -> RolledSeries {
        let values: Vec<f64> = times.iter().map(|t| (t % 7) as f64).collect();
        rolled.add_samples(Rollup::of_samples, times, &values, 10);
        rolled
    }

    #[test]
    fn each_sample_counts_once_whether_or_not_the_older_ones_have_expired() {
        let old = [13, 15, 17, 40];
        for (samples, expected) in [
            (&[][..], &old[..]),
            (&[13, 14, 15, 17, 19], &[13, 14, 15, 17, 19, 40]),
            (&[5, 11, 20, 21, 41], &[5, 11, 13, 15, 17, 20, 21, 40, 41]),
            (&[15, 17, 18, 40], &[13, 15, 17, 18, 40]),
            (&[14, 15, 16], &old),
        ] {
            let once = with(with(RolledSeries::default(), &old), samples);
            assert_eq!(once, with(RolledSeries::default(), expected), "{samples:?}");
            assert_eq!(with(once.clone(), samples), once, "{samples:?} again");
        }
    }
}
