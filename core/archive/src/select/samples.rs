//! The samples of selected series, in the order of time.

use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::chunk::histogram::Columns;
use model::{Failure, TimeRange};

use super::catalog::TableKind;
use super::deleted::{remove_floats, remove_from_columns};
use super::row_cache::CachedRows;
use super::rows::{Decoder, GroupRows, ReadRows, RowPage, RowPart, RowReader};
use super::selection::{ArchivedSeries, SelectedSeries};
use crate::blocking::spawn_blocking;
use crate::raw::{DayBuffer, FileError, Histograms, SampleTable};

/// The samples of a series, in time order.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ArchivedSamples {
    /// Its numbers, staleness markers among them.
    pub numbers: DayBuffer<f64>,
    /// Its native histograms.
    pub histograms: DayBuffer<<Histograms as SampleTable>::Value>,
}

/// Reads the samples of selected series in their order.
#[derive(Debug)]
pub struct SampleReader {
    rows: RowReader<ArchivedSeries>,
    selected: Arc<SelectedSeries>,
}

/// The samples of some series, which are taken one at a time. Floats stay packed until then.
#[derive(Debug)]
pub struct SamplePage {
    series: std::vec::IntoIter<u32>,
    parts: Vec<RowPart<PartSamples>>,
    selected: Arc<SelectedSeries>,
}

/// The samples in a row group, series by series.
#[derive(Debug)]
pub(super) enum PartSamples {
    Numbers(Vec<CachedRows>),
    /// Not sorted by time.
    Histograms(Vec<Columns>),
}

/// What reading has taken.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadCost {
    /// Files that were read.
    pub files: u64,
    /// Requests to the store. What is in memory needs none.
    pub requests: u64,
    /// Bytes that these have returned.
    pub bytes: u64,
    /// Samples or rollups that were found.
    pub samples: u64,
}

impl ReadCost {
    /// What both have taken.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self {
            files: self.files + other.files,
            requests: self.requests + other.requests,
            bytes: self.bytes + other.bytes,
            samples: self.samples + other.samples,
        }
    }
}

impl ArchivedSeries {
    /// Reads the samples of some of them, whose ranges ascend and do not overlap.
    #[must_use]
    pub fn reader(&self, wanted: impl IntoIterator<Item = Range<usize>>) -> SampleReader {
        let rows = RowReader::new(self.clone(), &self.shared, &self.selected, wanted);
        SampleReader { rows, selected: Arc::clone(&self.selected) }
    }
}

impl SampleReader {
    /// The samples of the next series, in time order, cut to the range; of at most so many, and of none at the end. What it
    /// took is added to `cost`.
    ///
    /// # Errors
    /// When a file cannot be read, or is damaged.
    #[chassis::boxed]
    pub async fn next(
        &mut self,
        most: usize,
        cost: &mut ReadCost,
    ) -> Result<Vec<ArchivedSamples>, Failure> {
        let mut page = self.next_page(most, cost).await?;
        let next = move || {
            let mut numbers = DayBuffer::default();
            let histograms = DayBuffer::from(&page.take(&mut numbers)?);
            Some(ArchivedSamples { numbers, histograms })
        };
        spawn_blocking(move || std::iter::from_fn(next).collect()).await
    }

    /// As [`Self::next`], for a caller that decodes floats into its own buffer.
    ///
    /// # Errors
    /// When a file cannot be read, or is damaged.
    #[chassis::boxed]
    pub async fn next_page(
        &mut self,
        most: usize,
        cost: &mut ReadCost,
    ) -> Result<SamplePage, Failure> {
        let (RowPage { series, parts }, range) =
            (self.rows.next(most, cost).await?, self.selected.range);
        for part in &parts {
            let samples: usize = match &part.found {
                PartSamples::Numbers(all) => {
                    all.iter().flat_map(CachedRows::packed).map(|row| row.count_in(range)).sum()
                }
                PartSamples::Histograms(all) => all.iter().map(Columns::len).sum(),
            };
            cost.samples += samples as u64;
        }
        Ok(SamplePage { series: series.into_iter(), parts, selected: Arc::clone(&self.selected) })
    }
}

impl SamplePage {
    /// Appends the floats of the next series to those of others, and returns its native histograms; both in time order.
    /// `None` if no series is left.
    pub fn take(&mut self, numbers: &mut DayBuffer<f64>) -> Option<Columns> {
        let (series, start) = (self.series.next()?, numbers.values.len());
        let (mut histograms, mut is_sorted) = (Columns::default(), true);
        for part in &mut self.parts {
            let Some(position) = part.take(series) else { continue };
            match &mut part.found {
                PartSamples::Numbers(all) => {
                    for row in all[position].packed() {
                        let last = numbers.values.len().saturating_sub(1).max(start);
                        row.append_to(self.selected.range, numbers);
                        is_sorted &= numbers.timestamps_ms[last..].iter().take(2).is_sorted();
                    }
                }
                PartSamples::Histograms(all) if histograms.is_empty() => {
                    histograms = std::mem::take(&mut all[position]);
                }
                PartSamples::Histograms(all) => histograms.append(&all[position]),
            }
        }
        // A day may have a series in several rows or files.
        if !is_sorted {
            let mut own = numbers.split_off(start);
            own.sort();
            numbers.append(own.samples());
        }
        histograms.sort();
        if let Some(deleted) = self.selected.deleted(series) {
            remove_floats(numbers, start, deleted);
            remove_from_columns(&mut histograms, deleted);
        }
        Some(histograms)
    }

    /// How many series are left.
    #[must_use]
    pub fn series_left(&self) -> usize {
        self.series.len()
    }

    /// About how much memory it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.found.bytes()).sum()
    }
}

impl PartSamples {
    /// As [`SamplePage::bytes`].
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Numbers(all) => all.iter().map(CachedRows::memory_bytes).sum(),
            Self::Histograms(all) => all.iter().map(Columns::bytes).sum(),
        }
    }
}

impl ReadRows for ArchivedSeries {
    type Found = PartSamples;

    fn open<'a>(
        &'a self,
        kind: TableKind,
        rows: GroupRows<'a>,
    ) -> BoxFuture<'a, Result<Decoder<Self::Found>, FileError>> {
        match kind {
            TableKind::Numbers(_) => {
                async move { Ok(self.cache.samples(rows).await?.map(PartSamples::Numbers)) }.boxed()
            }
            TableKind::Histograms(_) => histograms(rows, self.selected.range).boxed(),
        }
    }
}

/// Fetches rows, whose decoder gives what each series has in `range`.
async fn histograms(
    rows: GroupRows<'_>,
    range: TimeRange,
) -> Result<Decoder<PartSamples>, FileError> {
    let mut fetched = rows.fetch::<Histograms>(&[]).await?;
    let decoder =
        Decoder::new(move |series, _| (0..series).map(|_| fetched.next_columns(range)).collect());
    Ok(decoder.map(PartSamples::Histograms))
}
