//! Encodes the chunks of one segment as blocks, in memory.
//!
//! Each block is decoded again and compared with its chunks, bit for bit. A chunk that ends up in no block stays in the store.

use std::ops::Range;

use hashbrown::HashTable;
use model::TimestampMs;
use model::block::{BlockEncoder, BlockTimestamps, BlockValues};
use model::chunk::xor;
use model::storage::StateCursor;
use xxhash_rust::xxh3::xxh3_64;

use super::keys::{MetricHash, RowKey, SEGMENT_REFS, WindowKeys};
use super::reader::move_to;
use super::row::{RowEncoding, StoredBlock, StoredTimestamps};
use crate::sealed_chunks::{
    ChunkContent, ChunkKey, ChunkKind, KEY_BYTES, SealedChunk, window_hour,
};
use crate::start_timestamps::{StartRun, put_runs, take_runs};

/// Enough for a window at one sample a second. Limits buffers, and the cost of reading a single sample.
const BLOCK_SAMPLES_MAX: usize = 1 << 13;
/// Timestamps up to this size are not worth a second seek.
const INLINE_BYTES_MAX: usize = 24;
/// Timestamps get their own row if their copies would take more than this.
const COPIES_BYTES_MAX: usize = 128;

/// Which chunks may be compacted, and which may share a block.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChunkRules {
    /// Chunks that later entries sealed stay.
    pub(super) covered: u64,
    /// A closing may lie between any two entries up to this one. The state does not record where.
    pub(super) closed_at: u64,
}

/// A chunk that is in a block.
#[derive(Debug, Clone, Copy)]
pub(super) struct SourceChunk {
    pub(super) key: ChunkKey,
    /// Its position among all keys that were read.
    pub(super) position: usize,
    pub(super) bytes: usize,
}

/// A block that is not in the store yet.
#[derive(Debug)]
pub(super) struct NewBlock {
    pub(super) series: u32,
    pub(super) chunks: Range<usize>,
    pub(super) samples: usize,
    pub(super) timestamps: usize,
    sealed_at: u64,
    first_ms: u32,
    last_ms: u32,
    values: Range<usize>,
    start_runs: Range<usize>,
}

/// Timestamps that one or more blocks have.
#[derive(Debug)]
struct TimestampList {
    bytes: Range<usize>,
    hash: u64,
    /// Named after its first block.
    key: RowKey,
    /// How many blocks can share it.
    blocks: usize,
}

/// The blocks of one step, ascending by series and time.
#[derive(Debug, Default)]
pub(super) struct NewBlocks {
    pub(super) blocks: Vec<NewBlock>,
    pub(super) chunks: Vec<SourceChunk>,
    pub(super) damaged: Vec<ChunkKey>,
    lists: Vec<TimestampList>,
    bytes: Vec<u8>,
}

/// The samples of the next block.
#[derive(Debug, Default)]
struct OpenBlock {
    chunks: Vec<SourceChunk>,
    sealed_at: u64,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    runs: Vec<StartRun>,
}

/// Builds [`NewBlocks`].
#[derive(Debug, Default)]
struct Builder {
    new: NewBlocks,
    open: OpenBlock,
    samples: usize,
    encoder: BlockEncoder,
    lists_by_hash: HashTable<usize>,
    /// The timestamps of the last block. The series of a target have consecutive refs, so most are equal.
    previous_ms: Vec<TimestampMs>,
    decoded_ms: Vec<TimestampMs>,
    decoded: Vec<f64>,
    chunk_runs: Vec<StartRun>,
}

impl NewBlocks {
    /// Encodes chunks from the cursor's position to the end of their segment, or until it has read about `budget` bytes or
    /// samples. Also returns the key of the next chunk, if there is one.
    pub(super) fn read(
        cursor: &mut dyn StateCursor,
        keys: WindowKeys,
        rules: ChunkRules,
        budget: usize,
    ) -> (Self, Option<ChunkKey>) {
        let (mut builder, mut first_segment, mut bytes) = (Builder::default(), None, 0);
        for position in 0.. {
            let Some((key, value)) = cursor.row() else { break };
            let Some(key) = ChunkKey::decode(key) else { break };
            let OpenBlock { chunks, values, .. } = &builder.open;
            let is_full = values.len() + xor::SAMPLES_MAX > BLOCK_SAMPLES_MAX;
            if is_full || chunks.last().is_some_and(|last| last.key.series != key.series) {
                builder.finish_block(keys);
            }
            let segment = key.series / SEGMENT_REFS;
            let is_spent = builder.open.chunks.is_empty() && builder.samples.max(bytes) > budget;
            if is_spent || *first_segment.get_or_insert(segment) != segment {
                return (builder.new, Some(key));
            }
            let source = SourceChunk { key, position, bytes: KEY_BYTES + value.len() };
            bytes += source.bytes;
            if builder.add(source, value, keys, rules).is_none() {
                builder.finish_block(keys);
                builder.new.damaged.push(key);
            }
            cursor.advance();
        }
        builder.finish_block(keys);
        (builder.new, None)
    }

