//! What this process knows of all tenants' alerts, silences and notifications. It follows the records, and every ruler does,
//! so any of them answers for the whole cluster.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::Alert;
use alerting::record_key::{key, parts};
use cluster::records::{Record, RecordEvent, RecordSet, Records};
use futures::StreamExt;
use model::{Clock, Failure, FailureKind, TenantId};
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tracing::{error, warn};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::alert_memory::AlertMemory;
use super::renewals::RenewalRecord;
use super::tenant_alerts::TenantAlerts;
use super::undelivered::FailedIntegrations;
use crate::config::Config;
use crate::offload::offload;
use crate::records::packed::{json, unpack};
use crate::routing::delivery::Connect;
use crate::routing::{CONFIGURATION, Routing, RoutingRecord};

/// Longest wait for what others have written to arrive here.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// From one look for alerts that ended long ago to the next.
const TIDY_INTERVAL: Duration = Duration::from_secs(60);

/// The most alerts of a rule that may use the reserve beyond its tenant's limit.
const SMALL_RULE_ALERTS_MAX: usize = 100;

/// The estimated memory of a posted alert without its texts, and the copies of these, including one in a listing.
const POSTED_BYTES: usize = 1 << 10;
const POSTED_COPIES: usize = 4;

/// Alerts by tenant.
#[derive(Debug)]
pub(crate) struct AlertStore {
    pub(super) config: Arc<Config>,
    pub(super) records: Arc<dyn Records>,
    pub(crate) memory: AlertMemory,
    services: Arc<dyn Connect>,
    clock: Arc<dyn Clock>,
    tenants: RwLock<BTreeMap<TenantId, Arc<Tenant>>>,
    /// The last one that has arrived; `None` until all records have.
    revision: watch::Sender<Option<u64>>,
    /// The number of times that all records were reloaded, as after an outage or a recovery. A recovery may have lost records.
    pub(crate) reloads: watch::Sender<u64>,
    /// What holds for tenants without a configuration.
    unconfigured: Arc<Routing>,
}

/// What a record is about. Its name begins the record's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordKind {
    /// A tenant's configuration.
    Notify,
    /// An alert of a rule.
    Alert,
    /// A built-in alert.
    Builtin,
    /// An alert of another sender.
    Posted,
    /// Later ends of such alerts.
    Renewal,
    Silence,
    /// What an integration was last told of a group.
    Notice,
    /// When a group began.
    Batch,
}

/// One tenant.
#[derive(Debug)]
pub(crate) struct Tenant {
    pub(crate) id: TenantId,
    pub(crate) alerts: RwLock<TenantAlerts>,
    /// Told after each change.
    pub(super) changed: Notify,
    pub(super) failed: FailedIntegrations,
    /// Has a receiver for each request that is posting alerts.
    pub(super) posts: watch::Sender<()>,
}

/// The [`version`] of each record that has arrived, by key.
type Known = HashMap<Arc<str>, u64>;

impl AlertStore {
    pub(crate) fn new(
        config: Arc<Config>,
        records: Arc<dyn Records>,
        clock: Arc<dyn Clock>,
        services: Arc<dyn Connect>,
    ) -> Self {
        Self {
            memory: AlertMemory::new(config.alert_bytes_max),
            config,
            records,
            clock,
            tenants: RwLock::default(),
            revision: watch::Sender::new(None),
            reloads: watch::Sender::default(),
            unconfigured: Arc::new(Routing::unconfigured(&*services)),
            services,
        }
    }

    /// Follows the records. Never completes.
    pub(super) async fn follow(self: Arc<Self>) {
        let mut events = self.records.follow("");
        let mut tidy = tokio::time::interval(TIDY_INTERVAL);
        let mut known = Known::new();
        loop {
            let event = tokio::select! {
                event = events.next() => event,
                _ = tidy.tick() => {
                    self.forget_ended(&known);
                    continue;
                }
            };
            let Some(event) = event else { return };
            let items = match &event {
                RecordEvent::All(all) => all.records.len().max(known.len()),
                RecordEvent::Changed { puts, deletes, .. } => puts.len() + deletes.len(),
            };
            let store = Arc::clone(&self);
            let apply = move || {
                store.apply(event, &mut known);
                known
            };
            let Ok(applied) = offload(items, apply).await else { return };
            known = applied;
        }
    }

