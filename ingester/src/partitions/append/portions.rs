//! Divides the remainder of a tenant's series limit among its key ranges, so that a burst cannot use it once per range.
//!
//! Each range begins with an equal portion. One that needs more defers new series until the [totals](super::totals) show what the
//! others have added meanwhile. Its portion then is its share of that growth: the whole remainder if it grows alone.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{KeyRange, Region, RegionMap, SlotSet, TenantId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::totals::TenantCount;

/// The time within which every node reports its counts.
const REPORTED_AFTER: Duration = Duration::from_secs(4);
/// How long new series are deferred if no total arrives. Then the range may use the whole remainder.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// How long a larger portion stays available for the sender's retry.
const DEMAND_VALIDITY: Duration = Duration::from_secs(120);
/// The limit may be exceeded by this many percent instead of deferring series.
const TOLERANCE_PERCENT: u64 = 5;

/// The portions of one replica. Only the tenants at the bounds of its region have an entry.
#[derive(Debug, Default)]
pub(super) struct Portions(Mutex<BTreeMap<TenantId, Portion>>);

/// The inputs for a tenant's portion in one partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Remainder {
    /// The partition's ownership epoch.
    pub(super) epoch: u64,
    /// The number of key ranges that share the remainder.
    pub(super) ranges: u64,
    /// The tenant's limit, scaled to the partition's slots.
    pub(super) limit: u64,
    /// The tenant's current series in the partition.
    pub(super) series: u64,
    /// The series that the partition could have with the whole remainder.
    pub(super) allowance: u64,
    pub(super) count: Option<TenantCount>,
}

#[derive(Debug)]
struct Portion {
    epoch: u64,
    /// The last count. Before the first one, other ranges are assumed to have no series.
    count: TenantCount,
    demand: Option<Demand>,
}

/// The state when a range had used up its portion.
#[derive(Debug, Clone, Copy)]
struct Demand {
    since: Instant,
    count: TenantCount,
    series_max: u64,
}

impl Portions {
    /// The series that `tenant` may have in the partition for now.
    pub(super) fn series_max(&self, tenant: &TenantId, remainder: Remainder) -> u64 {
        let Remainder { epoch, series, .. } = remainder;
        let mut portions = self.0.lock();
        portions.retain(|_, portion| portion.epoch == epoch);
        let portion = portions.entry(tenant.clone()).or_insert_with(|| {
            let count = TenantCount { at: Instant::now(), own: series, total: series };
            Portion { epoch, count, demand: None }
        });
        portion.count = remainder.count.unwrap_or(portion.count);
        portion.series_max(remainder).min(remainder.allowance)
    }

    /// Records that new series were deferred because of `series_max`.
    pub(super) fn note_demand(&self, tenant: &TenantId, series_max: u64) {
        let mut portions = self.0.lock();
        let Some(portion) = portions.get_mut(tenant) else { return };
        let count = portion.count;
        if portion.demand.is_none_or(|demand| demand.is_counted_in(count)) {
            portion.demand = Some(Demand { since: Instant::now(), count, series_max });
        }
    }
}

impl Portion {
    fn series_max(&self, remainder: Remainder) -> u64 {
        let TenantCount { at, own, total } = self.count;
        let room = remainder.allowance.saturating_sub(own);
        // Otherwise the senders of a tenant at its limit would stall whenever a few series expire.
        if room.saturating_mul(remainder.ranges) <= remainder.limit / 100 * TOLERANCE_PERCENT {
            return remainder.allowance;
        }
        let equal = room.div_ceil(remainder.ranges);
        let Some(demand) = self.demand.filter(|it| at < it.since + DEMAND_VALIDITY) else {
            return own + equal;
        };
        if !demand.is_counted_in(self.count) {
            let is_waiting = demand.since.elapsed() < WAIT_MAX;
            return if is_waiting { demand.series_max } else { remainder.allowance };
        }
        let growth = own.saturating_sub(demand.count.own);
        let total_growth = total.saturating_sub(demand.count.total).max(growth).max(1);
        own + room.saturating_mul(growth).div_ceil(total_growth).max(equal)
    }
}

impl Demand {
    /// Whether `count` includes the series that all ranges had added when the demand arose.
    fn is_counted_in(self, count: TenantCount) -> bool {
        count.at >= self.since + REPORTED_AFTER
    }
}

/// The number of key ranges with which `region` shares `tenant`, including its own, averaged over the slots.
pub(super) fn key_ranges(map: &RegionMap, region: &Region, tenant: &TenantId) -> u64 {
    let keys = KeyRange::of_tenant(tenant);
    if !region.crosses(keys) {
        return 1;
    }
    let mut distinct = SlotSet::default();
    let mut sum = 0_u64;
    for slots in map.regions().values().filter(|it| it.crosses(keys)).map(Region::slots) {
        distinct = distinct.union(&slots);
        sum += slots.count() as u64;
    }
    sum.div_ceil(distinct.count().max(1) as u64).max(1)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LIMIT: u64 = 2_400;

    fn remainder(ranges: u64, own: u64, total: u64) -> Remainder {
        let count = Some(TenantCount { at: Instant::now(), own, total });
        Remainder {
            epoch: 1,
            ranges,
            limit: LIMIT,
            series: own,
            allowance: own + LIMIT.saturating_sub(total),
            count,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn growing_ranges_reach_exactly_the_limit_after_one_wait() {
        let tenant = TenantId::anonymous();
        for (ranges, growing) in [(2, 2), (12, 1), (12, 4), (12, 12), (100, 1), (100, 100)] {
            let portions = Portions::default();
            let series_max =
                |own, total| portions.series_max(&tenant, remainder(ranges, own, total));
            let first = series_max(0, 0);
            assert_eq!(first, LIMIT / ranges);
            for _ in 0..2 {
                portions.note_demand(&tenant, first);
                assert_eq!(series_max(first, first), first, "the others have not reported yet");
                advance(REPORTED_AFTER / 2).await;
            }
            assert_eq!(series_max(first, growing * first), LIMIT / growing, "{ranges} ranges");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_totals_a_range_gets_a_portion_at_once_and_the_rest_after_a_wait() {
        let tenant = TenantId::anonymous();
        let portions = Portions::default();
        let uncounted = |series| Remainder { count: None, ..remainder(4, series, series) };
        assert_eq!(portions.series_max(&tenant, uncounted(2_000)), 2_100);
        portions.note_demand(&tenant, 2_100);
        assert_eq!(portions.series_max(&tenant, uncounted(2_100)), 2_100);
        advance(WAIT_MAX).await;
        assert_eq!(portions.series_max(&tenant, uncounted(2_100)), LIMIT);
        let split = Remainder { epoch: 2, ..uncounted(400) };
        assert_eq!(portions.series_max(&tenant, split), 900);
    }

    #[test]
    fn a_small_remainder_is_not_divided() {
        for (room, expected) in [(10, 210), (24, 202)] {
            let remainder = remainder(12, 200, LIMIT - room);
            assert_eq!(Portions::default().series_max(&TenantId::anonymous(), remainder), expected);
        }
    }
}
