//! The verified blocks that queries have read recently, for each window and batch of series.
//!
//! Rules and dashboards select the same series again and again. Even from the store's own cache, finding, verifying and
//! copying their blocks takes several times as long as using the summaries.

use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_128;

use super::reader::BlockReader;
use crate::read_cache::{ReadCache, RowsVersion};

/// Holds a day of about 3,000 series.
pub(crate) static RECENT_BLOCKS: LazyLock<ReadCache<ReadKey, BlockReader>> =
    LazyLock::new(|| ReadCache::new(24 << 20));

/// Everything that the blocks of a read depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ReadKey {
    version: RowsVersion,
    left_by: u64,
    series_hash: u128,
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
