//! One sample of remote write. Both versions have the same field for it, `2` of a series, and the same message but for
//! the start that came with 2.0.
//!
//! ```text
//!  Sample  1 value double  2 timestamp int64  3 start_timestamp int64
//! ```

use exposition::protobuf::{MessageReader, ProtobufError};
use model::TimestampMs;
use model::varint::varint_of_word;

/// The tag of a sample in its series.
pub(super) const SAMPLE_TAG: u8 = 0x12;
pub(super) const VALUE_TAG: u8 = 0x09;
pub(super) const TIMESTAMP_TAG: u8 = 0x10;

/// A sample as it was sent.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct SentSample {
    pub(super) timestamp_ms: TimestampMs,
    pub(super) value: f64,
    /// Since when it is counted; 0 when that is not known.
    pub(super) start_ms: TimestampMs,
}

/// A sample field exactly as Prometheus writes it (value, then timestamp, no more), and its length.
/// Encoders leave a value of zero out.
///
/// `ahead` goes on past the `left` bytes of the series, so that the timestamp can be read as one
/// word even where the series ends with it.
#[inline]
pub(super) fn plain_sample(
    ahead: Option<&[u8]>,
    left: usize,
) -> Option<((TimestampMs, f64), usize)> {
    let ahead = ahead?;
    let (len, value, head_bytes) = match ahead {
        [SAMPLE_TAG, len, VALUE_TAG, a, b, c, d, e, f, g, h, TIMESTAMP_TAG, ..] => {
            (*len, f64::from_le_bytes([*a, *b, *c, *d, *e, *f, *g, *h]), 12)
        }
        [SAMPLE_TAG, len, TIMESTAMP_TAG, ..] => (*len, 0.0, 3),
        _ => return None,
    };
    let rest = ahead.get(head_bytes..)?;
    let word = match rest.first_chunk::<8>() {
        Some(word) => *word,
        None => {
            let mut padded = [0x80; 8];
            padded.get_mut(..rest.len())?.copy_from_slice(rest);
            padded
        }
    };
    let (timestamp, timestamp_bytes) = varint_of_word(u64::from_le_bytes(word))?;
    let bytes = head_bytes + timestamp_bytes;
    let is_whole = usize::from(len) + 2 == bytes && bytes <= left;
    is_whole.then_some(((timestamp.cast_signed(), value), bytes))
}

/// Reads any sample.
pub(super) fn read(mut message: MessageReader<'_>) -> Result<SentSample, ProtobufError> {
    let mut sample = SentSample::default();
    while let Some(tag) = message.tag()? {
        match tag.field {
            1 => sample.value = f64::from_bits(message.fixed64(tag)?),
            2 => sample.timestamp_ms = message.varint_field(tag)?.cast_signed(),
            3 => sample.start_ms = message.varint_field(tag)?.cast_signed(),
            _ => message.skip(tag)?,
        }
    }
    Ok(sample)
}
