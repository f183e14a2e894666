//! A cache with a limit in bytes, on top of `quick_cache`.
//!
//! By default, that library evicts a new entry early unless it is read again soon. Dashboards and rules repeat scans of a
//! large part of a cache, so it is set up to approximate LRU instead: all space is hot, and a new entry counts as read.
//! There is one shard, so that a single entry may fill the cache.
//!
//! The large caches of a process [yield](ByteCache::yielding) their memory when it is needed for series.

use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};

/// The size of an entry without its value.
pub const ENTRY_BYTES: usize = 256;

/// A yielding cache keeps one in so many parts of its limit.
const KEPT_PARTS: u64 = 16;

static YIELDING: Mutex<Vec<Weak<dyn Yielding>>> = Mutex::new(Vec::new());

/// Values by key. Those that have not been used recently are evicted first.
#[derive(Debug)]
pub struct ByteCache<K, V>(Arc<Mutex<Limited<K, V>>>);

#[derive(Debug)]
struct Limited<K, V> {
    entries: Entries<K, V>,
    /// The limit while there is enough memory.
    bytes_max: u64,
}

/// A cache of any type that yields its memory.
trait Yielding: Send + Sync {
    fn bytes(&self) -> u64;

    /// Sets the limit as close to `bytes` as its bounds allow.
    fn limit_to(&self, bytes: u64);
}

/// Each value is stored with its size.
type Entries<K, V> = Cache<K, (V, usize), StoredSize>;

#[derive(Debug)]
struct StoredSize;

impl<K, V> Weighter<K, (V, usize)> for StoredSize {
    fn weight(&self, _: &K, (_, bytes): &(V, usize)) -> u64 {
        (ENTRY_BYTES + bytes) as u64
    }
}

impl<K: Eq + Hash + Send, V: Send> Yielding for Mutex<Limited<K, V>> {
    fn bytes(&self) -> u64 {
        self.lock().entries.weight()
    }

    fn limit_to(&self, bytes: u64) {
        let Limited { entries, bytes_max } = &mut *self.lock();
        let bytes = bytes.clamp(*bytes_max / KEPT_PARTS, *bytes_max);
        if bytes != entries.capacity() {
            entries.set_capacity(bytes);
        }
    }
}

/// The size of all yielding caches of the process.
#[must_use]
pub fn yielding_bytes() -> u64 {
    YIELDING.lock().iter().filter_map(Weak::upgrade).map(|cache| cache.bytes()).sum()
}

/// Limits the yielding caches so that the process, which has `used_bytes` with them, stays at `level_bytes`.
pub fn fit_into(level_bytes: u64, used_bytes: u64) {
    let caches: Vec<_> = YIELDING.lock().iter().filter_map(Weak::upgrade).collect();
    share(&caches, level_bytes, used_bytes);
}

/// Each cache may grow by half of the room, or gives up its share of the excess.
fn share(caches: &[Arc<dyn Yielding>], level_bytes: u64, used_bytes: u64) {
    let total_bytes: u64 = caches.iter().map(|cache| cache.bytes()).sum();
    let kept_bytes = total_bytes.saturating_sub(used_bytes.saturating_sub(level_bytes));
    let kept_permille = (kept_bytes * 1_000).checked_div(total_bytes).unwrap_or_default();
    let room_bytes = level_bytes.saturating_sub(used_bytes);
    for cache in caches {
        cache.limit_to((cache.bytes() * kept_permille / 1_000).saturating_add(room_bytes / 2));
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
        let entries = Cache::with_options(options, StoredSize, hasher, lifecycle);
        Self(Arc::new(Mutex::new(Limited { entries, bytes_max: bytes_max as u64 })))
    }

    /// As [`ByteCache::new`], for a cache whose limit [`fit_into`] lowers while memory is short.
    #[must_use]
    pub fn yielding(bytes_max: usize) -> Self
    where
        K: Send + 'static,
        V: Send + 'static,
    {
        let cache = Self::new(bytes_max);
        let mut all = YIELDING.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::<Mutex<Limited<K, V>>>::downgrade(&cache.0));
        cache
    }

    /// The value of `key`.
    pub fn get(&self, key: &K) -> Option<V> {
        self.0.lock().entries.get(key).map(|(value, _)| value.clone())
    }

    /// The value of `key`. If there is none, a default value of size 0 is inserted.
    pub fn get_or_default(&self, key: &K) -> V
    where
        V: Default,
    {
        let entries = &mut self.0.lock().entries;
        if let Some((value, _)) = entries.get(key) {
            return value.clone();
        }
        let value = V::default();
        Self::insert(entries, key, value.clone(), 0);
        value
    }

    /// Inserts or replaces a value of `bytes`, and returns the number of evicted entries. A value that exceeds the limit
    /// is evicted at once.
    pub fn put(&self, key: &K, value: V, bytes: usize) -> usize {
        let entries = &mut self.0.lock().entries;
        entries.remove(key);
        let before = entries.len();
        Self::insert(entries, key, value, bytes);
        before + 1 - entries.len()
    }

    /// Removes the value of `key`.
    pub fn remove(&self, key: &K) {
        self.0.lock().entries.remove(key);
    }

    /// The size of all entries.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.lock().entries.weight()
    }

    /// The limit.
    #[must_use]
    pub fn bytes_max(&self) -> u64 {
        self.0.lock().entries.capacity()
    }

    /// Changes the limit, and evicts what exceeds it.
    pub fn resize(&self, bytes_max: usize) {
        let mut cache = self.0.lock();
        if std::mem::replace(&mut cache.bytes_max, bytes_max as u64) != bytes_max as u64 {
            cache.entries.set_capacity(bytes_max as u64);
        }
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
        keys.filter(|key| cache.0.lock().entries.contains_key(key)).collect()
    }

    #[test]
    fn caches_give_up_the_excess_by_their_sizes_and_grow_again() {
        let caches = [8, 16].map(|entries| {
            let cache = ByteCache::new(16_000);
            (0..entries).for_each(|key| _ = cache.put(&key, key, 1_000 - ENTRY_BYTES));
            cache
        });
        let all = caches.each_ref().map(|it| Arc::<Mutex<_>>::clone(&it.0) as Arc<dyn Yielding>);
        let limits = |used_bytes| {
            share(&all, 100_000, used_bytes);
            caches.each_ref().map(ByteCache::bytes_max)
        };
        assert_eq!(limits(50_000), [16_000; 2]);
        assert_eq!(limits(112_000), [4_000, 8_000]);
        assert_eq!(caches.each_ref().map(ByteCache::bytes), [4_000, 8_000]);
        assert_eq!(limits(96_000), [6_000, 10_000]);
        assert_eq!(limits(200_000), [1_000; 2]);
        assert_eq!(limits(50_000), [16_000; 2]);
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
