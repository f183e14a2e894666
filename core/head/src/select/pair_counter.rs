//! Counts label pairs over several heads in bounded memory: one pass keeps the first pairs that fit.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hashbrown::HashMap;
use model::cardinality::{Count, LabelCardinality, PairPosition, PartialCardinality, value_hash};
use model::{TenantId, TimeRange};

use crate::head::Head;
use crate::index::{NameId, PairId};
use crate::select::scan::SelectedSeries;
use crate::state::State;

/// The memory of a counted value without its text, in the table and in the answer.
const VALUE_BYTES: usize = 80;

/// The series that have each label pair.
#[derive(Debug)]
pub(super) enum PairSeries {
    /// All series in memory count.
    All,
    /// The number of selected series, indexed by pair.
    Chosen(Vec<u32>),
}

/// Counts the series of label pairs in one pass.
#[derive(Debug)]
pub(super) struct PairCounter<'a> {
    after: Option<&'a PairPosition>,
    /// The last pair of this pass. It moves towards `after` whenever the pairs take too much memory.
    upto: Option<PairPosition>,
    labels: BTreeMap<String, Label>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Label {
    /// As [`LabelCardinality::bytes`].
    index_bytes: u64,
    series_by_value: HashMap<String, u64>,
}

/// The most memory that a pass takes for its sets of series, apart from the counted pairs. It visits one head at a time.
#[must_use]
pub fn series_sets_bytes(heads: &[Arc<Head>], tenant: &TenantId) -> usize {
    let of_head = |head: &Arc<Head>| {
        let state = head.read();
        let series = state.counters.series.saturating_sub(state.evicted.series()) as usize;
        let has_deletes = state.deletes.within(tenant, state.held(TimeRange::ALL)).is_some();
        let hidden_bytes = if has_deletes { size_of::<SelectedSeries>() } else { 0 };
        // The refs that a search finds are copied once.
        series * (2 * size_of::<u32>() + hidden_bytes) + state.index.pair_ids() * size_of::<u32>()
    };
    heads.iter().map(of_head).max().unwrap_or_default()
}

impl PairSeries {
    /// Counts the pairs of some series.
    pub(super) fn of(state: &State, series: impl Iterator<Item = u32>) -> Self {
        let mut counts = vec![0; state.index.pair_ids()];
        for pair in series.flat_map(|series| state.pages.pairs(series)) {
            counts[*pair as usize] += 1;
        }
        Self::Chosen(counts)
    }

    fn count(&self, state: &State, pair: PairId) -> u32 {
        match self {
            Self::All => state.index.postings(pair).len(),
            Self::Chosen(counts) => counts[pair.0 as usize],
        }
    }
}

impl Label {
    fn bytes(&self) -> usize {
        self.series_by_value.keys().map(|value| VALUE_BYTES + value.len()).sum()
    }
}

impl<'a> PairCounter<'a> {
    pub(super) const fn new(after: Option<&'a PairPosition>, bytes_max: usize) -> Self {
        Self { after, upto: None, labels: BTreeMap::new(), bytes: 0, bytes_max }
    }

    /// Adds the pairs that a head has of these `names`.
    pub(super) fn add(
        &mut self,
        state: &State,
        names: impl Iterator<Item = NameId>,
        series: &PairSeries,
    ) {
        let mut names: Vec<NameId> = names.collect();
        names.sort_unstable_by_key(|name| state.index.name_text(*name));
        names.into_iter().for_each(|name| self.add_name(state, name, series));
    }

    fn add_name(&mut self, state: &State, name: NameId, series: &PairSeries) {
        let text = state.index.name_text(name);
        let Some(mut hashes) = self.hashes(text) else { return };
        let mut label = self.labels.remove(text).unwrap_or_default();
        for pair in state.index.pairs_of(name) {
            let count = series.count(state, *pair);
            if count == 0 {
                continue;
            }
            if *hashes.start() == 0 {
                label.index_bytes += state.index.pair_bytes(*pair);
            }
            let value = state.index.value(*pair);
            if !hashes.contains(&value_hash(value)) {
                continue;
            }
            let known = label.series_by_value.entry_ref(value).or_default();
            self.bytes += if *known == 0 { VALUE_BYTES + value.len() } else { 0 };
            *known += u64::from(count);
            if self.bytes > self.bytes_max {
                self.labels.insert(text.to_owned(), label);
                self.shrink();
                let Some(fewer) = self.hashes(text) else { return };
                hashes = fewer;
                label = self.labels.remove(text).unwrap_or_default();
            }
        }
        if label.index_bytes > 0 || !label.series_by_value.is_empty() {
            self.labels.insert(text.to_owned(), label);
        }
    }

    fn hashes(&self, name: &str) -> Option<RangeInclusive<u64>> {
        PairPosition::hashes(name, self.after, self.upto.as_ref())
    }

    /// Leaves the last names to the next pass, or half of the hashes of the only one.
    fn shrink(&mut self) {
        while self.bytes > self.bytes_max / 4 * 3 && self.labels.len() > 1 {
            self.bytes -= self.labels.pop_last().map_or(0, |(_, label)| label.bytes());
            self.upto = self.labels.keys().next_back().map(PairPosition::end_of);
        }
        let Some(name) = self.labels.keys().next().cloned() else { return };
        let Some(hashes) = self.hashes(&name).filter(|_| self.bytes > self.bytes_max) else {
            return;
        };
        let hash = hashes.start().midpoint(*hashes.end());
        if let Some(label) = self.labels.get_mut(&name) {
            label.series_by_value.retain(|value, _| value_hash(value) <= hash);
            self.bytes = label.bytes();
        }
        self.upto = Some(PairPosition { name, hash });
    }

    /// Puts the pairs into `partial`.
    pub(super) fn finish(self, partial: PartialCardinality) -> PartialCardinality {
        let labels = self.labels.into_iter().map(|(name, label)| {
            let values = label.series_by_value.into_iter();
            let values = values.map(|(name, count)| Count { name, count }).collect();
            LabelCardinality { name, bytes: label.index_bytes, values }
        });
        PartialCardinality { labels: labels.collect(), upto: self.upto, ..partial }
    }
}
