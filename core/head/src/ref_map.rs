//! An ordered map by series ref, for values that each sample updates.
//!
//! The series of a frame mostly have consecutive refs. So the values of 64 refs are adjacent in memory, and the tree is
//! small enough to stay in the CPU's caches.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::copy_on_write::CopyOnWrite;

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
    entries: CopyOnWrite<Vec<(u32, V)>>,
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

impl<V: Clone + Default> RefMap<V> {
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
        Some(&mut group.entries.make_mut()[at].1)
    }

    #[inline]
    pub(crate) fn get_or_default(&mut self, series: u32) -> &mut V {
        let group = self.groups.entry(series / GROUP_LEN).or_default();
        let at = group.find(series).unwrap_or_else(|at| {
            group.present |= bit(series);
            group.entries.make_mut().insert(at, (series, V::default()));
            self.len += 1;
            at
        });
        &mut group.entries.make_mut()[at].1
    }

    pub(crate) fn remove(&mut self, series: u32) -> Option<V> {
        let group = self.groups.get_mut(&(series / GROUP_LEN))?;
        let at = group.find(series).ok()?;
        let (_, value) = group.entries.make_mut().remove(at);
        group.present &= !bit(series);
        self.len -= 1;
        if group.entries.is_empty() {
            self.groups.remove(&(series / GROUP_LEN));
        } else if 4 * group.entries.len() <= group.entries.capacity() {
            group.entries.make_mut().shrink_to_fit();
        }
        Some(value)
    }

    pub(crate) fn range(&self, refs: Range<u32>) -> impl Iterator<Item = (u32, &V)> {
        let groups = self.groups.range(refs.start / GROUP_LEN..refs.end.div_ceil(GROUP_LEN));
        let entries = groups.flat_map(|(_, group)| group.entries.iter());
        entries
            .filter(move |(series, _)| refs.contains(series))
            .map(|(series, value)| (*series, value))
    }

    /// Calls `change` with the entries for which `is_affected` is true, and removes those for which it returns `false`.
    /// Shared groups without such entries are not copied.
    pub(crate) fn update(
        &mut self,
        is_affected: impl Fn(u32, &V) -> bool,
        mut change: impl FnMut(u32, &mut V) -> bool,
    ) {
        let affected = self.range(0..u32::MAX).filter(|(series, it)| is_affected(*series, it));
        let affected: Vec<u32> = affected.map(|(series, _)| series).collect();
        for series in affected {
            if self.get_mut(series).is_some_and(|value| !change(series, value)) {
                self.remove(series);
            }
        }
    }

    /// The current entries, which later changes do not affect.
    pub(crate) fn share(&mut self) -> Self {
        let groups = self.groups.iter_mut().map(|(number, Group { present, entries })| {
            (*number, Group { present: *present, entries: entries.share() })
        });
        Self { groups: groups.collect(), len: self.len }
    }

    /// Drops the groups that end before `series`.
    pub(crate) fn release_before(&mut self, series: u32) {
        while let Some(first) = self.groups.first_entry()
            && *first.key() < series / GROUP_LEN
        {
            self.len -= first.remove().entries.len();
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
                let share = series.is_multiple_of(3).then(|| (map.share(), tree.clone()));
                if step == 0 {
                    map.update(|other, _| other / 8 == series / 8, |_, _| false);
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
                if let Some((share, before)) = share {
                    prop_assert!(share.range(0..200).map(|(series, it)| (series, *it)).eq(before));
                }
            }
        }
    }
}
