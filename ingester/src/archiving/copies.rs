//! Recovery copies: each leader regularly copies its partition's new samples to the archive ([`samples`]), and the leader of
//! partition 0 copies rules, alerts and silences when they change ([`state`]). [`archive::copies`] has the rules.
//!
//! Copying starts and stops together with hand-over, so only a node that holds its lease writes. Apart from a merge, it proposes
//! nothing to any log, and no write waits for it. A node runs one incremental and one full copy at a time, so that a long copy of one
//! partition does not delay the others.
//!
//! A node that stops writes a [`last_copy`]. One whose logs have gone back first protects the existing copies ([`recovery`]).

mod last_copy;
pub(crate) mod recovery;
mod released;
mod samples;
mod state;
mod state_merge;
pub(crate) mod status;
mod three_way;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::copies::{RecoveryCopies, SecretsKey};
use archive::hand_over::Shipment;
use archive::inbox::Inbox;
use archive::store::ArchiveStore;
use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::{Backoff, Context};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{Failure, FailureKind, PartitionId};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::last_copy::CopyRole;
use self::samples::PreviousCopy;
use self::state::WrittenState;
use self::state_merge::MergeOutcome;
use self::status::{CopyStatus, Subject};
use crate::archiving::Archiver;
use crate::partitions::LocalPartition;

/// Between two checks whether a copy is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the copies for a backup wait for a split, or are repeated after one. A stuck split is restarted after 30 seconds.
const SPLIT_CHECKS_MAX: usize = 45;
/// The pauses after failures.
const BACKOFF: Backoff = Backoff::new(CHECK_INTERVAL, Duration::from_secs(30));

/// The recovery copies of a node.
#[derive(Debug)]
pub(crate) struct NodeCopies {
    pub(crate) status: CopyStatus,
    secrets_key: Option<SecretsKey>,
    started_ms: i64,
    /// Set until the orphans are merged.
    recovery: ProblemHandle,
    /// Whether the node is still trying to get a shared archive, and the lease to write to it.
    pub(super) awaits_archive: AtomicBool,
    pub(super) running: Mutex<Option<Arc<Copier>>>,
    /// Dropping it stops the task that follows the merge of orphans.
    recovering: Mutex<Option<DropGuard>>,
}

/// Copies to one store.
#[derive(Debug)]
pub(crate) struct Copier {
    store: ArchiveStore,
    copies: RecoveryCopies,
    inbox: Inbox,
    status: CopyStatus,
    /// Each is locked while its partition is copied.
    last: Mutex<BTreeMap<PartitionId, Arc<AsyncMutex<Option<PreviousCopy>>>>>,
    written_state: Mutex<Option<Arc<WrittenState>>>,
    /// The result of the last merge of the state's orphans.
    merge: Mutex<MergeOutcome>,
    /// Locked while the state is copied.
    state_turn: AsyncMutex<()>,
    /// Locked while a copy is planned, and during an incremental one.
    incremental: AsyncMutex<()>,
    /// Locked during a copy that may have hours of samples.
    pub(crate) full: AsyncMutex<()>,
    started: Instant,
    stopped: CancellationToken,
}

/// Returns the partition, when its copy was due, and the result of [`Copier::copy_samples`].
type RunningCopy<'a> = BoxFuture<'a, (PartitionId, Instant, Result<bool, Failure>)>;

/// When the next copy is due.
#[derive(Debug)]
struct Schedule {
    due: Instant,
    backoff: Backoff,
}

impl NodeCopies {
    pub(crate) fn register(
        registry: &mut Registry,
        context: &Context,
        secrets_key: Option<SecretsKey>,
    ) -> Self {
        let status = CopyStatus::new(Arc::clone(&context.clock));
        registry.register_collector(Box::new(status.clone()));
        Self {
            status,
            secrets_key,
            started_ms: context.clock.now_ms(),
            recovery: context.problems.handle(ProblemKind::RecoveryInProgress).logged(),
            awaits_archive: AtomicBool::new(false),
            running: Mutex::default(),
            recovering: Mutex::default(),
        }
    }

