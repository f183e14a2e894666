//! How far remote storages have got with the partitions that this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::GroupError;
use forward::{Deliveries, RemoteStorage};
use futures::future::join_all;
use head::command::encode_forwarded;
use head::forwarding::ForwardPositions;
use model::PartitionId;
use parking_lot::Mutex;
use proto::meta::{ForwardedStorage, ReportAnswer};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::tenure::{Tenure, TenureId};
use crate::partitions::LocalPartition;
use crate::status::ReportSource;

/// How long partitions know a storage that this node does not: another one may have read its configuration earlier, or
/// will later.
const UNNAMED_MAX: Duration = Duration::from_secs(10 * 60);
/// How long a partition may take to hear something. One without a majority does not hear it.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a handover waits for queued samples to be sent.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between two checks of that.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long handovers do not wait for a storage after such a timeout, because they block the reconciler.
const DRAIN_BACKOFF: Duration = Duration::from_secs(10);
/// How long a log is not read if its handover does not complete.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// What this node knows of all storages. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct ForwardingProgress(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    storages: Vec<Arc<StorageProgress>>,
    /// Since when partitions have known storages that are not here.
    unnamed: BTreeMap<u64, Instant>,
    /// Whether the cluster forwards, or why not; `None` if nobody has asked, since there are no storages.
    is_enabled: Option<Result<(), String>>,
}

/// One storage.
#[derive(Debug)]
pub(super) struct StorageProgress {
    pub(super) remote: RemoteStorage,
    partitions: Mutex<BTreeMap<PartitionId, Deliveries>>,
    handovers: Mutex<Handovers>,
}

/// The state of a storage around changes of owner.
#[derive(Debug, Default)]
struct Handovers {
    /// The tenures that have added the storage to their partition, and so inherit nothing.
    first_tenures: BTreeMap<PartitionId, TenureId>,
    pauses: BTreeMap<PartitionId, Pause>,
    timed_out_at: Option<Instant>,
}

/// A pause in reading a log that is about to get a new owner.
#[derive(Debug)]
struct Pause {
    tenure: TenureId,
    since: Instant,
}

impl StorageProgress {
    pub(super) fn new(remote: RemoteStorage) -> Self {
        Self { remote, partitions: Mutex::default(), handovers: Mutex::default() }
    }

    /// Begins the deliveries of a tenure. The replica must have applied the entries of earlier ones.
    pub(super) fn begin(&self, local: &LocalPartition, id: TenureId) -> Deliveries {
        let is_first = self.handovers.lock().first_tenures.remove(&local.id) == Some(id);
        let inherited_upto = (!is_first).then(|| local.group.machine().applied());
        let tenure = Tenure { id, group: Arc::downgrade(&local.group) };
        let deliveries = Deliveries::new(tenure, inherited_upto);
        self.partitions.lock().insert(local.id, deliveries.clone());
        deliveries
    }

    /// Forgets the deliveries of a tenure that has ended.
    pub(super) fn end(&self, partition: PartitionId) {
        self.partitions.lock().remove(&partition);
    }

    /// Whether the partition's log must not be read, because it is being handed over.
    pub(super) fn is_paused(&self, partition: PartitionId, tenure: TenureId) -> bool {
        let handovers = self.handovers.lock();
        let pause = handovers.pauses.get(&partition);
        pause.is_some_and(|it| it.tenure.has_same_owner(tenure) && it.since.elapsed() < PAUSE_MAX)
    }

    /// Pauses the reading of a partition's log, and waits briefly until its queued samples are sent.
    pub(super) async fn drain(&self, local: &LocalPartition) {
        let tenure = TenureId::of(&local.group);
        self.pause(local.id, tenure);
        let timed_out_at = self.handovers.lock().timed_out_at;
        if timed_out_at.is_some_and(|at| at.elapsed() < DRAIN_BACKOFF) {
            return;
        }
        let drained = async {
            while self.deliveries(local.id).is_some_and(|deliveries| !deliveries.is_done()) {
                self.remote.flush();
                tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
            self.handovers.lock().timed_out_at = Some(Instant::now());
        }
    }

    fn pause(&self, partition: PartitionId, tenure: TenureId) {
        let mut handovers = self.handovers.lock();
        // A pause is not renewed at once, or a handover that keeps failing would stop forwarding.
        handovers.pauses.retain(|_, pause| pause.since.elapsed() < 2 * PAUSE_MAX);
        if handovers.pauses.get(&partition).is_none_or(|it| !it.tenure.has_same_owner(tenure)) {
            handovers.pauses.insert(partition, Pause { tenure, since: Instant::now() });
        }
    }

    /// The deliveries of the current tenure. A reader that waits for room in the queue has not ended older ones yet.
    fn deliveries(&self, partition: PartitionId) -> Option<Deliveries> {
        let deliveries = self.partitions.lock().get(&partition).cloned();
        deliveries.filter(Deliveries::is_current)
    }

    fn done_upto(&self, partition: PartitionId) -> Option<u64> {
        self.deliveries(partition)?.done_upto()
    }

    fn report(&self) -> ForwardedStorage {
        let is_done = self.partitions.lock().values().all(Deliveries::is_done);
        // Without waiting samples, no request would clear the error of the last one.
        let trouble = match self.remote.trouble().filter(|_| !is_done) {
            Some(reason) => format!("{reason}; check the storage and its remote_write section"),
            None if self.remote.is_dropping() => {
                "samples for it were dropped recently; see the cluster's problems for the cause"
                    .to_owned()
            }
            None => String::new(),
        };
        ForwardedStorage {
            name: self.remote.settings().name.clone(),
            behind_ms: if is_done { 0 } else { self.remote.delay_ms().unsigned_abs() },
            trouble,
        }
    }
}

impl ForwardingProgress {
    /// What is reported to others.
    pub(crate) fn report(&self) -> Vec<ForwardedStorage> {
        let known = self.0.lock();
        let reports = known.storages.iter().map(|storage| storage.report());
        reports
            .map(|report| match &known.is_enabled {
                Some(Err(obstacle)) => ForwardedStorage { trouble: obstacle.clone(), ..report },
                Some(Ok(())) | None => report,
            })
            .collect()
    }

