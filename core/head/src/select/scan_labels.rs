//! The labels of the series of a scan, which are wanted long after these were found, and only by some queries.

use model::Labels;
use model::labels::LabelsWriter;
use model::prefetch::PREFETCHED_SERIES;
use promql::ast::Grouping;
use promql::bind::GroupMap;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster};

use crate::dirty_pages::PAGE_LEN;
use crate::evicted::PairReader;
use crate::head::Head;
use crate::index::PairId;
use crate::select::evicted::unreadable;
use crate::select::groups::Groups;
use crate::select::scan::{SelectedSeries, has_moved};
use crate::select::steps::{end_step, step_len};
use crate::state::State;

/// Pairs of an evicted series for which there is room before the head's lock is taken.
const USUAL_PAIRS: usize = 16;

/// Where a scan gets labels from: the head, and for series that were evicted the pairs that it has read of them.
#[derive(Debug)]
pub(crate) struct ScanLabels<'a> {
    head: &'a Head,
    /// Of the state whose pairs these are.
    state_id: u64,
    /// Refs, ascending, and where the pairs of each end.
    evicted: Vec<(u32, usize)>,
    pairs: Vec<u32>,
}

impl<'a> ScanLabels<'a> {
    /// For a scan that begins now, under the head's lock.
    pub(crate) fn new(head: &'a Head) -> Self {
        Self { head, state_id: head.state_id(), evicted: Vec::new(), pairs: Vec::new() }
    }

    /// Makes room for the series of an evicted page.
    pub(crate) fn reserve_page(&mut self) {
        self.evicted.reserve(PAGE_LEN as usize);
        self.pairs.reserve(PAGE_LEN as usize * USUAL_PAIRS);
    }

    /// Keeps the pairs of an evicted series; refs ascend.
    pub(crate) fn keep(&mut self, series: u32, pairs: &[u32]) {
        self.pairs.extend_from_slice(pairs);
        self.evicted.push((series, self.pairs.len()));
    }

    /// Bytes of all that is kept.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(self.evicted.as_slice()) + size_of_val(self.pairs.as_slice())
    }

    /// Shows `note` the labels, a part after the other, and whether all of its series are still there. One that has left
    /// since the start has no labels.
    ///
    /// # Errors
    /// When `note` says so, or a page cannot be read that has been evicted since the start.
    pub(crate) fn roster(
        &self,
        series: &[SelectedSeries],
        mut note: impl FnMut(&[Labels], bool) -> Result<(), OpError>,
    ) -> Result<SharedRoster, OpError> {
        let mut labels = Vec::with_capacity(series.len());
        let (mut reader, mut buffer) = (PairReader::new(self.head), Vec::new());
        while labels.len() < series.len() {
            let state = self.head.read();
            let start = labels.len();
            let part = self.next_step(&state, &series[start..]);
            let mut is_whole = true;
            // The numbers of pairs are valid only under one lock.
            let mut writer = LabelsWriter::default();
            let texts = |pair| state.index.pair_texts(PairId(pair));
            for (at, found) in part.iter().enumerate() {
                if at.is_multiple_of(PREFETCHED_SERIES) {
                    let refs = next_refs(&part[at..]);
                    state.pages.prefetch_pairs(refs.clone());
                    state.index.prefetch_values(refs.map(|it| state.pages.pairs(it)), &mut buffer);
                }
                let pairs = self.pairs(&state, found.series, &mut reader)?;
                is_whole &= !pairs.is_empty();
                // The first pair is the root.
                labels.push(writer.write(pairs.get(1..).unwrap_or_default(), texts));
            }
            drop(state);
            end_step(part.len());
            note(&labels[start..], is_whole)?;
        }
        Ok(Roster::shared(labels))
    }

    /// The group of each series.
    ///
    /// # Errors
    /// When the query may not go on, or the labels of a series are needed and cannot be had.
    pub(crate) fn groups(
        &self,
        series: &[SelectedSeries],
        grouping: &Grouping,
        drops_name: bool,
        meter: &mut Meter<'_>,
    ) -> Result<GroupMap, OpError> {
        if !grouping.is_without && grouping.labels.is_empty() {
            meter.charge(series.len() * size_of::<u32>())?;
            let groups = Roster::shared(vec![Labels::empty(); series.len().min(1)]);
            return Ok(GroupMap { groups, of: vec![0; series.len()] });
        }
        let mut groups = Groups::new(grouping, drops_name, series.len());
        let mut reader = PairReader::new(self.head);
        let mut first_state_id = None;
        let mut rest = series;
        while !rest.is_empty() {
            // These series have all existed since the selection, so equal numbers mean equal pairs in every step.
            let state = self.head.read();
            if *first_state_id.get_or_insert(self.head.state_id()) != self.head.state_id() {
                return Err(has_moved());
            }
            let part = self.next_step(&state, rest);
            rest = &rest[part.len()..];
            let mut bytes = 0;
            for (at, found) in part.iter().enumerate() {
                if at.is_multiple_of(PREFETCHED_SERIES) {
                    groups.prefetch(&state, next_refs(&part[at..]));
                }
                let pairs = self.pairs(&state, found.series, &mut reader)?;
                bytes += groups.add(&state, pairs).ok_or_else(has_moved)?;
            }
            bytes += groups.write_labels(&state.index);
            drop(state);
            end_step(part.len());
            meter.many_series(part.len(), bytes)?;
            groups.reserve_step();
        }
        Ok(groups.finish())
    }

    /// The first of `series`, as many as one step takes. A page that was evicted after the selection has to be read, and
    /// counts with all of its series.
    fn next_step<'b>(&self, state: &State, series: &'b [SelectedSeries]) -> &'b [SelectedSeries] {
        let series = &series[..series.len().min(step_len())];
        if state.evicted.is_empty() {
            return series;
        }
        let mut count = 0;
        let mut work = 0;
        for run in series.chunk_by(|a, b| a.series / PAGE_LEN == b.series / PAGE_LEN) {
            let first = run[0].series;
            let is_read = state.evicted.find(first).is_some() && self.kept_at(first).is_none();
            count += run.len();
            work += if is_read { PAGE_LEN as usize } else { run.len() };
            if work >= step_len() {
                break;
            }
        }
        &series[..count]
    }

    #[inline]
    fn kept_at(&self, series: u32) -> Option<usize> {
        self.evicted.binary_search_by_key(&series, |(series, _)| *series).ok()
    }

    #[inline]
    fn pairs<'b>(
        &'b self,
        state: &'b State,
        series: u32,
        reader: &'b mut PairReader<'_>,
    ) -> Result<&'b [u32], OpError> {
        if let Some(at) = self.kept_at(series)
            && self.head.state_id() == self.state_id
            && state.has_series(series)
        {
            let start = at.checked_sub(1).map_or(0, |before| self.evicted[before].1);
            return Ok(&self.pairs[start..self.evicted[at].1]);
        }
        reader.pairs(state, series).map_err(|error| unreadable(&error))
    }
}

/// The refs of as many of `series` as are prefetched together.
fn next_refs(series: &[SelectedSeries]) -> impl Iterator<Item = u32> + Clone {
    series[..series.len().min(PREFETCHED_SERIES)].iter().map(|found| found.series)
}
