//! JSON as it is replicated and as rulers send it to each other. What is long is compressed, which makes rules and alerts a
//! tenth as long; what is short can be read as it is.

use std::borrow::Cow;
use std::io::{self, Read, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use model::{Failure, FailureKind};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// JSON up to this length is not compressed.
const PLAIN_BYTES_MAX: usize = 4 << 10;

/// The longest JSON that is read: what a hundred thousand alerts come to.
const JSON_BYTES_MAX: u64 = 256 << 20;

/// What every gzip file begins with, and no JSON.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Writes `message`.
pub(crate) fn pack(message: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(message).expect("texts and numbers are always JSON");
    if json.len() <= PLAIN_BYTES_MAX {
        return Bytes::from(json);
    }
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(&json).expect("memory takes everything");
    Bytes::from(packed.finish().expect("memory takes everything"))
}

/// Reads what [`pack`] has written.
///
/// # Errors
/// When something else has.
pub(crate) fn unpack<T: DeserializeOwned>(packed: &[u8]) -> Result<T, Failure> {
    let read = json(packed).and_then(|json| Ok(serde_json::from_slice(&json)?));
    read.map_err(|error| {
        let text = format!("cannot decode data written by a ruler of another version: {error}");
        Failure::new(FailureKind::Unsupported, "err-varve-newer-call", text)
    })
}

/// The JSON that was packed. Equal JSON may be compressed in several ways.
///
/// # Errors
/// When the compressed bytes are damaged.
pub(crate) fn json(packed: &[u8]) -> Result<Cow<'_, [u8]>, io::Error> {
    if !packed.starts_with(&GZIP) {
        return Ok(Cow::Borrowed(packed));
    }
    let mut json = Vec::new();
    GzDecoder::new(packed).take(JSON_BYTES_MAX).read_to_end(&mut json)?;
    Ok(Cow::Owned(json))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_packed_comes_back_whatever_its_length() {
        for length in [0, 1, PLAIN_BYTES_MAX - 2, PLAIN_BYTES_MAX - 1, 1 << 20] {
            let text = "é".repeat(length / 2) + &"a".repeat(length % 2);
            let packed = pack(&text);
            assert!(packed.len() <= 2 * PLAIN_BYTES_MAX, "{length} B became {}", packed.len());
            assert_eq!(unpack::<String>(&packed).unwrap(), text);
        }
    }

    #[test]
    fn what_nobody_has_packed_is_refused() {
        for bytes in [&b""[..], b"{", b"\x1f\x8b", b"\x1f\x8b\x08\x00rest", b"\"\xff\""] {
            let failure = unpack::<String>(bytes).unwrap_err();
            assert_eq!(failure.id, "err-varve-newer-call", "{bytes:?}");
        }
    }
}
