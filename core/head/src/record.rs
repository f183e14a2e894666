//! Records of the state store: a version, fields, and a checksum over both.
//!
//! Everything that a head writes goes through here, so every flipped byte is noticed when it is
//! read, and a record of a newer version is refused by its number. Integers are little endian or
//! LEB128 varints (signed ones zigzag); texts stand behind their length.

use model::codec::{CodecError, FieldReader};
use model::varint::{put_uvarint, put_varint};

/// The version that this code writes.
const VERSION: u8 = 1;
/// Bytes of the checksum at the end.
const CRC_BYTES: usize = 4;

/// Why bytes are not a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The checksum does not match.
    #[error("checksum mismatch")]
    Checksum,
    /// Written by a newer version.
    #[error("record version {0} is not supported, this build reads version {VERSION}")]
    Version(u8),
    /// A field is truncated or invalid.
    #[error("record is malformed: {0}")]
    Field(#[from] CodecError),
    /// The fields make no sense together.
    #[error("record is malformed: {0}")]
    Malformed(&'static str),
}

/// Builds one record after the other in the same buffer.
#[derive(Debug, Default)]
pub(crate) struct RecordWriter(Vec<u8>);

impl RecordWriter {
    /// Starts the next record.
    pub(crate) fn start(&mut self) -> &mut Self {
        self.0.clear();
        self.0.push(VERSION);
        self
    }

    pub(crate) fn u8(&mut self, value: u8) -> &mut Self {
        self.0.push(value);
        self
    }

    pub(crate) fn u16(&mut self, value: u16) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub(crate) fn u32(&mut self, value: u32) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub(crate) fn u64(&mut self, value: u64) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub(crate) fn i64(&mut self, value: i64) -> &mut Self {
        self.u64(value.cast_unsigned())
    }

    pub(crate) fn uvarint(&mut self, value: u64) -> &mut Self {
        put_uvarint(&mut self.0, value);
        self
    }

    pub(crate) fn varint(&mut self, value: i64) -> &mut Self {
        put_varint(&mut self.0, value);
        self
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.uvarint(bytes.len() as u64);
        self.raw(bytes)
    }

    /// Bytes without their length.
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// The record, with its checksum.
    pub(crate) fn finish(&mut self) -> &[u8] {
        let crc = crc32c::crc32c(&self.0);
        self.0.extend_from_slice(&crc.to_le_bytes());
        &self.0
    }
}

/// Checks the version and the checksum of a record, and returns the reader of its fields.
pub(crate) fn open_record(record: &[u8]) -> Result<FieldReader<'_>, RecordError> {
    let (content, crc) = record
        .split_last_chunk::<CRC_BYTES>()
        .ok_or(RecordError::Malformed("shorter than its checksum"))?;
    let (version, fields) =
        content.split_first().ok_or(RecordError::Malformed("there is no version"))?;
    if *version != VERSION {
        return Err(RecordError::Version(*version));
    }
    if crc32c::crc32c(content) != u32::from_le_bytes(*crc) {
        return Err(RecordError::Checksum);
    }
    Ok(FieldReader(fields))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn fields_come_back_and_every_flipped_bit_is_noticed(
            unsigned in any::<u64>(),
            signed in any::<i64>(),
            text in ".{0,20}",
            flip in any::<prop::sample::Index>(),
        ) {
            let mut writer = RecordWriter::default();
            writer.start().uvarint(unsigned).varint(signed).bytes(text.as_bytes()).u32(7);
            let mut record = writer.finish().to_vec();
            let mut reader = open_record(&record).unwrap();
            prop_assert_eq!(reader.uvarint().unwrap(), unsigned);
            prop_assert_eq!(reader.varint().unwrap(), signed);
            prop_assert_eq!(reader.prefixed_text().unwrap(), text);
            prop_assert_eq!(reader.u32().unwrap(), 7);
            prop_assert!(reader.is_empty());
            let bit = flip.index(record.len() * 8);
            record[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(open_record(&record).is_err());
        }
    }
}
