//! An ordered map by series ref, for values that each sample updates.
//!
//! The series of a frame mostly have consecutive refs. So the values of 64 refs are adjacent in memory, and the tree is
//! small enough to stay in the CPU's caches.

use std::collections::BTreeMap;
use std::ops::Range;

const GROUP_LEN: u32 = u64::BITS;

#[derive(Debug, Default)]
pub(crate) struct RefMap<V> {
    /// None is empty.
    groups: BTreeMap<u32, Group<V>>,
    len: usize,
}

#[derive(Debug, Default)]
struct Group<V> {
    /// One bit for each entry.
    present: u64,
    /// Ordered by ref.
    entries: Vec<(u32, V)>,
}

const fn bit(series: u32) -> u64 {
    1 << (series % GROUP_LEN)
}

impl<V> Group<V> {
    /// As a binary search of `entries`.
    const fn find(&self, series: u32) -> Result<usize, usize> {
        let at = (self.present & (bit(series) - 1)).count_ones() as usize;
        if self.present & bit(series) == 0 { Err(at) } else { Ok(at) }
    }
}

impl<V: Default> RefMap<V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn get(&self, series: u32) -> Option<&V> {
        let group = self.groups.get(&(series / GROUP_LEN))?;
        Some(&group.entries[group.find(series).ok()?].1)
    }

    pub(crate) fn get_mut(&mut self, series: u32) -> Option<&mut V> {
        let group = self.groups.get_mut(&(series / GROUP_LEN))?;
        let at = group.find(series).ok()?;
        Some(&mut group.entries[at].1)
    }

    #[inline]
    pub(crate) fn get_or_default(&mut self, series: u32) -> &mut V {
        let group = self.groups.entry(series / GROUP_LEN).or_default();
        let at = group.find(series).unwrap_or_else(|at| {
            group.present |= bit(series);
            group.entries.insert(at, (series, V::default()));
            self.len += 1;
            at
        });
        &mut group.entries[at].1
    }

    pub(crate) fn remove(&mut self, series: u32) -> Option<V> {
        let group = self.groups.get_mut(&(series / GROUP_LEN))?;
        let at = group.find(series).ok()?;
        let (_, value) = group.entries.remove(at);
        group.present &= !bit(series);
        self.len -= 1;
        if group.entries.is_empty() {
            self.groups.remove(&(series / GROUP_LEN));
        } else if 4 * group.entries.len() <= group.entries.capacity() {
            group.entries.shrink_to_fit();
        }
        Some(value)
    }

    pub(crate) fn range(&self, refs: Range<u32>) -> impl Iterator<Item = (u32, &V)> {
        let groups = self.groups.range(refs.start / GROUP_LEN..refs.end.div_ceil(GROUP_LEN));
        let entries = groups.flat_map(|(_, group)| &group.entries);
        entries
            .filter(move |(series, _)| refs.contains(series))
            .map(|(series, value)| (*series, value))
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(u32, &mut V) -> bool) {
        let entries = self.groups.values_mut().flat_map(|group| &mut group.entries);
        let removed: Vec<u32> = entries
            .filter_map(|(series, value)| (!keeps(*series, value)).then_some(*series))
            .collect();
        for series in removed {
            self.remove(series);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_tree(steps in prop::collection::vec((0..8_u8, 0..200_u32), 0..200)) {
            let (mut map, mut tree) = (RefMap::<u32>::default(), BTreeMap::<u32, u32>::new());
            for (step, series) in steps {
                if step == 0 {
                    map.retain(|other, _| other / 8 != series / 8);
                    tree.retain(|other, _| other / 8 != series / 8);
                } else if step < 3 {
                    prop_assert_eq!(map.remove(series), tree.remove(&series));
                } else {
                    *map.get_or_default(series) += series;
                    *tree.entry(series).or_default() += series;
                }
                prop_assert_eq!((map.len(), map.get(series)), (tree.len(), tree.get(&series)));
                prop_assert_eq!(map.get_mut(series / 2), tree.get_mut(&(series / 2)));
                let expected = tree.range(series / 3..series).map(|(series, value)| (*series, value));
                prop_assert!(map.range(series / 3..series).eq(expected));
            }
        }
    }
}
