//! Sealed chunks: gathered in memory, written to the state store a megabyte at a time.
//!
//! A chunk lies inside one window of two hours, and windows come first in the keys, so that old
//! ones leave the store as one range. The value carries a checksum over key and chunk, and the log
//! index at which the chunk was sealed: a chunk may reach the disk before the checkpoint that
//! covers it, and a replay must not see what the log has not told it yet.
//!
//! ```text
//!  key    state_id u64 │ window hour i32 │ ref u32 │ first ms i64      big endian, signs flipped
//!  value  encoding u8 │ last ms i64 │ sealed at u64 │ crc32c u32 │ chunk     little endian
//! ```
//!
//! What comes for a window after others of its samples have left for the archive has keys of its own: the window's odd
//! hour, and behind the rest the entry. So the others can be deleted as a range while this is written, and no chunk is
//! ever replaced by another one that begins at the same time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::TimestampMs;
use model::storage::{Column, StateBatch};

use crate::blocks::BlockWindows;
use crate::closed::{ClosedWindows, WindowChange};
use crate::spill::UnstoredChunks;
use crate::split::ownership::proportion;

/// Hours of a window; no chunk crosses the end of one.
pub const WINDOW_HOURS: i32 = 2;
/// The same in milliseconds.
pub(crate) const WINDOW_MS: i64 = WINDOW_HOURS as i64 * 3_600_000;
/// Bytes of a key, but for the entry at its end that some have.
pub(crate) const KEY_BYTES: usize = 24;
/// Bytes of a value before the chunk.
pub(crate) const VALUE_HEADER_BYTES: usize = 21;

/// Where a chunk stands: by window, then series, then time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChunkKey {
    /// The window's first hour since the epoch.
    pub(crate) hour: i32,
    /// Its series.
    pub(crate) series: u32,
    /// Its first timestamp; no other chunk of the series that is to be seen has the same.
    pub(crate) first_ms: TimestampMs,
    /// The entry that has sealed it, if samples of its window had left by then; 0 otherwise.
    pub(crate) reopened_at: u64,
}

/// How a chunk came about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChunkKind {
    /// Its samples came in order of time.
    InOrder,
    /// It was an out-of-order buffer; it overlaps others in time but shares no timestamp.
    OutOfOrder,
}

/// What a chunk holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChunkContent {
    /// Floats in Prometheus' XOR encoding.
    Floats,
    /// Runs of start timestamps, then floats.
    StartedFloats,
    /// A histogram chunk.
    Histograms,
}

/// Where a sealed chunk comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChunkOrigin {
    pub(crate) kind: ChunkKind,
    pub(crate) content: ChunkContent,
    /// The log index of the command that sealed it.
    pub(crate) sealed_at: u64,
}

/// A stored chunk whose checksum has been verified.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SealedChunk<'a> {
    pub(crate) origin: ChunkOrigin,
    pub(crate) last_ms: TimestampMs,
    /// As its content says.
    pub(crate) chunk: &'a [u8],
}

/// Chunks by key, in the form in which they are stored.
pub(crate) type ChunkMap = BTreeMap<ChunkKey, Arc<[u8]>>;

/// What a window has in memory and in the store together.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WindowStats {
    /// Bytes of its chunks as they were sealed, before compaction.
    pub(crate) bytes: u64,
    /// How many of them hold late samples.
    pub(crate) late_chunks: u64,
}

/// No chunk of a window was sealed after these entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LastSeals {
    pub(crate) any: u64,
    pub(crate) late: u64,
}

/// What is sealed and not yet in the store, and how much each window has in all.
#[derive(Debug, Default)]
pub(crate) struct SealedChunks {
    pub(crate) unstored: UnstoredChunks,
    /// What each window has, by its hour.
    windows: BTreeMap<i32, WindowStats>,
    /// Of the windows that have changed since `restored_at`, the entry of the checkpoint that the head began with.
    last_seals: BTreeMap<i32, LastSeals>,
    pub(crate) restored_at: u64,
    pub(crate) closed: ClosedWindows,
    pub(crate) blocks: BlockWindows,
    /// Reused from chunk to chunk.
    scratch: Vec<u8>,
}

/// A window's first hour; far beyond any real time, the first and last ones take all that is left.
pub(crate) fn window_hour(timestamp_ms: TimestampMs) -> i32 {
    let hour = timestamp_ms.div_euclid(WINDOW_MS) * i64::from(WINDOW_HOURS);
    i32::try_from(hour).unwrap_or(if hour < 0 { i32::MIN } else { i32::MAX - 1 })
}

