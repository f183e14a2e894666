//! Series as they were when a selection began, so that it sees one instant although it is made [in steps](super::steps).
//!
//! Before apply changes a series that a selection has not reached yet, it copies what that selection would have noted: the
//! newest sample, and the late ones. This is no part of the replicated state.
//!
//! A selection keeps each series at most once, and only until it gets there. Without one, a frame costs a single check.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::SeriesRef;
use model::frame::{FrameRef, FrameView};
use parking_lot::Mutex;

use crate::command::Command;
use crate::dirty_pages::PAGE_LEN;
use crate::live_refs::LiveRefs;
use crate::select::scan::{LateOfSeries, SelectedSeries, late_of};
use crate::state::State;

/// The series that are preserved for one read, at about 40 bytes each. A read that falls further behind starts again.
const PRESERVED_SERIES_MAX: usize = 1 << 20;

/// The reads of a state that have released its lock, and are not outdated.
#[derive(Debug, Default)]
pub(crate) struct SteppedReads(Mutex<Vec<ReadRegistration>>);

/// One of these reads. The state has a clone.
#[derive(Debug, Clone)]
pub(crate) struct ReadRegistration(Arc<Mutex<PreservedPages>>);

/// A series at a read's instant. One that did not exist has no samples.
#[derive(Debug, Clone)]
pub(crate) struct FormerSeries {
    pub(crate) noted: SelectedSeries,
    pub(crate) late: Option<Arc<LateOfSeries>>,
}

#[derive(Debug)]
struct PreservedPages {
    /// The read does not need the pages before this one.
    first: u32,
    by_number: BTreeMap<u32, PreservedPage>,
    /// The number of series in all pages.
    series: usize,
}

#[derive(Debug, Default)]
struct PreservedPage {
    slots: LiveRefs,
    series: Vec<FormerSeries>,
}

impl SteppedReads {
    /// Adds a read that needs the series from `first_page` on as they are now.
    pub(crate) fn register(&self, first_page: u32) -> ReadRegistration {
        let registration = ReadRegistration(Arc::new(Mutex::new(PreservedPages::new(first_page))));
        let mut reads = self.0.lock();
        reads.retain(ReadRegistration::is_running);
        reads.push(registration.clone());
        registration
    }

    pub(crate) fn contains(&self, read: &ReadRegistration) -> bool {
        self.0.lock().iter().any(|other| Arc::ptr_eq(&other.0, &read.0))
    }

    pub(crate) fn remove(&self, read: &ReadRegistration) {
        self.0.lock().retain(|other| !Arc::ptr_eq(&other.0, &read.0));
    }

    /// Outdates all reads, unless they can follow what `command` changes.
    pub(crate) fn before(&mut self, command: &Command<'_>) {
        match command {
            Command::Frames(_)
            | Command::SealPages(_)
            | Command::Purge
            | Command::ForgetForeign { .. }
            | Command::BeginSplit(_)
            | Command::Limits { .. }
            | Command::Digest
            | Command::WriteRecords(_)
            | Command::Forwarded(_) => {}
            _ => self.0.get_mut().clear(),
        }
    }

    /// Preserves ascending series for all reads, and outdates those that have too many.
    fn add(&mut self, former: &[FormerSeries]) {
        self.0.get_mut().retain(|read| read.add(former) <= PRESERVED_SERIES_MAX);
    }

    /// The first page that any read still needs.
    fn first_page(&mut self) -> Option<u32> {
        let reads = self.0.get_mut();
        reads.retain(ReadRegistration::is_running);
        reads.iter().map(|read| read.0.lock().first).min().filter(|first| *first < u32::MAX)
    }
}

impl PreservedPages {
    const fn new(first: u32) -> Self {
        Self { first, by_number: BTreeMap::new(), series: 0 }
    }
}

