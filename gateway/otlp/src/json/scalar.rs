//! The scalar types of OTLP's fields, and their conversion from JSON to protobuf.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use model::varint::{put_uvarint, put_varint};

use super::tokens::{Tokens, hex};
use super::{Expected, LENGTH_DELIMITED};

/// A protobuf type.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scalar {
    String,
    /// `bytes` in base64.
    Bytes,
    /// `bytes` in hexadecimal: trace and span IDs.
    Id,
    Bool,
    /// The enum `AggregationTemporality`.
    Temporality,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Fixed64,
    Sfixed64,
    Double,
}

impl Scalar {
    pub(super) const fn wire_type(self) -> u8 {
        match self {
            Self::String | Self::Bytes | Self::Id => LENGTH_DELIMITED,
            Self::Fixed64 | Self::Sfixed64 | Self::Double => 1,
            _ => 0,
        }
    }

    /// Reads a value, and appends it without a tag.
    pub(super) fn transcode(
        self,
        tokens: &mut Tokens<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Expected> {
        let is_string = self.wire_type() == LENGTH_DELIMITED;
        let text = if is_string { tokens.string()? } else { tokens.scalar()? };
        match self {
            Self::String => put_bytes(out, &text),
            Self::Bytes => put_bytes(out, &from_base64(&text).ok_or("base64")?),
            // An ID of one byte is invalid, which costs only its exemplar.
            Self::Id => put_bytes(out, from_hex(&text).as_deref().unwrap_or(&[0])),
            Self::Bool => out.push(u8::from(parse::<bool>(&text).ok_or("true or false")?)),
            Self::Temporality => put_uvarint(out, i64::from(temporality(&text)?).cast_unsigned()),
            Self::Int64 => put_uvarint(out, integer::<i64>(&text)?.cast_unsigned()),
            Self::Uint32 => put_uvarint(out, integer::<u32>(&text)?.into()),
            Self::Uint64 => put_uvarint(out, integer(&text)?),
            Self::Sint32 => put_varint(out, integer::<i32>(&text)?.into()),
            Self::Fixed64 => out.extend(integer::<u64>(&text)?.to_le_bytes()),
            Self::Sfixed64 => out.extend(integer::<i64>(&text)?.to_le_bytes()),
            Self::Double => out.extend(parse::<f64>(&text).ok_or("a number")?.to_le_bytes()),
        }
        Ok(())
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_uvarint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn parse<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Also accepts `1e3` and `1.0`, as protobuf's JSON mapping does.
#[expect(
    clippy::cast_possible_truncation,
    reason = "it has no fraction, and saturates outside of T"
)]
fn integer<T: TryFrom<i128>>(text: &[u8]) -> Result<T, Expected> {
    let whole_float = || parse::<f64>(text).filter(|it| it.fract() == 0.0).map(|it| it as i128);
    let number = parse::<i128>(text).or_else(whole_float).ok_or("an integer")?;
    T::try_from(number).map_err(|_| "an integer in the range of the field")
}

fn temporality(text: &[u8]) -> Result<i32, Expected> {
    match text.strip_prefix(b"AGGREGATION_TEMPORALITY_") {
        Some(b"DELTA") => Ok(1),
        Some(b"CUMULATIVE") => Ok(2),
        Some(_) => Ok(0),
        None => integer(text),
    }
}

fn from_base64(text: &[u8]) -> Option<Vec<u8>> {
    let text = text.strip_suffix(b"==").or_else(|| text.strip_suffix(b"=")).unwrap_or(text);
    BASE64_STANDARD_NO_PAD.decode(text).or_else(|_| BASE64_URL_SAFE_NO_PAD.decode(text)).ok()
}

fn from_hex(text: &[u8]) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_chunks::<2>() else { return None };
    pairs.iter().map(|pair| u8::try_from(hex(pair)?).ok()).collect()
}
