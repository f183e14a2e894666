//! Tells the leader of the meta group which replicas of HA pairs have sent something, and hears which are elected.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::grpc::{self, Dialer};
use chassis::jitter;
use model::{Failure, FailureKind};
use proto::ha_pairs as pb;
use proto::ha_pairs::ha_pairs_client::HaPairsClient as Calls;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::meta_leader::{MetaLeader, RETRY_INTERVAL};
use crate::ha_pairs::{HaPair, HaPairStatus, HaReport};
use crate::origins::OriginSample;
use crate::topology::TopologyWatch;
use crate::wire::{ClusterId, MESSAGE_BYTES_MAX, decode_elections, decode_pairs, encode_report};

/// Calls until the leader has to have been found.
const CALLS_MAX: u32 = 8;
/// How long a node may take to answer one.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What a node that leads the meta group knows of HA pairs. Others refuse with [`not_leader`](super::not_leader).
#[async_trait]
pub trait HaPairsNode: Debug + Send + Sync + 'static {
    /// Notes whom a gateway has heard, and has replicas elected where that is due. What it answers is in the order of the
    /// sightings, and `None` where the tenant has too many pairs.
    ///
    /// # Errors
    /// When another node leads, or some node of the cluster does not know HA pairs.
    async fn report(&self, report: HaReport) -> Result<Vec<Option<HaPairStatus>>, Status>;

    /// All pairs, in order.
    ///
    /// # Errors
    /// When another node leads.
    async fn list(&self) -> Result<Vec<(HaPair, HaPairStatus)>, Status>;

    /// As [`OriginTable::compare`](crate::origins::OriginTable::compare).
    ///
    /// # Errors
    /// When another node leads.
    async fn compare(&self, gateway: u64, samples: &[OriginSample]) -> Result<Vec<u64>, Status>;
}

/// Calls whichever node leads the meta group. Clones share what they have found out.
#[derive(Debug, Clone)]
pub struct HaPairsClient {
    leader: MetaLeader<Arc<dyn HaPairsNode>>,
}

/// Why nobody says who is elected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HaPairsError {
    /// The leader of the meta group does not answer, or there is none.
    #[error("the leader of the meta group is not responding: {0}")]
    Away(String),
    /// The cluster has nodes of a version without HA pairs.
    #[error("{0}")]
    Unsupported(String),
}

/// Another node.
#[derive(Debug)]
struct RemoteHaPairs {
    node: u64,
    cluster: ClusterId,
    calls: Calls<Channel>,
}

impl HaPairsClient {
    /// A client that follows `topology`. `local` is this node with its id, if it is one; `dialer` reaches the others.
    #[must_use]
    pub fn new(
        topology: TopologyWatch,
        local: Option<(u64, Arc<dyn HaPairsNode>)>,
        dialer: Dialer,
    ) -> Self {
        Self { leader: MetaLeader::new(topology, local, dialer) }
    }

    /// Says whom this process has heard. What it hears is in the order of the sightings, and `None` where the tenant has too
    /// many pairs.
    ///
    /// # Errors
    /// When nobody leads the meta group, or the cluster does not know HA pairs yet.
    pub async fn report(
        &self,
        report: &HaReport,
    ) -> Result<Vec<Option<HaPairStatus>>, HaPairsError> {
        let call = |node: Arc<dyn HaPairsNode>| async move { node.report(report.clone()).await };
        self.call(call).await
    }

    /// All pairs of the cluster, in order.
    ///
    /// # Errors
    /// As [`HaPairsClient::report`].
    pub async fn list(&self) -> Result<Vec<(HaPair, HaPairStatus)>, HaPairsError> {
        self.call(|node: Arc<dyn HaPairsNode>| async move { node.list().await }).await
    }

    /// Sends samples of this process' input, and returns the keys that [conflict](crate::origins) with those of other gateways.
    ///
    /// # Errors
    /// When nobody leads the meta group, or its leader has an older version.
    pub async fn compare(
        &self,
        gateway: u64,
        samples: &[OriginSample],
    ) -> Result<Vec<u64>, HaPairsError> {
        self.call(|node: Arc<dyn HaPairsNode>| async move { node.compare(gateway, samples).await })
            .await
    }

    /// Calls one node after the other until the leader answers.
    async fn call<T, F>(
        &self,
        call: impl Fn(Arc<dyn HaPairsNode>) -> F + Sync,
    ) -> Result<T, HaPairsError>
    where
        F: Future<Output = Result<T, Status>> + Send,
    {
        let mut reason = String::new();
        for attempt in 0..CALLS_MAX {
            if attempt > 0 {
                jitter::sleep(RETRY_INTERVAL).await;
            }
            let (id, node) = match self.next() {
                Ok(next) => next,
                Err(status) => {
                    status.message().clone_into(&mut reason);
                    continue;
                }
            };
            let called = tokio::time::timeout(ANSWER_TIMEOUT, call(node)).await;
            let silent = |_| Err(Status::deadline_exceeded(format!("node {id} is not responding")));
            let called = called.unwrap_or_else(silent);
            self.leader.learn(id, called.as_ref().err());
            match called {
                Ok(answer) => return Ok(answer),
                Err(status) if is_unsupported(&status) => {
                    return Err(HaPairsError::Unsupported(status.message().to_owned()));
                }
                Err(status) => status.message().clone_into(&mut reason),
            }
        }
        Err(HaPairsError::Away(reason))
    }

    /// The node to be called next.
    fn next(&self) -> Result<(u64, Arc<dyn HaPairsNode>), Status> {
        self.leader.next(|node, channel| {
            let calls = Calls::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let cluster = self.leader.topology().current().cluster;
            Arc::new(RemoteHaPairs { node, cluster, calls }) as Arc<dyn HaPairsNode>
        })
    }
}

impl From<HaPairsError> for Failure {
    fn from(error: HaPairsError) -> Self {
        Self::new(FailureKind::Unavailable, "err-varve-no-ha-election", error.to_string())
    }
}

#[async_trait]
impl HaPairsNode for RemoteHaPairs {
    async fn report(&self, report: HaReport) -> Result<Vec<Option<HaPairStatus>>, Status> {
        let request = encode_report(self.cluster, &report);
        let reply = self.calls.clone().report(request).await?.into_inner();
        let elections = decode_elections(reply, report.sightings.len());
        elections.map_err(|error| grpc::status(&error.of_answer(self.node)))
    }

    async fn list(&self) -> Result<Vec<(HaPair, HaPairStatus)>, Status> {
        let request = pb::ListRequest { cluster: Bytes::copy_from_slice(&self.cluster) };
        let reply = self.calls.clone().list(grpc::traced(request)).await?.into_inner();
        decode_pairs(reply).map_err(|error| grpc::status(&error.of_answer(self.node)))
    }

    async fn compare(&self, gateway: u64, samples: &[OriginSample]) -> Result<Vec<u64>, Status> {
        let cluster = Bytes::copy_from_slice(&self.cluster);
        let request = pb::CompareRequest { cluster, gateway, samples: samples.to_vec() };
        Ok(self.calls.clone().compare(request).await?.into_inner().conflicts)
    }
}

/// Whether the leader is too old for HA pairs, or knows a node that is.
fn is_unsupported(status: &Status) -> bool {
    matches!(status.code(), Code::Unimplemented | Code::FailedPrecondition)
}
