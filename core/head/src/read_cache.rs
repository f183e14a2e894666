//! A cache of what queries have recently read from the state store.
//!
//! Entries are never invalidated: rows that change get another [`RowsVersion`]. One cache serves all heads, so that its
//! limit does not grow with their number.

use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::cache::ByteCache;

/// The size of a value without its allocations.
const VALUE_BYTES: usize = 128;

/// Identifies the rows of a window or a page of one head, as long as they do not change. Each default value is a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RowsVersion(u64);

/// The usage of a cache when a scan started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UsageMark(u64);

/// A cache in which no value takes more than an eighth.
#[derive(Debug)]
pub(crate) struct ReadCache<K, V: ?Sized> {
    entries: ByteCache<K, Arc<V>>,
    /// The sum of all calls of [`Self::count_use`].
    used_bytes: AtomicU64,
}

impl Default for RowsVersion {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

impl<K: Copy + Eq + Hash + Send + 'static, V: ?Sized + Send + Sync + 'static> ReadCache<K, V> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: ByteCache::yielding(bytes_max), used_bytes: AtomicU64::new(0) }
    }

    pub(crate) fn resize(&self, bytes_max: usize) {
        self.entries.resize(bytes_max);
    }

    pub(crate) fn get(&self, key: K) -> Option<Arc<V>> {
        self.entries.get(&key)
    }

    /// Records that a scan has used or added an entry of `bytes`.
    pub(crate) fn count_use(&self, bytes: usize) {
        self.used_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Marks the start of a scan.
    pub(crate) fn mark(&self) -> UsageMark {
        UsageMark(self.used_bytes.load(Ordering::Relaxed))
    }

    /// Whether less than half of the cache was used since `mark`. A scan that added more would evict other entries, and then
    /// its own before it is repeated. All scans count, because a query has one for each partition.
    pub(crate) fn has_room_since(&self, mark: UsageMark) -> bool {
        self.mark().0.wrapping_sub(mark.0) < self.entries.bytes_max() / 2
    }

    /// Keeps the result of a read that was complete and found no damage.
    pub(crate) fn put(&self, key: K, value: &Arc<V>, heap_bytes: usize) {
        if heap_bytes as u64 <= self.entries.bytes_max() / 8 {
            self.entries.put(&key, Arc::clone(value), VALUE_BYTES + heap_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::cache::ENTRY_BYTES;

    use super::*;

    #[test]
    fn a_scan_has_room_until_half_of_the_cache_was_used() {
        let cache = ReadCache::<u8, ()>::new(1000);
        let first = cache.mark();
        cache.count_use(300);
        let second = cache.mark();
        cache.count_use(200);
        assert_eq!([first, second].map(|mark| cache.has_room_since(mark)), [false, true]);
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = ReadCache::new(3 * (ENTRY_BYTES + VALUE_BYTES));
        [0, 1, 2, 2].into_iter().for_each(|key| cache.put(key, &Arc::new(()), 0));
        assert!(cache.get(0).is_some());
        cache.put(3, &Arc::new(()), 0);
        assert_eq!([0, 1, 2, 3].map(|key| cache.get(key).is_some()), [true, false, true, true]);
    }
}
