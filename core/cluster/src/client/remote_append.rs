//! Appends at another node: in batches on a stream, or with one call per frame if the node is of an older version.

use std::sync::Arc;

use bytes::Bytes;
use chassis::Tasks;
use chassis::request::RequestId;
use futures::future::join_all;
use proto::ingester as pb;
use proto::ingester::frame_reply::Outcome;
use proto::ingester::ingester_client::IngesterClient as Calls;
use tonic::Status;
use tonic::transport::Channel;

use super::Destination;
use super::append_stream::{AppendStream, StreamEnd};
use super::node::{AppendOutcome, NodeError};
use super::remote::{check_size, refusal};
use crate::wire::{ClusterId, MessageError, decode_ack, decode_refusal, encode_frame};

/// Frames that are larger than this together go in one message each: they gain nothing from sharing one.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Appends frames at one node.
#[derive(Debug, Clone)]
pub(super) struct RemoteAppender {
    id: u64,
    cluster: Bytes,
    calls: Calls<Channel>,
    stream: Arc<AppendStream>,
}

impl RemoteAppender {
    /// The replies of its stream are read in one of `tasks`.
    pub(super) fn new(id: u64, cluster: ClusterId, calls: Calls<Channel>, tasks: &Tasks) -> Self {
        let stream = Arc::new(AppendStream::new(calls.clone(), tasks.clone()));
        Self { id, cluster: Bytes::copy_from_slice(&cluster), calls, stream }
    }

    pub(super) async fn append(&self, to: Destination, frame: Bytes) -> AppendOutcome {
        let outcome = self.send(vec![(to, frame)]).await.pop();
        outcome.expect("there is one outcome per frame")
    }

    pub(super) async fn append_all(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        if frames.iter().map(|(_, frame)| frame.len()).sum::<usize>() <= BATCH_BYTES_MAX {
            return self.send(frames).await;
        }
        join_all(frames.into_iter().map(|(to, frame)| self.append(to, frame))).await
    }

    async fn send(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        let count = frames.len();
        let encoded = frames.iter().map(|(to, frame)| encode_frame(*to, frame.clone())).collect();
        let request_id = RequestId::current()
            .map(|id| Bytes::copy_from_slice(id.as_bytes()))
            .unwrap_or_default();
        let batch =
            pb::AppendBatch { cluster: self.cluster.clone(), id: 0, frames: encoded, request_id };
        if let Err(error) = check_size(self.id, &batch) {
            return vec![Err(error); count];
        }
        let error = match self.stream.send(batch).await {
            Ok(replies) if replies.len() == count => {
                return replies.into_iter().map(|reply| self.decode(reply)).collect();
            }
            Ok(_) => self.malformed("a batch does not have one reply per frame"),
            Err(StreamEnd::Failed(status)) => self.stream_error(&status),
            Err(StreamEnd::Unsupported { .. }) => {
                let outcomes = Box::pin(self.call_each(frames)).await;
                if outcomes.iter().any(|outcome| matches!(outcome, Err(NodeError::Lost(_)))) {
                    self.stream.renegotiate();
                }
                return outcomes;
            }
        };
        vec![Err(error); count]
    }

    async fn call_each(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        join_all(frames.into_iter().map(|(to, frame)| self.call(to, frame))).await
    }

    async fn call(&self, to: Destination, frame: Bytes) -> AppendOutcome {
        let request =
            pb::AppendRequest { cluster: self.cluster.clone(), ..encode_frame(to, frame) };
        check_size(self.id, &request)?;
        let reply = self.calls.clone().append(request).await;
        self.decode_ack(reply.map_err(|status| refusal(self.id, &status))?.into_inner())
    }

    fn decode(&self, reply: pb::FrameReply) -> AppendOutcome {
        match reply.outcome {
            Some(Outcome::Ack(ack)) => self.decode_ack(ack),
            Some(Outcome::Refusal(refused)) => Err(refusal(self.id, &decode_refusal(refused))),
            None => Err(self.malformed("a frame has no outcome")),
        }
    }

    fn decode_ack(&self, ack: pb::AppendReply) -> AppendOutcome {
        decode_ack(ack).map_err(|error| NodeError::Lost(error.of_answer(self.id)))
    }

    fn malformed(&self, what: &'static str) -> NodeError {
        NodeError::Lost(MessageError::Malformed(what.into()).of_answer(self.id))
    }

    /// Always retryable: another request's batch may have ended the stream, and a sender drops samples that are refused
    /// permanently.
    fn stream_error(&self, status: &Status) -> NodeError {
        match refusal(self.id, status) {
            NodeError::Final(failure) if !failure.is_retryable() => {
                refusal(self.id, &Status::unavailable(failure.message))
            }
            error => error,
        }
    }
}
