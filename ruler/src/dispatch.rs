//! Notifies people of alerts, as Alertmanager does: groups alerts, notifies receivers, and omits what is silenced.
//!
//! ```text
//!  records ─► AlertStore, on every ruler ─► API v2
//!                  │
//!                  └─► TenantDispatcher, on the tenant's owner ─► receivers
//!                          ▲ timers of groups         └─► what they were told ─► records
//! ```
//!
//! All that anybody has to remember is in the [records](cluster::records): alerts, silences, what receivers were last told. So
//! a message is sent by one ruler, and whoever takes a tenant over goes on where the former owner stopped.

pub(crate) mod alert_memory;
mod builtin_alerts;
mod cleaning;
mod flush;
mod group_timers;
pub(crate) mod held_alert;
mod notice_log;
mod notifier;
pub(crate) mod posted;
mod posting;
mod renewals;
pub(crate) mod silencing;
mod stand_in;
pub(crate) mod store;
pub(crate) mod tenant_alerts;
mod tenant_dispatcher;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod undelivered;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use cluster::TopologyWatch;
use cluster::records::{
    Condition, Fence, RecordRefusal, RecordWrite, RecordWriteError, Records, RulerLease,
};
use model::{Failure, FailureKind, TenantId, TimestampMs};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

pub(crate) use self::builtin_alerts::BuiltinUpdate;

use self::notifier::Notifier;
use self::renewals::Renewals;
use self::stand_in::StandIn;
use self::store::{AlertStore, RecordKind, Tenant};
use self::tenant_dispatcher::TenantDispatcher;
use crate::cluster_view::ClusterView;
use crate::config::Config;
use crate::node_files::RulerSettings;
use crate::outages::Outages;
use crate::records::read_record;
use crate::routing::unconfigured_record;

/// What the log says where alerts are only shown.
const NOBODY_IS_TOLD: &str = "alert notifications are not configured: specify an alertmanager.yml with \
    --alertmanager.config-file, or list Alertmanagers in the alerting section";

/// There is no record below this: reading it shows whether somebody answers.
const NOTHING: &str = "nothing/";

/// How long a node that starts waits for a quorum, if it depends on the configuration of its cluster.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(60);

/// Notifies people of alerts.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) config: Arc<Config>,
    context: Context,
    /// What Alertmanager's API calls this process.
    pub(crate) name: Arc<str>,
    records: Arc<dyn Records>,
    pub(crate) lease: Arc<dyn RulerLease>,
    topology: TopologyWatch,
    settings: watch::Receiver<Arc<RulerSettings>>,
    /// `None` for a dispatcher that gets no alerts from rules.
    outages: Option<Arc<Outages>>,
    pub(crate) store: Arc<AlertStore>,
    /// When it began.
    pub(crate) started_ms: TimestampMs,
    renewals: Arc<Renewals>,
    stand_in: Arc<StandIn>,
}

/// A tenant whose people this process notifies. That ends when this is dropped.
#[derive(Debug)]
struct OwnedTenant {
    /// `None` if this process stands in for the owner.
    term: Option<u64>,
    _running: AbortOnDropHandle<Option<()>>,
}

impl Dispatcher {
    /// Begins to follow the records, and to send the notifications of the tenants that this process owns.
    pub(crate) fn start(
        store: AlertStore,
        context: &Context,
        name: Arc<str>,
        cluster: ClusterView,
        settings: watch::Receiver<Arc<RulerSettings>>,
        outages: Option<Arc<Outages>>,
    ) -> Arc<Self> {
        let dispatcher = Arc::new(Self {
            config: Arc::clone(&store.config),
            context: context.clone(),
            name,
            records: Arc::clone(&store.records),
            stand_in: Arc::new(StandIn::new(
                Arc::clone(&cluster.lease),
                context.conditions.clone(),
            )),
            lease: cluster.lease,
            topology: cluster.topology,
            settings,
            outages,
            store: Arc::new(store),
            started_ms: context.clock.now_ms(),
            renewals: Arc::default(),
        });
        let (records, clock) = (Arc::clone(&dispatcher.records), Arc::clone(&context.clock));
        let tasks = &context.tasks;
        tasks.spawn_until_stopping("alerts", Arc::clone(&dispatcher.store).follow());
        tasks
            .spawn_until_stopping("renewals", Arc::clone(&dispatcher.renewals).run(records, clock));
        tasks.spawn_until_stopping("notify", Arc::clone(&dispatcher).follow_units());
        tasks.spawn_until_stopping("alerts-unrecorded", Arc::clone(&dispatcher).record_backlogs());
        tasks.spawn_until_stopping("builtin-owner", Arc::clone(&dispatcher).ensure_builtin_owner());
        dispatcher
    }

