//! Counts the fields of a response without decoding it.
//!
//! The tables must have every nested message. Without them, a malformed message could not be distinguished from a chunk's bytes.

use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use proto::thanos as pb;

use crate::SourceError;

/// The fields of a message that are messages, by tag.
#[derive(Clone, Copy)]
pub(super) struct Layout(&'static [(u32, Self)]);

const FLAT: Layout = Layout(&[]);
/// A message whose first field is a list of labels.
const LABEL_SET: Layout = Layout(&[(1, FLAT)]);
const CHUNK: Layout = Layout(&[(3, FLAT), (4, FLAT), (5, FLAT), (6, FLAT), (7, FLAT), (8, FLAT)]);
const SERIES: Layout = Layout(&[(1, FLAT), (2, CHUNK)]);
/// An entry of the map from names to descriptions.
const FAMILY: Layout = Layout(&[(2, Layout(&[(2, FLAT)]))]);
const EXEMPLAR_SERIES: Layout = Layout(&[(1, LABEL_SET), (2, Layout(&[(1, LABEL_SET)]))]);
/// An alert or a target. Each label counts as one field, not three, because a sidecar sends all its targets in one message.
const TWO_SETS: Layout = Layout(&[(1, FLAT), (2, FLAT)]);
const ALERTING_RULE: Layout = Layout(&[(5, LABEL_SET), (6, LABEL_SET), (7, TWO_SETS)]);
const RULE: Layout = Layout(&[(1, Layout(&[(3, LABEL_SET)])), (2, ALERTING_RULE)]);

/// A message that a store sends.
pub(super) trait ResponseMessage: Message + Default {
    const LAYOUT: Layout;
}

impl ResponseMessage for () {
    const LAYOUT: Layout = FLAT;
}

impl ResponseMessage for pb::LabelsResponse {
    const LAYOUT: Layout = FLAT;
}

impl ResponseMessage for pb::InfoResponse {
    const LAYOUT: Layout = Layout(&[(1, FLAT), (5, LABEL_SET)]);
}

impl ResponseMessage for pb::info::ComponentInfo {
    const LAYOUT: Layout = Layout(&[(1, LABEL_SET), (3, FLAT), (5, FLAT), (7, FLAT)]);
}

impl ResponseMessage for pb::SeriesResponse {
    const LAYOUT: Layout = Layout(&[(1, SERIES), (4, Layout(&[(1, SERIES)]))]);
}

impl ResponseMessage for pb::MetadataResponse {
    const LAYOUT: Layout = Layout(&[(1, Layout(&[(1, FAMILY)]))]);
}

impl ResponseMessage for pb::ExemplarsResponse {
    const LAYOUT: Layout = Layout(&[(1, EXEMPLAR_SERIES)]);
}

impl ResponseMessage for pb::RulesResponse {
    const LAYOUT: Layout = Layout(&[(1, Layout(&[(3, RULE)]))]);
}

impl ResponseMessage for pb::TargetsResponse {
    const LAYOUT: Layout = Layout(&[(1, Layout(&[(1, TWO_SETS), (2, TWO_SETS)]))]);
}

impl Layout {
    /// The number of strings and nested messages. Each can take fifty times its encoded size.
    pub(super) fn fields(self, mut message: &[u8]) -> Result<usize, SourceError> {
        let mut count = 0;
        while !message.is_empty() {
            let (tag, wire_type) = decode_key(&mut message).map_err(SourceError::invalid)?;
            if wire_type != WireType::LengthDelimited {
                skip_field(wire_type, tag, &mut message, DecodeContext::default())
                    .map_err(SourceError::invalid)?;
                continue;
            }
            let length =
                prost::decode_length_delimiter(&mut message).map_err(SourceError::invalid)?;
            // prost would decode such a field first, and reject it afterwards.
            let Some((content, rest)) = message.split_at_checked(length) else {
                return Err(SourceError::invalid("a field is longer than its message"));
            };
            let nested = self.0.iter().find(|field| field.0 == tag);
            count += 1 + nested.map_or(Ok(0), |field| field.1.fields(content))?;
            message = rest;
        }
        Ok(count)
    }
}
