//! The labels of the series of a scan, which are wanted long after these were found, and only by some queries.

use model::Labels;
use model::labels::LabelsWriter;
use model::prefetch::PREFETCHED_SERIES;
use promql::ast::Grouping;
use promql::bind::GroupMap;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster};

use crate::evicted::PairReader;
use crate::head::Head;
use crate::index::PairId;
use crate::select::evicted::{SERIES_UNDER_LOCK, unreadable};
use crate::select::groups::Groups;
use crate::select::scan::{SelectedSeries, has_moved};
use crate::state::State;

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

    /// Keeps the pairs of an evicted series; refs ascend. Returns how many bytes that takes.
    pub(crate) fn keep(&mut self, series: u32, pairs: &[u32]) -> usize {
        self.pairs.extend_from_slice(pairs);
        self.evicted.push((series, self.pairs.len()));
        size_of::<(u32, usize)>() + size_of_val(pairs)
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
        for part in series.chunks(SERIES_UNDER_LOCK) {
            let (state, start, mut is_whole) = (self.head.read(), labels.len(), true);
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
        // One lock for all of them: between two, a pair's number could come to mean another pair.
        let state = self.head.read();
        let (mut groups, mut reader) =
            (Groups::new(grouping, drops_name, series.len()), PairReader::new(self.head));
        for (at, found) in series.iter().enumerate() {
            let bytes = match groups.is_one() {
                true => groups.add_to_the_one(),
                false => {
                    if at.is_multiple_of(PREFETCHED_SERIES) {
                        groups.prefetch(&state, next_refs(&series[at..]));
                    }
                    let pairs = self.pairs(&state, found.series, &mut reader)?;
                    groups.add(&state, pairs).ok_or_else(has_moved)?
                }
            };
            meter.series(bytes)?;
        }
        groups.finish(&state.index, |bytes| meter.series(bytes))
    }

    #[inline]
    fn pairs<'b>(
        &'b self,
        state: &'b State,
        series: u32,
        reader: &'b mut PairReader<'_>,
    ) -> Result<&'b [u32], OpError> {
        if let Ok(at) = self.evicted.binary_search_by_key(&series, |(series, _)| *series)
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
