//! The tenants and metrics of a simulation with key ranges.
//!
//! Each series names its tenant in a label, so that its labels alone identify it. Series without that label belong to the
//! anonymous tenant.

use model::shard::position_of;
use model::{Key, Labels, Position, TenantId};

/// The label that names the tenant of a series.
pub(super) const TENANT: &str = "tenant";
/// The family of a classic histogram.
pub(super) const HISTOGRAM: &str = "rpc_seconds";
/// All tenants.
pub(super) const TENANTS: [&str; 3] = ["anonymous", "medium", "small"];
/// A tenant and a metric name each. Those that occur more often get more series.
pub(super) const METRICS: [(&str, &str); 12] = [
    ("anonymous", "rpc_seconds_bucket"),
    ("anonymous", "node_load1"),
    ("medium", "rpc_seconds_bucket"),
    ("anonymous", "rpc_seconds_sum"),
    ("anonymous", "kube_pod_info"),
    ("small", "up"),
    ("anonymous", "rpc_seconds_count"),
    ("anonymous", "node_load1"),
    ("medium", "up"),
    ("anonymous", "node_load5"),
    ("anonymous", "node_load1"),
    ("medium", "rpc_seconds_count"),
];

pub(super) fn tenant(name: &str) -> TenantId {
    TenantId::new(name).expect("it is a valid id")
}

pub(super) fn tenant_of(labels: &Labels) -> TenantId {
    labels.get(TENANT).map_or_else(TenantId::anonymous, tenant)
}

pub(super) fn position(labels: &Labels) -> Position {
    position_of(&tenant_of(labels), labels)
}

/// A series of one of [`METRICS`], with one more label.
pub(super) fn series((tenant, name): (&str, &str), label: (&str, &str)) -> Labels {
    let bound = name.ends_with("_bucket").then_some(("le", "+Inf"));
    Labels::from_pairs([("__name__", name), (TENANT, tenant), label].into_iter().chain(bound))
}

/// The cuts just before and just after a metric's family.
pub(super) fn cuts_around((name, metric): (&str, &str)) -> [Key; 2] {
    let key = Key::of(&tenant(name), metric);
    [key, Key(key.0.saturating_add(1))]
}
