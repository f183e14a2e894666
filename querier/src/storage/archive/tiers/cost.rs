//! Chooses between samples and rollups where both give exact results, and estimates their sizes.
//!
//! Each choice depends only on the query and on the stored data, never on a cache. So every querier and every shard makes
//! the same one, and a repeated query returns the same bits.

use ::archive::raw::RollupNumber;
use ::archive::select::{ArchiveSnapshot, Stretch};
use model::rollup::CutGrid;
use model::{Day, Failure, Rollup, Tier, TimeRange, TimestampMs};
use promql::fragment::{Fragment, RangeFunction, Window};

use super::super::cover::{Demand, Spread};
use super::super::read_ahead::{bytes_each, usual_bytes};
use super::super::widening::weighs_rollups;

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// Decoding so many raw floats takes about as long as reading or computing one rollup.
const ROLLUP_SAMPLES: i64 = 24;

/// Partitions send up to so long a range as samples, which takes one call instead of two.
const SENT_SAMPLES_MS_MAX: i64 = 15 * MINUTE_MS;

/// Joining rollups saves time if at least so many lie between two cuts, on average.
const JOINED_ROLLUPS_MIN: i64 = 3;

/// The usual size of a sketch of many values: those of four orders of magnitude.
const SKETCH_BYTES: usize = 4 << 10;

/// The cost of raw samples relative to that of rollups.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadCosts {
    /// The samples of so long a range cost as much as one rollup; `None` if that is unknown.
    rollup_ms: Option<i64>,
}

impl ReadCosts {
    /// Estimates them from the newest day that is read.
    pub(super) async fn estimate(
        archive: &ArchiveSnapshot,
        fragment: &Fragment,
        demand: &Demand,
    ) -> Result<Self, Failure> {
        if demand.coarsest == Tier::Raw || !demand.needs_fine_tiers() {
            return Ok(Self { rollup_ms: None });
        }
        let (matchers, day) = (&fragment.selector.matchers, Day::of(demand.range.end_ms));
        let samples = archive.samples_per_day(&fragment.tenant, matchers, day).await?;
        Ok(Self { rollup_ms: samples.and_then(|it| (ROLLUP_SAMPLES * DAY_MS).checked_div(it)) })
    }

    /// As [`Demand::prefers_samples`], unless the query asks for a resolution.
    pub(super) fn prefers_samples(self, demand: &Demand, must_roll_up: bool) -> bool {
        let is_automatic = demand.coarsest == Tier::OneDay && demand.tolerance_ms == 0;
        // Computing all 5m rollups again saves nothing.
        let is_dense = demand.cuts.is_some_and(|cuts| spacing_ms(cuts) <= 5 * MINUTE_MS);
        is_automatic
            && !(must_roll_up && is_dense)
            && self.rollup_ms.is_some_and(|rollup_ms| rollup_ms >= 5 * MINUTE_MS)
    }

    /// Whether raw samples are rolled up between `cuts` although the kernels could read them directly.
    pub(super) fn rolls_samples_up(self, fragment: &Fragment, cuts: CutGrid) -> bool {
        // Statistics count samples, and only sums of samples are compensated.
        fragment.counted.is_none()
            && !is_sum(fragment)
            && self.rollup_ms.is_some_and(|rollup_ms| spacing_ms(cuts) >= rollup_ms)
    }
}

/// Whether the partitions are asked for rollups instead of samples.
pub(super) fn wants_rollups(fragment: &Fragment, demand: &Demand) -> bool {
    let sent_ms = fragment.needs().end_ms.saturating_sub(demand.range.end_ms);
    let is_sparse = demand.cuts.is_some_and(|cuts| spacing_ms(cuts) > SENT_SAMPLES_MS_MAX);
    let is_allowed = demand.coarsest != Tier::Raw
        && fragment.counted.is_none()
        && (!is_sum(fragment) || may_check_sums(fragment));
    sent_ms > SENT_SAMPLES_MS_MAX && ((is_sparse && is_allowed) || demand.may_use_tiers())
}

