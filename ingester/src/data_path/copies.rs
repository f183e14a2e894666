//! Recovery copies: each leader regularly copies its partition's new samples to the archive ([`samples`]), and the leader of
//! partition 0 copies rules, alerts and silences when they change ([`state`]). [`archive::copies`] has the rules.
//!
//! Copying starts and stops together with hand-over, so only a node that holds its lease writes. It proposes nothing to any
//! log, and no write waits for it. A node copies one partition at a time.

mod samples;
mod state;
pub(crate) mod status;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::copies::{RecoveryCopies, SecretsKey};
use archive::hand_over::Shipment;
use archive::inbox::Inbox;
use archive::store::ArchiveStore;
use chassis::Context;
use futures::FutureExt as _;
use model::{Failure, FailureKind, PartitionId};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::samples::LastCopy;
use self::status::{CopyStatus, Subject};
use crate::data_path::partitions::LocalPartition;
use crate::role::Ingester;

/// Between two checks whether a copy is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failure doubles up to this.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// The recovery copies of a node.
#[derive(Debug)]
pub(crate) struct NodeCopies {
    pub(crate) status: CopyStatus,
    pub(crate) secrets_key: Option<SecretsKey>,
    started_ms: i64,
    running: Mutex<Option<Arc<Copier>>>,
}

/// Copies to one store.
#[derive(Debug)]
pub(crate) struct Copier {
    copies: RecoveryCopies,
    inbox: Inbox,
    status: CopyStatus,
    /// Locked while a partition is copied.
    last: tokio::sync::Mutex<BTreeMap<PartitionId, LastCopy>>,
    stopped: CancellationToken,
}

/// When the next copy is due.
#[derive(Debug)]
struct Schedule {
    due: Instant,
    retry: Duration,
}

impl NodeCopies {
    pub(crate) fn register(registry: &mut Registry, context: &Context) -> Self {
        let status = CopyStatus::new(Arc::clone(&context.clock));
        registry.register_collector(Box::new(status.clone()));
        Self {
            status,
            secrets_key: None,
            started_ms: context.clock.now_ms(),
            running: Mutex::default(),
        }
    }

    /// Stops copying to the archive, and abandons a copy that is in progress.
    pub(crate) fn stop(&self) {
        if let Some(copier) = self.running.lock().take() {
            copier.stopped.cancel();
        }
        self.status.reset(Duration::ZERO);
    }
}

/// Starts copying to `store`, unless that is disabled or the store would be lost together with the node.
pub(crate) fn start(ingester: &Arc<Ingester>, store: ArchiveStore) {
    let (host, node) = (ingester.host(), Arc::downgrade(ingester));
    host.copies.stop();
    let interval = host.config().archive_copy_interval;
    if interval.is_zero() || !store.is_shared() {
        return;
    }
    host.copies.status.reset(interval);
    let copier = Arc::new(Copier::new(store, host.copies.status.clone()));
    *host.copies.running.lock() = Some(Arc::clone(&copier));
    let stopping = host.context().tasks.stopping();
    host.context().tasks.spawn("recovery copies", async move {
        tokio::select! {
            biased;
            () = stopping => {}
            () = copier.stopped.cancelled() => {}
            () = copier.follow_state(&node, interval).boxed() => {}
            () = copier.follow_samples(&node, interval).boxed() => {}
        }
    });
}

impl Ingester {
    /// Whether this node regularly copies to the archive.
    pub(crate) fn copies_continuously(&self) -> bool {
        self.host().copies.running.lock().is_some()
    }

