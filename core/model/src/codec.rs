//! Reads binary formats field by field: log commands, tables, checkpoints, chunks and blocks.

use crate::varint::{take_uvarint, unzigzag};

/// Why a record cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// Written by a newer version.
    #[error("its version {0} is newer than this build")]
    Version(u8),
    /// Fewer bytes than the record needs.
    #[error("it is truncated")]
    Cut,
    /// The bytes are not those that were written.
    #[error("its checksum is {found:08x}, but the computed one is {computed:08x}")]
    Checksum {
        /// As stored.
        found: u32,
        /// As computed.
        computed: u32,
    },
    /// An unknown kind of entry.
    #[error("its kind {0} is unknown")]
    Kind(u8),
    /// A number is out of range, or a text is not UTF-8.
    #[error("one of its fields is invalid")]
    Invalid,
}

/// Takes fields from the front of the unread bytes. Integers of fixed size are little endian.
///
/// Each method fails with [`CodecError::Cut`] if the bytes end too early, and with [`CodecError::Invalid`] if the field
/// has a value that it does not accept.
#[derive(Debug, Clone)]
pub struct FieldReader<'a>(pub &'a [u8]);

impl<'a> FieldReader<'a> {
    /// The number of unread bytes.
    #[must_use]
    pub const fn left(&self) -> usize {
        self.0.len()
    }

    /// Whether all bytes have been read.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next `N` bytes.
    #[inline]
    pub fn take<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        let (field, rest) = self.0.split_first_chunk::<N>().ok_or(CodecError::Cut)?;
        self.0 = rest;
        Ok(*field)
    }

    /// A `u8`.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, CodecError> {
        self.take().map(u8::from_le_bytes)
    }

    /// A `u16`.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, CodecError> {
        self.take().map(u16::from_le_bytes)
    }

    /// A `u32`.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, CodecError> {
        self.take().map(u32::from_le_bytes)
    }

    /// A `u64`.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, CodecError> {
        self.take().map(u64::from_le_bytes)
    }

    /// An `i64`.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, CodecError> {
        self.take().map(i64::from_le_bytes)
    }

    /// An unsigned [varint](crate::varint).
    #[inline]
    pub fn uvarint(&mut self) -> Result<u64, CodecError> {
        take_uvarint(&mut self.0).ok_or(CodecError::Cut)
    }

    /// A signed varint.
    #[inline]
    pub fn varint(&mut self) -> Result<i64, CodecError> {
        self.uvarint().map(unzigzag)
    }

    /// An unsigned varint of at most 32 bits.
    #[inline]
    pub fn uvarint32(&mut self) -> Result<u32, CodecError> {
        u32::try_from(self.uvarint()?).map_err(|_| CodecError::Invalid)
    }

    /// A signed varint of at most 32 bits.
    #[inline]
    pub fn varint32(&mut self) -> Result<i32, CodecError> {
        i32::try_from(self.varint()?).map_err(|_| CodecError::Invalid)
    }

    /// An unsigned varint that is at most `max`.
    #[inline]
    pub fn length(&mut self, max: usize) -> Result<usize, CodecError> {
        let length = usize::try_from(self.uvarint()?).ok();
        length.filter(|length| *length <= max).ok_or(CodecError::Invalid)
    }

    /// The next `count` bytes.
    #[inline]
    pub fn bytes(&mut self, count: usize) -> Result<&'a [u8], CodecError> {
        self.0.split_off(..count).ok_or(CodecError::Cut)
    }

    /// The next `count` bytes, which are UTF-8.
    #[inline]
    pub fn text(&mut self, count: usize) -> Result<&'a str, CodecError> {
        str::from_utf8(self.bytes(count)?).map_err(|_| CodecError::Invalid)
    }

    /// Bytes that follow their length, which is a varint.
    #[inline]
    pub fn prefixed_bytes(&mut self) -> Result<&'a [u8], CodecError> {
        let count = self.length(usize::MAX)?;
        self.bytes(count)
    }

    /// Text that follows its length, which is a varint.
    #[inline]
    pub fn prefixed_text(&mut self) -> Result<&'a str, CodecError> {
        let count = self.length(usize::MAX)?;
        self.text(count)
    }

    /// Text that follows its length, which is a `u32`.
    pub(crate) fn counted_text(&mut self) -> Result<&'a str, CodecError> {
        let count = self.u32()? as usize;
        self.text(count)
    }

    /// Items that follow their number, which is a `u32`.
    pub(crate) fn counted<T>(
        &mut self,
        take: impl Fn(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Vec<T>, CodecError> {
        (0..self.u32()?).map(|_| take(self)).collect()
    }
}

/// Appends a number of items or bytes as a `u32`. All limits are far below its maximum.
pub(crate) fn put_count(out: &mut Vec<u8>, count: usize) {
    out.extend_from_slice(&u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
}

/// Appends bytes after their length, which is a `u32`.
pub(crate) fn put_counted(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}
