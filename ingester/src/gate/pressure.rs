//! The memory that series will need, on this node and on the followers of its partitions.
//!
//! A new series takes a fraction of what it takes once its open chunk is full. So new series are refused as soon as the
//! existing ones would outgrow the limit. If they do anyway, their chunks are [sealed early](crate::data_path::relief).

use std::collections::BTreeMap;
use std::time::Duration;

use model::PartitionId;
use parking_lot::Mutex;
use proto::raft::MemoryPressure;
use tokio::time::Instant;

use super::{Figures, Gate};

/// The time for which a follower's report refuses new series. It outlasts a pause of its heartbeats.
const FULL_FOR: Duration = Duration::from_secs(5);
/// The time for which a follower's report has chunks sealed.
const SHORT_FOR: Duration = Duration::from_millis(500);

/// The memory that the series of this node are about to take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Forecast {
    /// The growth until all open chunks are full, with that of a checkpoint.
    pub(crate) growth_bytes: u64,
    /// The memory that a checkpoint of the largest partition takes now.
    pub(crate) checkpoint_bytes: u64,
}

impl Forecast {
    /// Has open chunks sealed, whatever memory is resident.
    pub(crate) const TOO_LARGE: Self = Self { growth_bytes: u64::MAX, checkpoint_bytes: u64::MAX };
}

/// The last reports of followers, by partition.
#[derive(Debug, Default)]
pub(super) struct Followers(Mutex<BTreeMap<PartitionId, Reports>>);

#[derive(Debug)]
struct Reports {
    full_at: Instant,
    short_at: Option<Instant>,
}

impl Figures {
    /// The resident memory during a scrape, once the series have grown. Other work gives up its memory for that.
    pub(super) fn projected_bytes(self) -> Option<u64> {
        let growth_bytes = self.forecast.growth_bytes.saturating_add(self.scrape_bytes);
        Some(self.memory_bytes?.saturating_add(growth_bytes.saturating_sub(self.yielding_bytes)))
    }
}

impl Gate {
    /// Replaces the forecast.
    pub(crate) fn note_forecast(&self, forecast: Forecast) {
        self.shared.last.write().forecast = forecast;
    }

    /// The state of this node's memory.
    pub(crate) fn memory_pressure(&self) -> MemoryPressure {
        let last = self.last();
        let with_checkpoint = |used: u64| used.saturating_add(last.forecast.checkpoint_bytes);
        if self.lacks_memory_for(0)
            || last.memory_bytes.map(with_checkpoint) > Some(last.limit_bytes)
        {
            MemoryPressure::Short
        } else if self.series_shortage().is_some() {
            MemoryPressure::Full
        } else {
            MemoryPressure::None
        }
    }

    /// Takes the report of a follower that lacks memory.
    pub(crate) fn note_follower(&self, partition: PartitionId, pressure: MemoryPressure) {
        let now = Instant::now();
        let mut followers = self.shared.followers.0.lock();
        let reports =
            followers.entry(partition).or_insert(Reports { full_at: now, short_at: None });
        reports.full_at = now;
        if pressure == MemoryPressure::Short {
            reports.short_at = Some(now);
        }
    }

    /// The worst that followers of `partition` have reported recently.
    pub(crate) fn follower_pressure(&self, partition: PartitionId) -> MemoryPressure {
        match self.shared.followers.0.lock().get(&partition) {
            Some(it) if it.short_at.is_some_and(|at| at.elapsed() < SHORT_FOR) => {
                MemoryPressure::Short
            }
            Some(it) if it.full_at.elapsed() < FULL_FOR => MemoryPressure::Full,
            _ => MemoryPressure::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::raft::MemoryPressure::{Full, Short};

    use super::*;
    use crate::gate::tests::measured;

    #[test]
    fn the_forecast_refuses_new_series_and_seals_chunks_before_the_gate_closes() {
        let gate = measured(600 << 20, 850 << 20);
        for (growth_mib, checkpoint_mib, expected) in
            [(200, 250, MemoryPressure::None), (201, 0, Full), (0, 251, Short)]
        {
            let forecast =
                Forecast { growth_bytes: growth_mib << 20, checkpoint_bytes: checkpoint_mib << 20 };
            gate.note_forecast(forecast);
            assert_eq!(gate.memory_pressure(), expected, "{forecast:?}");
            assert!(gate.check().is_ok());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_report_of_a_follower_expires() {
        let gate = measured(0, u64::MAX);
        gate.note_follower(PartitionId(1), Short);
        gate.note_follower(PartitionId(1), Full);
        assert_eq!(gate.follower_pressure(PartitionId(2)), MemoryPressure::None);
        for (pause, expected) in
            [(Duration::ZERO, Short), (SHORT_FOR, Full), (FULL_FOR, MemoryPressure::None)]
        {
            tokio::time::advance(pause).await;
            assert_eq!(gate.follower_pressure(PartitionId(1)), expected);
        }
    }
}
