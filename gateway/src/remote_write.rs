//! Remote write: snappy, and a decoder for each of its two messages, which fills batches.
//!
//! Everything is read in place from one decompressed buffer, and every size is checked before
//! memory is taken for it.

pub(crate) mod first_series;
pub(crate) mod front;
pub(crate) mod histogram;
mod long_series;
pub(crate) mod recent_metadata;
mod sample;
pub(crate) mod v1;
pub(crate) mod v2;

use exposition::protobuf::ProtobufError;
use model::{Failure, FailureKind};

use crate::batch::BatchSource;
use recent_metadata::RecentMetadata;
use v1::DecoderV1;
use v2::{BuffersV2, DecoderV2};

/// The message of remote write 1.0.
pub(crate) const MESSAGE_V1: &str = "prometheus.WriteRequest";
/// The message of remote write 2.0.
pub(crate) const MESSAGE_V2: &str = "io.prometheus.write.v2.Request";

/// Which of its messages a request has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V2,
}

/// What a request may have at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestLimits {
    /// Samples, histograms and exemplars.
    pub(crate) samples_max: usize,
    /// Buckets of a histogram.
    pub(crate) buckets_max: usize,
}

/// Sets so many bytes aside for the request, or says why it cannot.
pub(crate) type Reserve<'r> = &'r mut (dyn FnMut(usize) -> Result<(), Failure> + Send);

/// Why a body is not a write request. Nothing of such a request is stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    /// The snappy header declares more than may be decompressed.
    #[error("decoded size exceeds the {limit} bytes limit")]
    DecodedTooLarge { limit: usize },
    /// Not a snappy block.
    #[error("cannot decompress the body: {0}")]
    Snappy(#[from] snap::Error),
    /// Not a `prometheus.WriteRequest`.
    #[error("cannot decode {MESSAGE_V1}: {0}")]
    Protobuf(#[from] ProtobufError),
    /// Not an `io.prometheus.write.v2.Request`.
    #[error("cannot decode {MESSAGE_V2}: {0}")]
    ProtobufV2(ProtobufError),
    /// Remote write 2.0 lets the first symbol stand for whatever is not given, so it has to be empty.
    #[error(
        "cannot decode {MESSAGE_V2}: the symbols table must start with an empty string, but {found}"
    )]
    Symbols { found: &'static str },
    /// More symbols than memory is taken for.
    #[error("request has more than {limit} symbols; send smaller requests")]
    TooManySymbols { limit: usize },
    /// Its series repeat more symbols than memory is taken for.
    #[error("request expands to more than {limit} bytes; send smaller requests, or shorter labels")]
    Expanded { limit: usize },
    /// More samples, histograms and exemplars than one request may have.
    #[error(
        "request has more than {limit} samples, the limit of --gateway.request-samples-max; \
         send smaller requests"
    )]
    TooManySamples { limit: usize },
}

impl From<DecodeError> for Failure {
    fn from(error: DecodeError) -> Self {
        let id = match error {
            DecodeError::DecodedTooLarge { .. } => "err-varve-decoded-too-large",
            DecodeError::Snappy(_) => "err-varve-not-snappy",
            DecodeError::Protobuf(_) | DecodeError::ProtobufV2(_) | DecodeError::Symbols { .. } => {
                "err-varve-not-a-write-request"
            }
            DecodeError::TooManySamples { .. }
            | DecodeError::TooManySymbols { .. }
            | DecodeError::Expanded { .. } => "err-varve-too-many-samples",
        };
        Self::new(FailureKind::Invalid, id, error.to_string())
    }
}

/// A decoder of a decompressed `body`. `reserve` sets memory aside for what it has to keep.
///
/// # Errors
/// When the body does not begin like a request, or there is no memory for it.
pub(crate) fn decoder<'a>(
    version: Version,
    body: &'a [u8],
    limits: RequestLimits,
    buffers: &'a mut BuffersV2,
    recent: &'a RecentMetadata,
    reserve: Reserve<'_>,
) -> Result<Box<dyn BatchSource + 'a>, Failure> {
    Ok(match version {
        Version::V1 => Box::new(DecoderV1::new(body, limits)),
        Version::V2 => Box::new(DecoderV2::new(body, limits, buffers, recent, reserve)?),
    })
}

/// The size that a snappy block says it has when decompressed, if that is allowed.
///
/// Must come before any buffer is sized: the header is the sender's word.
pub(crate) fn decoded_len(compressed: &[u8], limit: usize) -> Result<usize, DecodeError> {
    // The decoder reports an empty input, `decompress_len` calls it zero bytes long.
    if compressed.is_empty() {
        return Err(snap::Error::Empty.into());
    }
    match snap::raw::decompress_len(compressed) {
        Ok(bytes) if bytes <= limit => Ok(bytes),
        Ok(_) | Err(snap::Error::TooBig { .. }) => Err(DecodeError::DecodedTooLarge { limit }),
        Err(error) => Err(error.into()),
    }
}

/// Decompresses into `buffer`, which is only ever made longer, so that a recycled one is not
/// cleared again. `len` is from [`decoded_len`].
pub(crate) fn decompress<'b>(
    compressed: &[u8],
    len: usize,
    buffer: &'b mut Vec<u8>,
) -> Result<&'b [u8], DecodeError> {
    if buffer.len() < len {
        buffer.resize(len, 0);
    }
    let written = snap::raw::Decoder::new().decompress(compressed, buffer)?;
    Ok(&buffer[..written])
}

#[cfg(test)]
mod tests;
