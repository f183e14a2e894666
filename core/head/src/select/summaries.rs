//! The rollups of a series: from the summaries of its blocks, and from samples where a cut divides a block.
//!
//! ```text
//!  range             (───────────────────────────────────]
//!  windows      │  block   │  block   │  block   │ chunks    │
//!  rollups from      samples  summary    summary   samples
//! ```
//!
//! Samples are rolled up window by window, as compaction does it. So a sum has the same bits before and after compaction.

use model::rollup::RolledSeries;
use model::{TimeRange, TimestampMs};
use promql::fragment::RangeFunction;
use promql::kernel::rollup::RollupAccuracy;
use promql::source::{ReusableBuffer, SampleBlock, capacity_bytes};

use crate::sealed_chunks::window_start_ms;
use crate::select::decode::Decoder;
use crate::select::pieces::Piece;
use crate::select::plan::RollupPlan;

/// The two rollups of a step cost as much as the samples of this time do, at a usual scrape interval.
const STEP_COST_MS: i64 = 15 * 60_000;

/// Rolls up one series after the other; buffers are kept.
#[derive(Debug, Default)]
pub(super) struct Summarizer {
    /// The samples of one window.
    samples: SampleBlock,
    rolled: RolledSeries,
    accuracy: RollupAccuracy,
}

impl RollupPlan {
    /// The next cut, if `piece` is a block that lies in `range` and is not divided by a cut.
    pub(super) fn summary_end_ms(
        &self,
        piece: &Piece<'_>,
        range: TimeRange,
    ) -> Option<TimestampMs> {
        let Piece::Block(block) = piece else { return None };
        let is_inside = range.start_ms <= block.first_ms && block.last_ms <= range.end_ms;
        self.cuts.next(block.first_ms).filter(|end_ms| is_inside && block.last_ms <= *end_ms)
    }

    /// Whether the rollups of a series cost less than its samples.
    pub(super) fn is_cheaper(&self, pieces: &[Piece<'_>], range: TimeRange) -> bool {
        use RangeFunction as F;
        // These visit every sample of every range. Sums must also not depend on what is compacted.
        if let None | Some(F::SumOverTime | F::AvgOverTime | F::MinOverTime | F::MaxOverTime) =
            self.function
        {
            return true;
        }
        // A summary saves about as much for each sample as rolling up costs.
        let saved_ms = pieces.iter().map(|piece| {
            let TimeRange { start_ms, end_ms } = piece.range();
            let length_ms =
                end_ms.min(range.end_ms).saturating_sub(start_ms.max(range.start_ms)).max(0);
            if self.summary_end_ms(piece, range).is_some() { length_ms } else { -length_ms }
        });
        let steps_paid = saved_ms.fold(0, i64::saturating_add) / STEP_COST_MS;
        usize::try_from(steps_paid).is_ok_and(|steps| steps >= self.cuts.steps)
    }
}

impl Summarizer {
    /// The rollups of the samples in `range` of `pieces`, which are floats in order. `None` if they would give a less
    /// accurate result than the samples. Fails with the first timestamp of a damaged piece.
    pub(super) fn roll_up(
        &mut self,
        plan: &RollupPlan,
        pieces: &[Piece<'_>],
        range: TimeRange,
        decoder: &mut Decoder,
    ) -> Result<Option<&RolledSeries>, TimestampMs> {
        let Self { samples, rolled, accuracy } = self;
        rolled.clear();
        for window in
            pieces.chunk_by(|a, b| a.range().start_ms >= window_start_ms(b.range().start_ms))
        {
            if let [piece @ Piece::Block(block)] = window
                && !decoder.omits_any(piece.range())
                && let Some(end_ms) = plan.summary_end_ms(piece, range)
            {
                let summary = block.parse().and_then(|(times, values)| values.rollup(&times).ok());
                rolled.push(end_ms, &summary.ok_or(block.first_ms)?);
                continue;
            }
            samples.clear();
            decoder.begin(range.start_ms..=range.end_ms, samples);
            window.iter().try_for_each(|piece| decoder.add_piece(piece, samples))?;
            decoder.finish(samples);
            rolled.roll_up(&samples.timestamps_ms, &samples.values, &plan.cuts);
        }
        let is_accurate = plan.function.is_none_or(|it| accuracy.holds(it, &plan.cuts, rolled));
        Ok(is_accurate.then_some(rolled))
    }
}

impl ReusableBuffer for Summarizer {
    fn recycle(&mut self) -> usize {
        self.accuracy = RollupAccuracy::default();
        self.samples.recycle()
            + capacity_bytes(&self.rolled.ends_ms)
            + capacity_bytes(&self.rolled.rollups)
    }
}
