//! Joins the rows of series: older steps come from this process, newer ones from the partitions.
//!
//! The rows of the newer steps are held until all older ones have come. They are results, not samples.

use std::sync::Arc;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId};
use futures::stream::{self, StreamExt};
use model::{Failure, TimeRange};
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{SharedRoster, series_index};
use promql::row::RowMut;
use promql::tile::{TileBuilder, TileView, is_absent, series_column};

use super::super::local_run::{LocalRuntime, pass_on};
use super::super::partition_answers::PartitionAnswers;
use super::super::series_union::SeriesUnion;
use super::row_writer::RowWriter;
use crate::query::failure::cut_off;

/// The steps of joined rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowSteps {
    /// How many are older.
    pub(super) older: usize,
    /// How many there are.
    pub(super) all: usize,
    /// Whether the rows of the older ones come in the order of the series.
    pub(super) is_ordered: bool,
}

/// Joins rows as the older ones come.
struct RowJoiner {
    steps: RowSteps,
    /// Where the series of the older rows are in the roster of all.
    places: Vec<u32>,
    newer: NewerRows,
    /// Rows of series before this one are sent.
    next: u32,
    series: u32,
    /// Charged for the newer rows until all are sent.
    rt: Arc<LocalRuntime>,
}

/// The rows of the newer steps, which stay in their tiles.
struct NewerRows {
    steps: RowSteps,
    tiles: Vec<RecordBatch>,
    /// For each series that was not joined yet, the position of its first row in `rows`.
    first: Vec<Option<u32>>,
    /// Sorted by series. While a series moves from one partition to another, both may have some of its steps.
    rows: Vec<NewerRow>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NewerRow {
    series: u32,
    tile: u32,
    row: u32,
}

/// Joins what `older` sends with the rows of `newer`, for which `rt` is charged already.
pub(super) async fn join(
    mut older: FragmentStream,
    newer: &PartitionAnswers,
    steps: RowSteps,
    rt: Arc<LocalRuntime>,
) -> Result<FragmentStream, Failure> {
    let first = older.next().await.ok_or_else(cut_off)??;
    let FragmentMessage::Roster { source, roster, .. } = first else { return Err(cut_off()) };
    let mut meter = Meter::new(&*rt);
    meter.charge(roster.bytes())?;
    let union = SeriesUnion::new(roster.series.clone(), newer.rosters(), &mut meter)?;
    let rows = NewerRows::new(newer, &union, steps, &mut meter)?;
    meter.finish()?;
    let (roster, complete) = (SharedRoster::clone(&union.roster), TimeRange::ALL);
    let mut joiner = RowJoiner {
        steps,
        places: union.archived,
        newer: rows,
        next: 0,
        series: series_index(roster.len()),
        rt: Arc::clone(&rt),
    };
    let roster =
        FragmentMessage::Roster { source, roster, complete, resume_point: None, catalog: None };
    let rest = older.flat_map(move |message| stream::iter(joiner.take(message)));
    Ok(stream::iter([Ok(roster)]).chain(pass_on(rest, rt)).boxed())
}

impl RowJoiner {
    fn take(
        &mut self,
        message: Result<FragmentMessage, Failure>,
    ) -> Vec<Result<FragmentMessage, Failure>> {
        let (tiles, end) = match message {
            Ok(FragmentMessage::Tile { tile, .. }) => (self.join(&tile), None),
            Ok(end @ FragmentMessage::End { .. }) => (self.finish(), Some(Ok(end))),
            other => return vec![other],
        };
        match tiles {
            Ok(tiles) => {
                let tile = |tile| Ok(FragmentMessage::Tile { source: SourceId::Archive, tile });
                tiles.into_iter().map(tile).chain(end).collect()
            }
            Err(error) => vec![Err(error.failure)],
        }
    }

    /// The rows of `tile` with their newer steps, and those before them that have only these.
    fn join(&mut self, tile: &RecordBatch) -> Result<Vec<RecordBatch>, OpError> {
        let (rt, RowSteps { older, all, is_ordered }) = (Arc::clone(&self.rt), self.steps);
        let view = TileView::new(tile, older)?;
        let mut rows = RowWriter::new(TileBuilder::for_series(all), &rt);
        for (row, series) in view.series().iter().enumerate() {
            let place = self.places[*series as usize];
            if is_ordered {
                self.put_newer_before(place, &mut rows)?;
            }
            let out = rows.room()?.push_row(place);
            let numbers = view.numbers(row);
            out.cells[numbers.steps()].copy_from_slice(numbers.cells);
            view.histograms(row, out.histograms)?;
            self.newer.take(place, out)?;
        }
        rows.finish()
    }

    /// The rows that are left.
    fn finish(&mut self) -> Result<Vec<RecordBatch>, OpError> {
        let rt = Arc::clone(&self.rt);
        let mut rows = RowWriter::new(TileBuilder::for_series(self.steps.all), &rt);
        self.put_newer_before(self.series, &mut rows)?;
        rows.finish()
    }

    /// Appends the rows of series before `place` that have no older steps.
    fn put_newer_before(&mut self, place: u32, rows: &mut RowWriter<'_>) -> Result<(), OpError> {
        for series in self.next..place {
            if self.newer.first[series as usize].is_some() {
                let out = rows.room()?.push_row(series);
                self.newer.take(series, out)?;
            }
        }
        self.next = self.next.max(place);
        Ok(())
    }
}

impl NewerRows {
    fn new(
        newer: &PartitionAnswers,
        union: &SeriesUnion,
        steps: RowSteps,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let count: usize = newer.tiles.iter().map(|(_, tile)| tile.num_rows()).sum();
        meter.charge(
            count * size_of::<NewerRow>() + union.roster.len() * size_of::<Option<u32>>(),
        )?;
        let mut rows = Vec::with_capacity(count);
        for ((partition, batch), tile) in newer.tiles.iter().zip(0..) {
            for (series, row) in series_column(batch)?.iter().zip(0..) {
                let series = union.others[*partition][*series as usize];
                rows.push(NewerRow { series, tile, row });
            }
        }
        rows.sort_unstable();
        let mut first = vec![None; union.roster.len()];
        for (row, position) in rows.iter().zip(0..) {
            first[row.series as usize].get_or_insert(position);
        }
        let tiles = newer.tiles.iter().map(|(_, tile)| tile.clone()).collect();
        Ok(Self { steps, tiles, first, rows })
    }

    /// Writes the newer steps of a series to `out`, once. Of two values at a step, the first stays.
    fn take(&mut self, series: u32, out: RowMut<'_>) -> Result<(), OpError> {
        let RowSteps { older, all, .. } = self.steps;
        let RowMut { cells, histograms } = out;
        let mut newer = vec![];
        let Some(first) = self.first[series as usize].take() else { return Ok(()) };
        for found in self.rows[first as usize..].iter().take_while(|it| it.series == series) {
            let view = TileView::new(&self.tiles[found.tile as usize], all - older)?;
            let row = found.row as usize;
            let numbers = view.numbers(row);
            for (cell, value) in cells[older + numbers.first..].iter_mut().zip(numbers.cells) {
                *cell = if is_absent(*cell) { *value } else { *cell };
            }
            view.histograms(row, &mut newer)?;
        }
        newer.sort_by_key(|histogram| histogram.step);
        newer.dedup_by_key(|histogram| histogram.step);
        newer.iter_mut().for_each(|histogram| histogram.step += series_index(older));
        histograms.append(&mut newer);
        Ok(())
    }
}
