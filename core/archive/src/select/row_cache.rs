//! Keeps the rows of recently read series in memory, so that the next query neither reads nor decompresses their pages.
//!
//! An entry has the rows of one series in one row group. One selection may use a third of the cache: a large scan then neither
//! evicts the indexes, nor its own first series before the next query reaches them.
//!
//! Many short series of rollups in the same pages bypass the cache: decoding them together costs little more than finding their
//! entries, and those of a large fleet would evict everything else.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::cache::ENTRY_BYTES;

use super::rows::{Decoder, GroupRows};
use super::selection::SeriesRows;
use crate::memory_cache::{CacheKey, FileId, FilePart, MemoryCache};
use crate::raw::{FileError, PackedRow, PackedWindows, RollupNumber};

/// The fewest series of a piece that bypasses the cache.
const SCANNED_SERIES_MIN: usize = 48;

/// The most rows that such a piece spans for each of its series: a week of `1h`, or a day of every tenth series.
const SCANNED_ROWS_MAX: usize = 240;

/// The floats of a series in a row group.
#[derive(Debug, Clone)]
pub(super) enum CachedRows {
    Samples(Arc<[PackedRow]>),
    Rollups(PackedWindows),
}

/// The access of one selection to the cache. Clones share its limit.
#[derive(Debug, Clone)]
pub(super) struct CacheShare {
    cache: Arc<MemoryCache>,
    used_bytes: Arc<AtomicUsize>,
    pub(super) is_read_only: bool,
}

/// A series of a piece, with its entry if it has one.
struct Lookup {
    key: CacheKey,
    rows: Range<usize>,
    cached: Option<CachedRows>,
}

impl CachedRows {
    /// The rows of raw samples.
    pub(super) fn packed(&self) -> &[PackedRow] {
        match self {
            Self::Samples(rows) => rows,
            Self::Rollups(_) => &[],
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Samples(rows) => rows.iter().map(PackedRow::memory_bytes).sum(),
            Self::Rollups(windows) => windows.memory_bytes(),
        }
    }
}

impl CacheShare {
    pub(super) fn new(cache: &Arc<MemoryCache>) -> Self {
        Self { cache: Arc::clone(cache), used_bytes: Arc::default(), is_read_only: false }
    }

    /// Fetches the rows of the table `raw` that are not cached.
    pub(super) async fn samples(
        &self,
        rows: GroupRows<'_>,
    ) -> Result<Decoder<Vec<CachedRows>>, FileError> {
        let lookups = self.look_up(rows, &[]);
        let missing = missing(&lookups);
        if missing.is_empty() {
            return Ok(self.all_cached(lookups));
        }
        let mut fetched = Box::pin(rows.counted_file().fetch_packed(rows.group, &missing)).await?;
        Ok(self.decoder(lookups, move |rows| {
            Ok(CachedRows::Samples(rows.map(|row| fetched.read(row)).collect::<Result<_, _>>()?))
        }))
    }

    /// Fetches the rollups that are not cached with the `needed` numbers.
    pub(super) async fn rollups(
        &self,
        rows: GroupRows<'_>,
        needed: &[RollupNumber],
    ) -> Result<Decoder<Vec<CachedRows>>, FileError> {
        if is_scan(rows.rows) {
            return Box::pin(scan_rollups(rows, needed)).await;
        }
        let lookups = self.look_up(rows, needed);
        let missing = missing(&lookups);
        if missing.is_empty() {
            return Ok(self.all_cached(lookups));
        }
        let mut fetched =
            Box::pin(rows.counted_file().fetch_windows(rows.group, &missing, needed)).await?;
        Ok(self.decoder(lookups, move |rows| Ok(CachedRows::Rollups(fetched.read(rows)?))))
    }

    fn look_up(&self, rows: GroupRows<'_>, needed: &[RollupNumber]) -> Vec<Lookup> {
        let file = FileId::of(rows.file.name());
        let columns = needed.iter().fold(0, |bits, number| bits | 1 << (*number as u8));
        let look_up = |series: &SeriesRows| {
            let first_row = series.rows.start;
            let key = (file, FilePart::Rows { row_group: rows.group, first_row, columns });
            Lookup { key, rows: series.range(), cached: self.cache.get(&key) }
        };
        rows.rows.iter().map(look_up).collect()
    }

    /// Returns the cached series, and calls `decode` with the rows of each other one.
    fn decoder(
        &self,
        lookups: Vec<Lookup>,
        mut decode: impl FnMut(Range<usize>) -> Result<CachedRows, FileError> + Send + 'static,
    ) -> Decoder<Vec<CachedRows>> {
        let share = self.clone();
        let mut all = lookups.into_iter().map(move |Lookup { key, rows, cached }| {
            let is_new = cached.is_none();
            let rows = cached.map_or_else(|| decode(rows), Ok)?;
            if share.charge(&rows) && is_new && !share.is_read_only {
                share.cache.put(&key, rows.clone(), rows.memory_bytes());
            }
            Ok(rows)
        });
        Decoder::new(move |series, _| all.by_ref().take(series).collect())
    }

    fn all_cached(&self, lookups: Vec<Lookup>) -> Decoder<Vec<CachedRows>> {
        let share = self.clone();
        let all = lookups.into_iter().filter_map(|lookup| lookup.cached);
        let mut all = all.inspect(move |rows| _ = share.charge(rows));
        let decoder = Decoder::new(move |series, _| Ok(all.by_ref().take(series).collect()));
        Decoder { is_cached: true, ..decoder }
    }

    /// Counts rows that the selection has read. Returns whether they are within its share.
    fn charge(&self, rows: &CachedRows) -> bool {
        let bytes = ENTRY_BYTES + rows.memory_bytes();
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= self.cache.bytes_max() / 3
    }
}

fn missing(lookups: &[Lookup]) -> Vec<Range<usize>> {
    lookups.iter().filter(|it| it.cached.is_none()).map(|it| it.rows.clone()).collect()
}

fn is_scan(series: &[SeriesRows]) -> bool {
    let [first, .., last] = series else { return false };
    let span = first.rows.start..last.rows.end;
    series.len() >= SCANNED_SERIES_MIN && span.len() <= series.len() * SCANNED_ROWS_MAX
}

/// Fetches rollups without the cache.
async fn scan_rollups(
    rows: GroupRows<'_>,
    needed: &[RollupNumber],
) -> Result<Decoder<Vec<CachedRows>>, FileError> {
    let series: Vec<Range<usize>> = rows.rows.iter().map(SeriesRows::range).collect();
    let mut fetched = rows.counted_file().fetch_windows(rows.group, &series, needed).await?;
    let mut read = 0;
    Ok(Decoder::new(move |count, _| {
        let windows = fetched.read_together(&series[read..read + count])?;
        read += count;
        Ok(windows.into_iter().map(CachedRows::Rollups).collect())
    }))
}
