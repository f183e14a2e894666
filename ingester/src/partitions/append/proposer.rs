//! One task per node that proposes the queued frames of all its partitions.
//!
//! The frames of a batch are queued together and proposed in one turn of the task, so that their entries share the log's
//! sync and the messages to followers. No partition waits for another: each entry is a separate future of the task.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use chassis::Tasks;
use cluster::{AppendAck, Destination};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use model::Failure;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use super::linger::{LINGER, Linger};
use super::{AdmittedFrame, Appender, ENTRY_BYTES, ENTRY_FRAMES_MAX, QueuedFrame, Waiting};

/// How often other tasks run first once there is a frame. Requests that were already read then get their frames into the
/// same entries. The first turn runs what is queued, the next ones what the sockets have delivered meanwhile.
const TURNS: u32 = 3;

/// Appends batches of frames to the partitions of a node.
#[derive(Debug, Default)]
pub(crate) struct Proposer {
    state: Mutex<State>,
    changed: Notify,
    /// Batches whose callers wait.
    unanswered: AtomicUsize,
}

#[derive(Debug, Default)]
struct State {
    /// Partitions with queued frames, each once.
    ready: Vec<Arc<Appender>>,
    /// They are not proposed before this instant.
    linger_until: Option<Instant>,
    linger: Linger,
    is_closed: bool,
}

/// Counts a batch until it is answered or canceled.
struct Unanswered<'a>(&'a AtomicUsize);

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
        let _unanswered = Unanswered::new(&self.unanswered);
        let now = Instant::now();
        let queued = self.enqueue(admitted, now);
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
        now: Instant,
    ) -> Vec<Result<QueuedFrame, Failure>> {
        let bytes: usize = frames.iter().flatten().map(|frame| frame.admitted.frame.len()).sum();
        let frame_bytes = bytes.checked_div(frames.iter().flatten().count());
        let mut state = self.state.lock();
        let was_idle = state.ready.is_empty();
        let push = |frame: Result<AdmittedFrame, Failure>| {
            let frame = frame?;
            let temporality = frame.temporality();
            let AdmittedFrame { appender, generation, admitted, .. } = frame;
            if state.is_closed {
                appender.queue.close();
            }
            let queued = appender.enqueue(generation, admitted, temporality)?;
            if appender.queue.schedule() {
                state.ready.push(appender);
            }
            Ok(queued)
        };
        let queued = frames.into_iter().map(push).collect();
        let Some(frame_bytes) = frame_bytes else { return queued };
        let lingers =
            state.linger.arrive(now, frame_bytes, self.unanswered.load(Ordering::Relaxed));
        // Only the first batch starts a linger, so that later ones cannot extend it.
        if !state.ready.is_empty() && (was_idle || !lingers) {
            state.linger_until = lingers.then(|| now + LINGER);
            drop(state);
            self.changed.notify_one();
        }
        queued
    }

    /// Schedules the frames that had to wait for an earlier entry of their partition. They do not linger again.
    fn reschedule(&self, appender: &Arc<Appender>) {
        if appender.queue.schedule() {
            let mut state = self.state.lock();
            state.ready.push(Arc::clone(appender));
            state.linger_until = None;
            drop(state);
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
        let ready = std::mem::take(&mut self.state.lock().ready);
        for appender in ready {
            appender.queue.close();
        }
    }

    /// Waits until there are partitions whose frames are due.
    async fn next_ready(&self) -> Vec<Arc<Appender>> {
        loop {
            let (is_idle, linger_until) = {
                let state = self.state.lock();
                (state.ready.is_empty(), state.linger_until)
            };
            match linger_until.filter(|until| Instant::now() < *until) {
                _ if is_idle => self.changed.notified().await,
                Some(until) => _ = timeout_at(until, self.changed.notified()).await,
                None => break,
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

impl<'a> Unanswered<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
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
    let mut admitted: Vec<_> =
        frames.into_iter().map(|(appender, to, frame)| appender.admit(to, frame, extent)).collect();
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
