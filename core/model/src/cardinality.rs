//! The causes of a tenant's series, put together from the counts of each node.
//!
//! ```text
//!  each node ─► PartialCardinality: the next label pairs ─► CardinalityMerger ─► Cardinality
//!     ▲                                                            │
//!     └────────── pairs after the last position that all have reached ◄──┘
//! ```
//!
//! A value that two partitions have is still one value, so numbers of values do not add up: the values themselves have to
//! meet. They do so in passes of bounded size, in the order of [`PairPosition`].

mod labels;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64;

use crate::TimeRange;
use crate::labels::METRIC_NAME;

pub use labels::{
    CountedLabel, LabelCardinalityMerger, LabelCardinalityQuery, SelectedCardinality,
    labels_too_large,
};

/// The size of a node's answer in one pass, unless it has millions of label pairs.
pub const PASS_BYTES: usize = 7 << 20;

/// A place among label pairs, which are ordered by their names, and then by the [hashes](value_hash) of their values. So a
/// name with many values can be counted in several passes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PairPosition {
    /// The label name.
    pub name: String,
    /// The hash of a value.
    pub hash: u64,
}

/// What the series of a tenant are made of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cardinality {
    /// Active series.
    pub series: u64,
    /// Distinct label pairs, over all partitions.
    pub label_pairs: u64,
    /// Chunks that are still written to.
    pub open_chunks: u64,
    /// From the oldest to the newest sample in these; `None` without samples.
    pub range: Option<TimeRange>,
    /// Metrics by their series.
    pub series_by_metric: Vec<Count>,
    /// Label names by their distinct values.
    pub values_by_name: Vec<Count>,
    /// Label names by the bytes of memory that they take.
    pub bytes_by_name: Vec<Count>,
    /// Label pairs, as `name=value`, by the series that have them.
    pub series_by_pair: Vec<Count>,
}

/// How often there is something. Lists of these descend, and ascend by name where counts are equal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Count {
    /// What.
    pub name: String,
    /// How often, or how large.
    pub count: u64,
}

/// What some partitions have of a tenant's series, as far as it was counted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartialCardinality {
    /// Active series. This number and the next two are returned with the first names only.
    pub series: u64,
    /// Chunks that are still written to.
    pub open_chunks: u64,
    /// From the oldest to the newest sample in these.
    pub range: Option<TimeRange>,
    /// Label names, ascending.
    pub labels: Vec<LabelCardinality>,
    /// The last position that was counted, if there may be pairs after it.
    pub upto: Option<PairPosition>,
}

/// One label name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelCardinality {
    /// The name.
    pub name: String,
    /// The bytes of memory that it takes, if this pass begins the name.
    pub bytes: u64,
    /// The label's values in this pass, each with its number of series, in no particular order.
    pub values: Vec<Count>,
}

/// Puts a [`Cardinality`] together.
#[derive(Debug)]
pub struct CardinalityMerger {
    found: Cardinality,
    pages: LabelPages,
    /// The name that was counted last, which the next pass may continue.
    last: Option<NameTotals>,
    metrics: Largest,
    values: Largest,
    bytes: Largest,
    pairs: Largest,
}

#[derive(Debug)]
struct NameTotals {
    name: String,
    values: u64,
    bytes: u64,
}

/// Joins the answers of several nodes, pass by pass.
#[derive(Debug, Default)]
struct LabelPages {
    /// The last position that all have reached.
    counted: Option<PairPosition>,
}

/// The largest of all counts that are offered, with their names.
#[derive(Debug)]
struct Largest {
    top: usize,
    /// The least of them first, and of those the last by name.
    heap: BinaryHeap<Reverse<(u64, Reverse<String>)>>,
}

/// The hash by which the values of a label are ordered. All versions must agree on it.
#[must_use]
pub fn value_hash(value: &str) -> u64 {
    xxh3_64(value.as_bytes())
}

impl PairPosition {
    /// The position after all values of `name`.
    #[must_use]
    pub fn end_of(name: impl Into<String>) -> Self {
        Self { name: name.into(), hash: u64::MAX }
    }

    /// Whether values of its name may follow.
    #[must_use]
    pub const fn is_within_name(&self) -> bool {
        self.hash < u64::MAX
    }

    /// The hashes of the values of `name` in a pass that begins `after` one position and ends with `upto`, if there are any.
    #[must_use]
    pub fn hashes(
        name: &str,
        after: Option<&Self>,
        upto: Option<&Self>,
    ) -> Option<RangeInclusive<u64>> {
        let first = match after {
            Some(after) if name < after.name.as_str() => return None,
            Some(after) if name == after.name => after.hash.checked_add(1)?,
            _ => 0,
        };
        let last = match upto {
            Some(upto) if name > upto.name.as_str() => return None,
            Some(upto) if name == upto.name => upto.hash,
            _ => u64::MAX,
        };
        Some(first..=last)
    }
}

impl CardinalityMerger {
    /// Has counted nothing yet; each list will have the `top` largest.
    #[must_use]
    pub fn new(top: usize) -> Self {
        let [metrics, values, bytes, pairs] = std::array::from_fn(|_| Largest::new(top));
        let pages = LabelPages::default();
        Self { found: Cardinality::default(), pages, last: None, metrics, values, bytes, pairs }
    }

