//! The series that a query has selected, and where their samples are.

use std::fmt::Debug;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashMap;
use model::deletes::{Delete, DeleteFilter, DeletedRanges};
use model::{Failure, Labels, Tier, TimeRange};

use super::catalog::TableKind;
use super::row_cache::CacheShare;
use super::row_groups::RowGroup;
use super::series_index::{LabelsHash, SeriesIndex};
use super::series_subset::SeriesSubset;
use super::snapshot::Shared;
use crate::blocking::spawn_blocking;
use crate::failure;
use crate::raw::compare_series;

/// What a selected series takes in memory, beside its labels.
const SERIES_BYTES: usize = 96;

/// A selection up to this size is sorted in less time than it takes to wake another thread.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// How many rollups take about as long to read as a row of raw samples, which has a day of a series.
const RAW_ROW_SIZE: usize = 256;

/// A subset that exceeds its size keeps one in this many of its series.
const SUBSET_STEP: usize = 4;

/// The most series that one series of a subset represents.
const SUBSET_RATIO_MAX: usize = 1 << 30;

/// Decides whether there is memory for the series or labels that a query gathers.
pub trait SelectionLimit: Debug + Send + Sync {
    /// Checks the size of the gathered series or labels, whenever a row group may have changed it.
    ///
    /// # Errors
    /// When the query may not go on.
    fn check(&self, bytes: usize) -> Result<(), Failure>;
}

/// What is gathered from the series of row groups.
pub(super) trait Gathered: Send + 'static {
    /// Its size in memory.
    fn bytes(&self) -> usize;

    /// Whether the search can stop before the remaining row groups.
    fn is_complete(&self) -> bool {
        false
    }
}

/// Series that were selected, whose samples can be read. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ArchivedSeries {
    pub(super) shared: Arc<Shared>,
    pub(super) selected: Arc<SelectedSeries>,
    pub(super) cache: CacheShare,
}

/// What was selected.
#[derive(Debug)]
pub(super) struct SelectedSeries {
    series: Vec<Labels>,
    /// For each series; empty without deletes.
    deleted: Vec<DeletedRanges>,
    /// The rows of the first series, then those of the next one; each series' by table and day.
    rows: Vec<SeriesRows>,
    /// Where the rows of each series end.
    ends: Vec<usize>,
    pub(super) groups: Vec<RowGroup>,
    pub(super) range: TimeRange,
    /// Whether their files are not in the cache yet.
    pub(super) is_cold: bool,
    /// As [`ArchivedSeries::size`].
    pub(super) size: usize,
    /// As [`Selection::subset_ratio`].
    pub(super) subset_ratio: usize,
    /// The query stays charged until this limit is dropped.
    _limit: Option<Arc<dyn SelectionLimit>>,
}

/// The rows of a series in a row group.
#[derive(Debug, Clone)]
pub(super) struct SeriesRows {
    /// Which series, by its place.
    pub(super) series: u32,
    /// Which row group, by its place.
    pub(super) group: u32,
    pub(super) rows: Range<u32>,
}

/// A selection that grows. The same series in several days is one.
#[derive(Debug)]
pub(super) struct Selection {
    known: HashMap<LabelsHash, u32>,
    series: Vec<Labels>,
    rows: Vec<SeriesRows>,
    encoded: Vec<u8>,
    filter: DeleteFilter,
    /// For each series; empty without a filter.
    deleted: Vec<DeletedRanges>,
    /// As [`SelectedSeries::is_cold`].
    pub(super) is_cold: bool,
    /// What all of that takes in memory.
    bytes: usize,
    /// The selection has one in this many series: a power of two, and 1 unless it has become a subset.
    subset_ratio: usize,
    /// The query's limit. Without one, [`failure::SELECTED_BYTES_MAX`] applies.
    limit: Option<Arc<dyn SelectionLimit>>,
}

impl SeriesRows {
    pub(super) const fn range(&self) -> Range<usize> {
        self.rows.start as usize..self.rows.end as usize
    }
}

impl Selection {
    pub(super) fn new(filter: DeleteFilter, limit: Option<Arc<dyn SelectionLimit>>) -> Self {
        Self {
            known: HashMap::new(),
            series: Vec::new(),
            rows: Vec::new(),
            encoded: Vec::new(),
            filter,
            deleted: Vec::new(),
            is_cold: false,
            bytes: 0,
            subset_ratio: 1,
            limit,
        }
    }

    /// The number of selected series.
    pub(super) const fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether a delete matches any of its series.
    pub(super) fn has_deletes(&self) -> bool {
        !self.deleted.iter().all(DeletedRanges::is_empty)
    }

