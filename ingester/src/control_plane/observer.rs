//! What a process without an ingester tells about the cluster: what one of the nodes says that it asks.
//!
//! It only looks. An order changes what replicas are where, for which its certificate is not good; so it says who
//! takes orders.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use axum::extract::State;
use axum::http::Extensions;
use axum::response::Response;
use axum::routing::{get, post};
use bytes::Bytes;
use chassis::access::Right;
use chassis::grpc::{self, Dialer};
use chassis::problems::Problems;
use chassis::{Routes, status, tenant};
use cluster::overview::{LeaseState, Overview, Task};
use cluster::{Topology, TopologyWatch};
use cluster_archive::ClusterObserver;
use model::{Failure, FailureKind};
use proto::meta::meta_client::MetaClient;
use proto::meta::{AnnounceMergeRequest, OverviewRequest};
use tonic::transport::Channel;

use crate::control_plane::succession::{self, OtherCluster};
use crate::fitness::{Fitness, STANDALONE};
use crate::level;
use crate::status::levels::demand;
use crate::status::reported;

/// How long one node may take. It waits for a second for those that are silent.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// More than thousands of nodes have to tell.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Nodes that are asked before the caller is told that none answers.
const NODES_MAX: usize = 3;

/// Sees a cluster from outside.
#[derive(Debug, Clone)]
pub struct Observer {
    topology: TopologyWatch,
    pub(crate) dialer: Dialer,
    pub(crate) fitness: Fitness,
    /// The name and the problems of this process, which it reports with each question.
    process: Option<(String, Problems)>,
    /// `--cluster.peers`.
    peers: Vec<String>,
}

impl Observer {
    /// Asks the nodes that `topology` know.
    #[must_use]
    pub fn new(topology: TopologyWatch, dialer: Dialer) -> Self {
        let fitness = Fitness::new(STANDALONE, topology.clone());
        Self { topology, dialer, fitness, process: None, peers: Vec::new() }
    }

    /// The same, reporting the `problems` of this process under its `name`: nodes cannot call a process without an ingester.
    #[must_use]
    pub fn reporting(self, name: String, problems: Problems) -> Self {
        Self { process: Some((name, problems)), ..self }
    }

    /// The same, able to notice that the nodes at `peers` belong to another cluster now.
    #[must_use]
    pub fn with_peers(self, peers: Vec<String>) -> Self {
        Self { peers, ..self }
    }

    /// The cluster that has taken the place of this one, if any.
    pub(crate) async fn other_cluster(&self) -> Option<OtherCluster> {
        succession::other_cluster(&self.topology.current(), &self.peers, &self.dialer).await
    }

    /// The routes at which an ingester tells about its cluster.
    pub fn router(self) -> Routes {
        Routes::new()
            .route("/api/v1/status/cluster", Right::Cluster, get(overview))
            .route("/api/v1/cluster/{order}", Right::Admin, post(refuse))
            .with_state(self)
    }

    /// Channels to the nodes that are most likely to respond.
    pub(crate) fn channels(&self) -> Vec<Channel> {
        let topology = self.topology.current();
        candidates(&topology)
            .into_iter()
            .filter_map(|(_, address)| self.dialer.channel(address).ok())
            .collect()
    }

    /// What takes a while in the cluster.
    ///
    /// # Errors
    /// When no node tells.
    pub async fn tasks(&self) -> Result<Vec<Task>, Failure> {
        Ok(self.gather().await?.tasks())
    }

    /// As [`crate::Ingester::check_import_level`]. Nodes that are down do not count, since the level may be raised already.
    ///
    /// # Errors
    /// When a node lacks the level, or none responds.
    pub async fn check_import_level(&self) -> Result<(), Failure> {
        let mut overview = self.gather().await?;
        overview.nodes.retain(|node| node.answers);
        demand(&overview, level::REACH)
    }

