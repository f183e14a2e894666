//! Serves `AppendStream`: batches run concurrently in the stream's task, and each is answered when its frames are.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use chassis::grpc::Draining;
use chassis::request::RequestId;
use futures::future::{Either, pending};
use futures::stream::{BoxStream, StreamExt};
use model::PartitionId;
use proto::ingester as pb;
use proto::ingester::frame_reply::Outcome;
use tonic::{Request, Status, Streaming};

use super::IngesterService;
use crate::client::node::AppendOutcome;
use crate::wire::{decode_frame, encode_ack, encode_refusal};

/// Unanswered batches of one stream; as many as a connection may have calls. Beyond it, the stream is not read.
const BATCHES_MAX: usize = 8_192;

/// The method's path, for logs.
const PATH: &str = "/varve.ingester.v1.Ingester/AppendStream";

/// A request extension that is called with each refusal inside a stream, which middleware cannot see.
#[derive(Clone)]
pub struct RefusalObserver(pub Arc<dyn Fn(&Status) + Send + Sync>);

/// The serving side of one stream.
struct BatchServer {
    service: IngesterService,
    observer: Option<RefusalObserver>,
}

/// The replies to the batches of `request`. When the server drains, they end after the batches that were read.
pub(super) fn replies(
    service: IngesterService,
    request: Request<Streaming<pb::AppendBatch>>,
) -> BoxStream<'static, Result<pb::AppendBatchReply, Status>> {
    let draining = match request.extensions().get::<Draining>() {
        Some(draining) => Either::Left(draining.started()),
        None => Either::Right(pending()),
    };
    let observer = request.extensions().get::<RefusalObserver>().cloned();
    let server = Arc::new(BatchServer { service, observer });
    let batches = request.into_inner().take_until(draining);
    batches
        .map(move |batch| Arc::clone(&server).append(batch))
        .buffer_unordered(BATCHES_MAX)
        .boxed()
}

impl BatchServer {
    async fn append(
        self: Arc<Self>,
        batch: Result<pb::AppendBatch, Status>,
    ) -> Result<pb::AppendBatchReply, Status> {
        let pb::AppendBatch { cluster, id, frames: requests, request_id: id_bytes } = batch?;
        let request_id = RequestId::from_bytes(&id_bytes);
        self.service
            .check_cluster(&cluster)
            .inspect_err(|status| self.observe(status, request_id))?;
        // These share the buffer of the message, as the frames do.
        drop(cluster);
        drop(id_bytes);
        let (mut partitions, mut frames) = (Vec::new(), Vec::new());
        for (to, frame) in requests.into_iter().map(decode_frame) {
            partitions.push(to.partition);
            // A frame that waits in a partition's queue must not keep the whole message in memory.
            frames.push((to, Bytes::copy_from_slice(&frame)));
        }
        let outcomes = self.service.node.append_all(frames).await.into_iter().zip(partitions);
        let frames = outcomes
            .map(|(outcome, partition)| self.encode(outcome, partition, request_id))
            .collect();
        Ok(pb::AppendBatchReply { id, frames })
    }

    fn encode(
        &self,
        outcome: AppendOutcome,
        partition: PartitionId,
        request_id: Option<RequestId>,
    ) -> pb::FrameReply {
        let outcome = match outcome {
            Ok(ack) => Outcome::Ack(encode_ack(ack)),
            Err(error) => {
                let status = self.service.refuse(error, &[partition]);
                self.observe(&status, request_id);
                Outcome::Refusal(encode_refusal(&status))
            }
        };
        pb::FrameReply { outcome: Some(outcome) }
    }

    fn observe(&self, refusal: &Status, request_id: Option<RequestId>) {
        if let Some(id) = request_id {
            self.service.failures.call_failed(id, PATH, refusal);
        }
        if let Some(RefusalObserver(observe)) = &self.observer {
            observe(refusal);
        }
    }
}

impl fmt::Debug for RefusalObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RefusalObserver").finish_non_exhaustive()
    }
}
