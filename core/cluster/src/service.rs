//! The other end of [`RemoteNode`](crate::client::RemoteNode): a node's ingester, served to others.
//!
//! Decode, call, encode. Both ends of the protocol live in this crate, so that they are read and tested
//! together; the ingester role mounts this one over itself.
//!
//! A caller that goes away resets its call, which drops the answer's stream here and with it the work.
//! Nothing is read ahead of a slow caller: the next message is asked for when the last one has left.

mod append_stream;
mod ha_pairs;
mod records;
mod scrapers;
mod watch;

use std::sync::Arc;

use async_trait::async_trait;
use chassis::grpc;
use chassis::request::FailureLog;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use model::{Failure, FailureKind, PartitionId, TimestampMs};
use proto::ingester as pb;
use proto::ingester::ingester_server::{Ingester, IngesterServer};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status, Streaming};

use crate::client::FragmentMessage;
use crate::client::node::{IngesterNode, NodeError, ReadScope};
use crate::routing_table::RoutingTableWatch;
use crate::topology::{Leader, TopologyWatch};
use crate::wire::{
    MESSAGE_BYTES_MAX, MessageError, decode_fragment, decode_frame, decode_known, decode_question,
    decode_scope, encode_ack, encode_answer, encode_leaders, encode_message, encode_proof,
    encode_view,
};

pub use append_stream::RefusalObserver;
pub use ha_pairs::HaPairsService;
pub use records::RecordsService;
pub use scrapers::ScrapersService;

/// Beside a refusal: the node that leads the partition.
pub(crate) const LEADER: &str = "x-varve-leader";
/// Beside a refusal: the term in which it came to lead.
pub(crate) const TERM: &str = "x-varve-leader-term";
/// Beside a refusal: epoch of the node's routes.
pub(crate) const EPOCH: &str = "x-varve-route-epoch";

/// Callers that may watch this node at a time: processes without an ingester. The others ask.
const WATCHERS_MAX: usize = 1_024;

/// Serves one node's ingester.
#[derive(Debug, Clone)]
pub struct IngesterService {
    node: Arc<dyn IngesterNode>,
    routes: RoutingTableWatch,
    topology: TopologyWatch,
    /// Room for callers that watch.
    watchers: Arc<Semaphore>,
    /// Logs the refusals inside streams of writes, which the server cannot see.
    failures: FailureLog,
}

