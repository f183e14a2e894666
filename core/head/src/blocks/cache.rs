//! The verified blocks and chunks that queries have read recently, for each window and set of series.
//!
//! Rules and dashboards select the same series again and again. Even from the store's own cache, finding, verifying and
//! copying their blocks takes several times as long as using the summaries.

use std::any::Any;
use std::sync::{Arc, LazyLock};

use xxhash_rust::xxh3::xxh3_128;

use crate::read_cache::{ReadCache, RowsVersion};

/// The cache takes one part in so many of the memory limit.
const MEMORY_PARTS: u64 = 24;
/// Holds a day of an estimated 10,000 series.
const CACHE_BYTES_MIN: usize = 32 << 20;

pub(crate) static RECENT_READS: LazyLock<ReadCache<ReadKey, dyn Any + Send + Sync>> =
    LazyLock::new(|| ReadCache::new(CACHE_BYTES_MIN));

/// Identifies the blocks or chunks that a set of series has in one window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum ReadKey {
    Blocks { version: RowsVersion, left_by: u64, series_hash: u128 },
    Chunks { version: RowsVersion, rewrites: RowsVersion, series_hash: u128 },
}

impl ReadKey {
    /// `series` has only the refs whose blocks are read. So a series that begins later or has ended does not change the key.
    pub(crate) fn blocks(version: RowsVersion, left_by: u64, series: &[[u8; 4]]) -> Self {
        Self::Blocks { version, left_by, series_hash: xxh3_128(series.as_flattened()) }
    }

    /// `rewrites` changes with purges, which can move the newest sample of a series back.
    pub(crate) fn chunks(version: RowsVersion, rewrites: RowsVersion, series: &[[u8; 4]]) -> Self {
        Self::Chunks { version, rewrites, series_hash: xxh3_128(series.as_flattened()) }
    }

    /// Returns the cached value of this key.
    pub(crate) fn get<V: Any + Send + Sync>(self) -> Option<Arc<V>> {
        RECENT_READS.get(self)?.downcast::<V>().ok()
    }

    /// Inserts or replaces the cached value of this key.
    pub(crate) fn put<V: Any + Send + Sync>(self, value: Arc<V>, heap_bytes: usize) {
        let value: Arc<dyn Any + Send + Sync> = value;
        RECENT_READS.put(self, &value, heap_bytes);
    }
}

/// Sizes the cache of blocks and chunks, which all heads of the process share.
pub fn size_block_cache(memory_limit_bytes: u64, bytes_max: usize) {
    RECENT_READS.resize(cache_bytes(memory_limit_bytes, bytes_max));
}

fn cache_bytes(memory_limit_bytes: u64, bytes_max: usize) -> usize {
    let share = memory_limit_bytes / MEMORY_PARTS;
    usize::try_from(share).unwrap_or(usize::MAX).min(bytes_max).max(CACHE_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_memory_limit_within_bounds() {
        let sizes = [0, 1536 << 20, u64::MAX].map(|limit| cache_bytes(limit, 144 << 20));
        assert_eq!(sizes, [32 << 20, 64 << 20, 144 << 20]);
    }
}
