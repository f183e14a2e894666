//! Translates exemplars. An invalid one is dropped, and its point is stored.
//!
//! ```text
//!  Exemplar  2 time_unix_nano  3 as_double  4 span_id  5 trace_id  6 as_int  7 filtered_attributes*
//! ```

use std::borrow::Cow;

use exposition::protobuf::{MessageReader, ProtobufError};
use model::TimestampMs;
use smallvec::SmallVec;

use crate::error::utf8;
use crate::messages::Repeated;
use crate::point::milliseconds;
use crate::{InvalidPoint, OtlpBatch, OtlpExemplar, attributes};

/// Exemplars of one point. SDKs send at most one per bucket.
const EXEMPLARS_MAX: usize = 1_024;

/// Characters of an exemplar's labels together, as in OpenMetrics. If there are more, only the ids are kept.
const LABEL_CHARS_MAX: usize = 128;

/// Adds the exemplars of a point to `batch`. Those without a timestamp get the point's.
pub(crate) fn read(
    mut list: Repeated<'_>,
    point_ms: TimestampMs,
    batch: &mut OtlpBatch<'_>,
) -> Result<(), ProtobufError> {
    for _ in 0..EXEMPLARS_MAX {
        let Some(message) = list.read()? else { break };
        match translate(message, point_ms, batch) {
            Ok(Some(exemplar)) => batch.exemplars.push(exemplar),
            Err(InvalidPoint::Protobuf(error)) => return Err(error),
            Ok(None) | Err(_) => batch.dropped_exemplars += 1,
        }
    }
    while list.read()?.is_some() {
        batch.dropped_exemplars += 1;
    }
    Ok(())
}

fn translate(
    mut message: MessageReader<'_>,
    point_ms: TimestampMs,
    batch: &mut OtlpBatch<'_>,
) -> Result<Option<OtlpExemplar>, InvalidPoint> {
    let attributes = attributes::read(message, 7)?;
    let (mut timestamp_ms, mut value, mut span, mut trace) = (0, None, &[][..], &[][..]);
    while let Some(tag) = message.tag()? {
        match tag.field {
            2 => timestamp_ms = milliseconds(message.fixed64(tag)?),
            3 => value = Some(f64::from_bits(message.fixed64(tag)?)),
            4 => span = message.bytes(tag)?,
            5 => trace = message.bytes(tag)?,
            6 => value = Some(message.fixed64(tag)?.cast_signed() as f64),
            _ => message.skip(tag)?,
        }
    }
    let (Some(value), 0 | 8, 0 | 16) = (value, span.len(), trace.len()) else { return Ok(None) };
    let mut labels = SmallVec::<(&str, Cow<'_, str>), 4>::new();
    for (name, id) in [("span_id", span), ("trace_id", trace)] {
        let number = id.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte));
        if number != 0 {
            labels.push((name, format!("{number:0digits$x}", digits = 2 * id.len()).into()));
        }
    }
    let ids = labels.len();
    for attribute in &attributes {
        labels.push((utf8(attribute.key)?, attribute.text()?));
    }
    let chars = labels.iter().map(|(name, value)| name.chars().count() + value.chars().count());
    if chars.sum::<usize>() > LABEL_CHARS_MAX {
        labels.truncate(ids);
    }
    let labels =
        batch.add_labels(labels.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())));
    let timestamp_ms = if timestamp_ms == 0 { point_ms } else { timestamp_ms };
    Ok(Some(OtlpExemplar { timestamp_ms, value, labels }))
}
