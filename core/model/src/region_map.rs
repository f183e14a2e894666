//! Which partition owns each position.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::region::Region;
use crate::shard::{Key, KeyRange, PartitionId, Position, SLOT_COUNT};
use crate::slot_set::SlotSet;

/// The regions that partitions own for writes, with the epoch at which the meta group published them. Every position has
/// exactly one owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegionMap {
    epoch: u64,
    regions: Arc<BTreeMap<PartitionId, Region>>,
    /// The same for lookups, in order of key.
    bands: Arc<[Band]>,
}

/// Keys whose slots have the same owners.
#[derive(Debug, PartialEq, Eq)]
struct Band {
    last: Key,
    /// The first slot, last slot and owner of each run, in order.
    runs: Vec<(u16, u16, PartitionId)>,
}

impl RegionMap {
    /// Gives all keys, and the slots in equal runs, to `partitions` partitions numbered from 0.
    #[must_use]
    pub fn even(epoch: u64, partitions: u32) -> Self {
        let count = u64::from(partitions.clamp(1, 1 << 16));
        let first = |id: u32| (u64::from(id) << 16).div_ceil(count);
        let slot = |number: u64| u16::try_from(number).unwrap_or(u16::MAX);
        let ids = (0..).take_while(|id| u64::from(*id) < count);
        let runs = ids.map(|id| (slot(first(id)), slot(first(id + 1) - 1), PartitionId(id)));
        let runs: Vec<_> = runs.collect();
        let regions = runs.iter().map(|(low, high, id)| (*id, SlotSet::range(*low, *high).into()));
        let regions = Arc::new(regions.collect());
        Self { epoch, regions, bands: Arc::new([Band { last: KeyRange::ALL.last, runs }]) }
    }

    /// A map of these regions; `None` unless every position is in exactly one.
    #[must_use]
    pub fn new(epoch: u64, mut regions: BTreeMap<PartitionId, Region>) -> Option<Self> {
        regions.retain(|_, region| !region.is_empty());
        let bands = Region::common_ranges(regions.values()).into_iter();
        let bands = bands.map(|keys| Band::new(keys, &regions)).collect::<Option<_>>()?;
        Some(Self { epoch, regions: Arc::new(regions), bands })
    }

    /// A map without key ranges, from the owner and the length of each run of slots; `None` unless the runs have
    /// [`SLOT_COUNT`] slots.
    #[must_use]
    pub fn from_slot_runs(
        epoch: u64,
        runs: impl IntoIterator<Item = (PartitionId, u32)>,
    ) -> Option<Self> {
        let (mut regions, mut next) = (BTreeMap::<_, Region>::new(), 0_u32);
        for (id, count) in runs.into_iter().filter(|(_, count)| *count > 0) {
            let first = u16::try_from(next).ok()?;
            next = next.checked_add(count)?;
            let slots = SlotSet::range(first, u16::try_from(next - 1).ok()?);
            let region = regions.entry(id).or_default();
            *region = region.union(&slots.into());
        }
        Self::new(epoch, regions)
    }

    /// The inverse of [`Self::from_slot_runs`]; `None` if the map has key ranges.
    #[must_use]
    pub fn slot_runs(&self) -> Option<Vec<(PartitionId, u32)>> {
        let [band] = &*self.bands else { return None };
        Some(band.runs.iter().map(|(first, last, id)| (*id, u32::from(last - first) + 1)).collect())
    }

    /// Whether the owner of any slot depends on the key.
    #[must_use]
    pub fn has_key_ranges(&self) -> bool {
        self.bands.len() > 1
    }

    /// The version of this map; it only grows.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The partition that takes writes for `position`.
    #[must_use]
    pub fn owner(&self, Position { key, slot }: Position) -> PartitionId {
        let runs = &self.bands[self.bands.partition_point(|band| band.last < key)].runs;
        runs[runs.partition_point(|(_, last, _)| *last < slot.0)].2
    }

    /// The region for which `id` takes writes; empty if there is none.
    #[must_use]
    pub fn region(&self, id: PartitionId) -> Region {
        self.regions.get(&id).cloned().unwrap_or_default()
    }

