//! The cache in memory for everything that queries decode from archived files.
//!
//! Footers, indexes and rows share a limit, so the memory goes to whatever the queries use: labels for a large tenant, rows for dashboards.
//! Files never change, so no entry becomes outdated.

use std::any::Any;
use std::sync::Arc;

use model::cache::ByteCache;
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_128;

/// Parts of files, including those that are being loaded. The least recently used ones are evicted first.
#[derive(Debug)]
pub(crate) struct MemoryCache {
    entries: ByteCache<CacheKey, Entry>,
    bytes_max: usize,
}

/// A value, whose type depends on its [`FilePart`]. It is empty while it is being loaded.
type Entry = Arc<OnceCell<Box<dyn Any + Send + Sync>>>;

/// The key of a cached value.
pub(crate) type CacheKey = (FileId, FilePart);

/// The hash of a file's path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct FileId(u128);

/// A part of a file that is cached and evicted as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum FilePart {
    /// The parsed footer and page index.
    Footer,
    /// The label names and metric names.
    Names,
    /// The series of a row group, by its number.
    Index(usize),
    /// The rows of one series. `columns` has a bit for each optional column that was read.
    Rows { row_group: usize, first_row: u32, columns: u8 },
}

impl FileId {
    pub(crate) fn of(path: &str) -> Self {
        Self(xxh3_128(path.as_bytes()))
    }
}

impl MemoryCache {
    /// An empty cache of at most `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: ByteCache::yielding(bytes_max), bytes_max }
    }

    pub(crate) const fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The value of `key`, if it is loaded.
    pub(crate) fn get<V: Any + Clone>(&self, key: &CacheKey) -> Option<V> {
        self.entries.get(key)?.get()?.downcast_ref().cloned()
    }

    /// Inserts or replaces a value of `bytes`.
    pub(crate) fn put<V: Any + Send + Sync>(&self, key: &CacheKey, value: V, bytes: usize) {
        let value: Box<dyn Any + Send + Sync> = Box::new(value);
        self.entries.put(key, Arc::new(OnceCell::from(value)), bytes);
    }

    /// The value of `key`. If there is none, `load` returns it and its size, and concurrent callers wait for that. After a
    /// failure or a cancellation, the next caller loads it.
    pub(crate) async fn get_or_load<V: Any + Clone + Send + Sync, E: Send>(
        &self,
        key: &CacheKey,
        load: impl Future<Output = Result<(V, usize), E>> + Send,
    ) -> Result<V, E> {
        let entry = self.entries.get_or_default(key);
        let loaded = entry.get_or_try_init(|| async {
            let (value, bytes) = load.await?;
            self.entries.put(key, Arc::clone(&entry), bytes);
            Ok(Box::new(value) as Box<dyn Any + Send + Sync>)
        });
        Ok(loaded.await?.downcast_ref().cloned().expect("each part of a file has one type"))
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
    async fn a_value_is_loaded_once_by_the_first_caller_that_completes() {
        let cache = MemoryCache::new(1 << 20);
        let key = &(FileId::of("a"), FilePart::Footer);
        let load = |value: u32| ready(Ok::<_, Infallible>((value, 10)));
        let never = pending::<Result<(u32, _), Infallible>>();
        assert!(cache.get_or_load(key, never).now_or_never().is_none());
        assert_eq!(cache.get_or_load(key, ready(Err::<(u32, _), _>("away"))).await, Err("away"));
        let both = join(cache.get_or_load(key, load(7)), cache.get_or_load(key, load(8))).await;
        assert_eq!(both, (Ok(7), Ok(7)));
        assert_eq!(cache.get(key), Some(7_u32));
        assert_eq!(cache.entries.bytes(), ENTRY_BYTES as u64 + 10);
    }
}
