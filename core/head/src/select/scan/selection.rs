//! The series that a scan reads, as they were at one instant.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use model::storage::ReadMode;
use model::{SeriesRef, TimeRange};
use promql::fragment::SeriesPage;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};

use super::{LateOfSeries, ScanSnapshot, SelectedSeries, has_moved};
use crate::blocks::MetricHashes;
use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::sealed_chunks::{WINDOW_HOURS, window_hour};
use crate::select::evicted::EvictedSelection;
use crate::select::matching::{MatchStep, Search};
use crate::select::plan::ScanPlan;
use crate::select::scan_labels::ScanLabels;
use crate::select::steps::{Outdated, SERIES_UNDER_LOCK, SteppedRead};
use crate::state::State;

/// Blocks beyond which a scan would only displace what smaller ones have in the caches.
const CACHED_BLOCKS_MAX: usize = 16_384;

/// The selected series of one head.
#[derive(Debug)]
pub(crate) struct HeadSelection<'a> {
    pub(super) head: &'a Head,
    /// Keeps the chunks of the snapshot on disk.
    _running: Arc<()>,
    pub(super) snapshot: ScanSnapshot,
    /// How many windows in its range had sealed samples at the start; at least 1.
    pub(super) windows: usize,
    /// Whether it has more than [`CACHED_BLOCKS_MAX`]. Known once all series are.
    is_large: OnceLock<bool>,
    /// Ascending.
    pub(super) series: Vec<SelectedSeries>,
    pub(super) late: BTreeMap<u32, LateOfSeries>,
    pub(super) labels: ScanLabels<'a>,
}

impl<'a> HeadSelection<'a> {
    /// A selection without series, whose instant is `state`.
    pub(crate) fn new(head: &'a Head, state: &State, range: TimeRange, plan: ScanPlan) -> Self {
        let snapshot = ScanSnapshot::new(state, range, plan);
        let hours = state.sealed.windows().range(window_hour(snapshot.range.start_ms)..);
        let last_hour = window_hour(snapshot.range.end_ms);
        let windows = hours.take_while(|(hour, _)| **hour <= last_hour).count().max(1);
        Self {
            head,
            _running: Arc::clone(&head.scans),
            snapshot,
            windows,
            is_large: OnceLock::new(),
            series: Vec::new(),
            late: BTreeMap::new(),
            labels: ScanLabels::new(head),
        }
    }

