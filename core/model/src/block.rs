//! Blocks: the samples of one series in a two-hour window, as two byte strings.
//!
//! ```text
//!  timestamps ──► regular: first, step, count
//!             └─► integers ──► groups of 128: a line or deltas, bit-packed residuals, exceptions
//!  values ──► decimal mantissas and corrections, or the bits of the doubles ──► integers
//!         └─► summary: the series' rollup, readable without the values
//! ```
//!
//! Timestamps are separate so that the series of a target can share them. `docs/internals/formats/block_encoding.md`
//! describes the bytes. The row that contains them provides their lengths, a version and a checksum.
//!
//! # Guarantees
//! - Every timestamp and every double is decoded bit for bit.
//! - Equal timestamps are encoded as equal bytes.
//! - Damaged bytes give an error or wrong numbers, but never a panic or more than [`SAMPLES_MAX`] samples.

mod decimals;
mod integers;
pub mod regular;
pub mod scale;
mod summary;
mod timestamps;
mod values;

pub use timestamps::BlockTimestamps;
pub use values::BlockValues;

/// The maximum number of samples in a block: more than the milliseconds of two hours.
pub const SAMPLES_MAX: usize = 1 << 23;

/// The bytes are not a valid block, or it lacks the requested samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the encoded samples of a block are truncated or invalid")]
pub struct DamagedBlock;

/// Encodes timestamps and values. It only holds buffers, so reuse it for many series.
#[derive(Debug, Default)]
pub struct BlockEncoder {
    integers: Vec<i64>,
    corrections: Vec<i64>,
    correction_bytes: Vec<u8>,
    /// 0, 1, 2 and so on: the timestamps with which a rollup reports positions.
    positions: Vec<i64>,
}

/// Runs `append`, and restores the length of `out` if it fails.
#[inline]
fn append_or_restore<T>(
    out: &mut Vec<T>,
    append: impl FnOnce(&mut Vec<T>) -> Option<()>,
) -> Result<(), DamagedBlock> {
    let start = out.len();
    append(out).ok_or(DamagedBlock).inspect_err(|_| out.truncate(start))
}

#[cfg(test)]
mod tests;
