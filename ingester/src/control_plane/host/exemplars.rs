//! How many exemplars of a tenant each partition keeps.
//!
//! With key ranges, a tenant may be on only a few of the partitions. Those of each range therefore share the whole limit.

use model::Region;
use model::shard::SLOT_COUNT;

/// One partition's part of `exemplars_max`: by the slots of its `region` if the cluster has key ranges, and otherwise the
/// same for all `partitions`.
pub(super) fn share(exemplars_max: u32, partitions: usize, region: Option<&Region>) -> u32 {
    let (own, all) = region.map_or((1, partitions), |own| (own.slots().count(), SLOT_COUNT));
    let share = (u64::from(exemplars_max) * own.max(1) as u64).div_ceil(all.max(1) as u64);
    u32::try_from(share).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use model::{Cut, Key};

    use super::*;

    #[test]
    fn a_cut_by_key_does_not_reduce_the_share() {
        let (half, _) = Region::all().split(Cut::Slots).unwrap();
        let (part, _) = half.split(Cut::Key(Key(7))).unwrap();
        assert_eq!([share(100, 3, None), share(0, 3, None)], [34, 0]);
        assert_eq!([share(100, 200, Some(&half)), share(100, 200, Some(&part))], [50, 50]);
    }
}
