//! Finds the width of a chunk's windows, and the times for which a store is asked for finer data.
//!
//! A store gateway sends the coarsest blocks that a request allows, and fills their gaps with finer blocks, never with
//! coarser ones. So only a request for hours shows all that it has. Finer data is then requested for the times of the
//! windows in that response. Where nothing is downsampled, one request is enough.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use model::{Labels, Tier, TimeRange, TimestampMs};
use promql::account::Account;

use crate::SourceError;
use crate::charge::Charge;

/// Thanos' coarsest resolution.
pub(crate) const HOUR_MS: i64 = 3_600_000;

/// Neither Thanos nor a Varve cluster has only windows of more recent times.
pub(super) const ALWAYS_RAW_MS: i64 = 24 * HOUR_MS;

/// What the responses of one store have covered so far.
pub(super) struct Coverage {
    /// The whole hours that are read.
    range: TimeRange,
    /// The times of all windows.
    downsampled: Option<TimeRange>,
    /// For each series: the ends of its windows of an hour or more, up to its oldest raw sample.
    hourly: HashMap<u64, TimeRange>,
    hasher: RandomState,
    charge: Charge,
}

impl Coverage {
    pub(super) fn new(range: TimeRange, account: &Account) -> Self {
        let (hourly, hasher, charge) = (HashMap::new(), RandomState::new(), Charge::new(account));
        Self { range, downsampled: None, hourly, hasher, charge }
    }

    /// Notes a chunk whose windows have the timestamps `ends`.
    pub(super) fn add_windows(
        &mut self,
        labels: &Labels,
        tier: Tier,
        ends: TimeRange,
    ) -> Result<(), SourceError> {
        let start_ms = ends.start_ms.saturating_sub(tier.resolution_ms().unwrap_or(0));
        let times = TimeRange::new(start_ms, ends.end_ms);
        self.downsampled = Some(self.downsampled.map_or(times, |all| hull(all, times)));
        if tier >= Tier::OneHour {
            let first_end_ms = self.range.start_ms + HOUR_MS - 1;
            let ends =
                TimeRange::new(ends.start_ms.max(first_end_ms.min(ends.end_ms)), ends.end_ms);
            let all = self.hourly.entry(self.hasher.hash_one(labels.encoded())).or_insert(ends);
            *all = hull(*all, ends);
        }
        self.charge.grow_to(self.hourly.capacity() * size_of::<(u64, TimeRange)>())
    }

    /// Notes a raw chunk. Retention deletes the oldest blocks first, so all later raw samples exist too.
    pub(super) fn add_raw(&mut self, labels: &Labels, start_ms: TimestampMs) {
        if !self.hourly.is_empty()
            && let Some(ends) = self.hourly.get_mut(&self.hasher.hash_one(labels.encoded()))
            && start_ms <= ends.end_ms
        {
            // The window that has this sample ends at it or later.
            ends.end_ms = start_ms.saturating_sub(1);
        }
    }

    /// When windows may hide raw samples.
    pub(super) fn downsampled(&self) -> Option<TimeRange> {
        self.downsampled.map(|it| it.intersection(self.range)).filter(|it| !it.is_empty())
    }

    /// When some series has nothing finer than hours so far.
    pub(super) fn hourly(&self) -> Option<TimeRange> {
        let ends = self.hourly.values().copied().filter(|ends| !ends.is_empty()).reduce(hull)?;
        let times = TimeRange::new(ends.start_ms.saturating_sub(HOUR_MS), ends.end_ms);
        Some(times.intersection(self.range)).filter(|it| !it.is_empty())
    }
}

fn hull(a: TimeRange, b: TimeRange) -> TimeRange {
    TimeRange::new(a.start_ms.min(b.start_ms), a.end_ms.max(b.end_ms))
}

/// The whole hours around `range`, whose ends are far from the limits of their type.
pub(crate) const fn whole_hours(range: TimeRange) -> TimeRange {
    let TimeRange { start_ms, end_ms } = range;
    let last_ms = end_ms - end_ms.rem_euclid(HOUR_MS) + HOUR_MS - 1;
    TimeRange::new(start_ms - start_ms.rem_euclid(HOUR_MS), last_ms)
}

/// The tier of a chunk, which the StoreAPI does not state. All of its timestamps `ends_ms` but the last one are the last
/// millisecond of a window. `first_ms` is the time of its first raw sample, if that is known.
pub(super) fn tier_of(ends_ms: &[TimestampMs], first_ms: Option<TimestampMs>, asked: Tier) -> Tier {
    let Some((last_ms, aligned_ms)) = ends_ms.split_last() else { return asked };
    let width = |tier: Tier| tier.resolution_ms().unwrap_or(1);
    let mut possible = [Tier::FiveMinutes, Tier::OneHour, Tier::OneDay]
        .into_iter()
        .filter(|tier| aligned_ms.iter().all(|t| t.rem_euclid(width(*tier)) == width(*tier) - 1));
    let coarsest = possible.clone().next_back().unwrap_or(Tier::FiveMinutes);
    match first_ms {
        _ if aligned_ms.len() > 1 => coarsest,
        // So few windows can be aligned by chance. A finer tier is right too if its windows have all samples.
        Some(first_ms) => {
            let has_all = |tier: &Tier| {
                let window = |t: TimestampMs| t.div_euclid(width(*tier));
                window(first_ms) == window(ends_ms[0])
                    && (aligned_ms.is_empty()
                        || *tier >= asked
                        || window(*last_ms) <= window(ends_ms[0]) + 1)
            };
            possible.find(has_all).unwrap_or(coarsest.min(asked))
        }
        None => coarsest.min(asked),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tier_of_a_chunk_follows_from_its_timestamps() {
        let at = |minutes: i64| minutes * 60_000 - 1;
        for (ends, first, expected) in [
            (&[55, 60, 62][..], Some(51), Tier::FiveMinutes),
            (&[60, 120, 130], Some(58), Tier::OneHour),
            (&[1440, 2880, 3000], None, Tier::OneDay),
            (&[1440, 1443], Some(1437), Tier::FiveMinutes),
            (&[1440, 1470], Some(1437), Tier::OneHour),
            (&[1440, 1600], Some(1400), Tier::OneHour),
            (&[55, 200], Some(52), Tier::FiveMinutes),
            (&[58], Some(2), Tier::OneHour),
            (&[58], Some(57), Tier::FiveMinutes),
            (&[1400], Some(2), Tier::OneDay),
            (&[58], None, Tier::OneHour),
        ] {
            let ends: Vec<_> = ends.iter().copied().map(at).collect();
            assert_eq!(tier_of(&ends, first.map(at), Tier::OneHour), expected, "{ends:?}");
        }
    }
}
