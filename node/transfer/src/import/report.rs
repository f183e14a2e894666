//! What an import shows while it runs, and at its end.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::source::MISSING_SERIES;

/// What an import loses on [`ImportReport::thinned_days`].
pub const THINNED_LOSS: &str = "their counts, sums, averages, quantiles, changes and the times of extremes are wrong. Minimums, maximums and \
                                the increase of counters are kept if the source runs Varve 0.4.0 or later";

/// What an import is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ImportStage {
    /// It lists the source, and reads files.
    #[default]
    Planning,
    /// It reads and uploads days.
    Uploading,
    /// It waits for compactors.
    Merging,
    /// It waits until all partitions know of the merges.
    Publishing,
    /// It compares the result with the source.
    Verifying,
}

/// How far an import has got.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportProgress {
    /// What it is doing.
    pub stage: ImportStage,
    /// The days of this stage.
    pub days: usize,
    /// How many of them have passed it.
    pub days_done: usize,
    /// Samples and rollups of the source.
    pub samples_read: u64,
}

/// What could not be imported for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SkippedSamples {
    /// How many.
    pub count: u64,
    /// One of them.
    pub example: String,
}

/// The result of an import. Staleness markers are not counted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ImportReport {
    /// Days that this run has imported.
    pub imported_days: usize,
    /// Days that another run had uploaded.
    pub earlier_days: usize,
    /// Samples that are new in Varve.
    pub added_samples: u64,
    /// Samples of times that Varve had already.
    pub existing_samples: u64,
    /// Samples that retention does not keep.
    pub expired_samples: u64,
    /// Samples that were compared with Varve afterwards.
    pub verified_samples: Option<u64>,
    /// The most series of a verified day in which Varve's own samples take the place of some of the source's.
    pub overlapping_series: u64,
    /// Days of which the source has returned only a few samples for each rollup.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub thinned_days: BTreeSet<String>,
    /// What cannot be imported, by reason.
    pub skipped: BTreeMap<&'static str, SkippedSamples>,
    /// Damaged units, and days that have failed or differ. The import is complete only without any.
    pub errors: BTreeSet<String>,
}

impl ImportReport {
    /// Says which series of the source were skipped, wholly or in part. `None` if there are none.
    #[must_use]
    pub fn missing_series(&self) -> Option<String> {
        let skipped = self.skipped.iter().filter(|(what, _)| MISSING_SERIES.contains(*what));
        let parts: Vec<_> = skipped.map(|(what, it)| format!("{} {what}", it.count)).collect();
        let parts = (!parts.is_empty()).then(|| parts.join(" and "))?;
        Some(format!(
            "some series were not imported: skipped {parts}; keep the source if you need them"
        ))
    }

    pub(super) fn add_skipped(&mut self, skipped: &BTreeMap<&'static str, SkippedSamples>) {
        for (what, more) in skipped {
            let entry = self.skipped.entry(what).and_modify(|it| it.count += more.count);
            entry.or_insert_with(|| more.clone());
        }
    }
}