    /// Stops copying to the archive, and abandons a copy that is in progress.
    pub(crate) fn stop(&self) {
        if let Some(copier) = self.running.lock().take() {
            copier.stopped.cancel();
        }
        *self.recovering.lock() = None;
        self.status.pause();
    }
}

/// Starts copying to `store`, unless that is disabled or the store would be lost together with the node.
pub(crate) fn start(archiver: &Arc<Archiver>, store: ArchiveStore) {
    let weak = Arc::downgrade(archiver);
    archiver.copies.stop();
    if store.is_shared() {
        *archiver.copies.recovering.lock() = Some(recovery::follow(archiver, store.clone()));
    } else {
        archiver.end_recovery();
    }
    let interval = archiver.node.config.archive_copy_interval;
    if interval.is_zero() || !store.is_shared() {
        archiver.copies.status.reset(Duration::ZERO);
        return;
    }
    archiver.copies.status.reset(interval);
    let copier = Arc::new(Copier::new(store, archiver.copies.status.clone()));
    *archiver.copies.running.lock() = Some(Arc::clone(&copier));
    let stopping = archiver.node.context.tasks.stopping();
    archiver.node.context.tasks.spawn("recovery copies", async move {
        tokio::select! {
            biased;
            () = stopping => {}
            () = copier.stopped.cancelled() => {}
            () = copier.follow_state(&weak, interval).boxed() => {}
            () = copier.follow_samples(&weak, interval).boxed() => {}
        }
    });
}

impl Archiver {
    /// Copies the partitions that this node leads, and the state with partition 0, to `target` or else to the archive.
    /// Returns the partitions that it has copied. `target` gets nothing that the archive's tables already have.
    ///
    /// # Errors
    /// When the store fails, samples cannot be read, a split is stuck, or this node does not copy to the archive.
    pub(crate) async fn copy_now(
        &self,
        target: Option<&ArchiveStore>,
    ) -> Result<Vec<PartitionId>, Failure> {
        let not_running = || {
            let text = "this node does not write recovery copies; check --archive.copy-interval and \
                        /api/v1/status/archive";
            copy_failure(text)
        };
        let copier = match target {
            Some(store) => {
                let unpublished = CopyStatus::new(Arc::clone(&self.node.context.clock));
                Arc::new(Copier::new(store.clone(), unpublished))
            }
            None => self.copies.running.lock().clone().ok_or_else(not_running)?,
        };
        let copying = copier.stopped.run_until_cancelled(copier.copy_between_splits(self).boxed());
        copying.await.ok_or_else(not_running)?
    }
}

/// The epoch of the routes, unless this node sees that a region is between two partitions.
fn settled_route_epoch(archiver: &Archiver) -> Option<u64> {
    let is_giving = |local: &LocalPartition| {
        local.group.leads() && local.group.machine().ownership().split.is_some()
    };
    if archiver.node.partitions.all().iter().any(is_giving) {
        return None;
    }
    archiver.node.meta.group.machine().with_table(|table| {
        let mut origins = table.splits.values().filter_map(|split| split.origin);
        origins.all(|origin| !origin.is_copied).then_some(table.route_epoch)
    })
}

impl Copier {
    pub(crate) fn new(store: ArchiveStore, status: CopyStatus) -> Self {
        Self {
            copies: RecoveryCopies::new(store.clone()),
            inbox: Inbox::new(store.clone()),
            store,
            status,
            last: Mutex::default(),
            written_state: Mutex::default(),
            merge: Mutex::default(),
            state_turn: AsyncMutex::default(),
            incremental: AsyncMutex::default(),
            full: AsyncMutex::default(),
            started: Instant::now(),
            stopped: CancellationToken::new(),
        }
    }

