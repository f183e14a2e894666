//! Computes the memory of a decoded frame without decoding it.
//!
//! An empty entry of a list has two bytes in a frame, and up to a hundred in memory. The tables must have every nested message
//! and repeated number of `PushdownFrame`. Without them, labels and tiles could not be distinguished from messages.

use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use proto::ingester as pb;

use self::Field::{Message, Numbers};
use super::ensure;
use crate::wire::{MessageError, wrong};

/// A server sends lists in pieces that need a few MiB.
const DECODED_BYTES_MAX: usize = 64 << 20;

// The largest entry of each kind, in a vector that has just doubled.
const NUMBER_BYTES: usize = 2 * size_of::<u64>();
const TEXT_BYTES: usize = 2 * size_of::<bytes::Bytes>();
const MESSAGE_BYTES: usize = 2 * size_of::<pb::Family>();

/// The content of a length-delimited field that is neither a string nor bytes.
#[derive(Clone, Copy)]
enum Field {
    Numbers,
    /// With its own such fields, by tag.
    Message(&'static [(u32, Self)]),
}

const FLAT: Field = Message(&[]);
const PROOF: Field = Message(&[(1, FLAT), (2, Message(&[(4, FLAT)]))]);
const ROSTER: Field = Message(&[(2, Numbers), (4, Message(&[(1, FLAT)])), (5, Numbers)]);
const END: Field = Message(&[(2, Message(&[(3, FLAT)])), (4, Numbers), (5, Numbers)]);
const RUN_REPLY: Field = Message(&[(2, ROSTER), (3, FLAT), (4, END), (7, PROOF)]);
const EXEMPLARS: Field = Message(&[(2, FLAT)]);
const CENSUS: Field = Message(&[(5, Message(&[(3, FLAT)]))]);
const ASK_REPLY: Field = Message(&[(3, FLAT), (4, EXEMPLARS), (5, CENSUS), (7, PROOF)]);
const FRAME: [(u32, Field); 3] = [(1, RUN_REPLY), (2, ASK_REPLY), (3, FLAT)];

/// An upper bound of what decoding `frame` allocates, including copies of its strings.
pub(super) fn decoded_bytes(frame: &[u8]) -> Result<usize, MessageError> {
    let bytes = frame.len() + entry_bytes(frame, &FRAME)?;
    ensure(bytes <= DECODED_BYTES_MAX, "a frame has too many entries")?;
    Ok(bytes)
}

fn entry_bytes(mut message: &[u8], fields: &[(u32, Field)]) -> Result<usize, MessageError> {
    let malformed = |error: DecodeError| wrong(error.to_string());
    let mut bytes = 0;
    while !message.is_empty() {
        let (tag, wire_type) = decode_key(&mut message).map_err(malformed)?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, tag, &mut message, DecodeContext::default())
                .map_err(malformed)?;
            bytes += NUMBER_BYTES;
            continue;
        }
        let length = prost::decode_length_delimiter(&mut message).map_err(malformed)?;
        // prost would decode such a field first, and reject it afterwards.
        ensure(length <= message.len(), "a field is longer than its message")?;
        let (content, rest) = message.split_at(length);
        bytes += match fields.iter().find(|field| field.0 == tag).map(|field| field.1) {
            Some(Message(nested)) => MESSAGE_BYTES + entry_bytes(content, nested)?,
            Some(Numbers) => NUMBER_BYTES * length,
            None => TEXT_BYTES,
        };
        message = rest;
    }
    Ok(bytes)
}
