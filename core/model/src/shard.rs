//! The position of a series: a key from its tenant and metric, and one of 65,536 hash slots. Each partition owns a
//! [`Region`](crate::Region) of positions.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::labels::METRIC_NAME;
use crate::tenant::TenantId;

/// The number of slots; part of the wire and disk contract.
pub const SLOT_COUNT: usize = 1 << 16;

/// The seed of [`slot_of`]; part of the wire and disk contract.
const SLOT_SEED: u64 = 0x5641_5256_4500_0001; // "VARVE", version 1

/// The seed of [`Key`]; part of the wire and disk contract.
const KEY_SEED: u64 = 0x5641_5256_4500_0002;

/// The bits of a [`Key`] that depend on the metric.
const METRIC_BITS: u64 = 0xFFFF_FFFF;

/// One of [`SLOT_COUNT`] hash slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Slot(pub u16);

/// One Raft group's share of the series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionId(pub u32);

/// The metric family: the name without `_bucket`, `_sum` or `_count`.
///
/// The parts of a classic histogram or summary share a family, so they share a slot.
#[must_use]
pub fn family(metric_name: &str) -> &str {
    ["_bucket", "_sum", "_count"]
        .iter()
        .find_map(|suffix| metric_name.strip_suffix(suffix))
        .filter(|family| !family.is_empty())
        .unwrap_or(metric_name)
}

/// The slot of a series: xxh3 of tenant, family and every label but the name, `le`, `quantile` and
/// the HA replica labels. `labels` must be sorted by name; those with an empty value do not count, since
/// they are no labels.
pub fn slot_of<'a>(
    tenant: &TenantId,
    labels: impl IntoIterator<Item = (&'a str, &'a str)> + Clone,
) -> Slot {
    let mut hash = Xxh3::with_seed(SLOT_SEED);
    let mut field = |text: &str| {
        hash.update(text.as_bytes());
        hash.update(&[0xFF]);
    };
    field(tenant.as_str());
    let name = labels.clone().into_iter().find(|(n, _)| *n == METRIC_NAME);
    field(family(name.map_or("", |(_, value)| value)));
    for (name, value) in labels {
        if value.is_empty() || matches!(name, METRIC_NAME | "le" | "quantile" | "__replica__") {
            continue;
        }
        field(name);
        field(value);
    }
    Slot((hash.digest() >> 48) as u16)
}

/// Orders series by tenant and metric: 32 bits from the tenant, 16 from the first word of the family, and 16 from the
/// family. The first word keeps the metrics of an exporter together. Part of the wire and disk contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key(pub u64);

/// Consecutive keys, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyRange {
    /// The lowest key.
    pub first: Key,
    /// The highest key.
    pub last: Key,
}

/// The two coordinates that determine the partition of a series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Position {
    /// From its tenant and metric.
    pub key: Key,
    /// From all of its labels.
    pub slot: Slot,
}

impl Key {
    /// The key of all series of `tenant` with this metric name.
    #[must_use]
    pub fn of(tenant: &TenantId, metric_name: &str) -> Self {
        let family = family(metric_name);
        let word = family.split(['_', ':', '.']).next().unwrap_or_default();
        let bits = |text: &str| xxh3_64_with_seed(text.as_bytes(), KEY_SEED) >> 48;
        Self(KeyRange::of_tenant(tenant).first.0 | (bits(word) << 16) | bits(family))
    }
}

impl KeyRange {
    /// All keys.
    pub const ALL: Self = Self { first: Key(0), last: Key(u64::MAX) };

    /// The keys that series of `tenant` can have.
    #[must_use]
    pub fn of_tenant(tenant: &TenantId) -> Self {
        Self::of_tenant_at(Key(xxh3_64_with_seed(tenant.as_str().as_bytes(), KEY_SEED)))
    }

    /// The keys of a tenant that can have `key`.
    #[must_use]
    pub const fn of_tenant_at(key: Key) -> Self {
        Self { first: Key(key.0 & !METRIC_BITS), last: Key(key.0 | METRIC_BITS) }
    }

    /// The key of one metric of `tenant`.
    #[must_use]
    pub fn of_metric(tenant: &TenantId, metric_name: &str) -> Self {
        let key = Key::of(tenant, metric_name);
        Self { first: key, last: key }
    }

