//! The queue of a storage: samples are divided among shards, each of which sends one request at a time.
//!
//! ```text
//!  slices ─► one task ─┬─ series a, c ─► shard ─► batch ─► request
//!                      └─ series b    ─► shard ─► batch ─► request
//! ```
//!
//! - All samples of a series go to the same shard, which keeps their order. When the number of shards changes, the old ones
//!   send everything first.
//! - A batch leaves when it is full, or its first sample has waited long enough.
//! - Whoever puts in more than the shards send waits. What waits here when the storage is stopped stays open
//!   ([`crate::deliveries`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use model::{TenantId, TimeRange};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout_at};
use tracing::info;

use crate::sender::{QueuedSample, Sender, counts};
use crate::sizing::{SIZING_INTERVAL, Sizing};

/// What the queue takes at a time.
pub(crate) type Slice = Vec<QueuedSample>;

/// The shards of one storage.
#[derive(Debug)]
pub(crate) struct Shards {
    sender: Arc<Sender>,
    tasks: Tasks,
    shards: Vec<Shard>,
    sizing: Sizing,
}

#[derive(Debug)]
struct Shard {
    queue: mpsc::Sender<QueuedSample>,
    task: JoinHandle<()>,
}

impl Shards {
    pub(crate) fn new(sender: Arc<Sender>, tasks: Tasks) -> Self {
        let sizing = Sizing::new(&sender.settings.queue);
        let mut shards = Self { sender, tasks, shards: Vec::new(), sizing };
        shards.start(shards.sender.settings.queue.shards_min);
        shards
    }

    /// Sends what comes until the storage is stopped, or nobody puts anything in any more.
    pub(crate) async fn run(mut self, mut slices: mpsc::Receiver<Slice>) {
        let mut times = interval_at(Instant::now() + SIZING_INTERVAL, SIZING_INTERVAL);
        times.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let stop = self.sender.stop.clone();
        loop {
            tokio::select! {
                slice = slices.recv() => {
                    let Some(slice) = slice else { break };
                    tokio::select! {
                        () = self.put(slice) => {}
                        () = stop.cancelled() => break,
                    }
                }
                _ = times.tick() => self.resize().await,
                () = stop.cancelled() => break,
            }
        }
        self.end().await;
    }

    async fn put(&mut self, slice: Slice) {
        self.sizing.count_queued(slice.len());
        let times = || slice.iter().map(|queued| queued.sample.timestamp_ms);
        if let (Some(oldest_ms), Some(newest_ms)) = (times().min(), times().max()) {
            self.sender.metrics.queued(counts(&slice), TimeRange::new(oldest_ms, newest_ms));
        }
        for queued in slice {
            let lane = queued.sample.series.lane(self.sender.settings.queue.shards_max);
            let queue = &self.shards[lane % self.shards.len()].queue;
            if let Err(TrySendError::Full(queued)) = queue.try_send(queued) {
                self.sender.metrics.waits.inc();
                // A shard ends only when the storage is stopped.
                queue.send(queued).await.ok();
            }
        }
    }

    /// Has as many shards as the last seconds would have needed.
    async fn resize(&mut self) {
        let (now, sender) = (self.shards.len(), &self.sender);
        let wanted = self.sizing.next(now, &sender.throughput, &sender.metrics);
        if wanted == now {
            return;
        }
        info!(storage = self.sender.settings.name, now, wanted, "resharding remote storage queue");
        self.end().await;
        self.start(wanted);
    }

    fn start(&mut self, count: usize) {
        self.sender.metrics.shards.set(i64::try_from(count).unwrap_or(i64::MAX));
        self.shards.extend((0..count).map(|_| {
            let (queue, samples) = mpsc::channel(self.sender.settings.queue.capacity);
            let sender = Arc::clone(&self.sender);
            let task = self.tasks.spawn("forward-shard", run_shard(sender, samples));
            Shard { queue, task }
        }));
    }

    /// Has the shards send what they have, and end.
    async fn end(&mut self) {
        let tasks: Vec<_> = self.shards.drain(..).map(|shard| shard.task).collect();
        for task in tasks {
            // One that panics ends the process.
            task.await.ok();
        }
    }
}

async fn run_shard(sender: Arc<Sender>, mut samples: mpsc::Receiver<QueuedSample>) {
    loop {
        let (batch, is_last) = tokio::select! {
            gathered = gather(&sender, &mut samples) => gathered,
            () = sender.stop.cancelled() => return,
        };
        for batch in into_requests(batch) {
            let (samples, begun) = (batch.len(), Instant::now());
            if sender.deliver(batch).await.is_break() {
                return;
            }
            sender.throughput.add(samples, begun.elapsed());
        }
        if is_last {
            return;
        }
    }
}

/// Divides a batch into requests. The inherited samples of each owner go first and alone, so that a duplicate among them cannot
/// get other samples rejected.
fn into_requests(mut batch: Vec<QueuedSample>) -> Vec<Vec<QueuedSample>> {
    let mut inherited = BTreeMap::<usize, Vec<QueuedSample>>::new();
    for queued in batch.extract_if(.., |queued| queued.delivery.is_inherited()) {
        let owner = queued.delivery.owner().id();
        inherited.entry(owner).or_default().push(queued);
    }
    inherited.into_values().chain([batch]).flat_map(by_tenant).collect()
}

/// Divides a batch by tenants: a request has the samples of one.
fn by_tenant(batch: Vec<QueuedSample>) -> impl Iterator<Item = Vec<QueuedSample>> {
    let mut tenants = BTreeMap::<TenantId, Vec<QueuedSample>>::new();
    for queued in batch {
        let tenant = queued.sample.series.tenant();
        match tenants.get_mut(tenant) {
            Some(own) => own.push(queued),
            None => drop(tenants.insert(tenant.clone(), vec![queued])),
        }
    }
    tenants.into_values()
}

/// The next batch, and whether nothing comes after it.
async fn gather(
    sender: &Sender,
    samples: &mut mpsc::Receiver<QueuedSample>,
) -> (Vec<QueuedSample>, bool) {
    let queue = &sender.settings.queue;
    let mut batch = Vec::new();
    let mut deadline = Instant::now() + Duration::from_secs(u32::MAX.into());
    while batch.len() < queue.batch_max {
        let room = queue.batch_max - batch.len();
        let is_first = batch.is_empty();
        let received = tokio::select! {
            received = timeout_at(deadline, samples.recv_many(&mut batch, room)) => received,
            () = sender.flush.notified(), if !is_first => break,
        };
        match received {
            Ok(0) => return (batch, true),
            Ok(_) if is_first => deadline = Instant::now() + queue.batch_deadline,
            Ok(_) => {}
            Err(_) => break,
        }
    }
    (batch, false)
}
