//! Counts label pairs over several heads in bounded memory: one pass keeps the first pairs that fit.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hashbrown::HashMap;
use model::cardinality::{Count, LabelCardinality, PairPosition, PartialCardinality, value_hash};
use model::{TenantId, TimeRange};

use crate::head::Head;
use crate::index::{PairId, TenantNumber};
use crate::select::scan::SelectedSeries;
use crate::select::steps::{Outdated, PairWalk, SteppedRead, step_len};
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

/// Pairs of one label that were copied under the head's lock, and are counted without it.
#[derive(Debug, Default)]
struct CopiedPairs {
    /// Their values, one after the other.
    values: String,
    pairs: Vec<CopiedPair>,
}

#[derive(Debug)]
struct CopiedPair {
    value_len: usize,
    series: u32,
    index_bytes: u64,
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
        let pair_bytes = size_of::<u32>() + size_of::<bool>();
        series * (2 * size_of::<u32>() + hidden_bytes) + state.index.pair_ids() * pair_bytes
    };
    heads.iter().map(of_head).max().unwrap_or_default()
}

impl PairSeries {
    /// Counts the pairs of some series.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(super) fn of(
        read: &mut SteppedRead<'_>,
        series: impl Iterator<Item = u32>,
    ) -> Result<Self, Outdated> {
        let pair_ids = read.state().index.pair_ids();
        let mut counts = read.unlocked(|| vec![0; pair_ids])?;
        read.visit_each(series, |state, series| {
            state.pages.pairs(series).iter().for_each(|pair| counts[*pair as usize] += 1);
        })?;
        Ok(Self::Chosen(counts))
    }

    fn count(&self, state: &State, pair: PairId) -> u32 {
        let all = state.index.postings(pair).len();
        match self {
            Self::All => all,
            // The pair may be newer than the counts.
            Self::Chosen(counts) => counts.get(pair.0 as usize).map_or(0, |count| all.min(*count)),
        }
    }
}

impl CopiedPairs {
    fn push(&mut self, state: &State, pair: PairId, series: u32) {
        if series > 0 {
            let value = state.index.value(pair);
            self.values.push_str(value);
            let index_bytes = state.index.pair_bytes(pair);
            self.pairs.push(CopiedPair { value_len: value.len(), series, index_bytes });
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

    /// Adds the pairs of a head whose names are wanted.
    ///
    /// # Errors
    /// When the read has to start again. The counter is of no use then.
    pub(super) fn add(
        &mut self,
        read: &mut SteppedRead<'_>,
        tenant: TenantNumber,
        is_wanted: impl Fn(&str) -> bool,
        series: &PairSeries,
    ) -> Result<(), Outdated> {
        let index = &read.state().index;
        let names = index.names(tenant).map(|name| index.name_text(name));
        let mut names: Vec<String> = names.filter(|it| is_wanted(it)).map(str::to_owned).collect();
        let pair_ids = index.pair_ids();
        let mut is_visited = read.unlocked(|| {
            names.sort_unstable();
            vec![false; pair_ids]
        })?;
        for name in &names {
            let mut walk = PairWalk::new(tenant, name);
            while self.hashes(name).is_some() {
                let (copied, visited) = copy_step(read.state(), &mut walk, series, &mut is_visited);
                if visited == 0 {
                    break;
                }
                read.count(visited);
                read.unlocked(|| self.add_pairs(name, &copied))?;
            }
        }
        Ok(())
    }

    fn add_pairs(&mut self, text: &str, copied: &CopiedPairs) {
        let Some(mut hashes) = self.hashes(text) else { return };
        let mut label = self.labels.remove(text).unwrap_or_default();
        let mut values = copied.values.as_str();
        for pair in &copied.pairs {
            let value;
            (value, values) = values.split_at(pair.value_len);
            if *hashes.start() == 0 {
                label.index_bytes += pair.index_bytes;
            }
            if !hashes.contains(&value_hash(value)) {
                continue;
            }
            let known = label.series_by_value.entry_ref(value).or_default();
            self.bytes += if *known == 0 { VALUE_BYTES + value.len() } else { 0 };
            *known += u64::from(pair.series);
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

/// Copies the next pairs that have series, and returns how many it has visited. Pairs beyond `is_visited` are new, and omitted.
fn copy_step(
    state: &State,
    walk: &mut PairWalk<'_>,
    series: &PairSeries,
    is_visited: &mut [bool],
) -> (CopiedPairs, usize) {
    let mut copied = CopiedPairs::default();
    let mut visited = 0;
    while visited < step_len()
        && let Some(pairs) = walk.next(&state.index)
    {
        visited += pairs.len();
        for pair in pairs {
            if is_visited.get_mut(pair.0 as usize).is_some_and(|it| !std::mem::replace(it, true)) {
                copied.push(state, *pair, series.count(state, *pair));
            }
        }
    }
    (copied, visited)
}
