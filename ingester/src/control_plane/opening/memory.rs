//! Loads partitions within the memory of the process.
//!
//! A start loads all partitions at once, until new series would be refused or replaying the logs may not fit. It then loads the
//! remaining ones one at a time, up to the ceiling of queries. If one may not fit, the open chunks of the others are sealed
//! first. So a node needs room for its series, and for the open chunks of only one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chassis::memory::{MemoryLevel, ProcessMemory, needed_bytes};
use chassis::{allocator, blocking};
use consensus::Group;
use futures::future::join_all;
use head::{Head, HeadError, LoadBudget};
use model::PartitionId;
use model::storage::{StateStore, StorageError};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{error, warn};

use crate::data_path::relief::seal_pages;
use crate::error::Error;
use crate::gate::{Forecast, Gate};
use crate::level;
use crate::meta::access::MetaAccess;

/// The formula of `docs/operations/sizing.md`.
const BASE_BYTES: u64 = 200 << 20;
const SERIES_BYTES: u64 = 1_000;
/// The longest wait for a partition's next pages to be sealed. It may have no quorum, or a leader that is too old to seal.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Sealing ends at this fraction of the open chunks, because samples that arrive meanwhile open new ones.
const UNSEALED_DIVISOR: u64 = 16;
/// Fullest pages that are smaller than this are not worth waiting for.
const FULLEST_BYTES_MIN: u64 = 512 << 10;

/// The memory into which the replicas of a node are loaded.
#[derive(Debug)]
pub(super) struct ReplicaMemory {
    memory: ProcessMemory,
    /// Whether all partitions are being loaded at once. They then leave room for replaying their logs.
    is_concurrent: AtomicBool,
    /// The size of all logs at the start.
    log_bytes: AtomicU64,
    /// The series of each partition's checkpoint.
    series: Mutex<BTreeMap<PartitionId, u64>>,
}

impl LoadBudget for ReplicaMemory {
    fn is_exhausted(&self) -> bool {
        let free_bytes = self.memory.bytes_below(MemoryLevel::Queries);
        if !self.is_concurrent.load(Ordering::Relaxed) {
            return free_bytes == 0;
        }
        let Some(limit_bytes) = self.memory.limit_bytes() else { return false };
        let loaded_bytes = limit_bytes.saturating_sub(self.memory.bytes_below(MemoryLevel::Writes));
        self.memory.bytes_below(MemoryLevel::Series) == 0
            || free_bytes < replay_bytes(loaded_bytes, self.log_bytes.load(Ordering::Relaxed))
    }
}

/// Estimates the memory that replaying a log adds to loaded checkpoints.
///
/// Open chunks can be three quarters of what is loaded, and all their buffers can grow at once: by half, rounded up to a size
/// class. The log's share is capped, because a log that is kept for another replica is mostly not replayed.
fn replay_bytes(loaded_bytes: u64, log_bytes: u64) -> u64 {
    loaded_bytes / 2 + log_bytes.min(loaded_bytes)
}

impl ReplicaMemory {
    pub(super) fn new(memory: ProcessMemory) -> Arc<Self> {
        Arc::new(Self {
            memory,
            is_concurrent: AtomicBool::new(false),
            log_bytes: AtomicU64::new(0),
            series: Mutex::default(),
        })
    }

    /// Begins loading all partitions at once, on a node whose log has `log_bytes`.
    pub(super) fn begin_concurrent(&self, log_bytes: u64) {
        self.log_bytes.store(log_bytes, Ordering::Relaxed);
        self.is_concurrent.store(true, Ordering::Relaxed);
    }

    pub(super) fn end_concurrent(&self) {
        self.is_concurrent.store(false, Ordering::Relaxed);
    }

    /// Whether a partition whose loading was canceled is expected to fit now, with its log.
    pub(super) fn has_room_for(&self, partition: PartitionId) -> bool {
        let series = self.series.lock();
        let loaded_bytes = series.get(&partition).copied().unwrap_or_default() * SERIES_BYTES;
        let log_bytes = self.log_bytes.load(Ordering::Relaxed) / series.len().max(1) as u64;
        let needed_bytes = loaded_bytes + replay_bytes(loaded_bytes, log_bytes);
        self.memory.bytes_below(MemoryLevel::Queries) >= needed_bytes
    }