    /// Waits until everything is here up to a revision at which something was written. Returns whether it is.
    pub(super) async fn arrived(&self, revision: u64) -> bool {
        let mut arrived = self.revision.subscribe();
        let arrival = arrived.wait_for(|arrived| arrived.is_some_and(|known| known >= revision));
        tokio::time::timeout(ARRIVAL_TIMEOUT, arrival).await.is_ok()
    }

    /// Waits until all of a tenant's records of a kind are here whose writes have been acknowledged.
    ///
    /// # Errors
    /// When nobody can say which these are, or they do not arrive.
    pub(super) async fn caught_up(
        &self,
        kind: RecordKind,
        tenant: &TenantId,
    ) -> Result<(), Failure> {
        let found = self.records.read(&kind.key(tenant, &[""])).await?.records;
        let newest = found.iter().map(|record| record.revision).max().unwrap_or_default();
        if self.arrived(newest).await {
            return Ok(());
        }
        let text = format!("{} records were not loaded within {ARRIVAL_TIMEOUT:?}", kind.name());
        Err(Failure::new(FailureKind::Unavailable, "err-varve-alerts-behind", text))
    }

    /// What is known of a tenant; nothing of one that has no records.
    pub(crate) fn tenant(&self, id: &TenantId) -> Arc<Tenant> {
        let known = self.tenants.read().get(id).cloned();
        known.unwrap_or_else(|| self.new_tenant(id))
    }

    /// The same for a caller that adds something.
    pub(super) fn tenant_or_insert(&self, id: &TenantId) -> Arc<Tenant> {
        let mut tenants = self.tenants.write();
        Arc::clone(tenants.entry(id.clone()).or_insert_with(|| self.new_tenant(id)))
    }

    /// Checks that a tenant may have so many alerts more; a limit of 0 is none.
    ///
    /// # Errors
    /// When it may not.
    pub(crate) fn check_count(&self, tenant: &TenantId, new: usize) -> Result<(), Failure> {
        let alerts_max = self.config.limits_of(tenant).alertmanager_max_alerts_count;
        let alerts = self.tenant(tenant).alerts.read().count();
        if new == 0 || alerts_max == 0 || alerts + new <= alerts_max {
            return Ok(());
        }
        let text = format!(
            "{new} new alerts do not fit: there are {alerts} alerts already, and the limit is {alerts_max} (--limits.alerts-max)"
        );
        Err(Failure::new(FailureKind::TooMany, "err-varve-too-many-alerts", text))
    }

    /// As [`Self::check_count`], for a rule that would have `total` alerts. Small rules have a reserve of a tenth of the limit,
    /// so that a large rule cannot make them fail.
    pub(crate) fn check_rule_count(
        &self,
        tenant: &TenantId,
        new: usize,
        total: usize,
    ) -> Result<(), Failure> {
        let Err(failure) = self.check_count(tenant, new) else { return Ok(()) };
        let alerts_max = self.config.limits_of(tenant).alertmanager_max_alerts_count;
        let reserve = alerts_max / 10;
        let small = reserve.min(SMALL_RULE_ALERTS_MAX);
        let excess = self.tenant(tenant).alerts.read().count().saturating_sub(alerts_max);
        // Large rules can exceed the limit too, when their pending alerts begin to fire.
        let prefix = RecordKind::Alert.key(tenant, &[""]);
        let used = excess.min(self.memory.count_of_small_owners(&prefix, small));
        if total <= small && used + new <= reserve { Ok(()) } else { Err(failure) }
    }

    /// Checks that a tenant may post `new` alerts. The last accepted requests may exceed its share of the memory.
    pub(super) fn check_room(&self, tenant: &TenantId, new: usize) -> Result<(), Failure> {
        let owner = RecordKind::Posted.key(tenant, &[]);
        if new > 0 && !self.memory.has_room(&owner) {
            return Err(self.memory.refusal(&owner, new));
        }
        self.check_count(tenant, new)
    }

    /// Whether a tenant's alerts have an owner.
    pub(super) fn is_configured(&self, id: &TenantId) -> bool {
        !Arc::ptr_eq(&self.tenant(id).alerts.read().routing, &self.unconfigured)
    }

    /// Applies a configuration, unless the tenant has a configuration.
    pub(super) fn configure_by_default(&self, tenant: &Tenant, record: RoutingRecord) {
        let Ok(routing) = Routing::new(record, &*self.services) else { return };
        let mut alerts = tenant.alerts.write();
        if alerts.routing.record.is_unconfigured() {
            alerts.set_routing(Arc::new(routing));
            tenant.changed.notify_one();
        }
    }

