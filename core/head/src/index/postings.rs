//! Postings: the ascending refs of the series that have one label pair.
//!
//! Refs are given in log order, so a list mostly grows at its end: it is kept as varints of
//! the distances, one byte for most entries. A list of one ref takes no allocation at all, which
//! is what labels with a value per series need. The numbers of evicted pages are listed in the same way.
//!
//! Once refs are reused, new series belong in the middle of a list. Rewriting a long list for each of them would be slow, so
//! they wait in a short side list, and are merged together.

use std::ops::Range;

use model::varint::{put_uvarint, take_uvarint};

/// Distances that are passed over at once, if each is one byte.
const SKIPPED_BYTES: usize = 32;

/// A list of up to this size is rewritten for each insertion.
const SHORT_BYTES: usize = 1 << 10;
/// The side list is merged when it has one ref for this many bytes of the list.
const BYTES_PER_SIDE_REF: usize = 256;

/// Ascending refs, each once.
#[derive(Debug, Default, Clone)]
pub(crate) struct Postings {
    len: u32,
    last: u32,
    /// `None` for up to one ref, which most lists have.
    encoded: Option<Box<EncodedRefs>>,
}

#[derive(Debug, Default, Clone)]
struct EncodedRefs {
    /// The distance of each ref from the previous one, or from 0.
    distances: Vec<u8>,
    /// Further refs, ascending. They are less than the last one in `distances`.
    #[expect(clippy::box_collection, reason = "8 bytes instead of 24 in the many lists without")]
    side: Option<Box<Vec<u32>>>,
}

impl Postings {
    /// The number of refs.
    pub(crate) const fn len(&self) -> u32 {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The highest ref, which is mostly that of the newest series.
    pub(crate) fn last(&self) -> Option<u32> {
        (!self.is_empty()).then_some(self.last)
    }

    /// Adds a ref that is greater than all before.
    pub(crate) fn push(&mut self, series: u32) {
        debug_assert!(self.len == 0 || series > self.last, "refs ascend");
        if self.len > 0 {
            let first = self.last;
            let distances = &mut self.encoded.get_or_insert_with(|| encoded(first)).distances;
            if distances.capacity() - distances.len() < 5 {
                // A quarter more, not twice as much: lists are a large part of the index.
                distances.reserve_exact(8 + distances.len() / 4);
            }
            put_uvarint(distances, u64::from(series - self.last));
        }
        self.last = series;
        self.len += 1;
    }

    /// Adds ascending refs that are not in the list. A long list is rewritten only after many of them.
    pub(crate) fn insert(&mut self, refs: &[u32]) {
        let (lower, higher) = refs.split_at(refs.partition_point(|series| *series < self.last));
        let long = self.encoded.as_mut().filter(|it| it.distances.len() > SHORT_BYTES);
        let Some(encoded) = long.filter(|_| !lower.is_empty()) else { return self.merge(refs) };
        let side = encoded.side.get_or_insert_default();
        side.extend_from_slice(lower);
        // The stable sort merges the two ascending runs.
        side.sort();
        self.len += u32::try_from(lower.len()).unwrap_or(u32::MAX);
        if side.len() * BYTES_PER_SIDE_REF >= encoded.distances.len() {
            self.merge_side();
        }
        self.merge(higher);
    }

    fn merge_side(&mut self) {
        if let Some(side) = self.encoded.as_mut().and_then(|encoded| encoded.side.take()) {
            self.len -= u32::try_from(side.len()).unwrap_or(u32::MAX);
            self.merge(&side);
        }
    }

    /// Adds ascending refs, which may be in the list already. The parts before and after them are copied without decoding.
    pub(crate) fn merge(&mut self, refs: &[u32]) {
        let (Some(first), Some(last)) = (refs.first(), refs.last()) else { return };
        if self.last().is_none_or(|own| own < *first) {
            return refs.iter().for_each(|series| self.push(*series));
        }
        let old = self.take_distances();
        let (mut rest, mut read) = skip_below(&old, 0, *first);
        let mut merged = Vec::with_capacity(old.len() + refs.len() + 8);
        merged.extend_from_slice(&old[..old.len() - rest.len()]);
        let mut written = read;
        let mut put = |series: u32| {
            put_uvarint(&mut merged, u64::from(series - written));
            written = series;
        };
        for series in refs {
            let mut is_there = false;
            while let Some((own, tail)) = next_ref(read, rest).filter(|(own, _)| own <= series) {
                (read, rest, is_there) = (own, tail, own == *series);
                put(own);
            }
            if !is_there {
                put(*series);
                self.len += 1;
            }
        }
        if let Some((own, tail)) = next_ref(read, rest) {
            put(own);
            merged.extend_from_slice(tail);
        }
        self.last = self.last.max(*last);
        self.encoded = Some(Box::new(EncodedRefs { distances: merged, side: None }));
    }

    /// Removes the refs in ascending ranges. The parts between them are copied without decoding.
    pub(crate) fn remove_ranges(&mut self, ranges: impl Iterator<Item = Range<u32>>) {
        if self.is_empty() {
            return;
        }
        let old = self.take_distances();
        let mut kept = Vec::with_capacity(old.len());
        let mut rest = &old[..];
        let mut read = 0;
        let mut written = 0;
        // After the last range, the remaining refs are kept.
        for range in ranges.map(Some).chain([None]) {
            let is_kept = |series: u32| range.as_ref().is_none_or(|range| series < range.start);
            if let Some((first, tail)) = next_ref(read, rest).filter(|(it, _)| is_kept(*it)) {
                // Only this distance changes.
                put_uvarint(&mut kept, u64::from(first - written));
                (rest, read) = match &range {
                    Some(range) => skip_below(tail, first, range.start),
                    None => (&[][..], self.last),
                };
                kept.extend_from_slice(&tail[..tail.len() - rest.len()]);
                written = read;
            }
            let end = range.map_or(0, |range| range.end);
            while let Some((removed, tail)) = next_ref(read, rest).filter(|(it, _)| *it < end) {
                read = removed;
                rest = tail;
                self.len -= 1;
            }
        }
        self.last = written;
        kept.shrink_to_fit();
        self.encoded =
            (self.len > 1).then(|| Box::new(EncodedRefs { distances: kept, side: None }));
    }

    /// Takes the distances of all refs out of a list that is not empty.
    fn take_distances(&mut self) -> Vec<u8> {
        self.merge_side();
        self.encoded.take().unwrap_or_else(|| encoded(self.last)).distances
    }

    /// Leaves those of `refs`, which ascend, that are in the list.
    pub(crate) fn intersect(&self, refs: &mut Vec<u32>) {
        let mut list = self.iter();
        let mut current = list.next();
        refs.retain(|series| {
            if current.is_some_and(|other| other < *series) {
                current = list.find(|other| other >= series);
            }
            current == Some(*series)
        });
    }

    /// The refs, ascending.
    pub(crate) fn iter(&self) -> PostingsIter<'_> {
        let rest = self.encoded.as_ref().map_or(&[][..], |encoded| &encoded.distances);
        PostingsIter { left: self.len, at: 0, single: self.last, rest, side: self.side() }
    }

