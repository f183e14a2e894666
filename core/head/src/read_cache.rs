//! A cache of what queries have recently read from the state store.
//!
//! Entries are never invalidated: rows that change get another [`RowsVersion`]. One cache serves all heads, so that its
//! limit does not grow with their number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// What an entry takes beside its value.
const ENTRY_BYTES: usize = 384;

/// Identifies the rows of a window or a page of one head, as long as they do not change. Each default value is a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowsVersion(u64);

/// Evicts the entries that were used least recently.
#[derive(Debug)]
pub(crate) struct ReadCache<K, V> {
    entries: Mutex<Entries<K, V>>,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entries<K, V> {
    by_key: BTreeMap<K, Entry<V>>,
    by_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: Arc<V>,
    bytes: usize,
    last_use: u64,
}

impl Default for RowsVersion {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

impl<K: Ord + Copy, V> ReadCache<K, V> {
    pub(crate) const fn new(bytes_max: usize) -> Self {
        let entries =
            Entries { by_key: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0 };
        Self { entries: Mutex::new(entries), bytes_max }
    }

    pub(crate) fn get(&self, key: K) -> Option<Arc<V>> {
        let Entries { by_key, by_use, uses, .. } = &mut *self.entries.lock();
        let entry = by_key.get_mut(&key)?;
        *uses += 1;
        by_use.remove(&std::mem::replace(&mut entry.last_use, *uses));
        by_use.insert(*uses, key);
        Some(Arc::clone(&entry.value))
    }

    /// Keeps the result of a read that was complete and found no damage.
    pub(crate) fn put(&self, key: K, value: &Arc<V>, heap_bytes: usize) {
        let Entries { by_key, by_use, uses, bytes } = &mut *self.entries.lock();
        if by_key.contains_key(&key) || heap_bytes > self.bytes_max / 8 {
            return;
        }
        *uses += 1;
        let entry =
            Entry { value: Arc::clone(value), bytes: ENTRY_BYTES + heap_bytes, last_use: *uses };
        *bytes += entry.bytes;
        by_key.insert(key, entry);
        by_use.insert(*uses, key);
        while *bytes > self.bytes_max
            && let Some(oldest) = by_use.pop_first().and_then(|(_, key)| by_key.remove(&key))
        {
            *bytes -= oldest.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = ReadCache::new(3 * ENTRY_BYTES);
        [0, 1, 2, 2].into_iter().for_each(|key| cache.put(key, &Arc::new(()), 0));
        assert!(cache.get(0).is_some());
        cache.put(3, &Arc::new(()), 0);
        assert_eq!([0, 1, 2, 3].map(|key| cache.get(key).is_some()), [true, false, true, true]);
    }
}
