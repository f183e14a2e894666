//! The head of a partition: its newest samples, its index, and what is sealed but not yet on disk.
//!
//! ```text
//!  log entry ─► command ─► state ─┬► new_series ─► index (symbols, pairs, postings)   labels → ref, once a series
//!                                 ├► append ─┬► pages (open chunks) ─► sealed_chunks ─► state store, 1 MiB at a time
//!                                 │          ├► late_samples ────────────┤
//!                                 │          └► histograms, start_timestamps
//!                                 ├► exemplars, metadata
//!                                 ├► deletes: a filter first, then a purge of chunks and blocks
//!                                 ├► records: what rulers must not forget, in one partition
//!                                 ├► evicted: series that have ended, on disk until somebody needs them
//!                                 └► retention: old windows go, and series that have nothing else
//!
//!  matchers ─► select: matching (postings → refs) ─► scan ─► chunks (memory, store) ─► blocks of samples
//! ```
//!
//! A head is what a partition's Raft group replicates ([`model::machine::Machine`]): each replica applies the same log
//! and arrives at the same state. Queries read it beside that, and [`checkpoint`] writes what changed, so that the log
//! can be cut. Each replica compacts the chunks of filled windows into [`blocks`].
//! [`split`] and [`misplaced`] are about series that change their partition.
//!
//! **Why it is a crate.** It knows neither Raft nor RocksDB, only the seam to each ([`model::machine`],
//! [`model::storage`]), so it builds and is tested in no time, and nothing of how it keeps samples leaks into who
//! replicates them. Above it are the ingester's tasks: it starts none, awaits nothing and reads no clock.
//!
//! **Guarantees.** Apply is a function of state and command. It happens under the write lock, so a reader sees a
//! request's samples in this partition all or not at all. A sample's timestamp is stored at most once per series, as a
//! float or as a histogram; of two values the first committed stays. A ref is reused only when nothing can name its former series. Memory follows the
//! active series, not the ones that ever were. A damaged chunk fails the queries that need it, by name, instead of
//! leaving a gap.
//!
//! **Limits.** 2^23 pages of series at a time, the out-of-order window of each frame, retention in steps of 2 h.

mod append;
mod applied_frame;
mod blocks;
mod changes;
mod checkpoint;
mod closed;
pub mod command;
mod copy_on_write;
mod deletes;
mod deltas;
mod digest;
mod dirty_pages;
mod evicted;
mod exemplars;
mod extent;
pub mod forwarding;
mod head;
mod histograms;
mod idle_counts;
mod index;
mod late_samples;
mod live_refs;
mod lookup;
mod metadata;
pub mod misplaced;
mod new_series;
mod open_chunks;
mod pages;
mod read_cache;
mod record;
mod records;
mod ref_map;
mod ref_reuse;
mod reply;
mod retention;
mod sealed_chunks;
pub mod select;
mod shared_series;
mod spill;
pub mod split;
mod start_timestamps;
mod state;
pub mod testing;
mod truncation;
mod unseen_chunks;

pub use append::{each_borrowed_histogram, each_histogram};
pub use applied_frame::{AppliedFrame, refusal_text, why_refused};
pub use blocks::{CompactionBacklog, CompactionStep, size_block_cache};
pub use checkpoint::restore::{HeadError, LoadBudget, stored_series};
pub use closed::{
    ChangedLabels, ChangedSamples, ChangedSeries, ClosedPartition, ClosedSeries, DamagedChunk,
    ShippedChunks, UnreadableSamples,
};
pub use deltas::{DeltaFrame, DeltaIdentities, DeltaOutcome, DeltaSumError, add_start_zeros};
pub use digest::StateDigest;
pub use evicted::IDLE_MS_MIN;
pub use extent::Extent;
pub use head::{Head, HeadStats};
pub use histograms::HistogramSample;
pub use new_series::{ReachedLimit, SeriesLimits};
pub use open_chunks::{ChunkSizes, OpenChunks};
pub use ref_reuse::{Generation, RefUsage, ReuseStage, ReuseStep};
pub use reply::HeadReply;
pub use sealed_chunks::{WINDOW_HOURS, window_start_ms};
pub use truncation::delete_sealed_after;

#[cfg(test)]
mod tests;
