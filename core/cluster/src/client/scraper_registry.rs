//! Reaches the node that knows which gateways scrape: the leader of the meta group.
//!
//! Any node can be asked first. One that does not lead names the leader, which the next call goes to.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::grpc::{self, Dialer};
use chassis::jitter;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use model::{Failure, FailureKind};
use proto::questions::{AskReply, AskRequest};
use proto::scrapers as pb;
use proto::scrapers::scrapers_client::ScrapersClient as Calls;
use tonic::Status;
use tonic::transport::Channel;

use super::meta_leader::{MetaLeader, RETRY_INTERVAL};
use super::questions::{MESSAGE_BYTES_MAX, read};
use super::session::Requests;
use crate::scrapers::ScrapersOfCluster;
use crate::topology::TopologyWatch;

/// Calls until the leader has to have been found.
const CALLS_MAX: u32 = 8;
/// How long the leader may take to ask all gateways. It waits for less.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(8);

/// What a node that leads the meta group does for gateways. Others refuse with [`not_leader`](super::not_leader).
#[async_trait]
pub trait ScraperRegistry: Debug + Send + Sync + 'static {
    /// A gateway is there as long as it says so. Each message gets an answer, and questions come in between.
    ///
    /// # Errors
    /// When another node leads, or another gateway has the name.
    async fn enlist(
        &self,
        requests: BoxStream<'static, pb::EnlistRequest>,
    ) -> Result<BoxStream<'static, Result<pb::EnlistReply, Status>>, Status>;

    /// Asks all gateways but the caller.
    ///
    /// # Errors
    /// When another node leads.
    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, Status>;
}

/// Calls whichever node leads the meta group. Clones share what they have found out.
#[derive(Debug, Clone)]
pub struct ScrapersClient {
    leader: MetaLeader<Arc<dyn ScraperRegistry>>,
    /// The gateway of this process, if it has one that scrapes.
    gateway: Arc<str>,
}

/// Another node.
#[derive(Debug)]
struct RemoteRegistry(Calls<Channel>);

impl ScrapersClient {
    /// A client that follows `topology`. `local` is this node with its id, if it is one; `dialer` reaches the others.
    #[must_use]
    pub fn new(
        topology: TopologyWatch,
        local: Option<(u64, Arc<dyn ScraperRegistry>)>,
        dialer: Dialer,
    ) -> Self {
        Self { leader: MetaLeader::new(topology, local, dialer), gateway: "".into() }
    }

    /// This node, if the process has an ingester.
    pub(super) fn local_id(&self) -> Option<u64> {
        self.leader.local_id()
    }

    /// The same client for a gateway.
    pub(super) fn of_gateway(&self, name: &Arc<str>) -> Self {
        Self { gateway: Arc::clone(name), ..self.clone() }
    }

    /// The cluster, as this process knows it.
    pub(super) const fn topology(&self) -> &TopologyWatch {
        self.leader.topology()
    }

    /// One attempt to enlist: with a leader that is not known yet, it takes several.
    pub(super) async fn enlist(
        &self,
        requests: BoxStream<'static, pb::EnlistRequest>,
    ) -> Result<BoxStream<'static, Result<pb::EnlistReply, Status>>, Status> {
        let (node, registry) = self.next()?;
        let replies = registry.enlist(requests).await;
        self.leader.learn(node, replies.as_ref().err());
        replies
    }

    async fn ask_leader(
        &self,
        question: Bytes,
        only: &[String],
    ) -> Result<Vec<(String, Result<Bytes, Failure>)>, Status> {
        let cluster = Bytes::copy_from_slice(&self.topology().current().cluster);
        let name = self.gateway.to_string();
        let request = AskRequest { cluster, name, question, only: only.to_vec() };
        let (node, registry) = self.next()?;
        let replies = registry.ask(request).await;
        self.leader.learn(node, replies.as_ref().err());
        let answer = |reply| {
            let (name, answer) = read(reply);
            let answer = answer.map_err(|reason| unreachable(&name, &reason));
            (name, answer)
        };
        replies?.map_ok(answer).try_collect().await
    }

    /// The node to be called next.
    fn next(&self) -> Result<(u64, Arc<dyn ScraperRegistry>), Status> {
        self.leader.next(|_, channel| {
            let calls = Calls::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            Arc::new(RemoteRegistry(calls)) as Arc<dyn ScraperRegistry>
        })
    }
}

#[async_trait]
impl ScrapersOfCluster for ScrapersClient {
    async fn ask(&self, question: Bytes, only: &[String]) -> Vec<(String, Result<Bytes, Failure>)> {
        let mut others = only.to_vec();
        if only.is_empty() {
            let topology = self.topology().current();
            let listed = topology.scrapers.lists.last().into_iter().flat_map(|list| list.names());
            others.extend(listed.filter(|name| **name != self.gateway).map(ToString::to_string));
        }
        if others.is_empty() {
            return Vec::new();
        }
        let (mut answers, mut reason) = (Vec::new(), "it is not responding".to_owned());
        let mut kind = FailureKind::Unavailable;
        for _ in 0..CALLS_MAX {
            let asking = self.ask_leader(question.clone(), only);
            match tokio::time::timeout(ANSWERS_TIMEOUT, asking).await {
                Ok(Ok(all)) => {
                    // The last gateway stays listed after it has left, since no other takes its targets.
                    "it is not running, or has no scrape jobs".clone_into(&mut reason);
                    (answers, kind) = (all, FailureKind::NotFound);
                    break;
                }
                Ok(Err(status)) => status.message().clone_into(&mut reason),
                Err(_) => break,
            }
            jitter::sleep(RETRY_INTERVAL).await;
        }
        answers.retain(|(name, _)| only.is_empty() || only.contains(name));
        for name in others {
            if answers.iter().all(|(known, _)| *known != name) {
                let mut failure = unreachable(&name, &reason);
                failure.kind = kind;
                answers.push((name, Err(failure)));
            }
        }
        answers.sort_by(|(left, _), (right, _)| left.cmp(right));
        answers
    }
}

#[async_trait]
impl ScraperRegistry for RemoteRegistry {
    async fn enlist(
        &self,
        requests: BoxStream<'static, pb::EnlistRequest>,
    ) -> Result<BoxStream<'static, Result<pb::EnlistReply, Status>>, Status> {
        Ok(self.0.clone().enlist(Requests(requests)).await?.into_inner().boxed())
    }

    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, Status> {
        Ok(self.0.clone().ask(grpc::traced(request)).await?.into_inner().boxed())
    }
}

fn unreachable(name: &str, reason: &str) -> Failure {
    let text = format!("gateway {name} did not report its targets: {reason}");
    Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
}
