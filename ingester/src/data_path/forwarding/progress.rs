//! How far remote storages have got with the partitions that this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::GroupError;
use forward::{Deliveries, RemoteStorage};
use head::command::encode_forwarded;
use head::forwarding::ForwardPositions;
use model::PartitionId;
use parking_lot::Mutex;
use proto::meta::{ForwardedStorage, ReportAnswer};
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::partitions::LocalPartition;
use crate::status::ReportSource;

/// How long partitions know a storage that this node does not: another one may have read its configuration earlier, or
/// will later.
const UNNAMED_MAX: Duration = Duration::from_secs(10 * 60);
/// How long a partition may take to hear something. One without a majority does not hear it.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);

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
}

impl StorageProgress {
    pub(super) fn new(remote: RemoteStorage) -> Self {
        Self { remote, partitions: Mutex::default() }
    }

    /// Somebody reads this partition from now on.
    pub(super) fn begin(&self, partition: PartitionId) -> Deliveries {
        let deliveries = Deliveries::default();
        self.partitions.lock().insert(partition, deliveries.clone());
        deliveries
    }

    /// Nobody does any more.
    pub(super) fn end(&self, partition: PartitionId) {
        self.partitions.lock().remove(&partition);
    }

    fn done_upto(&self, partition: PartitionId) -> Option<u64> {
        self.partitions.lock().get(&partition)?.done_upto()
    }

    fn report(&self) -> ForwardedStorage {
        let is_done = self.partitions.lock().values().all(Deliveries::is_done);
        ForwardedStorage {
            name: self.remote.settings().name.clone(),
            behind_ms: if is_done { 0 } else { self.remote.delay_ms().unsigned_abs() },
            trouble: self.remote.trouble().unwrap_or_default(),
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

    /// Records new progress in the log of a partition that this node leads, so that the next leader resumes from there.
    pub(crate) async fn commit(&self, local: &LocalPartition) {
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
        // One that was elected a moment ago may not have applied the last ones.
        local.group.ensure_linearizable().await?;
        let before = head.forward_positions();
        let now = self.positions(local.id, &before, head.applied());
        if now != before {
            local.group.execute(encode_forwarded(&now).into()).await?;
        }
        Ok(())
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
