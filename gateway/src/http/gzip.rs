//! Decompresses a request body in steps. gzip has no trustworthy size, so each step reserves its memory first, and other
//! requests run between two steps.

use flate2::{Decompress, FlushDecompress, Status};
use model::{Failure, FailureKind};

use super::body::{Lease, decoded_too_large};

/// The largest window of the format.
const WINDOW_BITS: u8 = 15;

/// A step has room for this multiple of the compressed size, which is enough for most requests.
const USUAL_RATIO: usize = 16;
const STEP_BYTES_MIN: usize = 16 << 10;
const STEP_BYTES_MAX: usize = 512 << 10;

/// Concatenated gzip streams in one body. Each needs a new decoder, even if it is empty.
const MEMBERS_MAX: usize = 10_000;

/// Replaces the contents of `out` with at most `bytes_max` bytes.
pub(super) async fn decompress(
    mut rest: &[u8],
    bytes_max: usize,
    lease: &mut Lease<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Failure> {
    let step_bytes = rest.len().saturating_mul(USUAL_RATIO).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
    let mut decoder = Decompress::new_gzip(WINDOW_BITS);
    let (mut filled, mut reserved, mut members) = (0, 0, 1);
    loop {
        if filled == reserved {
            // One byte more shows that the limit is exceeded.
            reserved = (filled + step_bytes).min(bytes_max + 1);
            lease.extend(reserved - filled)?;
            out.resize(reserved.max(out.len()), 0);
        }
        let before = (decoder.total_in(), decoder.total_out());
        let input = &rest[..rest.len().min(STEP_BYTES_MAX)];
        let status = decoder.decompress(input, &mut out[filled..reserved], FlushDecompress::None);
        let status = status.map_err(|error| invalid(error.message().unwrap_or("corrupt data")))?;
        let [read, written] = [decoder.total_in() - before.0, decoder.total_out() - before.1]
            .map(|bytes| usize::try_from(bytes).expect("it is part of a slice"));
        rest = &rest[read..];
        filled += written;
        match status {
            _ if filled > bytes_max => return Err(decoded_too_large(bytes_max)),
            Status::StreamEnd if rest.is_empty() => break,
            Status::StreamEnd if members == MEMBERS_MAX => {
                return Err(invalid(&format!("more than {MEMBERS_MAX} concatenated streams")));
            }
            Status::StreamEnd => {
                decoder = Decompress::new_gzip(WINDOW_BITS);
                members += 1;
            }
            _ if read + written == 0 => return Err(invalid("unexpected end of data")),
            Status::Ok | Status::BufError => {}
        }
        tokio::task::yield_now().await;
    }
    out.truncate(filled);
    Ok(())
}

fn invalid(cause: &str) -> Failure {
    let text = format!("cannot decompress the body as gzip: {cause}");
    Failure::new(FailureKind::Invalid, "err-varve-not-gzip", text)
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

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    /// Decompresses while other requests leave `free` bytes of the budget.
    async fn decompressed(body: &[u8], free: usize) -> Result<Vec<u8>, &'static str> {
        let (all, mut out) = (Semaphore::new(free), b"an earlier request".to_vec());
        let result = decompress(body, BYTES_MAX, &mut Lease::new(&all, BUDGET), &mut out).await;
        assert!(out.len() <= free.min(BYTES_MAX + 1), "{} bytes were used", out.len());
        result.map(|()| out).map_err(|failure| failure.id)
    }

    #[tokio::test]
    async fn a_body_is_decompressed_up_to_the_limit() {
        for len in [0, 1, STEP_BYTES_MIN, STEP_BYTES_MIN + 1, BYTES_MAX] {
            let text: Vec<u8> = (0..=250).cycle().take(len).collect();
            let members = [gzip(&text[..len / 2]), gzip(&text[len / 2..])].concat();
            assert_eq!(decompressed(&members, BUDGET).await.as_ref(), Ok(&text));
            assert_eq!(decompressed(&gzip(&text), BUDGET).await, Ok(text));
        }
    }

    #[tokio::test]
    async fn a_bomb_stops_at_the_limit_or_the_shared_budget() {
        for len in [BYTES_MAX + 1, 16 << 20] {
            let bomb = gzip(&vec![0; len]);
            assert_eq!(decompressed(&bomb, BUDGET).await, Err("err-varve-body-too-large"));
            let result = decompressed(&bomb, BYTES_MAX / 2).await;
            assert_eq!(result, Err("err-varve-too-many-bytes-in-flight"));
        }
    }

    #[tokio::test]
    async fn a_damaged_body_is_rejected() {
        let whole = gzip(b"some text");
        let mut wrong_checksum = whole.clone();
        wrong_checksum[whole.len() - 8] ^= 1;
        let trailing = [&whole[..], b"more text"].concat();
        let endless = gzip(b"").repeat(MEMBERS_MAX + 1);
        let truncated = (0..whole.len()).map(|len| whole[..len].to_vec());
        for body in truncated.chain([wrong_checksum, trailing, endless]) {
            assert_eq!(decompressed(&body, BUDGET).await, Err("err-varve-not-gzip"));
        }
    }
}
