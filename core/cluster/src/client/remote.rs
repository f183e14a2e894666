//! The ingester of another node, over gRPC: encode, call, decode.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::{Tasks, grpc};
use futures::stream::StreamExt;
use model::failure::FailureCause;
use model::{Failure, FailureKind, PartitionId};
use promql::fragment::Fragment;
use prost::Message;
use proto::ingester as pb;
use proto::ingester::ingester_client::IngesterClient as Calls;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::node::{AppendOutcome, IndexAnswer, IndexQuery, IngesterNode, NodeError, ReadScope};
use super::read_proof::ProofSlot;
use super::records::RecordsNode;
use super::remote_append::RemoteAppender;
use super::remote_records::RemoteRecords;
use super::{AppendAck, CachedSteps, Destination, FragmentMessage, FragmentStream};
use crate::service::{EPOCH, LEADER, TERM};
use crate::topology::Leader;
use crate::wire::{
    ClusterId, MESSAGE_BYTES_MAX, MessageError, RunReplyDecoder, decode_leaders, encode_fragment,
    encode_known, encode_question, encode_scope, finish_answer, take_answer, take_proof,
};

/// Messages of an answer to a question, each of about a mebibyte.
const ANSWER_MESSAGES_MAX: usize = 1_024;

/// One node of a cluster.
#[derive(Debug, Clone)]
pub struct RemoteNode {
    id: u64,
    cluster: ClusterId,
    calls: Calls<Channel>,
    appender: RemoteAppender,
    records: RemoteRecords,
}

/// A fragment's answer on its way.
struct RunReplies {
    node: u64,
    decoder: RunReplyDecoder,
    replies: Streaming<pb::RunReply>,
    /// Until the first reply has arrived.
    proof: Option<ProofSlot>,
}

impl RemoteNode {
    /// Node `id` of `cluster`, which `channel` leads to.
    #[must_use]
    pub fn new(id: u64, cluster: ClusterId, channel: Channel, tasks: &Tasks) -> Self {
        let records = RemoteRecords::new(id, cluster, channel.clone());
        let calls = Calls::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let appender = RemoteAppender::new(id, cluster, calls.clone(), tasks);
        Self { id, cluster, calls, appender, records }
    }

    /// Who leads `partitions`, as far as the node knows.
    pub(super) async fn leaders(
        &self,
        partitions: &[PartitionId],
    ) -> Result<Vec<(PartitionId, Leader)>, NodeError> {
        let cluster = Bytes::copy_from_slice(&self.cluster);
        let partitions = partitions.iter().map(|id| id.0).collect();
        let request = pb::LocateRequest { cluster, partitions };
        let reply = self.calls.clone().locate(request).await;
        Ok(decode_leaders(reply.map_err(|status| refusal(self.id, &status))?.into_inner()))
    }
}

#[async_trait]
impl IngesterNode for RemoteNode {
    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, NodeError> {
        self.appender.append(to, frame).await
    }

    async fn append_all(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        self.appender.append_all(frames).await
    }

    async fn run(
        &self,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
        scope: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        let decoder = RunReplyDecoder::new(&fragment, known.as_deref(), &scope.partitions);
        let decoder = decoder.map_err(|error| NodeError::Final(error.failure))?;
        let request = pb::RunRequest {
            scope: Some(encode_scope(self.cluster, &scope)),
            fragment: Some(encode_fragment(&fragment)),
            keeping: known.as_deref().map(encode_known),
            reads_archive: true,
        };
        check_size(self.id, &request)?;
        let replies = self.calls.clone().run(grpc::traced(request)).await;
        let replies = replies.map_err(|status| refusal(self.id, &status))?.into_inner();
        let replies = RunReplies { node: self.id, decoder, replies, proof: scope.proof };
        let messages = futures::stream::try_unfold(replies, |mut replies| async {
            Ok(replies.next().await?.map(|message| (message, replies)))
        });
        Ok(messages.boxed())
    }

