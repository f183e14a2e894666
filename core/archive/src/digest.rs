//! What goes into files and what is read back of them, in four numbers to compare.
//!
//! The manifests of imported days have it, so a change of the hash needs a new format of these.

use std::sync::Arc;

use model::rollup::{DetailedRollup, HistogramRollup};
use model::sample::is_stale;
use model::{Histogram, Labels, Rollup};
use serde::{Deserialize, Serialize};

use crate::raw::DaySamples;

/// An odd number without a pattern, and another one.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
const SPREAD_VALUE: u64 = 0xbf58_476d_1ce4_e5b9;

/// Series, samples or rollups, and a hash over their labels, times, start timestamps and bits. The order of series does not
/// matter.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeriesDigest {
    /// The number of series.
    pub series: u64,
    /// The number of samples or rollups.
    pub samples: u64,
    /// Samples that are no staleness markers, or from which the rollups come: the same in all tiers.
    pub live: u64,
    hash: u64,
}

/// A value that has to come back to the bit.
pub trait Bits {
    /// The bits, or a hash over all of them.
    fn bits(&self) -> u64;

    /// As [`SeriesDigest::live`].
    fn live(&self) -> u64;
}

impl SeriesDigest {
    /// Adds the digest of other series.
    pub const fn extend(&mut self, other: Self) {
        self.series += other.series;
        self.samples += other.samples;
        self.live += other.live;
        self.hash = self.hash.wrapping_add(other.hash);
    }

    /// Adds a series; nothing if it has no samples.
    pub fn add<V: Bits>(&mut self, labels: &Labels, samples: DaySamples<'_, V>) {
        if samples.values.is_empty() {
            return;
        }
        let mut hash = labels.prometheus_hash();
        for (t, value) in samples.timestamps_ms.iter().zip(samples.values) {
            let sample = t.cast_unsigned().wrapping_mul(SPREAD)
                ^ value.bits().wrapping_mul(SPREAD_VALUE).rotate_left(32);
            hash = mix(hash, sample);
        }
        // One that is not known is 0, and a file has none if none is known.
        for (t, start_ms) in samples.timestamps_ms.iter().zip(samples.starts_ms) {
            if *start_ms != 0 {
                hash = mix(mix(hash, t.cast_unsigned()), start_ms.cast_unsigned());
            }
        }
        self.series += 1;
        self.samples += samples.values.len() as u64;
        self.live += samples.values.iter().map(Bits::live).sum::<u64>();
        self.hash = self.hash.wrapping_add(mix(hash, hash >> 32));
    }
}

#[inline]
const fn mix(hash: u64, word: u64) -> u64 {
    (hash.rotate_left(29) ^ word).wrapping_mul(SPREAD)
}

impl Bits for f64 {
    #[inline]
    fn bits(&self) -> u64 {
        self.to_bits()
    }

    #[inline]
    fn live(&self) -> u64 {
        u64::from(!is_stale(*self))
    }
}

impl Bits for Rollup {
    fn bits(&self) -> u64 {
        let Self { first, last, sum, min, max, corrections, .. } = self;
        let doubles = [first, last, sum, min, max, corrections].map(|number| number.to_bits());
        let times = [self.first_ms, self.last_ms].map(i64::cast_unsigned);
        let counts = [self.count, self.resets, self.changes];
        // Separate loops are unrolled; a chain is not.
        let add = |hash, words: &[u64]| words.iter().copied().fold(hash, mix);
        add(add(add(u64::from(self.is_stale), &doubles), &times), &counts)
    }

    fn live(&self) -> u64 {
        self.count
    }
}

impl Bits for DetailedRollup {
    fn bits(&self) -> u64 {
        let rollup = self.rollup.bits();
        let Some(distribution) = &self.distribution else { return rollup };
        let buckets = distribution.buckets.iter();
        let buckets =
            buckets.map(|it| u64::from(it.number.cast_unsigned()) << 32 | u64::from(it.count));
        buckets.fold(mix(rollup, distribution.variance.to_bits()), mix)
    }

    fn live(&self) -> u64 {
        self.rollup.count
    }
}

impl Bits for HistogramRollup {
    fn bits(&self) -> u64 {
        let Self { first, last, sum, corrections, .. } = self;
        let times = [self.first_ms, self.last_ms].map(i64::cast_unsigned);
        let numbers = [self.count, self.resets, self.changes].into_iter().chain(times);
        let hash = numbers.fold(u64::from(self.is_stale), mix);
        let rest = [sum, corrections].map(|it| it.as_ref().map_or(0, Bits::bits));
        [first.bits(), last.bits()].into_iter().chain(rest).fold(hash, mix)
    }

    fn live(&self) -> u64 {
        self.count
    }
}

impl Bits for Arc<Histogram> {
    fn bits(&self) -> u64 {
        // Of a staleness marker nothing else is kept.
        if self.is_stale() {
            return self.sum.to_bits();
        }
        let numbers = [self.zero_threshold, self.zero_count, self.count, self.sum];
        let mut hash = u64::from(self.schema.cast_unsigned()) << 8 | self.hint as u64;
        for number in numbers.iter().chain(&*self.custom_bounds) {
            hash = mix(hash, number.to_bits());
        }
        for side in [&self.positive, &self.negative] {
            hash = mix(hash, side.counts.len() as u64);
            for span in &side.spans {
                let place = u64::from(span.offset.cast_unsigned()) << 32 | u64::from(span.length);
                hash = mix(hash, place);
            }
            for count in &side.counts {
                hash = mix(hash, count.to_bits());
            }
        }
        hash
    }

    fn live(&self) -> u64 {
        u64::from(!self.is_stale())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(
        value: &str,
        timestamps_ms: &[i64],
        values: &[f64],
        starts_ms: &[i64],
    ) -> SeriesDigest {
        let mut digest = SeriesDigest::default();
        let labels = Labels::from_pairs([("a", value)]);
        digest.add(&labels, DaySamples { timestamps_ms, values, starts_ms });
        digest
    }

    #[test]
    fn whatever_differs_shows() {
        let whole = digest("1", &[1, 2, 3], &[1.0, 0.0, 5.0], &[0, 7, 0]);
        assert_eq!(whole, digest("1", &[1, 2, 3], &[1.0, 0.0, 5.0], &[0, 7, 0]));
        for other in [
            digest("2", &[1, 2, 3], &[1.0, 0.0, 5.0], &[0, 7, 0]),
            digest("1", &[1, 2, 4], &[1.0, 0.0, 5.0], &[0, 7, 0]),
            digest("1", &[1, 2, 3], &[0.0, 1.0, 5.0], &[0, 7, 0]),
            digest("1", &[1, 2, 3], &[1.0, -0.0, 5.0], &[0, 7, 0]),
            digest("1", &[1, 2, 3], &[1.0, 0.0, 5.0], &[7, 0, 0]),
            digest("1", &[1, 2, 3], &[1.0, 0.0, 5.0], &[]),
            digest("1", &[1, 2], &[1.0, 0.0], &[0, 7]),
        ] {
            assert_ne!(whole, other);
        }
        assert_eq!(digest("1", &[1], &[1.0], &[0]), digest("1", &[1], &[1.0], &[]));
        assert_eq!(digest("1", &[], &[], &[]), SeriesDigest::default());
    }
}
