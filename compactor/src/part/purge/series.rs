//! What a purge does to one series in each tier.
//!
//! A window that overlaps the range gets its rollup from the purged finer tier. If that has nothing there, the rollup cannot be
//! divided: it is removed if the range meets the time from its first to its last sample.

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
            later.values.iter_mut().take(1).for_each(K::detach);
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
    }
}
