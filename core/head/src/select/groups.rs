//! Groups of series by the numbers of their label pairs.
//!
//! Equal labels have equal numbers, so which group a series is in is decided without looking at a
//! text, but once a name; labels are written once a group, under the lock of its first series. The rules are those of
//! `promql::bind::GroupMap::bind`.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};
use model::Labels;
use model::labels::{LabelsWriter, METRIC_NAME};
use model::prefetch::{PREFETCHED_SERIES, prefetch};
use promql::ast::Grouping;
use promql::bind::{GroupMap, METADATA_LABELS};
use promql::roster::{Roster, labels_bytes, series_index};
use smallvec::SmallVec;

use crate::index::{Index, NameId, PairId, TenantNumber};
use crate::select::steps::SERIES_UNDER_LOCK;
use crate::state::State;

/// What a group takes besides its pairs and labels, in bytes: where its key ends, and a table entry with room to grow.
const GROUP_BYTES: usize = size_of::<usize>() + 2 * (size_of::<u32>() + 1);

/// Groups for which there is room from the start, at most.
const RESERVED_GROUPS_MAX: usize = 1024;

/// Whether the pairs of a name count, as far as that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Counts {
    #[default]
    Unknown,
    Yes,
    No,
}

/// Gathers series into groups.
#[derive(Debug)]
pub(crate) struct Groups<'a> {
    grouping: &'a Grouping,
    drops_name: bool,
    /// By name.
    counts: Vec<Counts>,
    /// How many pairs of one series can count; `None` before the first series.
    key_len_max: Option<usize>,
    /// Where the previous series has those pairs.
    places: SmallVec<usize, 6>,
    /// The pairs that count of the current series.
    key: Vec<u32>,
    keys: Keys,
    by_key: HashTable<u32>,
    hasher: DefaultHashBuilder,
    of: Vec<u32>,
    /// The labels of the first groups.
    labels: Vec<Labels>,
    /// How many series there will be.
    series: usize,
}

/// The pairs that make each group, one group after the other.
#[derive(Debug)]
struct Keys {
    pairs: Vec<u32>,
    ends: Vec<usize>,
}

impl Keys {
    fn get(&self, group: usize) -> &[u32] {
        let start = group.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.pairs[start..self.ends[group]]
    }
}

impl<'a> Groups<'a> {
    /// For so many `series`.
    pub(crate) fn new(grouping: &'a Grouping, drops_name: bool, series: usize) -> Self {
        let groups = series.min(RESERVED_GROUPS_MAX);
        Self {
            grouping,
            drops_name,
            counts: Vec::new(),
            key_len_max: None,
            places: SmallVec::new(),
            key: Vec::new(),
            keys: Keys { pairs: Vec::with_capacity(4 * groups), ends: Vec::with_capacity(groups) },
            by_key: HashTable::with_capacity(groups),
            hasher: DefaultHashBuilder::default(),
            of: Vec::with_capacity(series),
            labels: Vec::new(),
            series,
        }
    }

    /// Makes room for the groups of the next step. Growing a large table takes too long to do it under the head's lock.
    pub(crate) fn reserve_step(&mut self) {
        let Self { keys, by_key, hasher, .. } = self;
        let groups = (self.series - self.of.len()).min(SERIES_UNDER_LOCK).min(keys.ends.len());
        by_key.reserve(groups, |group| hasher.hash_one(keys.get(*group as usize)));
        keys.pairs.reserve(groups * self.key.len());
        keys.ends.reserve(groups);
        self.labels.reserve(groups);
    }

    /// Loads what [`Groups::add`] will probably read for these series into the CPU's cache.
    pub(crate) fn prefetch(&self, state: &State, refs: impl Iterator<Item = u32> + Clone) {
        state.pages.prefetch_pairs(refs.clone());
        // The names of a few pairs stay in the cache.
        if self.keys.ends.len() >= PREFETCHED_SERIES / 4 {
            prefetch(refs.map(|series| {
                let pairs = state.pages.pairs(series);
                let counted = self.places.iter().filter_map(|place| pairs.get(place + 1));
                counted.fold(0, |all, pair| all ^ u64::from(state.index.name(PairId(*pair)).0))
            }));
        }
    }

    /// Adds the next series, which has these pairs; returns about how many bytes that took. `None` when it is gone.
    pub(crate) fn add(&mut self, state: &State, pairs: &[u32]) -> Option<usize> {
        self.find_key(state, pairs)?;
        let Self { key, keys, by_key, hasher, of, .. } = self;
        let key = key.as_slice();
        let hash = hasher.hash_one(key);
        if let Some(known) = by_key.find(hash, |group| keys.get(*group as usize) == key) {
            of.push(*known);
            return Some(size_of::<u32>());
        }
        let next = series_index(keys.ends.len());
        keys.pairs.extend_from_slice(key);
        keys.ends.push(keys.pairs.len());
        by_key.insert_unique(hash, next, |group| hasher.hash_one(keys.get(*group as usize)));
        of.push(next);
        Some(size_of::<u32>() + size_of_val(key) + GROUP_BYTES)
    }

