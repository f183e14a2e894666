//! Reads the blocks of a batch of series, one window at a time.
//!
//! Read a window's chunks through the same cursor: compaction may replace them at any time.

use std::ops::Range;

use model::block::{BlockTimestamps, BlockValues};
use model::storage::StateCursor;
use model::{TimeRange, TimestampMs};
use promql::source::capacity_bytes;

use super::keys::{MetricHash, RowKey, WindowKeys};
use super::row::{Row, RowEncoding, StoredBlock, StoredTimestamps};
use crate::sealed_chunks::{ChunkKey, window_start_ms};

/// Rows of shared timestamps are small: stepping over this many costs less than a seek.
const TIMESTAMP_STEPS_MAX: usize = 4;
/// Ends a list of blocks.
const NO_BLOCK: usize = usize::MAX;

/// Consecutive in-order floats of one series in one window, with a verified checksum.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block<'a> {
    /// The entry that sealed the newest of its chunks.
    pub(crate) sealed_at: u64,
    pub(crate) first_ms: TimestampMs,
    pub(crate) last_ms: TimestampMs,
    /// Relative to the window's start. Blocks that share timestamps have the same slice.
    pub(crate) timestamps: &'a [u8],
    pub(crate) values: &'a [u8],
    /// Runs of start timestamps; empty if there are none.
    pub(crate) start_runs: &'a [u8],
}

/// Which blocks of a window to read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BlockWindow {
    pub(crate) state_id: u64,
    pub(crate) hour: i32,
    /// Blocks outside this range are skipped.
    pub(crate) range: TimeRange,
    /// So are blocks that were sealed by this entry.
    pub(crate) left_by: u64,
}

/// The blocks of the current batch. Buffers are kept from batch to batch.
#[derive(Debug, Default)]
pub(crate) struct BlockReader {
    /// The first possible key of each series, with its place in the batch; ascending.
    series: Vec<(RowKey, usize)>,
    /// Those that are wanted in the current window.
    wanted: Vec<(RowKey, usize)>,
    bytes: Vec<u8>,
    found: Vec<FoundBlock>,
    /// The first and the last block of each place.
    lists: Vec<(usize, usize)>,
    /// Shared timestamps that are still to be read, each with a block and its ref.
    unresolved: Vec<(RowKey, usize, u32)>,
    damaged: Vec<ChunkKey>,
}

/// A [`Block`] in the reader's buffer.
#[derive(Debug, Clone)]
struct FoundBlock {
    /// The next block of its series.
    next: usize,
    sealed_at: u64,
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    /// Empty if they could not be read.
    timestamps: Range<usize>,
    values: Range<usize>,
    /// The start runs follow the values.
    end: usize,
}

/// The blocks that some series have in one window, in a compact form for the cache.
#[derive(Debug)]
pub(crate) struct WindowBlocks {
    start_ms: TimestampMs,
    bytes: Vec<u8>,
    blocks: Vec<CopiedBlock>,
    /// Where the blocks of each series begin, and those of the last one end.
    starts: Vec<u32>,
}

/// A [`Block`] of [`WindowBlocks`]. Times are relative to the window, and the start runs follow the values.
#[derive(Debug)]
struct CopiedBlock {
    sealed_at: u64,
    first_ms: u32,
    last_ms: u32,
    timestamps_at: usize,
    values_at: usize,
    timestamps_len: u32,
    values_len: u32,
    runs_len: u32,
}

impl<'a> Block<'a> {
    /// Parses the headers of its columns; `None` if they are invalid.
    #[inline]
    pub(crate) fn parse(&self) -> Option<(BlockTimestamps<'a>, BlockValues<'a>)> {
        let base_ms = window_start_ms(self.first_ms);
        let timestamps = BlockTimestamps::parse(base_ms, self.timestamps).ok()?;
        Some((timestamps, BlockValues::parse(self.values, timestamps.count()).ok()?))
    }
}

impl BlockWindow {
    const fn keys(self) -> WindowKeys {
        WindowKeys { state_id: self.state_id, hour: self.hour }
    }
}

impl WindowBlocks {
    /// The blocks of the series at `position` among those that were copied, ascending by time.
    #[inline]
    pub(crate) fn of(&self, position: usize) -> impl Iterator<Item = Block<'_>> + Clone {
        let blocks = self.starts[position] as usize..self.starts[position + 1] as usize;
        self.blocks[blocks].iter().map(|it| {
            let (values, rest) = self.bytes[it.values_at..].split_at(it.values_len as usize);
            Block {
                sealed_at: it.sealed_at,
                first_ms: self.start_ms + i64::from(it.first_ms),
                last_ms: self.start_ms + i64::from(it.last_ms),
                timestamps: &self.bytes[it.timestamps_at..][..it.timestamps_len as usize],
                values,
                start_runs: &rest[..it.runs_len as usize],
            }
        })
    }

    pub(crate) const fn heap_bytes(&self) -> usize {
        capacity_bytes(&self.bytes) + capacity_bytes(&self.blocks) + capacity_bytes(&self.starts)
    }
}