    /// The position after which the next answers have to begin; `None` for the first ones.
    #[must_use]
    pub const fn counted(&self) -> Option<&PairPosition> {
        self.pages.counted.as_ref()
    }

    /// Adds the answers of all nodes. Tells whether there is more to ask for.
    pub fn add(&mut self, answers: Vec<PartialCardinality>) -> bool {
        for PartialCardinality { series, open_chunks, range, .. } in &answers {
            self.found.series = self.found.series.saturating_add(*series);
            self.found.open_chunks = self.found.open_chunks.saturating_add(*open_chunks);
            self.found.range = hull(self.found.range, *range);
        }
        self.pages.join(answers).for_each(|label| self.count(label));
        self.counted().is_some()
    }

    fn count(&mut self, LabelCardinality { name, bytes, values }: LabelCardinality) {
        self.found.label_pairs = self.found.label_pairs.saturating_add(values.len() as u64);
        if self.last.as_ref().is_some_and(|last| last.name != name) {
            self.end_name();
        }
        let begin = || NameTotals { name: name.clone(), values: 0, bytes: 0 };
        let totals = self.last.get_or_insert_with(begin);
        totals.values += values.len() as u64;
        totals.bytes = totals.bytes.saturating_add(bytes);
        for Count { name: value, count: series } in values {
            self.pairs.offer(series, || format!("{name}={value}"));
            if name == METRIC_NAME {
                self.metrics.offer(series, || value);
            }
        }
    }

    fn end_name(&mut self) {
        if let Some(NameTotals { name, values, bytes }) =
            self.last.take().filter(|it| it.values > 0)
        {
            self.values.offer(values, || name.clone());
            self.bytes.offer(bytes, || name);
        }
    }

    /// The result of all passes.
    #[must_use]
    pub fn finish(mut self) -> Cardinality {
        self.end_name();
        Cardinality {
            series_by_metric: self.metrics.into_counts(),
            values_by_name: self.values.into_counts(),
            bytes_by_name: self.bytes.into_counts(),
            series_by_pair: self.pairs.into_counts(),
            ..self.found
        }
    }
}

impl LabelPages {
    /// Returns the pairs that all of `answers` have reached, by name. The others are asked for again.
    fn join(
        &mut self,
        answers: Vec<PartialCardinality>,
    ) -> impl Iterator<Item = LabelCardinality> + use<> {
        let upto = answers.iter().filter_map(|partial| partial.upto.as_ref()).min().cloned();
        let mut labels = BTreeMap::<String, Vec<LabelCardinality>>::new();
        for mut label in answers.into_iter().flat_map(|partial| partial.labels) {
            let hashes = PairPosition::hashes(&label.name, self.counted.as_ref(), upto.as_ref());
            if let Some(hashes) = hashes {
                label.values.retain(|value| hashes.contains(&value_hash(&value.name)));
                labels.entry(label.name.clone()).or_default().push(label);
            }
        }
        self.counted = upto;
        labels.into_values().filter_map(whole)
    }
}

/// One name, of which several have told `parts`.
fn whole(parts: Vec<LabelCardinality>) -> Option<LabelCardinality> {
    let is_shared = parts.len() > 1;
    let mut parts = parts.into_iter();
    let mut label = parts.next()?;
    for part in parts {
        label.bytes = label.bytes.saturating_add(part.bytes);
        label.values.extend(part.values);
    }
    if is_shared {
        label.values = meet(label.values);
    }
    Some(label)
}

/// Makes one of equal values.
fn meet(mut values: Vec<Count>) -> Vec<Count> {
    values.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    values.dedup_by(|later, first| {
        let is_same = later.name == first.name;
        if is_same {
            first.count = first.count.saturating_add(later.count);
        }
        is_same
    });
    values
}

/// The smallest range that holds both.
fn hull(left: Option<TimeRange>, right: Option<TimeRange>) -> Option<TimeRange> {
    let (Some(a), Some(b)) = (left, right) else { return left.or(right) };
    Some(TimeRange::new(a.start_ms.min(b.start_ms), a.end_ms.max(b.end_ms)))
}

impl Largest {
    fn new(top: usize) -> Self {
        Self { top, heap: BinaryHeap::new() }
    }

    /// Takes `count` unless there are enough larger ones; only then `name` is asked for.
    fn offer(&mut self, count: u64, name: impl FnOnce() -> String) {
        let least = self.heap.peek().map_or(0, |Reverse((least, _))| *least);
        if self.heap.len() >= self.top && count < least {
            return;
        }
        self.heap.push(Reverse((count, Reverse(name()))));
        if self.heap.len() > self.top {
            self.heap.pop();
        }
    }

    fn into_counts(self) -> Vec<Count> {
        let sorted = self.heap.into_sorted_vec().into_iter();
        sorted.map(|Reverse((count, Reverse(name)))| Count { name, count }).collect()
    }
}

#[cfg(test)]
mod tests;
