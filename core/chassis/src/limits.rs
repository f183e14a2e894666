//! How much each tenant may do.
//!
//! ```text
//!  flags ─► what every tenant may ──┐
//!                                   ├─► table ─► LimitsWatch::of(tenant)   in each role, for each request
//!  file  ─► what some tenants may ──┘
//! ```
//!
//! All roles of a process share one [`LimitsWatch`]. A table is read without a lock and replaced as a whole, so no
//! request waits while a new one is made, and each request sees the limits of one table.

pub mod blocked_queries;
pub mod drop_rules;
pub mod file;
mod unused;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use config::mistake::refused;
use config::values::{Count, Period, Text};
use model::TenantId;
use model::chunk::histogram::BUCKETS_MAX;
use model::labels::LABEL_BYTES_MAX;
use serde::Serialize;
use serde::de::{DeserializeOwned, MapAccess};

use self::blocked_queries::BlockedQuery;
use self::drop_rules::DropRules;

/// The most buckets that a native histogram may ever have: a chunk has room for as many on each side.
pub const HISTOGRAM_BUCKETS_MAX: usize = BUCKETS_MAX / 2;

/// The most labels of a series, unless a limit is set.
pub const SERIES_LABELS_DEFAULT: usize = 1_024;

/// The most bytes of a series' label names and values, and so of each one, unless a limit is set.
pub const SERIES_BYTES_DEFAULT: usize = 256 << 10;

/// The limits of all tenants. Clones are the same.
#[derive(Clone, Default)]
pub struct LimitsWatch {
    table: Arc<ArcSwap<LimitsTable>>,
    /// From the configuration file, which is reloaded separately from the limits.
    default_window_ms: Arc<ArcSwapOption<i64>>,
}

/// The limits at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LimitsTable {
    /// Of tenants without limits of their own.
    pub default: Arc<TenantLimits>,
    /// Of those that have some.
    pub overrides: HashMap<TenantId, Arc<TenantLimits>>,
}

/// The value of a limit as files have it.
trait LimitValue: DeserializeOwned {
    fn read<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Self, A::Error> {
        map.next_value()
    }
}

