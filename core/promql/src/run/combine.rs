//! Combines the results that partitions have for one fragment, so that a cluster can respond like a single partition.
//!
//! States of equal groups are merged, `topk` and the like choose again, and series without a row leave the roster. So the
//! size of the result does not depend on the number of partitions.

use std::sync::Arc;

use arrow_array::{RecordBatch, UInt32Array};

use super::FragmentSink;
use super::choose::RunningChoice;
use crate::bind::GroupMap;
use crate::fragment::Fragment;
use crate::kernel::aggregate::{AggregateAnnotations, GroupStates};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{Roster, SharedRoster, series_index};
use crate::tile::{TileView, hold, malformed, samples_of, series_column};

/// Combines the tiles of all partitions. Its memory, and that of its result, stays charged until the query ends.
#[derive(Debug)]
pub struct ResultCombiner<'a> {
    fragment: &'a Fragment,
    roster: SharedRoster,
    /// For each partition, the positions of its series in `roster`.
    positions: Vec<Vec<u32>>,
    /// Only for an aggregation.
    states: Option<GroupStates>,
    annotations: AggregateAnnotations,
    out: ChargedTiles<'a>,
}

#[derive(Debug)]
struct ChargedTiles<'a> {
    tiles: Vec<RecordBatch>,
    rt: &'a dyn OperatorRuntime,
}

impl<'a> ResultCombiner<'a> {
    /// A combiner for partitions that have sent `rosters`.
    ///
    /// # Errors
    /// When the query exceeds a limit or was canceled.
    pub fn new(
        fragment: &'a Fragment,
        rosters: &[SharedRoster],
        rt: &'a dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let mut meter = Meter::new(rt);
        let (roster, positions) = merge_rosters(fragment, rosters, &mut meter)?;
        meter.finish()?;
        let aggregate = fragment.aggregate.as_ref().filter(|_| fragment.reads_samples);
        let states = aggregate
            .map(|it| GroupStates::reserve(it.op, roster.len(), fragment.grid.steps, rt))
            .transpose()?;
        let (annotations, out) =
            (AggregateAnnotations::default(), ChargedTiles { tiles: vec![], rt });
        Ok(Self { fragment, roster, positions, states, annotations, out })
    }

    /// Adds a tile of the partition with this position among the rosters.
    ///
    /// # Errors
    /// As [`Self::new`], and when the tile is malformed.
    pub fn add(&mut self, partition: usize, tile: &RecordBatch) -> Result<(), OpError> {
        let (positions, rt) = (&self.positions[partition], self.out.rt);
        rt.check()?;
        match &mut self.states {
            Some(states) => {
                merge_states(self.fragment, tile, positions, states, &mut self.annotations, rt)
            }
            None => self.out.tile(renumbered(tile, positions)?),
        }
    }

    /// The roster and tiles of the combined result.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn finish(mut self) -> Result<(SharedRoster, Vec<RecordBatch>), OpError> {
        if !self.fragment.reads_samples {
            return Ok((self.roster, vec![]));
        }
        if let Some((aggregate, states)) = self.fragment.aggregate.as_ref().zip(self.states.take())
        {
            states.send(self.out.rt, |tile| self.out.tile(tile))?;
            self.annotations.annotate(aggregate.op, aggregate.span, self.out.rt);
        }
        self.drop_unused_series()?;
        self.choose_again()?;
        Ok((self.roster, self.out.tiles))
    }

    fn choose_again(&mut self) -> Result<(), OpError> {
        let Some(choice) = &self.fragment.choice else { return Ok(()) };
        let rt = self.out.rt;
        let mut choice = RunningChoice::new(choice, &self.roster, self.fragment.grid.steps, rt)?;
        for tile in std::mem::take(&mut self.out.tiles) {
            rt.release_samples(samples_of(&tile));
            choice.add_tile(&tile, &mut self.out)?;
        }
        choice.finish(&mut self.out)?;
        self.drop_unused_series()
    }

    /// Keeps the order of the others, on which `limitk` depends.
    fn drop_unused_series(&mut self) -> Result<(), OpError> {
        let mut is_used = vec![false; self.roster.len()];
        for tile in &self.out.tiles {
            series_column(tile)?.iter().for_each(|series| is_used[*series as usize] = true);
        }
        if !is_used.contains(&false) {
            return Ok(());
        }
        let (mut used, mut positions) = (vec![], vec![]);
        for (labels, is_used) in self.roster.series.iter().zip(is_used) {
            positions.push(series_index(used.len()));
            used.extend(is_used.then(|| labels.clone()));
        }
        for tile in &mut self.out.tiles {
            *tile = renumbered(tile, &positions)?;
        }
        self.roster = Roster::shared(used);
        Ok(())
    }
}

impl FragmentSink for ChargedTiles<'_> {
    fn roster(&mut self, _roster: SharedRoster) -> Result<(), OpError> {
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        if tile.num_rows() > 0 {
            hold(&tile, self.rt)?;
            self.tiles.push(tile);
        }
        Ok(())
    }
}

/// One roster for the results of several partitions, and for each of them the positions of its series there.
pub(super) fn merge_rosters(
    fragment: &Fragment,
    rosters: &[SharedRoster],
    meter: &mut Meter<'_>,
) -> Result<(SharedRoster, Vec<Vec<u32>>), OpError> {
    match fragment.aggregate {
        Some(_) => GroupMap::merge(rosters, meter),
        None => concatenate(rosters, meter),
    }
}

/// Merges a tile of states whose groups have these `positions` among `states`.
pub(super) fn merge_states(
    fragment: &Fragment,
    tile: &RecordBatch,
    positions: &[u32],
    states: &mut GroupStates,
    annotations: &mut AggregateAnnotations,
    rt: &dyn OperatorRuntime,
) -> Result<(), OpError> {
    let tile = TileView::new(tile, fragment.grid.steps)?;
    for (i, group) in tile.series().iter().enumerate() {
        states.merge_row(positions[*group as usize] as usize, &tile, i, annotations, rt)?;
    }
    Ok(())
}

/// Series with equal labels stay apart: the final stage decides whether they are an error.
fn concatenate(
    rosters: &[SharedRoster],
    meter: &mut Meter<'_>,
) -> Result<(SharedRoster, Vec<Vec<u32>>), OpError> {
    let mut series = Vec::with_capacity(rosters.iter().map(|roster| roster.len()).sum());
    let mut positions = vec![];
    for roster in rosters {
        meter.charge(size_of_val(&roster.series[..]) + roster.len() * size_of::<u32>())?;
        positions.push((series.len()..series.len() + roster.len()).map(series_index).collect());
        series.extend_from_slice(&roster.series);
    }
    Ok((Roster::shared(series), positions))
}

pub(super) fn renumbered(tile: &RecordBatch, positions: &[u32]) -> Result<RecordBatch, OpError> {
    let series = series_column(tile)?.iter().map(|series| positions[*series as usize]);
    let mut columns = tile.columns().to_vec();
    columns[0] = Arc::new(UInt32Array::from_iter_values(series));
    RecordBatch::try_new(tile.schema(), columns).map_err(|error| malformed(&error))
}
