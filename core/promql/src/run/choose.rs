//! A fragment whose partition sends only series that may be among the chosen ones of all partitions.

use arrow_array::RecordBatch;

use super::{Blocks, FragmentRows, FragmentSink};
use crate::fragment::{Fragment, PartialTopk};
use crate::meter::Meter;
use crate::observe::StepCounts;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::Row;
use crate::stage::{RowNode, start_choice};
use crate::tile::{TileBuilder, TileView};

/// Chooses among rows, and makes tiles of the chosen ones.
pub(super) struct RunningChoice<'a> {
    chooser: Box<dyn RowNode>,
    meter: Meter<'a>,
    steps: usize,
    /// The row that is offered next.
    row: Row,
    builder: TileBuilder,
}

/// Runs a fragment with a choice; all series are in the roster, whether chosen or not.
pub(super) fn run(
    fragment: &Fragment,
    choice: &PartialTopk,
    roster: &SharedRoster,
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let mut choice = RunningChoice::new(choice, roster, fragment.grid.steps, blocks.rt)?;
    let mut rows = FragmentRows::new(fragment, blocks.rt);
    while blocks.next()? {
        for (i, series) in blocks.block.series.iter().enumerate() {
            choice.row.histograms.clear();
            if rows.compute(blocks, i, choice.row.as_mut())? {
                choice.offer(*series, out)?;
            }
        }
    }
    choice.finish(out)?;
    Ok(rows.finish())
}

impl<'a> RunningChoice<'a> {
    pub(super) fn new(
        choice: &PartialTopk,
        roster: &SharedRoster,
        steps: usize,
        rt: &'a dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let mut meter = Meter::new(rt);
        let chooser = start_choice(choice, roster, steps, &mut meter, rt)?;
        let builder = TileBuilder::for_series(steps);
        Ok(Self { chooser, meter, steps, row: Row::absent(steps), builder })
    }

    /// Offers the rows that an earlier choice has made.
    pub(super) fn add_tile(
        &mut self,
        tile: &RecordBatch,
        out: &mut dyn FragmentSink,
    ) -> Result<(), OpError> {
        let tile = TileView::new(tile, self.steps)?;
        for (i, series) in tile.series().iter().enumerate() {
            self.meter.values(self.steps)?;
            tile.copy_row(i, &mut self.row)?;
            self.offer(*series, out)?;
        }
        Ok(())
    }

    /// Sends the remaining rows, and releases the memory.
    pub(super) fn finish(mut self, out: &mut dyn FragmentSink) -> Result<(), OpError> {
        let rt = self.meter.runtime();
        for k in 0..self.chooser.close(rt)? {
            self.meter.values(self.steps)?;
            if let Some(series) = self.chooser.emit(k, &mut self.row, rt)? {
                self.put(series, out)?;
            }
        }
        self.chooser.release(rt);
        rt.release(self.meter.finish()?);
        if self.builder.is_empty() { Ok(()) } else { out.tile(self.builder.take()?) }
    }

    fn offer(&mut self, series: u32, out: &mut dyn FragmentSink) -> Result<(), OpError> {
        let chosen = self.chooser.take(0, series, &mut self.row, self.meter.runtime())?;
        chosen.map_or(Ok(()), |series| self.put(series, out))
    }

    fn put(&mut self, series: u32, out: &mut dyn FragmentSink) -> Result<(), OpError> {
        if self.builder.is_full() {
            out.tile(self.builder.take()?)?;
        }
        self.builder.push(series, self.row.as_ref());
        Ok(())
    }
}
