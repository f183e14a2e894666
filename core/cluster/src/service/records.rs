//! The other end of [`RecordsClient`](crate::client::RecordsClient) on another node.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::grpc;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use model::records::USAGE_PREFIX;
use model::{Failure, FailureKind};
use proto::questions::{AskReply, AskRequest};
use proto::records as pb;
use proto::records::records_server::{Records, RecordsServer};
use tonic::{Request, Response, Status, Streaming};

use super::{check_cluster, malformed, refuse};
use crate::client::node::NodeError;
use crate::client::questions::MESSAGE_BYTES_MAX;
use crate::client::records::{RECORDS_PARTITION, RecordsNode};
use crate::records::RecordEvent;
use crate::topology::TopologyWatch;
use crate::wire::{decode_write, encode_event, encode_written};

/// How long a ruler may take to say its first word.
const FIRST_WORD_TIMEOUT: Duration = Duration::from_secs(3);

/// News in pieces.
type Pages = BoxStream<'static, Result<pb::RecordPage, Status>>;

/// Serves the records of one node.
#[derive(Debug, Clone)]
pub struct RecordsService {
    node: Arc<dyn RecordsNode>,
    topology: TopologyWatch,
}

impl RecordsService {
    /// A service to be mounted with [`chassis::grpc::mount`]. `topology` tells which cluster it belongs to, and who leads what
    /// the node does not.
    #[must_use]
    pub fn server(node: Arc<dyn RecordsNode>, topology: TopologyWatch) -> RecordsServer<Self> {
        RecordsServer::new(Self { node, topology }).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn check_cluster(&self, cluster: &[u8]) -> Result<(), Status> {
        check_cluster(cluster, &self.topology)
    }

    fn refuse(&self, refusal: NodeError) -> Status {
        refuse(refusal, &[RECORDS_PARTITION], &self.topology)
    }
}

#[async_trait]
impl Records for RecordsService {
    type ReadStream = Pages;

    async fn read(
        &self,
        request: Request<pb::ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let pb::ReadRequest { cluster, prefix } = request.into_inner();
        self.check_cluster(&cluster)?;
        let records = self.node.read(&prefix).await.map_err(|refusal| self.refuse(refusal))?;
        Ok(Response::new(pages(stream::iter([Ok(RecordEvent::All(records))]).boxed())))
    }

    async fn write(
        &self,
        request: Request<pb::WriteRequest>,
    ) -> Result<Response<pb::WriteReply>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster)?;
        let write = decode_write(&request).map_err(|error| malformed(&error))?;
        let written = self.node.write(write).await.map_err(|refusal| self.refuse(refusal))?;
        Ok(Response::new(encode_written(written)))
    }

    type ReadUsageStream = Pages;

    async fn read_usage(
        &self,
        request: Request<pb::ReadRequest>,
    ) -> Result<Response<Self::ReadUsageStream>, Status> {
        if !request.get_ref().prefix.starts_with(USAGE_PREFIX) {
            return Err(not_usage());
        }
        self.read(request).await
    }

    async fn write_usage(
        &self,
        request: Request<pb::WriteRequest>,
    ) -> Result<Response<pb::WriteReply>, Status> {
        if !decode_write(request.get_ref()).is_ok_and(|write| write.is_usage()) {
            return Err(not_usage());
        }
        self.write(request).await
    }

    type FollowStream = Pages;

    async fn follow(
        &self,
        request: Request<pb::FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let pb::FollowRequest { cluster, prefix, known_revision } = request.into_inner();
        self.check_cluster(&cluster)?;
        let news = self.node.follow(&prefix, known_revision).await;
        Ok(Response::new(pages(news.map_err(|refusal| self.refuse(refusal))?)))
    }

    type LeaseStream = BoxStream<'static, Result<pb::LeaseReply, Status>>;

    async fn lease(
        &self,
        request: Request<Streaming<pb::LeaseRequest>>,
    ) -> Result<Response<Self::LeaseStream>, Status> {
        let mut requests = request.into_inner();
        let first = tokio::time::timeout(FIRST_WORD_TIMEOUT, requests.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("the ruler sent no message"))??;
        let first = first.ok_or_else(|| Status::cancelled("the ruler sent no message"))?;
        self.check_cluster(&first.cluster)?;
        // Nothing comes after an error.
        let others = requests.filter_map(|request| ready(request.ok()));
        let requests = stream::iter([first]).chain(others).boxed();
        let replies = self.node.lease(requests).await;
        Ok(Response::new(replies.map_err(|refusal| self.refuse(refusal))?))
    }

    type AskStream = BoxStream<'static, Result<AskReply, Status>>;

    async fn ask(&self, request: Request<AskRequest>) -> Result<Response<Self::AskStream>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster)?;
        let replies = self.node.ask(request).await;
        Ok(Response::new(replies.map_err(|refusal| self.refuse(refusal))?))
    }
}

fn not_usage() -> Status {
    let text = format!("this call is restricted to records below {USAGE_PREFIX}");
    grpc::status(&Failure::new(FailureKind::Invalid, "err-varve-malformed-call", text))
}

/// The next piece is made when the last one has left.
fn pages(events: BoxStream<'static, Result<RecordEvent, Failure>>) -> Pages {
    let pages = events.map_ok(|event| stream::iter(encode_event(event).map(Ok)));
    pages.try_flatten().map_err(|failure: Failure| grpc::status(&failure)).boxed()
}
