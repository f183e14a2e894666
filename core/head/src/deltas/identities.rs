//! The deltas that a leader has counted recently, so that it can tell a retry from another delta of the same millisecond.
//!
//! They are only in its memory, so it must know when a missing identity proves something. Each counted delta leaves a sample at
//! its timestamp. So if a series' newest sample was at `t` when its identities began to be kept, those of all later timestamps are
//! complete. Anything that may count a delta without recording it clears all identities.

use hashbrown::{HashMap, HashSet};
use model::{SeriesRef, TimestampMs};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Delta;
use crate::lookup::StoredValue;

/// Identities are kept for at least this long, and at most twice as long. The OpenTelemetry Collector retries for five minutes.
const GENERATION_MS: i64 = 600_000;
/// Deltas that end a generation early. With as many series, two generations take less than 14 MiB.
const GENERATION_DELTAS_MAX: usize = 200_000;

/// The recent deltas of one partition.
#[derive(Debug, Default)]
pub struct DeltaIdentities {
    term: u64,
    now_ms: TimestampMs,
    /// When `current` began.
    since_ms: TimestampMs,
    current: IdentitySet,
    previous: IdentitySet,
}

/// One generation.
#[derive(Debug, Default)]
struct IdentitySet {
    keys: HashSet<u64>,
    /// The newest sample of each series before its first delta in this generation.
    newest_ms: HashMap<u32, TimestampMs>,
}

/// What a frame adds once it is applied. Series are as in [`Delta::series`].
#[derive(Debug, Default)]
pub(super) struct CountedDeltas {
    /// Each series with its newest sample before the frame.
    pub(super) series: Vec<(u32, TimestampMs)>,
    identities: Vec<(u32, u64)>,
    /// An older gateway has sent a delta without its source.
    is_incomplete: bool,
}

impl DeltaIdentities {
    /// Drops what has expired, or belongs to another term. Call it before each entry with deltas.
    pub fn advance(&mut self, term: u64, now_ms: TimestampMs) {
        let age_ms = now_ms.saturating_sub(self.since_ms);
        if term != self.term || !(0..2 * GENERATION_MS).contains(&age_ms) {
            *self = Self { term, since_ms: now_ms, ..Self::default() };
        } else if age_ms >= GENERATION_MS {
            self.previous = std::mem::take(&mut self.current);
            self.since_ms += GENERATION_MS;
        }
        self.now_ms = now_ms;
    }

    /// Drops all identities. Call it when the outcome of an entry is unknown.
    pub fn clear(&mut self) {
        (self.current, self.previous) = Default::default();
    }

    /// Whether `delta` has been counted.
    pub(super) fn contains(&self, delta: &Delta) -> bool {
        let key = identity(delta).map(|identity| key(delta.series, identity));
        key.is_some_and(|key| self.current.keys.contains(&key) || self.previous.keys.contains(&key))
    }

    /// Whether [`DeltaIdentities::contains`] would know if `delta` had been counted.
    pub(super) fn covers(&self, delta: &Delta) -> bool {
        let mut generations = [&self.previous, &self.current].into_iter();
        let newest_ms = generations.find_map(|it| it.newest_ms.get(&delta.series));
        delta.start().source.is_some() && newest_ms.is_some_and(|newest_ms| delta.t > *newest_ms)
    }

    /// Adds the deltas of an applied frame. `resolve` gives the ref of a series.
    pub(super) fn record(&mut self, counted: CountedDeltas, resolve: impl Fn(u32) -> SeriesRef) {
        let added = counted.identities.len().max(counted.series.len());
        if counted.is_incomplete || added > GENERATION_DELTAS_MAX {
            return self.clear();
        }
        // Only between frames, so that a generation has all deltas after its `newest_ms`.
        if self.current.keys.len().max(self.current.newest_ms.len()) + added > GENERATION_DELTAS_MAX
        {
            self.previous = std::mem::take(&mut self.current);
            self.since_ms = self.now_ms;
        }
        for (series, newest_ms) in counted.series {
            self.current.newest_ms.entry(resolve(series).0).or_insert(newest_ms);
        }
        for (series, identity) in counted.identities {
            self.current.keys.insert(key(resolve(series).0, identity));
        }
    }
}

impl CountedDeltas {
    #[inline]
    pub(super) fn push(&mut self, delta: &Delta) {
        match identity(delta) {
            Some(identity) => self.identities.push((delta.series, identity)),
            None => self.is_incomplete = true,
        }
    }
}

/// A hash of the source, which includes the timestamp, and the value.
#[inline]
fn identity(delta: &Delta) -> Option<u64> {
    let mix = |hash: u64, word: u64| xxh3_64_with_seed(&word.to_le_bytes(), hash);
    let hash = mix(delta.start().source?, delta.t.cast_unsigned());
    Some(match &delta.value {
        StoredValue::Float(bits) => mix(hash, *bits),
        StoredValue::Histogram(value) => {
            let numbers = [value.count, value.sum, value.zero_count, value.schema.into()];
            let mut hash = numbers.into_iter().map(f64::to_bits).fold(hash, mix);
            for side in [&value.positive, &value.negative] {
                let spans = side.spans.iter().flat_map(|it| [it.offset.cast_unsigned(), it.length]);
                let counts = side.counts.iter().copied().map(f64::to_bits);
                hash = spans.map(u64::from).chain(counts).fold(mix(hash, 0), mix);
            }
            hash
        }
    })
}

#[inline]
fn key(series: u32, identity: u64) -> u64 {
    xxh3_64_with_seed(&series.to_le_bytes(), identity)
}

#[cfg(test)]
mod tests {
    use model::frame::DeltaStart;

    use super::*;

    fn delta(t: TimestampMs) -> Delta {
        Delta { series: 0, t, start_ms: DeltaStart::encode(t, 0, 0), value: StoredValue::Float(0) }
    }

    /// Records deltas at `times`, as one frame.
    fn record(identities: &mut DeltaIdentities, times: std::ops::Range<i64>) {
        let mut counted = CountedDeltas { series: vec![(0, times.start - 1)], ..<_>::default() };
        times.for_each(|t| counted.push(&delta(t)));
        identities.record(counted, SeriesRef);
    }

    fn knowledge(identities: &DeltaIdentities, t: TimestampMs) -> [bool; 2] {
        [identities.contains(&delta(t)), identities.covers(&delta(t))]
    }

    #[test]
    fn an_identity_is_dropped_together_with_the_claim_to_know_it() {
        let generation = i64::try_from(GENERATION_DELTAS_MAX).unwrap();
        // The term, the time and the number of deltas of two further frames.
        for (term, step_ms, deltas, is_kept) in [
            (1, GENERATION_MS - 1, 1, true),
            (1, GENERATION_MS, 1, false),
            (1, 0, generation / 2, true),
            (1, 0, generation, false),
            (2, 0, 1, false),
        ] {
            let mut identities = DeltaIdentities::default();
            identities.advance(1, 0);
            record(&mut identities, 5..6);
            for n in 0..2 {
                identities.advance(term, (n + 1) * step_ms);
                record(&mut identities, 6 + n * deltas..6 + (n + 1) * deltas);
            }
            assert_eq!(knowledge(&identities, 4), [false; 2]);
            assert_eq!(knowledge(&identities, 5), [is_kept; 2], "{term} {step_ms} {deltas}");
            assert_eq!(knowledge(&identities, 6), [true; 2]);
        }
    }
}
