//! Sends samples of many targets together, and keeps those that no ingester has taken.
//!
//! ```text
//!  samples ─► gathered for 250 ms ─► Distributor ─► stored
//!                                        │ fails
//!                                        ▼
//!                     waiting: the scrapes, compressed ─► read again, oldest first
//! ```
//!
//! Nobody waits for a scrape to be stored, so a slow ingester delays no other scrape. Sending one twice does no harm: samples
//! are idempotent.

use std::collections::{HashMap, VecDeque};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use model::{Failure, FailureKind, TenantId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tracing::warn;

use super::PageError;
use super::compare::{PageComparer, PendingScrape};
use super::loss::{exceeded_limit, lost_to};
use super::metrics::PageMetrics;
use super::samples::TargetSamples;
use super::source::SamplesSource;
use crate::distribute::Distributor;
use crate::distribute::sharder::PartitionBuffers;
use crate::metrics::GatewayMetrics;
use crate::remote_write::recent_metadata::RecentMetadata;

/// How long samples wait for those of other targets. Each write costs a log entry for every partition and a sync,
/// whatever it has: with few targets that is more than all the rest of a scrape.
const GATHER_TIME: Duration = Duration::from_millis(250);

/// Bytes of samples that are sent at once, whatever the time.
const GATHER_BYTES_MAX: usize = 4 << 20;

/// Writes at once. When ingesters are too slow for more, further scrapes wait compressed.
const WRITES_MAX: usize = 32;

/// After this time it is tried again to store what waits.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A held scrape that finds no memory is dropped after this many attempts. New scrapes of large pages hold memory only briefly.
const READ_ATTEMPTS: usize = 10;

/// How much larger pages are than when they are compressed.
const UNPACKED_GROWTH: usize = 8;

/// What the sender is made of.
#[derive(Debug)]
pub(super) struct SenderParts {
    pub(super) distributor: Arc<Distributor>,
    pub(super) comparer: Arc<PageComparer>,
    pub(super) tasks: Tasks,
    pub(super) gateway_metrics: Arc<GatewayMetrics>,
    pub(super) metrics: Arc<PageMetrics>,
    pub(super) write_timeout: Duration,
    /// Of scrapes that wait.
    pub(super) waiting_bytes_max: usize,
    /// The number of tasks that may resend them.
    pub(super) resends_max: usize,
}

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct SampleSender {
    parts: SenderParts,
    gathered: Mutex<HashMap<TenantId, Gathered>>,
    waiting: Mutex<WaitingScrapes>,
    writes: Semaphore,
    /// Large scrapes are resent one at a time, so that they do not take memory from each other.
    large_resend: Semaphore,
    idle: Mutex<Vec<PartitionBuffers>>,
    recent_metadata: RecentMetadata,
}

/// A scrape with its samples.
#[derive(Debug)]
pub(super) struct ReadScrape {
    pub(super) scrape: PendingScrape,
    pub(super) samples: Vec<TargetSamples>,
}

/// Scrapes of one tenant that are to be sent together.
#[derive(Debug, Default)]
struct Gathered {
    scrapes: Vec<ReadScrape>,
    bytes: usize,
}

/// Scrapes that are not stored yet, the oldest first.
#[derive(Debug, Default)]
struct WaitingScrapes {
    scrapes: VecDeque<PendingScrape>,
    bytes: usize,
    /// The number of tasks that resend them. It is one while ingesters are unavailable, and grows with each success.
    resends: usize,
}

impl SampleSender {
    pub(super) fn new(parts: SenderParts) -> Self {
        Self {
            parts,
            gathered: Mutex::default(),
            waiting: Mutex::default(),
            writes: Semaphore::new(WRITES_MAX),
            large_resend: Semaphore::new(1),
            idle: Mutex::default(),
            recent_metadata: RecentMetadata::default(),
        }
    }

    /// Sends a scrape soon.
    pub(super) fn add(self: &Arc<Self>, read: ReadScrape) {
        let tenant = read.scrape.target.tenant.clone();
        let mut all = self.gathered.lock();
        let gathered = all.entry(tenant.clone()).or_default();
        let is_first = gathered.scrapes.is_empty();
        gathered.bytes += read.samples.iter().map(TargetSamples::bytes).sum::<usize>();
        gathered.scrapes.push(read);
        let is_full = gathered.bytes >= GATHER_BYTES_MAX;
        let full = if is_full { all.remove(&tenant) } else { None };
        drop(all);
        let sender = Arc::clone(self);
        if let Some(full) = full {
            self.parts.tasks.spawn("scrape-send", async move { sender.send(full.scrapes).await });
        } else if is_first {
            self.parts.tasks.spawn("scrape-send", async move {
                let stopping = sender.parts.tasks.stopping();
                // When the process stops, what is there goes at once.
                let _ = tokio::time::timeout(GATHER_TIME, stopping).await;
                let gathered = sender.gathered.lock().remove(&tenant);
                if let Some(gathered) = gathered {
                    sender.send(gathered.scrapes).await;
                }
            });
        }
    }

    async fn send(self: &Arc<Self>, scrapes: Vec<ReadScrape>) {
        let sent = match self.writes.try_acquire() {
            // Writes that wait for their round must leave turns for other tenants.
            Ok(_turn) => {
                self.write(&scrapes, self.writes.available_permits() < WRITES_MAX / 2).await
            }
            Err(_) => Err(too_slow()),
        };
        let mut pending = Vec::new();
        for ReadScrape { scrape, samples } in scrapes {
            samples.into_iter().for_each(|samples| self.parts.comparer.recycle(samples));
            pending.push(scrape);
        }
        match sent {
            Ok(()) => {}
            Err(failure) if failure.is_retryable() => self.wait(pending, &failure),
            Err(failure) => self.give_up(&pending, &failure),
        }
    }

    /// Stores the samples of some scrapes of one tenant.
    async fn write(&self, scrapes: &[ReadScrape], is_urgent: bool) -> Result<(), Failure> {
        let Some(first) = scrapes.first() else { return Ok(()) };
        let tenant = &first.scrape.target.tenant;
        let samples = scrapes.iter().flat_map(|read| &read.samples).collect();
        let mut source = SamplesSource::new(samples, &self.recent_metadata);
        source.is_urgent = is_urgent;
        let mut buffers = self.idle.lock().pop().unwrap_or_default();
        // The frames are smaller than the pages, which have their room.
        let mut reserve = |_| Ok(());
        let written = self.parts.distributor.write(tenant, &mut source, &mut buffers, &mut reserve);
        let written = tokio::time::timeout(self.parts.write_timeout, written).await;
        let written = written.map_err(|_| too_slow())?;
        let mut idle = self.idle.lock();
        if idle.len() < WRITES_MAX && buffers.kept_bytes() <= 2 * GATHER_BYTES_MAX {
            idle.push(buffers);
        }
        drop(idle);
        let outcome = written?;
        source.finish();
        outcome.record(tenant, &self.parts.gateway_metrics);
        self.parts.metrics.count_rejections(&outcome.rejections);
        let limit = exceeded_limit(&outcome.rejections);
        for ReadScrape { scrape, samples } in scrapes {
            let error = limit.as_ref().and_then(|it| lost_to(it, samples, &self.parts.distributor));
            scrape.loss.set(scrape.at_ms, error);
        }
        Ok(())
    }

    /// Keeps scrapes until an ingester takes them, or newer ones need their room.
    fn wait(self: &Arc<Self>, pending: Vec<PendingScrape>, failure: &Failure) {
        let mut waiting = self.waiting.lock();
        for scrape in pending {
            let error = format!("the samples of the last scrape are not stored yet: {failure}");
            scrape.loss.set(scrape.at_ms, Some(error));
            waiting.bytes += scrape.bytes();
            waiting.scrapes.push_back(scrape);
        }
        self.limit(&mut waiting);
        drop(waiting);
        self.add_resend(1);
    }

    /// Starts another task that resends, if scrapes wait and fewer than `resends_max` run.
    fn add_resend(self: &Arc<Self>, resends_max: usize) {
        let mut waiting = self.waiting.lock();
        if waiting.resends < resends_max && !waiting.scrapes.is_empty() {
            waiting.resends += 1;
            drop(waiting);
            let sender = Arc::clone(self);
            self.parts.tasks.spawn("scrape-resend", async move { sender.send_waiting().await });
        }
    }

    /// Drops the oldest scrapes that there is no room for.
    fn limit(&self, waiting: &mut WaitingScrapes) {
        let mut dropped = 0;
        while waiting.bytes > self.parts.waiting_bytes_max
            && let Some(oldest) = waiting.scrapes.pop_front()
        {
            waiting.bytes -= oldest.bytes();
            let error = "the samples of the last scrape were dropped: ingesters did not accept them, and \
                         --scrape.held-bytes-max is exceeded";
            oldest.loss.set(oldest.at_ms, Some(error.to_owned()));
            dropped += 1;
        }
        self.parts.metrics.dropped_pages.inc_by(dropped);
        self.parts.metrics.set_held_bytes(waiting.bytes);
    }

    /// Sends what waits, oldest first, until nothing does.
    async fn send_waiting(self: &Arc<Self>) {
        let mut stopping = std::pin::pin!(self.parts.tasks.stopping());
        loop {
            let Some(oldest) = self.take_oldest() else { return };
            let (scrapes, sent) = self.resend(oldest).await;
            match sent {
                Ok(()) => {
                    self.add_resend(self.parts.resends_max);
                    continue;
                }
                Err(failure) if failure.is_retryable() => {
                    let mut waiting = self.waiting.lock();
                    for scrape in scrapes.into_iter().rev() {
                        waiting.bytes += scrape.bytes();
                        waiting.scrapes.push_front(scrape);
                    }
                    self.limit(&mut waiting);
                    if waiting.resends > 1 {
                        waiting.resends -= 1;
                        return;
                    }
                }
                Err(failure) => self.give_up(&scrapes, &failure),
            }
            if tokio::time::timeout(RETRY_INTERVAL, &mut stopping).await.is_ok() {
                return;
            }
        }
    }

    /// Reads scrapes again and writes them. Returns those that could be read, and the outcome of the write.
    async fn resend(
        &self,
        pending: Vec<PendingScrape>,
    ) -> (Vec<PendingScrape>, Result<(), Failure>) {
        let _turn = match pending.iter().any(PendingScrape::is_large) {
            true => self.large_resend.acquire().await.ok(),
            false => None,
        };
        let mut scrapes = Vec::new();
        for scrape in pending {
            match self.read_again(&scrape).await {
                Ok(samples) => scrapes.push(ReadScrape { scrape, samples }),
                // Keeping it would block all scrapes behind it.
                Err(error) => self.give_up(&[scrape], &error),
            }
        }
        let sent = self.write(&scrapes, true).await;
        (scrapes.into_iter().map(|read| read.scrape).collect(), sent)
    }

    /// Reads a held scrape. Waits a while if there is no memory for it.
    async fn read_again(&self, scrape: &PendingScrape) -> Result<Vec<TargetSamples>, PageError> {
        let mut attempts = 1;
        loop {
            let read = self.parts.comparer.read_again(scrape).await;
            if !matches!(read, Err(PageError::Memory(_))) || attempts == READ_ATTEMPTS {
                return read;
            }
            if tokio::time::timeout(RETRY_INTERVAL, self.parts.tasks.stopping()).await.is_ok() {
                return read;
            }
            attempts += 1;
        }
    }

    /// The oldest scrapes of one tenant, as many as are sent at once; `None` if nothing waits, which ends the caller.
    fn take_oldest(&self) -> Option<Vec<PendingScrape>> {
        let mut waiting = self.waiting.lock();
        let mut oldest = Vec::<PendingScrape>::new();
        let mut bytes = 0;
        while bytes < GATHER_BYTES_MAX / UNPACKED_GROWTH
            && !oldest.last().is_some_and(PendingScrape::is_large)
            && let Some(next) = waiting.scrapes.pop_front_if(|next| {
                oldest.first().is_none_or(|first| first.target.tenant == next.target.tenant)
            })
        {
            bytes += next.bytes();
            oldest.push(next);
        }
        waiting.bytes -= bytes;
        waiting.resends -= usize::from(oldest.is_empty());
        self.parts.metrics.set_held_bytes(waiting.bytes);
        Some(oldest).filter(|oldest| !oldest.is_empty())
    }

    fn give_up(&self, scrapes: &[PendingScrape], failure: &dyn Display) {
        for scrape in scrapes {
            let error = format!("the samples of the last scrape were dropped: {failure}");
            scrape.loss.set(scrape.at_ms, Some(error));
        }
        let scrapes = scrapes.len();
        self.parts.metrics.dropped_pages.inc_by(scrapes as u64);
        warn!(scrapes, %failure, "failed to store scraped samples; dropping them");
    }
}

fn too_slow() -> Failure {
    let text = "timed out waiting for ingesters to store scraped samples";
    Failure::new(FailureKind::Unavailable, "err-varve-write-timeout", text)
}
