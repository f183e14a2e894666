//! JSON strings, with the fewest escapes.

/// For each byte, the character of its escape; 0 for bytes that need none.
const ESCAPES: [u8; 256] = {
    let mut escapes = [0; 256];
    let mut control = 0;
    while control < 0x20 {
        escapes[control] = b'u';
        control += 1;
    }
    escapes[b'"' as usize] = b'"';
    escapes[b'\\' as usize] = b'\\';
    escapes[b'\n' as usize] = b'n';
    escapes[b'\r' as usize] = b'r';
    escapes[b'\t' as usize] = b't';
    escapes
};

/// Writes `text` in quotes.
pub(crate) fn put_string(out: &mut Vec<u8>, text: &str) {
    put_utf8(out, text.as_bytes());
}

/// As [`put_string`], for bytes that are known to be UTF-8.
#[inline]
pub(super) fn put_utf8(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    if bytes.iter().fold(0, |any, byte| any | ESCAPES[usize::from(*byte)]) == 0 {
        out.extend_from_slice(bytes);
    } else {
        put_escaped(out, bytes);
    }
    out.push(b'"');
}

/// How many of `bytes` need an escape. The compiler vectorizes comparisons and a sum of bytes, but no table lookups.
pub(super) fn count_escaped(bytes: &[u8]) -> usize {
    let add = |count: u8, &byte: &u8| {
        count.wrapping_add(u8::from(byte < 0x20) | u8::from(byte == b'"') | u8::from(byte == b'\\'))
    };
    bytes.chunks(128).map(|chunk| usize::from(chunk.iter().fold(0, add))).sum()
}

fn put_escaped(out: &mut Vec<u8>, bytes: &[u8]) {
    let mut written = 0;
    for (at, byte) in bytes.iter().enumerate() {
        let escape = ESCAPES[usize::from(*byte)];
        if escape == 0 {
            continue;
        }
        out.extend_from_slice(&bytes[written..at]);
        written = at + 1;
        out.extend_from_slice(&[b'\\', escape]);
        if escape == b'u' {
            const HEX: &[u8; 16] = b"0123456789abcdef";
            let (high, low) = (usize::from(byte >> 4), usize::from(byte & 15));
            out.extend_from_slice(&[b'0', b'0', HEX[high], HEX[low]]);
        }
    }
    out.extend_from_slice(&bytes[written..]);
}

/// Writes a list of strings.
pub(crate) fn put_strings<'a>(out: &mut Vec<u8>, texts: impl IntoIterator<Item = &'a str>) {
    super::put_array(out, texts, put_string);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    fn string(text: &str) -> String {
        let mut out = vec![];
        put_string(&mut out, text);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn only_what_must_be_escaped_is() {
        assert_eq!(
            string("a\"b\\c\n\r\t\u{1}\u{7f}<é>"),
            "\"a\\\"b\\\\c\\n\\r\\t\\u0001\u{7f}<é>\""
        );
        let mut out = vec![];
        put_strings(&mut out, ["a", "b"]);
        assert_eq!(out, br#"["a","b"]"#);
    }

    #[test]
    fn the_bytes_that_are_counted_are_those_with_escapes() {
        for byte in 0..=u8::MAX {
            let expected = if ESCAPES[usize::from(byte)] == 0 { 0 } else { 300 };
            assert_eq!(count_escaped(&[byte; 300]), expected, "{byte}");
        }
    }

    proptest! {
        #[test]
        fn labels_come_back(
            pairs in proptest::collection::btree_map("[a-z\"]{1,3}", "[ -~\né]{1,20}", 0..4),
        ) {
            let texts = pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let mut out = b"[".to_vec();
            crate::encode::put_labels(&mut out, &model::Labels::from_pairs(texts));
            let expected = format!("[{}", serde_json::to_string(&pairs).unwrap());
            prop_assert_eq!(String::from_utf8(out).unwrap(), expected);
        }

        #[test]
        fn strings_come_back(text: String) {
            prop_assert_eq!(serde_json::from_str::<String>(&string(&text)).unwrap(), text);
        }
    }
}