    /// The regions of all partitions that have one.
    #[must_use]
    pub fn regions(&self) -> &BTreeMap<PartitionId, Region> {
        &self.regions
    }

    /// Whether a read of `keys` must ask the partition `id` of the same routes.
    ///
    /// Near the end of a split, the new partition serves reads before it takes writes, and the old one no longer has its
    /// series. A partition without a region is therefore always asked.
    #[must_use]
    pub fn may_have(&self, id: PartitionId, keys: &[KeyRange]) -> bool {
        self.regions.get(&id).is_none_or(|region| keys.iter().any(|keys| region.overlaps(*keys)))
    }
}

impl Band {
    /// `None` unless each slot of `keys` is in exactly one of `regions`.
    fn new(keys: KeyRange, regions: &BTreeMap<PartitionId, Region>) -> Option<Self> {
        let mut runs = Vec::new();
        for (id, region) in regions {
            let own = region.slots_at(keys.first).into_iter().flat_map(SlotSet::runs);
            runs.extend(own.map(|(first, last)| (first, last, *id)));
        }
        runs.sort_unstable();
        let end = runs.iter().try_fold(0, |next, (first, last, _)| {
            (usize::from(*first) == next).then_some(usize::from(*last) + 1)
        });
        (end == Some(SLOT_COUNT)).then_some(Self { last: keys.last, runs })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::{Cut, Slot};

    proptest! {
        #[test]
        fn after_any_splits_the_owner_has_the_position_and_is_asked_for_it(
            cuts in vec((any::<u32>(), option::of(any::<u64>())), 0..24),
            (key, slot) in any::<(u64, u16)>(),
        ) {
            let mut regions = RegionMap::even(1, 3).regions().clone();
            for (id, key) in cuts {
                let count = u32::try_from(regions.len()).unwrap();
                let (id, cut) = (PartitionId(id % count), key.map(Key).map_or(Cut::Slots, Cut::Key));
                if let Some((lower, upper)) = regions[&id].split(cut) {
                    regions.extend([(id, lower), (PartitionId(count), upper)]);
                }
            }
            let map = RegionMap::new(2, regions).unwrap();
            let (key, slot) = (Key(key), Slot(slot));
            let owner = map.owner(Position { key, slot });
            let keys = [KeyRange { first: key, last: key }];
            prop_assert_eq!(map.region(owner).slots_at(key).map(|it| it.contains(slot)), Some(true));
            prop_assert!(map.may_have(owner, &keys));
            prop_assert!(map.may_have(PartitionId(99), &keys), "it serves reads before it has a region");
        }

        #[test]
        fn an_even_map_is_that_of_released_versions(partitions in 1_u32..300, slot in any::<u16>()) {
            let map = RegionMap::even(3, partitions);
            let owner = map.owner(Position { key: Key(7), slot: Slot(slot) });
            prop_assert_eq!(owner.0, (u32::from(slot) * partitions) >> 16);
            prop_assert_eq!(RegionMap::from_slot_runs(3, map.slot_runs().unwrap()), Some(map));
        }
    }

    #[test]
    fn gaps_and_overlaps_are_rejected() {
        let (lower, upper) = Region::all().split(Cut::Key(Key(5))).unwrap();
        let map = |regions: &[&Region]| {
            let regions = regions.iter().copied().cloned();
            RegionMap::new(1, (0..).map(PartitionId).zip(regions).collect())
        };
        assert_eq!([map(&[]), map(&[&lower]), map(&[&lower, &Region::all()])], [None, None, None]);
        assert_eq!(RegionMap::from_slot_runs(1, [(PartitionId(0), 65_537)]), None);
        let map = map(&[&lower, &upper]).unwrap();
        assert_eq!((map.has_key_ranges(), map.slot_runs()), (true, None));
        let keys = [KeyRange { first: Key(5), last: Key(6) }];
        assert_eq!([0, 1].map(|id| map.may_have(PartitionId(id), &keys)), [false, true]);
    }
}
