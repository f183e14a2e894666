//! A cache with a limit in bytes, on top of `quick_cache`.
//!
//! By default, that library evicts a new entry early unless it is read again soon. Dashboards and rules repeat scans of a
//! large part of a cache, so it is set up to approximate LRU instead: all space is hot, and a new entry counts as read.
//! There is one shard, so that a single entry may fill the cache.

use std::hash::Hash;

use parking_lot::Mutex;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};

/// The size of an entry without its value.
pub const ENTRY_BYTES: usize = 256;

/// Values by key. Those that have not been used recently are evicted first.
#[derive(Debug)]
pub struct ByteCache<K, V>(Mutex<Entries<K, V>>);

/// Each value is stored with its size.
type Entries<K, V> = Cache<K, (V, usize), StoredSize>;

#[derive(Debug)]
struct StoredSize;

impl<K, V> Weighter<K, (V, usize)> for StoredSize {
    fn weight(&self, _: &K, (_, bytes): &(V, usize)) -> u64 {
        (ENTRY_BYTES + bytes) as u64
    }
}

impl<K: Clone + Eq + Hash, V: Clone> ByteCache<K, V> {
    /// An empty cache of at most `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let mut options = OptionsBuilder::new();
        options.weight_capacity(bytes_max as u64).hot_allocation(1.0).ghost_allocation(0.0);
        let options = options.build().expect("the capacity is set");
        let (hasher, lifecycle) = (DefaultHashBuilder::default(), DefaultLifecycle::default());
        Self(Mutex::new(Cache::with_options(options, StoredSize, hasher, lifecycle)))
    }

    /// The value of `key`.
    pub fn get(&self, key: &K) -> Option<V> {
        self.0.lock().get(key).map(|(value, _)| value.clone())
    }

    /// The value of `key`. If there is none, a default value of size 0 is inserted.
    pub fn get_or_default(&self, key: &K) -> V
    where
        V: Default,
    {
        let mut entries = self.0.lock();
        if let Some((value, _)) = entries.get(key) {
            return value.clone();
        }
        let value = V::default();
        Self::insert(&mut entries, key, value.clone(), 0);
        value
    }

    /// Inserts or replaces a value of `bytes`, and returns the number of evicted entries. A value that exceeds the limit
    /// is evicted at once.
    pub fn put(&self, key: &K, value: V, bytes: usize) -> usize {
        let mut entries = self.0.lock();
        entries.remove(key);
        let before = entries.len();
        Self::insert(&mut entries, key, value, bytes);
        before + 1 - entries.len()
    }

    /// Removes the value of `key`.
    pub fn remove(&self, key: &K) {
        self.0.lock().remove(key);
    }

    /// The size of all entries.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.lock().weight()
    }

    /// The limit.
    #[must_use]
    pub fn bytes_max(&self) -> u64 {
        self.0.lock().capacity()
    }

    /// Changes the limit, and evicts what exceeds it.
    pub fn resize(&self, bytes_max: usize) {
        self.0.lock().set_capacity(bytes_max as u64);
    }

    fn insert(entries: &mut Entries<K, V>, key: &K, value: V, bytes: usize) {
        entries.insert(key.clone(), (value, bytes));
        // Marks it as read.
        entries.get(key);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn cached(cache: &ByteCache<u32, u32>, keys: Range<u32>) -> Vec<u32> {
        keys.filter(|key| cache.0.lock().contains_key(key)).collect()
    }

    fn put_all(cache: &ByteCache<u32, u32>, keys: Range<u32>) -> usize {
        keys.map(|key| cache.put(&key, key, 10)).sum()
    }

    #[test]
    fn the_least_recently_used_is_evicted() {
        let cache = ByteCache::new(3 * (ENTRY_BYTES + 10));
        assert_eq!(put_all(&cache, 0..3), 0);
        assert_eq!(cache.get(&0), Some(0));
        assert_eq!([cache.put(&3, 3, 10), cache.put(&3, 3, 10)], [1, 0]);
        assert_eq!(cached(&cache, 0..9), [0, 2, 3]);
        cache.remove(&2);
        assert_eq!(cache.put(&4, 4, 10), 0);
        assert_eq!(cached(&cache, 0..9), [0, 3, 4]);
    }

    #[test]
    fn one_scan_replaces_entries_that_are_no_longer_read() {
        let cache = ByteCache::new(100 * (ENTRY_BYTES + 10));
        put_all(&cache, 0..100);
        assert_eq!(put_all(&cache, 100..175), 75);
        assert_eq!(cached(&cache, 100..175).len(), 75);
    }

    #[test]
    fn a_lower_limit_evicts_at_once_and_a_higher_one_makes_room() {
        let cache = ByteCache::new(9 * (ENTRY_BYTES + 10));
        put_all(&cache, 0..9);
        cache.resize(2 * (ENTRY_BYTES + 10));
        assert_eq!((cached(&cache, 0..9).len(), cache.bytes()), (2, cache.bytes_max()));
        cache.resize(9 * (ENTRY_BYTES + 10));
        assert_eq!(put_all(&cache, 10..17), 0);
    }

    #[test]
    fn an_entry_may_fill_the_cache_but_not_exceed_it() {
        let cache = ByteCache::new(ENTRY_BYTES + 10_000);
        put_all(&cache, 0..3);
        cache.put(&3, 3, 10_000);
        assert_eq!(cached(&cache, 0..9), [3]);
        assert_eq!(cache.put(&3, 4, 10_001), 1);
        assert_eq!((cache.get(&3), cache.bytes()), (None, 0));
    }
}
