//! Values of block rows.
//!
//! ```text
//!  row    encoding u8 │ checked bytes u64 │ sealed at u64 │ crc32c u32 │ directory │ blocks      little endian
//!  entry  ref u16 │ start u16 │ crc32c u32
//! ```
//!
//! The row's checksum covers its key and directory, and the directory has a checksum for each block. So a reader verifies
//! only the blocks that it needs.

use std::ops::Range;

use crc32c::{crc32c, crc32c_append};
use model::storage::{Column, StateBatch};
use model::varint::{put_uvarint, take_uvarint};

use super::keys::{MetricHash, RowKey, WindowKeys, segment_offset};
use crate::sealed_chunks::{VALUE_HEADER_BYTES, WINDOW_MS};

/// Bytes of the blocks of a row, unless it has only one. The store reads whole rows, even for one series.
pub(super) const ROW_BYTES_MAX: usize = 8 << 10;
/// Limits the directory, which every reader of the row verifies.
const ROW_BLOCKS_MAX: usize = 128;
const ENTRY_BYTES: usize = 8;
const LAST_OFFSET_MS: u64 = WINDOW_MS.cast_unsigned() - 1;

/// The first byte of a value, which is also its version. Lower numbers are chunks.
#[derive(Debug, Clone, Copy)]
pub(super) enum RowEncoding {
    Blocks = 16,
    Timestamps = 17,
    WindowRecord = 18,
}

/// A row whose directory is verified.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row<'a> {
    key: RowKey,
    directory: &'a [[u8; ENTRY_BYTES]],
    blocks: &'a [u8],
}

/// A block as a row holds it. Times are relative to the window.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredBlock<'a> {
    pub(super) series: u32,
    pub(super) sealed_at: u64,
    pub(super) first_ms: u32,
    pub(super) last_ms: u32,
    pub(super) timestamps: StoredTimestamps<'a>,
    pub(super) start_runs: &'a [u8],
    pub(super) values: &'a [u8],
}

/// Where the timestamps of a block are.
#[derive(Debug, Clone, Copy)]
pub(super) enum StoredTimestamps<'a> {
    Inline(&'a [u8]),
    /// In a row of the same segment.
    Shared(RowKey),
}

/// Packs blocks into rows, and these into a batch.
#[derive(Debug)]
pub(super) struct RowWriter {
    keys: WindowKeys,
    pub(super) batch: StateBatch,
    /// Bytes of the rows that were put.
    pub(super) added_bytes: u64,
    /// Bytes of the rows that were deleted.
    pub(super) deleted_bytes: u64,
    /// The key of the unfinished row, and the newest entry that sealed any of it.
    open: Option<(RowKey, u64)>,
    directory: Vec<u8>,
    blocks: Vec<u8>,
}

impl RowEncoding {
    /// The value for `key`. Its checksum does not cover `rest`.
    pub(super) fn encode(self, key: &[u8], sealed_at: u64, checked: &[u8], rest: &[u8]) -> Vec<u8> {
        let mut value = Vec::with_capacity(VALUE_HEADER_BYTES + checked.len() + rest.len());
        value.push(self as u8);
        value.extend_from_slice(&(checked.len() as u64).to_le_bytes());
        value.extend_from_slice(&sealed_at.to_le_bytes());
        value.extend_from_slice(&checksum(key, &value, checked).to_le_bytes());
        value.extend_from_slice(checked);
        value.extend_from_slice(rest);
        value
    }

    /// The verified part of a value and the rest; `None` if it is damaged.
    pub(super) fn decode<'a>(self, key: &[u8], value: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let (header, body) = value.split_first_chunk::<VALUE_HEADER_BYTES>()?;
        let (header, crc) = header.split_last_chunk()?;
        let len = u64::from_le_bytes(*header.strip_prefix(&[self as u8])?.first_chunk()?);
        let (checked, rest) = body.split_at_checked(usize::try_from(len).ok()?)?;
        (checksum(key, header, checked) == u32::from_le_bytes(*crc)).then_some((checked, rest))
    }
}

/// Excludes the state id, which a snapshot transfer changes.
fn checksum(key: &[u8], header: &[u8], checked: &[u8]) -> u32 {
    crc32c_append(crc32c_append(crc32c(&key[8..]), header), checked)
}

