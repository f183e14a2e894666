//! Blocks: the in-order floats of a filled window, rewritten from chunks into a form that is smaller and faster to read.
//!
//! ```text
//!  windows: what is due ─► encoding: chunks to blocks ─► merge: blocks into rows ─► compaction: one batch replaces the chunks
//!  reader: series ─► rows ─► verified blocks ─► cache
//! ```
//!
//! A block holds consecutive samples of one series, usually all that it has in a window. A row holds blocks of one metric.
//! Rows are in their window's key range, behind its chunks, so deleting or copying a window includes them.
//!
//! **Each replica compacts independently.** No command's outcome and no digest depends on it.
//!
//! **Invariants.** The store has each sample either in a chunk or in a block. Blocks contain only chunks that a checkpoint
//! covers, so no replay seals them again, and truncating the log does not affect them. A block overlaps no other block or
//! in-order chunk of its series, and all its chunks are on the same side of every closing.
//!
//! See `docs/internals/formats/block_rows.md` and `docs/internals/decisions/head.md`.

mod cache;
mod compaction;
mod encoding;
mod keys;
mod merge;
mod purge;
mod reader;
mod row;
mod windows;

pub use cache::size_block_cache;
pub(crate) use cache::{RECENT_READS, ReadKey};
pub use compaction::CompactionStep;
pub(crate) use compaction::{CompactionLock, STEP_BYTES_MAX};
pub(crate) use keys::{MetricHash, MetricHashes, chunks_end};
pub(crate) use reader::{Block, BlockReader, BlockWindow, WindowBlocks};
pub use windows::CompactionBacklog;
pub(crate) use windows::{BlockWindows, WindowContent};
