//! One remote storage at work: what is put in here is sent, in the order of each series.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use chassis::{Context, jitter};
use model::forwarded::{ForwardedSample, ForwardedValue};
use model::{Labels, TenantId, TimestampMs};
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use crate::deliveries::Delivery;
use crate::families::{FamilySource, KnownFamilies};
use crate::metrics::{DropReason, ForwardMetrics, StorageMetrics};
use crate::request::Requests;
use crate::sender::{QueuedSample, Sender};
use crate::series::SentSeries;
use crate::settings::RemoteStorageSettings;
use crate::shards::{Shards, Slice};
use crate::sizing::Throughput;
use crate::trouble::Trouble;

/// Slices that may wait to be divided among shards.
const SLICES_MAX: usize = 2;
/// Metadata is sent this soon for the first time.
const FIRST_METADATA: Duration = Duration::from_secs(5);

/// Sends samples to one storage until it is stopped or dropped.
#[derive(Debug)]
pub struct RemoteStorage {
    settings: Arc<RemoteStorageSettings>,
    slices: mpsc::Sender<Slice>,
    sender: Arc<Sender>,
}

/// What storages have in common.
#[derive(Debug, Clone)]
pub struct ForwardParts {
    /// The cluster whose samples these are.
    pub cluster: String,
    /// Who knows metric families.
    pub families: Arc<dyn FamilySource>,
    /// Where everything is counted.
    pub metrics: ForwardMetrics,
    /// The node's clock and tasks.
    pub context: Context,
}

/// The storage is stopped, and takes nothing any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the remote storage is stopped")]
pub struct StorageStopped;

impl RemoteStorage {
    /// Begins to send.
    ///
    /// # Errors
    /// When the section asks for a client that cannot be, such as a proxy of an unknown kind.
    pub fn start(
        settings: &Arc<RemoteStorageSettings>,
        parts: &ForwardParts,
    ) -> Result<Self, String> {
        let ForwardParts { cluster, families, metrics, context } = parts;
        let sender = Arc::new(Sender {
            settings: Arc::clone(settings),
            requests: Requests::new(settings, cluster, context)?,
            families: KnownFamilies::new(Arc::clone(families)),
            metrics: metrics.add(settings),
            trouble: Trouble::new(settings.name.clone(), &context.problems),
            throughput: Throughput::default(),
            clock: Arc::clone(&context.clock),
            stop: context.tasks.stop_token(),
            flush: Notify::new(),
            consecutive_rejections: AtomicU64::new(0),
            knows_v1_only: AtomicBool::new(false),
        });
        let (slices, queue) = mpsc::channel(SLICES_MAX);
        let shards = Shards::new(Arc::clone(&sender), context.tasks.clone());
        context.tasks.spawn("forward", shards.run(queue));
        context.tasks.spawn("forward-metadata", send_metadata(Arc::clone(&sender)));
        Ok(Self { settings: Arc::clone(settings), slices, sender })
    }

    /// What it was started with.
    #[must_use]
    pub const fn settings(&self) -> &Arc<RemoteStorageSettings> {
        &self.settings
    }

    /// A tenant's series as it is sent; `None` if a rule drops it.
    #[must_use]
    pub fn series(&self, tenant: &TenantId, labels: &Labels) -> Option<SentSeries> {
        self.settings.rules.apply(labels).map(|labels| SentSeries::new(tenant, labels))
    }

    /// Puts samples into the queue, and waits for room. `delivery` is that of their entry.
    ///
    /// # Errors
    /// When the storage is stopped. The entry stays open then.
    pub async fn push(
        &self,
        samples: Vec<ForwardedSample<SentSeries>>,
        delivery: &Delivery,
    ) -> Result<(), StorageStopped> {
        let content = self.settings.content;
        self.metrics().read.inc_by(samples.len() as u64);
        let is_wanted = |sample: &ForwardedSample<SentSeries>| {
            content.histograms || matches!(sample.value, ForwardedValue::Float(_))
        };
        let queued = samples.into_iter().filter(is_wanted).map(|mut sample| {
            if !content.exemplars {
                sample.exemplars = Vec::new();
            }
            QueuedSample { sample, delivery: delivery.hold() }
        });
        let slice: Slice = queued.collect();
        if slice.is_empty() {
            return Ok(());
        }
        self.slices.send(slice).await.map_err(|_| StorageStopped)
    }

    /// Sends the batches that are waiting for `batch_send_deadline` now.
    pub fn flush(&self) {
        self.sender.flush.notify_waiters();
    }

    /// Counts a sample that is not put into the queue.
    pub fn drop_sample<S>(&self, sample: &ForwardedSample<S>, reason: DropReason) {
        self.metrics().read.inc();
        self.metrics().dropped(sample, reason);
        self.sender.trouble.drops(reason);
    }

    /// Reports that log entries were deleted before they were read for this storage.
    pub fn note_skipped_entries(&self) {
        self.sender.trouble.skips_entries();
    }

    /// Whether samples were dropped recently, other than by relabeling.
    #[must_use]
    pub fn is_dropping(&self) -> bool {
        self.sender.trouble.is_dropping()
    }

    /// Notes the newest sample that is stored here, whoever has read it.
    pub fn note_stored(&self, newest_ms: TimestampMs) {
        self.metrics().note_stored(newest_ms);
    }

    /// How much older the newest sample that was sent is than the newest one that is stored, in milliseconds.
    #[must_use]
    pub fn delay_ms(&self) -> i64 {
        self.metrics().delay_ms()
    }

    /// Why samples wait, if the storage does not take them.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.sender.trouble.reason()
    }

    /// Ends all requests, at the latest after a few seconds. What is not sent by then stays open.
    pub async fn stop(&self) {
        self.sender.stop.cancel();
        self.slices.closed().await;
    }

    fn metrics(&self) -> &StorageMetrics {
        &self.sender.metrics
    }
}

impl Drop for RemoteStorage {
    fn drop(&mut self) {
        self.sender.stop.cancel();
    }
}

/// Sends metadata from time to time, if it is wanted.
async fn send_metadata(sender: Arc<Sender>) {
    let Some(interval) = sender.settings.content.metadata_interval else { return };
    let stop: CancellationToken = sender.stop.clone();
    let mut pause = interval.min(FIRST_METADATA);
    loop {
        tokio::select! {
            () = jitter::sleep(pause) => {}
            () = stop.cancelled() => return,
        }
        sender.describe().await;
        pause = interval;
    }
}
