//! The joined samples of partitions and archive, as the kernels read them.

use std::cell::RefCell;
use std::mem::swap;
use std::sync::Arc;

use ::archive::raw::DayBuffer;
use ::archive::select::{ArchivedSamples, ReadCost, SamplePage};
use arrow_array::RecordBatch;
use model::chunk::histogram::Columns;
use model::histogram::ResetHint;
use model::{Histogram, Labels, TimestampMs};
use promql::fragment::Fragment;
use promql::kernel::histogram_rate::HistogramRate;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{SharedRoster, series_index};
use promql::source::{
    HistogramSamples, SampleBlock, SampleScan, SampleSource, Selection, SeriesSamples,
};
use promql::tile::SamplesView;

use super::local_run::ArchivedSource;
use super::merge;
use super::partition_answers::PartitionAnswers;
use super::read_ahead::PageReader;
use super::series_union::SeriesUnion;

/// About how many samples a block has at most, so that they are still in the CPU's cache when the kernel reads them.
pub(crate) const BLOCK_SAMPLES_MAX: usize = 8_192;

/// The samples of one selection, to be scanned once.
#[derive(Debug)]
pub(super) struct JoinedSamples {
    union: SeriesUnion,
    /// What partitions have sent.
    tiles: Vec<RecordBatch>,
    /// Where the samples of each series are there, in the order of the series.
    rows: Vec<PartitionRow>,
    /// Those of the archive.
    archived: RefCell<PageReader<SamplePage>>,
}

/// The samples that a partition has of a series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PartitionRow {
    series: u32,
    tile: u32,
    row: u32,
}

struct JoinedScan<'a> {
    samples: &'a JoinedSamples,
    tiles: Vec<SamplesView<'a>>,
    /// The next series.
    next: usize,
    /// The next one of the archive, and the next row of a partition.
    next_archived: usize,
    next_row: usize,
    /// `None` if no series may have its histograms in columns.
    histogram_rate: Option<HistogramRate>,
}

/// The histograms that a partition has sent of a series.
#[derive(Debug, Default)]
struct SentHistograms {
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<Arc<Histogram>>,
}

impl JoinedSamples {
    /// Its series, in the order of the archive.
    pub(super) const fn roster(&self) -> &SharedRoster {
        &self.union.roster
    }

    /// Joins what partitions have `sent` with the series whose samples `archived` reads.
    ///
    /// # Errors
    /// When the query may not go on, or a tile is malformed, which would be a bug.
    pub(super) fn new(
        sent: PartitionAnswers,
        series: Vec<Labels>,
        archived: PageReader<SamplePage>,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let union = SeriesUnion::new(series, sent.rosters(), meter)?;
        let mut rows = vec![];
        for (tile, (partition, batch)) in sent.tiles.iter().enumerate() {
            let (tile, view) = (series_index(tile), SamplesView::new(batch)?);
            meter.charge(view.len() * size_of::<PartitionRow>())?;
            let places = &union.others[*partition];
            let located = view.series().iter().zip(0..);
            rows.extend(located.map(|(series, row)| PartitionRow {
                series: places[*series as usize],
                tile,
                row,
            }));
        }
        rows.sort_unstable();
        let tiles = sent.tiles.into_iter().map(|(_, tile)| tile).collect();
        Ok(Self { union, tiles, rows, archived: RefCell::new(archived) })
    }

    fn scan(
        &self,
        histogram_rate: Option<HistogramRate>,
    ) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let tiles = self.tiles.iter().map(SamplesView::new).collect::<Result<_, _>>()?;
        let (next, next_archived, next_row) = (0, 0, 0);
        Ok(Box::new(JoinedScan {
            samples: self,
            tiles,
            next,
            next_archived,
            next_row,
            histogram_rate,
        }))
    }
}

impl ArchivedSource for JoinedSamples {
    fn cost(&self) -> ReadCost {
        self.archived.borrow().cost
    }
}

impl SampleSource for JoinedSamples {
    /// Everything was selected before: for the fragment whose samples these are.
    fn select(&self, _: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        self.scan(None)
    }

    fn select_fragment(&self, fragment: &Fragment) -> Result<Box<dyn SampleScan + '_>, OpError> {
        self.scan(HistogramRate::of_fragment(fragment))
    }
}

impl SampleScan for JoinedScan<'_> {
    fn roster(&self) -> SharedRoster {
        SharedRoster::clone(&self.samples.union.roster)
    }

    fn next(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<bool, OpError> {
        block.clear();
        let series = self.samples.union.roster.len();
        while self.next < series && block.len() < samples_hint.min(BLOCK_SAMPLES_MAX) {
            self.append(block)?;
            block.close_series(series_index(self.next));
            self.next += 1;
        }
        Ok(!block.series.is_empty())
    }
}