    /// Copies the partitions that this node leads, and the state with partition 0, to `target` or else to the archive.
    /// Returns the partitions that it has copied. `target` gets nothing that the archive's tables already have.
    ///
    /// # Errors
    /// When the store fails, samples cannot be read, or this node does not copy to the archive.
    pub(crate) async fn copy_now(
        &self,
        target: Option<&ArchiveStore>,
    ) -> Result<Vec<PartitionId>, Failure> {
        let not_running = || {
            let text = "this node does not write recovery copies; check --archive.copy-interval and \
                        /api/v1/status/archive";
            Failure::new(FailureKind::Unavailable, "err-varve-archive-copy", text)
        };
        let copier = match target {
            Some(store) => {
                let unpublished = CopyStatus::new(Arc::clone(&self.host().context().clock));
                Arc::new(Copier::new(store.clone(), unpublished))
            }
            None => self.host().copies.running.lock().clone().ok_or_else(not_running)?,
        };
        let copying = copier.stopped.run_until_cancelled(copier.copy_all(self).boxed());
        copying.await.ok_or_else(not_running)?
    }
}

impl Copier {
    pub(crate) fn new(store: ArchiveStore, status: CopyStatus) -> Self {
        Self {
            copies: RecoveryCopies::new(store.clone()),
            inbox: Inbox::new(store),
            status,
            last: tokio::sync::Mutex::default(),
            stopped: CancellationToken::new(),
        }
    }

    /// See [`Ingester::copy_now`].
    pub(crate) async fn copy_all(&self, ingester: &Ingester) -> Result<Vec<PartitionId>, Failure> {
        let (inbox, mut copied) = (self.shipments().await?, Vec::new());
        for local in led(ingester) {
            if self.copy_samples(ingester, &local, &inbox).await?
                && (local.id != state::HOME || self.copy_state(ingester, &local).await?.is_some())
            {
                copied.push(local.id);
            }
        }
        Ok(copied)
    }

    /// Copies each partition as soon as this node leads it, and then once per interval.
    async fn follow_samples(&self, node: &Weak<Ingester>, interval: Duration) {
        let mut schedules = BTreeMap::<PartitionId, Schedule>::new();
        while let Some(ingester) = next_check(node).await {
            let ids: Vec<PartitionId> = led(&ingester).iter().map(|local| local.id).collect();
            schedules.retain(|id, _| ids.contains(id));
            self.last.lock().await.retain(|id, _| ids.contains(id));
            self.status.set_led(&ids);
            let (began, mut inbox) = (Instant::now(), None);
            for id in ids {
                let schedule = schedules.entry(id).or_insert_with(|| Schedule::at(began));
                let local = ingester.host().partitions().get(id);
                let Some(local) = local.filter(|_| schedule.is_due(began)) else { continue };
                let listed = match inbox.take() {
                    Some(listed) => listed,
                    None => self.shipments().await,
                };
                let copied = match inbox.insert(listed) {
                    Ok(inbox) => self.copy_samples(&ingester, &local, inbox).await,
                    Err(failure) => Err(failure.clone()),
                };
                match copied {
                    Ok(true) => *schedule = Schedule::at(began + interval),
                    _ => schedule.postpone(interval),
                }
                self.status.set_failure(Subject::Samples(id), copied.err());
            }
        }
    }

    async fn shipments(&self) -> Result<Vec<Shipment>, Failure> {
        Ok(self.inbox.list().await?.into_iter().map(|object| object.shipment).collect())
    }
}

impl Schedule {
    const fn at(due: Instant) -> Self {
        Self { due, retry: CHECK_INTERVAL }
    }

    /// Rounds to the nearest check.
    fn is_due(&self, now: Instant) -> bool {
        self.due <= now + CHECK_INTERVAL / 2
    }

    fn postpone(&mut self, interval: Duration) {
        self.due = Instant::now() + self.retry.min(interval);
        self.retry = (2 * self.retry).min(RETRY_INTERVAL_MAX);
    }
}

/// Waits without keeping the ingester alive; `None` once it is gone.
async fn next_check(node: &Weak<Ingester>) -> Option<Arc<Ingester>> {
    let ticker = node.upgrade()?.host().context().tasks.ticker();
    ticker.next(CHECK_INTERVAL).await;
    node.upgrade()
}

fn led(ingester: &Ingester) -> Vec<LocalPartition> {
    let partitions = ingester.partitions().into_iter();
    partitions.filter(|local| local.group.leads() && !local.is_copy()).collect()
}
