//! One task per node that proposes the queued frames of all its partitions.
//!
//! The frames of a batch are queued together and proposed in one turn of the task, so that their entries share the log's
//! sync and the messages to followers. No partition waits for another: each entry is a separate future of the task.
//!
//! Frames that have a round are held in their queues until it ends ([`Pacer`]). A frame without one takes those of its
//! partition along.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use chassis::{Tasks, blocking};
use cluster::{AppendAck, Destination, Pacer};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use model::Failure;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use super::{
    AdmittedFrame, Appender, ENTRY_BYTES, ENTRY_FRAMES_MAX, QueuedFrame, Waiting, unknown,
};

/// How often other tasks run first once there is a frame. Requests that were already read then get their frames into the
/// same entries. The first turn runs what is queued, the next ones what the sockets have delivered meanwhile.
const TURNS: u32 = 3;

/// A frame does not wait if none has for this many of its rounds. Two, because a busy gateway sends half rounds.
const QUIET_ROUNDS: u32 = 2;

/// Held bytes that end a round early: half of the smallest `--ingester.queue-bytes-max`.
const HELD_BYTES_MAX: usize = 512 << 10;

/// Appends batches of frames to the partitions of a node.
#[derive(Debug, Default)]
pub(crate) struct Proposer {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Partitions with frames that are due, each once.
    ready: Vec<Arc<Appender>>,
    round: Option<Round>,
    pacer: Pacer,
    is_closed: bool,
}

/// The frames that are held.
#[derive(Debug)]
struct Round {
    end: Instant,
    /// The partition of each frame.
    appenders: Vec<Arc<Appender>>,
    bytes: usize,
}

impl Proposer {
    /// Starts the task. The appenders must use the same `tasks`.
    pub(crate) fn start(tasks: &Tasks) -> Arc<Self> {
        let proposer = Arc::new(Self::default());
        let (running, stopping) = (Arc::clone(&proposer), tasks.stopping());
        // tokio's budget would split a batch for many partitions over several turns, and so over several syncs.
        tasks.spawn("append", unconstrained(async move { running.run(stopping).await }));
        proposer
    }

    /// Appends each frame to its partition, and returns the outcomes in the same order.
    pub(crate) async fn append_all(
        &self,
        frames: Vec<(Arc<Appender>, Destination, Bytes)>,
    ) -> Vec<Result<AppendAck, Failure>> {
        let admitted = admit_all(frames).await;
        let now = Instant::now();
        let queued = self.enqueue(admitted);
        let mut outcomes = Vec::with_capacity(queued.len());
        // Entries tend to commit in order, so waiting for the last one first wakes this task about once.
        for frame in queued.into_iter().rev() {
            outcomes.push(match frame {
                Ok(frame) => frame.outcome(now).await,
                Err(failure) => Err(failure),
            });
        }
        outcomes.reverse();
        outcomes
    }

    fn enqueue(
        &self,
        frames: Vec<Result<AdmittedFrame, Failure>>,
    ) -> Vec<Result<QueuedFrame, Failure>> {
        let mut state = self.state.lock();
        // The frames of a batch are of one request, and have the same round.
        let first = frames.iter().flatten().next();
        let due = first
            .and_then(|it| state.pacer.due(it.appender.clock.now_ms(), it.round_ms, QUIET_ROUNDS));
        let end_before = state.round_end();
        let queued = frames.into_iter().map(|frame| state.push(frame?, due)).collect();
        if !state.ready.is_empty() || state.round_end() != end_before {
            drop(state);
            self.changed.notify_one();
        }
        queued
    }

    /// Schedules the frames that are due, and had to wait for an earlier entry of their partition.
    fn reschedule(&self, appender: &Arc<Appender>) {
        if appender.queue.schedule() {
            self.state.lock().ready.push(Arc::clone(appender));
            self.changed.notify_one();
        }
    }

    async fn run(&self, stopping: impl Future<Output = ()> + Send) {
        let mut entries = FuturesUnordered::new();
        let (mut ready, mut stopping) = (pin!(self.next_ready()), pin!(stopping));
        loop {
            let appenders = tokio::select! {
                biased;
                Some(()) = entries.next() => continue,
                appenders = &mut ready => appenders,
                () = &mut stopping => break,
            };
            ready.set(self.next_ready());
            for appender in appenders {
                let frames = appender.queue.begin_entry(ENTRY_BYTES, ENTRY_FRAMES_MAX);
                if !frames.is_empty() {
                    entries.push(self.write_entry(appender, frames));
                }
            }
        }
        self.state.lock().is_closed = true;
        // Each ends at once, because its appender is stopping too.
        while entries.next().await.is_some() {}
        let mut state = self.state.lock();
        let held = state.round.take().into_iter().flat_map(|round| round.appenders);
        for appender in held.chain(std::mem::take(&mut state.ready)) {
            appender.queue.close();
        }
    }