    /// Adds the series in memory that `search` finds, or those of them that are on `page`, and returns the evicted ones.
    /// `search` gets the state of the selection's instant.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn find(
        &mut self,
        read: &mut SteppedRead<'_>,
        search: impl FnOnce(&mut SteppedRead<'_>) -> Result<Search, Outdated>,
        page: Option<&SeriesPage>,
    ) -> Result<EvictedSelection<'a>, Outdated> {
        let range = self.snapshot.range;
        let search = if range.is_empty() { Search::default() } else { search(read)? };
        let mut matches = search.matches(self.head, read, range)?;
        while let Some(step) = matches.next(read, || self.reserve(SERIES_UNDER_LOCK))? {
            self.add(read.state(), &step, page);
        }
        Ok(matches.into_evicted())
    }

    /// Makes room for more series. Growing a long list takes too long to do it under the head's lock.
    fn reserve(&mut self, series: usize) {
        self.series.reserve(series);
        self.snapshot.deletes.reserve(series);
    }

    pub(super) fn add(&mut self, state: &State, step: &MatchStep, page: Option<&SeriesPage>) {
        let Self { snapshot, series, .. } = self;
        let mut added = Vec::with_capacity(step.refs.len());
        step.put_in_range(state, snapshot.range, &mut added);
        if let Some(page) = page {
            added.retain(|it| page.contains(state.index.texts(state.pages.pairs(it.series))));
        }
        snapshot.filter_in_memory(state, &mut added);
        let mut hashes = MetricHashes::default();
        for found in added.iter_mut().filter(|found| !snapshot.is_answered(found)) {
            let of_labels = || hashes.of(&state.index, state.pages.pairs(found.series));
            found.metric = snapshot.plan.metric.unwrap_or_else(of_labels);
        }
        self.late.extend(step.late_of(state, &added, snapshot.plan.needs_starts));
        match series.capacity() {
            0 => *series = added,
            _ => series.append(&mut added),
        }
    }

    /// Adds the series that were evicted, or those of them that are on `page`. The caller must not hold the head's lock.
    /// `rt` is charged while they are read, and no longer.
    ///
    /// # Errors
    /// When a page cannot be read, the query was canceled or exceeds a limit, or the selection is outdated and must restart.
    pub(crate) fn add_evicted(
        &mut self,
        mut evicted: EvictedSelection<'_>,
        page: Option<&SeriesPage>,
        rt: Option<&dyn OperatorRuntime>,
    ) -> Result<(), OpError> {
        if evicted.is_empty() {
            return Ok(());
        }
        let mut meter = rt.map(Meter::new);
        let mut outcome = Ok(());
        while outcome.is_ok() && !evicted.is_empty() {
            outcome = rt.map_or(Ok(()), OperatorRuntime::check).and_then(|()| {
                let bytes = self.add_evicted_page(&mut evicted, page)?;
                meter.as_mut().map_or(Ok(()), |meter| meter.charge(bytes))
            });
        }
        meter.into_iter().for_each(Meter::release);
        outcome?;
        if !evicted.is_whole() {
            return Err(has_moved());
        }
        // Two ascending runs, which this sort merges.
        self.series.sort_by_key(|found| found.series);
        Ok(())
    }

    /// Returns the bytes that the series take.
    fn add_evicted_page(
        &mut self,
        evicted: &mut EvictedSelection<'_>,
        page: Option<&SeriesPage>,
    ) -> Result<usize, OpError> {
        self.reserve(PAGE_LEN as usize);
        self.labels.reserve_page();
        let before = self.bytes();
        evicted.visit_page(&mut |state, mut found, pairs| {
            if page.is_none_or(|page| page.contains(state.index.texts(pairs)))
                && self.snapshot.filter_evicted(state, &mut found, pairs)
            {
                let of_labels = || MetricHashes::default().of(&state.index, pairs);
                let metric = self.snapshot.plan.metric.unwrap_or_else(of_labels);
                self.series.push(SelectedSeries { metric, ..found });
                self.labels.keep(found.series, pairs);
            }
            Ok(())
        })?;
        Ok(self.bytes() - before)
    }

    /// About how much memory the list of series takes, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(self.series.as_slice()) + self.labels.bytes()
    }

    /// The refs of the series, ascending.
    pub(crate) fn refs(&self) -> Vec<SeriesRef> {
        self.series.iter().map(|found| SeriesRef(found.series)).collect()
    }

    /// The places of the series in each range of `width` refs that has some.
    pub(crate) fn ranges(&self, width: u32) -> Vec<Range<usize>> {
        let mut ranges = Vec::new();
        let mut start = 0;
        while let Some(first) = self.series.get(start) {
            let end = self.series.partition_point(|it| it.series / width <= first.series / width);
            ranges.push(start..end);
            start = end;
        }
        ranges
    }

    /// Whether its chunks and blocks go through the caches.
    pub(super) fn read_mode(&self) -> ReadMode {
        let is_large = *self.is_large.get_or_init(|| {
            self.series.len() * self.windows > CACHED_BLOCKS_MAX
                && self.blocks() > CACHED_BLOCKS_MAX
        });
        if is_large { ReadMode::Uncached } else { ReadMode::Cached }
    }

    /// About how many blocks the series have. With churn, each is in only some of the windows.
    fn blocks(&self) -> usize {
        let first_hour = window_hour(self.snapshot.range.start_ms);
        let of_series = |found: &SelectedSeries| {
            let last_hour = window_hour(self.snapshot.range_of(found).end_ms);
            let hours = last_hour.abs_diff(found.first_hour.max(first_hour));
            self.windows.min((hours / WINDOW_HOURS.unsigned_abs()) as usize + 1)
        };
        self.series.iter().map(of_series).sum()
    }
}