    fn side(&self) -> &[u32] {
        let side = self.encoded.as_ref().and_then(|encoded| encoded.side.as_deref());
        side.map_or(&[], Vec::as_slice)
    }

    /// Keeps the refs for which `keep` says yes.
    pub(crate) fn retain(&mut self, keep: impl Fn(u32) -> bool) {
        let mut kept = Self::default();
        for series in self.iter().filter(|series| keep(*series)) {
            kept.push(series);
        }
        *self = kept;
        if let Some(encoded) = &mut self.encoded {
            encoded.distances.shrink_to_fit();
        }
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        let bytes = |encoded: &EncodedRefs| size_of_val(encoded) + encoded.distances.capacity();
        self.encoded.as_deref().map_or(0, bytes) + size_of_val(self.side())
    }
}

/// A list of one ref.
fn encoded(series: u32) -> Box<EncodedRefs> {
    let mut distances = Vec::with_capacity(8);
    put_uvarint(&mut distances, u64::from(series));
    Box::new(EncodedRefs { distances, side: None })
}

/// The ref that follows on `at`, and the distances behind it.
#[inline]
fn next_ref(at: u32, distances: &[u8]) -> Option<(u32, &[u8])> {
    let (distance, rest) = match distances {
        [low @ ..0x80, rest @ ..] => (u64::from(*low), rest),
        [low, high @ ..0x80, rest @ ..] => (u64::from(low & 0x7f) | u64::from(*high) << 7, rest),
        mut rest => (take_uvarint(&mut rest)?, rest),
    };
    Some((at + u32::try_from(distance).ok()?, rest))
}

