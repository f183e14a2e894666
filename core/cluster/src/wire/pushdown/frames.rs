//! The frames of a response: a length, a checksum, and a compressed message.

use bytes::{Buf, Bytes, BytesMut};
use model::{Failure, FailureKind};
use prost::Message;
use proto::ingester as pb;

use super::{PushdownError, ResponseCharge, ensure};
use crate::wire::wrong;

/// The largest message, before and after compression. Rosters, tiles and lists are sent in much smaller pieces.
const FRAME_BYTES_MAX: u32 = 8 << 20;

/// Length and checksum.
const HEADER_BYTES: usize = 8;

pub(super) fn encode_frame(frame: &pb::PushdownFrame) -> Result<Vec<u8>, Failure> {
    let message = frame.encode_to_vec();
    let too_large = || {
        let text = format!("a message of {} bytes does not fit into a frame", message.len());
        Failure::new(FailureKind::Internal, "err-varve-internal", text)
    };
    let block = snap::raw::Encoder::new().compress_vec(&message).map_err(|_| too_large())?;
    let length = u32::try_from(block.len()).map_err(|_| too_large())?;
    Ok([&length.to_le_bytes()[..], &crc32c::crc32c(&block).to_le_bytes(), &block].concat())
}

/// Removes the first frame from `received`, if it is complete, and returns its decompressed message, which it charges.
pub(super) fn take_frame(
    received: &mut BytesMut,
    charge: &mut ResponseCharge,
) -> Result<Option<Bytes>, PushdownError> {
    let Some((mut header, rest)) = received.split_at_checked(HEADER_BYTES) else { return Ok(None) };
    let (length, checksum) = (header.get_u32_le(), header.get_u32_le());
    ensure(length <= FRAME_BYTES_MAX, "a frame is larger than 8 MiB")?;
    let Some(block) = rest.get(..length as usize) else { return Ok(None) };
    ensure(crc32c::crc32c(block) == checksum, "a frame has a wrong checksum")?;
    let corrupt = |error: snap::Error| wrong(error.to_string());
    let message_bytes = snap::raw::decompress_len(block).map_err(corrupt)?;
    ensure(message_bytes <= FRAME_BYTES_MAX as usize, "a frame is larger than 8 MiB")?;
    charge.reserve(message_bytes)?;
    let message = snap::raw::Decoder::new().decompress_vec(block).map_err(corrupt)?;
    received.advance(HEADER_BYTES + length as usize);
    Ok(Some(message.into()))
}
