//! Access to the files of a block, and the read-ahead that turns small records into few large reads.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use bytes::Bytes;
use model::codec::FieldReader;

use crate::{FormatProblem, TsdbError};

/// The largest chunk, series entry, `meta.json` or tombstones file.
const RECORD_BYTES_MAX: usize = 128 << 20;

pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The files of one block, by names such as `chunks/000001`. A missing file is [`io::ErrorKind::NotFound`].
pub trait BlockFiles: Debug {
    /// The size of a file in bytes.
    fn size(&self, file: &str) -> io::Result<u64>;

    /// Reads `length` bytes, which are within the file's size.
    fn read(&self, file: &str, offset: u64, length: usize) -> io::Result<Bytes>;

    /// The size of a read after a seek, and the size that sequential reads grow to.
    fn read_ahead_bytes(&self) -> RangeInclusive<usize>;

    /// Starts [`Self::read`] in the background. `None` if that gains nothing, as where the kernel reads ahead.
    fn prefetch(
        &self,
        _file: &str,
        _offset: u64,
        _length: usize,
    ) -> Option<Box<dyn PrefetchedRead>> {
        None
    }
}

/// A read in the background. Dropping it cancels the read.
pub trait PrefetchedRead: Debug {
    /// Blocks until the bytes have arrived.
    fn wait(self: Box<Self>) -> io::Result<Bytes>;
}

/// A block in the local file system.
#[derive(Debug, Clone)]
pub struct BlockDirectory(pub PathBuf);

impl BlockFiles for BlockDirectory {
    fn size(&self, file: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.0.join(file))?.len())
    }

    fn read(&self, file: &str, offset: u64, length: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; length];
        File::open(self.0.join(file))?.read_exact_at(&mut bytes, offset)?;
        Ok(bytes.into())
    }

    fn read_ahead_bytes(&self) -> RangeInclusive<usize> {
        16 << 10..=512 << 10
    }
}

/// A file, and the part of it that was read last.
#[derive(Debug)]
pub(crate) struct BufferedFile<'a> {
    files: &'a dyn BlockFiles,
    pub(crate) name: String,
    pub(crate) size: u64,
    start: u64,
    buffer: Bytes,
    /// The part after `buffer`, while the file is read sequentially.
    next: Option<(Range<u64>, Box<dyn PrefetchedRead>)>,
}

impl<'a> BufferedFile<'a> {
    pub(crate) fn open(files: &'a dyn BlockFiles, name: &str) -> Result<Self, TsdbError> {
        let size = files.size(name).map_err(|cause| TsdbError::Io { file: name.into(), cause })?;
        Ok(Self { files, name: name.into(), size, start: 0, buffer: Bytes::new(), next: None })
    }

    /// Checks the magic number, and returns the version.
    pub(crate) fn version(&mut self, magic: u32) -> Result<u32, TsdbError> {
        match self.bytes(0, 5)?.strip_prefix(&magic.to_be_bytes()) {
            Some(&[version]) => Ok(u32::from(version)),
            _ => Err(FormatProblem::Invalid("magic number").at(&self.name, 0)),
        }
    }

    pub(crate) fn whole(&mut self) -> Result<&[u8], TsdbError> {
        match self.left(0) {
            size @ 0..=RECORD_BYTES_MAX => self.bytes(0, size),
            _ => Err(FormatProblem::Invalid("size: more than 128 MiB").at(&self.name, 0)),
        }
    }

    pub(crate) fn bytes(&mut self, offset: u64, length: usize) -> Result<&[u8], TsdbError> {
        let at = self.load(offset, length)?;
        Ok(&self.buffer[at..at + length])
    }

    /// The `length` bytes between a record's header and its checksum.
    pub(crate) fn checked(
        &mut self,
        offset: u64,
        header: usize,
        length: usize,
    ) -> Result<&[u8], TsdbError> {
        let at = self.load(offset, header + length + CHECKSUM_BYTES)?;
        let (body, rest) = self.buffer[at + header..].split_at(length);
        if !rest.starts_with(&crc32c::crc32c(body).to_be_bytes()) {
            return Err(FormatProblem::Checksum.at(&self.name, offset));
        }
        Ok(body)
    }

