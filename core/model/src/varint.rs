//! Writes and reads numbers as LEB128 varints, as Go's `encoding/binary` does: small numbers take few bytes.

/// Appends a varint.
#[inline]
pub fn put_uvarint(out: &mut Vec<u8>, mut rest: u64) {
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

/// Appends a signed number, as the varint of its [`zigzag`].
#[inline]
pub fn put_varint(out: &mut Vec<u8>, value: i64) {
    put_uvarint(out, zigzag(value));
}

/// Takes a varint from the front of `bytes`; `None` if it is truncated or longer than ten bytes. Bits beyond the 64th
/// are dropped, as protobuf libraries do.
#[inline]
pub fn take_uvarint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    // The compiler peels off the first byte and keeps the rest as a loop. Unrolled, this is too large to be inlined.
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// The varint at the low end of `word` and its length, if it ends within the word.
///
/// Today's timestamps take six bytes. Seven bits of every byte are pushed together in three steps
/// (1 × 8 → 2 × 7 → 4 × 14 → 8 × 28 bits), which costs no branch a byte.
#[inline]
pub const fn varint_of_word(word: u64) -> Option<(u64, usize)> {
    const CONTINUES: u64 = 0x8080_8080_8080_8080;
    let ends = !word & CONTINUES;
    if ends == 0 {
        return None;
    }
    let bits = ends.trailing_zeros() + 1;
    let x = word & (u64::MAX >> (64 - bits)) & !CONTINUES;
    let x = (x & 0x007f_007f_007f_007f) | (x & 0x7f00_7f00_7f00_7f00) >> 1;
    let x = (x & 0x0000_3fff_0000_3fff) | (x & 0x3fff_0000_3fff_0000) >> 2;
    let x = (x & 0x0fff_ffff) | (x & 0x0fff_ffff_0000_0000) >> 4;
    Some((x, (bits / 8) as usize))
}

/// Makes small numbers of small numbers, whatever their sign: 0, −1, 1, −2 become 0, 1, 2, 3.
#[inline]
#[must_use]
pub const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// The number whose [`zigzag`] is `value`.
#[inline]
#[must_use]
pub const fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_go_writes_them() {
        let unsigned: [(u64, &[u8]); 5] = [
            (0, &[0]),
            (0x7f, &[0x7f]),
            (0x80, &[0x80, 1]),
            (300, &[0xac, 2]),
            (u64::MAX, &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]),
        ];
        for (value, expected) in unsigned {
            let mut bytes = vec![];
            put_uvarint(&mut bytes, value);
            assert_eq!(bytes, expected, "{value}");
            assert_eq!(take_uvarint(&mut &bytes[..]), Some(value));
            assert_eq!(take_uvarint(&mut &bytes[..bytes.len() - 1]), None);
        }
        let signed: [(i64, &[u8]); 5] =
            [(0, &[0]), (-1, &[1]), (1, &[2]), (-64, &[0x7f]), (64, &[0x80, 1])];
        for (value, expected) in signed {
            let mut bytes = vec![];
            put_varint(&mut bytes, value);
            assert_eq!(bytes, expected, "{value}");
        }
    }

    #[test]
    fn a_varint_has_at_most_ten_bytes_and_loses_bits_beyond_64() {
        let take = |ones, last| take_uvarint(&mut &[vec![0xff_u8; ones], vec![last]].concat()[..]);
        assert_eq!(take(9, 0x7f), Some(u64::MAX));
        assert_eq!(take(10, 0), None);
    }

    #[test]
    fn every_signed_number_comes_back() {
        for value in [0, 1, -1, 2, -2, i64::MAX, i64::MIN] {
            assert_eq!(unzigzag(zigzag(value)), value);
        }
    }
}