    /// Loads the checkpoint of a partition. It blocks.
    pub(super) fn restore(
        self: Arc<Self>,
        partition: PartitionId,
        state_id: u64,
        store: Arc<dyn StateStore>,
    ) -> Result<Head, Error> {
        self.series.lock().insert(partition, head::stored_series(state_id, &*store));
        let budget = Arc::<Self>::clone(&self);
        Head::restore_within(partition, state_id, store, Some(budget)).map_err(|error| {
            if !matches!(error, HeadError::Storage(StorageError::NoMemory)) {
                return error.into();
            }
            // What was loaded would count as resident for some more seconds.
            allocator::purge();
            self.shortage()
        })
    }

    /// Runs `opening`. Replaying a log cannot be canceled, so the process exits if the kernel is about to kill it.
    pub(super) async fn watch<T>(&self, opening: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            opened = opening => return opened,
            () = self.memory.exhausted() => error!("{}", self.shortage()),
        }
        std::process::exit(1)
    }

    fn shortage(&self) -> Error {
        let series: u64 = self.series.lock().values().sum();
        let usable_bytes = self.memory.usable_bytes();
        let needed_bytes = needed_bytes(usable_bytes.max(BASE_BYTES + series * SERIES_BYTES));
        Error::NoMemory { series, usable_mib: usable_bytes >> 20, needed_mib: needed_bytes >> 20 }
    }
}

/// Has the open chunks of `groups` sealed, by this node or by the leaders to which it reports short memory.
pub(super) async fn make_room(groups: &[&Group<Head>], meta: &MetaAccess, gate: &Gate) {
    if meta.group.machine().stored_level() < level::EVICTION {
        return;
    }
    gate.note_forecast(Forecast::TOO_LARGE);
    join_all(groups.iter().map(|group| await_sealed(group))).await;
    gate.note_forecast(Forecast::default());
    blocking::run(allocator::purge).await.ok();
}

async fn await_sealed(group: &Group<Head>) {
    let mut first_bytes = None;
    let mut least_bytes = u64::MAX;
    let mut deadline = Instant::now();
    while group.failure().is_none() {
        let pages = group.machine().fullest_pages();
        let bytes: u64 = pages.iter().map(|(_, bytes)| bytes).sum();
        if bytes <= FULLEST_BYTES_MIN.max(*first_bytes.get_or_insert(bytes) / UNSEALED_DIVISOR) {
            return;
        }
        if bytes < least_bytes {
            least_bytes = bytes;
            deadline = Instant::now() + PROGRESS_TIMEOUT;
        } else if Instant::now() >= deadline {
            return warn!(group = %group.id(), "no leader seals the open chunks; continuing without that");
        }
        if !group.leads() || timeout_at(deadline, seal_pages(group, pages)).await != Ok(true) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a process with a ceiling of 1,000 MiB stops loading at `RESIDENT_MIB`.
    fn is_exhausted<const RESIDENT_MIB: u64>(concurrent_log_mib: Option<u64>) -> bool {
        let process = ProcessMemory::measured_by(1_000 << 20, || Some(RESIDENT_MIB << 20));
        let memory = ReplicaMemory::new(process);
        if let Some(log_mib) = concurrent_log_mib {
            memory.begin_concurrent(log_mib << 20);
        }
        memory.is_exhausted()
    }

    #[test]
    fn concurrent_loads_leave_room_for_the_replay() {
        assert!(!is_exhausted::<600>(Some(50)));
        assert!(is_exhausted::<600>(Some(150)));
        assert!(is_exhausted::<700>(Some(0)));
    }

    /// The memory campaign's `resized` with 4 GiB, scaled to this ceiling. Its replay would add 430 MiB.
    #[test]
    fn nearly_full_chunks_of_noisy_series_are_not_replayed_at_once() {
        assert!(is_exhausted::<617>(Some(162)));
    }

    #[test]
    fn a_node_that_needs_a_third_of_its_memory_loads_concurrently_with_any_log() {
        assert!(!is_exhausted::<365>(Some(50_000)));
    }

    #[test]
    fn chunks_are_sealed_first_if_a_partition_fits_only_without_its_log() {
        let memory =
            ReplicaMemory::new(ProcessMemory::measured_by(1_000 << 20, || Some(600 << 20)));
        memory.series.lock().extend([0, 1].map(|id| (PartitionId(id), 250_000)));
        for (log_mib, has_room) in [(20, true), (200, false)] {
            memory.begin_concurrent(log_mib << 20);
            memory.end_concurrent();
            assert_eq!(memory.has_room_for(PartitionId(1)), has_room, "{log_mib} MiB");
        }
    }

    #[test]
    fn a_single_load_may_reach_the_ceiling() {
        assert!(!is_exhausted::<990>(None));
        assert!(is_exhausted::<1_000>(None));
    }
}
