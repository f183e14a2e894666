//! Which point has taken each millisecond of a series, for protocols with finer timestamps or with none.
//!
//! A partition takes a second sample with the same millisecond and value for a retry. Only the gateway sees the rest of the
//! timestamp, so only it can tell that a point would be lost.
//!
//! The table has a fixed size, and each bucket forgets its oldest entry. A point that it has forgotten, or that another
//! gateway has received, is left to the partition. It never affects the timestamp of a point that has one, so retries stay
//! idempotent on every gateway.

use model::TimestampMs;

/// 65,536 entries in 1 MiB. After 10,000 further points, 99.6% are still known.
const BUCKET_BITS: u32 = 14;
const BUCKET_ENTRIES: usize = 4;

/// Odd, so that the milliseconds of a series never share a key.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The latest points of all series.
#[derive(Debug, Default)]
pub(crate) struct RecentPoints {
    /// Empty until the first point. The newest entry of a bucket is its first.
    buckets: Vec<[Entry; BUCKET_ENTRIES]>,
    last_request: u32,
}

/// What distinguishes the points of one series and millisecond.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PointIdentity {
    /// Nanoseconds after the millisecond, or [`Self::NO_TIMESTAMP`].
    pub(crate) nanoseconds: u32,
    /// From [`RecentPoints::next_request`].
    pub(crate) request: u32,
}

/// Whether a point gets its millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MillisecondClaim {
    /// It is the first point, or a retry of that.
    Granted,
    /// The same request has a point with exactly its timestamp.
    Repeated,
    /// The millisecond belongs to a point with another timestamp, or with none.
    Taken,
}

#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    /// A hash of series and millisecond.
    key: u64,
    point: PointIdentity,
}

impl PointIdentity {
    /// A point without a timestamp is never a retry of another one.
    pub(crate) const NO_TIMESTAMP: u32 = u32::MAX;
}

impl RecentPoints {
    pub(crate) const fn next_request(&mut self) -> u32 {
        self.last_request = self.last_request.wrapping_add(1);
        self.last_request
    }

    /// Forgets all points. Call it when refs may have come to mean other series.
    pub(super) fn clear(&mut self) {
        self.buckets = Vec::new();
    }

    /// Assigns a millisecond of a series to `point`, unless another point has it. `series` is a well-mixed hash.
    #[inline]
    pub(crate) fn claim(
        &mut self,
        series: u64,
        timestamp_ms: TimestampMs,
        point: PointIdentity,
    ) -> MillisecondClaim {
        if self.buckets.is_empty() {
            self.buckets = vec![[Entry::default(); BUCKET_ENTRIES]; 1 << BUCKET_BITS];
        }
        let key = series.wrapping_add(timestamp_ms.cast_unsigned().wrapping_mul(SPREAD));
        let bucket = &mut self.buckets[((key >> 32) as usize) >> (32 - BUCKET_BITS)];
        let Some(Entry { point: owner, .. }) = bucket.iter_mut().find(|entry| entry.key == key)
        else {
            bucket.copy_within(..BUCKET_ENTRIES - 1, 1);
            bucket[0] = Entry { key, point };
            return MillisecondClaim::Granted;
        };
        if owner.nanoseconds != point.nanoseconds
            || point.nanoseconds == PointIdentity::NO_TIMESTAMP
        {
            MillisecondClaim::Taken
        } else if std::mem::replace(owner, point) == point {
            MillisecondClaim::Repeated
        } else {
            MillisecondClaim::Granted
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MillisecondClaim::{Granted, Repeated, Taken};
    use super::*;

    #[test]
    fn a_millisecond_belongs_to_its_first_point_and_to_retries_of_that() {
        let (mut points, none) = (RecentPoints::default(), PointIdentity::NO_TIMESTAMP);
        for (series, timestamp_ms, nanoseconds, request, expected) in [
            (1, 5, 100, 1, Granted),
            (1, 5, 100, 1, Repeated),
            (1, 5, 200, 1, Taken),
            (1, 5, 200, 2, Taken),
            (1, 5, 100, 3, Granted),
            (1, 5, 100, 3, Repeated),
            (1, 5, none, 4, Taken),
            (2, 5, 200, 4, Granted),
            (1, 6, none, 4, Granted),
            (1, 6, none, 4, Taken),
            (1, 6, none, 5, Taken),
        ] {
            let point = PointIdentity { nanoseconds, request };
            let claim = points.claim(series, timestamp_ms, point);
            assert_eq!(claim, expected, "{series} {timestamp_ms} {point:?}");
        }
    }

    #[test]
    fn a_full_table_grants_new_milliseconds_and_knows_the_latest() {
        let mut points = RecentPoints::default();
        let mut claim = |timestamp_ms, nanoseconds| {
            points.claim(1, timestamp_ms, PointIdentity { nanoseconds, request: 0 })
        };
        assert!((0..200_000).all(|timestamp_ms| claim(timestamp_ms, 0) == Granted));
        assert!((199_000..200_000).all(|timestamp_ms| claim(timestamp_ms, 1) == Taken));
        assert_eq!(claim(0, 1), Granted);
    }
}
