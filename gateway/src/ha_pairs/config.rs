//! Settings for HA pairs. Names and times are Mimir's.

use std::time::Duration;

use chassis::limits::TenantLimits;
use config::{RangeError, check_numbers, parse_bytes, parse_ms};

use super::HaTimeouts;

/// Settings for senders that scrape the same targets. Sizes are in bytes, times in milliseconds; flags also take `64MiB` and
/// `30s`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "ha_tracker")]
pub struct HaTrackerConfig {
    /// Store the samples of only one replica of each HA pair (senders that scrape the same targets, and whose series
    /// differ only in the replica label). Per-tenant override: `accept_ha_samples` in `--limits.file`.
    #[arg(id = "ha_tracker_enable", long = "ha-tracker.enable")]
    pub enable: bool,

    /// Label that the replicas of an HA pair have in common. Per-tenant override: `ha_cluster_label` in
    /// `--limits.file`.
    #[arg(
        id = "ha_tracker_cluster",
        long = "ha-tracker.cluster",
        value_name = "LABEL",
        default_value = "cluster"
    )]
    pub cluster: String,

    /// Treat all senders of a tenant that have the replica label but no cluster label as one HA pair with this name. By
    /// default, they are not deduplicated. Per-tenant override: `ha_default_cluster` in `--limits.file`.
    #[arg(
        id = "ha_tracker_default_cluster",
        long = "ha-tracker.default-cluster",
        value_name = "NAME"
    )]
    pub default_cluster: Option<String>,

    /// Label that distinguishes the replicas of an HA pair; it is not stored. Per-tenant override: `ha_replica_label`
    /// in `--limits.file`.
    #[arg(
        id = "ha_tracker_replica",
        long = "ha-tracker.replica",
        value_name = "LABEL",
        default_value = "__replica__"
    )]
    pub replica: String,

    /// Maximum number of HA pairs per tenant; writes of further ones get 400. 0 for no limit.
    #[arg(id = "ha_tracker_clusters_max", long = "ha-tracker.clusters-max", default_value_t = 100)]
    pub clusters_max: u32,

    /// How often a gateway reports which HA replicas it has received samples from.
    #[arg(
        id = "ha_tracker_update_timeout_ms",
        long = "ha-tracker.update-timeout-ms",
        value_parser = parse_ms,
        default_value_t = 15_000
    )]
    pub update_timeout_ms: u64,

    /// Fail over to another replica after receiving no samples from the elected one for this long.
    #[arg(
        id = "ha_tracker_failover_timeout_ms",
        long = "ha-tracker.failover-timeout-ms",
        value_parser = parse_ms,
        default_value_t = 30_000
    )]
    pub failover_timeout_ms: u64,

    /// Maximum compressed size of recent requests from non-elected replicas that a gateway buffers to fill the gap
    /// after a failover; the oldest are dropped.
    #[arg(
        id = "ha_tracker_held_bytes_max",
        long = "ha-tracker.held-bytes-max",
        value_parser = parse_bytes::<usize>,
        default_value_t = 64 << 20
    )]
    pub held_bytes_max: usize,
}

impl HaTrackerConfig {
    /// Checks that the settings can work.
    pub(crate) fn validate(&self) -> Result<(), RangeError> {
        let (update, failover) = (self.update_timeout_ms, self.failover_timeout_ms);
        check_numbers([
            ("ha-tracker.failover-timeout-ms", failover, 1_000, 3_600_000),
            // Whoever tells too late lets another replica take over.
            ("ha-tracker.update-timeout-ms", update, 100, failover / 2),
        ])
    }

    /// Has `limits` say what the flags do.
    pub(crate) fn set_limits(&self, limits: &mut TenantLimits) {
        limits.accept_ha_samples = self.enable;
        limits.ha_cluster_label.clone_from(&self.cluster);
        limits.ha_default_cluster = self.default_cluster.clone().unwrap_or_default();
        limits.ha_replica_label.clone_from(&self.replica);
    }

    pub(crate) const fn timeouts(&self) -> HaTimeouts {
        HaTimeouts {
            update: Duration::from_millis(self.update_timeout_ms),
            failover: Duration::from_millis(self.failover_timeout_ms),
        }
    }
}

impl Default for HaTrackerConfig {
    fn default() -> Self {
        chassis::flag_defaults()
    }
}
