//! Reaches the records of a cluster, wherever the partition is led whose log has them.
//!
//! Leaders are found, and calls are repeated, as for samples ([`super::router`]). A write can be repeated because one that
//! finds everything as it wants it changes nothing.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::jitter;
use futures::stream::{self, BoxStream, StreamExt};
use model::records::RecordRefusal;
use model::{Failure, FailureKind, PartitionId};
use proto::questions::{AskReply, AskRequest};
use proto::records as pb;
use tokio::time::Instant;
use tonic::Status;
use tracing::debug;

use super::cluster_client::Cluster;
use super::node::{IngesterNode, NodeError};
use super::reads::Consistency;
use crate::records::{
    RecordEvent, RecordSet, RecordWrite, RecordWriteError, Records, beyond_limit,
};

/// The partition whose log has the records: the one that every cluster has.
pub const RECORDS_PARTITION: PartitionId = PartitionId(0);

/// How long a ruler's lease is fresh after a renewal was sent that the leader has answered. Then the ruler starts nothing.
pub const FRESH_TIME: Duration = Duration::from_secs(2);
/// How long the leader waits after it has heard a ruler until others get its units.
pub const LEASE_TIME: Duration = Duration::from_secs(3);

/// Before a follower looks for the leader again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long a leader may say nothing. It says something every second.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(2);
/// After this long without a message, a follower reloads all records. The cluster may have started from older data in the
/// meantime, and reused the follower's revision. A leader change normally takes less time.
const RELOAD_AFTER: Duration = Duration::from_secs(5);
/// The longest wait for one event, which may contain all records.
const EVENT_TIMEOUT_MAX: Duration = Duration::from_secs(120);

/// News of records, as a node tells them. Without any, it says so every second by an event that changes nothing.
pub type RecordNews = BoxStream<'static, Result<RecordEvent, Failure>>;

/// The records of one node, which answers for them while it leads their partition. The ingester role implements it.
#[async_trait]
pub trait RecordsNode: Debug + Send + Sync + 'static {
    /// As [`Records::read`].
    ///
    /// # Errors
    /// Says whether another node may do better.
    async fn read(&self, prefix: &str) -> Result<RecordSet, NodeError>;

    /// As [`Records::write`].
    ///
    /// # Errors
    /// As [`RecordsNode::read`].
    async fn write(&self, write: RecordWrite) -> Result<Result<u64, RecordRefusal>, NodeError>;

    /// As [`Records::follow`], for somebody who has the records as of revision `known`. Ends with the node's leadership.
    ///
    /// # Errors
    /// As [`RecordsNode::read`].
    async fn follow(&self, prefix: &str, known: Option<u64>) -> Result<RecordNews, NodeError>;

    /// A ruler is there as long as it says so. Each message gets an answer; questions and news of its units come in between.
    ///
    /// # Errors
    /// As [`RecordsNode::read`]; also when another ruler has the name.
    async fn lease(
        &self,
        requests: BoxStream<'static, pb::LeaseRequest>,
    ) -> Result<BoxStream<'static, Result<pb::LeaseReply, Status>>, NodeError>;

    /// Asks all rulers but the caller.
    ///
    /// # Errors
    /// As [`RecordsNode::read`].
    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, NodeError>;
}

/// The records of a cluster. Clones share their connections.
#[derive(Debug, Clone)]
pub struct RecordsClient(pub(super) Cluster);

/// Follows records across leader changes.
struct Follower {
    client: RecordsClient,
    prefix: Arc<str>,
    known: Option<u64>,
    /// When the last message arrived.
    received_at: Instant,
    /// The wait for the next event. It doubles after each timeout, so that a large event arrives eventually.
    timeout: Duration,
    news: Option<RecordNews>,
}

impl RecordsClient {
    /// This node, if the process has an ingester.
    pub(super) fn local_id(&self) -> Option<u64> {
        let Cluster::Many(router) = &self.0 else { return None };
        router.local_id()
    }

