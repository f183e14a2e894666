//! Checksums of a file: one for each block of its data, and one for all behind them.
//!
//! ```text
//!  0                                        data_bytes               file_bytes
//!  ├── block ──┼── block ──┼── … ──┼─ rest ─┼─ crc32c of each block ─┼─ page indexes, footer ─┤
//!        checked by the table behind them   └────── checked by what the log says ─────────────┘
//! ```
//! Any part of the data can be read alone: the read is widened to whole blocks.

use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::error::FileError;

/// Bytes that one checksum covers. A page of samples is about as large.
pub const BLOCK_BYTES: u64 = 64 * 1024;

/// Bytes of a checksum.
const SUM_BYTES: usize = size_of::<u32>();

/// What the table's log keeps of a file, so that a reader can trust the rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileTail {
    /// Bytes of the whole file.
    pub file_bytes: u64,
    /// Bytes behind the data: the blocks' checksums, page indexes, and the footer.
    pub tail_bytes: u64,
    /// The crc32c of these.
    pub crc32c: u32,
}

/// Passes bytes on, and computes their checksums.
#[derive(Debug)]
pub(crate) struct SummedWrite<W> {
    out: W,
    bytes: u64,
    /// Of all blocks that are complete, little endian.
    sums: Vec<u8>,
    /// Of the bytes since the last of them.
    sum: u32,
    /// Where the data ended.
    data_bytes: Option<u64>,
}

/// The checksums of a file's blocks.
#[derive(Debug, Clone)]
pub(super) struct BlockSums {
    pub(super) file: Arc<str>,
    pub(super) data_bytes: u64,
    sums: Bytes,
}

impl FileTail {
    /// Where the data ends.
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.file_bytes.saturating_sub(self.tail_bytes)
    }
}

impl<W> SummedWrite<W> {
    pub(crate) const fn new(out: W) -> Self {
        Self { out, bytes: 0, sums: Vec::new(), sum: 0, data_bytes: None }
    }

    pub(crate) const fn out_mut(&mut self) -> &mut W {
        &mut self.out
    }

    /// Ends the data. Returns where that is, and the checksums of its blocks.
    pub(crate) fn end_data(&mut self) -> (u64, Vec<u8>) {
        if !self.bytes.is_multiple_of(BLOCK_BYTES) {
            self.sums.extend_from_slice(&self.sum.to_le_bytes());
        }
        self.sum = 0;
        self.data_bytes = Some(self.bytes);
        (self.bytes, std::mem::take(&mut self.sums))
    }

    pub(crate) fn finish(self) -> (W, FileTail) {
        let tail_bytes = self.bytes - self.data_bytes.unwrap_or_default();
        (self.out, FileTail { file_bytes: self.bytes, tail_bytes, crc32c: self.sum })
    }

    fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let left = BLOCK_BYTES - self.bytes % BLOCK_BYTES;
            let in_block = match self.data_bytes {
                None => bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX)),
                Some(_) => bytes.len(),
            };
            let (now, later) = bytes.split_at(in_block);
            self.sum = crc32c::crc32c_append(self.sum, now);
            self.bytes += now.len() as u64;
            bytes = later;
            if self.data_bytes.is_none() && self.bytes.is_multiple_of(BLOCK_BYTES) {
                self.sums.extend_from_slice(&self.sum.to_le_bytes());
                self.sum = 0;
            }
        }
    }
}

