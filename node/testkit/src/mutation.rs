//! Random edits of valid input, for tests of parsers.

use proptest::prelude::{Strategy, any, prop};

/// Delimiters, and the boundaries of numbers in text and binary.
const TOKENS: &[&[u8]] = &[
    b"\n",
    b" ",
    b",",
    b"=",
    b"\"",
    b"\\",
    b"{",
    b"}",
    b"[",
    b"#",
    b"-",
    b"0",
    b"e308",
    b"NaN",
    b"null",
    b"2147483647",
    b"9223372036854775807",
    b"\0",
    b"\x01",
    b"\x7f",
    b"\x80",
    b"\xff",
    b"\0\0\0\0\0\0\0\0",
    b"\xff\xff\xff\xff\x0f",
    b"\xfe\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\x7f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
];

/// One of `seeds` with a few edits. Half of the edits keep the length, so that enclosing length prefixes stay valid.
pub fn mutated(seeds: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let edits =
        prop::collection::vec((0_u8..8, any::<(u16, u8)>(), prop::sample::select(TOKENS)), 0..5);
    (prop::sample::select(seeds), edits).prop_map(|(mut bytes, edits)| {
        for (kind, (at, random), token) in edits {
            let at = usize::from(at) % (bytes.len() + 1);
            let (rest, length) = (&bytes[at..], usize::from(random));
            let (removed, inserted) = match kind {
                0 => (1, vec![random]),
                1 | 2 => (1, vec![rest.first().unwrap_or(&0) ^ (1 << (random % 8))]),
                3 => (token.len(), token.to_vec()),
                4 | 5 => (length % 2, token.to_vec()),
                6 => (length % 32, Vec::new()),
                _ => (0, rest[..length.min(rest.len())].to_vec()),
            };
            let end = bytes.len().min(at + removed);
            bytes.splice(at..end, inserted);
        }
        bytes
    })
}
