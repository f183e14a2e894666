//! Unpacks the body of an answer, as long as it stays within its limit.

use flate2::{Decompress, DecompressError, FlushDecompress, Status};

use super::Page;

/// The largest window that gzip knows.
const WINDOW_BITS: u8 = 15;

/// Room behind a page. The last bytes of a buffer are filled one by one.
const SLACK: usize = 512;

/// Why a body is not unpacked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum UnpackError {
    /// It is longer than there is room for.
    TooLong,
    /// It is damaged; in the words of Prometheus.
    Damaged(&'static str),
}

/// Unpacks a page into `out`, unless it has more than `room` bytes.
pub(super) fn unpack(page: &Page, room: usize, out: &mut Vec<u8>) -> Result<(), UnpackError> {
    out.clear();
    if !page.is_gzip {
        if page.body.len() > room {
            return Err(UnpackError::TooLong);
        }
        out.extend_from_slice(&page.body);
        return Ok(());
    }
    let Some(size) = page.body.last_chunk() else {
        return Err(UnpackError::Damaged(if page.body.is_empty() {
            "EOF"
        } else {
            "unexpected EOF"
        }));
    };
    // A body ends with the size of its last member, which mostly is the only one. If there is room for all of it, it is
    // unpacked in one go, and nothing of it is kept for what follows.
    let size = usize::try_from(u32::from_le_bytes(*size)).unwrap_or(usize::MAX);
    out.reserve_exact(size.min(room) + SLACK);
    let (mut inflate, mut rest) = (Decompress::new_gzip(WINDOW_BITS), &*page.body);
    loop {
        let before = inflate.total_in();
        let status = inflate.decompress_vec(rest, out, FlushDecompress::Finish);
        let status = status.map_err(|error| UnpackError::Damaged(describe(&error)))?;
        let read = usize::try_from(inflate.total_in() - before).unwrap_or(usize::MAX);
        rest = rest.get(read..).unwrap_or_default();
        if out.len() > room {
            return Err(UnpackError::TooLong);
        }
        match status {
            Status::StreamEnd if rest.is_empty() => return Ok(()),
            Status::StreamEnd => inflate = Decompress::new_gzip(WINDOW_BITS),
            _ if out.len() < out.capacity() => return Err(UnpackError::Damaged("unexpected EOF")),
            _ => out.reserve_exact(out.len().min(room - out.len()) + SLACK),
        }
    }
}

/// Go's message for a decompression error. `flate2` distinguishes the causes only by their text.
fn describe(error: &DecompressError) -> &'static str {
    let text = error.message().unwrap_or_default();
    if text.contains("header") || text.contains("method") {
        "gzip: invalid header"
    } else if text.contains("data check") || text.contains("length check") {
        "gzip: invalid checksum"
    } else {
        "flate: corrupt input"
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bytes::Bytes;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;
    use crate::exposition::Format;

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    fn unpacked(body: Vec<u8>, room: usize) -> Result<Vec<u8>, UnpackError> {
        let page = Page { body: Bytes::from(body), is_gzip: true, format: Format::Text };
        let mut out = b"of another page".to_vec();
        unpack(&page, room, &mut out).map(|()| out)
    }

    #[test]
    fn a_body_is_whole_or_named_by_its_fault() {
        let (one, two) = (gzip(b"a 1\n"), gzip(b"b 2\n"));
        let both = [one.clone(), two].concat();
        let mut wrong_sum = one.clone();
        let sum = wrong_sum.len() - 8;
        wrong_sum[sum] ^= 1;
        let damaged = |text| Err(UnpackError::Damaged(text));
        let cases = [
            ("one member", one.clone(), Ok(b"a 1\n".to_vec())),
            ("two members", both.clone(), Ok(b"a 1\nb 2\n".to_vec())),
            ("nothing", Vec::new(), damaged("EOF")),
            ("cut in its header", one[..5].to_vec(), damaged("unexpected EOF")),
            ("cut in its data", one[..14].to_vec(), damaged("unexpected EOF")),
            (
                "cut in its second member",
                both[..both.len() - 4].to_vec(),
                damaged("unexpected EOF"),
            ),
            ("no gzip", b"a 1\nand more text\n".to_vec(), damaged("gzip: invalid header")),
            ("another sum", wrong_sum, damaged("gzip: invalid checksum")),
        ];
        for (what, body, expected) in cases {
            assert_eq!(unpacked(body, 8), expected, "{what}");
        }
    }

    #[test]
    fn a_gzip_bomb_takes_no_more_memory_than_the_limit() {
        let bomb = gzip(&vec![b'a'; 16 << 20]);
        let page = Page { body: Bytes::from(bomb), is_gzip: true, format: Format::Text };
        let mut out = Vec::new();
        assert_eq!(unpack(&page, 100_000, &mut out), Err(UnpackError::TooLong));
        assert!(out.capacity() <= 300_000, "{} bytes", out.capacity());
    }
}