impl ReadRegistration {
    /// Discards what is preserved, and starts again with the page `first`.
    pub(crate) fn preserve_from(&self, first: u32) {
        *self.0.lock() = PreservedPages::new(first);
    }

    /// Removes the series up to the page `last`, and returns them in ascending order.
    pub(crate) fn take_until(&self, last: u32) -> Vec<FormerSeries> {
        let mut pages = self.0.lock();
        pages.first = last + 1;
        let mut former = Vec::new();
        while let Some(page) = pages.by_number.first_entry().filter(|page| *page.key() <= last) {
            former.append(&mut page.remove().series);
        }
        pages.series -= former.len();
        former.sort_unstable_by_key(|series| series.noted.series);
        former
    }

    fn is_running(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Keeps those of the ascending series that it does not have in an earlier version. Returns how many it has in all.
    fn add(&self, former: &[FormerSeries]) -> usize {
        let pages = &mut *self.0.lock();
        let number_of = |series: &FormerSeries| series.noted.series / PAGE_LEN;
        let start = former.partition_point(|series| number_of(series) < pages.first);
        for run in former[start..].chunk_by(|a, b| number_of(a) == number_of(b)) {
            let page = pages.by_number.entry(number_of(&run[0])).or_default();
            for series in run {
                let slot = series.noted.series % PAGE_LEN;
                if !page.slots.has(slot) {
                    page.slots.insert(slot);
                    page.series.push(series.clone());
                    pages.series += 1;
                }
            }
        }
        pages.series
    }
}

impl State {
    /// Preserves the series of a frame. Its new series exist, with `new_refs`, and no sample of it is stored yet.
    pub(crate) fn preserve_frame(&mut self, frame: &FrameView<'_>, new_refs: &[SeriesRef]) {
        let histograms = frame.histograms().map(|run| run.series);
        let known = frame.refs().chain(histograms).filter_map(|raw| match FrameRef::decode(raw) {
            FrameRef::Known(series) => Some(series),
            FrameRef::New(_) => None,
        });
        self.preserve(known.chain(new_refs.iter().copied()).map(|series| series.0));
    }

    /// Preserves series that are about to change.
    pub(crate) fn preserve(&mut self, refs: impl Iterator<Item = u32>) {
        let Some(first_page) = self.stepped_reads.first_page() else { return };
        let mut refs: Vec<u32> = refs.filter(|series| series / PAGE_LEN >= first_page).collect();
        refs.sort_unstable();
        refs.dedup();
        let left_before_ms = self.left_before_ms();
        let noted = refs.into_iter().filter_map(|series| {
            let (page, at) = self.pages.find(series)?;
            Some(SelectedSeries::note(series, page, at, left_before_ms))
        });
        let noted: Vec<SelectedSeries> = noted.collect();
        let mut late = late_of(self, &noted, true);
        let former = noted
            .into_iter()
            .map(|noted| FormerSeries { noted, late: late.remove(&noted.series).map(Arc::new) });
        let former: Vec<FormerSeries> = former.collect();
        self.stepped_reads.add(&former);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::blocks::MetricHash;

    fn former(refs: Range<u32>) -> Vec<FormerSeries> {
        let noted = |series| SelectedSeries {
            series,
            metric: MetricHash::default(),
            first_hour: 0,
            last_ms: 0,
            last_bits: 0,
            newest_is_float: true,
        };
        refs.map(|series| FormerSeries { noted: noted(series), late: None }).collect()
    }

    #[test]
    fn only_a_read_that_falls_too_far_behind_is_outdated() {
        let count = u32::try_from(PRESERVED_SERIES_MAX).unwrap();
        let mut reads = SteppedReads::default();
        let stalled = reads.register(0);
        let advancing = reads.register(0);
        reads.add(&former(0..count));
        assert!(reads.contains(&stalled));
        advancing.take_until(0);
        reads.add(&former(count..count + 1));
        assert_eq!([reads.contains(&stalled), reads.contains(&advancing)], [false, true]);
    }
}
