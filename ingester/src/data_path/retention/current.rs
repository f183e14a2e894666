//! The retention that applies on this node: that of its flags, until the node reports the archive's.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::{ArcSwap, Guard};
use model::TenantId;
use model::tier::SeriesRetention;

use super::{CONFIRMATION_MS, RetentionLimits};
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
    /// Empty unless the raw samples of some series expire before these ages.
    pub raw_by_series: Vec<SeriesRetention>,
    /// Whether samples may be deleted by it. Otherwise the archive may still turn out to store a longer retention.
    pub is_final: bool,
}

/// The node's retention, always current. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct CurrentRetention {
    raw: Arc<ArcSwap<RawRetention>>,
    /// Without the flag: the retention that applied before, which counts unless an archive stores one.
    earlier_ms: Option<Arc<AtomicI64>>,
    bytes: u64,
}

impl CurrentRetention {
    /// What the flags say.
    pub(crate) fn of(config: &Config) -> Self {
        let raw = RawRetention {
            age_ms: i64::try_from(config.retention_time.as_millis()).unwrap_or(i64::MAX),
            tenants_ms: BTreeMap::new(),
            by_series: Vec::new(),
            raw_by_series: Vec::new(),
            is_final: !config.awaits_stored_retention,
        };
        let is_default = config.is_retention_given == Some(false);
        let earlier_ms = is_default.then(|| Arc::new(AtomicI64::new(raw.age_ms)));
        Self { raw: Arc::new(ArcSwap::from_pointee(raw)), earlier_ms, bytes: config.retention_size }
    }

    /// Keeps samples for `age_ms`, as a partition has done so far, if the flag is missing and that is clearly longer.
    /// Returns whether the retention has changed.
    pub(crate) fn adopt(&self, age_ms: i64) -> bool {
        let Some(earlier_ms) = &self.earlier_ms else { return false };
        // After a shorter gap in samples, a partition has more than its retention for a moment.
        let is_longer = age_ms > self.longest().age_ms.saturating_add(CONFIRMATION_MS);
        if is_longer {
            earlier_ms.store(age_ms, Ordering::Relaxed);
        }
        is_longer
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
        self.limits(&raw, age_ms)
    }

    /// The limits of a partition, which drops a window for all tenants at once.
    pub(crate) fn longest(&self) -> RetentionLimits {
        let raw = self.raw.load();
        let age_ms = raw.tenants_ms.values().copied().fold(raw.age_ms, i64::max);
        self.limits(&raw, age_ms)
    }

    fn limits(&self, raw: &RawRetention, age_ms: i64) -> RetentionLimits {
        let earlier_ms = self.earlier_ms.as_ref().filter(|_| !raw.is_final);
        let age_ms = earlier_ms.map_or(age_ms, |it| it.load(Ordering::Relaxed).max(age_ms));
        RetentionLimits { age_ms, bytes: self.bytes }
    }
}
