//! The result of a query, sorted as it is shown.
//!
//! Rows stay in the tiles in which they arrived; only their locations are sorted. Series are shown in the order
//! of their labels, which Prometheus does for matrices and leaves open for vectors.
//!
//! Invariant: no two rows have the same labels, and each has a value.

use std::sync::Arc;

use arrow_array::RecordBatch;
use model::{Failure, Histogram, Labels, TimestampMs};
use promql::grid::Grid;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::{Roster, SharedRoster, labels_bytes};
use promql::row::{RowRef, StepHistogram};
use promql::series_set::SeriesSet;
use promql::tile::{SamplesView, TileView};

use crate::query::limiter::QueryLimiter;

/// What a query evaluates to.
#[derive(Debug, Clone)]
pub(crate) enum Value {
    /// A number at one time.
    Scalar {
        /// When.
        at_ms: TimestampMs,
        /// The number.
        value: f64,
    },
    /// A text at one time.
    Text {
        /// When.
        at_ms: TimestampMs,
        /// The text.
        text: Vec<u8>,
    },
    /// Series with one value at one time.
    Vector(ResultRows),
    /// Series with values at several times.
    Matrix(ResultRows),
}

/// Series with their values. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct ResultRows {
    kind: RowKind,
    roster: SharedRoster,
    tiles: Vec<RecordBatch>,
    places: Arc<[RowLocation]>,
    /// Keeps the tiles' memory charged until the last byte is sent.
    _budget: Arc<QueryLimiter>,
}

#[derive(Debug, Clone, Copy)]
enum RowKind {
    Cells(Grid),
    Samples,
}

/// Where a row is.
#[derive(Debug, Clone, Copy)]
struct RowLocation {
    series: u32,
    tile: u32,
    row: u32,
}

/// One row.
#[derive(Debug)]
pub(crate) enum ResultRow<'a> {
    /// A value, or none, at each instant of the grid.
    Cells {
        /// The instants.
        grid: Grid,
        /// Numbers.
        numbers: RowRef<'a>,
        /// Native histograms.
        histograms: Vec<StepHistogram>,
    },
    /// Samples with times of their own.
    Samples {
        /// Of the numbers.
        timestamps_ms: &'a [TimestampMs],
        /// Numbers.
        values: &'a [f64],
        /// Native histograms and their times.
        histograms: Vec<(TimestampMs, Histogram)>,
    },
}

impl Value {
    /// Drops all series but the first `limit`. Returns whether there were more.
    pub(crate) fn truncate(&mut self, limit: usize) -> bool {
        match self {
            Self::Vector(rows) | Self::Matrix(rows) => {
                let is_longer = rows.places.len() > limit;
                if is_longer {
                    rows.places = rows.places[..limit].into();
                }
                is_longer
            }
            Self::Scalar { .. } | Self::Text { .. } => false,
        }
    }
}

impl ResultRows {
    /// The rows of `set`; in their own order if that `is_ordered`.
    pub(crate) fn of_set(
        set: SeriesSet,
        is_ordered: bool,
        limiter: Arc<QueryLimiter>,
    ) -> Result<Self, Failure> {
        let SeriesSet { grid, roster, tiles, .. } = set;
        let mut places = vec![];
        for (number, tile) in tiles.iter().enumerate() {
            let view = TileView::new(tile, grid.steps).map_err(|error| error.failure)?;
            put_places(&mut places, number, 0, view.series());
        }
        if is_ordered {
            return Ok(Self {
                kind: RowKind::Cells(grid),
                roster,
                tiles,
                places: places.into(),
                _budget: limiter,
            });
        }
        Self::sorted(RowKind::Cells(grid), roster, tiles, places, limiter)
    }

    /// The rows of samples tiles; each tile's series are numbered from its offset into `roster`.
    pub(crate) fn of_samples(
        roster: SharedRoster,
        tiles: Vec<(usize, RecordBatch)>,
        limiter: Arc<QueryLimiter>,
    ) -> Result<Self, Failure> {
        let mut places = vec![];
        for (number, (offset, tile)) in tiles.iter().enumerate() {
            let view = SamplesView::new(tile).map_err(|error| error.failure)?;
            put_places(&mut places, number, narrow(*offset), view.series());
        }
        let tiles = tiles.into_iter().map(|(_, tile)| tile).collect();
        Self::sorted(RowKind::Samples, roster, tiles, places, limiter)
    }

    fn sorted(
        kind: RowKind,
        roster: SharedRoster,
        tiles: Vec<RecordBatch>,
        mut places: Vec<RowLocation>,
        limiter: Arc<QueryLimiter>,
    ) -> Result<Self, Failure> {
        let mut meter = Meter::new(&*limiter);
        sort_by_labels(&mut places, &roster.series, &mut meter)?;
        meter.release();
        Ok(Self { kind, roster, tiles, places: places.into(), _budget: limiter })
    }

    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    /// Leaves out the rows whose labels are not wanted.
    pub(crate) fn retain(&mut self, is_wanted: impl Fn(&Labels) -> bool) {
        let series = &self.roster.series;
        let wanted = self.places.iter().filter(|place| is_wanted(&series[place.series as usize]));
        self.places = wanted.copied().collect();
    }

