//! The protobuf wire format, read in place: tags, varints, and borrowed slices.
//!
//! Invariant: nothing here allocates or reads past the slice it was given; whatever does not fit is
//! an error that names the byte. Groups are rejected: no supported protocol has any, and skipping nested
//! ones needs a recursion limit.
//!
//! Source of the format: <https://protobuf.dev/programming-guides/encoding/>.

use model::varint::{take_uvarint, varint_of_word};

use crate::{ByteRange, Fault};

/// The longest varint: ten bytes of seven bits.
const VARINT_BYTES_MAX: usize = 10;

/// Why bytes are not the message that they should be. Offsets count from the start of the
/// decompressed body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum ProtobufError {
    /// A length or a fixed-size value goes past the end of its message.
    #[error("byte {offset}: field {field} needs {needed} bytes, {left} are left")]
    Truncated { offset: usize, field: u32, needed: u64, left: usize },
    /// A varint has no end, or more than 64 bits.
    #[error("byte {offset}: varint is truncated or longer than {VARINT_BYTES_MAX} bytes")]
    Varint { offset: usize },
    /// Field numbers begin at 1 and end at 2^29 − 1.
    #[error("byte {offset}: {number} is not a field number")]
    FieldNumber { offset: usize, number: u64 },
    /// A known field in a form that it never has.
    #[error("byte {offset}: field {field} has wire type {got}, expected {expected}")]
    WireType { offset: usize, field: u32, got: u8, expected: u8 },
    /// Wire types 3 and 4 are groups, 6 and 7 do not exist.
    #[error("byte {offset}: field {field} has wire type {wire_type}, which is not supported")]
    Unsupported { offset: usize, field: u32, wire_type: u8 },
}

/// The wire type of varints.
pub const VARINT: u8 = 0;
/// The wire type of doubles and fixed 64-bit integers.
pub const FIXED64: u8 = 1;
/// The wire type of strings, messages and packed lists.
pub const LEN: u8 = 2;
const FIXED32: u8 = 5;

/// Reads one message from front to back.
///
/// The methods that run for each field are always inlined: otherwise their results pass through memory, which stalls the caller.
#[derive(Debug, Clone, Copy)]
pub struct MessageReader<'a> {
    bytes: &'a [u8],
    at: usize,
    /// Where `bytes` begins in the body; only for errors.
    base: usize,
}

/// A field's number and wire type, and where its tag stood.
#[derive(Debug, Clone, Copy)]
pub struct Tag {
    /// The field number.
    pub field: u32,
    /// How the value is encoded.
    pub wire_type: u8,
    offset: usize,
}

impl<'a> MessageReader<'a> {
    /// A reader of `bytes`, which begin at `base` of the body.
    #[inline]
    pub const fn new(bytes: &'a [u8], base: usize) -> Self {
        Self { bytes, at: 0, base }
    }

    /// Where the next byte stands in the body.
    #[inline]
    pub const fn offset(&self) -> usize {
        self.base + self.at
    }

    /// The bytes that are left.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    /// Where the bytes that are left stand in the body.
    #[inline]
    pub fn range(&self) -> ByteRange {
        ByteRange::new(self.offset(), self.base + self.bytes.len())
    }

    /// Goes past `n` bytes of [`MessageReader::rest`].
    #[inline]
    pub fn advance(&mut self, n: usize) {
        self.at = (self.at + n).min(self.bytes.len());
    }

    /// The next tag; `None` at the end of the message.
    #[inline(always)]
    pub fn tag(&mut self) -> Result<Option<Tag>, ProtobufError> {
        let offset = self.offset();
        let key = match self.bytes.get(self.at) {
            None => return Ok(None),
            Some(short @ 0..0x80) => {
                self.at += 1;
                u64::from(*short)
            }
            Some(_) => self.varint()?,
        };
        let number = key >> 3;
        match u32::try_from(number) {
            Ok(field @ 1..0x2000_0000) => {
                Ok(Some(Tag { field, wire_type: (key & 7) as u8, offset }))
            }
            _ => Err(ProtobufError::FieldNumber { offset, number }),
        }
    }

    /// The next field if it is this one, which MUST be below 16, and is a message of less than 128 bytes. The same as
    /// [`MessageReader::tag`] and [`MessageReader::message`], whose results are too large for registers.
    #[inline]
    pub fn short_message(&mut self, field: u8) -> Option<Self> {
        let [key, len @ 0..0x80, rest @ ..] = self.rest() else { return None };
        let bytes = rest.get(..usize::from(*len)).filter(|_| *key == field << 3 | LEN)?;
        let message = Self::new(bytes, self.offset() + 2);
        self.advance(2 + bytes.len());
        Some(message)
    }

    /// A varint of at most 64 bits.
    #[inline(always)]
    pub fn varint(&mut self) -> Result<u64, ProtobufError> {
        let rest = self.rest();
        if let Some(short @ 0..0x80) = rest.first() {
            self.at += 1;
            return Ok(u64::from(*short));
        }
        if let Some(word) = rest.first_chunk::<8>()
            && let Some((value, len)) = varint_of_word(u64::from_le_bytes(*word))
        {
            self.at += len;
            return Ok(value);
        }
        self.varint_slow()
    }

