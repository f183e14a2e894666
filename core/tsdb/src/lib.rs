//! Reads and writes the TSDB blocks of Prometheus, Thanos, Mimir and Cortex (`docs/internals/formats/tsdb.md`).
//!
//! ```text
//!  BlockFiles ─┬─ meta.json   BlockMeta
//!              ├─ tombstones  Tombstones
//!              ├─ index       IndexReader ─► IndexedSeries
//!              └─ chunks/…    SegmentReader ─► ChunkSamples, or DownsampledSeries
//! ```
//!
//! Files are read front to back in large ranges, so a block in object storage needs no local copy. Only the symbols and the
//! tombstones are kept in memory. Input is untrusted: lengths are checked before allocating, and checksums before decoding.
//! All IO blocks.

mod downsampled;
mod error;
mod files;
mod index;
mod meta;
mod samples;
mod segments;
mod tombstones;
mod ulid;
mod writer;

use std::path::Path;

use model::Labels;

pub use downsampled::DownsampledSeries;
pub use error::{FormatProblem, TsdbError};
pub use files::{BlockDirectory, BlockFiles, PrefetchedRead};
pub use index::{IndexReader, IndexedChunk, IndexedSeries};
pub use meta::{BlockLineage, BlockMeta, BlockParent, BlockStats, ThanosMeta, ThanosResolution};
pub use samples::ChunkSamples;
pub use segments::SegmentReader;
pub use tombstones::Tombstones;
pub use ulid::Ulid;
pub use writer::TsdbWriter;

/// Reads a small local block into memory, without deleted samples and series with invalid labels.
///
/// # Errors
/// When it cannot be read, is damaged, or is downsampled.
pub fn read_block(directory: &Path) -> Result<Vec<(Labels, ChunkSamples)>, TsdbError> {
    read_all(&BlockDirectory(directory.to_owned()))
}

fn read_all(files: &dyn BlockFiles) -> Result<Vec<(Labels, ChunkSamples)>, TsdbError> {
    let tombstones = Tombstones::read(files)?;
    let mut index = IndexReader::open(files, &BlockMeta::read(files)?)?;
    let (mut segments, mut all) = (SegmentReader::new(files), Vec::new());
    while let Some(series) = index.next_series()? {
        let Ok(labels) = series.labels else { continue };
        let mut samples = ChunkSamples::default();
        for chunk in series.chunks {
            segments.read(chunk, |encoding, bytes| samples.decode(encoding, bytes))?;
        }
        samples.sort();
        let deleted = tombstones.of(series.id);
        samples.retain(|t| !deleted.iter().any(|range| range.contains(t)));
        all.push((labels, samples));
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
