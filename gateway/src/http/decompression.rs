//! Decompresses a request body in steps. Neither gzip nor zstd has a trustworthy size, so each step reserves its memory
//! first, and other requests run between two steps.

use flate2::{Decompress, FlushDecompress, Status};
use model::{Failure, FailureKind};
use zstd::stream::raw::Operation;

use super::body::{Lease, decoded_too_large};

/// The largest window of gzip.
const WINDOW_BITS: u8 = 15;

/// The state and buffers of a zstd decoder. It fills its window only as far as the output goes, so a request takes at
/// most twice what it has reserved.
const ZSTD_DECODER_BYTES: usize = 384 << 10;

/// A step has room for this multiple of the compressed size, which is enough for most requests.
const USUAL_RATIO: usize = 16;
const STEP_BYTES_MIN: usize = 16 << 10;
const STEP_BYTES_MAX: usize = 512 << 10;

/// Concatenated streams in one body. Each takes a step, even if it is empty.
const MEMBERS_MAX: usize = 10_000;

/// A compression format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Codec {
    Gzip,
    Zstd,
}

enum Decoder {
    Gzip(Decompress),
    Zstd(zstd::stream::raw::Decoder<'static>),
}

/// What one call of a decoder has done.
struct Step {
    read: usize,
    written: usize,
    /// Whether a stream has ended. Another one may follow.
    is_end: bool,
}

impl Codec {
    /// Replaces the contents of `out` with at most `bytes_max` bytes.
    pub(super) async fn decompress(
        self,
        mut rest: &[u8],
        bytes_max: usize,
        lease: &mut Lease<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let step_bytes =
            rest.len().saturating_mul(USUAL_RATIO).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        let mut decoder = self.decoder()?;
        let mut decoder_bytes = if self == Self::Zstd { ZSTD_DECODER_BYTES } else { 0 };
        let (mut filled, mut reserved, mut members) = (0, 0, 1);
        loop {
            if filled == reserved {
                // One byte more shows that the limit is exceeded.
                reserved = (filled + step_bytes).min(bytes_max + 1);
                lease.extend(reserved - filled)?;
                out.resize(reserved.max(out.len()), 0);
            }
            let input = &rest[..rest.len().min(STEP_BYTES_MAX)];
            let step = decoder.step(input, &mut out[filled..reserved]);
            let Step { read, written, is_end } = step.map_err(|cause| self.invalid(&cause))?;
            rest = &rest[read..];
            filled += written;
            match is_end {
                _ if filled > bytes_max => return Err(decoded_too_large(bytes_max)),
                true if rest.is_empty() => break,
                true if members == MEMBERS_MAX => {
                    return Err(
                        self.invalid(&format!("more than {MEMBERS_MAX} concatenated streams"))
                    );
                }
                true => {
                    decoder.begin_next_stream();
                    members += 1;
                }
                false if read + written == 0 => return Err(self.invalid("unexpected end of data")),
                false => {}
            }
            // Only decoders that wait for their next step can be many.
            lease.extend(std::mem::take(&mut decoder_bytes))?;
            tokio::task::yield_now().await;
        }
        out.truncate(filled);
        Ok(())
    }

    fn decoder(self) -> Result<Decoder, Failure> {
        match self {
            Self::Gzip => Ok(Decoder::Gzip(Decompress::new_gzip(WINDOW_BITS))),
            Self::Zstd => zstd::stream::raw::Decoder::new()
                .map(Decoder::Zstd)
                .map_err(|error| self.invalid(&error.to_string())),
        }
    }

    pub(super) fn invalid(self, cause: &str) -> Failure {
        let (name, id) = match self {
            Self::Gzip => ("gzip", "err-varve-not-gzip"),
            Self::Zstd => ("zstd", "err-varve-not-zstd"),
        };
        Failure::new(
            FailureKind::Invalid,
            id,
            format!("cannot decompress the body as {name}: {cause}"),
        )
    }
}

impl Decoder {
    fn step(&mut self, input: &[u8], output: &mut [u8]) -> Result<Step, String> {
        match self {
            Self::Gzip(decoder) => {
                let before = (decoder.total_in(), decoder.total_out());
                let status = decoder.decompress(input, output, FlushDecompress::None);
                let status =
                    status.map_err(|error| error.message().unwrap_or("corrupt data").to_owned())?;
                let [read, written] =
                    [decoder.total_in() - before.0, decoder.total_out() - before.1]
                        .map(|bytes| usize::try_from(bytes).expect("it is part of a slice"));
                Ok(Step { read, written, is_end: status == Status::StreamEnd })
            }
            Self::Zstd(decoder) => {
                let status =
                    decoder.run_on_buffers(input, output).map_err(|error| error.to_string())?;
                let (read, written) = (status.bytes_read, status.bytes_written);
                Ok(Step { read, written, is_end: status.remaining == 0 })
            }
        }
    }