    /// As [`crate::Ingester::announce_merge`], through the first node that responds.
    ///
    /// # Errors
    /// The same, and when no node responds.
    pub async fn announce_merge(&self, merge: u64) -> Result<bool, Failure> {
        let (topology, mut reasons) = (self.topology.current(), Vec::new());
        for (node, address) in candidates(&topology) {
            let Ok(mut client) = self.dialer.channel(address).map(MetaClient::new) else {
                continue;
            };
            let cluster = Bytes::copy_from_slice(&topology.cluster);
            let call =
                client.announce_merge(AnnounceMergeRequest { cluster, merge, is_relayed: false });
            let reason = match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
                Ok(Ok(response)) => return Ok(response.into_inner().is_received),
                Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => {
                    "it runs an older version; upgrade it first".to_owned()
                }
                Ok(Err(status)) => match grpc::failure(&status) {
                    Some(failure) => return Err(failure),
                    None => status.message().to_owned(),
                },
                Err(_) => format!("no response within {ANSWER_TIMEOUT:?}"),
            };
            reasons.push(format!("node {node} at {address}: {reason}"));
        }
        let text = format!("no node could be notified of the import ({})", reasons.join("; "));
        Err(Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text))
    }

    /// Why this process should not start yet, if ingesters are to be upgraded before it. Nodes that are down do not count:
    /// the loss of one must not keep other processes from restarting.
    pub async fn pending_upgrade(&self) -> Option<String> {
        let nodes = match self.gather().await {
            Ok(overview) => overview.nodes,
            Err(failure) => return Some(failure.message.into_owned()),
        };
        let older = nodes.iter().find(|node| node.answers && node.level < level::NEWEST)?;
        Some(format!(
            "waiting for the upgrade of node {} at {} from feature level {} to {} (--cluster.wait-for-upgrade)",
            older.node,
            older.address,
            older.level,
            level::NEWEST
        ))
    }

    /// The cluster as the first node sees it that answers.
    async fn gather(&self) -> Result<Overview, Failure> {
        self.gather_until(|_| true, false).await
    }

    /// The first view of the cluster that `is_enough`; if there is none, the first one at all. If the caller
    /// `accepts_recent` views, that of a healthy cluster may be seconds old, and only its health is reliable.
    ///
    /// # Errors
    /// When no node answers.
    pub(crate) async fn gather_until(
        &self,
        is_enough: fn(&Overview) -> bool,
        accepts_recent: bool,
    ) -> Result<Overview, Failure> {
        let topology = self.topology.current();
        let (mut first, mut reasons) = (None, Vec::new());
        for (node, address) in candidates(&topology) {
            match self.ask(topology.cluster, address, accepts_recent).await {
                Ok(overview) if is_enough(&overview) => return Ok(overview),
                Ok(overview) => first = first.or(Some(overview)),
                Err(reason) => reasons.push(format!("node {node} at {address}: {reason}")),
            }
        }
        let text = format!("no node returned the cluster status ({})", reasons.join("; "));
        first.ok_or_else(|| {
            Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
        })
    }

    async fn ask(
        &self,
        cluster: [u8; 16],
        address: &str,
        accepts_recent: bool,
    ) -> Result<Overview, String> {
        let channel = self.dialer.channel(address).map_err(|error| error.to_string())?;
        let mut client = MetaClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        let own = self.process.as_ref();
        let own = own.map(|(name, problems)| (name.clone(), reported::of(name, problems)));
        let (process, problems) = own.unwrap_or_default();
        let cluster = Bytes::copy_from_slice(&cluster);
        let link_faults = self.fitness.report();
        let request = OverviewRequest { cluster, process, problems, accepts_recent, link_faults };
        let answer =
            tokio::time::timeout(ANSWER_TIMEOUT, client.overview(grpc::traced(request))).await;
        let answer = answer.map_err(|_| format!("no response within {ANSWER_TIMEOUT:?}"))?;
        let answer = answer.map_err(|status| status.message().to_owned())?.into_inner();
        serde_json::from_slice(&answer.json).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl ClusterObserver for Observer {
    fn topology(&self) -> &TopologyWatch {
        &self.topology
    }

    fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    async fn leases(&self) -> LeaseState {
        let overview = self.gather_until(|it| it.leases() != LeaseState::Undecided, false).await;
        overview.map(|it| it.leases()).unwrap_or_default()
    }
}

/// Whom to ask, and where: first those who lead something, since a node that is lost does so for a second at most.
fn candidates(topology: &Topology) -> Vec<(u64, &str)> {
    let leaders: BTreeSet<u64> =
        topology.partitions.iter().filter_map(|partition| partition.leader).collect();
    let nodes = topology.nodes.iter().map(|(id, place)| (*id, place.address.as_str()));
    let (mut first, rest): (Vec<_>, Vec<_>) = nodes.partition(|(id, _)| leaders.contains(id));
    first.extend(rest);
    first.truncate(NODES_MAX);
    first
}

async fn overview(State(observer): State<Observer>, extensions: Extensions) -> Response {
    status::api(observer.gather().await.map(|it| it.restricted_to(tenant::scope(&extensions))))
}

async fn refuse(State(observer): State<Observer>) -> Response {
    let topology = observer.topology.current();
    let nodes = candidates(&topology).into_iter().map(|(node, address)| {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        format!("node {node} on {host}")
    });
    let text = format!(
        "this process has no ingester and does not accept cluster commands; set --url to a process that has one: {}",
        nodes.collect::<Vec<_>>().join(", ")
    );
    status::api_error(&Failure::new(FailureKind::Invalid, "err-varve-order-refused", text))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use cluster::{NodeLocation, PartitionReplicas};
    use model::PartitionId;

    use super::*;

    #[test]
    fn those_are_asked_first_who_lead_something() {
        let node =
            |id: u64| (id, NodeLocation { address: format!("n{id}:9095"), zone: String::new() });
        let partition = |id, leader| PartitionReplicas {
            id: PartitionId(id),
            leader,
            term: 1,
            nodes: vec![1, 2, 3, 4, 5],
        };
        let topology = Topology {
            cluster: [7; 16],
            nodes: BTreeMap::from_iter((1..=5).map(node)),
            partitions: vec![partition(0, Some(4)), partition(1, None), partition(2, Some(3))],
            ..Topology::default()
        };
        assert_eq!(candidates(&topology), [(3, "n3:9095"), (4, "n4:9095"), (1, "n1:9095")]);
    }
}