    /// Writes the labels of the new groups, under the lock under which their series were added. Returns their bytes.
    pub(crate) fn write_labels(&mut self, index: &Index) -> usize {
        let new = self.labels.len()..self.keys.ends.len();
        self.labels.reserve(new.len());
        let mut buffer = Vec::new();
        let mut writer = LabelsWriter::default();
        let mut bytes = 0;
        for start in new.clone().step_by(PREFETCHED_SERIES) {
            let keys = (start..new.end.min(start + PREFETCHED_SERIES)).map(|it| self.keys.get(it));
            index.prefetch_values(keys.clone(), &mut buffer);
            for key in keys {
                let group = writer.write(key, |pair| index.pair_texts(PairId(pair)));
                bytes += labels_bytes(&group);
                self.labels.push(group);
            }
        }
        bytes
    }

    /// The groups, all of which have their labels.
    pub(crate) fn finish(self) -> GroupMap {
        GroupMap { groups: Roster::shared(self.labels), of: self.of }
    }

    /// Sets `key` to the pairs of a series that count. They are mostly in the same places as those of the previous series,
    /// and then the others need no lookup.
    fn find_key(&mut self, state: &State, pairs: &[u32]) -> Option<()> {
        // The first one is the root.
        let own = pairs.split_first()?.1;
        if self.key_len_max.is_none() {
            self.key_len_max = Some(self.names_that_count(state, state.index.tenant_of(pairs)?));
        }
        self.key.clear();
        for i in 0..self.places.len() {
            match own.get(self.places[i]) {
                Some(pair) if self.counts(state, *pair) => self.key.push(*pair),
                _ => break,
            }
        }
        if Some(self.key.len()) == self.key_len_max {
            return Some(());
        }
        self.key.clear();
        self.places.clear();
        for (place, pair) in own.iter().enumerate() {
            if self.counts(state, *pair) {
                self.key.push(*pair);
                self.places.extend((!self.grouping.is_without).then_some(place));
            }
        }
        Some(())
    }

    /// An upper bound. Dashboards often group by a label that no series has, such as `cluster`.
    fn names_that_count(&self, state: &State, tenant: TenantNumber) -> usize {
        if self.grouping.is_without {
            return usize::MAX;
        }
        let exists = |name: &&String| state.index.find_name(tenant, name).is_some();
        self.grouping.labels.iter().filter(exists).count()
    }

    #[inline]
    fn counts(&mut self, state: &State, pair: u32) -> bool {
        let name = state.index.name(PairId(pair));
        match self.counts.get(name.0 as usize).copied().unwrap_or_default() {
            Counts::Unknown => self.decide(&state.index, name),
            known => known == Counts::Yes,
        }
    }

    #[cold]
    fn decide(&mut self, index: &Index, name: NameId) -> bool {
        let (at, is_kept) = (name.0 as usize, self.is_kept(index.name_text(name)));
        if at >= self.counts.len() {
            self.counts.resize(at + 1, Counts::Unknown);
        }
        self.counts[at] = if is_kept { Counts::Yes } else { Counts::No };
        is_kept
    }

    fn is_kept(&self, name: &str) -> bool {
        if self.drops_name && METADATA_LABELS.contains(&name) {
            return false;
        }
        let is_listed = self.grouping.labels.iter().any(|label| **label == *name);
        if self.grouping.is_without { !is_listed && name != METRIC_NAME } else { is_listed }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;
    use crate::testing::{BASE_MS, TestHead};

    const NAMES: [&str; 5] = ["a", "b", "c", "d", "absent"];

    proptest! {
        #[test]
        fn a_group_has_the_kept_labels_wherever_they_are(
            all in prop::collection::btree_set(prop::collection::btree_map(0..4_usize, "[0-3]", 1..5), 1..100),
            listed in prop::collection::vec(0..5_usize, 1..4),
            is_without: bool,
        ) {
            let all = all.iter().map(|it| Labels::from_pairs(it.iter().map(|(n, v)| (NAMES[*n], v))));
            let all: Vec<Labels> = all.collect();
            let mut rig = TestHead::new();
            rig.write_known(&all.iter().map(|it| (it.clone(), BASE_MS, 0)).collect::<Vec<_>>());
            let labels: Vec<String> = listed.iter().map(|name| NAMES[*name].to_owned()).collect();
            let names: BTreeSet<&str> = listed.iter().map(|name| NAMES[*name]).collect();
            let (grouping, state) = (Grouping { is_without, labels }, rig.head.read());
            let mut groups = Groups::new(&grouping, false, all.len());
            for series in &all {
                groups.prefetch(&state, [rig.refs[series].0, 1000].into_iter());
                groups.add(&state, state.pages.pairs(rig.refs[series].0)).unwrap();
            }
            groups.write_labels(&state.index);
            let GroupMap { groups, of } = groups.finish();
            prop_assert_eq!(groups.series.iter().collect::<BTreeSet<_>>().len(), groups.len());
            for (series, group) in all.iter().zip(of) {
                let expected = series.retain(|name| names.contains(name) != is_without);
                prop_assert_eq!(&groups.series[group as usize], &expected);
            }
        }
    }
}
