//! Brings batches of samples to one storage, however long that takes.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chassis::{Backoff, jitter};
use model::forwarded::ForwardedValue;
use model::time::millis;
use model::{Clock, TenantId};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::deliveries::Delivery;
use crate::families::{FamilyMap, KnownFamilies};
use crate::message::{SentSample, encode, encode_families};
use crate::metrics::{Counts, DropReason, Kind, StorageMetrics};
use crate::request::{Outcome, RejectionKind, Requests};
use crate::settings::{MessageVersion, RemoteStorageSettings};
use crate::sizing::Throughput;
use crate::takeover::{CONSECUTIVE_REJECTIONS_MAX, LogOwner};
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
    /// Makes the shards send incomplete batches.
    pub(crate) flush: Notify,
    /// The rejections of inherited samples since the server last accepted a request.
    pub(crate) consecutive_rejections: AtomicU64,
    /// Whether the server has turned out to know 1.0 only.
    pub(crate) knows_v1_only: AtomicBool,
}

/// The likely cause of a rejected request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RejectionCause {
    /// An earlier owner has sent some of the samples.
    EarlierOwner,
    /// A new owner has overtaken some of the samples.
    NewOwner,
}

impl Sender {
    /// Sends samples of one tenant until the server has accepted or rejected them. Either none is inherited, or all are, by one
    /// owner. Returns `Break` if the storage is stopped first.
    pub(crate) async fn deliver(&self, batch: Vec<QueuedSample>) -> ControlFlow<()> {
        let mut parts = vec![batch];
        while let Some(mut part) = parts.pop() {
            self.send(&mut part).await?;
            match middle_run(&mut part, self.settings.queue.shards_max) {
                Some(middle) => parts.extend([part.split_off(middle), part]),
                None => self.deliver_rest(part).await?,
            }
        }
        ControlFlow::Continue(())
    }

    /// Sends the samples after the last duplicate in a rejected run, which a binary search finds.
    async fn deliver_rest(&self, mut run: Vec<QueuedSample>) -> ControlFlow<()> {
        // Usually the last sample is a duplicate too.
        let mut cut = run.len().saturating_sub(1);
        while cut > 0 {
            let mut later = run.split_off(cut);
            self.send(&mut later).await?;
            if !later.is_empty() {
                self.settle(&mut run);
                run = later;
            }
            cut = run.len() / 2;
        }
        self.settle(&mut run);
        ControlFlow::Continue(())
    }

