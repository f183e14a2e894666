//! Keys of block rows.
//!
//! ```text
//!  window record      state_id u64 │ hour i32 │ 2^31 u32
//!  row of blocks      state_id u64 │ hour i32 │ 2^31 + segment u32 │ metric u32 │ last ref u16  │ last ms u32
//!  shared timestamps  state_id u64 │ hour i32 │ 2^31 + segment u32 │ ffffffff   │ first ref u16 │ hash u32
//! ```
//!
//! A row is named after its last block, so one seek finds the row with a series' sample at any time. Refs are relative to the
//! segment, times to the window. No key has the length of a chunk's.

use model::TimestampMs;
use model::labels::METRIC_NAME;
use xxhash_rust::xxh3::xxh3_64;

use crate::index::Index;
use crate::sealed_chunks::WINDOW_MS;

/// Refs of a segment. Rows are sorted by metric within each, so compaction never has to sort a whole window.
pub(super) const SEGMENT_REFS: u32 = 1 << 14;
/// Greater than every ref.
const ROWS_MARK: u32 = 1 << 31;
const ROW_KEY_BYTES: usize = 26;

/// A hash of a metric name, equal in all processes. Metrics with the same hash share rows.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MetricHash(u32);

/// Finds the [`MetricHash`] of series. Valid under one guard of the state, because pair ids are reused.
#[derive(Debug, Default)]
pub(crate) struct MetricHashes {
    /// The last name's position among the pairs, its pair, and its hash.
    last: Option<(usize, u32, MetricHash)>,
}

/// The position of a row in its window. Sorts as its bytes do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowKey {
    segment: u32,
    pub(super) metric: MetricHash,
    pub(super) series: u32,
    /// Milliseconds into the window, or the hash of shared timestamps.
    pub(super) suffix: u32,
}

/// The keys of one window of one replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct WindowKeys {
    pub(super) state_id: u64,
    pub(super) hour: i32,
}

impl MetricHash {
    /// Reserved for rows of shared timestamps.
    pub(super) const TIMESTAMPS: Self = Self(u32::MAX);

    /// The hash of a name, which is empty for a series without one.
    pub(crate) fn of_name(name: &str) -> Self {
        Self((xxh3_64(name.as_bytes()) >> 33) as u32)
    }
}

impl MetricHashes {
    /// The hash of the series with these pairs.
    #[inline]
    pub(crate) fn of(&mut self, index: &Index, pairs: &[u32]) -> MetricHash {
        if let Some((at, pair, hash)) = self.last
            && pairs.get(at) == Some(&pair)
        {
            return hash;
        }
        // The tenant's root comes first, and has no text.
        let found = (1..).zip(index.texts(pairs)).find(|(_, (name, _))| *name == METRIC_NAME);
        let hash = MetricHash::of_name(found.map_or("", |(_, (_, value))| value));
        self.last = found.map(|(at, _)| (at, pairs[at], hash));
        hash
    }
}

impl RowKey {
    pub(super) const fn new(metric: MetricHash, series: u32, suffix: u32) -> Self {
        Self { segment: series / SEGMENT_REFS, metric, series, suffix }
    }

    /// Blocks can share a row if this is equal.
    pub(super) const fn group(self) -> (u32, MetricHash) {
        (self.segment, self.metric)
    }

    /// The ref at an offset in this key's segment.
    pub(super) const fn series_at(self, offset: u16) -> u32 {
        self.segment * SEGMENT_REFS + offset as u32
    }
}

impl WindowKeys {
    pub(super) const fn start_ms(self) -> TimestampMs {
        self.hour as i64 * 3_600_000
    }

    /// Milliseconds from the window's start to `t`, or to the closest instant in the window.
    pub(super) fn offset_ms(self, t: TimestampMs) -> u32 {
        u32::try_from(t.saturating_sub(self.start_ms()).min(WINDOW_MS - 1)).unwrap_or(0)
    }

    /// The prefix of the window's chunks and rows.
    pub(super) fn start(self) -> [u8; 12] {
        let mut key = [0; 12];
        key[..8].copy_from_slice(&self.state_id.to_be_bytes());
        key[8..].copy_from_slice(&(self.hour ^ i32::MIN).to_be_bytes());
        key
    }

    /// The first key behind its rows.
    pub(super) fn end(self) -> [u8; 12] {
        Self { hour: self.hour + 1, ..self }.start()
    }

    /// The key of its record, between its chunks and its rows.
    pub(super) fn record(self) -> [u8; 16] {
        let mut key = [0; 16];
        key[..12].copy_from_slice(&self.start());
        key[12..].copy_from_slice(&ROWS_MARK.to_be_bytes());
        key
    }

    pub(super) fn encode(self, row: RowKey) -> [u8; ROW_KEY_BYTES] {
        let mut key = [0; ROW_KEY_BYTES];
        key[..12].copy_from_slice(&self.start());
        key[12..16].copy_from_slice(&(ROWS_MARK | row.segment).to_be_bytes());
        key[16..20].copy_from_slice(&row.metric.0.to_be_bytes());
        key[20..22].copy_from_slice(&segment_offset(row.series).to_be_bytes());
        key[22..].copy_from_slice(&row.suffix.to_be_bytes());
        key
    }

    /// `None` unless it is the key of a row of this window.
    pub(super) fn decode(self, key: &[u8]) -> Option<RowKey> {
        let (segment, rest) = key.strip_prefix(&self.start())?.split_first_chunk()?;
        let (metric, rest) = rest.split_first_chunk()?;
        let (offset, suffix) = rest.split_first_chunk()?;
        let segment = u32::from_be_bytes(*segment).checked_sub(ROWS_MARK)?;
        let offset = u32::from(u16::from_be_bytes(*offset));
        Some(RowKey {
            segment,
            metric: MetricHash(u32::from_be_bytes(*metric)),
            series: segment.checked_mul(SEGMENT_REFS)?.checked_add(offset)?,
            suffix: u32::from_be_bytes(suffix.try_into().ok()?),
        })
    }
}

/// The offset of a ref in its segment.
pub(super) const fn segment_offset(series: u32) -> u16 {
    (series % SEGMENT_REFS) as u16
}

/// The first key behind the chunks that are filed under an hour.
pub(crate) fn chunks_end(state_id: u64, hour: i32) -> [u8; 16] {
    WindowKeys { state_id, hour }.record()
}
