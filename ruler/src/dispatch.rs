//! Notifies people of alerts, as Alertmanager does: groups alerts, tells receivers, and says nothing of what is silenced.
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

use cluster::records::{Condition, Fence, RecordRefusal, RecordWrite, RecordWriteError, Records};
use model::{Failure, FailureKind, TenantId, TimestampMs};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

pub(crate) use self::builtin_alerts::BuiltinUpdate;

use self::notifier::Notifier;
use self::renewals::Renewals;
use self::stand_in::StandIn;
use self::store::{AlertStore, RecordKind, Tenant};
use self::tenant_dispatcher::TenantDispatcher;
use crate::outages::Outages;
use crate::parts::{RulerParts, spawn};
use crate::records::read_record;
use crate::routing::delivery::{Connect, Services};
use crate::routing::unconfigured_record;
use crate::send::SenderMetrics;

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
    pub(crate) parts: RulerParts,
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
    _running: AbortOnDropHandle<()>,
}

impl Dispatcher {
    /// Begins to follow the records, and to send the notifications of the tenants that this process owns.
    pub(crate) fn start(parts: &RulerParts, outages: &Arc<Outages>) -> Arc<Self> {
        let sender_metrics = Arc::new(SenderMetrics::default());
        sender_metrics.register(&mut parts.context.metrics.lock());
        let services = Services {
            context: parts.context.clone(),
            external_url: parts.settings.borrow().external_url.clone(),
            local_zone: parts.settings.borrow().local_zone.clone(),
            metrics: sender_metrics,
        };
        let dispatcher = Self::follow(parts.clone(), Arc::new(services), Some(Arc::clone(outages)));
        let settings = Arc::clone(&parts.settings.borrow());
        if settings.alertmanager_file.is_none()
            && !settings.has_alertmanagers
            && !settings.rule_files.is_empty()
        {
            spawn(&parts.context, "notify-nobody", Arc::clone(&dispatcher).warn_of_silence());
        }
        dispatcher
    }

    /// Says once that nobody is told of the alerts of this node's rules, unless another node has said whom to tell.
    async fn warn_of_silence(self: Arc<Self>) {
        let tenant = self.parts.config.tenant_of_files();
        if self.known(&tenant).await.is_ok() && !self.store.is_configured(&tenant) {
            warn!(%tenant, "{NOBODY_IS_TOLD}");
        }
    }

    /// The same with any receivers.
    fn follow(
        parts: RulerParts,
        services: Arc<dyn Connect>,
        outages: Option<Arc<Outages>>,
    ) -> Arc<Self> {
        let (records, clock) = (Arc::clone(&parts.records), Arc::clone(&parts.context.clock));
        let store = Arc::new(AlertStore::new(&parts, services));
        let renewals = Arc::new(Renewals::default());
        spawn(&parts.context, "alerts", Arc::clone(&store).follow());
        let started_ms = clock.now_ms();
        spawn(&parts.context, "renewals", Arc::clone(&renewals).run(records, clock));
        let dispatcher = Arc::new(Self {
            parts,
            outages,
            store,
            started_ms,
            renewals,
            stand_in: Arc::default(),
        });
        let context = &dispatcher.parts.context;
        spawn(context, "notify", Arc::clone(&dispatcher).follow_units());
        spawn(context, "alerts-unrecorded", Arc::clone(&dispatcher).record_backlogs());
        dispatcher
    }

    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.parts.context.clock.now_ms()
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
        self.parts.records.read(NOTHING).await.is_ok()
    }

    /// Sends the notifications of each tenant as long as this process owns it, or stands in for its owner.
    async fn follow_units(self: Arc<Self>) {
        let mut units = self.parts.lease.units();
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
                () = self.parts.context.tasks.ticker().next(stand_in::CHECK_INTERVAL) => {}
            }
        }
    }

    fn notifier(&self, tenant: &TenantId, term: Option<u64>) -> Notifier {
        Notifier {
            parts: self.parts.clone(),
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
        let running = AbortOnDropHandle::new(spawn(&self.parts.context, "notify-tenant", work));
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
        match self.parts.records.write(write).await {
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
