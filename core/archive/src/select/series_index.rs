//! The series of a row group in memory, and which of them matchers select.
//!
//! Each refresh of a dashboard asks for them. So a series is the numbers of its label pairs, a fourth of what its labels
//! take, and a matcher looks at each value once, however many series have it.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use model::labels::{METRIC_NAME, put_text};
use model::{Matcher, SeriesKey, TenantId};

use crate::raw::RowSeries;

/// The series of a row group, in the order of its rows.
#[derive(Debug, Default)]
pub(super) struct SeriesIndex {
    /// Label names, ascending.
    names: Texts,
    /// Where the pairs of each name end.
    name_ends: Vec<u32>,
    /// The value of each pair. Pairs are sorted by name, then by value.
    values: Texts,
    /// The pairs of the first series, then those of the next one. Each series' ascend.
    pairs: Vec<u32>,
    /// Where the pairs of each series end.
    series_ends: Vec<u32>,
    /// The pair of each metric name, and where its series end. `None` stands for the series without one.
    metric_ends: Vec<(Option<u32>, u32)>,
    /// Where the rows of each series end.
    row_ends: Vec<u32>,
    /// What the labels of each series are known by, whoever has them.
    keys: Vec<SeriesKey>,
}

/// Texts, one behind the other.
#[derive(Debug, Default)]
struct Texts {
    text: String,
    ends: Vec<usize>,
}

/// What one matcher says about the pairs of its label.
#[derive(Debug)]
struct PairCondition {
    /// The pairs of that label.
    pairs: Range<u32>,
    /// Whether each of them satisfies the matcher.
    satisfied: Vec<bool>,
    /// Whether series without the label do.
    matches_absent: bool,
}

impl SeriesIndex {
    /// The `series` of a row group, in the order of its rows.
    pub(super) fn new(series: &[RowSeries]) -> Self {
        let mut numbers = HashMap::new();
        let mut index = Self::default();
        let (mut previous, mut current) = (Vec::new(), Vec::new());
        let (mut row_end, nobody) = (0, TenantId::anonymous());
        for RowSeries { labels, rows, .. } in series {
            std::mem::swap(&mut previous, &mut current);
            current.clear();
            for (at, pair) in labels.iter().enumerate() {
                // Neighbours have most labels in common.
                let known = previous.get(at).filter(|(known, _)| *known == pair);
                let next = place(numbers.len());
                let number = known
                    .map_or_else(|| *numbers.entry(pair).or_insert(next), |(_, number)| *number);
                current.push((pair, number));
                index.pairs.push(number);
            }
            index.series_ends.push(place(index.pairs.len()));
            row_end += rows;
            index.row_ends.push(place(row_end));
            index.keys.push(SeriesKey::of_encoded(&nobody, labels.encoded()));
        }
        index.sort_pairs(numbers);
        index.metric_ends = index.find_metric_ends();
        index
    }

    /// Gives the pairs, which are numbered as they came, their final numbers.
    fn sort_pairs(&mut self, numbers: HashMap<(&str, &str), u32>) {
        let mut sorted: Vec<_> = numbers.into_iter().collect();
        sorted.sort_unstable();
        let mut renumbered = vec![0; sorted.len()];
        for (number, ((name, value), old)) in sorted.into_iter().enumerate() {
            if self.names.last() != Some(name) {
                self.names.push(name);
                self.name_ends.push(0);
            }
            self.values.push(value);
            if let Some(end) = self.name_ends.last_mut() {
                *end = place(number + 1);
            }
            renumbered[old as usize] = place(number);
        }
        self.pairs.iter_mut().for_each(|pair| *pair = renumbered[*pair as usize]);
        self.pairs.shrink_to_fit();
    }