    /// The deletes that do.
    pub(super) fn matching_deletes(&self) -> Vec<Arc<Delete>> {
        let is_matching = |delete: &&Arc<Delete>| {
            let mut series = self.series.iter().zip(&self.deleted);
            series.any(|(labels, deleted)| deleted.covers(delete.range) && delete.matches(labels))
        };
        self.filter.deletes().iter().filter(is_matching).cloned().collect()
    }

    /// As [`Self::add`], only for series that it already has.
    pub(super) fn add_to_known(
        &mut self,
        group: usize,
        index: &SeriesIndex,
        mut found: Vec<u32>,
    ) -> Result<(), Failure> {
        found.retain(|number| self.known.contains_key(&index.key(*number)));
        self.add(group, index, &found, None)
    }

    /// Adds series of the row group at place `group`. Above `bytes_max`, the selection becomes a subset.
    pub(super) fn add(
        &mut self,
        group: usize,
        index: &SeriesIndex,
        found: &[u32],
        bytes_max: Option<usize>,
    ) -> Result<(), Failure> {
        let group = u32::try_from(group).map_err(|_| self.too_large())?;
        for number in found {
            let key = index.key(*number);
            if !key.is_in_subset(self.subset_ratio) {
                continue;
            }
            let series = self.add_series(index, *number, key)?;
            self.rows.push(SeriesRows { series, group, rows: index.rows(*number) });
            self.bytes += size_of::<SeriesRows>();
            if bytes_max.is_some_and(|max| self.bytes > max) && self.subset_ratio < SUBSET_RATIO_MAX
            {
                self.check_limit()?;
                self.reduce_subset();
            }
        }
        self.check_limit()
    }

    /// Adds the labels of the series with this `number` and `key` unless it is known. Returns its number in the selection.
    pub(super) fn add_series(
        &mut self,
        index: &SeriesIndex,
        number: u32,
        key: LabelsHash,
    ) -> Result<u32, Failure> {
        let next = u32::try_from(self.series.len()).map_err(|_| self.too_large())?;
        let series = *self.known.entry(key).or_insert(next);
        if series == next {
            let labels = index.labels(number, &mut self.encoded)?;
            if !self.filter.is_empty() {
                let deleted = self.filter.ranges(&labels);
                self.bytes += size_of::<DeletedRanges>() + size_of_val(deleted.as_slice());
                self.deleted.push(deleted);
            }
            self.bytes += labels_bytes(&labels);
            self.series.push(labels);
        }
        if self.limit.is_none() && self.bytes > failure::SELECTED_BYTES_MAX {
            return Err(self.too_large());
        }
        Ok(series)
    }

    fn check_limit(&self) -> Result<(), Failure> {
        self.limit.as_ref().map_or(Ok(()), |limit| limit.check(self.bytes))
    }

    /// Keeps one in [`SUBSET_STEP`] series. A subset is not read, so it needs no deletes.
    fn reduce_subset(&mut self) {
        self.subset_ratio *= SUBSET_STEP;
        self.filter = DeleteFilter::default();
        self.deleted = Vec::new();
        self.known.retain(|key, _| key.is_in_subset(self.subset_ratio));
        let mut kept: Vec<u32> = self.known.values().copied().collect();
        kept.sort_unstable();
        let mut numbers = vec![None; self.series.len()];
        for (number, series) in (0..).zip(&kept) {
            numbers[*series as usize] = Some(number);
        }
        let renumber =
            |series: &mut u32| numbers[*series as usize].map(|new| *series = new).is_some();
        self.known.retain(|_, series| renumber(series));
        self.rows.retain_mut(|rows| renumber(&mut rows.series));
        self.series = kept.iter().map(|series| self.series[*series as usize].clone()).collect();
        self.bytes = self.series.iter().map(labels_bytes).sum::<usize>() + size_of_val(&*self.rows);
    }

    fn too_large(&self) -> Failure {
        failure::too_large(self.series.len(), "series")
    }

    /// Labels alone.
    pub(super) fn into_labels(self) -> Vec<Labels> {
        self.series
    }

    /// Its series in their order, to be read from `groups` in `range`. Omits those that are deleted throughout.
    pub(super) async fn finish(
        self,
        groups: Vec<RowGroup>,
        range: TimeRange,
    ) -> Result<SelectedSeries, Failure> {
        if self.bytes <= INLINE_BYTES_MAX {
            return Ok(self.sorted(groups, range));
        }
        spawn_blocking(move || self.sorted(groups, range)).await
    }

