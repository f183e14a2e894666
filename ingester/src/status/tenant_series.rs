//! The series of tenants that are spread over several key ranges, which the meta leader adds up for their limits.
//!
//! The counts travel with each node's health check, and the totals with the response. They are no part of a report's digest,
//! because they change all the time. A partition gets totals only if all partitions that share its tenants have reported for
//! their current regions, so that a split or a new meta leader neither hides series nor counts them twice.

use std::collections::BTreeMap;
use std::time::Duration;

use model::shard::SLOT_COUNT;
use model::{KeyRange, PartitionId, Region, RegionMap, SlotSet, TenantId};
use parking_lot::Mutex;
use proto::meta::{PartitionTenants, TenantSeries};
use tokio::time::Instant;

use super::NodeStatus;
use crate::partitions::append::TenantCounts;

/// How long counts are used: a few health checks.
const VALIDITY: Duration = Duration::from_secs(15);

/// The last counts of each partition's leader, while this node leads the meta group.
#[derive(Debug, Default)]
pub(super) struct TenantLedger(Mutex<BTreeMap<PartitionId, (Instant, TenantCounts)>>);

impl NodeStatus {
    /// The counts of this node's replicas; empty without key ranges or series limits.
    pub(crate) fn count_tenants(&self) -> Vec<PartitionTenants> {
        let counts = self.partitions.all().into_iter().filter_map(|local| {
            let TenantCounts { region, series } = local.appender.count_tenants()?;
            Some(PartitionTenants {
                partition: local.id.0,
                region: region.to_string(),
                leads: local.group.leads(),
                tenants: encode(series),
            })
        });
        counts.collect()
    }

    /// Notes the `counts` of a node, and returns the totals for its partitions. Only for the leader of the meta group.
    pub(crate) fn sum_tenants(&self, counts: &[PartitionTenants]) -> Vec<PartitionTenants> {
        self.tenants.exchange(counts, &self.meta.group.machine().routes().current().regions)
    }

    /// Passes to the replicas the `totals` that were received for their `counts`.
    pub(crate) fn note_totals(&self, counts: &[PartitionTenants], totals: &[PartitionTenants]) {
        for local in self.partitions.all() {
            let [own, totals] =
                [counts, totals].map(|all| all.iter().find(|it| it.partition == local.id.0));
            if let Some((own, totals)) = own.and_then(decode_counts).zip(totals) {
                local.appender.note_totals(own, decode(&totals.tenants));
            }
        }
    }
}

impl TenantLedger {
    fn exchange(&self, counts: &[PartitionTenants], map: &RegionMap) -> Vec<PartitionTenants> {
        if counts.is_empty() {
            return Vec::new();
        }
        let mut ledger = self.0.lock();
        ledger.extend(counts.iter().filter(|it| it.leads).filter_map(|it| {
            Some((PartitionId(it.partition), (Instant::now(), decode_counts(it)?)))
        }));
        ledger.retain(|id, (at, known)| {
            at.elapsed() < VALIDITY && map.regions().get(id) == Some(&known.region)
        });
        let answers = counts.iter().filter_map(|it| {
            let region = map.regions().get(&PartitionId(it.partition))?;
            if region.to_string() != it.region {
                return None;
            }
            let tenants = encode(totals(region, map, &ledger)?);
            Some(PartitionTenants { partition: it.partition, tenants, ..Default::default() })
        });
        answers.collect()
    }
}

