//! The retention that applies on this node: the archive's once it is known, and otherwise that of the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use model::TenantId;
use model::tier::SeriesRetention;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::RetentionLimits;
use crate::config::Config;

/// For how long after a start or a raise a sample that is too old may be retried. The sender's newer samples wait behind it.
const SETTLING_MAX: Duration = Duration::from_secs(300);

/// How long raw samples are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RawRetention {
    /// The longest age of any series, for tenants that are not in `tenants_ms`.
    pub age_ms: i64,
    /// The longest age of any series of these tenants.
    pub tenants_ms: BTreeMap<TenantId, i64>,
    /// Empty unless no tier keeps some series for these ages.
    pub by_series: Vec<SeriesRetention>,
    /// Empty unless the raw samples of some series expire before these ages.
    pub raw_by_series: Vec<SeriesRetention>,
    /// Whether this is the archive's stored retention. Otherwise it has no effect.
    pub is_final: bool,
}

/// What the nodes have agreed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct NodesRetention {
    pub(crate) limits: RetentionLimits,
    /// The longest age that any node is set to, which applies before any record has it; 0 without any.
    pub(crate) requested_age_ms: i64,
    pub(crate) has_archive: bool,
    /// Whether a majority of the nodes has confirmed it. Otherwise they may know a longer one.
    pub(crate) is_agreed: bool,
    /// Whether it is only a guess, because the data is from an earlier version, or the archive is older than the node.
    pub(crate) is_inferred: bool,
}

/// The node's retention, always current. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct CurrentRetention(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    raw: ArcSwap<RawRetention>,
    nodes: ArcSwap<NodesRetention>,
    settling: Mutex<Settling>,
}

/// Whether samples that are too old now may be accepted in a moment.
#[derive(Debug, Default)]
struct Settling {
    /// The start of the node, or the last raise of the retention.
    since: Option<Instant>,
    /// The size limit keeps older samples out, whatever their age.
    is_full: bool,
}

impl CurrentRetention {
    /// What the settings say.
    pub(crate) fn of(config: &Config) -> Self {
        let limits = RetentionLimits::of_new_node(&config.requested_retention());
        let is_final = !config.awaits_stored_retention;
        let raw = RawRetention { age_ms: limits.age_ms, is_final, ..RawRetention::default() };
        let nodes = NodesRetention {
            limits,
            requested_age_ms: 0,
            has_archive: config.has_archive,
            is_agreed: false,
            is_inferred: false,
        };
        let (raw, nodes) = (ArcSwap::from_pointee(raw), ArcSwap::from_pointee(nodes));
        Self(Arc::new(Shared { raw, nodes, settling: Mutex::default() }))
    }

    /// Sets the archive's retention.
    pub(crate) fn set(&self, raw: RawRetention) {
        self.change(|| self.0.raw.store(Arc::new(raw)));
    }

    pub(crate) fn update_nodes(&self, update: impl FnOnce(NodesRetention) -> NodesRetention) {
        self.change(|| self.0.nodes.store(Arc::new(update(self.nodes()))));
    }

    fn change(&self, change: impl FnOnce()) {
        let (mut settling, before) = (self.0.settling.lock(), self.longest());
        change();
        if settling.since.is_none() || before.longest(self.longest()) != before {
            *settling = Settling { since: Some(Instant::now()), is_full: false };
        }
    }

    pub(crate) fn nodes(&self) -> NodesRetention {
        **self.0.nodes.load()
    }

    /// The archive's retention.
    pub(crate) fn get(&self) -> Guard<Arc<RawRetention>> {
        self.0.raw.load()
    }

    /// As [`RawRetention::is_final`].
    pub(crate) fn is_final(&self) -> bool {
        self.get().is_final
    }

    /// The longest raw retention of the archive, if that is known.
    pub(crate) fn archive_age_ms(&self) -> Option<i64> {
        let raw = self.get();
        raw.is_final.then(|| raw.tenants_ms.values().copied().fold(raw.age_ms, i64::max))
    }

    /// The limits within which a tenant's samples are accepted.
    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> RetentionLimits {
        let raw = self.get();
        self.limits(raw.is_final.then(|| raw.tenants_ms.get(tenant).copied().unwrap_or(raw.age_ms)))
    }

    /// The limits of a partition, which drops a window for all tenants at once.
    pub(crate) fn longest(&self) -> RetentionLimits {
        self.limits(self.archive_age_ms())
    }

    fn limits(&self, archive_age_ms: Option<i64>) -> RetentionLimits {
        let NodesRetention { limits, requested_age_ms, has_archive, .. } = self.nodes();
        let age_ms = archive_age_ms.filter(|_| has_archive).unwrap_or(limits.age_ms);
        RetentionLimits { age_ms: age_ms.max(requested_age_ms), ..limits }
    }

    /// Whether the node has started, or the retention was raised, a moment ago.
    pub(crate) fn is_settling(&self) -> bool {
        self.0.settling.lock().since.is_some_and(|since| since.elapsed() < SETTLING_MAX)
    }

    /// Whether other nodes or the archive may soon turn out to have a longer retention.
    pub(crate) fn may_be_longer(&self) -> bool {
        let nodes = self.nodes();
        let awaits_archive = nodes.has_archive && nodes.is_inferred && !self.is_final();
        (!nodes.is_agreed || (awaits_archive && nodes.requested_age_ms == 0)) && self.is_settling()
    }

    /// Whether partitions will soon accept all samples within the retention again.
    pub(crate) fn is_readmitting(&self) -> bool {
        self.is_settling() && !self.0.settling.lock().is_full
    }

    /// Sets whether the size limit keeps older samples out.
    pub(crate) fn set_full(&self, is_full: bool) {
        self.0.settling.lock().is_full = is_full;
    }
}
