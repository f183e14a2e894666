//! Merges series that have the same labels for the reader: stored before and after a sender got its external labels.

use std::collections::BTreeMap;

use model::{Histogram, TimestampMs};

use crate::query::value::ResultRow;

/// The samples of several series, each time once.
#[derive(Debug, Default)]
pub(super) struct MergedSamples {
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    histograms: Vec<(TimestampMs, Histogram)>,
}

impl MergedSamples {
    /// If several have a sample at the same time, that of the first of `rows` is taken.
    pub(super) fn new(rows: Vec<ResultRow<'_>>) -> Self {
        let (mut numbers, mut others) = (BTreeMap::new(), BTreeMap::new());
        for row in rows {
            let ResultRow::Samples { timestamps_ms, values, histograms } = row else { continue };
            for (t, value) in timestamps_ms.iter().zip(values) {
                if !others.contains_key(t) {
                    numbers.entry(*t).or_insert(*value);
                }
            }
            for (t, histogram) in histograms {
                if !numbers.contains_key(&t) {
                    others.entry(t).or_insert(histogram);
                }
            }
        }
        let (timestamps_ms, values) = numbers.into_iter().unzip();
        Self { timestamps_ms, values, histograms: others.into_iter().collect() }
    }

    /// All of them.
    pub(super) fn row(&self) -> ResultRow<'_> {
        let Self { timestamps_ms, values, histograms } = self;
        ResultRow::Samples { timestamps_ms, values, histograms: histograms.clone() }
    }
}