    /// Whether `key` is in the range.
    #[must_use]
    pub const fn contains(self, key: Key) -> bool {
        self.first.0 <= key.0 && key.0 <= self.last.0
    }

    /// Whether a key is in both ranges.
    #[must_use]
    pub const fn overlaps(self, other: Self) -> bool {
        self.first.0 <= other.last.0 && other.first.0 <= self.last.0
    }
}

/// As `0000000000000000-7fffffffffffffff`.
impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}", self.first.0, self.last.0)
    }
}

/// The position of a series, with `labels` as for [`slot_of`].
pub fn position_of<'a>(
    tenant: &TenantId,
    labels: impl IntoIterator<Item = (&'a str, &'a str)> + Clone,
) -> Position {
    let name = labels.clone().into_iter().find(|(name, _)| *name == METRIC_NAME);
    let key = Key::of(tenant, name.map_or("", |(_, value)| value));
    Position { key, slot: slot_of(tenant, labels) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RegionMap;
    use crate::labels::Labels;

    fn slot(pairs: &[(&str, &str)]) -> Slot {
        slot_of(&TenantId::anonymous(), Labels::from_pairs(pairs.iter().copied()).iter())
    }

    #[test]
    fn parts_of_a_histogram_share_a_slot() {
        let base = slot(&[("__name__", "rpc"), ("job", "api")]);
        for part in [
            &[("__name__", "rpc_bucket"), ("job", "api"), ("le", "0.5")][..],
            &[("__name__", "rpc_sum"), ("job", "api")],
            &[("__name__", "rpc_count"), ("job", "api")],
            &[("__name__", "rpc"), ("job", "api"), ("quantile", "0.9")],
            &[("__name__", "rpc"), ("job", "api"), ("__replica__", "a")],
        ] {
            assert_eq!(slot(part), base, "{part:?}");
        }
        assert_ne!(slot(&[("__name__", "rpc"), ("job", "web")]), base);
        assert_ne!(slot(&[("__name__", "_bucket")]), slot(&[("__name__", "")]));
    }

    #[test]
    fn an_empty_value_is_no_label() {
        let tenant = TenantId::anonymous();
        let slot = |labels: &[(&str, &str)]| slot_of(&tenant, labels.iter().copied());
        let plain = slot(&[("__name__", "up"), ("job", "a")]);
        assert_eq!(slot(&[("__name__", "up"), ("job", "a"), ("pod", "")]), plain);
        assert_eq!(slot(&[("__name__", "up"), ("env", ""), ("job", ""), ("job", "a")]), plain);
    }

    #[test]
    fn slots_are_a_wire_contract() {
        assert_eq!(slot(&[("__name__", "up"), ("instance", "a:9100")]), Slot(50_802));
    }

    #[test]
    fn hot_metrics_and_large_targets_spread_over_partitions() {
        let map = RegionMap::even(1, 16);
        let mut counts = [0_u32; 16];
        for i in 0..16_000 {
            let name = format!("metric_{}", i % 160);
            let instance = format!("host-{}", i / 160);
            let labels = [("__name__", name.as_str()), ("instance", instance.as_str())];
            let owner = map.owner(position_of(&TenantId::anonymous(), labels));
            counts[owner.0 as usize] += 1;
        }
        assert!(counts.iter().all(|n| (850..1150).contains(n)), "{counts:?}, expected about 1000");
    }

    #[test]
    fn keys_are_a_wire_contract() {
        assert_eq!(Key::of(&TenantId::anonymous(), "node_load1"), Key(15_539_991_017_104_546_495));
    }

    #[test]
    fn keys_keep_a_family_an_exporter_and_a_tenant_together() {
        let tenant = TenantId::anonymous();
        let key = |name| Key::of(&tenant, name).0;
        assert_eq!(["rpc_bucket", "rpc_sum", "rpc_count"].map(key), [key("rpc"); 3]);
        assert_ne!(key("node_load1"), key("node_load5"));
        assert_eq!(key("node_load1") >> 16, key("node:load:avg") >> 16);
        assert_ne!(key("node_load1") >> 16, key("kube_pod_info") >> 16);
        for name in ["", "up", "_", "é.ü"] {
            assert!(KeyRange::of_tenant(&tenant).contains(Key(key(name))), "{name}");
        }
    }
}
