//! Reading small records, field by field: what commands and tables in logs, and marks on disk are made of.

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
}

/// Takes fields from the front; numbers are little endian.
#[derive(Debug)]
pub struct FieldReader<'a>(pub &'a [u8]);

impl FieldReader<'_> {
    /// The next `N` bytes.
    ///
    /// # Errors
    /// When there are fewer.
    pub fn take<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        let (field, rest) = self.0.split_first_chunk::<N>().ok_or(CodecError::Cut)?;
        self.0 = rest;
        Ok(*field)
    }

    /// A `u64`.
    ///
    /// # Errors
    /// When fewer bytes are left.
    pub fn u64(&mut self) -> Result<u64, CodecError> {
        self.take().map(u64::from_le_bytes)
    }

    /// A `u32`.
    ///
    /// # Errors
    /// When fewer bytes are left.
    pub fn u32(&mut self) -> Result<u32, CodecError> {
        self.take().map(u32::from_le_bytes)
    }

    /// A `u16`.
    ///
    /// # Errors
    /// When fewer bytes are left.
    pub fn u16(&mut self) -> Result<u16, CodecError> {
        self.take().map(u16::from_le_bytes)
    }
}
