//! Groups of series by the numbers of their label pairs.
//!
//! Equal labels have equal numbers, so which group a series is in is decided without looking at a
//! text, but once a pair; labels are written down once a group. The rules are those of
//! `promql::bind::GroupMap::bind`.

use hashbrown::HashMap;
use model::Labels;
use model::labels::METRIC_NAME;
use promql::ast::Grouping;
use promql::bind::{GroupMap, METADATA_LABELS};
use promql::roster::{Roster, labels_bytes};
use smallvec::SmallVec;

use crate::index::{PairId, TenantNumber};
use crate::state::State;

/// The pairs that make a group.
type Key = SmallVec<[u32; 6]>;

/// Whether a pair counts, as far as that is known.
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
    /// By pair.
    counts: Vec<Counts>,
    /// How many pairs of one series can count; `None` before the first series.
    key_len_max: Option<usize>,
    /// Where the previous series has those pairs.
    places: SmallVec<[usize; 6]>,
    by_key: HashMap<Key, u32>,
    labels: Vec<Labels>,
    of: Vec<u32>,
    buffer: Vec<u8>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(grouping: &'a Grouping, drops_name: bool) -> Self {
        Self {
            grouping,
            drops_name,
            counts: Vec::new(),
            key_len_max: None,
            places: SmallVec::new(),
            by_key: HashMap::new(),
            labels: Vec::new(),
            of: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Whether all series are in one group, so that no labels are needed.
    pub(crate) fn is_one(&self) -> bool {
        !self.grouping.is_without && self.grouping.labels.is_empty()
    }

    /// Adds the next series where that is so; returns how many bytes that took.
    pub(crate) fn add_to_the_one(&mut self) -> usize {
        if self.labels.is_empty() {
            self.labels.push(Labels::empty());
        }
        self.of.push(0);
        size_of::<u32>()
    }

    /// Adds the next series, which has these pairs; returns about how many bytes that took. `None` when it is gone.
    pub(crate) fn add(&mut self, state: &State, pairs: &[u32]) -> Option<usize> {
        let key = self.key(state, pairs)?;
        let next = u32::try_from(self.labels.len()).unwrap_or(u32::MAX);
        let mut bytes = size_of::<u32>();
        let group = match self.by_key.get(&key) {
            Some(known) => *known,
            None => {
                self.labels.push(Labels::from_sorted(
                    key.iter().map(|pair| state.index.pair_texts(PairId(*pair))),
                    &mut self.buffer,
                ));
                bytes += self.labels.last().map_or(0, labels_bytes) + size_of::<Key>();
                self.by_key.insert(key, next);
                next
            }
        };
        self.of.push(group);
        Some(bytes)
    }

    pub(crate) fn finish(self) -> GroupMap {
        GroupMap { groups: Roster::shared(self.labels), of: self.of }
    }

    /// The pairs of a series that count. They are mostly in the same places as those of the previous series, and then the
    /// others need no lookup.
    fn key(&mut self, state: &State, pairs: &[u32]) -> Option<Key> {
        // The first one is the root.
        let (own, mut key) = (pairs.split_first()?.1, Key::new());
        if self.key_len_max.is_none() {
            self.key_len_max = Some(self.names_that_count(state, state.index.tenant_of(pairs)?));
        }
        for i in 0..self.places.len() {
            match own.get(self.places[i]) {
                Some(pair) if self.counts(state, *pair) => key.push(*pair),
                _ => break,
            }
        }
        if Some(key.len()) == self.key_len_max {
            return Some(key);
        }
        key.clear();
        self.places.clear();
        for (place, pair) in own.iter().enumerate() {
            if self.counts(state, *pair) {
                key.push(*pair);
                self.places.extend((!self.grouping.is_without).then_some(place));
            }
        }
        Some(key)
    }

    /// An upper bound. Dashboards often group by a label that no series has, such as `cluster`.
    fn names_that_count(&self, state: &State, tenant: TenantNumber) -> usize {
        if self.grouping.is_without {
            return usize::MAX;
        }
        let exists = |name: &&String| state.index.find_name(tenant, name).is_some();
        self.grouping.labels.iter().filter(exists).count()
    }

    fn counts(&mut self, state: &State, pair: u32) -> bool {
        let at = pair as usize;
        if at >= self.counts.len() {
            self.counts.resize(at + 1, Counts::Unknown);
        }
        if self.counts[at] == Counts::Unknown {
            let name = state.index.name_text(state.index.name(PairId(pair)));
            self.counts[at] = if self.is_kept(name) { Counts::Yes } else { Counts::No };
        }
        self.counts[at] == Counts::Yes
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
            all in prop::collection::btree_set(prop::collection::btree_map(0..4_usize, "[01]", 1..5), 1..12),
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
            let mut groups = Groups::new(&grouping, false);
            for series in &all {
                groups.add(&state, state.pages.pairs(rig.refs[series].0)).unwrap();
            }
            let GroupMap { groups, of } = groups.finish();
            for (series, group) in all.iter().zip(of) {
                let expected = series.retain(|name| names.contains(name) != is_without);
                prop_assert_eq!(&groups.series[group as usize], &expected);
            }
        }
    }
}
