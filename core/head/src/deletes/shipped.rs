//! Removes deleted samples from the chunks and blocks of shipments and recovery copies.

use model::chunk::{XorChunk, xor};
use model::{SeriesRef, TimeRange, TimestampMs};
use promql::source::SampleBlock;

use super::PurgedSeries;
use super::chunks::{PurgedChunk, purge_floats, purge_histograms};
use crate::closed::{DamagedChunk, ShippedChunks};
use crate::sealed_chunks::{ChunkContent, ChunkKey, ChunkKind, ChunkOrigin, SealedChunk};
use crate::start_timestamps::{StartRun, put_runs};

impl ShippedChunks {
    /// Shipped chunks with those samples of `chunk` that are outside of `range`.
    ///
    /// # Errors
    /// When the chunk is damaged, or another series'.
    pub fn without(
        &mut self,
        series: SeriesRef,
        chunk: &[u8],
        range: TimeRange,
    ) -> Result<Vec<Vec<u8>>, DamagedChunk> {
        let bounds = Self::bounds(chunk);
        if !range.overlaps(bounds) {
            return Ok(vec![chunk.to_vec()]);
        }
        let mut purged = PurgedSeries::of_range(series.0, range);
        if !Self::is_block(chunk) {
            return purge_chunk(bounds.start_ms, chunk, &mut purged)
                .ok_or(DamagedChunk { series, first_ms: bounds.start_ms });
        }
        let mut rest = SampleBlock::default();
        for part in purged.ranges.remaining(bounds) {
            self.read(series, [chunk], part, &mut rest)?;
        }
        rest.starts_ms.resize(rest.values.len(), 0);
        let samples: Vec<_> = (0..rest.values.len())
            .map(|at| (rest.timestamps_ms[at], rest.values[at], rest.starts_ms[at]))
            .collect();
        let parts = samples
            .chunk_by(|one, next| one.2 == next.2)
            .flat_map(|run| run.chunks(xor::SAMPLES_MAX));
        Ok(parts.map(|part| encode_floats(series.0, part)).collect())
    }
}

/// `None` if the chunk is damaged.
fn purge_chunk(
    first_ms: TimestampMs,
    shipped: &[u8],
    purged: &mut PurgedSeries,
) -> Option<Vec<Vec<u8>>> {
    let sealed = SealedChunk::decode(
        ChunkKey::new(purged.series, first_ms),
        shipped.get(size_of::<TimestampMs>()..)?,
    )?;
    let rest = match sealed.origin.content {
        ChunkContent::Histograms => purge_histograms(sealed.chunk, purged)?,
        content => purge_floats(content, sealed.chunk, purged)?,
    };
    Some(match rest {
        PurgedChunk::Unchanged => vec![shipped.to_vec()],
        PurgedChunk::Removed => Vec::new(),
        PurgedChunk::Replaced(range, chunk) => {
            vec![encode(purged.series, sealed.origin, range, &chunk)]
        }
    })
}

/// `samples` are not empty. Each is a timestamp, a value, and the start timestamp that all have.
fn encode_floats(series: u32, samples: &[(TimestampMs, f64, TimestampMs)]) -> Vec<u8> {
    let ((from_ms, _, start_ms), (to_ms, ..)) = (samples[0], samples[samples.len() - 1]);
    let (mut floats, mut bytes) = (XorChunk::default(), Vec::new());
    let content = if start_ms == 0 {
        ChunkContent::Floats
    } else {
        put_runs(&mut bytes, &[StartRun { from_ms, to_ms, start_ms }]);
        ChunkContent::StartedFloats
    };
    samples.iter().for_each(|(t, value, _)| floats.append(*t, *value));
    floats.write_to(&mut bytes);
    let origin = ChunkOrigin { kind: ChunkKind::InOrder, content, sealed_at: 0 };
    encode(series, origin, TimeRange::new(from_ms, to_ms), &bytes)
}

fn encode(series: u32, origin: ChunkOrigin, range: TimeRange, chunk: &[u8]) -> Vec<u8> {
    let mut shipped = range.start_ms.to_le_bytes().to_vec();
    SealedChunk { origin, last_ms: range.end_ms, chunk }
        .put(ChunkKey::new(series, range.start_ms), &mut shipped);
    shipped
}