/// The coarsest tier whose rollups are joined between `cuts` as they are read. Raw samples always are.
pub(super) fn coarsest_joined(fragment: &Fragment, cuts: CutGrid) -> Tier {
    let spacing_ms = spacing_ms(cuts);
    let is_dense =
        |tier: &Tier| tier.resolution_ms().is_some_and(|ms| ms * JOINED_ROLLUPS_MIN <= spacing_ms);
    // Statistics count rollups, and joining would change the rounding of sums.
    let is_allowed = fragment.counted.is_none() && !is_sum(fragment);
    Tier::ALL.into_iter().rfind(is_dense).filter(|_| is_allowed).unwrap_or(Tier::Raw)
}

/// Whether `fragment` has one sum for each series, which can be checked before any result is passed on.
pub(super) fn may_check_sums(fragment: &Fragment) -> bool {
    is_sum(fragment) && fragment.grid.steps == 1
}

fn is_sum(fragment: &Fragment) -> bool {
    numbers_for(&fragment.window).contains(&RollupNumber::Sum)
}

/// The average time from one rollup that windows need to the next.
const fn spacing_ms(CutGrid { step_ms, steps, width_ms, .. }: CutGrid) -> i64 {
    if steps == 1 || step_ms == 0 {
        width_ms
    } else if width_ms > step_ms && width_ms % step_ms != 0 {
        step_ms / 2
    } else {
        step_ms
    }
}

/// The numbers of rollups that are read for a window. Some functions need more of them where they are approximate.
pub(super) fn numbers_to_read(window: &Window, is_approximate: bool) -> Vec<RollupNumber> {
    use RollupNumber as N;
    let is_extreme = matches!(
        window,
        Window::Range { function: RangeFunction::MinOverTime | RangeFunction::MaxOverTime, .. }
    );
    let estimates = is_extreme || weighs_rollups(window);
    let for_estimates = [N::Sum, N::Min, N::Max, N::Resets, N::Changes];
    let is_read = |number: &N| {
        numbers_for(window).contains(number)
            || (is_approximate && estimates && for_estimates.contains(number))
    };
    N::ALL.into_iter().filter(is_read).collect()
}

/// The numbers of rollups that a window needs beside the first and the last sample.
fn numbers_for(window: &Window) -> &'static [RollupNumber] {
    let function = match window {
        Window::Range { function, .. } => function,
        // For estimated samples. The sum shows whether there was a NaN.
        Window::Samples { .. } | Window::Stored { .. } => {
            use RollupNumber as N;
            return &[N::Corrections, N::Resets, N::Sum, N::Min, N::Max];
        }
        _ => return &[],
    };
    match function {
        RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Irate => {
            &[RollupNumber::Corrections]
        }
        RangeFunction::Changes => &[RollupNumber::Changes],
        RangeFunction::Resets => &[RollupNumber::Resets],
        RangeFunction::SumOverTime | RangeFunction::AvgOverTime => &[RollupNumber::Sum],
        RangeFunction::MinOverTime => &[RollupNumber::Min],
        RangeFunction::StddevOverTime | RangeFunction::StdvarOverTime => {
            &[RollupNumber::Sum, RollupNumber::Min, RollupNumber::Max, RollupNumber::Variance]
        }
        RangeFunction::QuantileOverTime => {
            &[RollupNumber::Min, RollupNumber::Max, RollupNumber::Sketch]
        }
        RangeFunction::MaxOverTime => &[RollupNumber::Max],
        _ => &[],
    }
}

/// About how much memory the rollups of a series take.
pub(super) fn rollup_bytes(stretches: &[Stretch], spread: Option<Spread>) -> usize {
    let bytes = |Stretch { tier, range }: &Stretch| {
        // Samples are rolled up from one end of a stretch to the other.
        let width_ms = tier.resolution_ms().unwrap_or(i64::MAX);
        let sketch = match spread {
            Some(Spread::Quantiles) => usual_bytes(TimeRange::new(0, width_ms)).min(SKETCH_BYTES),
            _ => 0,
        };
        bytes_each(*range, width_ms, size_of::<(TimestampMs, Rollup)>() + sketch)
    };
    stretches.iter().map(bytes).fold(0, usize::saturating_add)
}
