//! Finds the end of a chunked body (RFC 9112, section 7.1), where the connection's next request begins.
//!
//! hyper decodes the same bytes. Invariant: both find the same end of every body that hyper accepts. A body that
//! hyper refuses may seem to go on here: its connection is closed anyway.

/// How far a chunked body has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ChunkedBody {
    next: Next,
    /// What is left of the chunk.
    left: u64,
}

/// What the next byte belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Next {
    #[default]
    Size,
    Extension,
    SizeLf,
    Data,
    DataCr,
    DataLf,
    /// A trailer, or the empty line that ends the body.
    Line,
    Trailer,
    TrailerLf,
    LastLf,
    Nothing,
    /// It is no chunked body.
    Malformed,
}

impl ChunkedBody {
    /// Takes what belongs to the body from the beginning of `bytes`, and tells how many bytes that is.
    pub(super) fn take(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        while at < bytes.len() && !self.is_complete() {
            if self.next == Next::Malformed {
                return bytes.len();
            }
            if self.next == Next::Data {
                let rest = bytes.len() - at;
                let taken = usize::try_from(self.left).map_or(rest, |left| left.min(rest));
                at += taken;
                self.left -= taken as u64;
                if self.left == 0 {
                    self.next = Next::DataCr;
                }
            } else {
                self.next = self.step(bytes[at]);
                at += 1;
            }
        }
        at
    }

    /// Whether the body has ended.
    pub(super) const fn is_complete(&self) -> bool {
        matches!(self.next, Next::Nothing)
    }

    fn step(&mut self, byte: u8) -> Next {
        match (self.next, byte) {
            (Next::Size | Next::Extension, b'\r') => Next::SizeLf,
            (Next::Size, _) => match char::from(byte).to_digit(16) {
                Some(digit) => {
                    let left = self.left.checked_mul(16);
                    self.left = left.unwrap_or(0) + u64::from(digit);
                    if left.is_some() { Next::Size } else { Next::Malformed }
                }
                None => Next::Extension,
            },
            (Next::Extension, _) => Next::Extension,
            (Next::SizeLf, b'\n') if self.left > 0 => Next::Data,
            (Next::SizeLf | Next::TrailerLf, b'\n') => Next::Line,
            (Next::DataCr, b'\r') => Next::DataLf,
            (Next::DataLf, b'\n') => Next::Size,
            (Next::Line, b'\r') => Next::LastLf,
            (Next::Trailer, b'\r') => Next::TrailerLf,
            (Next::Line | Next::Trailer, _) => Next::Trailer,
            (Next::LastLf, b'\n') => Next::Nothing,
            _ => Next::Malformed,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// How many of `bytes` belong to the body, when they arrive in pieces of `size` bytes.
    fn taken(bytes: &[u8], size: usize) -> (usize, bool) {
        let (mut body, mut taken) = (ChunkedBody::default(), 0);
        for piece in bytes.chunks(size) {
            taken += body.take(piece);
        }
        (taken, body.is_complete())
    }

    #[test]
    fn a_body_ends_behind_its_last_chunk_and_trailers() {
        for (body, is_complete) in [
            ("0\r\n\r\n", true),
            ("3\r\nabc\r\n0\r\n\r\n", true),
            ("A;name=value\r\n0123\r\n\r\n89\r\n00\r\n\r\n", true),
            ("1 \r\na\r\n0\r\nChecksum: 1\r\nOther: 2\r\n\r\n", true),
            // A lone newline belongs to the trailer.
            ("0\r\na: b\n\r\n\r\n", true),
            ("3\r\nabc\r\n0\r\n", false),
            ("3\r\nabcd\r\n0\r\n\r\n", false),
            ("10000000000000000\r\n", false),
            ("0\r\n\rx\r\n\r\n", false),
        ] {
            for size in 1..body.len() {
                assert_eq!(taken(body.as_bytes(), size), (body.len(), is_complete), "{body:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn what_follows_a_body_is_never_taken_for_it(
            chunks in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..40), 0..4),
            next in prop::collection::vec(any::<u8>(), 0..20),
            size in 1..64_usize,
        ) {
            let mut bytes = Vec::new();
            for chunk in &chunks {
                bytes.extend(format!("{:x}\r\n", chunk.len()).into_bytes());
                bytes.extend_from_slice(chunk);
                bytes.extend_from_slice(b"\r\n");
            }
            bytes.extend_from_slice(b"0\r\n\r\n");
            let end = bytes.len();
            bytes.extend(next);
            prop_assert_eq!(taken(&bytes, size), (end, true));
        }
    }
}
