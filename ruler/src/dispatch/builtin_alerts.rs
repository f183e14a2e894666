//! How [built-in alerts](crate::builtin) reach receivers, whether or not records can be written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::{Alert, AlertState};
use alerting::posted_alert::{Fingerprint, PostedAlert};
use bytes::Bytes;
use cluster::records::{Fence, RecordWrite, RecordWriteError};
use model::{Labels, TenantId, TimestampMs};
use tracing::debug;

use super::Dispatcher;
use super::store::RecordKind;
use super::tenant_alerts::ENDED_KEPT_MS;
use crate::records::packed::{pack, unpack};

/// Begins the key under which a process holds a built-in alert that it has raised.
pub(super) const IN_MEMORY: &str = "memory/";

/// How long an alert that another ruler has recorded fires at least. The owner resolves only what it has notified of.
const RECORDED_FIRING_MS_MIN: i64 = 10_000;

/// Between two checks that the recorded alerts have an owner.
const OWNER_INTERVAL: Duration = Duration::from_secs(10);

/// What a ruler knows of the built-in alerts when it records them.
#[derive(Debug)]
pub(crate) struct BuiltinUpdate<'a> {
    /// `None` unless it owns the tenant. Only the owner resolves and deletes the alerts of other processes.
    pub(crate) fence: Option<Fence>,
    /// The alerts that it sends: those that fire, and those whose end is not recorded yet.
    pub(crate) own: BTreeMap<Fingerprint, &'a Alert>,
    /// The alerts that it has seen end.
    pub(crate) ended: &'a BTreeSet<Fingerprint>,
    /// Whether it has run long enough to know all problems.
    pub(crate) is_settled: bool,
}

impl Dispatcher {
    /// Raises or updates a built-in alert in the memory of this process, or resolves it with `None`.
    pub(crate) fn set_builtin(
        &self,
        tenant: &TenantId,
        fingerprint: Fingerprint,
        alert: Option<PostedAlert>,
    ) {
        // Not the key of its record: the alert fires as long as either of the two says so.
        let key: Arc<str> = format!("{IN_MEMORY}{fingerprint}").into();
        let tenant = self.store.tenant_or_insert(tenant);
        match alert {
            Some(alert) => tenant.alerts.write().put_rule_alert(&key, alert, 0),
            None => tenant.alerts.write().remove_source(&key, self.now_ms()),
        }
        tenant.changed.notify_one();
    }

    /// Whether the built-in alert with these labels fires, in this process or according to its record.
    pub(crate) fn is_firing(&self, tenant: &TenantId, labels: &Labels) -> bool {
        let tenant = self.store.tenant(tenant);
        let alerts = tenant.alerts.read();
        alerts.of_rule(labels).is_some_and(|held| held.alert.ends_at_ms.is_none())
    }

    /// The right to write for a tenant, if this process sends its notifications.
    pub(crate) fn fence(&self, tenant: &TenantId) -> Option<Fence> {
        let unit: Arc<str> = RecordKind::Notify.key(tenant, &[]).into();
        // Freshness is read first, because the reply that renews a lease may take the tenant away.
        let is_fresh = self.lease.is_fresh();
        let term = *self.lease.units().borrow().get(&unit)?;
        is_fresh.then_some(Fence { unit, term })
    }

    /// Ensures that recorded built-in alerts have an owner, which resolves them. A restore or recovery can leave them without
    /// the tenant's configuration, and so without an owner. Never completes.
    pub(super) async fn ensure_builtin_owner(self: Arc<Self>) {
        let tenant = self.config.tenant_of_files();
        let prefix = RecordKind::Builtin.key(&tenant, &[""]);
        loop {
            self.context.tasks.ticker().next(OWNER_INTERVAL).await;
            let is_unowned = !self.store.is_configured(&tenant)
                && self.store.tenant(&tenant).alerts.read().has_source_below(&prefix);
            if is_unowned && let Err(error) = self.ensure_unit(&tenant).await {
                debug!(%error, "failed to assign an owner to built-in alerts; will retry");
            }
        }
    }

    /// Records the built-in alerts that fire, and the ends of the others. A resolved alert keeps its record for a while: its
    /// notification may be up to a later owner of the tenant.
    ///
    /// # Errors
    /// When records cannot be read or written.
    pub(crate) async fn record_builtin(
        &self,
        tenant: &TenantId,
        update: BuiltinUpdate<'_>,
    ) -> Result<(), RecordWriteError> {
        // The tenant has no owner that would resolve them.
        if update.fence.is_none() && !self.store.is_configured(tenant) {
            return Ok(());
        }
        let key = |name: &str| RecordKind::Builtin.key(tenant, &[name]);
        let recorded = self.records.read(&key("")).await?.records;
        let now_ms = self.now_ms();
        let (mut puts, mut deletes) = (BTreeMap::<String, Bytes>::new(), Vec::new());
        for (fingerprint, alert) in &update.own {
            let alert = Alert { recorded_at_ms: now_ms, ..Alert::clone(alert) };
            puts.insert(key(&fingerprint.to_string()), pack(&alert));
        }
        for record in recorded {
            let Ok(alert) = unpack::<Alert>(&record.value) else { continue };
            if puts.contains_key(&*record.key) {
                let own = update.own.get(&alert.fingerprint());
                if own.is_some_and(|own| own.resolved_at_ms.or(alert.resolved_at_ms).is_none()) {
                    puts.remove(&*record.key);
                }
            } else if update.resolves(&alert, now_ms) {
                let (state, resolved_at_ms) = (AlertState::Inactive, Some(now_ms));
                let alert = Alert { state, resolved_at_ms, recorded_at_ms: now_ms, ..alert };
                puts.insert(record.key.to_string(), pack(&alert));
            } else if update.deletes(&alert, now_ms) {
                deletes.push(record.key.to_string());
            }
        }
        let puts = puts.into_iter().collect();
        let write = RecordWrite { fence: update.fence, puts, deletes, ..RecordWrite::default() };
        if !write.is_empty() {
            self.records.write(write).await?;
        }
        Ok(())
    }
}

impl BuiltinUpdate<'_> {
    /// Whether a recorded alert that does not fire in this process is resolved now.
    fn resolves(&self, alert: &Alert, now_ms: TimestampMs) -> bool {
        // The clock may have been set back.
        let is_old = (now_ms - alert.recorded_at_ms).abs() >= RECORDED_FIRING_MS_MIN;
        let has_ended = self.ended.contains(&alert.fingerprint()) || (self.is_settled && is_old);
        self.fence.is_some() && alert.resolved_at_ms.is_none() && has_ended
    }

    /// Whether its record is no longer needed.
    fn deletes(&self, alert: &Alert, now_ms: TimestampMs) -> bool {
        let has_expired = alert.resolved_at_ms.is_some_and(|at_ms| now_ms - at_ms >= ENDED_KEPT_MS);
        self.fence.is_some() && has_expired
    }
}
