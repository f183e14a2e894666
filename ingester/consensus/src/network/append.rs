//! Send windows, and the `Append` call for nodes that do not know the [shared stream](super::shared_stream): log entries from
//! a leader to one follower, answered in order.
//!
//! openraft sends on without waiting for answers, and bounds how many requests are in flight, not how large they are.
//! So the next request is taken from it only while there is room in a [`SendWindow`], both on this call and to this node.
//! A call with nothing in flight needs no room to the node, so groups that are stuck cannot stop the others.
//!
//! A follower answers after its own sync. One with a slow disk would be no faster on another call, so this one lasts as
//! long as the node answers the connection's pings. When openraft drops the answers, the call ends, and requests that
//! were not sent yet are dropped, too.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use parking_lot::Mutex;
use prost::Message;
use proto::raft::raft_client::RaftClient;
use proto::raft::{AppendRequest, Way};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tonic::Status;
use tonic::transport::Channel;

use crate::message;
use crate::types::TypeConfig;

/// Bytes of entries that may be in flight to one follower of one group.
const CALL_BYTES_MAX: u32 = 4 << 20;
/// The same for all groups that have a follower on one node: as much as its connection takes before it is read. Each group
/// may exceed it by one request.
pub(super) const NODE_BYTES_MAX: u32 = 32 << 20;
/// Requests that may be in flight to one follower of one group, however small.
pub(super) const REQUESTS_MAX: usize = 256;
/// How long a call may take to begin. The follower need not have done anything then.
pub(super) const BEGIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest answer, far above what one takes.
const ANSWER_BYTES_MAX: usize = 4 << 10;

/// Why the stream ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum AppendError {
    /// The follower refused, or the connection broke.
    #[error("{}", chassis::grpc::describe(.0))]
    Status(#[from] Status),
    /// The call did not begin.
    #[error("no response for {BEGIN_TIMEOUT:?}")]
    Silence,
    /// The answer cannot be read.
    #[error(transparent)]
    Malformed(#[from] message::Malformed),
}

/// How many bytes of entries may be in flight to one node. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct SendWindow(Arc<Semaphore>);

/// The room that each unanswered request takes, on its call and to its node; the oldest comes first.
pub(super) type Unanswered =
    Arc<Mutex<VecDeque<(OwnedSemaphorePermit, Option<OwnedSemaphorePermit>)>>>;

impl SendWindow {
    /// An empty one.
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(NODE_BYTES_MAX as usize)))
    }

    /// Whether nothing is in flight.
    #[cfg(test)]
    pub(crate) fn is_free(&self) -> bool {
        self.0.available_permits() == NODE_BYTES_MAX as usize
    }
}

/// Sends `requests` while `window` has room, and returns the stream of their answers. Dropping it ends the call.
///
/// # Errors
/// When the follower cannot be reached.
pub(super) async fn append<S>(
    channel: Channel,
    way: Way,
    requests: S,
    window: SendWindow,
) -> Result<impl Stream<Item = Result<StreamAppendResult<TypeConfig>, AppendError>>, AppendError>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let unanswered = Unanswered::default();
    // Without it HTTP/2 would go on sending when nobody reads the answers any more.
    let (reader, reader_gone) = oneshot::channel::<()>();
    let messages = admitted(requests, way, window, Arc::clone(&unanswered)).take_until(reader_gone);
    let mut client = RaftClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
    let answers = tokio::time::timeout(BEGIN_TIMEOUT, client.append(messages)).await;
    let answers = answers.map_err(|_| AppendError::Silence)??.into_inner();
    Ok(stream::try_unfold((answers, reader), move |(mut answers, reader)| {
        let unanswered = Arc::clone(&unanswered);
        async move {
            let Some(answer) = answers.message().await? else { return Ok(None) };
            drop(unanswered.lock().pop_front());
            Ok(Some((message::take_appended(answer)?, (answers, reader))))
        }
    }))
}

/// The messages that `requests` become, each as soon as there is room for it.
pub(super) fn admitted<S>(
    requests: S,
    way: Way,
    node: SendWindow,
    unanswered: Unanswered,
) -> impl Stream<Item = AppendRequest> + Send + 'static
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let call = Arc::new(Semaphore::new(CALL_BYTES_MAX as usize));
    let encoded = requests.map(move |request| message::put_append(way.clone(), &request));
    stream::unfold((encoded, call, node, unanswered), async |mut sending| {
        let (encoded, call, SendWindow(node), unanswered) = &mut sending;
        let request = encoded.next().await?;
        let bytes = request.encoded_len();
        let share = bytes.max(CALL_BYTES_MAX as usize / REQUESTS_MAX);
        let on_call = take(call, CALL_BYTES_MAX, share).await?;
        let rest_of_call = CALL_BYTES_MAX as usize - on_call.num_permits();
        let to_node = tokio::select! {
            biased;
            room = take(node, NODE_BYTES_MAX, bytes) => room,
            // It is free once all earlier requests of the call are answered.
            _ = take(call, CALL_BYTES_MAX, rest_of_call) => None,
        };
        unanswered.lock().push_back((on_call, to_node));
        Some((request, sending))
    })
}

