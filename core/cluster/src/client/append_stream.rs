//! The stream that carries batches of frames to one other node.
//!
//! ```text
//!  callers ─► unsent ═══ AppendStream ═══► node
//!     ▲                                     │ replies in any order
//!     └────── waiting, by id ◄── reader ◄───┘
//! ```
//!
//! A batch on an open stream costs no headers, trailers or task, and batches that are ready together share a write. The
//! stream is opened on first use and again after it has ended. It holds a batch only while its caller waits, so the
//! callers' memory limits and deadlines apply to it.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chassis::{Tasks, grpc};
use futures::Stream;
use parking_lot::Mutex;
use proto::ingester as pb;
use proto::ingester::ingester_client::IngesterClient as Calls;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// How long a node without `AppendStream` gets unary calls, unless its connection is lost earlier.
const UNSUPPORTED_TTL: Duration = Duration::from_secs(60);

/// Sends batches to one node.
#[derive(Debug)]
pub(super) struct AppendStream {
    calls: Calls<Channel>,
    tasks: Tasks,
    current: Mutex<Option<Arc<Session>>>,
}

/// Why a batch has no reply.
#[derive(Debug, Clone)]
pub(super) enum StreamEnd {
    /// The node is of a version without `AppendStream`. Nothing was sent.
    Unsupported {
        /// When to try again.
        until: Instant,
    },
    /// The outcome of the batch is unknown.
    Failed(Status),
}

/// One call of `AppendStream`.
#[derive(Debug, Default)]
struct Session(Mutex<SessionState>);

#[derive(Debug, Default)]
struct SessionState {
    /// The node has accepted the call.
    is_open: bool,
    end: Option<StreamEnd>,
    next_id: u64,
    unsent: BTreeMap<u64, pb::AppendBatch>,
    waiting: BTreeMap<u64, oneshot::Sender<Result<Vec<pb::FrameReply>, StreamEnd>>>,
    /// The task that writes to the connection.
    writer: Option<Waker>,
}

/// The request body of a session.
struct UnsentBatches(Arc<Session>);

/// Removes a batch from its session when the caller stops waiting.
struct PendingBatch<'a> {
    session: &'a Session,
    id: u64,
}

impl AppendStream {
    pub(super) const fn new(calls: Calls<Channel>, tasks: Tasks) -> Self {
        Self { calls, tasks, current: Mutex::new(None) }
    }

    /// Sends `batch` under a new id, and waits for its reply.
    pub(super) async fn send(
        &self,
        batch: pb::AppendBatch,
    ) -> Result<Vec<pb::FrameReply>, StreamEnd> {
        let session = self.session();
        let (reply, replied) = oneshot::channel();
        let is_paced = batch.frames.first().is_some_and(|frame| frame.round_ms > 0);
        let id = {
            let mut state = session.0.lock();
            if let Some(end) = &state.end {
                return Err(end.clone());
            }
            let id = state.next_id;
            state.next_id += 1;
            state.unsent.insert(id, pb::AppendBatch { id, ..batch });
            state.waiting.insert(id, reply);
            id
        };
        let _pending = PendingBatch { session: &session, id };
        if is_paced {
            // The other requests of the round are separate tasks, and tokio would run the writer before them.
            tokio::task::yield_now().await;
        }
        session.wake_writer();
        replied.await.unwrap_or_else(|_| Err(closed()))
    }

    /// Tries the stream again with the next batch: a node that was unreachable may have been upgraded.
    pub(super) fn renegotiate(&self) {
        self.current.lock().take_if(|session| session.0.lock().end.is_some());
    }

    fn session(&self) -> Arc<Session> {
        let mut current = self.current.lock();
        if let Some(session) = current.as_ref().filter(|session| session.is_current()) {
            return Arc::clone(session);
        }
        let session = Arc::clone(current.insert(Arc::default()));
        let (reader, calls) = (Arc::clone(&session), self.calls.clone());
        let stopping = self.tasks.stopping();
        self.tasks.spawn("append-stream", async move {
            let end = tokio::select! {
                biased;
                () = stopping => closed(),
                end = reader.run(calls) => end,
            };
            reader.end(&end);
        });
        session
    }
}

impl Drop for AppendStream {
    fn drop(&mut self) {
        if let Some(session) = self.current.get_mut().take() {
            session.end(&closed());
        }
    }
}

