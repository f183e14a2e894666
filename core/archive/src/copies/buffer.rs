//! Collects series in the order in which a head stores them, and encodes them as sorted objects: for each day, one for each
//! object of the [`LabelCache`], and one for all other series.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{Day, Labels, SeriesKey, SeriesRef, TenantId, TimeRange};
use parquet::errors::ParquetError;

use super::label_cache::{CachedSeries, LabelCache};
use super::{CopiedDay, CopyPlan, RecoveryCopies};
use crate::error::ArchiveError;
use crate::inbox::{ROW_GROUP_BYTES, SeriesColumns, ShipmentWriter, ShippedSeries};
use crate::random_id::random_id;
use crate::raw::sort_key;

/// The size at which a buffer is full. Encoding it takes up to as much again.
const BUFFER_BYTES: usize = 64 << 20;

/// Labels are not cached if the average series has more bytes of chunks, as in a first copy: its objects and row groups would
/// have too few series for the following copies.
const CACHED_ROW_BYTES_MAX: usize = 2_048;

/// Generous estimates for allocations: the chunks of a series in an incremental copy, and the rest of its encoded row.
const ROW_CHUNK_BYTES: usize = 384;
const ROW_OVERHEAD_BYTES: usize = 48;

/// Series that wait to be encoded.
#[derive(Debug, Default)]
pub struct CopyBuffer {
    days: BTreeMap<Day, BufferedDay>,
    bytes: usize,
    /// The size at which it is full, if that is less than [`BUFFER_BYTES`]. Then no labels are cached.
    limit_bytes: Option<usize>,
    cache: LabelCache,
}

/// Positions in [`BufferedDay::chunks`].
type RowChunks = Range<usize>;

#[derive(Debug, Default)]
struct BufferedDay {
    /// With their positions in the cache.
    cached: Vec<(usize, RowChunks)>,
    uncached: Vec<Row>,
    bytes: Vec<u8>,
    chunks: Vec<Range<usize>>,
    has_blocks: bool,
    range: Option<TimeRange>,
}

#[derive(Debug)]
struct Row {
    tenant: TenantId,
    labels: Labels,
    series: SeriesRef,
    chunks: RowChunks,
}

impl CopyBuffer {
    /// The memory that a copy takes at most, without its cache.
    pub const BYTES_MAX: usize = 2 * BUFFER_BYTES;

    /// An empty buffer, with the cache of the partition's previous copy.
    #[must_use]
    pub fn new(cache: LabelCache) -> Self {
        Self { cache, ..Self::default() }
    }

    /// Limits an empty buffer to `bytes` of memory. Below [`Self::BYTES_MAX`], it writes smaller objects, and drops its cache.
    pub fn limit_to(&mut self, bytes: usize) {
        if bytes < Self::BYTES_MAX {
            *self = Self { limit_bytes: Some(bytes / 2), ..Self::default() };
        }
    }

    /// The position for [`CopyBuffer::push_cached`], if the labels of a series are cached. Call it once for each series.
    pub fn find(&mut self, series: SeriesRef, fingerprint: u64) -> Option<usize> {
        self.cache.find(series, fingerprint)
    }

    /// Adds chunks whose samples are within `range`, to each day of it. The calls for one series must be consecutive.
    pub fn push(&mut self, shipped: ShippedSeries<'_>, range: TimeRange) {
        let ShippedSeries { tenant, labels, series, chunks, has_blocks } = shipped;
        for day in Day::of(range.start_ms).0..=Day::of(range.end_ms).0 {
            let own = self.days.entry(Day(day)).or_default();
            let first = own.chunks.len();
            for chunk in chunks {
                self.bytes += own.add(chunk, has_blocks, range);
            }
            if let Some(row) = own.uncached.last_mut().filter(|row| row.series == series) {
                row.chunks.end = own.chunks.len();
                continue;
            }
            self.bytes += size_of::<Row>() + labels.encoded().len();
            let chunks = first..own.chunks.len();
            own.uncached.push(Row {
                tenant: tenant.clone(),
                labels: labels.clone(),
                series,
                chunks,
            });
        }
    }

    /// As [`CopyBuffer::push`], for one chunk of a series that [`CopyBuffer::find`] has found.
    pub fn push_cached(&mut self, position: usize, chunk: &[u8], is_block: bool, range: TimeRange) {
        for day in Day::of(range.start_ms).0..=Day::of(range.end_ms).0 {
            let own = self.days.entry(Day(day)).or_default();
            if own.cached.is_empty() {
                own.bytes.reserve(BUFFER_BYTES.min(self.cache.series.len() * ROW_CHUNK_BYTES));
            }
            self.bytes += own.add(chunk, is_block, range) + size_of::<(usize, RowChunks)>();
            let end = own.chunks.len();
            match own.cached.last_mut() {
                Some((last, chunks)) if *last == position => chunks.end = end,
                _ => own.cached.push((position, end - 1..end)),
            }
        }
    }

