//! Postings: the ascending refs of the series that have one label pair.
//!
//! Refs are given in log order, so a list mostly grows at its end: it is kept as varints of
//! the distances, one byte for most entries. A list of one ref takes no allocation at all, which
//! is what labels with a value per series need. The numbers of evicted pages are listed in the same way.

use model::varint::{put_uvarint, take_uvarint};

/// Distances that are passed over at once, if each is one byte.
const SKIPPED_BYTES: usize = 32;

/// Ascending refs, each once.
#[derive(Debug, Default, Clone)]
pub(crate) struct Postings {
    len: u32,
    last: u32,
    /// Distances from the ref before (from 0 for the first), once there are two.
    #[expect(clippy::box_collection, reason = "8 bytes instead of 24 in the many lists of one")]
    distances: Option<Box<Vec<u8>>>,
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
            let distances = self.distances.get_or_insert_with(|| Box::new(encoded(first)));
            if distances.capacity() - distances.len() < 5 {
                // A quarter more, not twice as much: lists are a large part of the index.
                distances.reserve_exact(8 + distances.len() / 4);
            }
            put_uvarint(distances, u64::from(series - self.last));
        }
        self.last = series;
        self.len += 1;
    }

    /// Adds ascending refs, wherever they belong. What is before the first and behind the last of them is copied as it is.
    pub(crate) fn merge(&mut self, refs: &[u32]) {
        let (Some(first), Some(last)) = (refs.first(), refs.last()) else { return };
        if self.last().is_none_or(|own| own < *first) {
            return refs.iter().for_each(|series| self.push(*series));
        }
        let old = self.distances.take().map_or_else(|| encoded(self.last), |old| *old);
        let (mut rest, mut read) = skip_below(&old, *first);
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
        self.distances = Some(Box::new(merged));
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
        let rest = self.distances.as_ref().map_or(&[][..], |distances| distances);
        PostingsIter { left: self.len, at: 0, single: self.last, rest }
    }

    /// Keeps the refs for which `keep` says yes.
    pub(crate) fn retain(&mut self, keep: impl Fn(u32) -> bool) {
        let mut kept = Self::default();
        for series in self.iter().filter(|series| keep(*series)) {
            kept.push(series);
        }
        *self = kept;
        if let Some(distances) = &mut self.distances {
            distances.shrink_to_fit();
        }
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.distances.as_ref().map_or(0, |distances| 24 + distances.capacity())
    }
}

/// The distances of a list of one ref.
fn encoded(series: u32) -> Vec<u8> {
    let mut distances = Vec::with_capacity(8);
    put_uvarint(&mut distances, u64::from(series));
    distances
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

/// The distances behind the refs that are less than `series`, and the last of those refs; 0 if there is none.
fn skip_below(mut distances: &[u8], series: u32) -> (&[u8], u32) {
    let mut at = 0;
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
}

impl Iterator for PostingsIter<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        self.left = self.left.checked_sub(1)?;
        if self.rest.is_empty() {
            return Some(self.single);
        }
        (self.at, self.rest) = next_ref(self.at, self.rest)?;
        Some(self.at)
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

    proptest! {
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