    /// Sends one request, with retries. Empties `batch`, unless it is to be resent in parts.
    async fn send(&self, batch: &mut Vec<QueuedSample>) -> ControlFlow<()> {
        let queue = &self.settings.queue;
        let mut next_pause = pauses(queue.backoff_min, queue.backoff_max);
        let mut attempt = 0;
        while !self.stop.is_cancelled() {
            let version = self.version();
            self.leave_to_new_owners(batch);
            self.leave_out(batch, version);
            if batch.is_empty() {
                return ControlFlow::Continue(());
            }
            let Some(outcome) = self.attempt(batch, version, attempt).await else {
                return ControlFlow::Break(());
            };
            match outcome {
                Outcome::Taken => self.accepted(batch),
                Outcome::Refused { reason, written, kind: RejectionKind::Request } => {
                    self.rejected(batch, written, &reason);
                }
                Outcome::Refused { reason, written, kind } => {
                    let is_out_of_order = kind == RejectionKind::OutOfOrder;
                    let is_partial = written != Counts::default();
                    let has_several_runs = middle_run(batch, queue.shards_max).is_some();
                    match self.rejection_cause(batch).await {
                        // The receiver supports partial writes, so it has skipped only the duplicates.
                        Some(_) if is_partial && is_out_of_order => self.accepted(batch),
                        Some(RejectionCause::EarlierOwner) if is_out_of_order => {
                            self.trouble.has_duplicates(&reason);
                            return ControlFlow::Continue(());
                        }
                        // A duplicate can be too old by now, and must not take newer samples with it.
                        Some(RejectionCause::EarlierOwner) if !is_partial && has_several_runs => {
                            return ControlFlow::Continue(());
                        }
                        // The next attempt has only the samples of the other partitions.
                        Some(RejectionCause::NewOwner) if !is_partial => {}
                        _ => self.rejected(batch, written, &reason),
                    }
                }
                Outcome::KnowsV1Only => self.fall_back(),
                Outcome::Failed { reason, after } => {
                    self.metrics.count(|it| &it.retried, counts(batch));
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

    /// The change of owner that explains why `batch` was rejected, if there is one.
    async fn rejection_cause(&self, batch: &[QueuedSample]) -> Option<RejectionCause> {
        let QueuedSample { sample, delivery } = batch.first()?;
        if delivery.is_inherited()
            && self.may_reject_only_duplicates(sample.series.tenant()).await
            && delivery.owner().charge_rejection()
        {
            return Some(RejectionCause::EarlierOwner);
        }
        for owner in owners(batch) {
            // A node that was paused or cut off does not know of its successor yet.
            owner.confirm().await;
            if owner.has_ended() {
                return Some(RejectionCause::NewOwner);
            }
        }
        None
    }

    /// Counts a rejection of inherited samples. Returns `false` if the server seems to reject everything.
    async fn may_reject_only_duplicates(&self, tenant: &TenantId) -> bool {
        let earlier = self.consecutive_rejections.fetch_add(1, Ordering::Relaxed);
        if earlier == 0 && self.rejects_empty_request(tenant).await {
            self.consecutive_rejections.store(CONSECUTIVE_REJECTIONS_MAX, Ordering::Relaxed);
            return false;
        }
        earlier < CONSECUTIVE_REJECTIONS_MAX
    }

    async fn rejects_empty_request(&self, tenant: &TenantId) -> bool {
        let version = self.version();
        let message = encode(version, std::iter::empty::<&SentSample>(), &FamilyMap::default());
        let Ok(body) = compress(&message) else { return false };
        let outcome = self.unless_stopped(self.requests.send(version, tenant, body, 0)).await;
        matches!(
            outcome,
            Some(Outcome::Refused { kind: RejectionKind::Samples | RejectionKind::OutOfOrder, .. })
        )
    }

    fn accepted(&self, batch: &mut Vec<QueuedSample>) {
        self.consecutive_rejections.store(0, Ordering::Relaxed);
        self.trouble.ends();
        let newest = batch.iter().map(|queued| queued.sample.timestamp_ms).max();
        self.metrics.sent(newest.unwrap_or_default());
        self.settle(batch);
    }

    /// Counts the samples of a rejected batch as lost, except for those that were `written`.
    fn rejected(&self, batch: &mut Vec<QueuedSample>, written: Counts, reason: &str) {
        let lost = counts(batch).without(written);
        self.metrics.count(|it| &it.failed, lost);
        self.trouble.refuses(lost.0.iter().sum(), reason);
        self.settle(batch);
    }

    /// Drops the samples whose log has a new owner. Their entries stay open, so that owner sends them.
    fn leave_to_new_owners(&self, batch: &mut Vec<QueuedSample>) {
        owners(batch).into_iter().for_each(LogOwner::check);
        let left: Vec<QueuedSample> =
            batch.extract_if(.., |queued| queued.delivery.owner().has_ended()).collect();
        self.metrics.left(counts(&left));
    }

    /// Leaves out what is too old by now, or cannot be expressed.
    fn leave_out(&self, batch: &mut Vec<QueuedSample>, version: MessageVersion) {
        let oldest_ms = match millis(self.settings.queue.age_max) {
            0 => i64::MIN,
            age_max_ms => self.clock.now_ms().saturating_sub(age_max_ms),
        };
        let mut last_reason = None;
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
            last_reason = Some(reason);
            false
        });
        if let Some(reason) = last_reason {
            self.trouble.drops(reason);
        }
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

/// The distinct owners of the samples in `batch`.
fn owners(batch: &[QueuedSample]) -> Vec<&LogOwner> {
    let mut owners: Vec<&LogOwner> = batch.iter().map(|queued| queued.delivery.owner()).collect();
    owners.dedup_by_key(|owner| owner.id());
    owners.sort_unstable_by_key(|owner| owner.id());
    owners.dedup_by_key(|owner| owner.id());
    owners
}

/// Sorts `batch` into [runs](crate::takeover), and returns the start of the middle one; `None` if the batch is a single run.
fn middle_run(batch: &mut [QueuedSample], lanes: usize) -> Option<usize> {
    let lane = |queued: &QueuedSample| queued.sample.series.lane(lanes);
    batch.sort_by_key(lane);
    let mut starts = Vec::new();
    let mut seen = HashSet::new();
    for (index, queued) in batch.iter().enumerate() {
        let series = queued.sample.series.fingerprint();
        if index > 0 && (lane(&batch[index - 1]) != lane(queued) || seen.contains(&series)) {
            starts.push(index);
            seen.clear();
        }
        seen.insert(series);
    }
    starts.get(starts.len() / 2).copied()
}

/// A message as it is sent.
fn compress(message: &[u8]) -> Result<Vec<u8>, Outcome> {
    snap::raw::Encoder::new().compress_vec(message).map_err(|error| Outcome::Refused {
        reason: format!("a request of {} bytes cannot be compressed: {error}", message.len()),
        written: Counts::default(),
        kind: RejectionKind::Request,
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