    /// What it takes in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let numbers = [&self.name_ends, &self.pairs, &self.series_ends, &self.row_ends];
        let numbers: usize =
            numbers.iter().map(|numbers| numbers.capacity() * size_of::<u32>()).sum();
        let keys = self.keys.capacity() * size_of::<SeriesKey>() + size_of_val(&*self.metric_ends);
        size_of::<Self>() + numbers + keys + self.names.memory_bytes() + self.values.memory_bytes()
    }

    /// The series that satisfy all matchers, ascending.
    pub(super) fn find(&self, matchers: &[Matcher]) -> Vec<u32> {
        let conditions: Vec<PairCondition> =
            matchers.iter().map(|matcher| PairCondition::new(self, matcher)).collect();
        if conditions.iter().any(PairCondition::is_never) {
            return Vec::new();
        }
        let of_metric = matchers.iter().zip(&conditions).filter(|(it, _)| it.name() == METRIC_NAME);
        let bounds = of_metric.filter_map(|(_, metric)| metric.bounds());
        let between = self.series_between(bounds);
        let is_open = |(matcher, condition): &(&Matcher, &PairCondition)| {
            matcher.name() != METRIC_NAME || !condition.is_one_run()
        };
        let open: Vec<_> = matchers.iter().zip(&conditions).filter(is_open).collect();
        if open.is_empty() {
            return between.collect();
        }
        let is_selected = |series: &u32| {
            let pairs = self.pairs_of(*series);
            open.iter().all(|(_, condition)| condition.is_satisfied(pairs))
        };
        between.filter(is_selected).collect()
    }

    /// The series that satisfy any of the sets, ascending; all without a set.
    pub(super) fn find_any(&self, matcher_sets: &[Vec<Matcher>]) -> Vec<u32> {
        match matcher_sets {
            [] => self.find(&[]),
            [set] => self.find(set),
            sets => {
                let mut found: Vec<u32> = sets.iter().flat_map(|set| self.find(set)).collect();
                found.sort_unstable();
                found.dedup();
                found
            }
        }
    }

    /// An upper bound for the label values and series that [`Self::find`] examines.
    pub(super) fn search_size(&self, matchers: &[Matcher]) -> usize {
        let values = matchers.iter().map(|matcher| self.pairs_named(matcher.name()).len());
        let of_metric = matchers.iter().filter(|it| it.name() == METRIC_NAME);
        let listed = of_metric.filter(|matcher| matcher.listed().is_some());
        let bounds = listed.filter_map(|metric| PairCondition::new(self, metric).bounds());
        values.sum::<usize>() + self.series_between(bounds).len()
    }

    /// The series whose metric is within all `bounds`. They are adjacent, because series are sorted by metric.
    fn series_between(&self, bounds: impl Iterator<Item = (u32, u32)>) -> Range<u32> {
        bounds.fold(0..place(self.series_ends.len()), |run, (first, last)| {
            let end_before = |pair: u32| {
                let count = self.metric_ends.partition_point(|(metric, _)| *metric < Some(pair));
                self.metric_ends[..count].last().map_or(0, |(_, end)| *end)
            };
            run.start.max(end_before(first))..run.end.min(end_before(last + 1))
        })
    }

    fn find_metric_ends(&self) -> Vec<(Option<u32>, u32)> {
        let (metrics, mut ends) = (self.pairs_named(METRIC_NAME), vec![]);
        for series in 0..place(self.series_ends.len()) {
            let metric = self.pairs_of(series).iter().copied().find(|it| metrics.contains(it));
            ends.pop_if(|(last, _)| *last == metric);
            ends.push((metric, series + 1));
        }
        ends
    }

    /// The rows of a series.
    pub(super) fn rows(&self, series: u32) -> Range<u32> {
        range(&self.row_ends, series as usize)
    }

    /// The same for the same labels in every row group.
    pub(super) fn key(&self, series: u32) -> SeriesKey {
        self.keys[series as usize]
    }

    /// Appends the labels of a series in the encoding of [`model::Labels`].
    pub(super) fn put_labels(&self, series: u32, encoded: &mut Vec<u8>) {
        let mut name = 0;
        for pair in self.pairs_of(series) {
            name += self.name_ends[name..].partition_point(|end| end <= pair);
            put_text(encoded, self.names.get(name));
            put_text(encoded, self.values.get(*pair as usize));
        }
    }

    /// The values of a label that some series have, each once.
    pub(super) fn values_of(&self, name: &str, series: &[u32]) -> impl Iterator<Item = &str> {
        let pairs = self.pairs_named(name);
        let pair = |series: &u32| self.pairs_of(*series).iter().find(|pair| pairs.contains(pair));
        let mut is_found = vec![false; pairs.len()];
        let is_new =
            |pair: &u32| !std::mem::replace(&mut is_found[(pair - pairs.start) as usize], true);
        // The first series of a metric often have all values.
        let found: Vec<u32> =
            series.iter().filter_map(pair).copied().filter(is_new).take(pairs.len()).collect();
        found.into_iter().map(|pair| self.values.get(pair as usize))
    }

    /// The label names that some series have, each once.
    pub(super) fn names_of(&self, series: &[u32]) -> impl Iterator<Item = &str> {
        let found = series.iter().flat_map(|series| self.pairs_of(*series));
        let name = |pair: &u32| self.name_ends.partition_point(|end| end <= pair);
        let found: BTreeSet<usize> = found.map(name).collect();
        found.into_iter().map(|name| self.names.get(name))
    }

    /// All label names.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        (0..self.names.ends.len()).map(|name| self.names.get(name))
    }

    /// All values of a label.
    pub(super) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.pairs_named(name).map(|pair| self.values.get(pair as usize))
    }

    fn pairs_of(&self, series: u32) -> &[u32] {
        let pairs = range(&self.series_ends, series as usize);
        &self.pairs[pairs.start as usize..pairs.end as usize]
    }

    /// The pairs of a label name.
    fn pairs_named(&self, name: &str) -> Range<u32> {
        let names = 0..self.names.ends.len();
        let found = names.clone().find(|at| self.names.get(*at) == name);
        found.map_or(0..0, |name| range(&self.name_ends, name))
    }
}