    pub(super) fn tenants(&self) -> Vec<Arc<Tenant>> {
        self.tenants.read().values().cloned().collect()
    }

    fn new_tenant(&self, id: &TenantId) -> Arc<Tenant> {
        let alerts = TenantAlerts::new(id.clone(), Arc::clone(&self.unconfigured));
        let (changed, failed, posts) = Default::default();
        Arc::new(Tenant { id: id.clone(), alerts: RwLock::new(alerts), changed, failed, posts })
    }

    fn apply(&self, event: RecordEvent, known: &mut Known) {
        let (mut puts, deletes, revision) = match event {
            RecordEvent::Changed { puts, deletes, revision } => (puts, deletes, revision),
            RecordEvent::All(RecordSet { records, revision }) => {
                self.reloads.send_modify(|count| *count += 1);
                let there: HashSet<&str> = records.iter().map(|record| &*record.key).collect();
                let gone = known.keys().filter(|key| !there.contains(&***key)).cloned().collect();
                let is_new = |record: &Record| known.get(&record.key) != Some(&version(record));
                (records.into_iter().filter(is_new).collect(), gone, revision)
            }
        };
        // Configurations come first: alerts go by them. All others come in the order in which they were written.
        let is_configuration = |record: &Record| record.key.starts_with(RecordKind::Notify.name());
        // A flush may run between two records of one write, and must not find an alert that is older than its log entry.
        let is_notice = |record: &Record| record.key.starts_with(RecordKind::Notice.name());
        puts.sort_by_key(|record| (!is_configuration(record), record.revision, is_notice(record)));
        let mut changed = BTreeMap::new();
        for record in puts {
            if let Some((kind, tenant)) = self.place_of(&record.key) {
                self.put(kind, &tenant, &record);
                known.insert(Arc::clone(&record.key), version(&record));
                changed.insert(tenant.id.clone(), tenant);
            }
        }
        for key in deletes {
            if let Some((kind, tenant)) = self.place_of(&key) {
                self.remove(kind, &tenant, &key);
                known.remove(&key);
                changed.insert(tenant.id.clone(), tenant);
            }
        }
        self.revision.send_replace(Some(revision));
        changed.values().for_each(|tenant| tenant.changed.notify_one());
    }

    /// What a record is about, and whose it is; `None` if it is nothing that matters here.
    fn place_of(&self, key: &str) -> Option<(RecordKind, Arc<Tenant>)> {
        let (kind, parts) = RecordKind::read(key)?;
        let tenant = TenantId::new(parts.first()?).ok()?;
        Some((kind, self.tenant_or_insert(&tenant)))
    }

    fn put(&self, kind: RecordKind, tenant: &Tenant, record: &Record) {
        let (key, revision) = (&record.key, record.revision);
        // Whatever takes long is done before anybody has to wait for the lock.
        let alerts = || tenant.alerts.write();
        match kind {
            RecordKind::Notify => match Routing::from_record(&record.value, &*self.services) {
                Ok(routing) => alerts().set_routing(Arc::new(routing)),
                Err(error) => error!(
                    tenant = %tenant.id,
                    error,
                    "failed to apply notification configuration; keeping the previous one"
                ),
            },
            RecordKind::Alert | RecordKind::Builtin => {
                let Some(alert) = read::<Alert>(record) else { return };
                self.memory.set_record(key, Some(alert.memory_bytes()));
                match alert.posted() {
                    Some(posted) => alerts().put_rule_alert(key, posted, revision),
                    None => alerts().remove_source(key, self.clock.now_ms()),
                }
            }
            RecordKind::Posted => {
                let text_bytes = json(&record.value).map_or(0, |text| text.len());
                self.memory.set_record(key, Some(POSTED_BYTES + POSTED_COPIES * text_bytes));
                let posted = read(record).into_iter();
                posted.for_each(|posted| alerts().put_posted(key, posted, revision));
            }
            RecordKind::Renewal => {
                let Some(renewal) = read::<RenewalRecord>(record) else { return };
                let mut alerts = alerts();
                alerts.renewals.insert(Arc::clone(key), renewal.ends_at_ms());
                for (alert, ends_at_ms) in renewal.alerts() {
                    alerts.renew(alert, ends_at_ms, revision);
                }
            }
            RecordKind::Silence => {
                read(record).into_iter().for_each(|silence| alerts().silences.put(silence));
            }
            RecordKind::Notice => {
                read(record).into_iter().for_each(|notice| alerts().notices.put(key, notice));
            }
            RecordKind::Batch => {
                let batch = read(record).map(|batch| (Arc::clone(key), batch));
                alerts().batches.extend(batch);
            }
        }
    }

