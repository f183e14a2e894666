//! Keeps the blocks of objects that were read lately: in memory, and on disk if the process has a folder for that.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use model::cache::ByteCache;
use object_store::path::Path;

use super::disk_cache::DiskCache;
use super::metrics::{Lookups, ReadMetrics};
use crate::select::SelectionLimit;

/// What is kept or evicted together. Checksums of files cover as much, so most reads are made of whole blocks.
pub(super) const BLOCK_LENGTH: usize = 64 * 1024;

/// What a reader of an archive may use for what it has read.
#[derive(Debug, Clone, Default)]
pub struct ReadCache {
    /// The most that it keeps in memory.
    pub memory_bytes: usize,
    /// Where the process keeps what comes from other machines.
    pub disk: Option<DiskCache>,
    /// Counts hits and misses.
    pub metrics: ReadMetrics,
    /// Limits the series and labels that a query gathers.
    pub selection_limit: Option<Arc<dyn SelectionLimit>>,
}

/// Blocks of a store's objects, by their numbers. Objects never change, so no block gets old.
#[derive(Debug)]
pub(super) struct BlockCache {
    memory: ByteCache<(Path, u64), Bytes>,
    disk: Option<DiskCache>,
    metrics: ReadMetrics,
}

impl BlockCache {
    pub(super) fn new(cache: ReadCache) -> Self {
        let ReadCache { memory_bytes, disk, metrics, .. } = cache;
        Self { memory: ByteCache::new(memory_bytes), disk, metrics }
    }

    /// These blocks of an object; `None` for each that is not there.
    pub(super) async fn get(
        &self,
        path: &Path,
        numbers: impl Iterator<Item = u64> + Send,
    ) -> BTreeMap<u64, Option<Bytes>> {
        let known = numbers.map(|number| (number, self.memory.get(&(path.clone(), number))));
        let mut blocks: BTreeMap<u64, Option<Bytes>> = known.collect();
        let missing = missing(&blocks);
        let mut lookups = Lookups {
            memory: (blocks.len() - missing.len()) as u64,
            disk: 0,
            misses: missing.len() as u64,
        };
        if let Some(disk) = &self.disk {
            for (number, bytes) in disk.read(path, missing).await {
                self.memory.put(&(path.clone(), number), bytes.clone(), bytes.len());
                blocks.insert(number, Some(bytes));
                lookups.disk += 1;
                lookups.misses -= 1;
            }
        }
        self.metrics.count(lookups);
        blocks
    }

    /// Keeps consecutive blocks of an object, the first of which has this number, and returns them one by one. There
    /// may be fewer where the object ends.
    pub(super) fn put(&self, path: &Path, first: u64, bytes: Bytes) -> Vec<(u64, Bytes)> {
        // Copies, or each would keep in memory all that came with it.
        let blocks = bytes.chunks(BLOCK_LENGTH).map(Bytes::copy_from_slice);
        let blocks: Vec<(u64, Bytes)> = (first..).zip(blocks).collect();
        for (number, block) in &blocks {
            self.memory.put(&(path.clone(), *number), block.clone(), block.len());
        }
        if let Some(disk) = &self.disk {
            disk.write(path, first, bytes);
        }
        blocks
    }

    /// Forgets blocks of an object.
    pub(super) fn forget(&self, path: &Path, numbers: Range<u64>) {
        numbers.clone().for_each(|number| self.memory.remove(&(path.clone(), number)));
        if let Some(disk) = &self.disk {
            disk.forget(path, numbers);
        }
    }
}

/// The numbers of blocks that are not there.
pub(super) fn missing(blocks: &BTreeMap<u64, Option<Bytes>>) -> Vec<u64> {
    blocks.iter().filter(|(_, bytes)| bytes.is_none()).map(|(number, _)| *number).collect()
}
