//! Keeps the rows of recently read series in memory, so that the next query neither reads nor decompresses their pages.
//!
//! An entry is what one series has in one row group. Files never change, so entries never become outdated. One selection
//! may use three quarters of the cache: a larger one would evict its first series before the next query reaches them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::cache::{ByteCache, ENTRY_BYTES};
use model::{Rollup, TimeRange, TimestampMs};
use xxhash_rust::xxh3::Xxh3Default;

use super::rows::{Decoder, GroupRows};
use super::selection::{SelectedSeries, SeriesRows};
use crate::raw::{DayBuffer, FileError, PackedRow, Rollups};

const ROLLUP_BYTES: usize = size_of::<(TimestampMs, Rollup)>();

/// Rows by a hash of their file, row group and columns, and by the number of the first one.
#[derive(Debug)]
pub(super) struct RowCache {
    entries: ByteCache<(u128, u32), CachedRows>,
    bytes_max: usize,
}

/// What a series has in a row group.
#[derive(Debug, Clone)]
pub(super) enum CachedRows {
    Samples(Arc<[PackedRow]>),
    Rollups(Arc<DayBuffer<Rollup>>),
}

/// The access of one selection to the cache. Clones share its limit.
#[derive(Debug, Clone)]
pub(super) struct CacheShare {
    cache: Arc<RowCache>,
    used_bytes: Arc<AtomicUsize>,
    pub(super) is_read_only: bool,
}

/// The series of a piece, each with its entry if it has one.
struct Lookup {
    group: u128,
    series: Vec<(SeriesRows, Option<CachedRows>)>,
}

impl RowCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { entries: ByteCache::new(bytes_max), bytes_max }
    }
}

impl CachedRows {
    /// Its raw samples.
    pub(super) fn packed(&self) -> &[PackedRow] {
        match self {
            Self::Samples(rows) => rows,
            Self::Rollups(_) => &[],
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Samples(rows) => rows.iter().map(PackedRow::memory_bytes).sum(),
            Self::Rollups(rollups) => size_of_val(&**rollups) + rollups.values.len() * ROLLUP_BYTES,
        }
    }
}

impl CacheShare {
    pub(super) fn new(cache: &Arc<RowCache>) -> Self {
        Self { cache: Arc::clone(cache), used_bytes: Arc::default(), is_read_only: false }
    }

    /// Whether the rollups of a selection are cached. Decoded rollups are large, and only a small selection spends most of
    /// its time on the other series of its pages.
    pub(super) fn takes_rollups_of(&self, selected: &SelectedSeries) -> bool {
        let bytes = selected.rollup_runs().map(|rows| ENTRY_BYTES + rows * ROLLUP_BYTES);
        bytes.sum::<usize>() <= self.cache.bytes_max / 8
    }

    /// Fetches the rows of the table `raw` that are not cached.
    pub(super) async fn samples(
        &self,
        rows: GroupRows<'_>,
    ) -> Result<Decoder<Vec<CachedRows>>, FileError> {
        let lookup = self.look_up(rows, &[]);
        let missing: Vec<usize> = lookup.missing().flat_map(SeriesRows::range).collect();
        let mut fetched = rows.file.fetch_packed(rows.group, &missing).await?;
        Ok(self.decoder(lookup, move |series| {
            let rows = series.range().map(|row| fetched.read(row));
            Ok(CachedRows::Samples(rows.collect::<Result<_, _>>()?))
        }))
    }

    /// Fetches the rollups that are not cached, without the columns that are `left_out`.
    pub(super) async fn rollups(
        &self,
        rows: GroupRows<'_>,
        left_out: &[&str],
    ) -> Result<Decoder<Vec<CachedRows>>, FileError> {
        let lookup = self.look_up(rows, left_out);
        let missing: Vec<SeriesRows> = lookup.missing().cloned().collect();
        let mut fetched = GroupRows { rows: &missing, ..rows }.fetch::<Rollups>(left_out).await?;
        Ok(self.decoder(lookup, move |series| {
            let mut rollups = DayBuffer::default();
            rollups.timestamps_ms.reserve_exact(series.rows.len());
            rollups.values.reserve_exact(series.rows.len());
            fetched.append_next(TimeRange::ALL, &mut rollups)?;
            Ok(CachedRows::Rollups(Arc::new(rollups)))
        }))
    }

    fn look_up(&self, rows: GroupRows<'_>, left_out: &[&str]) -> Lookup {
        let mut hash = Xxh3Default::new();
        hash.update(&rows.group.to_le_bytes());
        hash.update(rows.file.name().as_bytes());
        left_out.iter().for_each(|column| hash.update(column.as_bytes()));
        let group = hash.digest128();
        let entry = |it: &SeriesRows| (it.clone(), self.cache.entries.get(&(group, it.rows.start)));
        Lookup { group, series: rows.rows.iter().map(entry).collect() }
    }

    /// Returns the cached series, and calls `decode` for each of the others.
    fn decoder(
        &self,
        lookup: Lookup,
        mut decode: impl FnMut(&SeriesRows) -> Result<CachedRows, FileError> + Send + 'static,
    ) -> Decoder<Vec<CachedRows>> {
        let is_cached = lookup.missing().next().is_none();
        let (Self { cache, used_bytes, is_read_only }, group) = (self.clone(), lookup.group);
        let mut all = lookup.series.into_iter().map(move |(series, cached)| {
            let is_new = cached.is_none();
            let rows = cached.map_or_else(|| decode(&series), Ok)?;
            let bytes = rows.memory_bytes();
            let used = used_bytes.fetch_add(ENTRY_BYTES + bytes, Ordering::Relaxed) + bytes;
            if is_new && !is_read_only && used <= cache.bytes_max / 4 * 3 {
                cache.entries.put(&(group, series.rows.start), rows.clone(), bytes);
            }
            Ok(rows)
        });
        Decoder { is_cached, ..Decoder::new(move |series, _| all.by_ref().take(series).collect()) }
    }
}

impl Lookup {
    fn missing(&self) -> impl Iterator<Item = &SeriesRows> {
        self.series.iter().filter(|(_, cached)| cached.is_none()).map(|(series, _)| series)
    }
}
