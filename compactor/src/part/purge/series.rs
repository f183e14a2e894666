//! What a purge does to one series in each tier.
//!
//! A window that overlaps the range gets its rollup from the purged finer tier. If that has nothing there, the rollup cannot be
//! divided: it is removed if the range covers its samples, and stops the purge if the range cuts them.

use std::marker::PhantomData;

use archive::digest::Bits;
use archive::imports::{coarsen, roll_up};
use archive::raw::{DayBuffer, DaySamples, Table};
use model::rollup::SampleRollup;
use model::{Day, Tier, TimeRange};

use super::RemovedSamples;
use crate::day_rollups::RollUp;
use crate::part::piece::Kind;

type Values<T> = DayBuffer<<T as Table>::Value>;

/// The purge of a series in one table.
pub(super) trait SeriesPurge {
    type Table: Table<Value: Bits>;
    type Finer: Table;

    /// The values of `tier` that follow from the `finer` ones.
    fn derive(
        finer: DaySamples<'_, <Self::Finer as Table>::Value>,
        tier: Tier,
        is_detailed: bool,
    ) -> Values<Self::Table>;

    /// The windows in which [`Self::remove`] would lose a first or last sample outside `range`.
    fn cut_windows(
        values: &Values<Self::Table>,
        derived: &Values<Self::Table>,
        tier: Tier,
        range: TimeRange,
    ) -> Vec<TimeRange>;

    /// Removes `range` from `values`.
    fn remove(
        values: &mut Values<Self::Table>,
        derived: &Values<Self::Table>,
        tier: Tier,
        range: TimeRange,
        removed: &mut RemovedSamples,
    );
}

/// For `raw`.
pub(super) struct Samples<K>(PhantomData<K>);

/// For `5m`.
pub(super) struct RolledUp<K>(PhantomData<K>);

/// For `1h` and `1d`.
pub(super) struct Coarsened<K>(PhantomData<K>);

impl<K: Kind> SeriesPurge for Samples<K> {
    type Table = K;
    type Finer = K;

    fn derive(_: DaySamples<'_, K::Value>, _: Tier, _: bool) -> Values<K> {
        DayBuffer::default()
    }

    fn cut_windows(_: &Values<K>, _: &Values<K>, _: Tier, _: TimeRange) -> Vec<TimeRange> {
        Vec::new()
    }

    fn remove(
        values: &mut Values<K>,
        _: &Values<K>,
        _: Tier,
        range: TimeRange,
        removed: &mut RemovedSamples,
    ) {
        let mut later =
            values.split_off(values.timestamps_ms.partition_point(|t| *t <= range.end_ms));
        let deleted =
            values.split_off(values.timestamps_ms.partition_point(|t| *t < range.start_ms));
        if let Some(t) = deleted.timestamps_ms.first() {
            *removed.entry(Day::of(*t)).or_default() +=
                deleted.values.iter().map(Bits::live).sum::<u64>();
        }
        // The predecessor of the first sample is in another file.
        let follows_gap = !deleted.values.is_empty() || values.values.is_empty();
        if follows_gap && later.values.first_mut().is_some_and(K::allow_reset) {
            removed.entry(Day::of(later.timestamps_ms[0])).or_default();
        }
        values.append(later.samples());
    }
}

impl<K: Kind> SeriesPurge for RolledUp<K> {
    type Table = K::Rollups;
    type Finer = K;

    fn derive(
        finer: DaySamples<'_, K::Value>,
        tier: Tier,
        is_detailed: bool,
    ) -> DayBuffer<K::Rollup> {
        let of: RollUp<K::Rollup, K::Value> =
            if is_detailed { K::Rollup::of_samples } else { K::PLAIN };
        let mut derived = DayBuffer::default();
        roll_up(finer, of, tier, &mut derived);
        derived
    }

    fn cut_windows(
        values: &DayBuffer<K::Rollup>,
        derived: &DayBuffer<K::Rollup>,
        tier: Tier,
        range: TimeRange,
    ) -> Vec<TimeRange> {
        Coarsened::<K>::cut_windows(values, derived, tier, range)
    }

    fn remove(
        values: &mut DayBuffer<K::Rollup>,
        derived: &DayBuffer<K::Rollup>,
        tier: Tier,
        range: TimeRange,
        removed: &mut RemovedSamples,
    ) {
        Coarsened::<K>::remove(values, derived, tier, range, removed);
    }
}

impl<K: Kind> SeriesPurge for Coarsened<K> {
    type Table = K::Rollups;
    type Finer = K::Rollups;

