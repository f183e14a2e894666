//! What a series' day comes to in each tier. Samples are looked at once: hours are made of minutes, and the day of hours.

use archive::raw::DaySamples;
use model::rollup::{CutGrid, RolledValues, SampleRollup};
use model::{Day, Tier, TimestampMs};

/// The tiers that hold rollups.
pub(crate) const ROLLED_TIERS: [Tier; 3] = [Tier::FiveMinutes, Tier::OneHour, Tier::OneDay];

/// What makes a rollup of samples: their times, and their values.
pub(crate) type RollUp<R, V> = fn(&[TimestampMs], &[V]) -> R;

/// The rollups of one series and day, of its numbers or its native histograms; buffers are kept.
#[derive(Debug, Default)]
pub(crate) struct DayRollups<R> {
    /// As [`ROLLED_TIERS`].
    tiers: [RolledValues<R>; 3],
}

impl<R: SampleRollup> DayRollups<R> {
    /// Makes rollups of the samples of a day by `of`, and forgets what was there.
    pub(crate) fn roll_up(
        &mut self,
        day: Day,
        samples: DaySamples<'_, R::Sample>,
        of: RollUp<R, R::Sample>,
    ) {
        self.tiers.iter_mut().for_each(RolledValues::clear);
        for (at, tier) in ROLLED_TIERS.into_iter().enumerate() {
            let step_ms = tier.resolution_ms().unwrap_or(1);
            let (finer, rolled) = self.tiers.split_at_mut(at);
            let Some(finer) = finer.last() else {
                let cuts = cuts(day, step_ms);
                rolled[0].roll_up_by(of, samples.timestamps_ms, samples.values, &cuts);
                continue;
            };
            for (end_ms, rollup) in finer.ends_ms.iter().zip(&finer.rollups) {
                // Windows end with the day.
                rolled[0].push(end_ms + (day.end_ms() - end_ms) % step_ms, rollup);
            }
        }
    }

    /// The rollups for each of [`ROLLED_TIERS`].
    pub(crate) fn tiers(&self) -> [DaySamples<'_, R>; 3] {
        self.tiers.each_ref().map(|rolled| DaySamples {
            timestamps_ms: &rolled.ends_ms,
            values: &rolled.rollups,
            starts_ms: &[],
        })
    }
}

/// The ends of the windows of a day.
fn cuts(day: Day, step_ms: i64) -> CutGrid {
    let start_ms = day.previous().end_ms();
    let steps = day.end_ms().saturating_sub(start_ms) / step_ms;
    let first_ms = start_ms.saturating_add(step_ms);
    CutGrid { first_ms, step_ms, steps: usize::try_from(steps).unwrap_or(0), width_ms: 0 }
}

#[cfg(test)]
mod tests {
    use model::Rollup;
    use model::sample::stale_nan;
    use proptest::prelude::*;

    use super::*;

    const DAY_MS: i64 = 24 * 3_600_000;

    fn of_day<'a>(timestamps_ms: &'a [i64], values: &'a [f64]) -> DaySamples<'a, f64> {
        DaySamples { timestamps_ms, values, starts_ms: &[] }
    }

    /// One sample after the other. Whole numbers have the same sum in any order.
    fn fold(samples: &[(i64, f64)]) -> Rollup {
        let one = |(t, value): &(i64, f64)| Rollup::of(*t, *value);
        samples.iter().fold(Rollup::EMPTY, |before, it| before.then(&one(it)))
    }

    proptest! {
        #[test]
        fn every_window_has_what_its_samples_come_to(
            steps in prop::collection::vec((1_i64..4_000_000, 0_u8..9), 0..300),
            day in -2_i64..20_000,
        ) {
            let (start_ms, mut t) = (Day(day).previous().end_ms(), 0);
            let samples = steps.into_iter().map(|(step_ms, value)| {
                t += step_ms;
                (start_ms + t, if value == 0 { stale_nan() } else { f64::from(value) })
            });
            let samples: Vec<_> = samples.take_while(|(t, _)| *t <= start_ms + DAY_MS).collect();
            let (timestamps_ms, values): (Vec<_>, Vec<_>) = samples.iter().copied().unzip();
            let mut rolled = DayRollups::<Rollup>::default();
            rolled.roll_up(Day(0), of_day(&[7], &[7.0]), Rollup::of_samples);
            rolled.roll_up(Day(day), of_day(&timestamps_ms, &values), Rollup::of_samples);
            for (tier, rollups) in ROLLED_TIERS.iter().zip(rolled.tiers()) {
                let width_ms = tier.resolution_ms().unwrap();
                let end_ms = |t: i64| t + (-t).rem_euclid(width_ms);
                let windows = samples.chunk_by(|one, next| end_ms(one.0) == end_ms(next.0));
                let windows = windows.map(|window| (end_ms(window[0].0), fold(window)));
                let (ends_ms, expected): (Vec<i64>, Vec<Rollup>) = windows.unzip();
                prop_assert_eq!(rollups.timestamps_ms, ends_ms);
                for (rollup, expected) in rollups.values.iter().zip(&expected) {
                    prop_assert!(rollup.same_bits(expected), "{rollup:?} {expected:?}");
                }
            }
        }
    }
}
