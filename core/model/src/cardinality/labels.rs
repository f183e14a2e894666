//! How many values the labels of chosen series have, and how many series have each.

use super::{Count, LabelCardinality, LabelPages, Largest, PairPosition, PartialCardinality};
use crate::{Failure, FailureKind};

/// A question about the labels of some series.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelCardinalityQuery {
    /// The label names that it is about; all if there are none.
    pub names: Vec<String>,
    /// Only pairs after this position.
    pub after: Option<PairPosition>,
    /// The most bytes that names and values of an answer may take.
    pub bytes_max: u64,
}

/// What the labels of chosen series are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SelectedCardinality {
    /// All series of the tenant, chosen or not.
    pub series: u64,
    /// Label names, ascending.
    pub labels: Vec<CountedLabel>,
}

/// One label name of chosen series.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CountedLabel {
    /// The name.
    pub name: String,
    /// Its distinct values.
    pub values: u64,
    /// The series that have it.
    pub series: u64,
    /// The values that most series have.
    pub largest: Vec<Count>,
}

/// Puts a [`SelectedCardinality`] together.
#[derive(Debug)]
pub struct LabelCardinalityMerger {
    found: SelectedCardinality,
    pages: LabelPages,
    top: usize,
}

impl LabelCardinalityMerger {
    /// Has counted nothing yet; each name will have its `top` largest values.
    #[must_use]
    pub fn new(top: usize) -> Self {
        Self { found: SelectedCardinality::default(), pages: LabelPages::default(), top }
    }

    /// The position after which the next answers have to begin; `None` for the first ones.
    #[must_use]
    pub const fn counted(&self) -> Option<&PairPosition> {
        self.pages.counted.as_ref()
    }

    /// Adds the answers of all nodes. Tells whether there is more to ask for.
    pub fn add(&mut self, answers: Vec<PartialCardinality>) -> bool {
        let series = answers.iter().map(|partial| partial.series).sum::<u64>();
        self.found.series = self.found.series.saturating_add(series);
        for label in self.pages.join(answers).filter(|label| !label.values.is_empty()) {
            let begun = self.found.labels.pop_if(|last| last.name == label.name);
            self.found.labels.push(CountedLabel::new(label, begun, self.top));
        }
        self.counted().is_some()
    }

    /// What was found.
    #[must_use]
    pub fn finish(self) -> SelectedCardinality {
        self.found
    }
}

impl PartialCardinality {
    /// About how much memory its names and values take.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let values = self.labels.iter().flat_map(|label| &label.values);
        let values = values.map(|value| size_of::<Count>() + value.name.len());
        let names =
            self.labels.iter().map(|label| size_of::<LabelCardinality>() + label.name.len());
        values.chain(names).sum::<usize>() as u64
    }
}

impl CountedLabel {
    /// Counts `label`, together with the part of it that earlier passes have `begun`.
    fn new(label: LabelCardinality, begun: Option<Self>, top: usize) -> Self {
        let mut largest = Largest::new(top);
        let Self { mut values, mut series, largest: earlier, .. } = begun.unwrap_or_default();
        earlier.into_iter().for_each(|Count { name, count }| largest.offer(count, || name));
        for Count { name, count } in label.values {
            values += 1;
            series = series.saturating_add(count);
            largest.offer(count, || name);
        }
        Self { name: label.name, values, series, largest: largest.into_counts() }
    }
}

/// Why labels are not counted that take more than `bytes_max` bytes.
#[must_use]
pub fn labels_too_large(bytes_max: u64) -> Failure {
    let text = format!(
        "label names and values of these series take more than {bytes_max} bytes \
         (label_names_and_values_results_max_size_bytes in --limits.file); select fewer series"
    );
    Failure::new(FailureKind::Execution, "err-varve-cardinality-size", text)
}
