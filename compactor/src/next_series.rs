//! The next series of a sorted run, by which runs are merged.

use std::cmp::Ordering;

use archive::raw::compare_series;
use model::Labels;

/// They sort by their series, as files do, and then by the numbers of their runs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NextSeries {
    pub(crate) labels: Labels,
    pub(crate) run: usize,
}

impl Ord for NextSeries {
    fn cmp(&self, other: &Self) -> Ordering {
        compare_series(&self.labels, &other.labels).then(self.run.cmp(&other.run))
    }
}

impl PartialOrd for NextSeries {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
