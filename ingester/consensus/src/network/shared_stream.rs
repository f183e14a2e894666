//! One stream to a node for the log entries of all groups (`Replicate`).
//!
//! ```text
//!  group ─ session ─┐           one message            ┌─ session ─ group ─┐
//!  group ─ session ─┼─ Outbox ───────────────► Inbox ──┼─ session ─ group ─┼─ one write, one sync
//!  group ─ session ─┘         ◄───────────────         └─ session ─ group ─┘
//!                               one answer
//! ```
//!
//! A session is what an `Append` call is to an older node: the requests of one leader to one follower, answered in order,
//! with a send window of their own. It ends with its first conflict or refusal, and the other sessions continue. Each group
//! reads and encodes its entries in its own task, so the stream never waits for a group that is catching up.
//!
//! A node that does not know the call answers `UNIMPLEMENTED`. That is not remembered: sessions last until something fails,
//! so the next one asks again, and finds a node that has been upgraded.

pub(crate) mod compression;
pub(crate) mod inbox;
mod outbox;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;

use chassis::Tasks;
use chassis::grpc::describe;
use futures::{Stream, StreamExt, future, stream};
use model::machine::GroupId;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use parking_lot::Mutex;
use proto::raft::batched_answer::Outcome;
use proto::raft::raft_client::RaftClient;
use proto::raft::{AppendBatch, Way};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::debug;

use super::append::{AppendError, BEGIN_TIMEOUT, SendWindow, Unanswered, admitted};
use super::commit_notices::Pace;
use crate::message;
use crate::types::TypeConfig;
use compression::ZoneRoute;
use outbox::{NOTICE_HOLD, Outbox};

/// The leaders' end of the stream. Clones share it; once it breaks, it stays broken.
#[derive(Debug, Clone)]
pub(crate) struct SharedStream {
    outbox: Arc<Outbox>,
    /// Whether the other node has accepted the call, once that is known.
    accepted: watch::Receiver<Option<Result<(), Status>>>,
}

/// The latest session of one group to each of its followers. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupSessions(Arc<Mutex<BTreeMap<u64, SessionRef>>>);

#[derive(Debug)]
struct SessionRef {
    outbox: Weak<Outbox>,
    number: u64,
}

impl SharedStream {
    /// Begins to connect.
    pub(crate) fn open(channel: Channel, route: ZoneRoute, tasks: &Tasks) -> Self {
        let (sender, accepted) = watch::channel(None);
        let stream = Self { outbox: Arc::default(), accepted };
        let (outbox, stopping) = (Arc::clone(&stream.outbox), tasks.stopping());
        tasks.spawn("raft-entries", async move {
            let call = async {
                if let Err(status) = call(channel, route, &outbox, &sender).await {
                    debug!(error = describe(&status), "log entry stream failed");
                    outbox.close();
                    sender.send_replace(Some(Err(status)));
                }
            };
            future::select(pin!(call), pin!(stopping)).await;
            outbox.close();
        });
        stream
    }

    /// Ends the stream and its sessions.
    pub(crate) fn close(&self) {
        self.outbox.close();
    }

    /// Whether nothing can be sent any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.outbox.is_closed()
    }

    /// Waits until the call has begun. `false` if the other node is of a version that does not know it.
    ///
    /// # Errors
    /// When that node cannot be reached.
    pub(super) async fn is_supported(&mut self) -> Result<bool, Status> {
        let accepted = self.accepted.wait_for(Option::is_some).await;
        match accepted.ok().and_then(|accepted| (*accepted).clone()) {
            Some(Ok(())) => Ok(true),
            Some(Err(status)) if status.code() == Code::Unimplemented => Ok(false),
            Some(Err(status)) => Err(status),
            None => Err(connection_lost()),
        }
    }

    /// Opens a session, and returns its answers. Polling them sends `requests` while `window` has room; dropping them ends
    /// the session.
    pub(super) fn append<S>(
        &self,
        way: Way,
        requests: S,
        window: SendWindow,
        sessions: &GroupSessions,
    ) -> impl Stream<Item = Result<StreamAppendResult<TypeConfig>, AppendError>> + Send + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let mut session = Outbox::open_session(&self.outbox);
        let (outbox, number) = (Arc::clone(&self.outbox), session.number());
        sessions.0.lock().insert(way.to, SessionRef { outbox: Arc::downgrade(&outbox), number });
        let (mut pace, notice_way) = (Pace::default(), way.clone());
        // Nodes act on their own copy of the cluster's state, so it must not lag.
        let may_hold = way.partition != GroupId::META_PARTITION;
        let urgent = requests.filter(move |request| {
            let is_held = request.entries.is_empty() && pace.is_busy && may_hold;
            if is_held {
                outbox.hold_notice(number, message::put_append(notice_way.clone(), request));
            } else if !request.entries.is_empty() {
                pace.note_entries(Instant::now(), NOTICE_HOLD);
            }
            future::ready(!is_held)
        });
        let unanswered = Unanswered::default();
        let mut urgent = Box::pin(admitted(urgent, way, window, Arc::clone(&unanswered)).fuse());
        stream::poll_fn(move |context| {
            while let Poll::Ready(Some(request)) = urgent.poll_next_unpin(context) {
                session.send(request);
            }
            if urgent.is_done() && unanswered.lock().is_empty() {
                return Poll::Ready(None);
            }
            session.poll_answer(context).map(|outcome| {
                drop(unanswered.lock().pop_front());
                Some(take_outcome(outcome))
            })
        })
    }
}

impl GroupSessions {
    /// The group is about to propose an entry: messages to its followers wait for it.
    pub(crate) fn expect_entry(&self) {
        self.0.lock().retain(|_, session| {
            session.outbox.upgrade().is_some_and(|outbox| outbox.expect_entry(session.number))
        });
    }
}

/// Carries messages and answers until the stream ends.
async fn call(
    channel: Channel,
    route: ZoneRoute,
    outbox: &Arc<Outbox>,
    accepted: &watch::Sender<Option<Result<(), Status>>>,
) -> Result<(), Status> {
    let mut client = RaftClient::new(channel);
    let may_compress = Arc::<AtomicBool>::default();
    let begun = client.replicate(messages(Arc::clone(outbox), route, Arc::clone(&may_compress)));
    let begun = tokio::time::timeout(BEGIN_TIMEOUT, begun).await;
    let begun = begun.map_err(|_| Status::unavailable(AppendError::Silence.to_string()))?;
    let response = begun?;
    may_compress.store(compression::is_accepted(response.metadata()), Ordering::Release);
    let mut answers = response.into_inner();
    accepted.send_replace(Some(Ok(())));
    while let Some(batch) = answers.message().await? {
        outbox.deliver(batch);
    }
    Ok(())
}

/// The messages of `outbox`, as they are sent.
fn messages(
    outbox: Arc<Outbox>,
    route: ZoneRoute,
    may_compress: Arc<AtomicBool>,
) -> impl Stream<Item = AppendBatch> + Send + 'static {
    outbox.batches().map(move |batch| route.prepare(batch, may_compress.load(Ordering::Acquire)))
}

fn take_outcome(outcome: Option<Outcome>) -> Result<StreamAppendResult<TypeConfig>, AppendError> {
    match outcome.ok_or_else(connection_lost)? {
        Outcome::Answer(answer) => Ok(message::take_appended(answer)?),
        Outcome::Refusal(reason) => Err(Status::unavailable(reason).into()),
    }
}

fn connection_lost() -> Status {
    Status::unavailable("the connection was lost")
}

#[cfg(test)]
mod tests;
