//! A fragment whose partition sends how many series of each group have each value.

use super::{Blocks, FragmentRows, FragmentSink};
use crate::ast::AggregateOp;
use crate::derive::ValueCounts;
use crate::fragment::Fragment;
use crate::kernel::aggregate::state_parts;
use crate::meter::Meter;
use crate::observe::StepCounts;
use crate::op::OpError;
use crate::row::Row;
use crate::tile::TileBuilder;

/// Runs a fragment that ends in `count_values`. What it sends are states of a count, each of a group and
/// one of its values.
pub(super) fn run(
    fragment: &Fragment,
    mut counts: ValueCounts<'_>,
    group_of: &[u32],
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let (steps, rt) = (fragment.grid.steps, blocks.rt);
    let mut meter = Meter::new(rt);
    let mut rows = FragmentRows::new(fragment, rt);
    let mut row = Row::absent(steps);
    while blocks.next()? {
        for (i, series) in blocks.block.series.iter().enumerate() {
            row.histograms.clear();
            if rows.compute(blocks, i, row.as_mut())? {
                counts.add(group_of[*series as usize], row.as_ref(), &mut meter)?;
            }
        }
    }
    out.roster(counts.take_roster())?;
    let builder = TileBuilder::new(steps, state_parts(AggregateOp::Count)?);
    counts.send(builder, rt, |tile| out.tile(tile))?;
    rt.release(meter.finish()?);
    Ok(rows.finish())
}
