//! Notifications while records cannot be written, mostly because there is no quorum.
//!
//! ```text
//!  posted and built-in alerts ─► this ruler's copy of the tenant's alerts ─► receivers
//!                                  └─ when records work again: notification log and posted alerts ─► records
//! ```
//!
//! The tenant's owner may be gone, and knows nothing of these alerts anyway. So the ruler that has them stands in for it, and an
//! isolated ruler does so for every tenant. Its copy has the last known configuration, silences, alerts, group times and
//! notification log, so it sends what the owner would. With a lease, it leaves the groups without such an alert to the owner.
//! Several rulers may stand in at once, and then send the same notification.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alerting::posted_alert::Fingerprint;
use chassis::conditions::ProcessConditions;
use cluster::records::{RecordWriteError, RulerLease};
use model::records::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use model::{Failure, FailureKind, TenantId, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::debug;

use super::Dispatcher;
use super::posted::PostedRecord;
use super::posting::Changes;
use super::store::RecordKind;
use super::tenant_alerts::{GroupId, TenantAlerts};
use crate::records::packed::pack;

/// How long a ruler has no lease before it assumes that no other ruler notifies. A failover takes much less.
const ISOLATED_AFTER: Duration = Duration::from_secs(15);

/// Between two checks.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The most bytes of posted alerts that a process accepts until it can record them. Resolved ones count, too.
const UNRECORDED_BYTES_MAX: usize = 32 << 20;

/// What an alert counts in addition to its texts.
const ALERT_OVERHEAD_BYTES: usize = 1 << 10;

/// What decides whether this process stands in for the owner of a tenant.
#[derive(Debug)]
pub(super) struct StandIn {
    lease: Arc<dyn RulerLease>,
    conditions: ProcessConditions,
    /// When it noticed that it has no lease. A pause of the process does not count: the lease may be back at once.
    lease_lost: Mutex<Option<Instant>>,
    /// The tenants with alerts or notifications that only this process knows, and the bytes of these alerts. Locked before the
    /// alerts of a tenant.
    backlogs: Mutex<BTreeMap<TenantId, usize>>,
    /// Notified when a backlog may have begun.
    pub(super) added: Notify,
}

impl StandIn {
    pub(super) fn new(lease: Arc<dyn RulerLease>, conditions: ProcessConditions) -> Self {
        let (lease_lost, backlogs, added) = Default::default();
        Self { lease, conditions, lease_lost, backlogs, added }
    }

    /// Whether there may be no quorum. A forgotten node gives up its lease, and the cluster reports it.
    pub(super) fn lacks_lease(&self) -> bool {
        !self.lease.is_fresh() && !self.conditions.current().is_forgotten
    }

    /// Whether this process has had no lease for so long that it assumes that no other ruler notifies.
    pub(super) fn is_isolated(&self) -> bool {
        let mut lost = self.lease_lost.lock();
        if !self.lacks_lease() {
            *lost = None;
            return false;
        }
        lost.get_or_insert_with(Instant::now).elapsed() >= ISOLATED_AFTER
    }

    /// Whether this process stands in for the owner of a tenant now.
    pub(super) fn is_active(&self, tenant: &TenantId) -> bool {
        self.backlogs.lock().contains_key(tenant)
    }
}

impl Dispatcher {
    /// As [`StandIn::is_isolated`].
    pub(crate) fn is_isolated(&self) -> bool {
        self.stand_in.is_isolated()
    }

    /// The tenants for whose owners this process stands in now.
    pub(super) fn stand_in_tenants(&self) -> Vec<TenantId> {
        self.stand_in.backlogs.lock().keys().cloned().collect()
    }

    /// Prepares to stand in for the operator's tenant, which has the built-in alerts. A process that has never seen a
    /// configuration of the cluster uses its own file.
    pub(crate) fn stand_in_for_operator(&self) {
        let settings = Arc::clone(&self.settings.borrow());
        let id = self.config.tenant_of_files();
        let tenant = self.store.tenant_or_insert(&id);
        let is_unconfigured = tenant.alerts.read().routing.record.is_unconfigured();
        if is_unconfigured && let Some(file) = &settings.alertmanager_file {
            self.store.configure_by_default(&tenant, file.record(&settings.external_labels));
        }
    }

    /// Takes over posted alerts in memory, to be recorded later. If their request has `waited`, those that fired at its
    /// start count as firing until its end.
    ///
    /// # Errors
    /// When there is no room for them.
    pub(super) fn add_unrecorded(
        &self,
        id: &TenantId,
        changes: Changes,
        waited: Option<&Range<TimestampMs>>,
    ) -> Result<(), Failure> {
        if changes.is_empty() {
            return Ok(());
        }
        let mut backlogs = self.stand_in.backlogs.lock();
        let added = self.store.tenant(id).alerts.read().added_bytes(&changes);
        if backlogs.values().sum::<usize>() + added > UNRECORDED_BYTES_MAX {
            let text = format!(
                "alerts cannot be stored in the cluster, and this node keeps at most {UNRECORDED_BYTES_MAX} bytes of them in \
                 memory; see `varve cluster status`"
            );
            return Err(Failure::new(FailureKind::TooMany, "err-varve-too-many-alerts", text));
        }
        *backlogs.entry(id.clone()).or_default() += added;
        let tenant = self.store.tenant_or_insert(id);
        let mut alerts = tenant.alerts.write();
        for (alert, (record, revision)) in changes {
            // It replaces what its record says, so that it can also end the alert.
            let key: Arc<str> = RecordKind::Posted.key(id, &[&alert.to_string()]).into();
            alerts.put_posted(&key, record.clone(), revision);
            if let Some(waited) = waited.filter(|waited| waited.start < record.ends_at_ms) {
                alerts.delay(alert, waited.clone());
            }
            alerts.unrecorded.insert(alert, record);
        }
        tenant.changed.notify_one();
        self.stand_in.added.notify_one();
        Ok(())
    }

    /// Stands in for all owners while this process is isolated, and records what only it knows as soon as that is possible.
    /// Never completes.
    pub(super) async fn record_backlogs(self: Arc<Self>) {
        loop {
            self.context.tasks.ticker().next(CHECK_INTERVAL).await;
            if self.is_isolated() {
                for tenant in self.store.tenants() {
                    self.stand_in.backlogs.lock().entry(tenant.id.clone()).or_default();
                }
                self.stand_in.added.notify_one();
                continue;
            }
            for tenant in self.stand_in_tenants() {
                if let Err(error) = self.record_backlog(&tenant).await {
                    debug!(%tenant, %error, "failed to record posted alerts; will retry");
                }
            }
        }
    }

    async fn record_backlog(&self, id: &TenantId) -> Result<(), RecordWriteError> {
        // The rest of the cluster may have gone on without this process.
        self.store.caught_up(RecordKind::Renewal, id).await?;
        self.store.caught_up(RecordKind::Notice, id).await?;
        let tenant = self.store.tenant(id);
        // With only the alerts, the owner would repeat notifications. With only the log, it would page for resolved alerts.
        let sent = tenant.alerts.write().notices.take_unwritten();
        let mut notices: Vec<_> =
            sent.iter().map(|(key, it)| (key.to_string(), pack(it))).collect();
        let taken = tenant.alerts.read().unrecorded.clone();
        let changes = tenant.alerts.read().still_current(&taken);
        // The entry of a huge group fits no record, with a quorum either, and must not hold back the rest.
        notices.retain(|(key, it)| key.len() <= KEY_BYTES_MAX && it.len() <= VALUE_BYTES_MAX);
        if let Err(error) = self.write_posting(id, changes, notices).await {
            sent.iter().for_each(|(key, _)| tenant.alerts.write().notices.keep(key));
            return Err(error);
        }
        let mut backlogs = self.stand_in.backlogs.lock();
        let mut alerts = tenant.alerts.write();
        alerts.unrecorded.retain(|alert, record| taken.get(alert) != Some(&*record));
        if alerts.unrecorded.is_empty() {
            backlogs.remove(id);
        } else {
            backlogs.insert(id.clone(), alerts.unrecorded.values().map(counted_bytes).sum());
        }
        Ok(())
    }
}

impl TenantAlerts {
    /// Whether a group has an alert that the tenant's owner may not know.
    pub(super) fn has_unrecorded(&self, id: &GroupId) -> bool {
        let mut alerts = self.group(id).into_iter().flat_map(|group| self.alerts_of(group));
        alerts.any(|(alert, held)| self.unrecorded.contains_key(&alert) || held.is_raised_here())
    }

    fn added_bytes(&self, changes: &Changes) -> usize {
        let added = changes.iter().map(|(alert, (record, _))| {
            counted_bytes(record)
                .saturating_sub(self.unrecorded.get(alert).map_or(0, counted_bytes))
        });
        added.sum()
    }

    /// Those of the `unrecorded` alerts that no other ruler has updated or renewed since, with the revisions of their records.
    fn still_current(&self, unrecorded: &BTreeMap<Fingerprint, PostedRecord>) -> Changes {
        let current = unrecorded.iter().filter_map(|(alert, own)| {
            let Some((known, revision)) = self.posted(*alert) else {
                return Some((*alert, (own.clone(), 0)));
            };
            let is_renewed =
                own.ends_at_ms > own.updated_at_ms && known.ends_at_ms > own.ends_at_ms;
            let is_current = !is_renewed && known.updated_at_ms <= own.updated_at_ms;
            is_current.then(|| (*alert, (own.clone(), revision)))
        });
        current.collect()
    }
}

fn counted_bytes(record: &PostedRecord) -> usize {
    record.text_bytes() + ALERT_OVERHEAD_BYTES
}