    /// The size and the value of the varint that a record starts with.
    pub(crate) fn length(&mut self, offset: u64) -> Result<(usize, usize), TsdbError> {
        // No record is shorter, and no valid length is longer.
        const BYTES: usize = 1 + CHECKSUM_BYTES;
        let mut reader = FieldReader(self.bytes(offset, BYTES)?);
        match reader.length(RECORD_BYTES_MAX).ok() {
            Some(length) => Ok((BYTES - reader.left(), length)),
            None => Err(FormatProblem::Invalid("length").at(&self.name, offset)),
        }
    }

    fn left(&self, offset: u64) -> usize {
        usize::try_from(self.size.saturating_sub(offset)).unwrap_or(usize::MAX)
    }

    /// Makes sure that the buffer has a range, and returns where.
    fn load(&mut self, offset: u64, length: usize) -> Result<usize, TsdbError> {
        if length > self.left(offset) {
            return Err(FormatProblem::Truncated.at(&self.name, offset));
        }
        if let Some(at) = self.position(offset, length) {
            return Ok(at);
        }
        let filled = self.fill(offset, length);
        filled.map_err(|cause| TsdbError::Io { file: self.name.clone(), cause })?;
        self.position(offset, length).ok_or_else(|| FormatProblem::Truncated.at(&self.name, offset))
    }

    fn position(&self, offset: u64, length: usize) -> Option<usize> {
        let at = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        (at + length <= self.buffer.len()).then_some(at)
    }

    /// Replaces the buffer with a part of the file that contains the range.
    #[cold]
    fn fill(&mut self, offset: u64, length: usize) -> io::Result<()> {
        let (least, most) = self.files.read_ahead_bytes().into_inner();
        let grown = |bytes: usize| (4 * bytes).clamp(least, most);
        let previous = std::mem::take(&mut self.buffer).len();
        let is_sequential =
            previous > 0 && (self.start..=self.start + (previous + least) as u64).contains(&offset);
        (self.start, self.buffer) = match self.next.take() {
            Some((range, read)) if range.start <= offset && offset + length as u64 <= range.end => {
                (range.start, read.wait()?)
            }
            _ => {
                let ahead = if is_sequential { grown(previous) } else { least };
                let wanted = ahead.clamp(length, self.left(offset));
                (offset, self.files.read(&self.name, offset, wanted)?)
            }
        };
        let end = self.start + self.buffer.len() as u64;
        if is_sequential && end < self.size {
            // The parts overlap, so that the record at their border is usually complete in the second one.
            let start = end.saturating_sub(least as u64 / 8);
            let wanted = grown(self.buffer.len()).min(self.left(start));
            let read = self.files.prefetch(&self.name, start, wanted);
            self.next = read.map(|read| (start..start + wanted as u64, read));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// One file, which counts the reads that were not prefetched.
    #[derive(Debug)]
    struct Remote(Bytes, Cell<usize>);

    impl PrefetchedRead for Bytes {
        fn wait(self: Box<Self>) -> io::Result<Bytes> {
            Ok(*self)
        }
    }

    impl BlockFiles for Remote {
        fn size(&self, _: &str) -> io::Result<u64> {
            Ok(self.0.len() as u64)
        }

        fn read(&self, file: &str, offset: u64, length: usize) -> io::Result<Bytes> {
            self.1.set(self.1.get() + 1);
            self.prefetch(file, offset, length).unwrap().wait()
        }

        fn read_ahead_bytes(&self) -> RangeInclusive<usize> {
            128..=1024
        }

        fn prefetch(&self, _: &str, offset: u64, length: usize) -> Option<Box<dyn PrefetchedRead>> {
            let start = usize::try_from(offset).unwrap();
            Some(Box::new(self.0.slice(start..start + length)))
        }
    }

    #[test]
    fn sequential_records_are_prefetched_and_all_others_are_still_read() {
        let blocking_reads = |step: usize, length: usize| {
            let remote = Remote((0..10_000_u16).flat_map(u16::to_le_bytes).collect(), Cell::new(0));
            let mut file = BufferedFile::open(&remote, "a").unwrap();
            for start in (0..=20_000 - length).step_by(step).chain([0]) {
                assert_eq!(file.bytes(start as u64, length).unwrap(), &remote.0[start..][..length]);
            }
            remote.1.get()
        };
        // Two at the start, and one for the return to it.
        assert_eq!(blocking_reads(13, 13), 3);
        assert_eq!(blocking_reads(2_000, 2_000), 11);
        assert_eq!(blocking_reads(2_000, 13), 11);
    }
}