impl JoinedScan<'_> {
    /// Appends the samples of the next series.
    fn append(&mut self, block: &mut SampleBlock) -> Result<(), OpError> {
        let JoinedSamples { union, rows, archived, .. } = self.samples;
        let series = series_index(self.next);
        let is_archived = union.archived.get(self.next_archived) == Some(&series);
        let (start, mut columns) = (block.values.len(), Columns::default());
        if is_archived {
            let mut pages = archived.borrow_mut();
            let page = pages.page()?;
            columns = with_numbers(block, |numbers| page.take(numbers)).unwrap_or_default();
        }
        self.next_archived += usize::from(is_archived);
        let rows = &rows[self.next_row..];
        let rows = &rows[..rows.iter().take_while(|row| row.series == series).count()];
        self.next_row += rows.len();
        if rows.is_empty() && columns.is_empty() {
            return Ok(());
        }
        let histograms = rows.iter().map(|row| self.histograms(*row));
        let histograms = histograms.collect::<Result<Vec<_>, _>>()?;
        let sent = rows.iter().zip(&histograms).map(|(row, histograms)| {
            let (tile, row) = (&self.tiles[row.tile as usize], row.row as usize);
            let (timestamps_ms, values) = tile.samples(row);
            let SentHistograms { timestamps_ms: at_ms, values: sent } = histograms;
            let histograms = HistogramSamples {
                timestamps_ms: at_ms,
                starts_ms: tile.histogram_starts(row),
                values: sent,
            };
            let (starts_ms, plain) = (tile.starts(row), SeriesSamples::default());
            SeriesSamples { timestamps_ms, values, starts_ms, histograms, ..plain }
        });
        if let Some(rate) = self.histogram_rate
            && let Some(later) = continuation(&columns, &block.values[start..], sent.clone())
        {
            append_columns(rate, columns, later, start, block);
            return Ok(());
        }
        let mut own = ArchivedSamples { histograms: (&columns).into(), ..Default::default() };
        // Only the archived floats that the other samples do not follow are taken out again and merged.
        let has_histograms = !own.histograms.values.is_empty()
            || histograms.iter().any(|sent| !sent.values.is_empty());
        let sent_ms = sent.clone().filter_map(|sent| sent.timestamps_ms.first()).min();
        let stays = |t: &TimestampMs| !has_histograms && sent_ms.is_none_or(|sent_ms| t < sent_ms);
        let end = start + block.timestamps_ms[start..].partition_point(stays);
        own.numbers = with_numbers(block, |numbers| numbers.split_off(end));
        // Of two values for one timestamp the archive's counts.
        let parts: Vec<_> = std::iter::once(samples_of(&own)).chain(sent).collect();
        merge::append(&parts, block);
        Ok(())
    }

    fn histograms(&self, row: PartitionRow) -> Result<SentHistograms, OpError> {
        let sent = self.tiles[row.tile as usize].histograms(row.row as usize)?;
        let (timestamps_ms, values) =
            sent.into_iter().map(|(t, value)| (t, Arc::new(value))).unzip();
        Ok(SentHistograms { timestamps_ms, values })
    }
}

/// The histograms that a partition has `sent` of a series, if these only continue the archived ones, and nothing has to be
/// merged with them.
fn continuation<'a>(
    archived: &Columns,
    archived_floats: &[f64],
    mut sent: impl Iterator<Item = SeriesSamples<'a>>,
) -> Option<HistogramSamples<'a>> {
    let last_ms = archived.timestamps_ms.last()?;
    let Some(only) = sent.next() else { return Some(HistogramSamples::default()) };
    let is_later = only.histograms.timestamps_ms.first().is_some_and(|t| t > last_ms);
    let is_alone = sent.next().is_none() && archived_floats.is_empty() && only.values.is_empty();
    (is_later && is_alone).then_some(only.histograms)
}

/// Appends the archived histograms of a series and `later` ones, as columns if `rate` accepts them. The floats of the series
/// begin at `start`.
fn append_columns(
    rate: HistogramRate,
    mut columns: Columns,
    later: HistogramSamples<'_>,
    start: usize,
    block: &mut SampleBlock,
) {
    let archived = columns.len();
    later.append_to(&mut columns);
    // As in `merge::append_run`.
    if let Some(hint) = columns.hints.get_mut(archived).filter(|it| **it != ResetHint::Gauge) {
        *hint = ResetHint::Unknown;
    }
    if rate.accepts(&block.values[start..], &columns) {
        block.push_flat_histograms(&mut columns);
    } else {
        let all = ArchivedSamples { histograms: (&columns).into(), ..Default::default() };
        merge::append_run(samples_of(&all), false, block);
    }
}

/// Lends the floats of `block` to `change`.
fn with_numbers<T>(block: &mut SampleBlock, change: impl FnOnce(&mut DayBuffer<f64>) -> T) -> T {
    let mut exchange = |numbers: &mut DayBuffer<f64>| {
        swap(&mut numbers.timestamps_ms, &mut block.timestamps_ms);
        swap(&mut numbers.values, &mut block.values);
        swap(&mut numbers.starts_ms, &mut block.starts_ms);
    };
    let mut numbers = DayBuffer::default();
    exchange(&mut numbers);
    let result = change(&mut numbers);
    exchange(&mut numbers);
    result
}

fn samples_of(archived: &ArchivedSamples) -> SeriesSamples<'_> {
    let ArchivedSamples { numbers, histograms } = archived;
    SeriesSamples {
        timestamps_ms: &numbers.timestamps_ms,
        values: &numbers.values,
        starts_ms: &numbers.starts_ms,
        histograms: HistogramSamples {
            timestamps_ms: &histograms.timestamps_ms,
            starts_ms: &histograms.starts_ms,
            values: &histograms.values,
        },
        ..SeriesSamples::default()
    }
}
