//! Divides the rows of the partitions among shards.
//!
//! The rows may take most of the query's memory. So they are only indexed at first, and copied when their shard starts.

use std::sync::Arc;

use ::archive::raw::compare_series;
use arrow::compute::take_record_batch;
use arrow_array::{RecordBatch, UInt32Array};
use cluster::shards::ShardRows;
use model::Labels;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster, series_index};
use promql::tile::{malformed, series_column};

use super::super::super::local_run::LocalRuntime;
use super::super::super::partition_answers::PartitionAnswers;

/// The tiles of the partitions, with an index of the rows of each shard.
pub(super) struct DividedRows {
    tiles: Vec<RecordBatch>,
    /// The series of each shard.
    rosters: Vec<SharedRoster>,
    /// The rows of each shard, in their original order.
    places: Vec<Vec<RowPlace>>,
}

/// The position of a row in the tiles.
#[derive(Clone)]
struct RowPlace {
    tile: u32,
    row: u32,
    /// The number of the row's series in its shard.
    series: u32,
}

impl DividedRows {
    /// Finds the rows of `answers` before, between and after `bounds`. `rt` is charged for the index.
    pub(super) fn new(
        answers: &PartitionAnswers,
        bounds: &[Labels],
        rt: &LocalRuntime,
    ) -> Result<Self, OpError> {
        let mut meter = Meter::new(rt);
        let mut series: Vec<Vec<Labels>> = vec![vec![]; bounds.len() + 1];
        // For each series of each partition: its shard, and its number there.
        let mut targets: Vec<Vec<(usize, u32)>> = vec![];
        for roster in answers.rosters() {
            let mut of_roster = Vec::with_capacity(roster.len());
            for labels in &roster.series {
                meter.series(size_of::<(Labels, usize, u32)>())?;
                let shard = bounds.partition_point(|bound| compare_series(bound, labels).is_le());
                of_roster.push((shard, series_index(series[shard].len())));
                series[shard].push(labels.clone());
            }
            targets.push(of_roster);
        }
        let mut places: Vec<Vec<RowPlace>> = vec![vec![]; series.len()];
        for ((partition, batch), tile) in answers.tiles.iter().zip(0..) {
            meter.values(batch.num_rows())?;
            meter.charge(batch.num_rows() * size_of::<RowPlace>())?;
            for (number, row) in series_column(batch)?.iter().zip(0..) {
                let (shard, series) = targets[*partition][*number as usize];
                places[shard].push(RowPlace { tile, row, series });
            }
        }
        meter.finish()?;
        Ok(Self {
            tiles: answers.tiles.iter().map(|(_, tile)| tile.clone()).collect(),
            rosters: series.into_iter().map(Roster::shared).collect(),
            places,
        })
    }

    /// Copies the rows of a shard. `rt` is charged for them.
    pub(super) fn copy(&self, shard: usize, rt: &LocalRuntime) -> Result<ShardRows, OpError> {
        let mut meter = Meter::new(rt);
        let mut tiles = vec![];
        for places in self.places[shard].chunk_by(|a, b| a.tile == b.tile) {
            meter.values(places.len())?;
            let rows = UInt32Array::from_iter_values(places.iter().map(|place| place.row));
            let part = take_record_batch(&self.tiles[places[0].tile as usize], &rows);
            let numbers = places.iter().map(|place| place.series).collect();
            let part = renumbered(&part.map_err(|error| malformed(&error))?, numbers)?;
            meter.charge(part.get_array_memory_size())?;
            tiles.push(part);
        }
        meter.finish()?;
        Ok(ShardRows { roster: SharedRoster::clone(&self.rosters[shard]), tiles })
    }
}

/// `tile` with other numbers for the series of its rows.
pub(super) fn renumbered(tile: &RecordBatch, numbers: Vec<u32>) -> Result<RecordBatch, OpError> {
    let mut columns = tile.columns().to_vec();
    columns[0] = Arc::new(UInt32Array::from(numbers));
    RecordBatch::try_new(tile.schema(), columns).map_err(|error| malformed(&error))
}
