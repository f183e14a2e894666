//! The verified blocks that queries have read recently, for each window and batch of series.
//!
//! Rules and dashboards select the same series again and again. Even from the store's own cache, finding, verifying and
//! copying their blocks takes several times as long as using the summaries.
//!
//! Entries are never invalidated: a window whose rows change gets another [`RowsVersion`]. One cache serves all heads, so
//! that its limit does not grow with their number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use super::reader::BlockReader;

/// What an entry takes beside its blocks.
const ENTRY_BYTES: usize = 384;

/// Holds a day of about 3,000 series.
pub(crate) static RECENT_BLOCKS: RecentBlocks = RecentBlocks::new(24 << 20);

/// Identifies the rows of one window of one head, as long as they do not change. Each default value is a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowsVersion(u64);

/// Everything that the blocks of a read depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadKey {
    version: RowsVersion,
    left_by: u64,
    series_hash: u128,
}

/// Evicts the entries that were used least recently.
#[derive(Debug)]
pub(crate) struct RecentBlocks {
    entries: Mutex<Entries>,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entries {
    /// With the number of their last use.
    by_key: BTreeMap<ReadKey, (Arc<BlockReader>, u64)>,
    by_use: BTreeMap<u64, ReadKey>,
    uses: u64,
    bytes: usize,
}

impl Default for RowsVersion {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

impl ReadKey {
    /// `series` has the ref at each place of the batch, if its blocks are read.
    pub(crate) fn new(
        version: RowsVersion,
        left_by: u64,
        series: impl Iterator<Item = Option<u32>>,
    ) -> Self {
        let refs: Vec<_> = series.map(|it| it.unwrap_or(u32::MAX).to_le_bytes()).collect();
        // A new series at the end of a batch does not change the keys of earlier windows.
        let unread = refs.iter().rev().take_while(|it| **it == [u8::MAX; 4]).count();
        Self { version, left_by, series_hash: xxh3_128(refs[..refs.len() - unread].as_flattened()) }
    }
}

impl RecentBlocks {
    const fn new(bytes_max: usize) -> Self {
        let entries =
            Entries { by_key: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0 };
        Self { entries: Mutex::new(entries), bytes_max }
    }

    pub(crate) fn get(&self, key: ReadKey) -> Option<Arc<BlockReader>> {
        let Entries { by_key, by_use, uses, .. } = &mut *self.entries.lock();
        let (blocks, used) = by_key.get_mut(&key)?;
        *uses += 1;
        by_use.remove(&std::mem::replace(used, *uses));
        by_use.insert(*uses, key);
        Some(Arc::clone(blocks))
    }

    /// Keeps the blocks of a read that was complete and found no damage.
    pub(crate) fn put(&self, key: ReadKey, blocks: &Arc<BlockReader>) {
        let Entries { by_key, by_use, uses, bytes } = &mut *self.entries.lock();
        if by_key.contains_key(&key) || blocks.heap_bytes() > self.bytes_max / 8 {
            return;
        }
        *uses += 1;
        *bytes += ENTRY_BYTES + blocks.heap_bytes();
        by_key.insert(key, (Arc::clone(blocks), *uses));
        by_use.insert(*uses, key);
        while *bytes > self.bytes_max
            && let Some((oldest, _)) = by_use.pop_first().and_then(|(_, key)| by_key.remove(&key))
        {
            *bytes -= ENTRY_BYTES + oldest.heap_bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let (cache, version) = (RecentBlocks::new(3 * ENTRY_BYTES), RowsVersion::default());
        let key = |series| ReadKey::new(version, 0, [Some(series)].into_iter());
        [0, 1, 2, 2].into_iter().for_each(|series| cache.put(key(series), &Arc::default()));
        assert!(cache.get(key(0)).is_some());
        cache.put(key(3), &Arc::default());
        assert_eq!([0, 1, 2, 3].map(|it| cache.get(key(it)).is_some()), [true, false, true, true]);
    }
}