impl<W: Write> Write for SummedWrite<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.add(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

impl BlockSums {
    /// Takes the checksums from the tail of a file, which is checked first.
    pub(super) fn open(
        file: &Arc<str>,
        expected: FileTail,
        tail: &Bytes,
    ) -> Result<Self, FileError> {
        let (start, end) = (expected.data_bytes(), expected.file_bytes);
        let found = crc32c::crc32c(tail);
        if found != expected.crc32c || tail.len() as u64 != expected.tail_bytes {
            let file = Arc::clone(file);
            return Err(FileError::Damaged { file, start, end, expected: expected.crc32c, found });
        }
        let blocks = usize::try_from(start.div_ceil(BLOCK_BYTES)).unwrap_or(usize::MAX);
        let sums = blocks.checked_mul(SUM_BYTES).filter(|bytes| *bytes <= tail.len());
        let sums = sums.map(|bytes| tail.slice(..bytes)).ok_or_else(|| FileError::Foreign {
            file: Arc::clone(file),
            what: format!("it has no checksums for its {blocks} blocks"),
        })?;
        Ok(Self { file: Arc::clone(file), data_bytes: start, sums })
    }

    /// The whole blocks that hold `range`.
    pub(super) fn widen(&self, range: &Range<u64>) -> Range<u64> {
        let start = range.start - range.start % BLOCK_BYTES;
        start..range.end.next_multiple_of(BLOCK_BYTES).min(self.data_bytes)
    }

    /// Compares `bytes`, which are the whole blocks of `range`, with what was written there.
    pub(super) fn check(&self, range: &Range<u64>, mut bytes: &[u8]) -> Result<(), FileError> {
        let (sums, _) = self.sums.as_chunks::<SUM_BYTES>();
        let first = usize::try_from(range.start / BLOCK_BYTES).unwrap_or(usize::MAX);
        let mut start = range.start;
        for expected in sums.get(first..).unwrap_or_default() {
            if start >= range.end {
                break;
            }
            let end = (start + BLOCK_BYTES).min(range.end);
            let length = usize::try_from(end - start).unwrap_or(usize::MAX);
            // Of bytes that are cut short, the last block does not match.
            let (block, rest) = bytes.split_at_checked(length).unwrap_or((bytes, &[]));
            let (expected, found) = (u32::from_le_bytes(*expected), crc32c::crc32c(block));
            if expected != found || block.len() != length {
                let file = Arc::clone(&self.file);
                return Err(FileError::Damaged { file, start, end, expected, found });
            }
            (start, bytes) = (end, rest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_block_has_a_checksum_however_the_bytes_come() {
        for length in [0, 1, 65_535, 65_536, 65_537, 200_000] {
            let data: Vec<u8> = (0..=250).cycle().take(length).collect();
            for piece in [7_000, 65_536, 300_000] {
                let (sums, tail) = summed(&data, piece);
                assert_eq!(tail.data_bytes(), length as u64);
                sums.check(&(0..length as u64), &data).unwrap();
            }
        }
    }

    #[test]
    fn blocks_are_checked_one_by_one() {
        let data: Vec<u8> = (0..=250).cycle().take(200_000).collect();
        let (sums, _) = summed(&data, 9_999);
        assert_eq!(sums.widen(&(70_000..70_001)), 65_536..131_072);
        assert_eq!(sums.widen(&(131_071..200_000)), 65_536..200_000);
        sums.check(&(65_536..131_072), &data[65_536..131_072]).unwrap();
        // Other bytes, fewer, none.
        for wrong in [&data[..65_536], &data[65_536..131_000], &[]] {
            assert!(sums.check(&(65_536..131_072), wrong).is_err());
        }
    }

    /// The checksums of `data`, written in pieces, as a reader finds them in the tail.
    fn summed(data: &[u8], piece: usize) -> (BlockSums, FileTail) {
        let mut summed = SummedWrite::new(Vec::new());
        data.chunks(piece).for_each(|piece| summed.write_all(piece).unwrap());
        let (end, sums) = summed.end_data();
        assert_eq!((end, sums.len()), (data.len() as u64, data.len().div_ceil(65_536) * 4));
        summed.write_all(&sums).unwrap();
        summed.write_all(b"footer").unwrap();
        let (written, tail) = summed.finish();
        assert_eq!(tail.file_bytes, written.len() as u64);
        let tail_of_file = Bytes::from(written).slice(data.len()..);
        (BlockSums::open(&Arc::from("f"), tail, &tail_of_file).unwrap(), tail)
    }
}