/// The first millisecond of the window that holds `timestamp_ms`.
#[must_use]
pub const fn window_start_ms(timestamp_ms: TimestampMs) -> TimestampMs {
    timestamp_ms.saturating_sub(timestamp_ms.rem_euclid(WINDOW_MS))
}

impl ChunkKey {
    /// The key of a chunk that begins at `first_ms`.
    pub(crate) fn new(series: u32, first_ms: TimestampMs) -> Self {
        Self { hour: window_hour(first_ms), series, first_ms, reopened_at: 0 }
    }

    /// The first possible key of a series in a window. In the store, what has come for the window since others have left
    /// begins at its odd hour.
    pub(crate) const fn first(hour: i32, series: u32) -> Self {
        Self { hour, series, first_ms: TimestampMs::MIN, reopened_at: 0 }
    }

    /// The hour that it is filed under in the store.
    pub(crate) const fn filed_hour(self) -> i32 {
        if self.reopened_at == 0 { self.hour } else { self.hour + 1 }
    }

    /// As it stands in the store, or as a bound of what stands there.
    pub(crate) fn encode(self, state_id: u64) -> [u8; KEY_BYTES] {
        let mut key = [0; KEY_BYTES];
        key[..8].copy_from_slice(&state_id.to_be_bytes());
        key[8..12].copy_from_slice(&(self.hour ^ i32::MIN).to_be_bytes());
        key[12..16].copy_from_slice(&self.series.to_be_bytes());
        key[16..].copy_from_slice(&(self.first_ms ^ i64::MIN).to_be_bytes());
        key
    }

    pub(crate) fn put(self, state_id: u64, value: &[u8], batch: &mut StateBatch) {
        if self.reopened_at == 0 {
            batch.put(Column::Chunks, &self.encode(state_id), value);
            return;
        }
        let mut key = [0; KEY_BYTES + 8];
        key[..KEY_BYTES]
            .copy_from_slice(&Self { hour: self.filed_hour(), ..self }.encode(state_id));
        key[KEY_BYTES..].copy_from_slice(&self.reopened_at.to_be_bytes());
        batch.put(Column::Chunks, &key, value);
    }

    /// Reads a key of the store; `None` unless it has a chunk key's length.
    pub(crate) fn decode(key: &[u8]) -> Option<Self> {
        let (key, entry) = key.split_first_chunk::<KEY_BYTES>()?;
        let (hour_mask, reopened_at) = match entry {
            [] => (-1, 0),
            entry => (-2, u64::from_be_bytes(entry.try_into().ok()?)),
        };
        let (_, rest) = key.split_first_chunk::<8>()?;
        let (hour, rest) = rest.split_first_chunk::<4>()?;
        let (series, rest) = rest.split_first_chunk::<4>()?;
        let first_ms = rest.first_chunk::<8>()?;
        Some(Self {
            hour: (i32::from_be_bytes(*hour) ^ i32::MIN) & hour_mask,
            series: u32::from_be_bytes(*series),
            first_ms: i64::from_be_bytes(*first_ms) ^ i64::MIN,
            reopened_at,
        })
    }

    /// The checksum of a value with this header and chunk. Of the key it covers all but the state id, which a move changes,
    /// and how it is filed.
    fn value_checksum(self, header: &[u8], chunk: &[u8]) -> u32 {
        // A call costs more than these few bytes do.
        let mut start = [0; KEY_BYTES + VALUE_HEADER_BYTES - 4];
        start[..KEY_BYTES].copy_from_slice(&self.encode(0));
        start[KEY_BYTES..].copy_from_slice(&header[..VALUE_HEADER_BYTES - 4]);
        crc32c::crc32c_append(crc32c::crc32c(&start[8..]), chunk)
    }
}

impl ChunkOrigin {
    /// Whether such a chunk can become part of a block.
    pub(crate) fn is_in_order_floats(self) -> bool {
        self.kind == ChunkKind::InOrder && self.content != ChunkContent::Histograms
    }

    /// The byte that stands for kind and content.
    const fn encoding(self) -> u8 {
        let late = match self.kind {
            ChunkKind::InOrder => 0,
            ChunkKind::OutOfOrder => 1,
        };
        match self.content {
            ChunkContent::Floats => 1 + late,
            ChunkContent::StartedFloats => 3 + late,
            ChunkContent::Histograms => 5 + late,
        }
    }

