//! What makes the series of a tenant so many, put together from what each node counts.
//!
//! ```text
//!  each node ─► PartialCardinality: the next label names, with all values ─► CardinalityMerger ─► Cardinality
//!     ▲                                                                             │
//!     └────────────────── names after the last one that all have told ◄─────────────┘
//! ```
//!
//! A value that two partitions have is still one value, so numbers of values do not add up: the values
//! themselves have to meet. They do so some names at a time, so that a question takes the memory of
//! [`LABEL_PAIRS_MAX`] pairs from each node, or that of the one name with the most values.

mod labels;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::TimeRange;
use crate::labels::METRIC_NAME;

pub use labels::{
    CountedLabel, LabelCardinalityMerger, LabelCardinalityQuery, SelectedCardinality,
    labels_too_large,
};

/// After how many label pairs a partial answer ends, with the name that it is at.
pub const LABEL_PAIRS_MAX: usize = 1 << 16;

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
    /// The last name that was looked at, if there are others after it.
    pub upto: Option<String>,
}

/// One label name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelCardinality {
    /// The name.
    pub name: String,
    /// The bytes of memory that it takes.
    pub bytes: u64,
    /// All of its values by the series that have them, in no particular order.
    pub values: Vec<Count>,
}

/// Puts a [`Cardinality`] together.
#[derive(Debug)]
pub struct CardinalityMerger {
    found: Cardinality,
    pages: LabelPages,
    metrics: Largest,
    values: Largest,
    bytes: Largest,
    pairs: Largest,
}

/// Joins what several have told of label names, some names at a time.
#[derive(Debug, Default)]
struct LabelPages {
    /// The last name that all have told.
    counted: Option<String>,
}

/// The largest of all counts that are offered, with their names.
#[derive(Debug)]
struct Largest {
    top: usize,
    /// The least of them first, and of those the last by name.
    heap: BinaryHeap<Reverse<(u64, Reverse<String>)>>,
}

impl CardinalityMerger {
    /// Has counted nothing yet; each list will have the `top` largest.
    #[must_use]
    pub fn new(top: usize) -> Self {
        let [metrics, values, bytes, pairs] = std::array::from_fn(|_| Largest::new(top));
        let pages = LabelPages::default();
        Self { found: Cardinality::default(), pages, metrics, values, bytes, pairs }
    }

    /// The name after which the next answers have to begin; `None` for the first ones.
    #[must_use]
    pub fn counted(&self) -> Option<&str> {
        self.pages.counted.as_deref()
    }

    /// Adds the answers of all nodes. Tells whether there is more to ask for.
    pub fn add(&mut self, answers: Vec<PartialCardinality>) -> bool {
        for PartialCardinality { series, open_chunks, range, .. } in &answers {
            self.found.series = self.found.series.saturating_add(*series);
            self.found.open_chunks = self.found.open_chunks.saturating_add(*open_chunks);
            self.found.range = hull(self.found.range, *range);
        }
        let (labels, upto) = self.pages.join(answers);
        labels.for_each(|label| self.count(label));
        upto.is_some()
    }

    fn count(&mut self, LabelCardinality { name, bytes, values }: LabelCardinality) {
        self.found.label_pairs = self.found.label_pairs.saturating_add(values.len() as u64);
        self.values.offer(values.len() as u64, || name.clone());
        self.bytes.offer(bytes, || name.clone());
        for Count { name: value, count: series } in values {
            self.pairs.offer(series, || format!("{name}={value}"));
            if name == METRIC_NAME {
                self.metrics.offer(series, || value);
            }
        }
    }

    /// What was found.
    #[must_use]
    pub fn finish(self) -> Cardinality {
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
    /// The names that all of `answers` have told, each with everything about it, and the last of them if there are
    /// others to ask for.
    fn join(
        &mut self,
        answers: Vec<PartialCardinality>,
    ) -> (impl Iterator<Item = LabelCardinality> + use<>, Option<String>) {
        let upto = answers.iter().filter_map(|partial| partial.upto.as_ref()).min().cloned();
        let mut labels = BTreeMap::<String, Vec<LabelCardinality>>::new();
        for label in answers.into_iter().flat_map(|partial| partial.labels) {
            // What some have not come to yet, all are asked for once more.
            if upto.as_ref().is_none_or(|upto| label.name <= *upto) {
                labels.entry(label.name.clone()).or_default().push(label);
            }
        }
        self.counted = upto.clone().or_else(|| self.counted.take());
        (labels.into_values().filter_map(whole), upto)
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
