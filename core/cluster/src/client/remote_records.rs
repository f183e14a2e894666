//! The records of another node, over gRPC: encode, call, decode.

use async_trait::async_trait;
use bytes::Bytes;
use chassis::grpc;
use futures::stream::{self, BoxStream, StreamExt};
use model::records::{RecordRefusal, USAGE_PREFIX};
use model::{Failure, FailureKind};
use proto::questions::{AskReply, AskRequest};
use proto::records as pb;
use proto::records::records_client::RecordsClient as Calls;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::node::NodeError;
use super::questions::MESSAGE_BYTES_MAX;
use super::records::{RecordNews, RecordsNode, lost};
use super::remote::refusal;
use super::session::Requests;
use crate::records::{RecordEvent, RecordSet, RecordWrite};
use crate::wire::{ClusterId, RecordPageReader, decode_written, encode_write};

/// One node of a cluster.
#[derive(Debug, Clone)]
pub(super) struct RemoteRecords {
    node: u64,
    cluster: Bytes,
    calls: Calls<Channel>,
}

impl RemoteRecords {
    /// Those of node `node` of `cluster`, which `channel` leads to.
    pub(super) fn new(node: u64, cluster: ClusterId, channel: Channel) -> Self {
        let calls = Calls::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Self { node, cluster: Bytes::copy_from_slice(&cluster), calls }
    }

    /// An older node lacks the calls for usage. It must not count as unreachable, which would affect other calls.
    fn usage_refusal(&self, status: &Status) -> NodeError {
        if status.code() != Code::Unimplemented {
            return refusal(self.node, status);
        }
        let text = format!("node {} is too old to store query usage; upgrade it", self.node);
        NodeError::Final(Failure::new(
            FailureKind::Unavailable,
            "err-varve-usage-unavailable",
            text,
        ))
    }

    /// News that come in pieces.
    fn events(&self, pages: Streaming<pb::RecordPage>) -> RecordNews {
        let (node, reader) = (self.node, RecordPageReader::default());
        let events =
            stream::try_unfold((pages, reader), move |(mut pages, mut reader)| async move {
                loop {
                    let page = pages.message().await;
                    let page = page.map_err(|status| refusal(node, &status).into_failure())?;
                    let Some(page) = page else { return Ok::<_, Failure>(None) };
                    let event = reader.take(page).map_err(|error| error.of_answer(node))?;
                    if let Some(event) = event {
                        return Ok(Some((event, (pages, reader))));
                    }
                }
            });
        events.boxed()
    }
}

#[async_trait]
impl RecordsNode for RemoteRecords {
    async fn read(&self, prefix: &str) -> Result<RecordSet, NodeError> {
        let request = pb::ReadRequest { cluster: self.cluster.clone(), prefix: prefix.to_owned() };
        let pages = if prefix.starts_with(USAGE_PREFIX) {
            self.calls
                .clone()
                .read_usage(grpc::traced(request))
                .await
                .map_err(|it| self.usage_refusal(&it))
        } else {
            self.calls
                .clone()
                .read(grpc::traced(request))
                .await
                .map_err(|it| refusal(self.node, &it))
        };
        let pages = pages?.into_inner();
        match self.events(pages).next().await.transpose()? {
            Some(RecordEvent::All(records)) => Ok(records),
            Some(RecordEvent::Changed { .. }) | None => {
                Err(NodeError::Lost(lost("the response was interrupted")))
            }
        }
    }

    async fn write(&self, write: RecordWrite) -> Result<Result<u64, RecordRefusal>, NodeError> {
        let request = encode_write(self.cluster.clone(), &write);
        let reply = if write.is_usage() {
            self.calls.clone().write_usage(request).await.map_err(|it| self.usage_refusal(&it))?
        } else {
            self.calls
                .clone()
                .write(grpc::traced(request))
                .await
                .map_err(|it| refusal(self.node, &it))?
        };
        let written = decode_written(reply.into_inner());
        written.map_err(|error| NodeError::Lost(error.of_answer(self.node)))
    }

    async fn follow(&self, prefix: &str, known: Option<u64>) -> Result<RecordNews, NodeError> {
        let request = pb::FollowRequest {
            cluster: self.cluster.clone(),
            prefix: prefix.to_owned(),
            known_revision: known,
        };
        let pages = self.calls.clone().follow(request).await;
        Ok(self.events(pages.map_err(|status| refusal(self.node, &status))?.into_inner()))
    }

    async fn lease(
        &self,
        requests: BoxStream<'static, pb::LeaseRequest>,
    ) -> Result<BoxStream<'static, Result<pb::LeaseReply, Status>>, NodeError> {
        let cluster = self.cluster.clone();
        let requests = requests.map(move |it| pb::LeaseRequest { cluster: cluster.clone(), ..it });
        let replies = self.calls.clone().lease(Requests(requests.boxed())).await;
        Ok(replies.map_err(|status| refusal(self.node, &status))?.into_inner().boxed())
    }

    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, NodeError> {
        let request = AskRequest { cluster: self.cluster.clone(), ..request };
        let replies = self.calls.clone().ask(grpc::traced(request)).await;
        Ok(replies.map_err(|status| refusal(self.node, &status))?.into_inner().boxed())
    }
}
