//! Brings batches of samples to one storage, however long that takes.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chassis::jitter;
use model::Clock;
use model::forwarded::ForwardedValue;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::deliveries::Delivery;
use crate::families::{FamilyMap, KnownFamilies};
use crate::message::{SentSample, encode, encode_families};
use crate::metrics::{Counts, DropReason, Kind, StorageMetrics};
use crate::request::{Outcome, Requests};
use crate::settings::{MessageVersion, QueueSettings, RemoteStorageSettings};
use crate::sizing::Throughput;
use crate::trouble::Trouble;

/// How long a request may go on once the storage is stopped.
const LAST_REQUEST_MAX: Duration = Duration::from_secs(3);

/// A sample that waits to be sent.
#[derive(Debug)]
pub(crate) struct QueuedSample {
    pub(crate) sample: SentSample,
    pub(crate) delivery: Delivery,
}

/// Sends samples to one storage.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) settings: Arc<RemoteStorageSettings>,
    pub(crate) requests: Requests,
    pub(crate) families: KnownFamilies,
    pub(crate) metrics: Arc<StorageMetrics>,
    pub(crate) trouble: Trouble,
    pub(crate) throughput: Throughput,
    pub(crate) clock: Arc<dyn Clock>,
    /// Ends all that waits.
    pub(crate) stop: CancellationToken,
    /// Whether the server has turned out to know 1.0 only.
    pub(crate) knows_v1_only: AtomicBool,
}

/// Pauses between tries, each longer than the one before.
#[derive(Debug)]
struct Backoff {
    next: Duration,
    min: Duration,
    max: Duration,
}

impl Sender {
    /// Sends samples of one tenant, and again until the server has taken or refused them. `Break` if the storage is stopped
    /// before.
    pub(crate) async fn deliver(&self, mut batch: Vec<QueuedSample>) -> ControlFlow<()> {
        let (mut backoff, mut attempt) = (Backoff::new(&self.settings.queue), 0);
        while !self.stop.is_cancelled() {
            let version = self.version();
            self.leave_out(&mut batch, version);
            if batch.is_empty() {
                return ControlFlow::Continue(());
            }
            let Some(outcome) = self.attempt(&batch, version, attempt).await else {
                return ControlFlow::Break(());
            };
            match outcome {
                Outcome::Taken => {
                    self.trouble.ends();
                    let newest = batch.iter().map(|queued| queued.sample.timestamp_ms).max();
                    self.metrics.sent(newest.unwrap_or_default());
                    self.settle(&mut batch);
                }
                Outcome::Refused { reason, written } => {
                    let lost = counts(&batch).without(written);
                    self.metrics.count(|it| &it.failed, lost);
                    self.trouble.refuses(lost.0.iter().sum(), &reason);
                    self.settle(&mut batch);
                }
                Outcome::KnowsV1Only => self.fall_back(),
                Outcome::Failed { reason, after } => {
                    self.metrics.count(|it| &it.retried, counts(&batch));
                    self.trouble.waits(reason);
                    attempt += 1;
                    tokio::select! {
                        () = tokio::time::sleep(backoff.pause(after)) => {}
                        () = self.stop.cancelled() => {}
                    }
                }
            }
        }
        ControlFlow::Break(())
    }

    /// Sends a batch once. `None` if the storage is stopped, and the server does not answer soon.
    async fn attempt(
        &self,
        batch: &[QueuedSample],
        version: MessageVersion,
        attempt: u32,
    ) -> Option<Outcome> {
        let tenant = batch.first()?.sample.series.tenant();
        let samples = || batch.iter().map(|queued| &queued.sample);
        let families = match version {
            MessageVersion::V1 => Arc::<FamilyMap>::default(),
            MessageVersion::V2 => self.families.of(tenant, samples()).await,
        };
        let body = match compress(&encode(version, samples(), &families)) {
            Ok(body) => body,
            Err(refused) => return Some(refused),
        };
        self.metrics.count(|it| &it.sent, counts(batch));
        self.metrics.bytes.inc_by(body.len() as u64);
        let begun = Instant::now();
        let sent = self.requests.send(version, tenant, body, attempt);
        let outcome = self.unless_stopped(sent).await;
        self.metrics.requests.observe(begun.elapsed().as_secs_f64());
        outcome
    }

