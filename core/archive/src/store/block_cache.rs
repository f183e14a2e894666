//! Keeps the blocks of objects that were read lately: in memory, and on disk if the process has a folder for that.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use model::cache::ByteCache;
use object_store::path::Path;

use super::disk_cache::DiskCache;
use super::metrics::{Lookups, ReadMetrics};
use crate::memory_cache::FileId;
use crate::raw::BLOCK_BYTES;
use crate::select::SelectionLimit;

/// The size of a block, which is cached and evicted as a whole.
pub(super) const BLOCK_LENGTH: usize = 64 * 1024;
const _: () = assert!(BLOCK_LENGTH as u64 == BLOCK_BYTES, "a block is verified by one checksum");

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
    memory: ByteCache<(FileId, u64), Arc<Block>>,
    disk: Option<DiskCache>,
    metrics: ReadMetrics,
}

/// A block in memory. The last one of an object may be short.
#[derive(Debug)]
pub(super) struct Block {
    bytes: Bytes,
    is_verified: AtomicBool,
}

/// Blocks with their numbers.
pub(super) type NumberedBlocks = Vec<(u64, Arc<Block>)>;

/// The blocks that a read needs, by number; `None` for one that has not arrived, or that is beyond the end of the object.
#[derive(Debug)]
pub(crate) struct Blocks(BTreeMap<u64, Option<Arc<Block>>>);

impl BlockCache {
    pub(super) fn new(cache: ReadCache) -> Self {
        Self {
            memory: ByteCache::yielding(cache.memory_bytes),
            disk: cache.disk,
            metrics: cache.metrics,
        }
    }

    pub(super) fn memory_bytes_max(&self) -> u64 {
        self.memory.bytes_max()
    }

    /// Looks up the blocks that hold some ranges of an object.
    pub(super) async fn get(&self, path: &Path, ranges: &[Range<u64>]) -> Blocks {
        let file = FileId::of(path.as_ref());
        let mut blocks = Blocks(ranges.iter().flat_map(blocks_of).map(|it| (it, None)).collect());
        for (number, block) in &mut blocks.0 {
            *block = self.memory.get(&(file, *number));
        }
        let missing = blocks.missing();
        let mut lookups = Lookups {
            memory: (blocks.0.len() - missing.len()) as u64,
            disk: 0,
            misses: missing.len() as u64,
        };
        if let Some(disk) = &self.disk {
            for (number, bytes) in disk.read(path, missing).await {
                blocks.0.insert(number, Some(self.keep(file, number, bytes)));
                lookups.disk += 1;
                lookups.misses -= 1;
            }
        }
        self.metrics.count(lookups);
        blocks
    }

    /// Caches and returns consecutive blocks of an object, starting with the number `first`.
    pub(super) fn put(&self, path: &Path, first: u64, bytes: Bytes) -> NumberedBlocks {
        let file = FileId::of(path.as_ref());
        // Copies, or each block would keep the whole response in memory.
        let copies = (first..).zip(bytes.chunks(BLOCK_LENGTH).map(Bytes::copy_from_slice));
        let blocks = copies.map(|(number, copy)| (number, self.keep(file, number, copy))).collect();
        if let Some(disk) = &self.disk {
            disk.write(path, first, bytes);
        }
        blocks
    }

    /// Removes the blocks that hold a range of an object.
    pub(super) fn forget(&self, path: &Path, range: &Range<u64>) {
        let file = FileId::of(path.as_ref());
        blocks_of(range).for_each(|number| self.memory.remove(&(file, number)));
        if let Some(disk) = &self.disk {
            disk.forget(path, blocks_of(range));
        }
    }

    fn keep(&self, file: FileId, number: u64, bytes: Bytes) -> Arc<Block> {
        let block = Arc::new(Block { bytes, is_verified: AtomicBool::new(false) });
        self.memory.put(&(file, number), Arc::clone(&block), block.bytes.len());
        block
    }
}

impl Blocks {
    /// The ascending numbers of the blocks that have not arrived.
    pub(super) fn missing(&self) -> Vec<u64> {
        self.0.iter().filter(|(_, block)| block.is_none()).map(|(number, _)| *number).collect()
    }

    /// Takes the needed blocks from a response.
    pub(super) fn fill(&mut self, response: NumberedBlocks) {
        for (number, block) in response {
            self.0.entry(number).and_modify(|needed| *needed = Some(block));
        }
    }

    /// Calls `check` with the offset and the bytes of each block that has not passed it since it entered memory. A missing
    /// block has no bytes.
    pub(crate) fn verify<E>(&self, check: impl Fn(u64, &[u8]) -> Result<(), E>) -> Result<(), E> {
        for (number, block) in &self.0 {
            match block {
                None => check(number * BLOCK_BYTES, &[])?,
                Some(block) if block.is_verified.load(Ordering::Relaxed) => {}
                Some(block) => {
                    check(number * BLOCK_BYTES, &block.bytes)?;
                    block.is_verified.store(true, Ordering::Relaxed);
                }
            }
        }
        Ok(())
    }

    /// The bytes of a range, up to the first missing block. A range within one block is not copied.
    pub(crate) fn cut(&self, range: &Range<u64>) -> Bytes {
        let part = |number: u64| {
            let bytes = &self.0.get(&number)?.as_ref()?.bytes;
            let place = |at: u64| usize::try_from(at.saturating_sub(number * BLOCK_BYTES)).ok();
            let end = place(range.end)?.min(bytes.len());
            Some(bytes.slice(place(range.start)?.min(end)..end))
        };
        let numbers = blocks_of(range);
        if numbers.end - numbers.start == 1 {
            return part(numbers.start).unwrap_or_default();
        }
        let mut joined = BytesMut::new();
        for bytes in numbers.map_while(part) {
            joined.extend_from_slice(&bytes);
        }
        joined.freeze()
    }
}

/// The numbers of the blocks that hold a range.
fn blocks_of(range: &Range<u64>) -> Range<u64> {
    if range.is_empty() {
        return 0..0;
    }
    range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES)
}