impl IngesterService {
    /// A service to be mounted with [`chassis::grpc::mount`]. `topology` tell which cluster it belongs to,
    /// and who leads what the node does not.
    #[must_use]
    pub fn server(
        node: Arc<dyn IngesterNode>,
        routes: RoutingTableWatch,
        topology: TopologyWatch,
    ) -> IngesterServer<Self> {
        let watchers = Arc::new(Semaphore::new(WATCHERS_MAX));
        IngesterServer::new(Self {
            node,
            routes,
            topology,
            watchers,
            failures: FailureLog::default(),
        })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn check_cluster(&self, cluster: &[u8]) -> Result<(), Status> {
        check_cluster(cluster, &self.topology)
    }

    /// As [`IngesterService::check_cluster`], for callers that may not know their cluster yet.
    fn check_newcomer(&self, cluster: &[u8]) -> Result<(), Status> {
        if cluster.is_empty() { Ok(()) } else { self.check_cluster(cluster) }
    }

    fn scope(&self, scope: Option<pb::Scope>) -> Result<ReadScope, Status> {
        let scope = scope.unwrap_or_default();
        self.check_cluster(&scope.cluster)?;
        decode_scope(scope).map_err(|error| malformed(&error))
    }

    fn refuse(&self, refusal: NodeError, partitions: &[PartitionId]) -> Status {
        refuse(refusal, partitions, &self.topology)
    }
}

#[async_trait]
impl Ingester for IngesterService {
    async fn append(
        &self,
        request: Request<pb::AppendRequest>,
    ) -> Result<Response<pb::AppendReply>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster)?;
        let (to, frame) = decode_frame(request);
        let ack = self.node.append(to, frame).await;
        let ack = ack.map_err(|refusal| self.refuse(refusal, &[to.partition]))?;
        Ok(Response::new(encode_ack(ack)))
    }

    type AppendStreamStream = BoxStream<'static, Result<pb::AppendBatchReply, Status>>;

    async fn append_stream(
        &self,
        request: Request<Streaming<pb::AppendBatch>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        Ok(Response::new(append_stream::replies(self.clone(), request)))
    }

    type RunStream = BoxStream<'static, Result<pb::RunReply, Status>>;

    async fn run(
        &self,
        request: Request<pb::RunRequest>,
    ) -> Result<Response<Self::RunStream>, Status> {
        let pb::RunRequest { scope, fragment, keeping, reads_archive } = request.into_inner();
        let scope = self.scope(scope)?;
        let fragment = decode_fragment(fragment.unwrap_or_default());
        let fragment = fragment.map_err(|error| malformed(&error))?;
        let known = keeping.map(decode_known).transpose().map_err(|error| malformed(&error))?;
        let (partitions, slot) = (scope.partitions.clone(), scope.proof.clone());
        let needed_ms = if reads_archive { TimestampMs::MAX } else { fragment.needs().start_ms };
        let messages = self.node.run(fragment, known, scope).await;
        let messages = messages.map_err(|refusal| self.refuse(refusal, &partitions))?;
        let replies = messages.map(move |message| {
            let message = message?;
            check_complete(&message, needed_ms)?;
            let pieces = encode_message(message)?;
            Ok::<_, Failure>(futures::stream::iter(pieces.map(Ok)))
        });
        let replies = replies.try_flatten().map_err(|failure| grpc::status(&failure));
        let proof = encode_proof(slot.as_ref()).map(pb::run_reply::Part::Proof);
        let proof = proof.map(|part| pb::RunReply { partition: 0, part: Some(part) });
        Ok(Response::new(futures::stream::iter(proof.map(Ok)).chain(replies).boxed()))
    }

    type AskStream = BoxStream<'static, Result<pb::AskReply, Status>>;

    async fn ask(
        &self,
        request: Request<pb::AskRequest>,
    ) -> Result<Response<Self::AskStream>, Status> {
        let request = request.into_inner();
        self.check_cluster(request.scope.as_ref().map_or(&[], |scope| &scope.cluster))?;
        let continues_names = request.continues_names;
        let (question, scope) = decode_question(request).map_err(|error| malformed(&error))?;
        let (partitions, slot) = (scope.partitions.clone(), scope.proof.clone());
        let answer = self.node.ask(question, scope).await;
        let answer = answer.map_err(|refusal| self.refuse(refusal, &partitions))?;
        if let Some(upto) = answer.cardinality.upto.as_ref().filter(|_| !continues_names)
            && upto.is_within_name()
        {
            return Err(self.refuse(NodeError::Final(too_many_values(&upto.name)), &partitions));
        }
        let proof = encode_proof(slot.as_ref());
        let proof = proof.map(|proof| pb::AskReply { proof: Some(proof), ..Default::default() });
        let replies = proof.into_iter().chain(encode_answer(answer));
        Ok(Response::new(futures::stream::iter(replies.map(Ok)).boxed()))
    }

    async fn locate(
        &self,
        request: Request<pb::LocateRequest>,
    ) -> Result<Response<pb::LocateReply>, Status> {
        let pb::LocateRequest { cluster, partitions } = request.into_inner();
        self.check_newcomer(&cluster)?;
        let topology = self.topology.current();
        Ok(Response::new(match &partitions[..] {
            [] => encode_view(&self.routes.current(), &topology),
            partitions => encode_leaders(&topology, partitions),
        }))
    }

    type WatchStream = BoxStream<'static, Result<pb::WatchReply, Status>>;

    async fn watch(
        &self,
        request: Request<pb::LocateRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.check_newcomer(&request.into_inner().cluster)?;
        let room = Arc::clone(&self.watchers).try_acquire_owned();
        let room = room.map_err(|_| Status::unavailable("this node has too many watchers"))?;
        let replies = watch::replies(self.routes.subscribe(), self.topology.subscribe());
        let replies = replies.map(move |reply| {
            let _room = &room;
            Ok(reply)
        });
        Ok(Response::new(replies.boxed()))
    }
}