/// Waits for room for so many `bytes`. What is larger than all of it takes all of it.
async fn take(window: &Arc<Semaphore>, max: u32, bytes: usize) -> Option<OwnedSemaphorePermit> {
    let bytes = u32::try_from(bytes).unwrap_or(max).min(max);
    // Nobody closes it.
    Arc::clone(window).acquire_many_owned(bytes).await.ok()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::term::ElectionTerm;
    use crate::types::{Command, Entry, LeaderId, LogId, Payload, Vote};

    const LEADER: LeaderId = LeaderId { term: ElectionTerm(1), node_id: 1 };

    /// A request with one entry of so many KiB.
    fn request(kib: usize) -> AppendEntriesRequest<TypeConfig> {
        let log_id = LogId { leader_id: LEADER, index: 7 };
        let payload = Payload::Normal(Command(vec![0; kib << 10].into()));
        AppendEntriesRequest {
            vote: Vote { leader_id: LEADER, committed: true },
            prev_log_id: None,
            entries: vec![Entry { log_id, payload }],
            leader_commit: None,
        }
    }

    /// Those of `messages` that go out now, by the KiB of their entry.
    fn sent(messages: &mut (impl Stream<Item = AppendRequest> + Unpin)) -> Vec<usize> {
        let next = || messages.next().now_or_never().flatten();
        std::iter::from_fn(next).map(|sent| sent.entries[0].payload.len() >> 10).collect()
    }

    #[tokio::test]
    async fn no_more_goes_out_than_there_is_room_for_until_the_follower_answers() {
        let unanswered = Unanswered::default();
        let requests = stream::iter([3_000, 1_000, 100, 9_000, 1].map(request));
        let window = SendWindow::new();
        let messages = admitted(requests, Way::default(), window.clone(), Arc::clone(&unanswered));
        let mut messages = Box::pin(messages);
        let answer = || drop(unanswered.lock().pop_front());
        assert_eq!(sent(&mut messages), [3_000, 1_000], "of the 4,096 that may be on their way");
        answer();
        assert_eq!(sent(&mut messages), [100]);
        answer();
        assert_eq!(sent(&mut messages), [0; 0]);
        answer();
        assert_eq!(sent(&mut messages), [9_000], "what is larger goes alone");
        answer();
        assert_eq!(sent(&mut messages), [1]);
        answer();
        assert!(window.is_free());
    }

    #[tokio::test]
    async fn the_calls_to_one_node_share_its_room() {
        let window = SendWindow::new();
        let mut calls: Vec<_> = (0..10)
            .map(|_| {
                let requests = stream::iter([2_000; 3].map(request));
                let unanswered = Unanswered::default();
                Box::pin(admitted(requests, Way::default(), window.clone(), unanswered))
            })
            .collect();
        let gone: usize = calls.iter_mut().map(|messages| sent(messages).len()).sum();
        assert_eq!(gone, 16 + 2, "32 MiB, and one request of each other call");
        // Whoever leaves makes room for the others.
        drop(calls.drain(..8));
        let gone: usize = calls.iter_mut().map(|messages| sent(messages).len()).sum();
        assert_eq!(gone, 2);
    }

    #[tokio::test]
    async fn a_call_with_nothing_in_flight_sends_although_the_nodes_window_is_full() {
        let (window, unanswered) = (SendWindow::new(), Unanswered::default());
        let stuck = window.0.try_acquire_many(NODE_BYTES_MAX).unwrap();
        let requests = stream::iter([1, 9_000, 2, 3, 4].map(request));
        let messages = admitted(requests, Way::default(), window.clone(), Arc::clone(&unanswered));
        let mut messages = Box::pin(messages);
        for kib in [1, 9_000, 2] {
            assert_eq!(sent(&mut messages), [kib]);
            unanswered.lock().clear();
        }
        assert_eq!(sent(&mut messages), [3]);
        drop(stuck);
        assert_eq!(sent(&mut messages), [4]);
    }
}
