//! The other end of [`HaPairsClient`](crate::client::HaPairsClient).

use std::sync::Arc;

use async_trait::async_trait;
use proto::ha_pairs as pb;
use proto::ha_pairs::ha_pairs_server::{HaPairs, HaPairsServer};
use tonic::{Request, Response, Status};

use super::{check_cluster, malformed};
use crate::client::HaPairsNode;
use crate::topology::TopologyWatch;
use crate::wire::{MESSAGE_BYTES_MAX, decode_report, encode_elections, encode_pairs};

/// Serves what one node knows of HA pairs.
#[derive(Debug, Clone)]
pub struct HaPairsService {
    node: Arc<dyn HaPairsNode>,
    topology: TopologyWatch,
}

impl HaPairsService {
    /// A service to be mounted with [`chassis::grpc::mount`]. `topology` tells which cluster it belongs to.
    #[must_use]
    pub fn server(node: Arc<dyn HaPairsNode>, topology: TopologyWatch) -> HaPairsServer<Self> {
        HaPairsServer::new(Self { node, topology }).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[async_trait]
impl HaPairs for HaPairsService {
    async fn report(
        &self,
        request: Request<pb::ReportRequest>,
    ) -> Result<Response<pb::ReportReply>, Status> {
        let request = request.into_inner();
        check_cluster(&request.cluster, &self.topology)?;
        let report = decode_report(request).map_err(|error| malformed(&error))?;
        Ok(Response::new(encode_elections(self.node.report(report).await?)))
    }

    async fn list(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<pb::ListReply>, Status> {
        check_cluster(&request.into_inner().cluster, &self.topology)?;
        Ok(Response::new(encode_pairs(self.node.list().await?)))
    }

    async fn compare(
        &self,
        request: Request<pb::CompareRequest>,
    ) -> Result<Response<pb::CompareReply>, Status> {
        let pb::CompareRequest { cluster, gateway, samples } = request.into_inner();
        check_cluster(&cluster, &self.topology)?;
        let conflicts = self.node.compare(gateway, &samples).await?;
        Ok(Response::new(pb::CompareReply { conflicts }))
    }
}