/// Declares the limits, each with what holds if neither flag nor file says otherwise.
macro_rules! tenant_limits {
    ($($(#[$about:meta])* $name:ident: $value:ty = $default:expr,)*) => {
        /// What one tenant may do. Where Mimir has the limit, the name is Mimir's. 0 is no limit.
        #[derive(Debug, Clone, PartialEq, Serialize)]
        pub struct TenantLimits {
            $($(#[$about])* pub $name: $value,)*
        }

        impl TenantLimits {
            /// The names of all limits.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($name)),*];

            /// Reads the value of a limit; returns whether there is one of that name.
            fn read<'de, A: MapAccess<'de>>(
                &mut self,
                name: &str,
                map: &mut A,
            ) -> Result<bool, A::Error> {
                match name {
                    $(stringify!($name) => self.$name = LimitValue::read(map)?,)*
                    _ => return Ok(false),
                }
                Ok(true)
            }
        }

        impl Default for TenantLimits {
            fn default() -> Self {
                Self { $($name: $default,)* }
            }
        }
    };
}

tenant_limits! {
    /// Samples a second, through each gateway.
    ingestion_rate: f64 = 0.0,
    /// Samples that may come at once; 0 for ten seconds' worth.
    ingestion_burst_size: usize = 0,
    /// The same in seconds' worth of samples. Overrides the size unless it is 0.
    ingestion_burst_factor: f64 = 0.0,
    /// Whether one of several equal senders is elected, and what the others send is dropped.
    accept_ha_samples: bool = false,
    /// The label that equal senders have in common.
    ha_cluster_label: String = "cluster".to_owned(),
    /// The cluster of senders that have only the replica label; empty if those are stored unchanged.
    ha_default_cluster: String = String::new(),
    /// The label that tells them apart. It is not stored.
    ha_replica_label: String = "__replica__".to_owned(),
    /// Labels of a series, with the metric name.
    #[serde(serialize_with = "default_if_unset::<_, SERIES_LABELS_DEFAULT>")]
    max_label_names_per_series: Option<usize> = None,
    /// Bytes of a label's name.
    #[serde(serialize_with = "default_if_unset::<_, SERIES_BYTES_DEFAULT>")]
    max_label_name_length: Option<usize> = None,
    /// Bytes of a label's value.
    #[serde(serialize_with = "default_if_unset::<_, SERIES_BYTES_DEFAULT>")]
    max_label_value_length: Option<usize> = None,
    /// Buckets of a native histogram, positive and negative together.
    max_native_histogram_buckets: usize = 8_192,
    /// Series in the whole cluster.
    max_global_series_per_user: usize = 0,
    /// Series of one metric in the whole cluster.
    max_global_series_per_metric: usize = 0,
    /// How much older than the newest sample of its series a sample may be. See [`LimitsWatch::out_of_order_window_ms`].
    #[serde(serialize_with = "zero_if_unset")]
    out_of_order_time_window: Option<Period> = None,
    /// Its raw samples are kept for at least this long; 0 is forever.
    #[serde(skip_serializing_if = "Option::is_none")]
    compactor_blocks_retention_period: Option<Period> = None,
    /// Queries that run or wait at the same time, in each querier.
    max_concurrent_queries: usize = 0,
    /// Samples that a query may hold in the querier's memory.
    max_samples_per_query: usize = 0,
    /// Bytes of memory that a query may use.
    max_estimated_memory_consumption_per_query: usize = 0,
    /// From the start of a range query to its end.
    max_total_query_length: Period = Period { ms: 0 },
    /// Whether the tenant may ask what makes its series so many.
    cardinality_analysis_enabled: bool = true,
    /// Entries of a list in such an answer.
    cardinality_analysis_max_results: usize = 500,
    /// Label names that such a question may be about.
    label_values_max_cardinality_label_names_per_request: usize = 100,
    /// Bytes of label names and values that are compared for such an answer.
    label_names_and_values_results_max_size_bytes: usize = 400 << 20,
    /// Bytes of the labels in a list of active series.
    active_series_results_max_size_bytes: usize = 400 << 20,
    /// Rules of a group that is set through the API.
    ruler_max_rules_per_rule_group: usize = 0,
    /// Groups of rules that are set through the API.
    ruler_max_rule_groups_per_tenant: usize = 0,
    /// Alerts that other servers have sent.
    alertmanager_max_alerts_count: usize = 0,
    /// Silences, with those that have ended and are kept.
    alertmanager_max_silences_count: usize = 10_000,
    /// Bytes of a silence.
    alertmanager_max_silence_size_bytes: usize = 16 << 10,
    /// Queries that are rejected.
    blocked_queries: Vec<BlockedQuery> = Vec::new(),
    /// Rules that drop series when they are written.
    metric_relabel_configs: DropRules = DropRules::default(),
    /// Whether those rules are applied.
    metric_relabeling_enabled: bool = true,
}

/// Clients of `/api/v1/user_limits` expect a duration, and 0 for a limit that is not set.
fn zero_if_unset<S: serde::Serializer>(period: &Option<Period>, out: S) -> Result<S::Ok, S::Error> {
    period.unwrap_or(Period { ms: 0 }).serialize(out)
}

/// Clients of `/api/v1/user_limits` expect the label limit that is in effect.
fn default_if_unset<S: serde::Serializer, const DEFAULT: usize>(
    limit: &Option<usize>,
    out: S,
) -> Result<S::Ok, S::Error> {
    limit.unwrap_or(DEFAULT).serialize(out)
}

impl TenantLimits {
    /// The most buckets of a native histogram.
    #[must_use]
    pub fn histogram_buckets_max(&self) -> usize {
        match self.max_native_histogram_buckets {
            0 => HISTOGRAM_BUCKETS_MAX,
            limit => limit.min(HISTOGRAM_BUCKETS_MAX),
        }
    }

    /// The drop rules that are in effect, if there are any.
    #[must_use]
    pub fn drop_rules(&self) -> Option<&DropRules> {
        let rules = &self.metric_relabel_configs;
        (self.metric_relabeling_enabled && !rules.is_empty()).then_some(rules)
    }

    /// Says which limit nothing could keep to, if there is one.
    fn check(&self) -> Result<(), String> {
        for (name, value, min, max) in [
            ("max_label_names_per_series", self.max_label_names_per_series, 1, 1 << 16),
            ("max_label_name_length", self.max_label_name_length, 8, LABEL_BYTES_MAX),
            ("max_label_value_length", self.max_label_value_length, 1, LABEL_BYTES_MAX),
        ] {
            if let Some(value) = value.filter(|value| !(min..=max).contains(value)) {
                return Err(format!("{name} is {value}, it must be between {min} and {max}"));
            }
        }
        Ok(())
    }
}

impl LimitsWatch {
    /// Has the same limits for all tenants, until a table replaces them.
    #[must_use]
    pub fn new(default: TenantLimits) -> Self {
        let watch = Self::default();
        watch.replace(LimitsTable { default: Arc::new(default), ..LimitsTable::default() });
        watch
    }

    /// The same where flags alone say what tenants may do. `set` writes them down.
    #[must_use]
    pub fn of_flags(set: impl FnOnce(&mut TenantLimits)) -> Self {
        let mut limits = TenantLimits::default();
        set(&mut limits);
        Self::new(limits)
    }

    /// What `tenant` may do. Never waits, and allocates nothing.
    #[must_use]
    pub fn of(&self, tenant: &TenantId) -> Arc<TenantLimits> {
        let table = self.table.load();
        Arc::clone(table.overrides.get(tenant).unwrap_or(&table.default))
    }

    /// Whether the series of any tenant are limited.
    #[must_use]
    pub fn has_series_limit(&self) -> bool {
        let table = self.table.load();
        table.default.max_global_series_per_user != 0
            || table.overrides.values().any(|limits| limits.max_global_series_per_user != 0)
    }

    /// The out-of-order window that is set for `tenant`, or for all tenants. A tenant's 0 yields to the configuration file.
    #[must_use]
    pub fn out_of_order_window_ms(&self, tenant: &TenantId) -> Option<i64> {
        let own_ms = self.of(tenant).out_of_order_time_window.map(|window| window.ms);
        match own_ms {
            None | Some(0) => self.default_window_ms.load().as_deref().copied().or(own_ms),
            Some(_) => own_ms,
        }
    }

    /// Sets the out-of-order window of tenants without their own.
    pub fn set_default_out_of_order_window(&self, window_ms: Option<i64>) {
        self.default_window_ms.store(window_ms.map(Arc::new));
    }

    /// For how many milliseconds raw samples must be kept, for each tenant that has such a setting.
    #[must_use]
    pub fn retention_ms(&self) -> BTreeMap<TenantId, i64> {
        let table = self.table.load();
        let own = table.overrides.iter().filter_map(|(tenant, limits)| {
            let period = limits.compactor_blocks_retention_period?;
            Some((tenant.clone(), config::retention_age_ms(period.ms)))
        });
        own.collect()
    }

    /// Has `table` hold from here on.
    pub fn replace(&self, table: LimitsTable) {
        self.table.store(Arc::new(table));
    }
}

impl fmt::Debug for LimitsWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LimitsWatch")
            .field("overrides", &self.table.load().overrides.len())
            .finish()
    }
}

impl PartialEq for LimitsWatch {
    /// Whether one is a clone of the other.
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.table, &other.table)
    }
}