    /// Whether it is time to call [`CopyBuffer::encode`].
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.bytes >= self.limit_bytes.unwrap_or(BUFFER_BYTES)
    }

    /// Empties the buffer into objects that only remain to be finished. No sample that the copy needs is before `bounds`,
    /// and no buffered sample is after it. Blocks.
    ///
    /// # Errors
    /// When an object cannot be encoded.
    pub fn encode(
        &mut self,
        copies: &RecoveryCopies,
        plan: &CopyPlan,
        bounds: TimeRange,
    ) -> Result<Vec<ShipmentWriter>, ArchiveError> {
        let (manifest, mut writers) = (&plan.manifest, Vec::new());
        // Only one day fills the cache, so that no series is in it twice.
        let largest = self.days.iter().max_by_key(|(_, it)| it.uncached.len()).map(|(day, _)| *day);
        self.bytes = 0;
        for (day, buffered) in std::mem::take(&mut self.days) {
            let range = buffered.range.unwrap_or(bounds);
            let copy = CopiedDay {
                log: manifest.log,
                number: manifest.number,
                day,
                from: plan.from,
                to: manifest.entry,
                oldest_ms: range.start_ms.max(bounds.start_ms).max(day.previous().end_ms() + 1),
                newest_ms: range.end_ms.min(bounds.end_ms).min(day.end_ms()),
                taken_ms: manifest.taken_ms,
                region: manifest.region.clone(),
            };
            if copy.oldest_ms > copy.newest_ms {
                continue;
            }
            let begin = |path| ShipmentWriter::new(copies.store.clone(), path, copy.shipment());
            for (groups, rows) in self.cache.objects.iter().zip(buffered.cached_rows(&self.cache)) {
                if !rows.is_empty() {
                    writers.push(buffered.write(groups, &rows, begin(copy.path(random_id()))?)?);
                }
            }
            if buffered.uncached.is_empty() {
                continue;
            }
            let (path, sorted) = (copy.path(random_id()), buffered.sorted());
            let groups = buffered
                .row_groups(&sorted)
                .map_err(|error| ArchiveError::unwritten(&path, error))?;
            let rows: Vec<RowChunks> = sorted.iter().map(|row| row.chunks.clone()).collect();
            writers.push(buffered.write(&groups, &rows, begin(path)?)?);
            let is_small = buffered.bytes.len() <= rows.len() * CACHED_ROW_BYTES_MAX;
            if !self.cache.is_filled
                && self.limit_bytes.is_none()
                && is_small
                && Some(day) == largest
            {
                self.add_to_cache(groups, &sorted);
            }
        }
        Ok(writers)
    }

    fn add_to_cache(&mut self, groups: Vec<SeriesColumns>, rows: &[&Row]) {
        let Ok(object) = u32::try_from(self.cache.objects.len()) else { return };
        self.cache.objects.push(groups);
        self.cache.series.extend(rows.iter().zip(0..).map(|(it, row)| {
            let fingerprint = SeriesKey::new(&it.tenant, &it.labels).fingerprint();
            CachedSeries { series: it.series, fingerprint, object, row }
        }));
    }

    /// Ends the copy, and returns the cache for the next one. Blocks.
    pub fn take_cache(&mut self) -> LabelCache {
        std::mem::take(&mut self.cache).end_copy()
    }
}

impl BufferedDay {
    /// Returns the bytes that the chunk takes.
    fn add(&mut self, chunk: &[u8], is_block: bool, range: TimeRange) -> usize {
        let known = self.range.get_or_insert(range);
        *known = TimeRange::new(known.start_ms.min(range.start_ms), known.end_ms.max(range.end_ms));
        self.has_blocks |= is_block;
        self.chunks.push(self.bytes.len()..self.bytes.len() + chunk.len());
        self.bytes.extend_from_slice(chunk);
        size_of::<Range<usize>>() + chunk.len()
    }

    fn chunks_of<'a>(&'a self, row: &RowChunks) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.chunks[row.clone()].iter().map(|at| &self.bytes[at.clone()])
    }

    /// The rows of each cached object; none if it gets no chunk.
    fn cached_rows(&self, cache: &LabelCache) -> Vec<Vec<RowChunks>> {
        let mut objects: Vec<Vec<RowChunks>> = vec![Vec::new(); cache.objects.len()];
        for (position, chunks) in &self.cached {
            let CachedSeries { object, row, .. } = cache.series[*position];
            let rows = &mut objects[object as usize];
            if rows.is_empty() {
                rows.resize(cache.objects[object as usize].iter().map(|it| it.rows).sum(), 0..0);
            }
            rows[row as usize] = chunks.clone();
        }
        objects
    }

    fn sorted(&self) -> Vec<&Row> {
        let mut rows: Vec<&Row> = self.uncached.iter().collect();
        rows.sort_by_cached_key(|&row| (&row.tenant, sort_key(&row.labels)));
        // A series that was removed and created again during the copy has no samples that the copy needs.
        rows.dedup_by(|a, b| a.labels == b.labels && a.tenant == b.tenant);
        rows
    }

    fn row_groups(&self, mut rows: &[&Row]) -> Result<Vec<SeriesColumns>, ParquetError> {
        let mut groups = Vec::new();
        while let Some(first) = rows.first() {
            let mut bytes = 0;
            let fitting = rows.iter().take_while(|row| {
                let has_room = bytes < ROW_GROUP_BYTES;
                bytes += row.labels.encoded().len();
                bytes += self.chunks_of(&row.chunks).map(<[u8]>::len).sum::<usize>();
                has_room && row.tenant == first.tenant
            });
            let (group, rest) = rows.split_at(fitting.count());
            let series = group.iter().map(|row| (&row.labels, row.series));
            groups.push(SeriesColumns::encode(&first.tenant, series)?);
            rows = rest;
        }
        Ok(groups)
    }

    fn write(
        &self,
        groups: &[SeriesColumns],
        mut rows: &[RowChunks],
        mut writer: ShipmentWriter,
    ) -> Result<ShipmentWriter, ArchiveError> {
        let chunks: usize = rows.iter().flat_map(|row| self.chunks_of(row)).map(<[u8]>::len).sum();
        writer.reserve(chunks + rows.len() * ROW_OVERHEAD_BYTES);
        for group in groups {
            let (own, rest) = rows.split_at(group.rows);
            rows = rest;
            if own.iter().any(|row| row.start < row.end) {
                writer.push_group(
                    group,
                    own.iter().map(|row| self.chunks_of(row)),
                    self.has_blocks,
                )?;
            }
        }
        Ok(writer)
    }
}
