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

/// A cache in which no value takes more than an eighth.
#[derive(Debug)]
pub(crate) struct ReadCache<K, V> {
    entries: ByteCache<K, Arc<V>>,
}

impl Default for RowsVersion {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

impl<K: Copy + Eq + Hash, V> ReadCache<K, V> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: ByteCache::new(bytes_max) }
    }

    pub(crate) fn resize(&self, bytes_max: usize) {
        self.entries.resize(bytes_max);
    }

    pub(crate) fn get(&self, key: K) -> Option<Arc<V>> {
        self.entries.get(&key)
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
    fn the_least_recently_used_entry_is_evicted() {
        let cache = ReadCache::new(3 * (ENTRY_BYTES + VALUE_BYTES));
        [0, 1, 2, 2].into_iter().for_each(|key| cache.put(key, &Arc::new(()), 0));
        assert!(cache.get(0).is_some());
        cache.put(3, &Arc::new(()), 0);
        assert_eq!([0, 1, 2, 3].map(|key| cache.get(key).is_some()), [true, false, true, true]);
    }
}
