//! The encodings of files that users write: UTF-8, and UTF-16 with a byte order mark, which tools on Windows produce. The
//! mark is never part of the text.

use std::io;

/// Decodes the content of a file or request.
///
/// # Errors
/// If it has another encoding, such as Latin-1. The message names the line.
pub fn decode_text(bytes: &[u8]) -> io::Result<String> {
    let invalid = |reason: String| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{reason}; save the file as UTF-8"))
    };
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = bytes.as_chunks();
        let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
        // `echo >>` leaves a single byte at the end.
        let text = text.ok().filter(|_| odd.trim_ascii().is_empty());
        text.ok_or_else(|| invalid("the text is not valid UTF-16".to_owned()))
    };
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            Err(invalid("UTF-32 is not supported".to_owned()))
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => match str::from_utf8(bytes) {
            Ok(text) => Ok(text.trim_start_matches('\u{feff}').to_owned()),
            Err(error) => {
                let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
                Err(invalid(format!("line {line} is not valid UTF-8, and may be Latin-1")))
            }
        },
    }
}

/// As [`decode_text`], but replaces invalid bytes. For content that Go does not validate.
#[must_use]
pub fn decode_text_lossy(bytes: &[u8]) -> String {
    decode_text(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let marked = "\u{feff}Köln 🔥\r\n";
        for bytes in [
            marked.as_bytes().to_vec(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(decode_text(&bytes).unwrap(), "Köln 🔥\r\n");
        }
    }

    #[test]
    fn other_encodings_are_rejected_with_a_remedy() {
        for (bytes, reason) in [
            (&b"a: b\ncity: K\xf6ln"[..], "line 2 is not valid UTF-8, and may be Latin-1"),
            (b"\xff\xfea\0b", "the text is not valid UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32 is not supported"),
        ] {
            let expected = format!("{reason}; save the file as UTF-8");
            assert_eq!(decode_text(bytes).unwrap_err().to_string(), expected);
        }
        assert_eq!(decode_text_lossy(b"K\xf6ln"), "K\u{fffd}ln");
    }
}