    /// Gives the series other labels. The rows stay in their order.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn rename(
        &mut self,
        mut name: impl FnMut(&Labels) -> Labels,
        limiter: &QueryLimiter,
    ) -> Result<(), OpError> {
        let (mut meter, stored_bytes) = (Meter::new(limiter), self.roster.bytes());
        let series = self.roster.series.iter().map(|stored| {
            let labels = name(stored);
            meter.series(labels_bytes(&labels))?;
            Ok(labels)
        });
        self.roster = Roster::shared(series.collect::<Result<_, OpError>>()?);
        meter.finish()?;
        limiter.release(stored_bytes);
        Ok(())
    }

    /// What the query was charged for all rows together.
    pub(crate) fn bytes(&self) -> usize {
        let tiles = self.tiles.iter().map(RecordBatch::get_array_memory_size);
        self.roster.bytes() + tiles.sum::<usize>()
    }

    /// The instants of the rows, unless each has its own.
    pub(crate) const fn grid(&self) -> Option<Grid> {
        match self.kind {
            RowKind::Cells(grid) => Some(grid),
            RowKind::Samples => None,
        }
    }

    /// The labels of row `i`.
    pub(crate) fn labels(&self, i: usize) -> &Labels {
        &self.roster.series[self.places[i].series as usize]
    }

    /// The values of row `i`.
    pub(crate) fn row(&self, i: usize) -> Result<ResultRow<'_>, Failure> {
        let RowLocation { tile, row, .. } = self.places[i];
        let (tile, row) = (&self.tiles[tile as usize], row as usize);
        match self.kind {
            RowKind::Cells(grid) => {
                let view = TileView::new(tile, grid.steps).map_err(|error| error.failure)?;
                let mut histograms = vec![];
                view.histograms(row, &mut histograms).map_err(|error| error.failure)?;
                Ok(ResultRow::Cells { grid, numbers: view.numbers(row), histograms })
            }
            RowKind::Samples => {
                let view = SamplesView::new(tile).map_err(|error| error.failure)?;
                let (timestamps_ms, values) = view.samples(row);
                let histograms = view.histograms(row).map_err(|error| error.failure)?;
                Ok(ResultRow::Samples { timestamps_ms, values, histograms })
            }
        }
    }
}

fn put_places(places: &mut Vec<RowLocation>, tile: usize, offset: u32, series: &[u32]) {
    let tile = narrow(tile);
    let rows = series.iter().zip(0..);
    places.extend(rows.map(|(series, row)| RowLocation { series: series + offset, tile, row }));
}

fn narrow(position: usize) -> u32 {
    u32::try_from(position).expect("rosters and results have fewer than 2^32 entries")
}

/// Sorts by labels. Comparing encoded labels is slow, so each set is written once as bytes that sort in the same order:
/// every text ends with a zero byte, which sorts before any other.
fn sort_by_labels(
    places: &mut [RowLocation],
    series: &[Labels],
    meter: &mut Meter<'_>,
) -> Result<(), OpError> {
    if places.len() < 2 {
        return Ok(());
    }
    // A key is no longer than the encoded labels, in which every text has a length.
    let key_bytes: usize = places.iter().map(|it| series[it.series as usize].encoded().len()).sum();
    let row_bytes = size_of::<usize>() + size_of::<u32>() + size_of::<RowLocation>();
    meter.charge(key_bytes + places.len() * row_bytes)?;
    let mut keys = Vec::with_capacity(key_bytes);
    let mut bounds = Vec::with_capacity(places.len() + 1);
    bounds.push(0);
    for place in places.iter() {
        meter.series(0)?;
        for label in series[place.series as usize].raw() {
            for text in [label.name, label.value] {
                keys.extend_from_slice(text);
                keys.push(0);
            }
        }
        bounds.push(keys.len());
    }
    let key = |row: u32| &keys[bounds[row as usize]..bounds[row as usize + 1]];
    let mut order: Vec<u32> = (0..narrow(places.len())).collect();
    meter.sort_by(&mut order, |a, b| key(*a).cmp(key(*b)))?;
    drop(keys);
    let sorted: Vec<RowLocation> = order.iter().map(|row| places[*row as usize]).collect();
    places.copy_from_slice(&sorted);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Unlimited;

    #[test]
    fn the_order_of_keys_is_the_order_of_labels() {
        let mut series: Vec<Labels> = [
            &[("a", "1")][..],
            &[("a", "10")],
            &[("a", "1"), ("b", "2")],
            &[],
            &[("ab", "0")],
            &[("a", "é")],
            &[("__name__", "x"), ("a", "1")],
            &[("B", "1")],
        ]
        .iter()
        .map(|pairs| Labels::from_pairs(pairs.iter().copied()))
        .collect();
        let mut places: Vec<RowLocation> =
            (0..8).map(|series| RowLocation { series, tile: 0, row: 0 }).collect();
        sort_by_labels(&mut places, &series, &mut Meter::new(&Unlimited::default())).unwrap();
        let sorted: Vec<Labels> =
            places.iter().map(|place| series[place.series as usize].clone()).collect();
        series.sort();
        assert_eq!(sorted, series);
    }
}
