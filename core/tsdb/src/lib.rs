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

#[cfg(test)]
mod tests;