impl Texts {
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.ends.push(self.text.len());
    }

    fn get(&self, at: usize) -> &str {
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text[start..self.ends[at]]
    }

    /// The position of `text` among some that ascend.
    fn search(&self, mut among: Range<u32>, text: &str) -> Option<u32> {
        while !among.is_empty() {
            let middle = among.start.midpoint(among.end);
            match self.get(middle as usize).cmp(text) {
                Ordering::Less => among.start = middle + 1,
                Ordering::Equal => return Some(middle),
                Ordering::Greater => among.end = middle,
            }
        }
        None
    }

    fn last(&self) -> Option<&str> {
        Some(self.get(self.ends.len().checked_sub(1)?))
    }

    fn memory_bytes(&self) -> usize {
        self.text.capacity() + self.ends.capacity() * size_of::<usize>()
    }
}

impl PairCondition {
    fn new(index: &SeriesIndex, matcher: &Matcher) -> Self {
        let pairs = index.pairs_named(matcher.name());
        let satisfied = match matcher.listed() {
            Some([value]) if matcher.is_positive() => {
                let mut satisfied = vec![false; pairs.len()];
                if let Some(pair) = index.values.search(pairs.clone(), value) {
                    satisfied[(pair - pairs.start) as usize] = true;
                }
                satisfied
            }
            _ => index.values(matcher.name()).map(|value| matcher.matches(value)).collect(),
        };
        Self { pairs, satisfied, matches_absent: matcher.matches_empty() }
    }

    fn is_never(&self) -> bool {
        !self.matches_absent && !self.satisfied.contains(&true)
    }

    /// The first pair and the last one that a series can have; `None` if it can be without any.
    fn bounds(&self) -> Option<(u32, u32)> {
        let first = self.satisfied.iter().position(|is_satisfied| *is_satisfied)?;
        let last = self.satisfied.iter().rposition(|is_satisfied| *is_satisfied)?;
        let pair = |at| self.pairs.start + place(at);
        (!self.matches_absent).then(|| (pair(first), pair(last)))
    }

    /// Whether a series satisfies it exactly if its pair is within the [bounds](Self::bounds).
    fn is_one_run(&self) -> bool {
        !self.matches_absent
            && self.satisfied.chunk_by(PartialEq::eq).filter(|it| it[0]).count() == 1
    }

    fn is_satisfied(&self, pairs: &[u32]) -> bool {
        let pair = pairs.iter().find(|pair| self.pairs.contains(pair));
        pair.map_or(self.matches_absent, |pair| self.satisfied[(pair - self.pairs.start) as usize])
    }
}

/// What stands between one end and the next.
fn range(ends: &[u32], at: usize) -> Range<u32> {
    at.checked_sub(1).map_or(0, |before| ends[before])..ends[at]
}

/// The number of a row, a series or a pair. A row group has at most 65,536 series and a few more.
fn place(at: usize) -> u32 {
    u32::try_from(at).expect("the series of a row group have fewer labels")
}