impl<'a> Row<'a> {
    /// `None` if the directory is damaged.
    pub(super) fn decode(key: RowKey, (raw_key, value): (&[u8], &'a [u8])) -> Option<Self> {
        let (directory, blocks) = RowEncoding::Blocks.decode(raw_key, value)?;
        Some(Self { key, directory: directory.as_chunks().0, blocks })
    }

    /// The number of blocks.
    pub(super) const fn len(&self) -> usize {
        self.directory.len()
    }

    /// The positions of a series' blocks, which are at `from` or later.
    #[inline]
    pub(super) fn find(&self, series: u32, from: usize) -> Range<usize> {
        let (wanted, rest) = (segment_offset(series), &self.directory[from..]);
        let offset = |entry: &[u8; ENTRY_BYTES]| u16::from_le_bytes([entry[0], entry[1]]);
        let skipped = match rest.first() {
            Some(next) if offset(next) >= wanted => 0,
            _ => rest.partition_point(|entry| offset(entry) < wanted),
        };
        let count = rest[skipped..].iter().take_while(|entry| offset(entry) == wanted).count();
        from + skipped..from + skipped + count
    }

    /// The block at a position; `None` if it is damaged.
    #[inline]
    pub(super) fn block(&self, at: usize) -> Option<StoredBlock<'a>> {
        let start = |it: &[u8; ENTRY_BYTES]| usize::from(u16::from_le_bytes([it[2], it[3]]));
        let entry = &self.directory[at];
        let end = self.directory.get(at + 1).map_or(self.blocks.len(), start);
        let mut bytes = self.blocks.get(start(entry)..end)?;
        if crc32c(bytes) != u32::from_le_bytes(*entry.last_chunk()?) {
            return None;
        }
        let mut next = || take_uvarint(&mut bytes);
        let (sealed_at, first_ms) = (next()?, u32::try_from(next()?).ok()?);
        let last_ms = u32::try_from(LAST_OFFSET_MS.checked_sub(next()?)?).ok()?;
        let (inline, runs) = (usize::try_from(next()?).ok()?, usize::try_from(next()?).ok()?);
        let timestamps = if inline == 0 {
            let shared = bytes.split_off(..6)?;
            let series = self.key.series_at(u16::from_le_bytes(*shared.first_chunk()?));
            let hash = u32::from_le_bytes(*shared.last_chunk()?);
            StoredTimestamps::Shared(RowKey::new(MetricHash::TIMESTAMPS, series, hash))
        } else {
            StoredTimestamps::Inline(bytes.split_off(..inline)?)
        };
        let (start_runs, values) = bytes.split_at_checked(runs)?;
        let series = self.key.series_at(u16::from_le_bytes(*entry.first_chunk()?));
        Some(StoredBlock { series, sealed_at, first_ms, last_ms, timestamps, start_runs, values })
    }

    /// All blocks; `None` if any is damaged.
    pub(super) fn blocks(self) -> Option<Vec<StoredBlock<'a>>> {
        (0..self.len()).map(|at| self.block(at)).collect()
    }
}

impl StoredBlock<'_> {
    /// Whether it sorts before `other` without overlapping it.
    pub(super) fn is_before(&self, other: &Self) -> bool {
        (self.series, self.last_ms) < (other.series, other.first_ms)
    }

    fn inline_timestamps(&self) -> &[u8] {
        match self.timestamps {
            StoredTimestamps::Inline(bytes) => bytes,
            StoredTimestamps::Shared(_) => &[],
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_uvarint(out, self.sealed_at);
        put_uvarint(out, u64::from(self.first_ms));
        put_uvarint(out, LAST_OFFSET_MS - u64::from(self.last_ms));
        put_uvarint(out, self.inline_timestamps().len() as u64);
        put_uvarint(out, self.start_runs.len() as u64);
        out.extend_from_slice(self.inline_timestamps());
        if let StoredTimestamps::Shared(key) = self.timestamps {
            out.extend_from_slice(&segment_offset(key.series).to_le_bytes());
            out.extend_from_slice(&key.suffix.to_le_bytes());
        }
        out.extend_from_slice(self.start_runs);
        out.extend_from_slice(self.values);
    }
}

impl RowWriter {
    pub(super) fn new(keys: WindowKeys, batch: StateBatch) -> Self {
        let (directory, blocks) = (Vec::new(), Vec::new());
        Self { keys, batch, added_bytes: 0, deleted_bytes: 0, open: None, directory, blocks }
    }

    /// Adds a block. Until [`RowWriter::finish_row`], blocks ascend and have the same segment and metric.
    pub(super) fn push(&mut self, metric: MetricHash, block: &StoredBlock<'_>) {
        let bytes = block.inline_timestamps().len() + block.start_runs.len() + block.values.len();
        if self.blocks.len() + bytes > ROW_BYTES_MAX
            || self.directory.len() == ROW_BLOCKS_MAX * ENTRY_BYTES
        {
            self.finish_row();
        }
        let start = u16::try_from(self.blocks.len()).expect("a full row was finished");
        block.put(&mut self.blocks);
        let crc = crc32c(&self.blocks[usize::from(start)..]);
        self.directory.extend_from_slice(&segment_offset(block.series).to_le_bytes());
        self.directory.extend_from_slice(&start.to_le_bytes());
        self.directory.extend_from_slice(&crc.to_le_bytes());
        let sealed_at = self.open.map_or(0, |(_, sealed_at)| sealed_at).max(block.sealed_at);
        self.open = Some((RowKey::new(metric, block.series, block.last_ms), sealed_at));
    }

    /// Puts the unfinished row, if there is one.
    pub(super) fn finish_row(&mut self) {
        let Some((key, sealed_at)) = self.open.take() else { return };
        let key = self.keys.encode(key);
        self.put(&key, &RowEncoding::Blocks.encode(&key, sealed_at, &self.directory, &self.blocks));
        self.directory.clear();
        self.blocks.clear();
    }

    /// Puts shared timestamps. No block that uses them is newer than `sealed_at`, so none outlives them.
    pub(super) fn put_timestamps(&mut self, key: RowKey, sealed_at: u64, timestamps: &[u8]) {
        let key = self.keys.encode(key);
        self.put(&key, &RowEncoding::Timestamps.encode(&key, sealed_at, timestamps, &[]));
    }

    /// Deletes a row. Must precede the blocks that replace it, whose row may have the same key.
    pub(super) fn delete(&mut self, (key, value): (&[u8], &[u8])) {
        self.deleted_bytes += (key.len() + value.len()) as u64;
        self.batch.delete(Column::Chunks, key);
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.added_bytes += (key.len() + value.len()) as u64;
        self.batch.put(Column::Chunks, key, value);
    }
}