/// Skips the refs after `at` that are less than `series`. Returns the remaining distances, and the ref that they start from.
fn skip_below(mut distances: &[u8], mut at: u32, series: u32) -> (&[u8], u32) {
    loop {
        let block = distances.split_first_chunk::<SKIPPED_BYTES>().filter(|(it, _)| it.is_ascii());
        let sum = |block: &[u8]| block.iter().map(|distance| u32::from(*distance)).sum::<u32>();
        let block = block.map(|(block, rest)| (at + sum(block), rest));
        let is_below = |(next, _): &(u32, &[u8])| *next < series;
        match block.filter(is_below).or_else(|| next_ref(at, distances).filter(is_below)) {
            Some((next, rest)) => (at, distances) = (next, rest),
            None => return (distances, at),
        }
    }
}

/// The refs of one list, ascending.
#[derive(Debug, Clone)]
pub(crate) struct PostingsIter<'a> {
    left: u32,
    at: u32,
    single: u32,
    rest: &'a [u8],
    side: &'a [u32],
}

impl Iterator for PostingsIter<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        self.left = self.left.checked_sub(1)?;
        if self.rest.is_empty() {
            return Some(self.single);
        }
        let (next, rest) = next_ref(self.at, self.rest)?;
        if let Some((first, side)) = self.side.split_first().filter(|(first, _)| **first < next) {
            self.side = side;
            return Some(*first);
        }
        self.at = next;
        self.rest = rest;
        Some(next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn a_long_list_is_rewritten_once_for_many_inserted_refs() {
        let mut postings = Postings::default();
        (100_000..1_100_000).for_each(|series| postings.push(series));
        let mut rewrites = 0;
        for series in 0..10_000 {
            postings.insert(&[series]);
            rewrites += usize::from(postings.side().is_empty());
        }
        assert_eq!(rewrites, 2);
        assert!(postings.iter().eq((0..10_000).chain(100_000..1_100_000)));
    }

    proptest! {
        #[test]
        fn insertions_and_removed_ranges_act_as_on_a_set(
            count in 0_u32..3_000,
            steps in prop::collection::vec(
                (0..3_u8, prop::collection::btree_set(0_u32..10_000, 0..6), 1_u32..700),
                1..12,
            ),
        ) {
            let mut all: BTreeSet<u32> = (0..count).map(|i| i * 3).collect();
            let mut postings = Postings::default();
            all.iter().for_each(|series| postings.push(*series));
            for (kind, refs, width) in steps {
                if kind == 0 {
                    let pages: BTreeSet<u32> = refs.iter().map(|series| series / width).collect();
                    postings.remove_ranges(pages.iter().map(|page| page * width..(page + 1) * width));
                    all.retain(|series| !pages.contains(&(series / width)));
                } else {
                    postings.insert(&refs.difference(&all).copied().collect::<Vec<_>>());
                    all.extend(refs);
                }
                prop_assert_eq!(postings.iter().collect::<Vec<_>>(), Vec::from_iter(all.clone()));
                prop_assert_eq!((postings.len() as usize, postings.last()), (all.len(), all.last().copied()));
            }
        }

        #[test]
        fn merged_refs_are_as_if_all_were_pushed(
            parts in prop::collection::vec((0_u32..900, 1_u32..200, 0_u32..120), 1..6),
        ) {
            let (mut postings, mut all) = (Postings::default(), BTreeSet::new());
            for (first, step, count) in parts {
                let refs: Vec<u32> = (0..count).map(|i| first * (step % 3) + i * step).collect();
                postings.merge(&refs);
                all.extend(refs);
                prop_assert_eq!(postings.iter().collect::<Vec<_>>(), Vec::from_iter(all.clone()));
                prop_assert_eq!((postings.len() as usize, postings.last()), (all.len(), all.last().copied()));
            }
        }

        #[test]
        fn a_list_holds_what_was_pushed(
            refs in prop::collection::btree_set(0_u32..1 << 31, 0..40),
            dead in prop::collection::btree_set(0_usize..40, 0..40),
        ) {
            let mut postings = Postings::default();
            refs.iter().for_each(|series| postings.push(*series));
            prop_assert_eq!(postings.iter().collect::<BTreeSet<_>>(), refs.clone());
            prop_assert_eq!(postings.len() as usize, refs.len());
            prop_assert_eq!(postings.last(), refs.last().copied());
            let dead: BTreeSet<u32> =
                refs.iter().enumerate().filter(|(i, _)| dead.contains(i)).map(|(_, r)| *r).collect();
            postings.retain(|series| !dead.contains(&series));
            prop_assert_eq!(
                postings.iter().collect::<Vec<_>>(),
                refs.difference(&dead).copied().collect::<Vec<_>>()
            );
        }
    }
}
