//! A fragment whose partition sends only series that may be among the chosen ones of all partitions.

use super::{Blocks, FragmentRows, FragmentSink};
use crate::fragment::{Fragment, PartialTopk};
use crate::meter::Meter;
use crate::observe::StepCounts;
use crate::op::OpError;
use crate::roster::SharedRoster;
use crate::row::Row;
use crate::stage::start_choice;
use crate::tile::TileBuilder;

/// Runs a fragment with a choice; all series are in the roster, whether chosen or not.
pub(super) fn run(
    fragment: &Fragment,
    choice: &PartialTopk,
    roster: &SharedRoster,
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let (steps, rt) = (fragment.grid.steps, blocks.rt);
    let mut meter = Meter::new(rt);
    let mut chooser = start_choice(choice, roster, steps, &mut meter, rt)?;
    let mut rows = FragmentRows::new(fragment, rt);
    let mut row = Row::absent(steps);
    let mut builder = TileBuilder::for_series(steps);
    while blocks.next()? {
        for (i, series) in blocks.block.series.iter().enumerate() {
            row.histograms.clear();
            if !rows.compute(blocks, i, row.as_mut())? {
                continue;
            }
            if let Some(series) = chooser.take(0, *series, &mut row, rt)? {
                put(&mut builder, series, &row, out)?;
            }
        }
    }
    for k in 0..chooser.close(rt)? {
        meter.values(steps)?;
        if let Some(series) = chooser.emit(k, &mut row, rt)? {
            put(&mut builder, series, &row, out)?;
        }
    }
    chooser.release(rt);
    rt.release(meter.finish()?);
    if !builder.is_empty() {
        out.tile(builder.take()?)?;
    }
    Ok(rows.finish())
}

pub(super) fn put(
    builder: &mut TileBuilder,
    series: u32,
    row: &Row,
    out: &mut dyn FragmentSink,
) -> Result<(), OpError> {
    if builder.is_full() {
        out.tile(builder.take()?)?;
    }
    builder.push(series, row.as_ref());
    Ok(())
}