    fn sorted(self, groups: Vec<RowGroup>, range: TimeRange) -> SelectedSeries {
        let Self { series: found, mut rows, mut deleted, is_cold, subset_ratio, limit, .. } = self;
        let mut order: Vec<u32> = (0..).take(found.len()).collect();
        if deleted.iter().any(|deleted| deleted.covers(range)) {
            order.retain(|series| !deleted[*series as usize].covers(range));
            rows.retain(|rows| !deleted[rows.series as usize].covers(range));
        }
        // Files are in this order, too, so there is little to do.
        order.sort_by(|a, b| compare_series(&found[*a as usize], &found[*b as usize]));
        let mut places = vec![0; found.len()];
        for (place, series) in (0..).zip(&order) {
            places[*series as usize] = place;
        }
        rows.iter_mut().for_each(|rows| rows.series = places[rows.series as usize]);
        rows.sort_by_key(|rows| rows.series);
        let mut ends = vec![0; order.len()];
        for (at, rows) in rows.iter().enumerate() {
            ends[rows.series as usize] = at + 1;
        }
        let series = order.iter().map(|series| found[*series as usize].clone()).collect();
        let size = size_of_rows(&rows, &groups);
        let deleted =
            order.iter().map_while(|series| deleted.get_mut(*series as usize).map(take)).collect();
        SelectedSeries {
            series,
            deleted,
            rows,
            ends,
            groups,
            range,
            is_cold,
            size,
            subset_ratio,
            _limit: limit,
        }
    }
}

impl Gathered for Selection {
    fn bytes(&self) -> usize {
        self.bytes
    }
}

impl SelectedSeries {
    /// In the order of [`compare_series`], each once.
    pub(super) fn series(&self) -> &[Labels] {
        &self.series
    }

    /// The deleted ranges of a series, if it has any.
    pub(super) fn deleted(&self, series: u32) -> Option<&DeletedRanges> {
        self.deleted.get(series as usize).filter(|deleted| !deleted.is_empty())
    }

    /// The rows of some series.
    pub(super) fn rows(&self, series: Range<usize>) -> &[SeriesRows] {
        let end = |series: usize| series.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.rows[end(series.start)..end(series.end)]
    }

    /// The memory that selecting the series at `position` takes.
    pub(super) fn series_bytes(&self, position: usize) -> usize {
        labels_bytes(&self.series[position]) + size_of_val(self.rows(position..position + 1))
    }

    /// As [`ArchivedSeries::bounds`].
    pub(super) fn bounds(&self, shards: usize) -> Vec<Labels> {
        let (mut bounds, mut before) = (vec![], 0);
        for (position, labels) in self.series.iter().enumerate() {
            let next = bounds.len() + 1;
            if next < shards && before > 0 && before * shards >= self.size * next {
                bounds.push(labels.clone());
            }
            before += size_of_rows(self.rows(position..position + 1), &self.groups);
        }
        bounds
    }
}

fn labels_bytes(labels: &Labels) -> usize {
    labels.encoded().len() + SERIES_BYTES
}

fn size_of_rows(rows: &[SeriesRows], groups: &[RowGroup]) -> usize {
    let size = |rows: &SeriesRows| {
        let (TableKind::Numbers(tier) | TableKind::Histograms(tier)) =
            groups[rows.group as usize].kind;
        rows.rows.len() * if tier == Tier::Raw { RAW_ROW_SIZE } else { 1 }
    };
    rows.iter().map(size).sum()
}

impl ArchivedSeries {
    /// The subset that has all selected series.
    #[must_use]
    pub fn subset(&self) -> SeriesSubset {
        SeriesSubset::of(&self.selected)
    }

    /// Marks a bulk read, such as an export. It uses cached rows but adds none, so it cannot evict those of dashboards.
    pub const fn set_bulk(&mut self) {
        self.cache.is_read_only = true;
    }

    /// See [`Self::set_bulk`].
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        self.cache.is_read_only
    }

    /// In the order of [`compare_series`], each once.
    #[must_use]
    pub fn series(&self) -> &[Labels] {
        self.selected.series()
    }

    /// The work of reading all series: one for each rollup, and 256 for a day of a series' raw samples.
    #[must_use]
    pub fn size(&self) -> usize {
        self.selected.size
    }

    /// The ascending bounds between at most this many `shards` of about equal size.
    #[must_use]
    pub fn bounds(&self, shards: usize) -> Vec<Labels> {
        self.selected.bounds(shards)
    }
}