    async fn ask(&self, question: IndexQuery, scope: ReadScope) -> Result<IndexAnswer, NodeError> {
        let request = encode_question(self.cluster, &question, &scope);
        let replies = self.calls.clone().ask(grpc::traced(request)).await;
        let mut replies = replies.map_err(|status| refusal(self.id, &status))?.into_inner();
        let mut answer = IndexAnswer::default();
        let odd = |error: MessageError| NodeError::Lost(error.of_answer(self.id));
        for _ in 0..ANSWER_MESSAGES_MAX {
            let reply = replies.message().await.map_err(|status| refusal(self.id, &status))?;
            let Some(mut reply) = reply else {
                return finish_answer(&question, answer).map_err(odd);
            };
            if let Some(proof) = reply.proof.take() {
                take_proof(scope.proof.as_ref(), proof).map_err(odd)?;
            }
            take_answer(&mut answer, reply).map_err(odd)?;
        }
        Err(NodeError::Final(Failure::new(
            FailureKind::TooLarge,
            "err-varve-answer-too-large",
            format!(
                "the response of node {} exceeds 1 GiB; request less data, or set a limit",
                self.id
            ),
        )))
    }

    fn records(&self) -> Option<Arc<dyn RecordsNode>> {
        Some(Arc::new(self.records.clone()))
    }
}

impl RunReplies {
    /// The next message; `None` after every partition has said everything.
    async fn next(&mut self) -> Result<Option<FragmentMessage>, Failure> {
        loop {
            let reply = self.replies.message().await;
            let reply = reply.map_err(|status| refusal(self.node, &status).into_failure())?;
            let Some(reply) = reply else {
                let is_complete = self.decoder.is_complete();
                return if is_complete {
                    Ok(None)
                } else {
                    Err(lost(self.node, "the response was interrupted"))
                };
            };
            let slot = self.proof.take();
            if let Some(pb::run_reply::Part::Proof(proof)) = reply.part {
                take_proof(slot.as_ref(), proof).map_err(|error| error.of_answer(self.node))?;
                continue;
            }
            let message = self.decoder.take(reply).map_err(|error| error.of_answer(self.node))?;
            if message.is_some() {
                return Ok(message);
            }
        }
    }
}

/// The other end would break the call off; here it can still be said why.
pub(super) fn check_size(node: u64, request: &impl Message) -> Result<(), NodeError> {
    let bytes = request.encoded_len();
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let text = format!("{bytes} bytes, and the limit is {MESSAGE_BYTES_MAX}");
    Err(NodeError::Final(too_large(node, &text)))
}

/// What a node, or the way to it, has said instead of an answer.
pub(super) fn refusal(node: u64, status: &Status) -> NodeError {
    let Some(failure) = grpc::failure(status) else {
        return match status.code() {
            Code::OutOfRange => NodeError::Final(too_large(node, status.message())),
            _ => NodeError::Lost(lost(node, status.message())),
        };
    };
    // The address now belongs to another cluster's node. The one that was meant is gone, and other replicas may have
    // taken over from it.
    if failure.is(FailureCause::ForeignCluster) {
        return NodeError::Lost(Failure { kind: FailureKind::Unavailable, ..failure });
    }
    let number = |name: &str| status.metadata().get(name)?.to_str().ok()?.parse().ok();
    match (NodeError::from(failure), number(EPOCH)) {
        (NodeError::StaleRoutes { failure, .. }, Some(epoch)) => {
            NodeError::StaleRoutes { failure, epoch }
        }
        // Without an epoch, nothing is wrong with the routes: the partition is on other nodes.
        (NodeError::NotLeader { failure, .. } | NodeError::StaleRoutes { failure, .. }, _) => {
            let term = number(TERM).unwrap_or_default();
            let leader = number(LEADER).map(|node| Leader { node, term });
            NodeError::NotLeader { failure, leader }
        }
        (other, _) => other,
    }
}

fn too_large(node: u64, why: &str) -> Failure {
    let text = format!("a message between this node and node {node} is too large: {why}");
    Failure::new(FailureKind::TooLarge, "err-varve-message-too-large", text)
}

fn lost(node: u64, why: &str) -> Failure {
    let text = format!("node {node} cannot be reached: {why}; please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
}