    /// A zstd decoder does this by itself.
    fn begin_next_stream(&mut self) {
        if let Self::Gzip(decoder) = self {
            *decoder = Decompress::new_gzip(WINDOW_BITS);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use tokio::sync::Semaphore;

    use super::*;

    const BYTES_MAX: usize = 100_000;
    const BUDGET: usize = 1 << 20;
    const CODECS: [Codec; 2] = [Codec::Gzip, Codec::Zstd];

    /// As a stream with a checksum, and without its size.
    fn compressed(codec: Codec, text: &[u8]) -> Vec<u8> {
        match codec {
            Codec::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(text).unwrap();
                encoder.finish().unwrap()
            }
            Codec::Zstd => {
                let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
                encoder.include_checksum(true).unwrap();
                encoder.write_all(text).unwrap();
                encoder.finish().unwrap()
            }
        }
    }

    /// Decompresses while other requests leave `free` bytes of the budget.
    async fn decompressed(codec: Codec, body: &[u8], free: usize) -> Result<Vec<u8>, &'static str> {
        let (all, mut out) = (Semaphore::new(free), b"an earlier request".to_vec());
        let result =
            codec.decompress(body, BYTES_MAX, &mut Lease::new(&all, BUDGET), &mut out).await;
        assert!(out.len() <= free.min(BYTES_MAX + 1), "{} bytes were used", out.len());
        result.map(|()| out).map_err(|failure| failure.id)
    }

    #[tokio::test]
    async fn a_body_is_decompressed_up_to_the_limit() {
        for len in [0, 1, STEP_BYTES_MIN, STEP_BYTES_MIN + 1, BYTES_MAX] {
            let text: Vec<u8> = (0..=250).cycle().take(len).collect();
            let with_size = zstd::bulk::compress(&text, 1).unwrap();
            assert_eq!(decompressed(Codec::Zstd, &with_size, BUDGET).await.as_ref(), Ok(&text));
            for codec in CODECS {
                let members = [&text[..len / 2], &text[len / 2..]].map(|it| compressed(codec, it));
                let (joined, whole) = (members.concat(), compressed(codec, &text));
                assert_eq!(decompressed(codec, &joined, BUDGET).await.as_ref(), Ok(&text));
                assert_eq!(decompressed(codec, &whole, BUDGET).await.as_ref(), Ok(&text));
            }
        }
    }

    #[tokio::test]
    async fn a_bomb_stops_at_the_limit_or_the_shared_budget() {
        for codec in CODECS {
            for len in [BYTES_MAX + 1, 16 << 20] {
                let bomb = compressed(codec, &vec![0; len]);
                assert_eq!(
                    decompressed(codec, &bomb, BUDGET).await,
                    Err("err-varve-body-too-large")
                );
                let result = decompressed(codec, &bomb, BYTES_MAX / 2).await;
                assert_eq!(result, Err("err-varve-too-many-bytes-in-flight"));
            }
        }
    }

    #[tokio::test]
    async fn a_damaged_body_is_rejected() {
        for (codec, checksum_from_end, id) in
            [(Codec::Gzip, 8, "err-varve-not-gzip"), (Codec::Zstd, 4, "err-varve-not-zstd")]
        {
            let whole = compressed(codec, b"some text");
            let mut wrong_checksum = whole.clone();
            wrong_checksum[whole.len() - checksum_from_end] ^= 1;
            let trailing = [&whole[..], b"more text"].concat();
            let endless = compressed(codec, b"").repeat(MEMBERS_MAX + 1);
            let truncated = (0..whole.len()).map(|len| whole[..len].to_vec());
            for body in truncated.chain([wrong_checksum, trailing, endless]) {
                assert_eq!(decompressed(codec, &body, BUDGET).await, Err(id));
            }
        }
    }
}
