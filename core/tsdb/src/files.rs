//! Access to the files of a block, and the read-ahead that turns small records into few large reads.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use bytes::Bytes;
use model::chunk::cursor::Cursor;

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
}

impl<'a> BufferedFile<'a> {
    pub(crate) fn open(files: &'a dyn BlockFiles, name: &str) -> Result<Self, TsdbError> {
        let size = files.size(name).map_err(|cause| TsdbError::Io { file: name.into(), cause })?;
        Ok(Self { files, name: name.into(), size, start: 0, buffer: Bytes::new() })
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
        let mut cursor = Cursor::new(self.bytes(offset, BYTES)?);
        match cursor.length(RECORD_BYTES_MAX) {
            Some(length) => Ok((BYTES - cursor.left(), length)),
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
        let at = offset.checked_sub(self.start).and_then(|at| usize::try_from(at).ok());
        if let Some(at) = at.filter(|at| at + length <= self.buffer.len()) {
            return Ok(at);
        }
        let (least, most) = self.files.read_ahead_bytes().into_inner();
        let is_sequential = at.is_some_and(|at| at <= self.buffer.len() + least);
        let ahead = if is_sequential { (4 * self.buffer.len()).clamp(least, most) } else { least };
        let wanted = ahead.clamp(length, self.left(offset));
        (self.start, self.buffer) = (offset, Bytes::new());
        let read = self.files.read(&self.name, offset, wanted);
        self.buffer = read.map_err(|cause| TsdbError::Io { file: self.name.clone(), cause })?;
        if self.buffer.len() < length {
            return Err(FormatProblem::Truncated.at(&self.name, offset));
        }
        Ok(0)
    }
}