    #[cold]
    fn varint_slow(&mut self) -> Result<u64, ProtobufError> {
        let (offset, mut rest) = (self.offset(), self.rest());
        let value = take_uvarint(&mut rest).ok_or(ProtobufError::Varint { offset })?;
        self.at += self.rest().len() - rest.len();
        Ok(value)
    }

    /// The contents of a length-delimited field, as a reader.
    #[inline(always)]
    pub fn message(&mut self, tag: Tag) -> Result<Self, ProtobufError> {
        let bytes = self.bytes(tag)?;
        Ok(Self::new(bytes, self.offset() - bytes.len()))
    }

    /// The contents of a length-delimited field.
    #[inline(always)]
    pub fn bytes(&mut self, tag: Tag) -> Result<&'a [u8], ProtobufError> {
        tag.expect(LEN)?;
        let needed = self.varint()?;
        let rest = self.rest();
        let taken = usize::try_from(needed).ok().and_then(|needed| rest.get(..needed));
        let Some(taken) = taken else {
            let (offset, left) = (self.offset(), rest.len());
            return Err(ProtobufError::Truncated { offset, field: tag.field, needed, left });
        };
        self.at += taken.len();
        Ok(taken)
    }

    /// The next message of a list in which each stands behind its length, without a tag.
    pub fn delimited(&mut self) -> Result<Option<Self>, ProtobufError> {
        let tag = Tag { field: 0, wire_type: LEN, offset: self.offset() };
        if self.rest().is_empty() { Ok(None) } else { self.message(tag).map(Some) }
    }

    /// The numbers of a repeated varint field, whether they come packed or one by one.
    #[inline]
    pub fn packed(&mut self, tag: Tag) -> Result<&'a [u8], ProtobufError> {
        if tag.wire_type != VARINT {
            return self.bytes(tag);
        }
        let rest = self.rest();
        let start = self.at;
        self.varint()?;
        Ok(rest.get(..self.at - start).unwrap_or_default())
    }

    /// A fixed 64-bit field.
    #[inline(always)]
    pub fn fixed64(&mut self, tag: Tag) -> Result<u64, ProtobufError> {
        tag.expect(FIXED64)?;
        Ok(u64::from_le_bytes(self.chunk(tag)?))
    }

    /// A varint field.
    #[inline]
    pub fn varint_field(&mut self, tag: Tag) -> Result<u64, ProtobufError> {
        tag.expect(VARINT)?;
        self.varint()
    }

    /// Goes past a field that this reader does not know.
    #[inline]
    pub fn skip(&mut self, tag: Tag) -> Result<(), ProtobufError> {
        match tag.wire_type {
            VARINT => self.varint().map(drop),
            FIXED64 => self.chunk::<8>(tag).map(drop),
            LEN => self.bytes(tag).map(drop),
            FIXED32 => self.chunk::<4>(tag).map(drop),
            wire_type => {
                Err(ProtobufError::Unsupported { offset: tag.offset, field: tag.field, wire_type })
            }
        }
    }

    #[inline]
    fn chunk<const N: usize>(&mut self, tag: Tag) -> Result<[u8; N], ProtobufError> {
        let rest = self.rest();
        let Some(chunk) = rest.first_chunk::<N>() else {
            let (offset, left) = (self.offset(), rest.len());
            return Err(ProtobufError::Truncated {
                offset,
                field: tag.field,
                needed: N as u64,
                left,
            });
        };
        self.at += N;
        Ok(*chunk)
    }
}

impl From<ProtobufError> for Fault {
    fn from(error: ProtobufError) -> Self {
        Self::whole(error.to_string())
    }
}

impl Tag {
    /// As the tag that each item of a packed list of fixed 64-bit numbers would have alone.
    #[inline]
    pub const fn of_fixed64(self) -> Self {
        Self { wire_type: FIXED64, ..self }
    }

    #[inline]
    const fn expect(self, expected: u8) -> Result<(), ProtobufError> {
        if self.wire_type == expected {
            return Ok(());
        }
        let Self { field, wire_type, offset } = self;
        Err(match wire_type {
            3 | 4 | 6 | 7 => ProtobufError::Unsupported { offset, field, wire_type },
            got => ProtobufError::WireType { offset, field, got, expected },
        })
    }
}

/// Protobuf drops what is beyond 32 bits.
#[expect(clippy::cast_possible_truncation, reason = "as every protobuf library does")]
#[inline]
pub const fn low32(varint: u64) -> u32 {
    varint as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert_eq, prop_oneof, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_short_message_is_what_its_tag_and_length_say(
            key in prop_oneof![3 => 0x28..0x2c_u8, 1 => any::<u8>()],
            len in prop_oneof![3 => 0..12_u8, 1 => any::<u8>()],
            rest in prop::collection::vec(any::<u8>(), 0..12),
        ) {
            let bytes = [vec![key, len], rest].concat();
            let (mut short, mut plain) = (MessageReader::new(&bytes, 9), MessageReader::new(&bytes, 9));
            if let Some(message) = short.short_message(5) {
                let tag = plain.tag().unwrap().unwrap();
                prop_assert_eq!((tag.field, plain.message(tag).unwrap().range()), (5, message.range()));
            }
            prop_assert_eq!(short.offset(), plain.offset());
        }
    }
}
