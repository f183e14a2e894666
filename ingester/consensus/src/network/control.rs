//! Votes, heartbeats and leader transfers of all groups of a pair of nodes, on one stream.
//!
//! Calls that wait while a message is being written go out together in the next one, and so do their
//! answers; nobody waits for company. Answers come in any order: a group that is slow holds up no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chassis::Tasks;
use chassis::grpc::describe;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use proto::raft::answer::Answer;
use proto::raft::call::Question;
use proto::raft::raft_client::RaftClient;
use proto::raft::{Call, Calls, NodeHeartbeat, Way};
use tokio::sync::{mpsc, oneshot};
use tonic::transport::Channel;
use tracing::debug;

/// Calls that may wait for the stream; beyond, callers wait.
const CALLS_MAX: usize = 1_024;
/// Calls in one message.
const CALLS_PER_MESSAGE_MAX: usize = 256;

/// One stream of calls to one node. Clones share it; once it breaks, it stays broken.
#[derive(Debug, Clone)]
pub(crate) struct ControlStream {
    queue: mpsc::Sender<Call>,
    heartbeats: mpsc::Sender<NodeHeartbeat>,
    waiting: Arc<PendingCalls>,
}

/// The stream broke before the answer came.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the connection was lost")]
pub(crate) struct StreamLost;

/// Who waits for which answer.
#[derive(Debug, Default)]
struct PendingCalls {
    /// Whether the other node has accepted the stream, and it has not broken since.
    is_established: AtomicBool,
    /// The queue closes only when the connection drops the request's body, which may be later.
    has_ended: AtomicBool,
    next: AtomicU64,
    callers: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
}

/// Takes a caller off the list, whatever became of its call.
struct PendingCall<'a> {
    waiting: &'a PendingCalls,
    number: u64,
}

impl ControlStream {
    /// Begins to connect.
    pub(crate) fn open(channel: Channel, tasks: &Tasks) -> Self {
        let (queue, calls) = mpsc::channel(CALLS_MAX);
        let waiting = Arc::new(PendingCalls::default());
        let (heartbeats, unsent) = mpsc::channel(1);
        let conversation = converse(channel, calls, unsent, Arc::clone(&waiting));
        let stopping = tasks.stopping();
        tasks.spawn("raft-control", async move {
            futures::future::select(std::pin::pin!(conversation), std::pin::pin!(stopping)).await;
        });
        Self { queue, heartbeats, waiting }
    }

    /// Whether the other node is connected.
    pub(crate) fn is_established(&self) -> bool {
        self.waiting.is_established.load(Ordering::Relaxed)
    }

    /// Sends the node's heartbeat, unless the previous one is still waiting.
    pub(crate) fn send_heartbeat(&self, heartbeat: NodeHeartbeat) {
        self.heartbeats.try_send(heartbeat).ok();
    }

    /// Whether nothing can be asked any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.is_closed() || self.waiting.has_ended.load(Ordering::Relaxed)
    }

    /// Asks one question. There is no deadline but the caller's.
    ///
    /// # Errors
    /// When the stream breaks.
    pub(crate) async fn ask(&self, way: Way, question: Question) -> Result<Answer, StreamLost> {
        let (sender, answer) = oneshot::channel();
        let number = self.waiting.next.fetch_add(1, Ordering::Relaxed);
        self.waiting.callers.lock().insert(number, sender);
        let _caller = PendingCall { waiting: &self.waiting, number };
        let call = Call { way: Some(way), number, question: Some(question) };
        self.queue.send(call).await.map_err(|_| StreamLost)?;
        answer.await.map_err(|_| StreamLost)
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.waiting.callers.lock().remove(&self.number);
    }
}

/// Carries calls and answers until the stream breaks or nobody can ask any more.
async fn converse(
    channel: Channel,
    calls: mpsc::Receiver<Call>,
    mut heartbeats: mpsc::Receiver<NodeHeartbeat>,
    waiting: Arc<PendingCalls>,
) {
    let messages = stream::unfold(calls, async |mut calls| {
        let mut batch = Vec::new();
        let count = calls.recv_many(&mut batch, CALLS_PER_MESSAGE_MAX).await;
        (count > 0).then_some((Calls { calls: batch, heartbeat: None }, calls))
    });
    let heartbeats = stream::poll_fn(move |context| heartbeats.poll_recv(context))
        .map(|heartbeat| Calls { calls: Vec::new(), heartbeat: Some(heartbeat) });
    let messages = stream::select(messages, heartbeats);
    let ended = match RaftClient::new(channel).control(messages).await {
        Ok(answers) => {
            waiting.is_established.store(true, Ordering::Relaxed);
            let mut answers = answers.into_inner();
            loop {
                match answers.message().await {
                    Ok(Some(batch)) => batch.answers.into_iter().for_each(|answer| {
                        let caller = waiting.callers.lock().remove(&answer.number);
                        // A caller that has given up is not there any more.
                        if let Some((caller, answer)) = caller.zip(answer.answer) {
                            caller.send(answer).ok();
                        }
                    }),
                    ended => break ended.err(),
                }
            }
        }
        Err(status) => Some(status),
    };
    if let Some(status) = ended {
        debug!(error = describe(&status), "vote and heartbeat stream failed");
    }
    waiting.is_established.store(false, Ordering::Relaxed);
    waiting.has_ended.store(true, Ordering::Relaxed);
    waiting.callers.lock().clear();
}
