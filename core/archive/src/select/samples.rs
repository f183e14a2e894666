//! The samples of selected series, in the order of time.

use std::ops::Range;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::{Failure, TimeRange};

use super::catalog::TableKind;
use super::rows::{Decoder, GroupRows, ReadRows, RowPage, RowPart, RowReader};
use super::selection::ArchivedSeries;
use crate::raw::{DayBuffer, FileError, Floats, Histograms, SampleTable, Table};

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
pub struct SampleReader(RowReader<ArchivedSeries>);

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
        SampleReader(RowReader::new(self.clone(), &self.shared, &self.selected, wanted))
    }
}

impl SampleReader {
    /// The samples of the next series, in time order, cut to the range; of at most so many, and of none at the end. What it
    /// took is added to `cost`.
    ///
    /// # Errors
    /// When a file cannot be read, or is damaged.
    pub async fn next(
        &mut self,
        most: usize,
        cost: &mut ReadCost,
    ) -> Result<Vec<ArchivedSamples>, Failure> {
        let RowPage { series, parts } = self.0.next(most, cost).await?;
        let mut all: Vec<ArchivedSamples> = vec![ArchivedSamples::default(); series.len()];
        for RowPart { series: of_part, found } in parts {
            let mut place = 0;
            for (number, ArchivedSamples { numbers, histograms }) in of_part.iter().zip(found) {
                place += series[place..].partition_point(|series| series < number);
                append(&mut all[place].numbers, numbers);
                append(&mut all[place].histograms, histograms);
            }
        }
        for samples in &mut all {
            // Nothing to do, unless a day has a series in several files.
            samples.numbers.sort();
            samples.histograms.sort();
            cost.samples += (samples.numbers.values.len() + samples.histograms.values.len()) as u64;
        }
        Ok(all)
    }
}

impl ReadRows for ArchivedSeries {
    /// Series by series.
    type Found = Vec<ArchivedSamples>;

    fn open<'a>(
        &'a self,
        kind: TableKind,
        rows: GroupRows<'a>,
    ) -> BoxFuture<'a, Result<Decoder<Self::Found>, FileError>> {
        let range = self.selected.range;
        match kind {
            TableKind::Numbers(_) => {
                let found = |numbers| ArchivedSamples { numbers, ..Default::default() };
                decoder::<Floats>(rows, range, found).boxed()
            }
            TableKind::Histograms(_) => {
                let found = |histograms| ArchivedSamples { histograms, ..Default::default() };
                decoder::<Histograms>(rows, range, found).boxed()
            }
        }
    }
}

/// Fetches rows, whose decoder gives what each series has in `range`.
async fn decoder<T: Table>(
    rows: GroupRows<'_>,
    range: TimeRange,
    found: fn(DayBuffer<T::Value>) -> ArchivedSamples,
) -> Result<Decoder<Vec<ArchivedSamples>>, FileError> {
    let mut fetched = rows.fetch::<T>(&[]).await?;
    let mut next = move || {
        let mut samples = DayBuffer::default();
        fetched.append_next(range, &mut samples)?;
        Ok(found(samples))
    };
    Ok(Box::new(move |series, _| (0..series).map(|_| next()).collect()))
}

fn append<V: Clone>(samples: &mut DayBuffer<V>, later: DayBuffer<V>) {
    if samples.values.is_empty() {
        *samples = later;
    } else {
        samples.append(later.samples());
    }
}