    /// Waits until there are partitions whose frames are due.
    async fn next_ready(&self) -> Vec<Arc<Appender>> {
        loop {
            let (is_idle, round_end) = {
                let mut state = self.state.lock();
                state.release_if_due();
                (state.ready.is_empty(), state.round_end())
            };
            match round_end {
                _ if !is_idle => break,
                Some(end) => _ = timeout_at(end, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
        }
        for _ in 0..TURNS {
            tokio::task::yield_now().await;
        }
        std::mem::take(&mut self.state.lock().ready)
    }

    /// Proposes one entry and answers its frames.
    async fn write_entry(&self, appender: Arc<Appender>, mut frames: Vec<Waiting>) {
        let write = async {
            let proposed = appender.propose(&mut frames).await;
            appender.queue.end_proposal();
            self.reschedule(&appender);
            appender.finish(frames, proposed).await;
            appender.queue.end_entry();
            self.reschedule(&appender);
        };
        tokio::select! {
            biased;
            () = appender.stop.cancelled() => appender.queue.close(),
            () = write => {}
        }
    }
}

impl State {
    /// Queues a frame, and holds it until `due` at most.
    fn push(&mut self, frame: AdmittedFrame, due: Option<Instant>) -> Result<QueuedFrame, Failure> {
        let (temporality, bytes) = (frame.temporality(), frame.admitted.frame.len());
        let AdmittedFrame { appender, generation, admitted, .. } = frame;
        if self.is_closed {
            appender.queue.close();
        }
        let Some(end) = due else {
            let queued = appender.enqueue(generation, admitted, temporality)?;
            self.release(appender);
            return Ok(queued);
        };
        appender.queue.hold();
        let queued = appender.enqueue(generation, admitted, temporality)?;
        let round =
            self.round.get_or_insert_with(|| Round { end, appenders: Vec::new(), bytes: 0 });
        round.appenders.push(appender);
        round.bytes += bytes;
        round.end = round.end.min(if round.bytes < HELD_BYTES_MAX { end } else { Instant::now() });
        Ok(queued)
    }

    fn round_end(&self) -> Option<Instant> {
        self.round.as_ref().map(|round| round.end)
    }

    fn release_if_due(&mut self) {
        if let Some(round) = self.round.take_if(|round| round.end <= Instant::now()) {
            for appender in round.appenders {
                self.release(appender);
            }
        }
    }

    fn release(&mut self, appender: Arc<Appender>) {
        appender.queue.release();
        if appender.queue.schedule() {
            self.ready.push(appender);
        }
    }
}

/// Admits all frames. The few that need a lookup get it concurrently.
async fn admit_all(
    frames: Vec<(Arc<Appender>, Destination, Bytes)>,
) -> Vec<Result<AdmittedFrame, Failure>> {
    // Once per batch, because it visits every partition of the node.
    let Some(extent) = frames.first().map(|(appender, ..)| appender.partitions.extent()) else {
        return Vec::new();
    };
    // After an HA failover, samples are compared with stored ones, which may be on disk.
    let may_block = frames.iter().any(|(_, to, _)| to.covered_ms.is_some());
    let count = frames.len();
    let admit = move || -> Vec<_> {
        frames.into_iter().map(|(appender, to, frame)| appender.admit(to, frame, extent)).collect()
    };
    let admitted = if may_block { blocking::run(admit).await } else { Ok(admit()) };
    let mut admitted = admitted
        .unwrap_or_else(|error| (0..count).map(|_| Err(unknown(error.to_string()))).collect());
    let mut lookups = Vec::new();
    for outcome in &mut admitted {
        if outcome.as_ref().is_ok_and(AdmittedFrame::needs_lookup) {
            lookups.push(look_up(outcome));
        }
    }
    join_all(lookups).await;
    admitted
}

async fn look_up(outcome: &mut Result<AdmittedFrame, Failure>) {
    let Ok(frame) = outcome else { return };
    let result = frame.look_up().await;
    if let Err(failure) = result {
        *outcome = Err(failure);
    }
}