/// Refuses callers of another cluster before anything else is looked at.
///
/// # Errors
/// When `cluster` is not the ID in `topology`.
pub fn check_cluster(cluster: &[u8], topology: &TopologyWatch) -> Result<(), Status> {
    if *cluster == topology.current().cluster {
        return Ok(());
    }
    Err(grpc::status(&Failure::new(
        FailureKind::Invalid,
        "err-varve-foreign-cluster",
        "the request is for a different cluster than this node's; check the caller's peers",
    )))
}

/// A refusal as the answer to a call about `partitions`.
fn refuse(refusal: NodeError, partitions: &[PartitionId], topology: &TopologyWatch) -> Status {
    let mut numbers = Vec::new();
    match (&refusal, partitions) {
        // One partition's leader would say nothing about the others.
        (NodeError::NotLeader { leader, .. }, [partition]) => {
            let leader = leader.or_else(|| topology.current().leader(*partition));
            if let Some(Leader { node, term }) = leader {
                numbers.extend([(LEADER, node), (TERM, term)]);
            }
        }
        (NodeError::StaleRoutes { epoch, .. }, _) => numbers.push((EPOCH, *epoch)),
        (NodeError::NotLeader { .. } | NodeError::Lost(_) | NodeError::Final(_), _) => {}
    }
    let mut status = grpc::status(&refusal.into_failure());
    for (name, number) in numbers {
        status.metadata_mut().insert(name, number.into());
    }
    status
}

/// Refuses a partition's answer to a caller that would take it for whole, if days have left that begin at `needed_ms`.
fn check_complete(message: &FragmentMessage, needed_ms: TimestampMs) -> Result<(), Failure> {
    match message {
        FragmentMessage::Roster { complete, .. } if complete.start_ms > needed_ms => {
            Err(Failure::new(
                FailureKind::Unavailable,
                "err-varve-older-querier",
                "some of the requested samples are in the archive, but this querier runs a version that cannot read \
                 it; upgrade it",
            ))
        }
        _ => Ok(()),
    }
}

fn malformed(error: &MessageError) -> Status {
    grpc::status(&error.of_call())
}

/// The response to a caller up to 0.5.0, which would take a part of a label's values for all of them.
fn too_many_values(name: &str) -> Failure {
    let text = format!(
        "label {name:?} has too many values for this querier's version; use a querier that is upgraded"
    );
    Failure::new(FailureKind::Execution, "err-varve-cardinality-size", text)
}

#[cfg(test)]
mod tests {
    use model::TimeRange;
    use promql::roster::SharedRoster;

    use super::*;

    #[test]
    fn who_knows_no_archive_gets_no_answer_with_samples_missing() {
        for (complete_ms, needed_ms, is_whole) in [
            (TimestampMs::MIN, TimestampMs::MIN, true),
            (100, 100, true),
            (100, 99, false),
            (100, TimestampMs::MAX, true),
        ] {
            let message = FragmentMessage::Roster {
                source: PartitionId(1).into(),
                roster: SharedRoster::default(),
                complete: TimeRange::new(complete_ms, TimestampMs::MAX),
                resume_point: None,
                catalog: None,
            };
            let checked = check_complete(&message, needed_ms);
            assert_eq!(checked.is_ok(), is_whole, "{complete_ms} {needed_ms}");
        }
    }
}
