//! Chunks outside of the partition that has sealed them: from what a shipment carries back to samples.

use model::{SeriesRef, TimeRange, TimestampMs};
use promql::source::SampleBlock;

use crate::sealed_chunks::{ChunkKey, ChunkKind, SealedChunk};
use crate::select::decode::{Decoder, EncodedChunk};

/// A chunk is not what its partition has sealed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the chunk of series number {} that begins at {first_ms} ms is damaged", series.0)]
pub struct DamagedChunk {
    /// Its series, in the partition that has shipped it.
    pub series: SeriesRef,
    /// Where it begins.
    pub first_ms: TimestampMs,
}

/// Turns shipped chunks into samples: the same code by which queries read chunks. Buffers are kept from series to
/// series.
///
/// A shipped chunk is its first timestamp (`i64`, little endian) and the value that the state store has for it, whose
/// checksum covers the series' ref, too.
#[derive(Debug, Default)]
pub struct ShippedChunks {
    decoder: Decoder,
}

impl ShippedChunks {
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
            let sealed = SealedChunk::decode(ChunkKey::new(series.0, first_ms), value);
            let added = sealed.and_then(|sealed| {
                // Chunks of several shipments may be in any order.
                let overlaps = first_ms <= last_ms;
                last_ms = last_ms.max(sealed.last_ms);
                let encoded = EncodedChunk {
                    first_ms,
                    is_late: overlaps || sealed.origin.kind == ChunkKind::OutOfOrder,
                    content: sealed.origin.content,
                    bytes: sealed.chunk,
                };
                self.decoder.add(&encoded, block)
            });
            added.ok_or(DamagedChunk { series, first_ms })?;
        }
        self.decoder.finish(block);
        Ok(())
    }
}
