//! Serves shards and the list of queriers to other queriers.

use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use chassis::grpc;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use proto::ingester as pb;
use proto::ingester::querier_server::{Querier, QuerierServer};
use tonic::{Request, Response, Status};

use super::registry::Registry;
use super::{QuerierId, ShardRunner};
use crate::service::check_cluster;
use crate::topology::TopologyWatch;
use crate::wire::MESSAGE_BYTES_MAX;
use crate::wire::shard::{decode_request, encode_reply};

/// The querier of this process, for other queriers. It is mounted before the querier exists; all clones are the same.
#[derive(Debug, Clone, Default)]
pub struct QuerierService(Arc<Served>);

#[derive(Debug, Default)]
struct Served {
    /// Weak, because the querier holds the ingester, which holds this service.
    runner: OnceLock<Weak<dyn ShardRunner>>,
    topology: OnceLock<TopologyWatch>,
    registry: Registry,
}

impl QuerierService {
    /// A service to be mounted with [`chassis::grpc::mount`].
    #[must_use]
    pub fn server(&self) -> QuerierServer<Self> {
        QuerierServer::new(self.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Accepts calls from the cluster of `topology` from now on.
    pub fn set_topology(&self, topology: TopologyWatch) {
        self.0.topology.get_or_init(|| topology);
    }

    /// Passes shards to `runner` from now on.
    pub fn serve(&self, runner: Weak<dyn ShardRunner>) {
        self.0.runner.get_or_init(|| runner);
    }

    fn check_cluster(&self, cluster: &[u8]) -> Result<(), Status> {
        check_cluster(cluster, self.0.topology.get().ok_or_else(no_querier)?)
    }
}

#[async_trait]
impl Querier for QuerierService {
    type RunShardStream = BoxStream<'static, Result<pb::RunShardReply, Status>>;

    async fn run_shard(
        &self,
        request: Request<pb::RunShardRequest>,
    ) -> Result<Response<Self::RunShardStream>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster)?;
        let runner = self.0.runner.get().and_then(Weak::upgrade).ok_or_else(no_querier)?;
        let (request, limits) =
            decode_request(request).map_err(|error| grpc::status(&error.of_call()))?;
        let messages = runner.run(request, limits).await;
        let replies = messages.map_err(|failure| grpc::status(&failure))?.map(|message| {
            let pieces = encode_reply(message?)?;
            Ok::<_, Failure>(stream::iter(pieces.into_iter().map(Ok::<_, Failure>)))
        });
        let replies = replies.try_flatten().map_err(|failure| grpc::status(&failure));
        Ok(Response::new(replies.boxed()))
    }

    async fn register_querier(
        &self,
        request: Request<pb::RegisterQuerierRequest>,
    ) -> Result<Response<pb::RegisterQuerierReply>, Status> {
        let pb::RegisterQuerierRequest { cluster, querier } = request.into_inner();
        self.check_cluster(&cluster)?;
        let querier = querier.and_then(QuerierId::decode);
        self.0
            .registry
            .register(querier.ok_or_else(|| Status::invalid_argument("no valid querier"))?);
        Ok(Response::new(pb::RegisterQuerierReply {}))
    }

    async fn list_queriers(
        &self,
        request: Request<pb::ListQueriersRequest>,
    ) -> Result<Response<pb::ListQueriersReply>, Status> {
        self.check_cluster(&request.into_inner().cluster)?;
        let queriers = self.0.registry.list().into_iter().map(QuerierId::encode).collect();
        Ok(Response::new(pb::ListQueriersReply { queriers }))
    }
}

fn no_querier() -> Status {
    let text = "this node does not run the querier role";
    grpc::status(&Failure::new(FailureKind::Unavailable, FailureCause::NoQuerier.id(), text))
}