impl Eq for LimitsWatch {}

impl LimitValue for usize {
    fn read<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Self, A::Error> {
        let Count(count) = map.next_value()?;
        Ok(Self::try_from(count).unwrap_or(Self::MAX))
    }
}

impl LimitValue for Option<usize> {
    fn read<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Self, A::Error> {
        usize::read(map).map(Some)
    }
}

impl LimitValue for f64 {
    fn read<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Self, A::Error> {
        let number: Self = map.next_value()?;
        if number >= 0.0 {
            Ok(number)
        } else {
            Err(refused(&format!("not a non-negative number: {number}")))
        }
    }
}

impl LimitValue for bool {}
impl LimitValue for Period {}
impl LimitValue for Option<Period> {}
impl LimitValue for DropRules {}

impl LimitValue for String {
    fn read<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Self, A::Error> {
        map.next_value().map(|Text(text)| text)
    }
}

impl LimitValue for Vec<BlockedQuery> {
    fn read<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Self, A::Error> {
        map.next_value::<Option<Self>>().map(Option::unwrap_or_default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_has_its_own_limits_or_those_of_all() {
        let own = TenantLimits { accept_ha_samples: true, ..TenantLimits::default() };
        let tenant = |id: &str| TenantId::new(id).unwrap();
        let limits = LimitsWatch::new(TenantLimits::default());
        let same = limits.clone();
        assert!(!same.of(&tenant("a")).accept_ha_samples);
        let overrides = HashMap::from([(tenant("a"), Arc::new(own))]);
        limits.replace(LimitsTable { overrides, ..LimitsTable::default() });
        assert!(same.of(&tenant("a")).accept_ha_samples);
        assert!(!same.of(&tenant("b")).accept_ha_samples);
    }
}
