//! Writes the labels of many series whose label pairs are numbered.
//!
//! Consecutive series of a selection share most of their pairs. Runs of those are copied from the previous series,
//! without looking up their texts.

use std::sync::Arc;

use super::{Labels, put_text};

/// Writes one series after the other. A number must stand for the same pair in all of them.
#[derive(Debug, Default)]
pub struct LabelsWriter {
    /// The pairs of `previous`.
    pairs: Vec<u32>,
    previous: EncodedPairs,
    current: EncodedPairs,
}

#[derive(Debug)]
struct EncodedPairs {
    bytes: Vec<u8>,
    /// Where each pair ends.
    ends: Vec<usize>,
}

impl LabelsWriter {
    /// [`Labels::from_sorted`] of the name and value that `texts` returns for each of `pairs`.
    pub fn write<'a>(
        &mut self,
        pairs: &[u32],
        texts: impl Fn(u32) -> (&'a str, &'a str),
    ) -> Labels {
        std::mem::swap(&mut self.previous, &mut self.current);
        let Self { pairs: known, previous, current } = self;
        current.bytes.clear();
        current.ends.clear();
        while let Some(pair) = pairs.get(current.ends.len()) {
            let at = current.ends.len();
            let both = pairs[at..].iter().zip(known.get(at..).unwrap_or_default());
            match both.take_while(|(ours, theirs)| ours == theirs).count() {
                0 => current.push(texts(*pair)),
                shared => current.copy(previous, at, shared),
            }
        }
        pairs.clone_into(known);
        Labels(Arc::from(current.bytes.as_slice()))
    }
}

impl Default for EncodedPairs {
    /// With room for the labels of a container. Growing to that size costs more than writing a few series.
    fn default() -> Self {
        Self { bytes: Vec::with_capacity(1024), ends: Vec::with_capacity(32) }
    }
}

impl EncodedPairs {
    #[inline]
    fn push(&mut self, (name, value): (&str, &str)) {
        put_text(&mut self.bytes, name);
        put_text(&mut self.bytes, value);
        self.ends.push(self.bytes.len());
    }

    /// Appends `count` pairs of `other`, beginning with its pair number `first`.
    #[inline]
    fn copy(&mut self, other: &Self, first: usize, count: usize) {
        let start = first.checked_sub(1).map_or(0, |before| other.ends[before]);
        let (ends, offset) = (&other.ends[first..first + count], self.bytes.len());
        self.ends.extend(ends.iter().map(|end| end - start + offset));
        self.bytes.extend_from_slice(&other.bytes[start..ends[count - 1]]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn labels_do_not_depend_on_the_previous_series(
            all in prop::collection::vec(prop::collection::btree_map(0..5_u32, 0..2_u32, 0..6), 1..8),
        ) {
            let long = "x".repeat(300);
            let (names, values) = (["a", "bb", "c", "dddd", "e"], ["1", long.as_str()]);
            let texts = |pair: u32| (names[pair as usize / 2], values[pair as usize % 2]);
            let mut writer = LabelsWriter::default();
            for series in all {
                let pairs: Vec<u32> = series.iter().map(|(name, value)| 2 * name + value).collect();
                let expected = Labels::from_pairs(pairs.iter().copied().map(texts));
                prop_assert_eq!(writer.write(&pairs, texts), expected);
            }
        }
    }
}
