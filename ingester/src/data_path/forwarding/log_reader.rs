//! Reads the logs of all partitions that this node leads, for one storage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::blocking::{self, GivenUp};
use chassis::jitter;
use consensus::GroupError;
use forward::{Deliveries, SentSeries, StorageStopped};
use model::PartitionId;
use model::forwarded::ForwardedSample;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;
use tracing::warn;

use super::known_series::KnownSeries;
use super::progress::StorageProgress;
use super::shared_logs::{LogError, SharedLogs};
use super::tenure::TenureId;
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::status::NodeStatus;
use crate::status::membership::LEASE;

/// Between two looks at logs that have nothing new.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// After a log could not be read.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Reads for one storage.
pub(super) struct LogReader {
    pub(super) partitions: LocalPartitions,
    pub(super) status: NodeStatus,
    pub(super) storage: Arc<StorageProgress>,
    pub(super) logs: SharedLogs,
    pub(super) skipped: Counter,
    /// One for each partition that is led here.
    pub(super) cursors: BTreeMap<PartitionId, Cursor>,
}

/// Where it is in the log of a partition.
pub(super) struct Cursor {
    /// The next entry to read.
    next: u64,
    tenure: TenureId,
    deliveries: Deliveries,
    series: KnownSeries,
}

/// Some of a log, ready to be sent.
struct LogSamples {
    entries: Vec<(u64, Vec<ForwardedSample<SentSeries>>)>,
    lost: u64,
    next: u64,
}

/// Why a log is not read on.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    GivenUp(#[from] GivenUp),
    #[error(transparent)]
    Stopped(#[from] StorageStopped),
}

impl LogReader {
    /// Reads until the storage is stopped.
    pub(super) async fn run(mut self) {
        loop {
            let led = self.led();
            self.forget_ended();
            self.logs.forget_old();
            let mut pause = Some(POLL_INTERVAL);
            for partition in led {
                match self.read(partition).await {
                    Ok(true) => pause = None,
                    Ok(false) => {}
                    Err(ReadError::Stopped(_)) => return,
                    Err(error) => {
                        warn!(partition = partition.0, %error, "failed to forward a log; will retry");
                        pause = Some(RETRY_INTERVAL);
                    }
                }
            }
            if let Some(pause) = pause {
                jitter::sleep(pause).await;
            }
        }
    }

    /// The partitions that are led here.
    fn led(&self) -> Vec<PartitionId> {
        let led = self.partitions.led().into_iter();
        let seen = led.inspect(|local| {
            self.storage.remote.note_stored(local.group.machine().extent().newest_ms);
        });
        seen.map(|local| local.id).collect()
    }

    /// Forgets the cursors of tenures that have ended.
    fn forget_ended(&mut self) {
        let storage = &self.storage;
        self.cursors.retain(|partition, cursor| {
            let is_current = cursor.deliveries.is_current();
            if !is_current {
                storage.end(*partition);
            }
            is_current
        });
    }

    /// Puts what comes next in a partition's log into the storage's queue. Returns whether there was anything.
    pub(super) async fn read(&mut self, partition: PartitionId) -> Result<bool, ReadError> {
        let samples = {
            // It is not kept here while the queue is full.
            let Some(local) = self.partitions.get(partition) else { return Ok(false) };
            self.read_log(&local).await?
        };
        let Some(LogSamples { entries, lost, next }) = samples else { return Ok(false) };
        // Removed nodes can commit among themselves. Their samples would make the storage reject older ones of the cluster.
        if self.status.confirm_membership(Instant::now() + LEASE).await.is_err() {
            return Ok(false);
        }
        let Some(cursor) = self.cursors.get_mut(&partition) else { return Ok(false) };
        let remote = &self.storage.remote;
        if lost > 0 {
            self.skipped.inc_by(lost);
            remote.note_skipped_entries();
            let (storage, partition) = (&remote.settings().name, partition.0);
            warn!(partition, storage, lost, "remote storage lagged for too long; skipping entries");
        }
        for (entry, samples) in entries {
            if self.storage.is_paused(partition, cursor.tenure) {
                cursor.next = entry;
                return Ok(false);
            }
            let delivery = cursor.deliveries.begin(entry);
            remote.push(samples, &delivery).await?;
            delivery.settle();
        }
        cursor.next = next;
        Ok(true)
    }

    async fn read_log(&mut self, local: &LocalPartition) -> Result<Option<LogSamples>, ReadError> {
        if !self.cursors.contains_key(&local.id) {
            let Some(cursor) = self.begin(local).await? else { return Ok(None) };
            self.cursors.insert(local.id, cursor);
        }
        let Some(cursor) = self.cursors.get_mut(&local.id) else { return Ok(None) };
        let from = cursor.next;
        if local.group.applied_index().is_none_or(|applied| applied < from) {
            return Ok(None);
        }
        // The tenure may have ended while the queue was full, and the new owner's progress may have freed these entries.
        if !cursor.deliveries.is_current() || self.storage.is_paused(local.id, cursor.tenure) {
            return Ok(None);
        }
        let read = self.logs.read(local, from).await?;
        if read.next <= from {
            return Ok(None);
        }
        let mut series = std::mem::take(&mut cursor.series);
        let (group, storage) = (Arc::clone(&local.group), Arc::clone(&self.storage));
        let sent = blocking::run(move || {
            let entries = read.entries(from).map(|(entry, frames)| {
                (*entry, series.samples(frames, group.machine(), &storage.remote))
            });
            let entries = entries.collect();
            (LogSamples { entries, lost: read.lost, next: read.next }, series)
        });
        let (samples, series) = sent.await?;
        cursor.series = series;
        Ok(Some(samples))
    }

    /// Begins at the storage's position in the partition's log; `None` if this node must not forward the partition yet.
    pub(super) async fn begin(&self, local: &LocalPartition) -> Result<Option<Cursor>, ReadError> {
        let head = local.group.machine();
        let id = self.storage.remote.settings().id;
        let tenure = TenureId::of(&local.group);
        if !local.group.leads() || !head.forward_positions().0.contains_key(&id) {
            return Ok(None);
        }
        // Until a split has ended, the old partition sends the series of both halves. If the new one overtook it,
        // a duplicate would no longer show that the earlier samples of its lane have arrived.
        if !self
            .status
            .meta
            .group
            .machine()
            .with_table(|table| table.regions.contains_key(&local.id))
        {
            return Ok(None);
        }
        local.group.ensure_linearizable().await?;
        let position = head.forward_positions().0.get(&id).copied();
        Ok(position.map(|position| Cursor {
            next: position + 1,
            tenure,
            deliveries: self.storage.begin(local, tenure),
            series: KnownSeries::default(),
        }))
    }
}