    /// Makes `call` at the leader. It must be safe to repeat.
    ///
    /// # Errors
    /// When nobody leads, or the leader refuses for good.
    pub(super) async fn call<T, F>(
        &self,
        call: impl Fn(Arc<dyn RecordsNode>) -> F + Sync,
    ) -> Result<T, Failure>
    where
        T: Send,
        F: Future<Output = Result<T, NodeError>> + Send,
    {
        let router = match &self.0 {
            Cluster::Many(router) => router,
            Cluster::One(node) => {
                let records = records_of(&**node).map_err(NodeError::into_failure)?;
                return call(records).await.map_err(NodeError::into_failure);
            }
        };
        let call = |node: Arc<dyn IngesterNode>, _| {
            let calling = records_of(&*node).map(&call);
            async move { calling?.await }
        };
        let routed = router.call(vec![RECORDS_PARTITION], Consistency::Strong, &call).await;
        let mut routed = routed.map_err(NodeError::into_failure)?;
        routed.answers.pop().ok_or_else(|| routed.failure())
    }
}

#[async_trait]
impl Records for RecordsClient {
    async fn read(&self, prefix: &str) -> Result<RecordSet, Failure> {
        self.call(|node: Arc<dyn RecordsNode>| async move { node.read(prefix).await }).await
    }

    async fn write(&self, write: RecordWrite) -> Result<u64, RecordWriteError> {
        write.check_size().map_err(|limit| beyond_limit(&limit))?;
        let call = |node: Arc<dyn RecordsNode>| {
            let write = write.clone();
            async move { node.write(write).await }
        };
        Ok(self.call(call).await??)
    }

    fn follow(&self, prefix: &str) -> BoxStream<'static, RecordEvent> {
        let (client, prefix) = (self.clone(), prefix.into());
        let follower = Follower {
            client,
            prefix,
            known: None,
            received_at: Instant::now(),
            timeout: SILENCE_MAX,
            news: None,
        };
        let events = stream::unfold(follower, async |mut follower| {
            let event = follower.next().await;
            Some((event, follower))
        });
        events.boxed()
    }
}

impl Follower {
    /// The next event that changes something.
    async fn next(&mut self) -> RecordEvent {
        loop {
            let event = match self.hear().await {
                Ok(event) => event,
                Err(failure) => {
                    debug!(%failure, prefix = %self.prefix, "record watch failed; retrying with another leader");
                    jitter::sleep(RETRY_INTERVAL).await;
                    continue;
                }
            };
            match &event {
                RecordEvent::All(RecordSet { revision, .. }) => self.known = Some(*revision),
                RecordEvent::Changed { puts, deletes, revision } => {
                    self.known = Some(*revision);
                    if puts.is_empty() && deletes.is_empty() {
                        continue;
                    }
                }
            }
            return event;
        }
    }

    /// The next event from the leader. After a timeout or a failure, the next call opens a new stream.
    async fn hear(&mut self) -> Result<RecordEvent, Failure> {
        let mut news = match self.news.take() {
            Some(news) => news,
            None => {
                let prefix = &*self.prefix;
                let known = self.known;
                let received_at = self.received_at;
                let call = |node: Arc<dyn RecordsNode>| async move {
                    let known = known.filter(|_| received_at.elapsed() < RELOAD_AFTER);
                    node.follow(prefix, known).await
                };
                self.client.call(call).await?
            }
        };
        let event = tokio::time::timeout(self.timeout, news.next()).await;
        if event.is_err() {
            self.timeout = (self.timeout * 2).min(EVENT_TIMEOUT_MAX);
        }
        let event = event.ok().flatten().ok_or_else(|| lost("it stopped responding"))??;
        self.timeout = SILENCE_MAX;
        self.received_at = Instant::now();
        self.news = Some(news);
        Ok(event)
    }
}

fn records_of(node: &dyn IngesterNode) -> Result<Arc<dyn RecordsNode>, NodeError> {
    node.records().ok_or_else(|| {
        let text = "this ingester does not store records";
        NodeError::Final(Failure::new(FailureKind::Unsupported, "err-varve-newer-call", text))
    })
}

/// The leader cannot be heard.
pub(super) fn lost(why: &str) -> Failure {
    let partition = RECORDS_PARTITION.0;
    let text =
        format!("the leader of partition {partition} cannot be reached: {why}; please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
}
