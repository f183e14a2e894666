//! A series as the response has it. It is read in place, so a message of many tiny fields takes no extra memory.

use bytes::Bytes;
use model::labels::LABEL_BYTES_MAX;
use model::{Histogram, TimestampMs};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use proto::remote_write::{self, Sample};

use crate::{ReadResponseError, invalid, sampled};

const LABELS_MAX: usize = 16_384;
const HISTOGRAM_BYTES_MAX: usize = 1 << 20;

/// A series whose samples are still encoded. In a streamed response, the next part may continue it.
#[derive(Debug, Clone)]
pub struct RemoteSeriesPart {
    /// The index of the selector that it was returned for.
    pub query: usize,
    pub(crate) message: Bytes,
    pub(crate) is_chunked: bool,
}

/// Samples of a [`RemoteSeriesPart`], which may be out of order or out of range.
#[derive(Debug)]
pub enum RemoteSamples<'a> {
    /// The number of an encoding, and a chunk that has not been validated.
    Chunk(u8, &'a [u8]),
    /// A float of a sampled response.
    Float(TimestampMs, f64),
    /// A valid histogram of a sampled response.
    Histogram(TimestampMs, Histogram),
}

/// The value of a protobuf field.
pub(crate) enum Field<'a> {
    Varint(u64),
    Delimited(&'a [u8]),
    Fixed,
}

impl RemoteSeriesPart {
    /// Names and values, in the order of the response.
    ///
    /// # Errors
    /// When they are not UTF-8, too long or too many.
    pub fn labels(&self) -> Result<Vec<(&str, &str)>, ReadResponseError> {
        let (mut rest, mut pairs) = (&self.message[..], Vec::with_capacity(16));
        while let Some(field) = next_field(&mut rest)? {
            let (1, Field::Delimited(label)) = field else { continue };
            if pairs.len() == LABELS_MAX {
                return Err(invalid(format!("a series has more than {LABELS_MAX} labels")));
            }
            pairs.push(pair(label)?);
        }
        Ok(pairs)
    }

    /// The chunks or samples, in the order of the response. Stop at the first error.
    pub fn samples(&self) -> impl Iterator<Item = Result<RemoteSamples<'_>, ReadResponseError>> {
        let (mut rest, is_chunked) = (&self.message[..], self.is_chunked);
        std::iter::from_fn(move || next_samples(&mut rest, is_chunked).transpose())
    }

    /// The size of the message.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.message.len()
    }
}

fn next_samples<'a>(
    rest: &mut &'a [u8],
    is_chunked: bool,
) -> Result<Option<RemoteSamples<'a>>, ReadResponseError> {
    while let Some(field) = next_field(rest)? {
        return Ok(Some(match field {
            (2, Field::Delimited(message)) if is_chunked => chunk(message)?,
            (2, Field::Delimited(message)) => {
                let sample = Sample::decode(message).map_err(invalid)?;
                RemoteSamples::Float(sample.timestamp, sample.value)
            }
            (4, Field::Delimited(message)) if !is_chunked => histogram(message)?,
            _ => continue,
        }));
    }
    Ok(None)
}

fn pair(mut label: &[u8]) -> Result<(&str, &str), ReadResponseError> {
    let mut pair = ("", "");
    while let Some(field) = next_field(&mut label)? {
        let (tag @ (1 | 2), Field::Delimited(text)) = field else { continue };
        if text.len() > LABEL_BYTES_MAX {
            return Err(invalid(format!("a label is longer than {LABEL_BYTES_MAX} bytes")));
        }
        let target = if tag == 1 { &mut pair.0 } else { &mut pair.1 };
        *target = std::str::from_utf8(text).map_err(|_| invalid("a label is not UTF-8"))?;
    }
    Ok(pair)
}

fn chunk(mut message: &[u8]) -> Result<RemoteSamples<'_>, ReadResponseError> {
    let (mut encoding, mut chunk): (u8, &[u8]) = (0, &[]);
    while let Some(field) = next_field(&mut message)? {
        match field {
            (3, Field::Varint(number)) => encoding = u8::try_from(number).unwrap_or(0),
            (4, Field::Delimited(bytes)) => chunk = bytes,
            _ => {}
        }
    }
    Ok(RemoteSamples::Chunk(encoding, chunk))
}

fn histogram(message: &[u8]) -> Result<RemoteSamples<'static>, ReadResponseError> {
    if message.len() > HISTOGRAM_BYTES_MAX {
        return Err(invalid(format!("a histogram is larger than {HISTOGRAM_BYTES_MAX} bytes")));
    }
    let message = remote_write::Histogram::decode(message).map_err(invalid)?;
    Ok(RemoteSamples::Histogram(message.timestamp, sampled::histogram(message).map_err(invalid)?))
}

/// Removes the first field from a message, and returns it with its number.
pub(crate) fn next_field<'a>(
    rest: &mut &'a [u8],
) -> Result<Option<(u32, Field<'a>)>, ReadResponseError> {
    if rest.is_empty() {
        return Ok(None);
    }
    let (tag, wire_type) = decode_key(rest).map_err(invalid)?;
    let len = match wire_type {
        WireType::Varint => {
            return Ok(Some((tag, Field::Varint(decode_varint(rest).map_err(invalid)?))));
        }
        WireType::LengthDelimited => prost::decode_length_delimiter(&mut *rest).map_err(invalid)?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => {
            return Err(invalid("unexpected protobuf group"));
        }
    };
    let bytes = rest.split_off(..len).ok_or_else(|| invalid("a protobuf field is truncated"))?;
    let is_delimited = wire_type == WireType::LengthDelimited;
    Ok(Some((tag, if is_delimited { Field::Delimited(bytes) } else { Field::Fixed })))
}

/// Removes the first element from a message whose field 1 is a list.
pub(crate) fn next_element(list: &mut Bytes) -> Result<Option<Bytes>, ReadResponseError> {
    let whole = std::mem::take(list);
    let mut rest = &whole[..];
    while let Some(field) = next_field(&mut rest)? {
        if let (1, Field::Delimited(element)) = field {
            *list = whole.slice_ref(rest);
            return Ok(Some(whole.slice_ref(element)));
        }
    }
    Ok(None)
}
