//! Where the queries of this process keep what they have read of the archive.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ::archive::select::{ArchiveReader, SelectionLimit};
use ::archive::store::{ArchiveStore, DiskCache, ReadCache, ReadMetrics};
use chassis::memory::ProcessMemory;
use chassis::{Context, blocking, process};
use model::{Clock, Failure};
use prometheus_client::registry::Registry;
use tokio::time::{Instant, timeout};
use tracing::{debug, warn};

use super::{Archive, ArchiveAccess};

/// How often a process with queries checks a bucket for merges and purged deletes, unless that is idle.
const UPDATE_INTERVAL: Duration = Duration::from_secs(300);

/// The part of the cache in memory that does not grow with the limit of the process.
const BASE_BYTES: u64 = 256 << 20;

/// The memory of a system that does not report it.
const ASSUMED_MEMORY_BYTES: u64 = 2 << 30;

/// A cache in memory, and one on disk as soon as the archive is on other machines.
#[derive(Debug)]
pub struct ArchiveCache {
    folder: Option<PathBuf>,
    disk_bytes_max: Option<u64>,
    /// Opened once, however often the archive moves meanwhile.
    disk: Arc<OnceLock<Option<DiskCache>>>,
    metrics: ReadMetrics,
    memory_bytes: usize,
    memory: ProcessMemory,
}

/// Keeps what queries select of the archive within the memory of the process.
#[derive(Debug)]
struct WithinProcess(ProcessMemory);

impl SelectionLimit for WithinProcess {
    fn check(&self, bytes: usize) -> Result<(), Failure> {
        self.0.guard().check(bytes, 0, || bytes)
    }
}

impl Archive {
    /// Updates the caches whenever the archive is opened, and then while its bucket is not idle.
    async fn update_caches(self) {
        let mut access = self.access.subscribe();
        let mut checked = None;
        loop {
            let current = access.borrow_and_update().clone();
            if let ArchiveAccess::Open(reader) = current
                && checked.is_none_or(|at| !reader.store().is_idle_since(at))
            {
                let now = Instant::now();
                match reader.update_caches().await {
                    Ok(()) => checked = Some(now),
                    Err(failure) => {
                        debug!(%failure, "failed to update the archive's caches; retrying later");
                    }
                }
            }
            if timeout(UPDATE_INTERVAL, access.changed()).await.is_ok() {
                checked = None;
            }
        }
    }
}

impl ArchiveCache {
    /// Takes at most `disk_bytes_max` in `folder`: nothing with 0, and by default what suits the disk. A process
    /// without queries has no folder. The size in memory follows the limit of the process.
    #[must_use]
    pub fn new(
        folder: Option<PathBuf>,
        disk_bytes_max: Option<u64>,
        memory_limit_bytes: u64,
        memory: ProcessMemory,
        registry: &mut Registry,
    ) -> Self {
        let metrics = ReadMetrics::register(registry);
        let usable_bytes = process::usable_memory_bytes().unwrap_or(ASSUMED_MEMORY_BYTES);
        let memory_bytes = cache_bytes(memory_limit_bytes.min(usable_bytes));
        Self { folder, disk_bytes_max, disk: Arc::default(), metrics, memory_bytes, memory }
    }

    /// Starts a task that [updates](ArchiveReader::update_caches) the caches of `archive`, even if no query reads it. A process
    /// without queries needs none.
    pub fn keep_updated(&self, archive: &Archive, context: &Context) {
        if self.folder.is_some() {
            let updating = Box::pin(archive.clone().update_caches());
            context.tasks.spawn_until_stopping("update-archive-cache", updating);
        }
    }

    /// A reader of the archive in `store` that uses this cache.
    pub async fn reader(&self, store: &ArchiveStore, clock: Arc<dyn Clock>) -> ArchiveReader {
        let disk = if store.is_remote() { self.disk().await } else { None };
        let cache = ReadCache {
            memory_bytes: self.memory_bytes,
            disk,
            metrics: self.metrics.clone(),
            selection_limit: Some(Arc::new(WithinProcess(self.memory.clone()))),
        };
        ArchiveReader::with_cache(store.clone(), clock, cache)
    }

    async fn disk(&self) -> Option<DiskCache> {
        let (disk, folder) = (Arc::clone(&self.disk), self.folder.clone()?);
        let bytes_max = self.disk_bytes_max;
        let open = move || {
            if bytes_max == Some(0) {
                // There may be one from before it was turned off.
                _ = fs::remove_dir_all(&folder);
                return None;
            }
            let opened = DiskCache::open(&folder, bytes_max).inspect_err(|error| {
                warn!(
                    folder = %folder.display(),
                    "the archive's disk cache is unavailable: {error}; --archive.cache-bytes-max=0 turns it off"
                );
            });
            opened.ok()
        };
        blocking::run(move || disk.get_or_init(open).clone()).await.ok().flatten()
    }
}

/// The size of the cache in memory. It grows slowly, because series and running queries need the same memory, and the disk
/// cache has what does not fit.
fn cache_bytes(memory_limit_bytes: u64) -> usize {
    let bytes = (BASE_BYTES + memory_limit_bytes / 32).min(memory_limit_bytes / 8);
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use ::archive::select::CatalogProgress;
    use ::archive::store::Activity;
    use model::Day;
    use model::clock::ManualClock;

    use super::super::tests::filled_archive::FilledArchive;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn caches_are_updated_when_the_archive_opens_and_then_unless_it_is_idle() {
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(0));
        let mut filled = FilledArchive::new(Arc::clone(&clock));
        filled.merge(Day(1), &[]).await;
        let activity = Activity::default();
        let reader =
            ArchiveReader::new(filled.store.clone().with_activity(&activity), clock, 1 << 20);
        let has_seen = |merge| {
            reader.cached_snapshot(CatalogProgress { merge, deletes: 0, day: Day(1) }).is_some()
        };
        let archive = Archive::default();
        let mut updating = pin!(archive.clone().update_caches());
        let mut run_for = async |time| timeout(time, &mut updating).await.unwrap_err();

        run_for(UPDATE_INTERVAL / 4).await;
        activity.set_idle(true);
        archive.set(reader.clone());
        run_for(UPDATE_INTERVAL / 4).await;
        assert!(has_seen(1));
        filled.merge(Day(2), &[]).await;
        run_for(UPDATE_INTERVAL * 5).await;
        assert!(has_seen(1) && !has_seen(2));
        activity.wake();
        run_for(UPDATE_INTERVAL).await;
        assert!(has_seen(2));
    }

    #[test]
    fn the_cache_follows_the_memory_limit() {
        let sizes_mib =
            [512, 2_048, 4_096, 65_536].map(|limit_mib| cache_bytes(limit_mib << 20) >> 20);
        assert_eq!(sizes_mib, [64, 256, 384, 2_304]);
    }
}