    const fn decode(encoding: u8, sealed_at: u64) -> Option<Self> {
        let content = match encoding {
            1 | 2 => ChunkContent::Floats,
            3 | 4 => ChunkContent::StartedFloats,
            5 | 6 => ChunkContent::Histograms,
            _ => return None,
        };
        let is_late = encoding.is_multiple_of(2);
        let kind = if is_late { ChunkKind::OutOfOrder } else { ChunkKind::InOrder };
        Some(Self { kind, content, sealed_at })
    }
}

impl<'a> SealedChunk<'a> {
    /// Reads a stored value and verifies it against its key; `None` when it is damaged.
    pub(crate) fn decode(key: ChunkKey, value: &'a [u8]) -> Option<Self> {
        let (header, chunk) = value.split_first_chunk::<VALUE_HEADER_BYTES>()?;
        let (encoding, rest) = header.split_first()?;
        let (last_ms, rest) = rest.split_first_chunk::<8>()?;
        let (sealed_at, rest) = rest.split_first_chunk::<8>()?;
        let stored = u32::from_le_bytes(*rest.first_chunk::<4>()?);
        if key.value_checksum(header, chunk) != stored {
            return None;
        }
        let origin = ChunkOrigin::decode(*encoding, u64::from_le_bytes(*sealed_at))?;
        Some(Self { origin, last_ms: i64::from_le_bytes(*last_ms), chunk })
    }

    fn encode(&self, key: ChunkKey) -> Arc<[u8]> {
        let mut value = Vec::with_capacity(VALUE_HEADER_BYTES + self.chunk.len());
        self.put(key, &mut value);
        Arc::from(value)
    }

    /// Appends the value that is stored for it.
    pub(crate) fn put(&self, key: ChunkKey, value: &mut Vec<u8>) {
        let start = value.len();
        value.push(self.origin.encoding());
        value.extend_from_slice(&self.last_ms.to_le_bytes());
        value.extend_from_slice(&self.origin.sealed_at.to_le_bytes());
        let crc = key.value_checksum(&value[start..], self.chunk);
        value.extend_from_slice(&crc.to_le_bytes());
        value.extend_from_slice(self.chunk);
    }
}

impl SealedChunks {
    /// Adds a chunk that `write` writes in the form of its content.
    pub(crate) fn add(
        &mut self,
        key: ChunkKey,
        origin: ChunkOrigin,
        last_ms: TimestampMs,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.scratch.clear();
        write(&mut self.scratch);
        let chunk = SealedChunk { origin, last_ms, chunk: &self.scratch };
        let value = chunk.encode(key);
        let bytes = (KEY_BYTES + value.len()) as u64;
        let reopened_at = self.closed.add(key.hour, origin.sealed_at, bytes);
        let key = ChunkKey { reopened_at, ..key };
        self.blocks.add(key, origin);
        let unchanged = LastSeals { any: self.restored_at, late: self.restored_at };
        let last = self.last_seals.entry(key.hour).or_insert(unchanged);
        last.any = origin.sealed_at;
        if origin.kind == ChunkKind::OutOfOrder {
            last.late = origin.sealed_at;
        }
        let window = self.windows.entry(key.hour).or_default();
        window.bytes += bytes;
        window.late_chunks += u64::from(origin.kind == ChunkKind::OutOfOrder);
        self.unstored.insert(key, value);
    }

    /// When chunks of a window were last sealed.
    pub(crate) fn last_seals(&self, hour: i32) -> LastSeals {
        let unchanged = LastSeals { any: self.restored_at, late: self.restored_at };
        self.last_seals.get(&hour).copied().unwrap_or(unchanged)
    }

    /// The chunks of `from..to` that are still in memory, in no particular order.
    pub(crate) fn in_memory(
        &self,
        from: ChunkKey,
        to: ChunkKey,
    ) -> impl Iterator<Item = (&ChunkKey, &Arc<[u8]>)> {
        self.unstored.range(from, to)
    }

    /// The hours that chunks of `hours` are filed under, ascending, with whether some hold late samples. Also of what
    /// has left after `entry`, for readers who began by then.
    pub(crate) fn put_filed_hours(
        &self,
        hours: RangeInclusive<i32>,
        entry: u64,
        out: &mut Vec<(i32, bool)>,
    ) {
        let (begin, left_before) = (out.len(), self.closed.left_before());
        for (hour, window) in self.windows.range(hours.clone()) {
            out.push((*hour, window.late_chunks > 0));
            out.extend((*hour < left_before).then_some((hour + 1, true)));
        }
        let left = self.closed.left_after(hours, entry);
        out.extend(left.flat_map(|hour| [(hour, true), (hour + 1, true)]));
        out[begin..].sort_unstable();
        out.dedup_by(|(hour, has_late), before| {
            before.1 |= *has_late && before.0 == *hour;
            before.0 == *hour
        });
    }

