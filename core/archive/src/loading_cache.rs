//! A cache of values that take long to load. The first caller loads a value, and concurrent callers wait for it.

use std::hash::Hash;
use std::sync::Arc;

use model::cache::ByteCache;
use tokio::sync::OnceCell;

/// Values by key, including those that are being loaded.
#[derive(Debug)]
pub(crate) struct LoadingCache<K, V>(ByteCache<K, Arc<OnceCell<V>>>);

impl<K: Clone + Eq + Hash + Send + Sync, V: Clone + Send + Sync> LoadingCache<K, V> {
    /// An empty cache of at most `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(ByteCache::new(bytes_max))
    }

    /// The value of `key`, if it is loaded.
    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.0.get(key)?.get().cloned()
    }

    /// The value of `key`. If there is none, `load` returns it and its size. After a failure or a cancellation, the next
    /// caller loads it.
    pub(crate) async fn get_or_load<E: Send>(
        &self,
        key: &K,
        load: impl Future<Output = Result<(V, usize), E>> + Send,
    ) -> Result<V, E> {
        let cell = self.0.get_or_default(key);
        let loaded = cell.get_or_try_init(|| async {
            let (value, bytes) = load.await?;
            self.0.put(key, Arc::clone(&cell), bytes);
            Ok(value)
        });
        loaded.await.cloned()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::FutureExt as _;
    use futures::future::{join, pending, ready};
    use model::cache::ENTRY_BYTES;

    use super::*;

    #[tokio::test]
    async fn a_value_is_loaded_once_by_whoever_does_not_give_up() {
        let cache = LoadingCache::new(1 << 20);
        let load = |value| ready(Ok::<_, Infallible>((value, 10)));
        assert!(cache.get_or_load(&1, pending::<Result<_, Infallible>>()).now_or_never().is_none());
        assert_eq!(cache.get_or_load(&1, ready(Err::<(u32, _), _>("away"))).await, Err("away"));
        let both = join(cache.get_or_load(&1, load(7)), cache.get_or_load(&1, load(8))).await;
        assert_eq!(both, (Ok(7), Ok(7)));
        assert_eq!(cache.0.bytes(), ENTRY_BYTES as u64 + 10);
    }
}
