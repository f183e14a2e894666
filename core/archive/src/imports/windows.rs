//! Rolls samples up into the windows of one tier, in the same way on both sides of an import.

use model::rollup::SampleRollup;
use model::{Tier, TimestampMs};

use crate::raw::{DayBuffer, DaySamples};

fn window_end_ms(t: TimestampMs, tier: Tier) -> TimestampMs {
    t.saturating_add(t.saturating_neg().rem_euclid(tier.resolution_ms().unwrap_or(1)))
}

/// Replaces `rolled` with the rollups of `samples` in `tier`. `of` rolls up one window.
pub fn roll_up<V, R: Clone>(
    samples: DaySamples<'_, V>,
    of: fn(&[TimestampMs], &[V]) -> R,
    tier: Tier,
    rolled: &mut DayBuffer<R>,
) {
    rolled.clear();
    let (mut times, mut values, mut count) = (samples.timestamps_ms, samples.values, 1);
    while let [first_ms, ..] = times {
        let end_ms = window_end_ms(*first_ms, tier);
        let is_inside = |at: usize| times.get(at).is_some_and(|t| *t <= end_ms);
        // Most windows have as many samples as the previous one.
        if !is_inside(count - 1) || is_inside(count) {
            count = times.partition_point(|t| *t <= end_ms).max(1);
        }
        rolled.timestamps_ms.push(end_ms);
        rolled.values.push(of(&times[..count], &values[..count]));
        (times, values) = (&times[count..], &values[count..]);
    }
}

/// Replaces `rolled` with the rollups of `tier` that follow from `finer` ones.
pub fn coarsen<R: SampleRollup>(finer: DaySamples<'_, R>, tier: Tier, rolled: &mut DayBuffer<R>) {
    rolled.clear();
    for (t, rollup) in finer.timestamps_ms.iter().zip(finer.values) {
        match rolled.values.last_mut() {
            Some(last) if rolled.timestamps_ms.last() >= Some(t) => *last = last.then(rollup),
            _ => {
                rolled.timestamps_ms.push(window_end_ms(*t, tier));
                rolled.values.push(rollup.clone());
            }
        }
    }
}
