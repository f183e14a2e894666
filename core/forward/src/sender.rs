//! Brings batches of samples to one storage, however long that takes.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chassis::{Backoff, jitter};
use model::Clock;
use model::forwarded::ForwardedValue;
use model::time::millis;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::deliveries::Delivery;
use crate::families::{FamilyMap, KnownFamilies};
use crate::message::{SentSample, encode, encode_families};
use crate::metrics::{Counts, DropReason, Kind, StorageMetrics};
use crate::request::{Outcome, Requests};
use crate::settings::{MessageVersion, RemoteStorageSettings};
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

impl Sender {
    /// Sends samples of one tenant, and again until the server has taken or refused them. `Break` if the storage is stopped
    /// before.
    pub(crate) async fn deliver(&self, mut batch: Vec<QueuedSample>) -> ControlFlow<()> {
        let queue = &self.settings.queue;
        let (mut next_pause, mut attempt) = (pauses(queue.backoff_min, queue.backoff_max), 0);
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
                        () = tokio::time::sleep(next_pause(after)) => {}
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
        let oldest_ms = match millis(self.settings.queue.age_max) {
            0 => i64::MIN,
            age_max_ms => self.clock.now_ms().saturating_sub(age_max_ms),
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

/// The pauses between attempts: growing ones, unless the server asks for a certain one.
fn pauses(min: Duration, max: Duration) -> impl FnMut(Option<Duration>) -> Duration + Send {
    // Delays grow beyond the limit, so that jitter cannot shorten the longest pause.
    let mut backoff = Backoff::new(min, 2 * max);
    move |wanted| {
        let pause = jitter::spread(backoff.next_delay()).clamp(min, max);
        wanted.unwrap_or(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_the_longest() {
        let (min, max) = (Duration::from_millis(30), Duration::from_secs(5));
        let mut next_pause = pauses(min, max);
        let pauses: Vec<_> = (0..12).map(|_| next_pause(None)).collect();
        assert!(pauses.is_sorted(), "{pauses:?}");
        assert!(pauses[0] >= min && pauses[1] > pauses[0]);
        assert_eq!(pauses[9..], [max; 3]);
        let wanted = Duration::from_secs(60);
        assert_eq!(next_pause(Some(wanted)), wanted);
    }
}