    fn derive(finer: DaySamples<'_, K::Rollup>, tier: Tier, _: bool) -> DayBuffer<K::Rollup> {
        let mut derived = DayBuffer::default();
        coarsen(finer, tier, &mut derived);
        derived
    }

    fn cut_windows(
        values: &DayBuffer<K::Rollup>,
        derived: &DayBuffer<K::Rollup>,
        tier: Tier,
        range: TimeRange,
    ) -> Vec<TimeRange> {
        let (mut cut, width_ms) = (Vec::new(), tier.resolution_ms().unwrap_or(1));
        for (end_ms, old) in values.timestamps_ms.iter().zip(&values.values) {
            let (first_ms, last_ms) = old.times_ms();
            if old.count() == 0 || !range.overlaps(TimeRange::new(first_ms, last_ms)) {
                continue;
            }
            let window = TimeRange::new(end_ms.saturating_sub(width_ms - 1), *end_ms);
            let kept = derived
                .timestamps_ms
                .binary_search(end_ms)
                .ok()
                .map(|at| derived.values[at].times_ms());
            let is_lost = |t: i64| {
                window.contains(t)
                    && !range.contains(t)
                    && kept.is_none_or(|(first, last)| !(first..=last).contains(&t))
            };
            if is_lost(first_ms) || is_lost(last_ms) {
                cut.push(window);
            }
        }
        cut
    }

    fn remove(
        values: &mut DayBuffer<K::Rollup>,
        derived: &DayBuffer<K::Rollup>,
        tier: Tier,
        range: TimeRange,
        removed: &mut RemovedSamples,
    ) {
        let (all, width_ms) = (std::mem::take(values), tier.resolution_ms().unwrap_or(1));
        for (end_ms, old) in all.timestamps_ms.iter().zip(&all.values) {
            let (first_ms, last_ms) = old.times_ms();
            let is_hit = old.count() == 0 || range.overlaps(TimeRange::new(first_ms, last_ms));
            let new = match derived.timestamps_ms.binary_search(end_ms) {
                _ if !range
                    .overlaps(TimeRange::new(end_ms.saturating_sub(width_ms - 1), *end_ms)) =>
                {
                    Some(old)
                }
                // Of a series that has expired, raw has only late samples.
                Ok(at) if is_hit || derived.values[at].count() >= old.count() => {
                    Some(&derived.values[at])
                }
                _ => (!is_hit).then_some(old),
            };
            if new.map(Bits::bits) != Some(old.bits()) {
                *removed.entry(Day::of(*end_ms)).or_default() +=
                    old.live().saturating_sub(new.map_or(0, Bits::live));
            }
            if let Some(new) = new {
                values.timestamps_ms.push(*end_ms);
                values.values.push(new.clone());
            }
        }
        let is_later = |it: &K::Rollup| it.count() > 0 && it.times_ms().1 > range.end_ms;
        let Some(next) = values.values.iter().position(is_later) else { return };
        let follows_gap = next == 0 || all.values.iter().any(|it| range.contains(it.times_ms().1));
        let rollup = &mut values.values[next];
        if follows_gap && rollup.times_ms().0 > range.end_ms && K::allow_reset_before(rollup) {
            removed.entry(Day::of(values.timestamps_ms[next])).or_default();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use archive::raw::Histograms;
    use model::Histogram;
    use model::histogram::ResetHint::{NotReset, Reset, Unknown};

    use super::*;

    #[test]
    fn the_histogram_after_a_range_keeps_a_reset_and_no_longer_denies_one() {
        let (tier, none) = (Tier::FiveMinutes, DayBuffer::default());
        for (hint, end_ms, expected) in
            [(NotReset, 20, Unknown), (NotReset, 5, Unknown), (Reset, 20, Reset)]
        {
            let value = Arc::new(Histogram { hint, ..Histogram::default() });
            let values = vec![value; 2];
            let mut samples =
                DayBuffer { timestamps_ms: vec![10, 400_000], values, starts_ms: vec![0; 2] };
            let mut rollups = RolledUp::<Histograms>::derive(samples.samples(), tier, false);
            let (range, mut removed) = (TimeRange::new(1, end_ms), RemovedSamples::new());
            Samples::<Histograms>::remove(&mut samples, &none, Tier::Raw, range, &mut removed);
            RolledUp::<Histograms>::remove(
                &mut rollups,
                &DayBuffer::default(),
                tier,
                range,
                &mut removed,
            );
            assert_eq!([samples.values[0].hint, rollups.values[0].first.hint], [expected; 2]);
            assert_eq!(removed.len(), 1);
        }
    }
}
