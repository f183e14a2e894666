//! Chunks and blocks outside of their partition: how a shipment carries them, and their decoding into samples.
//!
//! ```text
//!  chunk  first ms i64 │ its value in the state store                                    little endian
//!  block  first ms i64 │ 0x80 │ length │ timestamps │ length │ start runs │ values │ crc32c u32
//! ```
//!
//! Both checksums also cover the ref of the series.

use model::block::BlockTimestamps;
use model::varint::{put_uvarint, take_uvarint};
use model::{SeriesRef, TimeRange, TimestampMs};
use promql::source::SampleBlock;

use crate::blocks::Block;
use crate::sealed_chunks::{ChunkKey, ChunkKind, SealedChunk, WINDOW_MS, window_start_ms};
use crate::select::decode::{Decoder, EncodedChunk};

/// Marks a block, at the position of a chunk's encoding.
const BLOCK: u8 = 0x80;

/// A chunk is not what its partition has sealed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the chunk of series number {} that begins at {first_ms} ms is damaged", series.0)]
pub struct DamagedChunk {
    /// Its series, in the partition that has shipped it.
    pub series: SeriesRef,
    /// Where it begins.
    pub first_ms: TimestampMs,
}

/// Decodes shipped chunks and blocks with the same code as queries. Buffers are reused from series to series.
#[derive(Debug, Default)]
pub struct ShippedChunks {
    decoder: Decoder,
}

impl ShippedChunks {
    /// Whether a shipped chunk is a block.
    #[must_use]
    pub fn is_block(chunk: &[u8]) -> bool {
        chunk.get(size_of::<TimestampMs>()) == Some(&BLOCK)
    }

    /// From the first timestamp of a shipped chunk to the end of its window.
    #[must_use]
    pub fn bounds(chunk: &[u8]) -> TimeRange {
        let first_ms = chunk.first_chunk().copied().map_or(0, i64::from_le_bytes);
        TimeRange::new(first_ms, window_start_ms(first_ms).saturating_add(WINDOW_MS - 1))
    }

    /// Appends the samples in `range` of one series to `block`, ascending, each timestamp once. Does not close the
    /// series there.
    ///
    /// # Errors
    /// When a chunk is damaged, or another series'. The block has some of the samples then.
    pub fn read<'a>(
        &mut self,
        series: SeriesRef,
        chunks: impl IntoIterator<Item = &'a [u8]>,
        range: TimeRange,
        block: &mut SampleBlock,
    ) -> Result<(), DamagedChunk> {
        self.decoder.begin(range.start_ms..=range.end_ms, block);
        let mut last_ms = TimestampMs::MIN;
        for chunk in chunks {
            let (first_ms, value) = chunk.split_first_chunk().unwrap_or((&[0; 8], &[]));
            let first_ms = i64::from_le_bytes(*first_ms);
            // Chunks of several shipments may be in any order.
            if first_ms <= last_ms {
                self.decoder.expect_overlap();
            }
            let added = if Self::is_block(chunk) {
                take_block(series.0, chunk).and_then(|shipped| {
                    self.decoder.add_block(&shipped, block).map(|()| shipped.last_ms)
                })
            } else {
                SealedChunk::decode(ChunkKey::new(series.0, first_ms), value).and_then(|sealed| {
                    let encoded = EncodedChunk {
                        first_ms,
                        is_late: sealed.origin.kind == ChunkKind::OutOfOrder,
                        content: sealed.origin.content,
                        bytes: sealed.chunk,
                    };
                    self.decoder.add(&encoded, block).map(|()| sealed.last_ms)
                })
            };
            last_ms = last_ms.max(added.ok_or(DamagedChunk { series, first_ms })?);
        }
        self.decoder.finish(block);
        Ok(())
    }
}

/// Appends a block of `series` as it is shipped.
pub(super) fn put_block(series: u32, block: &Block<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&block.first_ms.to_le_bytes());
    out.push(BLOCK);
    for field in [block.timestamps, block.start_runs] {
        put_uvarint(out, field.len() as u64);
        out.extend_from_slice(field);
    }
    out.extend_from_slice(block.values);
    out.extend(checksum(series, &out[start..]));
}

/// Reads a shipped block; `None` if it is damaged.
fn take_block(series: u32, shipped: &[u8]) -> Option<Block<'_>> {
    let (body, _) =
        shipped.split_last_chunk().filter(|(body, sum)| **sum == checksum(series, body))?;
    let (first_ms, rest) = body.split_first_chunk()?;
    let first_ms = i64::from_le_bytes(*first_ms);
    let (timestamps, rest) = take_field(rest.strip_prefix(&[BLOCK])?)?;
    let (start_runs, values) = take_field(rest)?;
    let last_ms = BlockTimestamps::parse(window_start_ms(first_ms), timestamps).ok()?.last_ms();
    Some(Block { sealed_at: 0, first_ms, last_ms, timestamps, values, start_runs })
}

fn take_field(mut bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = take_uvarint(&mut bytes)?;
    bytes.split_at_checked(usize::try_from(length).ok()?)
}

fn checksum(series: u32, body: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&series.to_le_bytes()), body).to_le_bytes()
}
