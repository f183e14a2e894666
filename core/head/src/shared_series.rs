//! The series of a partition as of one log entry, for a checkpoint or a digest that is computed beside later commands.
//!
//! Taking them copies no samples. A command copies a page only if it changes one that is still shared, so readers release
//! what they have finished.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::histograms::SeriesHistograms;
use crate::late_samples::LateSample;
use crate::pages::{Page, PageSlot};
use crate::ref_map::RefMap;
use crate::start_timestamps::SeriesStarts;
use crate::state::State;

#[derive(Debug)]
pub(crate) struct SharedSeries {
    /// Ascending by number.
    pub(crate) pages: Vec<(u32, PageSlot)>,
    pub(crate) late: RefMap<Vec<LateSample>>,
    pub(crate) side: SideRecords,
}

/// The histograms and start timestamps of the series that have some.
#[derive(Debug)]
pub(crate) struct SideRecords {
    pub(crate) histograms: RefMap<SeriesHistograms>,
    pub(crate) starts: RefMap<SeriesStarts>,
}

impl State {
    /// Shares the pages for which `is_wanted` is true, and the other samples of all series.
    pub(crate) fn share_series(&mut self, is_wanted: impl Fn(u32, &Page) -> bool) -> SharedSeries {
        SharedSeries {
            pages: self.pages.share(is_wanted),
            late: self.late.share(),
            side: SideRecords { histograms: self.histograms.share(), starts: self.starts.share() },
        }
    }
}

impl SideRecords {
    /// The series among `refs` that have histograms or start timestamps.
    pub(crate) fn series(&self, refs: Range<u32>) -> BTreeSet<u32> {
        let histograms = self.histograms.range(refs.clone()).map(|(series, _)| series);
        let starts = self.starts.range(refs).map(|(series, _)| series);
        histograms.chain(starts).collect()
    }

    /// Stops sharing the series before `series`, or most of them.
    pub(crate) fn release_before(&mut self, series: u32) {
        self.histograms.release_before(series);
        self.starts.release_before(series);
    }
}
