//! The answers that were used most recently, as many as fit into a number of bytes.

use std::sync::Arc;

use model::cache::ByteCache;

use super::key::{CacheKey, KeyedFragment};
use super::source_answer::SourceAnswer;
use super::sourced::SourcedBasis;
use crate::metrics::QuerierMetrics;
use crate::storage::archive::ArchiveBasis;

/// A cached answer to one fragment, at consecutive steps.
#[derive(Debug)]
pub(super) struct CachedExtent {
    pub(super) keyed: KeyedFragment,
    /// One of each source, with all steps.
    pub(super) answers: Vec<SourceAnswer>,
    /// What they rest on beside their versions, if the archive has a part in them.
    pub(super) basis: Option<ArchiveBasis>,
    /// Set instead if other systems have a part in the result. There is one answer then.
    pub(super) sourced: Option<SourcedBasis>,
}

/// The newest extent of each key.
#[derive(Debug)]
pub(super) struct LruCache {
    entries: ByteCache<CacheKey, Arc<CachedExtent>>,
    bytes_max: usize,
    metrics: Arc<QuerierMetrics>,
}

impl LruCache {
    /// An empty cache of at most `bytes_max`.
    pub(super) fn new(bytes_max: usize, metrics: Arc<QuerierMetrics>) -> Self {
        Self { entries: ByteCache::yielding(bytes_max), bytes_max, metrics }
    }

    /// The most bytes of one extent, so that no panel evicts all others.
    pub(super) const fn extent_bytes_max(&self) -> usize {
        self.bytes_max / 8
    }

    /// The extent of `key`, which becomes the most recently used.
    pub(super) fn get(&self, key: &CacheKey) -> Option<Arc<CachedExtent>> {
        self.entries.get(key)
    }

    /// Replaces the extent of the same key. The least recently used ones are evicted to make room.
    pub(super) fn put(&self, extent: CachedExtent) {
        let key = extent.keyed.key.clone();
        let answers = extent.answers.iter().map(SourceAnswer::bytes).sum::<usize>();
        let basis = extent.basis.as_ref().map_or(0, ArchiveBasis::bytes)
            + extent.sourced.as_ref().map_or(0, SourcedBasis::bytes);
        // The key counts, too: a matcher may list thousands of machines.
        let bytes = size_of::<CachedExtent>() + key.text.len() + answers + basis;
        if bytes <= self.extent_bytes_max() {
            let evicted = self.entries.put(&key, Arc::new(extent), bytes);
            self.metrics.cache_evictions.inc_by(evicted as u64);
        } else {
            self.entries.remove(&key);
        }
        self.metrics.cache_bytes.set(i64::try_from(self.entries.bytes()).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use model::TenantId;
    use model::cache::ENTRY_BYTES;
    use promql::fragment::{Fragment, Selector, Window};
    use promql::grid::Grid;

    use super::*;

    fn keyed(lookback_ms: i64) -> KeyedFragment {
        let grid = Grid { start_ms: 0, step_ms: 10, steps: 10 };
        let window = Window::Instant { lookback_ms };
        KeyedFragment::new(&Fragment::new(
            TenantId::anonymous(),
            grid,
            Selector::new(vec![]),
            window,
        ))
    }

    #[test]
    fn the_least_recently_used_is_evicted() {
        let metrics = Arc::new(QuerierMetrics::default());
        // Extents without answers take what the struct and the question take; nine of them do not fit.
        let bytes_max = 8 * (ENTRY_BYTES + size_of::<CachedExtent>() + keyed(0).key.text.len());
        let lru = LruCache::new(bytes_max, Arc::clone(&metrics));
        let put = |n| {
            lru.put(CachedExtent { keyed: keyed(n), answers: vec![], basis: None, sourced: None });
        };
        (0..8).for_each(put);
        assert!(lru.get(&keyed(0).key).is_some());
        put(8);
        put(8);
        let kept: Vec<i64> = (0..9).filter(|n| lru.get(&keyed(*n).key).is_some()).collect();
        assert_eq!(kept, [0, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(metrics.cache_evictions.get(), 1);
        assert_eq!(metrics.cache_bytes.get().unsigned_abs(), bytes_max as u64);
    }
}
