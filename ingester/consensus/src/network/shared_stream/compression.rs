//! Snappy for the messages that cross a zone boundary, where traffic costs money.
//!
//! The receiver offers it in a response header, so each stream renegotiates, and a downgraded node gets plain messages.
//! Zones are looked up for each message, because a stream may begin before the cluster's table has both nodes.
//!
//! Invariant: a node that has not sent the header gets no compressed message. It would take it for an empty one.

use std::sync::Arc;

use bytes::Bytes;
use prometheus_client::metrics::counter::Counter;
use prost::Message;
use proto::raft::AppendBatch;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::environment::Environment;
use crate::message::{MESSAGE_BYTES_MAX, Malformed};

/// The response header that names the compression that a node accepts.
pub(crate) const ACCEPT_ENCODING: &str = "varve-accept-encoding";
const SNAPPY: &str = "snappy";
/// Smaller messages, such as commit notices, have too little to gain.
const COMPRESS_BYTES_MIN: usize = 256;

/// The way from this node to another, which may cross zones.
#[derive(Debug, Clone)]
pub(crate) struct ZoneRoute {
    /// Knows the zones.
    pub(crate) environment: Arc<dyn Environment>,
    /// This node.
    pub(crate) from: u64,
    /// The other node.
    pub(crate) to: u64,
    /// Counts what crosses zones.
    pub(crate) sent_bytes: Counter,
}

impl ZoneRoute {
    /// The message to send for `batch`. Counts it if it crosses zones.
    pub(super) fn prepare(&self, batch: AppendBatch, may_compress: bool) -> AppendBatch {
        if !self.environment.crosses_zones(self.from, self.to) {
            return batch;
        }
        let message = if may_compress { compress(batch) } else { batch };
        self.sent_bytes.inc_by(message.encoded_len() as u64);
        message
    }
}

/// Tells the sender that it may compress.
pub(crate) fn accept(headers: &mut MetadataMap) {
    headers.insert(ACCEPT_ENCODING, MetadataValue::from_static(SNAPPY));
}

/// Whether the node that has responded with `headers` reads compressed messages.
pub(super) fn is_accepted(headers: &MetadataMap) -> bool {
    headers.get(ACCEPT_ENCODING).is_some_and(|value| value.as_bytes() == SNAPPY.as_bytes())
}

/// `batch` in its compressed form, unless it is small or does not shrink.
fn compress(batch: AppendBatch) -> AppendBatch {
    let bytes = batch.encoded_len();
    if bytes < COMPRESS_BYTES_MIN {
        return batch;
    }
    let Ok(block) = snap::raw::Encoder::new().compress_vec(&batch.encode_to_vec()) else {
        return batch;
    };
    let message = AppendBatch { compressed: block.into(), ..AppendBatch::default() };
    if message.encoded_len() < bytes { message } else { batch }
}

/// The batch that `message` carries, compressed or not.
///
/// # Errors
/// When it is damaged, or larger than a plain message may be. The size is checked before anything is allocated.
pub(crate) fn decompress(message: AppendBatch) -> Result<AppendBatch, Malformed> {
    if message.compressed.is_empty() {
        return Ok(message);
    }
    let bytes = snap::raw::decompress_len(&message.compressed).map_err(damaged)?;
    if bytes > MESSAGE_BYTES_MAX {
        return Err(Malformed::Oversized(bytes));
    }
    let plain = snap::raw::Decoder::new().decompress_vec(&message.compressed).map_err(damaged)?;
    let batch = AppendBatch::decode(Bytes::from(plain)).map_err(damaged)?;
    if !message.requests.is_empty() || !message.ended.is_empty() || !batch.compressed.is_empty() {
        return Err(damaged("it is partly compressed, or compressed twice"));
    }
    Ok(batch)
}

fn damaged(reason: impl ToString) -> Malformed {
    Malformed::Compressed(reason.to_string())
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};
    use proto::raft::{AppendRequest, BatchedAppend, Entry};
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    fn batch(payload: Vec<u8>) -> AppendBatch {
        let entries = vec![Entry { payload: payload.into(), ..Entry::default() }];
        let request = Some(AppendRequest { entries, ..AppendRequest::default() });
        let requests = vec![BatchedAppend { session: 1, request, is_notice: false }];
        AppendBatch { requests, ended: vec![2], ..AppendBatch::default() }
    }

    fn wrap(block: &[u8]) -> AppendBatch {
        AppendBatch { compressed: Bytes::copy_from_slice(block), ..AppendBatch::default() }
    }

    proptest! {
        #[test]
        fn a_message_arrives_as_it_was_and_never_grows(
            part in vec(any::<u8>(), 0..600),
            times in 1..20_usize,
        ) {
            let plain = batch(part.repeat(times));
            let sent = compress(plain.clone());
            prop_assert!(sent.encoded_len() <= plain.encoded_len());
            let received = AppendBatch::decode(sent.encode_to_vec().as_slice()).unwrap();
            prop_assert_eq!(decompress(received), Ok(plain));
        }
    }

    #[test]
    fn small_and_incompressible_messages_are_sent_as_they_are() {
        let noise = (0..500_u64).flat_map(|seed| xxh3_64(&seed.to_le_bytes()).to_le_bytes());
        for plain in [batch(vec![0; 200]), batch(noise.collect())] {
            assert_eq!(compress(plain.clone()), plain);
        }
        assert!(compress(batch(vec![0; 300])).requests.is_empty());
    }

    #[test]
    fn the_wire_format_is_stable() {
        // Field 3 has a block of three bytes in one literal: field 2, with the session 7.
        let message = AppendBatch::decode(&b"\x1a\x05\x03\x08\x12\x01\x07"[..]).unwrap();
        let expected = AppendBatch { ended: vec![7], ..AppendBatch::default() };
        assert_eq!(decompress(message), Ok(expected));
    }

    #[test]
    fn the_limit_of_a_message_applies_after_decompression() {
        let declare = |bytes: usize| {
            let mut block = Vec::new();
            prost::encode_length_delimiter(bytes, &mut block).unwrap();
            decompress(wrap(&block))
        };
        let above = MESSAGE_BYTES_MAX + 1;
        assert_eq!(declare(above), Err(Malformed::Oversized(above)));
        assert!(matches!(declare(MESSAGE_BYTES_MAX), Err(Malformed::Compressed(_))));
    }

    #[test]
    fn a_damaged_message_is_rejected() {
        let sent = compress(batch(vec![0; 1_000]));
        let block = |plain: &[u8]| snap::raw::Encoder::new().compress_vec(plain).unwrap();
        for message in [
            wrap(&sent.compressed[..sent.compressed.len() - 1]),
            wrap(&block(b"\xff")),
            wrap(&block(&sent.encode_to_vec())),
            AppendBatch { ended: vec![1], ..sent.clone() },
        ] {
            assert!(matches!(decompress(message), Err(Malformed::Compressed(_))));
        }
    }
}