    /// A block in the form for a row.
    pub(super) fn stored(&self, at: usize) -> StoredBlock<'_> {
        let block = &self.blocks[at];
        let (key, timestamps) = self.timestamps(block.timestamps);
        StoredBlock {
            series: block.series,
            sealed_at: block.sealed_at,
            first_ms: block.first_ms,
            last_ms: block.last_ms,
            timestamps: key.map_or(StoredTimestamps::Inline(timestamps), StoredTimestamps::Shared),
            start_runs: &self.bytes[block.start_runs.clone()],
            values: &self.bytes[block.values.clone()],
        }
    }

    /// Stores timestamps inline if others have the same key, after a hash collision.
    pub(super) fn claim_timestamp_keys(&mut self, cursor: &mut dyn StateCursor, keys: WindowKeys) {
        let shared =
            (0..self.lists.len()).filter_map(|list| Some((self.timestamps(list).0?, list)));
        let (mut shared, mut previous) = (shared.collect::<Vec<_>>(), None);
        shared.sort_unstable();
        for (key, list) in shared {
            let key = keys.encode(key);
            move_to(cursor, &key, previous.map(|_| 0));
            let is_repeated = previous.replace(key) == Some(key);
            let other = cursor.row().filter(|(stored, _)| *stored == key);
            let is_equal = |(key, value)| {
                let stored = RowEncoding::Timestamps.decode(key, value);
                stored.is_some_and(|(stored, _)| stored == self.timestamps(list).1)
            };
            if is_repeated || !other.is_none_or(is_equal) {
                self.lists[list].blocks = 0;
            }
        }
    }

    /// A list of timestamps, with its key if it needs its own row.
    pub(super) fn timestamps(&self, list: usize) -> (Option<RowKey>, &[u8]) {
        let TimestampList { bytes, key, blocks, .. } = &self.lists[list];
        let is_shared = bytes.len() > INLINE_BYTES_MAX
            && blocks.saturating_sub(1) * bytes.len() > COPIES_BYTES_MAX;
        (is_shared.then_some(*key), &self.bytes[bytes.clone()])
    }
}

impl Builder {
    /// Adds a chunk to the open block, or skips it; `None` if it is damaged.
    fn add(
        &mut self,
        source: SourceChunk,
        value: &[u8],
        keys: WindowKeys,
        rules: ChunkRules,
    ) -> Option<()> {
        let SealedChunk { origin, last_ms, mut chunk } = SealedChunk::decode(source.key, value)?;
        if origin.kind == ChunkKind::OutOfOrder {
            return Some(());
        }
        if !origin.is_in_order_floats() || origin.sealed_at > rules.covered {
            self.finish_block(keys);
            return Some(());
        }
        if self.open.sealed_at != origin.sealed_at && self.open.sealed_at <= rules.closed_at {
            self.finish_block(keys);
        }
        self.chunk_runs.clear();
        if origin.content == ChunkContent::StartedFloats {
            chunk = take_runs(chunk, &mut self.chunk_runs)?;
        }
        self.open.append(source.key, last_ms, chunk, &self.chunk_runs)?;
        self.open.chunks.push(source);
        self.open.sealed_at = origin.sealed_at;
        Some(())
    }

    fn finish_block(&mut self, keys: WindowKeys) {
        let Some(SourceChunk { key, .. }) = self.open.chunks.first().copied() else { return };
        self.samples += self.open.values.len();
        if let Some(block) = self.encode(key.series, keys) {
            self.new.lists[block.timestamps].blocks += 1;
            self.new.blocks.push(block);
            self.new.chunks.extend_from_slice(&self.open.chunks);
            std::mem::swap(&mut self.previous_ms, &mut self.open.timestamps_ms);
        } else {
            tracing::error!(
                series = key.series,
                first_ms = key.first_ms,
                "a block differs from its chunks; keeping the chunks"
            );
        }
        self.open.chunks.clear();
        self.open.timestamps_ms.clear();
        self.open.values.clear();
        self.open.runs.clear();
    }

