//! What was used most recently, as much of it as fits into a number of bytes.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// What an entry takes beside its value.
pub(crate) const ENTRY_BYTES: usize = 256;

/// Values by key. Those that were not used for longest are evicted first.
#[derive(Debug)]
pub(crate) struct LruCache<K, V> {
    entries: Mutex<Entries<K, V>>,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entries<K, V> {
    by_key: HashMap<K, Entry<V>>,
    /// Keys by when they were used, oldest first.
    by_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
    used: u64,
}

/// As [`LruCache`], for values that take long to load: whoever needs one first loads it, and others wait for that.
#[derive(Debug)]
pub(crate) struct LoadingCache<K, V>(LruCache<K, Arc<OnceCell<V>>>);

impl<K: Clone + Eq + Hash, V: Clone> LruCache<K, V> {
    /// An empty cache of at most `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (by_key, by_use) = (HashMap::new(), BTreeMap::new());
        Self { entries: Mutex::new(Entries { by_key, by_use, uses: 0, bytes: 0 }), bytes_max }
    }

    /// The value of `key`, which becomes the most recently used.
    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.entries.lock().touch(key).map(|entry| entry.value.clone())
    }

    /// Keeps `value`, which takes so many bytes, instead of another one with the same key.
    pub(crate) fn put(&self, key: K, value: V, bytes: usize) {
        let mut entries = self.entries.lock();
        entries.remove(&key);
        entries.insert(key, value, bytes);
        entries.evict(self.bytes_max);
    }

    /// Forgets the value of `key`.
    pub(crate) fn remove(&self, key: &K) {
        self.entries.lock().remove(key);
    }
}

impl<K: Clone + Eq + Hash + Send + Sync, V: Clone + Send + Sync> LoadingCache<K, V> {
    /// An empty cache of at most `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(LruCache::new(bytes_max))
    }

    /// The value of `key`, if it is loaded.
    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.0.entries.lock().touch(key)?.value.get().cloned()
    }

    /// The value of `key`. If there is none, `load` gives it, and how many bytes it takes. A failure is not kept, and
    /// neither is what is left of a caller who gave up: the next one loads it.
    pub(crate) async fn get_or_load<E: Send>(
        &self,
        key: &K,
        load: impl Future<Output = Result<(V, usize), E>> + Send,
    ) -> Result<V, E> {
        let cell = self.cell(key);
        let loaded = cell.get_or_try_init(|| async {
            let (value, bytes) = load.await?;
            self.weigh(key, &cell, bytes);
            Ok(value)
        });
        loaded.await.cloned()
    }

    fn cell(&self, key: &K) -> Arc<OnceCell<V>> {
        let mut entries = self.0.entries.lock();
        if let Some(entry) = entries.touch(key) {
            return Arc::clone(&entry.value);
        }
        let cell = Arc::default();
        entries.insert(key.clone(), Arc::clone(&cell), 0);
        entries.evict(self.0.bytes_max);
        cell
    }

    /// Counts the bytes of a value that was loaded, unless it was evicted meanwhile.
    fn weigh(&self, key: &K, cell: &Arc<OnceCell<V>>, bytes: usize) {
        let mut entries = self.0.entries.lock();
        let entry = entries.by_key.get_mut(key).filter(|entry| Arc::ptr_eq(&entry.value, cell));
        if let Some(entry) = entry {
            entry.bytes += bytes;
            entries.bytes += bytes;
            entries.evict(self.0.bytes_max);
        }
    }
}

impl<K: Clone + Eq + Hash, V> Entries<K, V> {
    fn touch(&mut self, key: &K) -> Option<&Entry<V>> {
        let entry = self.by_key.get_mut(key)?;
        let key = self.by_use.remove(&entry.used)?;
        self.uses += 1;
        entry.used = self.uses;
        self.by_use.insert(self.uses, key);
        Some(entry)
    }

    fn insert(&mut self, key: K, value: V, bytes: usize) {
        let bytes = bytes + ENTRY_BYTES;
        self.uses += 1;
        self.bytes += bytes;
        self.by_use.insert(self.uses, key.clone());
        self.by_key.insert(key, Entry { value, bytes, used: self.uses });
    }

    fn remove(&mut self, key: &K) {
        if let Some(entry) = self.by_key.remove(key) {
            self.by_use.remove(&entry.used);
            self.bytes -= entry.bytes;
        }
    }

    fn evict(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let Some((_, oldest)) = self.by_use.first_key_value() else { break };
            let oldest = oldest.clone();
            self.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::FutureExt as _;
    use futures::future::{join, pending, ready};

    use super::*;

    fn kept(cache: &LruCache<u32, u32>) -> Vec<u32> {
        (0..9).filter(|key| cache.entries.lock().by_key.contains_key(key)).collect()
    }

    #[test]
    fn the_least_recently_used_is_evicted() {
        let cache = LruCache::new(3 * (ENTRY_BYTES + 10));
        (0..3).for_each(|key| cache.put(key, key, 10));
        assert_eq!(cache.get(&0), Some(0));
        cache.put(3, 3, 10);
        cache.put(3, 3, 10);
        assert_eq!(kept(&cache), [0, 2, 3]);
        cache.remove(&2);
        cache.put(4, 4, 10);
        assert_eq!(kept(&cache), [0, 3, 4]);
        cache.put(5, 5, 1 << 20);
        assert_eq!((kept(&cache), cache.entries.lock().bytes), (vec![], 0));
    }

    #[tokio::test]
    async fn a_value_is_loaded_once_by_whoever_does_not_give_up() {
        let cache = LoadingCache::new(1 << 20);
        let load = |value| ready(Ok::<_, Infallible>((value, 10)));
        assert!(cache.get_or_load(&1, pending::<Result<_, Infallible>>()).now_or_never().is_none());
        assert_eq!(cache.get_or_load(&1, ready(Err::<(u32, _), _>("away"))).await, Err("away"));
        let both = join(cache.get_or_load(&1, load(7)), cache.get_or_load(&1, load(8))).await;
        assert_eq!(both, (Ok(7), Ok(7)));
        assert_eq!(cache.0.entries.lock().bytes, ENTRY_BYTES + 10);
    }
}