impl Session {
    /// Opens the stream, and dispatches its replies until it ends.
    async fn run(self: &Arc<Self>, mut calls: Calls<Channel>) -> StreamEnd {
        let mut replies = match calls.append_stream(UnsentBatches(Arc::clone(self))).await {
            Ok(replies) => replies.into_inner(),
            Err(status)
                if status.code() == Code::Unimplemented && grpc::failure(&status).is_none() =>
            {
                return StreamEnd::Unsupported { until: Instant::now() + UNSUPPORTED_TTL };
            }
            Err(status) => return StreamEnd::Failed(status),
        };
        self.update(|state| state.is_open = true);
        loop {
            let pb::AppendBatchReply { id, frames } = match replies.message().await {
                Ok(Some(reply)) => reply,
                Ok(None) => return closed(),
                Err(status) => return StreamEnd::Failed(status),
            };
            let waiting = self.0.lock().waiting.remove(&id);
            if let Some(waiting) = waiting {
                waiting.send(Ok(frames)).ok();
            }
        }
    }

    /// Changes the state and wakes the writer.
    fn update<T>(&self, change: impl FnOnce(&mut SessionState) -> T) -> T {
        let mut state = self.0.lock();
        let (result, writer) = (change(&mut state), state.writer.take());
        drop(state);
        if let Some(writer) = writer {
            writer.wake();
        }
        result
    }

    /// Wakes the writer, unless it has already taken all batches.
    fn wake_writer(&self) {
        let mut state = self.0.lock();
        let writer = if state.unsent.is_empty() { None } else { state.writer.take() };
        drop(state);
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    /// Whether a new batch belongs to this session, rather than to a new one.
    fn is_current(&self) -> bool {
        match self.0.lock().end {
            None => true,
            Some(StreamEnd::Unsupported { until }) => Instant::now() < until,
            Some(StreamEnd::Failed(_)) => false,
        }
    }

    fn end(&self, end: &StreamEnd) {
        let waiting = self.update(|state| {
            state.end = Some(end.clone());
            state.unsent.clear();
            std::mem::take(&mut state.waiting)
        });
        for waiting in waiting.into_values() {
            waiting.send(Err(end.clone())).ok();
        }
    }
}

impl Stream for UnsentBatches {
    type Item = pb::AppendBatch;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self(session) = &*self;
        let mut state = session.0.lock();
        if state.end.is_some() {
            return Poll::Ready(None);
        }
        if state.is_open
            && let Some((_, batch)) = state.unsent.pop_first()
        {
            return Poll::Ready(Some(batch));
        }
        state.writer = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Drop for PendingBatch<'_> {
    fn drop(&mut self) {
        let mut state = self.session.0.lock();
        state.unsent.remove(&self.id);
        state.waiting.remove(&self.id);
    }
}

fn closed() -> StreamEnd {
    StreamEnd::Failed(Status::unavailable("the stream of writes was closed"))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn unconnected() -> AppendStream {
        let tasks = Tasks::new();
        let channel = grpc::Dialer::new(tasks.clone(), None).channel("127.0.0.1:1").unwrap();
        AppendStream::new(Calls::new(channel), tasks)
    }

    #[tokio::test]
    async fn only_a_paced_batch_yields_before_it_wakes_the_writer() {
        for (round_ms, expected) in [(0, [true, true]), (40, [false, true])] {
            let stream = unconnected();
            let session = stream.session();
            session.0.lock().writer = Some(Waker::noop().clone());
            let frames = vec![pb::AppendRequest { round_ms, ..pb::AppendRequest::default() }];
            let batch = pb::AppendBatch { frames, ..pb::AppendBatch::default() };
            let mut sending = Box::pin(stream.send(batch));
            for is_woken in expected {
                assert!((&mut sending).now_or_never().is_none());
                assert_eq!(session.0.lock().writer.is_none(), is_woken);
            }
        }
    }

    #[tokio::test]
    async fn a_canceled_batch_is_not_kept() {
        let stream = unconnected();
        let held = || {
            let session = stream.session();
            let state = session.0.lock();
            (state.unsent.len(), state.waiting.len())
        };
        let mut sending = Box::pin(stream.send(pb::AppendBatch::default()));
        assert!((&mut sending).now_or_never().is_none());
        assert_eq!(held(), (1, 1));
        drop(sending);
        assert_eq!(held(), (0, 0));
    }
}
