//! The retention that applies on this node: that of its flags, until the node reports the archive's.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use model::TenantId;
use model::tier::SeriesRetention;

use super::RetentionLimits;
use crate::config::Config;

/// How long raw samples are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawRetention {
    /// The longest age of any series, for tenants that are not in `tenants_ms`.
    pub age_ms: i64,
    /// The longest age of any series of these tenants.
    pub tenants_ms: BTreeMap<TenantId, i64>,
    /// Empty unless no tier keeps some series for these ages.
    pub by_series: Vec<SeriesRetention>,
    /// Whether samples may be deleted by it. Otherwise the archive may still turn out to store a longer retention.
    pub is_final: bool,
}

/// The node's retention, always current. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct CurrentRetention {
    raw: Arc<ArcSwap<RawRetention>>,
    bytes: u64,
}

impl CurrentRetention {
    /// What the flags say.
    pub(crate) fn of(config: &Config) -> Self {
        let raw = RawRetention {
            age_ms: i64::try_from(config.retention_time.as_millis()).unwrap_or(i64::MAX),
            tenants_ms: BTreeMap::new(),
            by_series: Vec::new(),
            is_final: !config.awaits_stored_retention,
        };
        Self { raw: Arc::new(ArcSwap::from_pointee(raw)), bytes: config.retention_size }
    }

    pub(crate) fn set(&self, raw: RawRetention) {
        self.raw.store(Arc::new(raw));
    }

    pub(crate) fn get(&self) -> Guard<Arc<RawRetention>> {
        self.raw.load()
    }

    /// As [`RawRetention::is_final`].
    pub(crate) fn is_final(&self) -> bool {
        self.raw.load().is_final
    }

    /// The limits within which a tenant's samples are accepted.
    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> RetentionLimits {
        let raw = self.raw.load();
        let age_ms = raw.tenants_ms.get(tenant).copied().unwrap_or(raw.age_ms);
        RetentionLimits { age_ms, bytes: self.bytes }
    }

    /// The limits of a partition, which drops a window for all tenants at once.
    pub(crate) fn longest(&self) -> RetentionLimits {
        let raw = self.raw.load();
        let age_ms = raw.tenants_ms.values().copied().fold(raw.age_ms, i64::max);
        RetentionLimits { age_ms, bytes: self.bytes }
    }
}