    fn remove(&self, kind: RecordKind, tenant: &Tenant, key: &Arc<str>) {
        let mut alerts = tenant.alerts.write();
        match kind {
            RecordKind::Notify => alerts.set_routing(Arc::clone(&self.unconfigured)),
            RecordKind::Alert | RecordKind::Builtin | RecordKind::Posted => {
                self.memory.set_record(key, None);
                alerts.remove_source(key, self.clock.now_ms());
            }
            RecordKind::Renewal => drop(alerts.renewals.remove(key)),
            RecordKind::Silence => {
                let id = RecordKind::read(key).and_then(|(_, mut parts)| parts.pop());
                alerts.silences.remove(&id.unwrap_or_default());
            }
            RecordKind::Notice => alerts.notices.remove(key),
            RecordKind::Batch => drop(alerts.batches.remove(key)),
        }
    }

    /// Forgets what no record has any more, and nobody has to be told.
    fn forget_ended(&self, known: &Known) {
        let now_ms = self.clock.now_ms();
        for tenant in self.tenants() {
            tenant.alerts.write().forget_ended(|key| known.contains_key(key), now_ms);
        }
    }
}

impl RecordKind {
    const ALL: [Self; 8] = [
        Self::Notify,
        Self::Alert,
        Self::Builtin,
        Self::Posted,
        Self::Renewal,
        Self::Silence,
        Self::Notice,
        Self::Batch,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Notify => CONFIGURATION,
            Self::Alert => "alert",
            Self::Builtin => "builtin",
            Self::Posted => "posted",
            Self::Renewal => "renewal",
            Self::Silence => "silence",
            Self::Notice => "notice",
            Self::Batch => "batch",
        }
    }

    /// The key of a tenant's record.
    pub(super) fn key(self, tenant: &TenantId, rest: &[&str]) -> String {
        key(self.name(), &[&[tenant.as_str()], rest].concat())
    }

    /// Whose record of this kind it is.
    pub(super) fn tenant(self, key: &str) -> Option<TenantId> {
        TenantId::new(parts(self.name(), key)?.first()?).ok()
    }

    /// What a key is about, and its other parts, of which the first one is the tenant.
    fn read(key: &str) -> Option<(Self, Vec<String>)> {
        Self::ALL.into_iter().find_map(|kind| Some((kind, parts(kind.name(), key)?)))
    }
}

/// A hash of the revision and the value. The revision alone is not unique: a recovery reuses the revisions of lost writes.
fn version(record: &Record) -> u64 {
    xxh3_64_with_seed(&record.value, record.revision)
}

/// Reads the value of a record. One that cannot be read is as if it was not there.
fn read<T: DeserializeOwned>(record: &Record) -> Option<T> {
    let key = &*record.key;
    let read = unpack(&record.value);
    read.inspect_err(|error| warn!(key, %error, "failed to read record; skipping it")).ok()
}

#[cfg(test)]
mod tests {
    use chassis::Context;
    use cluster::records::MemoryRecords;
    use serde_json::json;

    use super::*;
    use crate::records::packed::pack;
    use crate::routing::delivery::Services;

    #[tokio::test]
    async fn a_reload_applies_a_record_that_has_the_revision_of_a_lost_one() {
        let context = Context::system();
        let clock = Arc::clone(&context.clock);
        let services = Arc::new(Services::unreachable(context));
        let records = Arc::new(MemoryRecords::default());
        let store = AlertStore::new(Arc::default(), records, clock, services);
        let tenant = TenantId::anonymous();
        let mut known = Known::new();
        let mut reload = |name: &str| {
            let text = format!("{{route: {{receiver: {name}}}, receivers: [{{name: {name}}}]}}");
            let key = RecordKind::Notify.key(&tenant, &[]).into();
            let records = vec![Record { key, value: pack(&json!({"text": text})), revision: 7 }];
            store.apply(RecordEvent::All(RecordSet { records, revision: 7 }), &mut known);
            Arc::clone(&store.tenant(&tenant).alerts.read().routing)
        };
        assert!(reload("lost").record.text.contains("lost"));
        let routing = reload("current");
        assert!(routing.record.text.contains("current"), "{}", routing.record.text);
        assert!(Arc::ptr_eq(&reload("current"), &routing), "an unchanged record is skipped");
    }
}