impl BlockReader {
    /// Starts a batch of distinct refs. A series' place is its position in `series`.
    pub(crate) fn begin(&mut self, series: impl IntoIterator<Item = (u32, MetricHash)>) {
        let keys = series.into_iter().map(|(series, metric)| RowKey::new(metric, series, 0));
        self.series.clear();
        self.series.extend(keys.zip(0..));
        self.series.sort_unstable();
        self.lists.clear();
        self.lists.resize(self.series.len(), (NO_BLOCK, NO_BLOCK));
        self.bytes.clear();
        self.found.clear();
        self.damaged.clear();
    }

    /// Adds one window's blocks of the places for which `is_wanted` holds, and returns the number of rows that it visited.
    /// Before using them, check the cursor's status, and then [`BlockReader::damaged`].
    pub(crate) fn read(
        &mut self,
        cursor: &mut dyn StateCursor,
        window: BlockWindow,
        is_wanted: impl Fn(usize) -> bool,
    ) -> usize {
        let mut wanted = std::mem::take(&mut self.wanted);
        wanted.clear();
        wanted.extend(self.series.iter().filter(|(_, place)| is_wanted(*place)));
        let rows = self.read_rows(cursor, window, &wanted);
        self.wanted = wanted;
        rows + self.read_timestamps(cursor, window.keys())
    }

    /// The series and times that could not be read.
    pub(crate) fn damaged(&self) -> &[ChunkKey] {
        &self.damaged
    }

    /// About how much memory it takes.
    pub(crate) const fn heap_bytes(&self) -> usize {
        capacity_bytes(&self.bytes) + capacity_bytes(&self.found) + capacity_bytes(&self.lists)
    }

    /// A copy of the blocks at `places`. Only `window` may have been read.
    pub(crate) fn copy_blocks(
        &self,
        window: BlockWindow,
        places: impl Iterator<Item = usize>,
    ) -> WindowBlocks {
        let start_ms = window.keys().start_ms();
        let mut blocks = Vec::with_capacity(self.found.len());
        let mut starts = Vec::with_capacity(self.wanted.len() + 1);
        starts.push(0);
        for place in places {
            blocks.extend(self.found_of(place).map(|found| CopiedBlock {
                sealed_at: found.sealed_at,
                first_ms: narrow(found.first_ms - start_ms),
                last_ms: narrow(found.last_ms - start_ms),
                timestamps_at: found.timestamps.start,
                values_at: found.values.start,
                timestamps_len: narrow(found.timestamps.len()),
                values_len: narrow(found.values.len()),
                runs_len: narrow(found.end - found.values.end),
            }));
            starts.push(narrow(blocks.len()));
        }
        WindowBlocks { start_ms, bytes: self.bytes.clone(), blocks, starts }
    }