    /// Leaves out what is too old by now, or cannot be expressed.
    fn leave_out(&self, batch: &mut Vec<QueuedSample>, version: MessageVersion) {
        let age_max_ms = i64::try_from(self.settings.queue.age_max.as_millis()).unwrap_or(i64::MAX);
        let oldest_ms = match age_max_ms {
            0 => i64::MIN,
            _ => self.clock.now_ms().saturating_sub(age_max_ms),
        };
        batch.retain(|queued| {
            let reason = match &queued.sample.value {
                _ if queued.sample.timestamp_ms < oldest_ms => DropReason::TooOld,
                ForwardedValue::Histogram(histogram)
                    if version == MessageVersion::V1 && histogram.is_custom() =>
                {
                    DropReason::CustomBuckets
                }
                _ => return true,
            };
            self.metrics.dropped(&queued.sample, reason);
            self.metrics.left(Counts::of(&queued.sample));
            queued.delivery.settle();
            false
        });
    }

    /// Nothing of a batch waits any more.
    fn settle(&self, batch: &mut Vec<QueuedSample>) {
        self.metrics.left(counts(batch));
        batch.drain(..).for_each(|queued| queued.delivery.settle());
    }

    /// Sends the metadata that this process has to forward. What is not taken is sent again the next time.
    pub(crate) async fn describe(&self) {
        if self.version() == MessageVersion::V2 {
            // It is beside the samples.
            return;
        }
        let metadata = self.metrics.kind(Kind::Metadata);
        for (tenant, families) in self.families.own() {
            for families in families.chunks(self.settings.content.metadata_batch_max) {
                let Ok(body) = compress(&encode_families(families)) else { continue };
                metadata.sent.inc_by(families.len() as u64);
                self.metrics.metadata_bytes.inc_by(body.len() as u64);
                let sent = self.requests.send(MessageVersion::V1, &tenant, body, 0);
                let (reason, counter) = match self.unless_stopped(sent).await {
                    Some(Outcome::Failed { reason, .. }) => (reason, &metadata.retried),
                    Some(Outcome::Refused { reason, .. }) => (reason, &metadata.failed),
                    Some(Outcome::Taken | Outcome::KnowsV1Only) => continue,
                    None => return,
                };
                counter.inc_by(families.len() as u64);
                self.trouble.lacks_metadata(&reason);
                return;
            }
        }
    }

    /// What requests are made of.
    fn version(&self) -> MessageVersion {
        match self.knows_v1_only.load(Ordering::Relaxed) {
            true => MessageVersion::V1,
            false => self.settings.content.version,
        }
    }

    fn fall_back(&self) {
        if !self.knows_v1_only.swap(true, Ordering::Relaxed) {
            let storage = &self.settings.name;
            warn!(storage, "remote storage does not support remote write 2.0; falling back to 1.0");
        }
    }

    /// Completes the request, or gives it up soon after the storage is stopped.
    async fn unless_stopped(&self, sent: impl Future<Output = Outcome>) -> Option<Outcome> {
        tokio::select! {
            outcome = sent => Some(outcome),
            () = async {
                self.stop.cancelled().await;
                tokio::time::sleep(LAST_REQUEST_MAX).await;
            } => None,
        }
    }
}

pub(crate) fn counts(batch: &[QueuedSample]) -> Counts {
    Counts::of_all(batch.iter().map(|queued| &queued.sample))
}

/// A message as it is sent.
fn compress(message: &[u8]) -> Result<Vec<u8>, Outcome> {
    snap::raw::Encoder::new().compress_vec(message).map_err(|error| Outcome::Refused {
        reason: format!("a request of {} bytes cannot be compressed: {error}", message.len()),
        written: Counts::default(),
    })
}

impl Backoff {
    fn new(queue: &QueueSettings) -> Self {
        Self { next: queue.backoff_min, min: queue.backoff_min, max: queue.backoff_max }
    }

    /// The pause before the next try: as the server wants it, or longer than the last one, up to the longest.
    fn pause(&mut self, wanted: Option<Duration>) -> Duration {
        let pause = jitter::spread(self.next).clamp(self.min, self.max);
        // Beyond the longest pause, so that no draw makes one shorter again.
        self.next = (2 * self.next).min(2 * self.max);
        wanted.unwrap_or(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_the_longest() {
        let (min, max) = (Duration::from_millis(30), Duration::from_secs(5));
        let mut backoff = Backoff { next: min, min, max };
        let pauses: Vec<_> = (0..12).map(|_| backoff.pause(None)).collect();
        assert!(pauses.is_sorted(), "{pauses:?}");
        assert!(pauses[0] >= min && pauses[1] > pauses[0]);
        assert_eq!(pauses[9..], [max; 3]);
        let wanted = Duration::from_secs(60);
        assert_eq!(backoff.pause(Some(wanted)), wanted);
    }
}