    /// Logs once that nobody is notified of the alerts of this node's rules, unless another node has configured receivers.
    pub(crate) async fn warn_of_silence(self: Arc<Self>) {
        let settings = Arc::clone(&self.settings.borrow());
        if settings.alertmanager_file.is_some()
            || settings.has_alertmanagers
            || settings.rule_files.is_empty()
        {
            return;
        }
        let tenant = self.config.tenant_of_files();
        if self.known(&tenant).await.is_ok() && !self.store.is_configured(&tenant) {
            warn!(%tenant, "{NOBODY_IS_TOLD}");
        }
    }

    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.context.clock.now_ms()
    }

    /// What is known of a tenant. Right after the start that takes a moment.
    ///
    /// # Errors
    /// When nothing has arrived yet: an empty list would say that all is well.
    pub(crate) async fn known(&self, tenant: &TenantId) -> Result<Arc<Tenant>, Failure> {
        if self.store.arrived(0).await {
            return Ok(self.store.tenant(tenant));
        }
        let text = "this node has not loaded alerts and silences yet: the cluster's records have no leader; please \
            retry";
        Err(Failure::new(FailureKind::Unavailable, "err-varve-alerts-behind", text))
    }

    /// The same for taking over alerts, for which the configuration of this process is enough.
    ///
    /// # Errors
    /// When there is none either.
    pub(crate) async fn routed(&self, tenant: &TenantId) -> Result<Arc<Tenant>, Failure> {
        if self.is_isolated() && self.store.is_configured(tenant) {
            return Ok(self.store.tenant(tenant));
        }
        self.known(tenant).await
    }

    /// Whether the cluster's records can be read and written.
    pub(crate) async fn is_ready(&self) -> bool {
        self.records.read(NOTHING).await.is_ok()
    }

    /// Sends the notifications of each tenant as long as this process owns it, or stands in for its owner.
    async fn follow_units(self: Arc<Self>) {
        let mut units = self.lease.units();
        let mut owned: BTreeMap<TenantId, OwnedTenant> = BTreeMap::new();
        loop {
            let mut terms: BTreeMap<TenantId, Option<u64>> =
                self.stand_in_tenants().into_iter().map(|tenant| (tenant, None)).collect();
            let current = Arc::clone(&units.borrow_and_update());
            terms.extend(
                current.iter().filter_map(|(unit, term)| {
                    Some((RecordKind::Notify.tenant(unit)?, Some(*term)))
                }),
            );
            owned.retain(|tenant, it| terms.get(tenant) == Some(&it.term));
            for (tenant, term) in terms {
                owned.entry(tenant).or_insert_with_key(|tenant| self.notify(tenant.clone(), term));
            }
            tokio::select! {
                Ok(()) = units.changed() => {}
                () = self.stand_in.added.notified() => {}
                () = self.context.tasks.ticker().next(stand_in::CHECK_INTERVAL) => {}
            }
        }
    }

    fn notifier(&self, tenant: &TenantId, term: Option<u64>) -> Notifier {
        Notifier {
            context: self.context.clone(),
            lease: Arc::clone(&self.lease),
            topology: self.topology.clone(),
            outages: self.outages.clone(),
            store: Arc::clone(&self.store),
            tenant: self.store.tenant(tenant),
            stand_in: Arc::clone(&self.stand_in),
            fence: term
                .map(|term| Fence { unit: RecordKind::Notify.key(tenant, &[]).into(), term }),
        }
    }

    /// Sends the notifications of one tenant; without a `term`, as a stand-in.
    fn notify(self: &Arc<Self>, tenant: TenantId, term: Option<u64>) -> OwnedTenant {
        let dispatcher = Arc::clone(self);
        let work = async move {
            if let Some(term) = term {
                info!(%tenant, term, "this node now sends the tenant's notifications");
                // A term is the revision at which it has begun: everything that the former owner has written is here then.
                while !dispatcher.store.arrived(term).await {
                    warn!(%tenant, "notifications are delayed until records are loaded");
                }
            }
            TenantDispatcher::new(dispatcher.notifier(&tenant, term)).run().await;
        };
        let work = self.context.tasks.stop_token().run_until_cancelled_owned(work);
        let running = AbortOnDropHandle::new(self.context.tasks.spawn("notify-tenant", work));
        OwnedTenant { term, _running: running }
    }

    /// Has somebody look after a tenant's alerts and silences, also if nobody has configured whom to tell.
    async fn ensure_unit(&self, tenant: &TenantId) -> Result<(), RecordWriteError> {
        if self.store.is_configured(tenant) {
            return Ok(());
        }
        let key = RecordKind::Notify.key(tenant, &[]);
        let write = RecordWrite {
            conditions: vec![Condition { key: key.clone(), revision: 0 }],
            puts: vec![(key, unconfigured_record())],
            ..RecordWrite::default()
        };
        match self.records.write(write).await {
            Ok(_) => {
                warn!(%tenant, "{NOBODY_IS_TOLD}");
                Ok(())
            }
            // Somebody else has done it.
            Err(RecordWriteError::Refused(RecordRefusal::Conflict { .. })) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Whether the cluster has receivers for a tenant. Waits for a quorum.
///
/// # Errors
/// When there is none in time.
pub(crate) async fn is_configured(
    records: &dyn Records,
    tenant: &TenantId,
) -> Result<bool, Failure> {
    let (key, deadline) = (RecordKind::Notify.key(tenant, &[]), Instant::now() + QUORUM_TIMEOUT);
    loop {
        match read_record(records, &key).await {
            Ok(found) => return Ok(found.is_some_and(|it| it.value != unconfigured_record())),
            Err(failure) if Instant::now() >= deadline => return Err(failure),
            Err(_) => chassis::jitter::sleep(Duration::from_secs(1)).await,
        }
    }
}