    /// No copy has the region that a split is moving, so this waits for its end. Copies that a split has overlapped are
    /// repeated, which only adds what is new.
    async fn copy_between_splits(&self, archiver: &Archiver) -> Result<Vec<PartitionId>, Failure> {
        for _ in 0..SPLIT_CHECKS_MAX {
            if let Some(epoch) = settled_route_epoch(archiver) {
                let copied = Box::pin(self.copy_all(archiver)).await?;
                if settled_route_epoch(archiver) == Some(epoch) {
                    return Ok(copied);
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        // Older copies of the moving region would make the backup look complete.
        Err(copy_failure("a split of a partition has not ended"))
    }

    /// Like [`Archiver::copy_now`], but does not wait for a split.
    pub(crate) async fn copy_all(&self, archiver: &Archiver) -> Result<Vec<PartitionId>, Failure> {
        let (inbox, mut copied) = (self.shipments().await?, Vec::new());
        for local in archiver.node.partitions.led() {
            if self.copy_samples(archiver, &local, &inbox, CopyRole::Leader).await?
                && (local.id != state::HOME || self.copy_state(archiver, &local).await?.is_some())
            {
                copied.push(local.id);
            }
        }
        Ok(copied)
    }

    /// Copies each partition as soon as this node leads it, and then once per interval.
    pub(crate) async fn follow_samples(&self, weak: &Weak<Archiver>, interval: Duration) {
        let mut schedules = BTreeMap::<PartitionId, Schedule>::new();
        let (mut running, mut busy) =
            (FuturesUnordered::<RunningCopy<'_>>::new(), BTreeSet::<PartitionId>::new());
        loop {
            let archiver = tokio::select! {
                biased;
                Some((id, began, copied)) = running.next() => {
                    busy.remove(&id);
                    schedules.entry(id).and_modify(|schedule| match copied {
                        Ok(true) => *schedule = Schedule::at(began + interval),
                        _ => schedule.postpone(interval),
                    });
                    self.status.set_failure(Subject::Samples(id), copied.err());
                    continue;
                }
                archiver = next_check(weak) => archiver,
            };
            let Some(archiver) = archiver else { return };
            let (began, led) = (Instant::now(), archiver.node.partitions.led());
            let ids: Vec<PartitionId> = led.iter().map(|local| local.id).collect();
            schedules.retain(|id, _| ids.contains(id));
            self.last.lock().retain(|id, _| ids.contains(id));
            self.status.set_led(&ids);
            // Listed at most once, by the first copy.
            let inbox = self.shipments().map(Arc::new).boxed().shared();
            for local in led {
                let schedule = schedules.entry(local.id).or_insert_with(|| Schedule::at(began));
                if !schedule.is_due(began) || !busy.insert(local.id) {
                    continue;
                }
                let (archiver, inbox) = (Arc::clone(&archiver), inbox.clone());
                running.push(Box::pin(async move {
                    (local.id, began, self.copy_unless_current(&archiver, &local, inbox).await)
                }));
            }
        }
    }

    async fn copy_unless_current(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        inbox: impl Future<Output = Arc<Result<Vec<Shipment>, Failure>>> + Send,
    ) -> Result<bool, Failure> {
        if self.is_current(archiver, local).await {
            return Ok(true);
        }
        match &*inbox.await {
            Ok(inbox) => self.copy_samples(archiver, local, inbox, CopyRole::Leader).await,
            Err(failure) => Err(failure.clone()),
        }
    }

    async fn shipments(&self) -> Result<Vec<Shipment>, Failure> {
        Ok(self.inbox.list().await?.into_iter().map(|object| object.shipment).collect())
    }
}

impl Schedule {
    const fn at(due: Instant) -> Self {
        Self { due, backoff: BACKOFF }
    }

    /// Rounds to the nearest check.
    fn is_due(&self, now: Instant) -> bool {
        self.due <= now + CHECK_INTERVAL / 2
    }

    fn postpone(&mut self, interval: Duration) {
        self.due = Instant::now() + self.backoff.next_delay().min(interval);
    }
}

/// Waits without keeping the ingester alive; `None` once it is gone.
async fn next_check(weak: &Weak<Archiver>) -> Option<Arc<Archiver>> {
    let ticker = weak.upgrade()?.node.context.tasks.ticker();
    ticker.next(CHECK_INTERVAL).await;
    weak.upgrade()
}

fn copy_failure(reason: impl Display) -> Failure {
    Failure::new(FailureKind::Unavailable, "err-varve-archive-copy", reason.to_string())
}
