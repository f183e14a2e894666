//! Records which metrics and labels are read, and by whom (`docs/internals/decisions/queries.md`).
//!
//! ```text
//!  read ─► promql::usage ─► pending (memory) ─ flush ─► store (records of partition 0)
//!                              └────────► UsageRecorder::read ◄────────┘
//! ```
//!
//! Reads are recorded before admission and the result cache, so cached, shared and failed queries count. Recording never
//! waits for the cluster. What is lost to a limit or a crash is reported as a gap.

mod entry;
mod flush;
mod pending;
mod store;

use std::sync::{Arc, OnceLock};

use model::calendar::rfc3339;
use model::{Clock, Failure, Matcher, TenantId, Tenants, TimestampMs};
use parking_lot::Mutex;
use promql::ast::Expr;
use promql::usage::{LabelUse, SelectorUse, selector_uses};
use tokio::sync::Notify;

use self::entry::{ENTRIES_MAX, EntryKey, RETENTION_MS, TenantEntries};
pub(crate) use self::entry::{ReaderKind, UsageEntry, UsageReader};
use self::flush::Flusher;
use self::pending::PendingUsage;

/// Tools that browse metrics, such as Grafana's Metrics Drilldown, add `__ignore_usage__=""` to their selectors.
const IGNORE_USAGE_LABEL: &str = "__ignore_usage__";

/// The recorded usage of all tenants. It records nothing until it is enabled.
#[derive(Debug, Default)]
pub(crate) struct UsageRecorder {
    clock: OnceLock<Arc<dyn Clock>>,
    pending: Mutex<PendingUsage>,
    /// Notified by the first read after an idle period.
    activated: Notify,
    /// Locked during a flush, in which a read could be both pending and stored.
    flusher: OnceLock<tokio::sync::Mutex<Flusher>>,
}

/// What one tenant has read in a period.
#[derive(Debug, Default)]
pub(crate) struct RecordedUsage {
    pub(crate) entries: Vec<UsageEntry>,
    /// Nothing is known about earlier reads. `None` if recording is off.
    pub(crate) recorded_since_ms: Option<TimestampMs>,
    /// Whether entries of the period were discarded because of a limit.
    pub(crate) overflowed: bool,
    /// Why `entries` may be incomplete, as warnings.
    pub(crate) gaps: Vec<String>,
}

impl UsageRecorder {
    pub(crate) fn enable(&self, clock: Arc<dyn Clock>) {
        self.clock.get_or_init(|| clock);
    }

    pub(crate) fn record_expr(&self, tenants: &Tenants, expr: &Expr, reader: &UsageReader) {
        if self.clock.get().is_some() {
            for selector in selector_uses(expr) {
                self.record_use(tenants, selector, reader);
            }
        }
    }

    /// Records a read of `labels`, and of the labels in `matchers`.
    pub(crate) fn record(
        &self,
        tenants: &Tenants,
        matchers: &[Matcher],
        labels: LabelUse,
        reader: &UsageReader,
    ) {
        self.record_use(tenants, SelectorUse::new(matchers, labels), reader);
    }

    /// Records a list of the values of `label`, or else of series or label names. No selector means all series.
    pub(crate) fn record_list(
        &self,
        tenants: &Tenants,
        selectors: &[Vec<Matcher>],
        label: Option<&str>,
        reader: &UsageReader,
    ) {
        let labels = || label.map_or(LabelUse::ALL, |name| LabelUse::only([name]));
        if selectors.is_empty() {
            self.record(tenants, &[], labels(), reader);
        }
        for matchers in selectors {
            self.record(tenants, matchers, labels(), reader);
        }
    }

    pub(crate) fn record_use(
        &self,
        tenants: &Tenants,
        selector: SelectorUse<'_>,
        reader: &UsageReader,
    ) {
        let Some(clock) = self.clock.get() else { return };
        if selector.matchers.iter().any(|matcher| matcher.name() == IGNORE_USAGE_LABEL) {
            return;
        }
        let (key, now_ms) = (EntryKey::new(selector, reader), clock.now_ms());
        let mut pending = self.pending.lock();
        for tenant in tenants.ids() {
            pending.add(tenant, &key, now_ms);
        }
        if pending.active_since_ms.is_none() {
            pending.active_since_ms = Some(now_ms);
            self.activated.notify_one();
        }
    }

    /// The entries of `tenant` that were last read at or after `since_ms`: those that any querier has stored, and those
    /// that this one has not stored yet.
    ///
    /// # Errors
    /// When the stored usage cannot be read. Without it, every metric would seem unused.
    pub(crate) async fn read(
        &self,
        tenant: &TenantId,
        since_ms: TimestampMs,
    ) -> Result<RecordedUsage, Failure> {
        let Some(clock) = self.clock.get() else {
            let gap = "queries are not recorded, because --query.usage.enabled is false";
            return Ok(RecordedUsage { gaps: vec![gap.to_owned()], ..RecordedUsage::default() });
        };
        let (mut usage, mut all) = (RecordedUsage::default(), TenantEntries::default());
        if let Some(flusher) = self.flusher.get() {
            let flusher = flusher.lock().await;
            all = Box::pin(flusher.read(tenant, since_ms, &mut usage)).await?;
            let own = self.pending.lock().of(tenant);
            all.merge(&own);
        } else {
            let gap = "this querier belongs to no cluster, and knows only its own queries since it started";
            usage.gaps.push(gap.to_owned());
            let own = self.pending.lock().of(tenant);
            all.merge(&own);
        }
        let (active_since_ms, lost_ms) = {
            let pending = self.pending.lock();
            (pending.active_since_ms, pending.lost_ms.max(all.lost_ms))
        };
        let now_ms = clock.now_ms();
        let start_ms = usage.recorded_since_ms.or(active_since_ms).unwrap_or(now_ms);
        usage.recorded_since_ms = Some(start_ms.max(now_ms - RETENTION_MS));
        if let Some(lost_ms) = lost_ms.filter(|lost_ms| *lost_ms >= since_ms) {
            usage.overflowed = true;
            usage.gaps.push(format!(
                "some queries up to {} are missing, because the recorded usage exceeded its size limit or \
                 {ENTRIES_MAX} entries; choose a period that starts later",
                rfc3339(lost_ms)
            ));
        }
        usage.entries = store::compute(move || all.read_since(since_ms)).await?;
        Ok(usage)
    }
}

#[cfg(test)]
mod tests;