    /// These are the storages from now on.
    pub(super) fn set_storages(&self, storages: Vec<Arc<StorageProgress>>) {
        self.0.lock().storages = storages;
    }

    /// Notes whether the cluster forwards, or why not. Before, partitions hear nothing of it.
    pub(super) fn set_enabled(&self, is_enabled: Option<Result<(), String>>) {
        let mut known = self.0.lock();
        if let Some(Err(reason)) = &is_enabled
            && known.is_enabled != is_enabled
        {
            warn!(%reason, "the cluster is not forwarding samples");
        }
        known.is_enabled = is_enabled;
    }

    /// Prepares a transfer of leadership or a split, so that the next owner resumes exactly where this one stops.
    pub(crate) async fn hand_over(&self, local: &LocalPartition) {
        let storages = self.0.lock().storages.clone();
        join_all(storages.iter().map(|storage| storage.drain(local))).await;
        self.commit(local).await;
    }

    /// Records new progress in the log of a partition that this node leads, so that the next leader resumes from there.
    pub(super) async fn commit(&self, local: &LocalPartition) {
        let error = match tokio::time::timeout(COMMAND_TIMEOUT, self.try_commit(local)).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(timeout) => timeout.to_string(),
        };
        debug!(
            partition = local.id.0,
            error, "failed to record forwarding progress in a partition"
        );
    }

    async fn try_commit(&self, local: &LocalPartition) -> Result<(), GroupError> {
        let head = local.group.machine();
        let is_concerned = !head.forward_positions().0.is_empty() || self.begins();
        if !is_concerned || !local.group.leads() || local.is_copy() {
            return Ok(());
        }
        // A read barrier would wake an idle group.
        let known = head.forward_positions();
        if self.positions(local.id, &known, head.applied()) == known {
            return Ok(());
        }
        // A new leader may not have applied the last positions yet.
        local.group.ensure_linearizable().await?;
        let before = head.forward_positions();
        let now = self.positions(local.id, &before, head.applied());
        if now != before {
            self.note_new_storages(local, &before);
            local.group.execute(encode_forwarded(&now).into()).await?;
        }
        Ok(())
    }

    /// Records that the current tenure adds the storages that have no position in `before`.
    fn note_new_storages(&self, local: &LocalPartition, before: &ForwardPositions) {
        let tenure = TenureId::of(&local.group);
        for storage in &self.0.lock().storages {
            if !before.0.contains_key(&storage.remote.settings().id) {
                storage.handovers.lock().first_tenures.insert(local.id, tenure);
            }
        }
    }

    /// Whether partitions are to hear of storages that they do not know yet.
    fn begins(&self) -> bool {
        let known = self.0.lock();
        !known.storages.is_empty() && known.is_enabled == Some(Ok(()))
    }

    /// How far each storage has got with a partition that has heard what was so `before`, and has `applied` as much.
    fn positions(
        &self,
        partition: PartitionId,
        before: &ForwardPositions,
        applied: u64,
    ) -> ForwardPositions {
        let mut known = self.0.lock();
        let done = known.storages.iter().map(|storage| {
            let id = storage.remote.settings().id;
            // A new one gets what comes from now on.
            let from = before.0.get(&id).copied().unwrap_or(applied);
            (id, storage.done_upto(partition).unwrap_or_default().max(from))
        });
        let mut now: BTreeMap<u64, u64> = done.collect();
        known.unnamed.retain(|id, _| !now.contains_key(id));
        for (id, entry) in &before.0 {
            if now.contains_key(id) {
                continue;
            }
            let since = *known.unnamed.entry(*id).or_insert_with(Instant::now);
            if since.elapsed() < UNNAMED_MAX {
                now.insert(*id, *entry);
            }
        }
        ForwardPositions(now)
    }
}

impl ReportSource for ForwardingProgress {
    fn add_to(&self, report: &mut ReportAnswer) {
        report.forwarding = self.report();
    }
}