    /// Windows that have sealed chunks, ascending by hour.
    pub(crate) const fn windows(&self) -> &BTreeMap<i32, WindowStats> {
        &self.windows
    }

    /// The bytes of each window's chunks and blocks, ascending by hour.
    pub(crate) fn stored_bytes(&self) -> impl Iterator<Item = (i32, u64)> {
        self.windows.iter().map(|(hour, it)| (*hour, self.blocks.stored_bytes(*hour, it.bytes)))
    }

    /// Whether a window from the hour `first` to the hour `last` has some.
    pub(crate) fn has_windows(&self, first: i32, last: i32) -> bool {
        first <= last && self.windows.range(first..=last).next().is_some()
    }

    /// Takes a window from a checkpoint.
    pub(crate) fn restore_window(&mut self, hour: i32, window: WindowStats) {
        self.windows.insert(hour, window);
    }

    /// Forgets what has left by the command at `entry`: of each window the chunks that were sealed by the entry that
    /// `left_by` tells. Returns whether there was anything.
    pub(crate) fn leave(&mut self, entry: u64, left_by: impl Fn(i32) -> u64) -> bool {
        let Self { windows, closed, blocks, .. } = self;
        let mut has_left = false;
        windows.retain(|hour, window| {
            let left = closed.leave(*hour, left_by(*hour), entry);
            if left != WindowChange::None {
                has_left = true;
                blocks.remove(*hour);
            }
            if let WindowChange::Part { bytes } = left {
                window.bytes = bytes.min(window.bytes);
            }
            left != WindowChange::All
        });
        has_left
    }

    /// Records that a window's chunks and blocks take `freed` bytes less.
    pub(crate) fn shrink_window(&mut self, hour: i32, freed: u64) {
        let Some(window) = self.windows.get_mut(&hour) else { return };
        let stored = self.blocks.stored_bytes(hour, window.bytes);
        window.bytes = proportion(window.bytes, stored.saturating_sub(freed), stored);
    }

    /// Gives each window another size, from its hour and its current one.
    pub(crate) fn resize_windows(&mut self, size: impl Fn(i32, u64) -> u64) {
        self.windows.iter_mut().for_each(|(hour, it)| it.bytes = size(*hour, it.bytes));
    }

    /// Forgets the windows before `hour`.
    pub(crate) fn drop_before(&mut self, hour: i32) {
        self.windows = self.windows.split_off(&hour);
        self.last_seals = self.last_seals.split_off(&hour);
        self.closed.drop_before(hour);
        self.blocks.drop_before(hour);
        self.unstored.drop_before(hour);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use model::storage::keys;

    proptest! {
        #[test]
        fn keys_sort_as_their_parts(a: (i32, u32, i64), b: (i32, u32, i64)) {
            let key = |(hour, series, first_ms)| ChunkKey { hour, series, first_ms, reopened_at: 0 };
            prop_assert_eq!(key(a).encode(1).cmp(&key(b).encode(1)), a.cmp(&b));
            prop_assert_eq!(ChunkKey::decode(&key(a).encode(9)), Some(key(a)));
        }

        #[test]
        fn every_flipped_bit_is_noticed(
            chunk: Vec<u8>,
            encoding in 1..7_u8,
            flip in any::<prop::sample::Index>(),
        ) {
            let key = ChunkKey::new(7, -3);
            let origin = ChunkOrigin::decode(encoding, 8).unwrap();
            let sealed = SealedChunk { origin, last_ms: 9, chunk: &chunk };
            let mut value = sealed.encode(key).to_vec();
            prop_assert_eq!(value[0], encoding);
            prop_assert_eq!(keys::sealed_at(&value), Some(8), "as transfers read it");
            let back = SealedChunk::decode(key, &value).unwrap();
            prop_assert_eq!((back.origin, back.last_ms, back.chunk), (origin, 9, &chunk[..]));
            let other = ChunkKey { series: 8, ..key };
            prop_assert!(SealedChunk::decode(other, &value).is_none());
            let bit = flip.index(value.len() * 8);
            value[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(SealedChunk::decode(key, &value).is_none());
        }

        #[test]
        fn a_window_holds_its_samples(t: i64) {
            let start = window_start_ms(t);
            prop_assert!(start <= t);
            prop_assert!(t.checked_sub(WINDOW_MS).is_none_or(|before| before < start));
            prop_assert_eq!(window_hour(start), window_hour(t));
        }
    }
}
