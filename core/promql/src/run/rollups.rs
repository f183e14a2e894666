//! Sending what samples come to between the cuts of a query, stale markers among them.

use model::FailureKind;
use model::rollup::{CutGrid, RolledSeries};

use super::{Blocks, FragmentSink};
use crate::fragment::RollupNeeds;
use crate::observe::StepCounts;
use crate::op::OpError;
use crate::tile::RollupsBuilder;

pub(super) fn run(
    cuts: &CutGrid,
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let (mut builder, mut rolled) = (RollupsBuilder::default(), RolledSeries::default());
    blocks.needs = Some(RollupNeeds { cuts: *cuts, distributions: false });
    while blocks.next()? {
        let block = &blocks.block;
        for (i, series) in block.series.iter().enumerate() {
            if !block.histograms(i).values.is_empty() {
                return Err(has_histograms());
            }
            if builder.is_full() {
                out.tile(builder.take()?)?;
            }
            // A series has either rollups or samples.
            let samples = block.series_samples(i);
            samples.rollups.ends_ms.clone_into(&mut rolled.ends_ms);
            samples.rollups.rollups.clone_into(&mut rolled.rollups);
            rolled.roll_up(samples.timestamps_ms, samples.values, cuts);
            builder.push(*series, &rolled);
        }
    }
    if !builder.is_empty() {
        out.tile(builder.take()?)?;
    }
    // Whoever sends rollups computes nothing.
    Ok(None)
}

/// They are sent as they are stored, and whoever asks rolls them up.
fn has_histograms() -> OpError {
    OpError::new(
        FailureKind::Unsupported,
        "err-varve-no-histogram-rollups",
        "native histograms are not rolled up",
    )
}
