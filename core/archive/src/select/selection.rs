//! The series that a query has selected, and where their samples are.

use std::collections::HashMap;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use model::{Failure, Labels, SeriesKey, Tier, TimeRange};

use super::catalog::TableKind;
use super::row_cache::CacheShare;
use super::row_groups::RowGroup;
use super::series_index::SeriesIndex;
use super::snapshot::Shared;
use crate::failure;
use crate::raw::compare_series;

/// What a selected series takes in memory, beside its labels.
const SERIES_BYTES: usize = 96;

/// How many rollups take about as long to read as a row of raw samples, which has a day of a series.
const RAW_ROW_SIZE: usize = 256;

/// Decides whether the process has memory for the series or labels that a query gathers.
pub trait SelectionLimit: Debug + Send + Sync {
    /// Is called whenever a row group has made them grow, with their size.
    ///
    /// # Errors
    /// When the query may not go on.
    fn check(&self, bytes: usize) -> Result<(), Failure>;
}

/// What is gathered from the series of row groups.
pub(super) trait Gathered: Send + 'static {
    /// Its size in memory.
    fn bytes(&self) -> usize;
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
#[derive(Debug, Default)]
pub(super) struct Selection {
    known: HashMap<SeriesKey, u32>,
    series: Vec<Labels>,
    rows: Vec<SeriesRows>,
    encoded: Vec<u8>,
    /// What all of that takes in memory.
    bytes: usize,
}

impl SeriesRows {
    pub(super) const fn range(&self) -> Range<usize> {
        self.rows.start as usize..self.rows.end as usize
    }
}

impl Selection {
    /// Adds series of the row group at place `group`.
    pub(super) fn add(
        &mut self,
        group: usize,
        index: &SeriesIndex,
        found: &[u32],
    ) -> Result<(), Failure> {
        let group = u32::try_from(group).map_err(|_| self.too_large())?;
        for number in found {
            let series = self.add_series(index, *number)?;
            self.rows.push(SeriesRows { series, group, rows: index.rows(*number) });
            self.bytes += size_of::<SeriesRows>();
        }
        Ok(())
    }

    /// Adds the labels of a series unless it is known. Returns its number.
    pub(super) fn add_series(&mut self, index: &SeriesIndex, number: u32) -> Result<u32, Failure> {
        let next = u32::try_from(self.series.len()).map_err(|_| self.too_large())?;
        let series = *self.known.entry(index.key(number)).or_insert(next);
        if series == next {
            self.encoded.clear();
            index.put_labels(number, &mut self.encoded);
            let labels = Labels::from_encoded(&self.encoded);
            self.series.push(labels.map_err(|error| failure::bug(&error))?);
            self.bytes += self.encoded.len() + SERIES_BYTES;
        }
        if self.bytes > failure::SELECTED_BYTES_MAX {
            return Err(self.too_large());
        }
        Ok(series)
    }

    fn too_large(&self) -> Failure {
        failure::too_large(self.series.len(), "series")
    }

    /// Labels alone.
    pub(super) fn into_labels(self) -> Vec<Labels> {
        self.series
    }

    pub(super) fn finish(
        self,
        groups: Vec<RowGroup>,
        range: TimeRange,
        is_cold: bool,
    ) -> SelectedSeries {
        let Self { series: found, mut rows, .. } = self;
        // Files are in this order, too, so there is little to do.
        let mut order: Vec<u32> = (0..).take(found.len()).collect();
        order.sort_by(|a, b| compare_series(&found[*a as usize], &found[*b as usize]));
        let mut places = vec![0; found.len()];
        for (place, series) in (0..).zip(&order) {
            places[*series as usize] = place;
        }
        rows.iter_mut().for_each(|rows| rows.series = places[rows.series as usize]);
        rows.sort_by_key(|rows| rows.series);
        let mut ends = vec![0; found.len()];
        for (at, rows) in rows.iter().enumerate() {
            ends[rows.series as usize] = at + 1;
        }
        let series = order.iter().map(|series| found[*series as usize].clone()).collect();
        let size = size_of_rows(&rows, &groups);
        SelectedSeries { series, rows, ends, groups, range, is_cold, size }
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

    /// The rows of some series.
    pub(super) fn rows(&self, series: Range<usize>) -> &[SeriesRows] {
        let end = |series: usize| series.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.rows[end(series.start)..end(series.end)]
    }

    /// How many rollups each series has in each of its row groups.
    pub(super) fn rollup_runs(&self) -> impl Iterator<Item = usize> {
        let is_rolled = |rows: &&SeriesRows| matches!(self.groups[rows.group as usize].kind, TableKind::Numbers(tier) if tier != Tier::Raw);
        self.rows.iter().filter(is_rolled).map(|rows| rows.rows.len())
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

fn size_of_rows(rows: &[SeriesRows], groups: &[RowGroup]) -> usize {
    let size = |rows: &SeriesRows| {
        let (TableKind::Numbers(tier) | TableKind::Histograms(tier)) =
            groups[rows.group as usize].kind;
        rows.rows.len() * if tier == Tier::Raw { RAW_ROW_SIZE } else { 1 }
    };
    rows.iter().map(size).sum()
}

impl ArchivedSeries {
    pub(super) fn new(shared: Arc<Shared>, selected: SelectedSeries) -> Self {
        Self { cache: CacheShare::new(&shared.rows), shared, selected: Arc::new(selected) }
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

    /// The ascending bounds between at most so many `shards` of about equal size.
    #[must_use]
    pub fn bounds(&self, shards: usize) -> Vec<Labels> {
        self.selected.bounds(shards)
    }
}
