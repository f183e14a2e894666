//! Whether senders should retry new series later, because a split is about to make room for them.
//!
//! A split copies a partition. So one that grows fast defers new series before it is too large for that, and any other only
//! instead of refusing them. The time is limited for the whole node, so neither a new leader nor a new partition extends it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::PartitionId;
use parking_lot::Mutex;
use proto::raft::MemoryPressure;
use tokio::time::Instant;
use tracing::{info, warn};

use super::Gate;

/// How long a node defers new series. It does so again only after it has had enough memory for as long.
const DEFERRAL_MAX: Duration = Duration::from_secs(600);
/// Per series. A split starts without waiting when less than 2 KiB are left, and needs 1 KiB for the copy.
const SERIES_BYTES: u64 = 1_500;
/// A partition may grow by this part of its series, so that ordinary churn does not stall senders.
const GROWTH_DIVISOR: u64 = 16;

/// What the health check has found, and since when.
#[derive(Debug, Default)]
pub(super) struct Deferral(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The partitions whose split would make room, each with the fewest series that it has had since.
    splitting: BTreeMap<PartitionId, u64>,
    period: Option<Period>,
}

#[derive(Debug)]
struct Period {
    started: Instant,
    /// When memory was last too short for a copy.
    short: Instant,
    has_warned: bool,
}

impl Gate {
    /// Whether a copy of so many `series` is about to become too large.
    fn lacks_memory_for_copy(&self, series: u64) -> bool {
        self.lacks_memory_for(series.saturating_mul(SERIES_BYTES))
    }

    /// Takes the partitions that are `splitting`, or can be, with a gain of memory; and the series of the `largest` replica.
    pub(crate) fn note_splits(&self, splitting: BTreeSet<PartitionId>, largest: u64) {
        let is_short = self.lacks_memory_for_copy(largest);
        let mut state = self.shared.deferral.0.lock();
        state.splitting.retain(|id, _| splitting.contains(id));
        for id in splitting {
            state.splitting.entry(id).or_insert(u64::MAX);
        }
        if let Some(period) = state.period.as_mut().filter(|_| is_short) {
            period.short = Instant::now();
        }
        state.period.take_if(|period| period.short.elapsed() >= DEFERRAL_MAX);
    }

    /// Whether the new series of `partition`, which has `series`, are deferred. The first time starts the period.
    pub(crate) fn defers_series(&self, partition: PartitionId, series: u64) -> bool {
        let mut state = self.shared.deferral.0.lock();
        let Some(fewest) = state.splitting.get_mut(&partition) else { return false };
        *fewest = series.min(*fewest);
        let has_grown = series - *fewest > *fewest / GROWTH_DIVISOR;
        let would_refuse = self.series_shortage().is_some()
            || self.follower_pressure(partition) != MemoryPressure::None;
        if !would_refuse && !self.lacks_memory_for_copy(if has_grown { series } else { 0 }) {
            return false;
        }
        let now = Instant::now();
        let period = state.period.get_or_insert_with(|| {
            info!(partition = partition.0, "deferring new series until a split has made room");
            Period { started: now, short: now, has_warned: false }
        });
        period.short = now;
        let is_over = now.duration_since(period.started) >= DEFERRAL_MAX;
        if is_over && !std::mem::replace(&mut period.has_warned, true) {
            warn!("splits have not made room in time, so new series are no longer deferred");
        }
        !is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leaves memory for 1,000 series.
    fn gate() -> Gate {
        crate::gate::tests::measured(14_500_000, 17_000_000)
    }

    #[test]
    fn only_a_splitting_partition_that_outgrows_the_room_for_its_copy_defers() {
        let gate = gate();
        let defers = |id, series| {
            gate.note_splits([PartitionId(1), PartitionId(2)].into(), 0);
            gate.defers_series(PartitionId(id), series)
        };
        assert_eq!([10, 1_000, 1_001].map(|series| defers(1, series)), [false, false, true]);
        assert_eq!([1_600, 1_700, 1_701].map(|series| defers(2, series)), [false, false, true]);
        assert_eq!([10, 2_000].map(|series| defers(3, series)), [false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_period_ends_and_restarts_only_after_as_long_with_enough_memory() {
        let gate = gate();
        let defers = |id| {
            gate.note_splits([PartitionId(id)].into(), 2_000);
            assert!(!gate.defers_series(PartitionId(id), 10));
            gate.defers_series(PartitionId(id), 2_000)
        };
        for (id, expected) in [(1, true), (2, true), (3, false), (4, false), (5, false)] {
            assert_eq!(defers(id), expected, "partition {id}");
            tokio::time::advance(DEFERRAL_MAX / 2).await;
        }
        for (largest, expected) in [(2_000, false), (10, true)] {
            tokio::time::advance(DEFERRAL_MAX).await;
            gate.note_splits(BTreeSet::new(), largest);
            assert_eq!(defers(1), expected);
        }
    }
}