/// The totals of the tenants that cross the bounds of `region`; `None` while counts are missing.
///
/// Slots in which one partition has all keys of a tenant keep their own share of the limit, so a total is extrapolated from the
/// other slots.
fn totals(
    region: &Region,
    map: &RegionMap,
    ledger: &BTreeMap<PartitionId, (Instant, TenantCounts)>,
) -> Option<BTreeMap<TenantId, u64>> {
    let (KeyRange { first, last }, mut totals) = (region.keys()?, BTreeMap::new());
    let bounds = [first, last].map(KeyRange::of_tenant_at);
    for keys in bounds.into_iter().filter(|keys| region.crosses(*keys)) {
        let (mut slots, mut sums) = (SlotSet::default(), BTreeMap::<&TenantId, u64>::new());
        for (id, other) in map.regions().iter().filter(|(_, other)| other.crosses(keys)) {
            slots = slots.union(&other.slots());
            for (tenant, series) in &ledger.get(id)?.1.series {
                if KeyRange::of_tenant(tenant) == keys {
                    let sum = sums.entry(tenant).or_default();
                    *sum = sum.saturating_add(*series);
                }
            }
        }
        let total = |sum: u64| sum.saturating_mul(SLOT_COUNT as u64) / slots.count().max(1) as u64;
        totals.extend(sums.into_iter().map(|(tenant, sum)| (tenant.clone(), total(sum))));
    }
    Some(totals)
}

fn encode(series: BTreeMap<TenantId, u64>) -> Vec<TenantSeries> {
    let each = series.into_iter();
    each.map(|(id, series)| TenantSeries { tenant: id.as_str().to_owned(), series }).collect()
}

fn decode(tenants: &[TenantSeries]) -> BTreeMap<TenantId, u64> {
    tenants.iter().filter_map(|it| Some((TenantId::new(&it.tenant).ok()?, it.series))).collect()
}

fn decode_counts(counts: &PartitionTenants) -> Option<TenantCounts> {
    Some(TenantCounts { region: Region::parse(&counts.region)?, series: decode(&counts.tenants) })
}

#[cfg(test)]
mod tests {
    use model::{Cut, Key};

    use super::*;

    /// Divides partition `id` at the key `offset` of the anonymous tenant.
    fn split(map: &RegionMap, id: u32, offset: u64) -> RegionMap {
        let key = Key(KeyRange::of_tenant(&TenantId::anonymous()).first.0 + offset);
        let (lower, upper) = map.region(PartitionId(id)).split(Cut::Key(key)).unwrap();
        let mut regions = map.regions().clone();
        let new = PartitionId(u32::try_from(regions.len()).unwrap());
        regions.extend([(PartitionId(id), lower), (new, upper)]);
        RegionMap::new(map.epoch() + 1, regions).unwrap()
    }

    /// The total that a replica of `partition` receives for its `series`.
    fn total(
        ledger: &TenantLedger,
        map: &RegionMap,
        (partition, leads): (u32, bool),
        series: u64,
    ) -> Option<u64> {
        let region = map.region(PartitionId(partition)).to_string();
        let tenants = encode([(TenantId::anonymous(), series)].into());
        let totals =
            ledger.exchange(&[PartitionTenants { partition, region, leads, tenants }], map);
        totals.first().map(|it| it.tenants[0].series)
    }

    #[tokio::test(start_paused = true)]
    async fn a_total_needs_recent_counts_of_all_leaders_for_their_current_regions() {
        let (ledger, map) = (TenantLedger::default(), split(&RegionMap::even(1, 1), 0, 100));
        assert_eq!(total(&ledger, &map, (0, true), 900), None);
        assert_eq!(total(&ledger, &map, (1, true), 10), Some(910));
        assert_eq!(total(&ledger, &map, (1, false), 7), Some(910), "a follower only asks");
        let map = split(&map, 0, 50);
        assert_eq!(total(&ledger, &map, (2, true), 400), None, "partition 0 has counted them too");
        assert_eq!(total(&ledger, &map, (0, true), 500), Some(910));
        tokio::time::advance(VALIDITY).await;
        assert_eq!(total(&ledger, &map, (0, true), 500), None);
    }

    #[test]
    fn slots_that_are_not_divided_by_key_keep_their_share() {
        let (ledger, map) = (TenantLedger::default(), split(&RegionMap::even(1, 2), 0, 100));
        assert_eq!(total(&ledger, &map, (0, true), 30), None);
        assert_eq!(total(&ledger, &map, (2, true), 20), Some(100));
    }
}
