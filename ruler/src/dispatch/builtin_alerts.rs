//! How [built-in alerts](crate::builtin) reach receivers, whether or not records can be written.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::alert::Alert;
use alerting::posted_alert::{Fingerprint, PostedAlert};
use bytes::Bytes;
use cluster::records::{Fence, MemoryRecords, RecordWrite, RecordWriteError, Records};
use model::TenantId;
use tracing::warn;

use super::store::RecordKind;
use super::{AlertmanagerFile, Dispatcher, DispatcherParts};
use crate::node_files::RulerSettings;
use crate::packed::pack;

/// Notifies of built-in alerts while this process has no lease, and the tenant may have no owner. It is a dispatcher of its
/// own over records in memory, with the last known configuration and silences.
#[derive(Debug)]
pub(crate) struct FallbackDispatcher {
    shared: Arc<Dispatcher>,
    tenant: TenantId,
    /// Started when it is first needed.
    own: Option<Arc<Dispatcher>>,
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
        let key: Arc<str> = format!("memory/{fingerprint}").into();
        let tenant = self.store.tenant_or_insert(tenant);
        match alert {
            Some(alert) => tenant.alerts.write().put_rule_alert(&key, alert, 0),
            None => tenant.alerts.write().remove_source(&key, self.now_ms()),
        }
        tenant.changed.notify_one();
    }

    /// The right to write for a tenant, if this process sends its notifications.
    pub(crate) fn fence(&self, tenant: &TenantId) -> Option<Fence> {
        let unit: Arc<str> = RecordKind::Notify.key(tenant, &[]).into();
        let term = *self.parts.lease.units().borrow().get(&unit)?;
        self.parts.lease.is_fresh().then_some(Fence { unit, term })
    }

    /// Records these built-in alerts, and deletes the records of all others.
    ///
    /// # Errors
    /// When records cannot be read or written.
    pub(crate) async fn record_builtin(
        &self,
        tenant: &TenantId,
        fence: Fence,
        alerts: &BTreeMap<Fingerprint, &Alert>,
    ) -> Result<(), RecordWriteError> {
        let key = |name: &str| RecordKind::Builtin.key(tenant, &[name]);
        let recorded = self.parts.records.read(&key("")).await?.records;
        let mut puts: BTreeMap<String, Bytes> =
            alerts.iter().map(|(id, alert)| (key(&id.to_string()), pack(alert))).collect();
        let ended = recorded.iter().filter(|record| puts.remove(&*record.key).is_none());
        let deletes = ended.map(|record| record.key.to_string()).collect();
        let puts = puts.into_iter().collect();
        let write = RecordWrite { fence: Some(fence), puts, deletes, ..RecordWrite::default() };
        if !write.is_empty() {
            self.parts.records.write(write).await?;
        }
        Ok(())
    }
}

impl FallbackDispatcher {
    pub(crate) fn new(shared: &Arc<Dispatcher>, tenant: &TenantId) -> Self {
        Self { shared: Arc::clone(shared), tenant: tenant.clone(), own: None }
    }

    /// Takes over the configuration and silences of the cluster. A process that has never seen them uses its own file.
    pub(crate) async fn configure(&mut self, settings: &RulerSettings) {
        let mut puts = self.shared_records();
        if puts.is_empty() {
            let files = AlertmanagerFile::proposed(settings, &self.tenant);
            puts.extend(files.into_iter().flat_map(|file| file.records));
        }
        let own = self.own.get_or_insert_with(|| {
            let records = Arc::new(MemoryRecords::default());
            Dispatcher::follow(DispatcherParts {
                records: Arc::<MemoryRecords>::clone(&records),
                lease: records,
                hold: None,
                ..self.shared.parts.clone()
            })
        });
        if let Err(error) = replace(&*own.parts.records, &self.tenant, puts).await {
            warn!(%error, "built-in alerts may not be sent without a quorum");
        }
    }

    /// As [`Dispatcher::set_builtin`].
    pub(crate) fn set(&self, fingerprint: Fingerprint, alert: Option<PostedAlert>) {
        if let Some(own) = &self.own {
            own.set_builtin(&self.tenant, fingerprint, alert);
        }
    }

    /// The tenant's silences, and then its configuration; nothing if it has none.
    fn shared_records(&self) -> Vec<(String, Bytes)> {
        let tenant = self.shared.store.tenant(&self.tenant);
        let alerts = tenant.alerts.read();
        if alerts.routing.record.is_unconfigured() {
            return Vec::new();
        }
        let silences = alerts.silences.iter();
        let silences =
            silences.map(|it| (RecordKind::Silence.key(&self.tenant, &[&it.id]), pack(&**it)));
        let key = RecordKind::Notify.key(&self.tenant, &[]);
        silences.chain([(key, pack(&alerts.routing.record))]).collect()
    }
}

/// Replaces the silences of an earlier outage. One record at a time: a write has a limited size.
async fn replace(
    records: &dyn Records,
    tenant: &TenantId,
    puts: Vec<(String, Bytes)>,
) -> Result<(), RecordWriteError> {
    for record in records.read(&RecordKind::Silence.key(tenant, &[""])).await?.records {
        let deletes = vec![record.key.to_string()];
        records.write(RecordWrite { deletes, ..RecordWrite::default() }).await?;
    }
    for put in puts {
        records.write(RecordWrite { puts: vec![put], ..RecordWrite::default() }).await?;
    }
    Ok(())
}