    /// The blocks of a series, ascending by time if the windows were read in that order.
    #[inline]
    pub(crate) fn of(&self, place: usize) -> impl Iterator<Item = Block<'_>> + Clone {
        self.found_of(place).map(|found| self.block(found))
    }

    #[inline]
    fn found_of(&self, place: usize) -> impl Iterator<Item = &FoundBlock> + Clone {
        let first = self.lists.get(place).and_then(|(first, _)| self.found.get(*first));
        let all = std::iter::successors(first, |found| self.found.get(found.next));
        all.filter(|found| !found.timestamps.is_empty())
    }

    #[inline]
    fn block(&self, found: &FoundBlock) -> Block<'_> {
        Block {
            sealed_at: found.sealed_at,
            first_ms: found.first_ms,
            last_ms: found.last_ms,
            timestamps: &self.bytes[found.timestamps.clone()],
            values: &self.bytes[found.values.clone()],
            start_runs: &self.bytes[found.values.end..found.end],
        }
    }

    fn read_rows(
        &mut self,
        cursor: &mut dyn StateCursor,
        window: BlockWindow,
        mut wanted: &[(RowKey, usize)],
    ) -> usize {
        let keys = window.keys();
        let from_ms = keys.offset_ms(window.range.start_ms);
        let to_ms = keys.offset_ms(window.range.end_ms);
        let (mut rows, mut steps) = (0, None);
        while let Some((next, _)) = wanted.first() {
            move_to(cursor, &keys.encode(RowKey::new(next.metric, next.series, from_ms)), steps);
            let Some(raw) = cursor.row() else { break };
            let Some(key) = keys.decode(raw.0) else { break };
            rows += 1;
            let passed = wanted.iter().take_while(|(it, _)| it.group() < key.group()).count();
            wanted = &wanted[passed..];
            let here = &wanted[..wanted.iter().take_while(|(it, _)| *it <= key).count()];
            steps = Some(0);
            let Some((last, _)) = here.last() else { continue };
            let is_dense = self.take_row(Row::decode(key, raw), window, here);
            // The row's last series may have more blocks in the next row.
            let continues = last.series == key.series && key.suffix < to_ms;
            wanted = &wanted[here.len() - usize::from(continues)..];
            if continues {
                cursor.advance();
            } else if is_dense {
                steps = Some(1);
            }
        }
        rows
    }

    /// Returns whether so much of the row was wanted that the next row probably is, too.
    fn take_row(
        &mut self,
        row: Option<Row<'_>>,
        window: BlockWindow,
        wanted: &[(RowKey, usize)],
    ) -> bool {
        let damage = |key: &RowKey| ChunkKey::new(key.series, window.keys().start_ms());
        let Some(row) = row else {
            self.damaged.extend(wanted.iter().map(|(key, _)| damage(key)));
            return false;
        };
        let mut positions = 0..0;
        for (key, place) in wanted {
            positions = row.find(key.series, positions.end);
            for at in positions.clone() {
                match row.block(at) {
                    Some(block) => self.take(&block, window, *place),
                    None => self.damaged.push(damage(key)),
                }
            }
        }
        4 * wanted.len() >= row.len()
    }

    #[inline]
    fn take(&mut self, block: &StoredBlock<'_>, window: BlockWindow, place: usize) {
        let (start_ms, range, sealed_at) =
            (window.keys().start_ms(), window.range, block.sealed_at);
        let first_ms = start_ms + i64::from(block.first_ms);
        let last_ms = start_ms + i64::from(block.last_ms);
        if last_ms < range.start_ms || first_ms > range.end_ms || sealed_at <= window.left_by {
            return;
        }
        let (at, next) = (self.found.len(), NO_BLOCK);
        let timestamps = match block.timestamps {
            StoredTimestamps::Inline(bytes) => append(&mut self.bytes, bytes),
            StoredTimestamps::Shared(key) => {
                self.unresolved.push((key, at, block.series));
                0..0
            }
        };
        let values = append(&mut self.bytes, block.values);
        let end = append(&mut self.bytes, block.start_runs).end;
        self.found.push(FoundBlock { next, sealed_at, first_ms, last_ms, timestamps, values, end });
        let (first, last) = &mut self.lists[place];
        match self.found.get_mut(std::mem::replace(last, at)) {
            Some(previous) => previous.next = at,
            None => *first = at,
        }
    }

    fn read_timestamps(&mut self, cursor: &mut dyn StateCursor, keys: WindowKeys) -> usize {
        self.unresolved.sort_unstable();
        let mut rows = 0;
        for users in self.unresolved.chunk_by(|one, next| one.0 == next.0) {
            let key = keys.encode(users[0].0);
            move_to(cursor, &key, (rows > 0).then_some(TIMESTAMP_STEPS_MAX));
            rows += 1;
            let row = cursor.row().filter(|(found, _)| *found == key);
            let row = row.and_then(|(key, value)| RowEncoding::Timestamps.decode(key, value));
            if let Some((timestamps, _)) = row {
                let range = append(&mut self.bytes, timestamps);
                users.iter().for_each(|(_, at, _)| self.found[*at].timestamps = range.clone());
            } else if matches!(cursor.status(), Ok(true)) {
                let series = users.iter().map(|(.., series)| *series);
                self.damaged.extend(series.map(|series| ChunkKey::new(series, keys.start_ms())));
            }
        }
        self.unresolved.clear();
        rows
    }
}

/// Moves a cursor forward to `key`, by a seek if `steps` do not reach it. Without `steps`, the cursor may be anywhere.
pub(super) fn move_to(cursor: &mut dyn StateCursor, key: &[u8], steps: Option<usize>) {
    let Some(mut steps) = steps else { return cursor.seek(key) };
    while cursor.row().is_some_and(|(current, _)| current < key) {
        if steps == 0 {
            return cursor.seek(key);
        }
        cursor.advance();
        steps -= 1;
    }
}

/// For times within a window, lengths within a row and numbers of blocks, which all fit.
fn narrow(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}

#[inline]
fn append(buffer: &mut Vec<u8>, bytes: &[u8]) -> Range<usize> {
    let start = buffer.len();
    buffer.extend_from_slice(bytes);
    start..buffer.len()
}
