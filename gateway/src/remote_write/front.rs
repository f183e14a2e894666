//! The beginning of a compressed request, without the rest.
//!
//! What a replica of an HA pair sends is dropped as long as another one is elected, and the first series tells which one it
//! is. To decompress all of it would be most of what such a request costs. So the block is cut behind the first bytes that are
//! wanted, and what is left of it is a block of its own: no part refers to a later one.
//!
//! Source of the format: <https://github.com/google/snappy/blob/main/format_description.txt>.

use model::varint::put_uvarint;

/// Longest varint of a length.
const LENGTH_BYTES_MAX: usize = 5;

/// The first bytes of a decompressed block: at least `wanted`, or all that there are. `None` if it is no such block.
pub(crate) fn decompress_front(compressed: &[u8], wanted: usize) -> Option<Vec<u8>> {
    let length_bytes = compressed.iter().take(LENGTH_BYTES_MAX).position(|byte| *byte < 0x80)? + 1;
    let elements = compressed.get(length_bytes..)?;
    let (mut taken, mut produced) = (0, 0_usize);
    while produced < wanted && taken < elements.len() {
        let (bytes, output) = element(&elements[taken..])?;
        taken += bytes;
        produced += output;
    }
    let mut block = Vec::new();
    put_uvarint(&mut block, u32::try_from(produced).ok()?.into());
    block.extend_from_slice(elements.get(..taken)?);
    snap::raw::Decoder::new().decompress_vec(&block).ok()
}

/// How many bytes the next element of a block has, and how many it stands for.
fn element(bytes: &[u8]) -> Option<(usize, usize)> {
    let (tag, rest) = bytes.split_first()?;
    let upper = usize::from(tag >> 2);
    match tag & 3 {
        0 if upper < 60 => Some((upper + 2, upper + 1)),
        0 => {
            let (length_bytes, mut word) = (upper - 59, [0; 4]);
            word.get_mut(..length_bytes)?.copy_from_slice(rest.get(..length_bytes)?);
            let literal = u32::from_le_bytes(word) as usize + 1;
            // No more than there is can be wanted of memory.
            (literal <= rest.len()).then_some((1 + length_bytes + literal, literal))
        }
        1 => Some((2, 4 + (upper & 7))),
        2 => Some((3, upper + 1)),
        _ => Some((5, upper + 1)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, any, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;

    /// Bytes that repeat themselves now and then, near and far.
    fn repetitive() -> impl Strategy<Value = Vec<u8>> {
        let pieces = prop::collection::vec(prop::collection::vec(any::<u8>(), 1..100), 1..8);
        (pieces, prop::collection::vec(any::<prop::sample::Index>(), 1..2_000)).prop_map(
            |(pieces, order)| {
                order.iter().flat_map(|at| pieces[at.index(pieces.len())].clone()).collect()
            },
        )
    }

    proptest! {
        #[test]
        fn a_front_is_how_the_whole_begins(body in repetitive(), wanted in 0..200_000_usize) {
            let compressed = snap::raw::Encoder::new().compress_vec(&body).unwrap();
            let front = decompress_front(&compressed, wanted).unwrap();
            prop_assert_eq!(&front, &body[..front.len()]);
            prop_assert!(front.len() >= wanted.min(body.len()));
            // A literal may have a whole piece of what snappy compresses at once.
            prop_assert!(front.len() <= wanted + (1 << 16));
        }

        #[test]
        fn arbitrary_bytes_yield_a_bounded_front(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let front = decompress_front(&bytes, 100).unwrap_or_default();
            // The last element is a literal, or a copy of at most 64 bytes.
            prop_assert!(front.len() < 100 + bytes.len().max(64));
        }
    }

    #[test]
    fn a_block_that_promises_more_than_it_has_takes_no_memory() {
        // A literal of 4 GiB.
        assert_eq!(decompress_front(&[5, 0xfc, 0xff, 0xff, 0xff, 0xff, 1], 100), None);
        assert_eq!(decompress_front(&[0xff; 9], 100), None);
        assert_eq!(decompress_front(&[], 100), None);
    }
}
