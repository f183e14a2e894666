//! The series limit of a tenant whose keys cross a bound of the partition.
//!
//! Slots divide series evenly, but keys do not. So such a partition may have the series that it had at the last count, plus its
//! slots' share of what the tenant had left then. The meta leader adds up the counts. Without a total, the partition assumes that
//! other key ranges have nothing, and so never refuses a tenant that is below its limit. It gets that allowance in
//! [portions](super::portions).

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::RoutingTableWatch;
use head::Head;
use model::shard::SLOT_COUNT;
use model::{KeyRange, Region, TenantId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Appender;

/// How long totals are used. They outlast elections and splits, but series that have ended elsewhere must not count forever.
const VALIDITY: Duration = Duration::from_secs(600);

/// Numbers of series of the tenants that cross the bounds of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TenantCounts {
    /// That of the partition, when they were counted.
    pub(crate) region: Region,
    /// A missing tenant has none.
    pub(crate) series: BTreeMap<TenantId, u64>,
}

/// The series of one tenant at the last count.
#[derive(Debug, Clone, Copy)]
pub(super) struct TenantCount {
    /// When the total was received.
    pub(super) at: Instant,
    /// The series in this partition.
    pub(super) own: u64,
    /// The series in all partitions, scaled to this partition's slots.
    pub(super) total: u64,
}

/// The last totals that a replica has received. Followers keep them too, so that a change of leader loses nothing.
#[derive(Debug, Default)]
pub(super) struct TenantTotals(Mutex<Option<Received>>);

#[derive(Debug)]
struct Received {
    at: Instant,
    own: TenantCounts,
    totals: BTreeMap<TenantId, u64>,
}

impl TenantTotals {
    /// Takes the `totals` that were received for the replica's `own` counts.
    pub(super) fn note(&self, own: TenantCounts, totals: BTreeMap<TenantId, u64>) {
        *self.0.lock() = Some(Received { at: Instant::now(), own, totals });
    }

    /// The last count of `tenant`, if it is valid for `region`.
    pub(super) fn count(&self, region: &Region, tenant: &TenantId) -> Option<TenantCount> {
        let (at, own, total) = self.unscaled(region, tenant)?;
        Some(TenantCount { at, own, total: slot_share(region, total) })
    }

    /// The time of the last count, the partition's series, and those of all partitions.
    fn unscaled(&self, region: &Region, tenant: &TenantId) -> Option<(Instant, u64, u64)> {
        let received = self.0.lock();
        let valid = received
            .as_ref()
            .filter(|it| it.own.region == *region && it.at.elapsed() < VALIDITY)?;
        let own = valid.own.series.get(tenant).copied().unwrap_or(0);
        Some((valid.at, own, *valid.totals.get(tenant)?))
    }

    /// How many series `tenant` may have in `region`, if it may have `series_max` in all.
    pub(super) fn allowance(&self, region: &Region, tenant: &TenantId, series_max: u64) -> u64 {
        let Some((_, own, total)) = self.unscaled(region, tenant) else {
            return slot_share(region, series_max);
        };
        let difference = slot_share(region, series_max.abs_diff(total));
        if total < series_max {
            own.saturating_add(difference)
        } else {
            own.saturating_sub(difference)
        }
    }
}

impl Appender {
    /// The series of the tenants that have a limit and cross a bound of the partition. `None` if it has all keys, if no tenant
    /// has a limit, and while a split has left it with series of another partition.
    pub(crate) fn count_tenants(&self) -> Option<TenantCounts> {
        let head = self.group.machine();
        let region = head.region().filter(Region::has_key_ranges)?;
        let has_foreign = head.is_copy() || head.ownership().foreign_from_page.is_some();
        if has_foreign || !self.limits.has_series_limit() {
            return None;
        }
        let series = head.tenants().into_iter().filter_map(|tenant| {
            let counts = self.limits.of(&tenant).max_global_series_per_user != 0
                && region.crosses(KeyRange::of_tenant(&tenant));
            let series = counts.then(|| head.series_of(&tenant))?;
            Some((tenant, series))
        });
        let series = series.collect();
        Some(TenantCounts { region, series })
    }

    /// Takes the `totals` of all partitions that were received for its `own` counts.
    pub(crate) fn note_totals(&self, own: TenantCounts, totals: BTreeMap<TenantId, u64>) {
        self.totals.note(own, totals);
    }
}

/// The region of `head`. Once a partition was split, its log knows that, and a node may hear of it later.
pub(super) fn region_of(head: &Head, routes: &RoutingTableWatch) -> Region {
    head.region().unwrap_or_else(|| routes.current().regions.region(head.partition()))
}

/// How many of `series` with one key the slots of `region` get.
pub(super) fn slot_share(region: &Region, series: u64) -> u64 {
    let share = (u128::from(series) * region.slots().count() as u128).div_ceil(SLOT_COUNT as u128);
    u64::try_from(share).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use model::{Cut, SlotSet};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_partition_gets_its_slots_share_of_what_the_tenant_has_left() {
        let (tenant, totals) = (TenantId::anonymous(), TenantTotals::default());
        let region = Region::from(SlotSet::all().halves().0);
        let allowance = |series_max| totals.allowance(&region, &tenant, series_max);
        assert_eq!(allowance(1_000), 500, "no total is known");
        let own = TenantCounts { region: region.clone(), series: [(tenant.clone(), 100)].into() };
        totals.note(own, [(tenant.clone(), 900)].into());
        assert_eq!([1_000, 901, 900, 800, 10].map(allowance), [150, 101, 100, 50, 0]);
        let (half, _) = region.split(Cut::Slots).unwrap();
        assert_eq!(totals.allowance(&half, &tenant, 1_000), 250, "a split voids the counts");
        assert_eq!(totals.allowance(&region, &TenantId::new("other").unwrap(), 1_000), 500);
        tokio::time::advance(VALIDITY).await;
        assert_eq!(allowance(1_000), 500);
    }
}
