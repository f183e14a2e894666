//! Loads partitions within the memory of the process.
//!
//! A start loads all partitions at once, until new series would be refused. It then loads the remaining ones one at a time,
//! up to the ceiling of queries. If one may not fit, the open chunks of the others are sealed first. So a node needs room for
//! its series, and for the open chunks of only one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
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
    /// The series of each partition's checkpoint.
    series: Mutex<BTreeMap<PartitionId, u64>>,
}

impl LoadBudget for ReplicaMemory {
    fn is_exhausted(&self) -> bool {
        let is_concurrent = self.is_concurrent.load(Ordering::Relaxed);
        let level = if is_concurrent { MemoryLevel::Series } else { MemoryLevel::Queries };
        self.memory.bytes_below(level) == 0
    }
}

impl ReplicaMemory {
    pub(super) fn new(memory: ProcessMemory) -> Arc<Self> {
        Arc::new(Self { memory, is_concurrent: AtomicBool::new(false), series: Mutex::default() })
    }

    pub(super) fn set_concurrent(&self, is_concurrent: bool) {
        self.is_concurrent.store(is_concurrent, Ordering::Relaxed);
    }

    /// Whether a partition whose loading was canceled is expected to fit now.
    pub(super) fn has_room_for(&self, partition: PartitionId) -> bool {
        let series = self.series.lock().get(&partition).copied().unwrap_or_default();
        self.memory.bytes_below(MemoryLevel::Queries) >= series * SERIES_BYTES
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