    /// `None` if the result does not decode to the same samples.
    fn encode(&mut self, series: u32, keys: WindowKeys) -> Option<NewBlock> {
        let timestamps = match self.new.blocks.last() {
            Some(previous) if self.previous_ms == self.open.timestamps_ms => previous.timestamps,
            _ => self.encode_timestamps(series, keys)?,
        };
        let Self { new: NewBlocks { bytes, chunks, .. }, open, encoder, decoded, .. } = self;
        let (start, samples) = (bytes.len(), open.values.len());
        encoder.put_values(&open.values, bytes);
        let values = start..bytes.len();
        decoded.clear();
        BlockValues::parse(&bytes[start..], samples).ok()?.decode(0..samples, decoded).ok()?;
        let pairs = decoded.iter().zip(&open.values);
        let difference = pairs.fold(0, |bits, (a, b)| bits | (a.to_bits() ^ b.to_bits()));
        if difference != 0 || decoded.len() != samples {
            return None;
        }
        if !open.runs.is_empty() {
            put_runs(bytes, &open.runs);
        }
        Some(NewBlock {
            series,
            chunks: chunks.len()..chunks.len() + open.chunks.len(),
            samples,
            timestamps,
            sealed_at: open.sealed_at,
            first_ms: keys.offset_ms(*open.timestamps_ms.first()?),
            last_ms: keys.offset_ms(*open.timestamps_ms.last()?),
            start_runs: values.end..bytes.len(),
            values,
        })
    }

    /// Returns the list with the open block's timestamps.
    fn encode_timestamps(&mut self, series: u32, keys: WindowKeys) -> Option<usize> {
        let NewBlocks { bytes, lists, .. } = &mut self.new;
        let (start, base_ms) = (bytes.len(), keys.start_ms());
        self.encoder.put_timestamps(base_ms, &self.open.timestamps_ms, bytes);
        let encoded = &bytes[start..];
        let parsed = BlockTimestamps::parse(base_ms, encoded).ok()?;
        self.decoded_ms.clear();
        parsed.decode(0..parsed.count(), &mut self.decoded_ms).ok()?;
        if self.decoded_ms != self.open.timestamps_ms {
            return None;
        }
        let hash = xxh3_64(encoded);
        let is_equal = |list: &usize| bytes[lists[*list].bytes.clone()] == *encoded;
        if let Some(list) = self.lists_by_hash.find(hash, is_equal) {
            bytes.truncate(start);
            return Some(*list);
        }
        let (list, bytes) = (lists.len(), start..bytes.len());
        let key = RowKey::new(MetricHash::TIMESTAMPS, series, (hash >> 32) as u32);
        lists.push(TimestampList { bytes, hash, key, blocks: 0 });
        self.lists_by_hash.insert_unique(hash, list, |list| lists[*list].hash);
        Some(list)
    }
}

impl OpenBlock {
    /// Appends a chunk's samples; `None`, without a change, if they contradict its key, its header or the previous chunk.
    fn append(
        &mut self,
        key: ChunkKey,
        last_ms: TimestampMs,
        chunk: &[u8],
        runs: &[StartRun],
    ) -> Option<()> {
        let (before, previous_ms) = (self.values.len(), self.timestamps_ms.last().copied());
        let is_valid = xor::decode(chunk, &mut self.timestamps_ms, &mut self.values).is_ok()
            && previous_ms < Some(key.first_ms)
            && self.timestamps_ms.get(before) == Some(&key.first_ms)
            && self.timestamps_ms.last() == Some(&last_ms)
            && window_hour(last_ms) == key.hour;
        if !is_valid {
            self.timestamps_ms.truncate(before);
            self.values.truncate(before);
            return None;
        }
        for run in runs {
            // A chunk's runs may extend to the samples before and after it.
            let (from_ms, to_ms) = (run.from_ms.max(key.first_ms), run.to_ms.min(last_ms));
            let continued = self.runs.last_mut().filter(|last| {
                (Some(last.to_ms), from_ms, last.start_ms)
                    == (previous_ms, key.first_ms, run.start_ms)
            });
            match continued {
                Some(last) => last.to_ms = to_ms,
                None => self.runs.push(StartRun { from_ms, to_ms, ..*run }),
            }
        }
        Some(())
    }
}
