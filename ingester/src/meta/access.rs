//! How a node has the meta group change something: by itself if it leads, else through whoever does.

use std::sync::Arc;
use std::time::Duration;

use chassis::grpc;
use consensus::{Group, GroupError, Transport, TransportError};
use model::{Failure, FailureKind, PartitionId};
use proto::ingester::LocateRequest;
use proto::ingester::ingester_client::IngesterClient;
use proto::meta::execute_answer::Outcome;
use proto::meta::meta_client::MetaClient;
use proto::meta::{Enrolled, ExecuteAnswer, ExecuteRequest};
use tokio::time::Instant;

use super::{Meta, MetaCommand, MetaReply};
use crate::fitness::Fitness;
use crate::meta::clock::OwnClock;
use crate::meta::table::{Duty, Table};

/// How long the leader may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node may take to hear of a change that it has asked for.
const NEWS_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval at which a pending request checks for a new leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time for which a change of a node's duty is retried, to outlast a transfer of leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The meta group, wherever its leader is. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct MetaAccess {
    /// This node's replica.
    pub(crate) group: Arc<Group<Meta>>,
    /// Reaches the leader's node.
    pub(crate) transport: Transport,
    /// What this node tells others about the time.
    pub(crate) clock: OwnClock,
    /// Which nodes are sick, and which links are broken.
    pub(crate) fitness: Fitness,
}

/// Why it is unknown whether a command took effect.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    /// This node leads, and its group failed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// Nobody leads, as far as this node knows.
    #[error("the meta group has no leader")]
    NoLeader,
    /// The leader's node has no address.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The leader did not do it, or did not say so.
    #[error("request to the meta group's leader on node {node} failed: {reason}")]
    Leader {
        /// Where the leader is.
        node: u64,
        /// What it said.
        reason: String,
    },
}

impl MetaAccess {
    /// Has `command` executed. All commands may be repeated.
    ///
    /// # Errors
    /// When it is unknown whether it took effect.
    pub(crate) async fn execute(&self, command: &MetaCommand) -> Result<MetaReply, AccessError> {
        if self.group.leads() {
            return Ok(self.group.execute(command.encode()).await?);
        }
        let node = self.group.leader_node().ok_or(AccessError::NoLeader)?;
        self.execute_on(node, command).await
    }

    /// The partitions in the routes, as of this call or later, however far this node's table lags.
    ///
    /// # Errors
    /// When no leader with a quorum responds.
    pub(crate) async fn confirmed_partitions(&self) -> Result<Vec<u32>, AccessError> {
        if self.group.leads() {
            self.group.ensure_linearizable().await?;
            let routes = self.group.machine().routes().current();
            return Ok(routes.partitions.iter().map(|it| it.id.0).collect());
        }
        let node = self.group.leader_node().ok_or(AccessError::NoLeader)?;
        // No node has this id, so nothing changes. A leader that has applied it has applied all earlier commands.
        self.execute_on(node, &MetaCommand::Assign { node: u64::MAX, duty: Duty::Serves }).await?;
        let request =
            LocateRequest { cluster: self.transport.cluster().clone(), partitions: Vec::new() };
        let mut client = IngesterClient::new(self.transport.channel(node)?);
        let view = tokio::time::timeout(ANSWER_TIMEOUT, client.locate(request)).await;
        let failed = |reason: String| AccessError::Leader { node, reason };
        let view = view.map_err(|_| failed("timed out".to_owned()))?;
        let view = view.map_err(|status| failed(status.message().to_owned()))?;
        Ok(view.into_inner().partitions.iter().map(|it| it.id).collect())
    }

    /// Waits until the last fence or resumption of partition `id` is on this node's disk, so that no restart goes back before it.
    ///
    /// # Errors
    /// When the checkpoint fails.
    pub(crate) async fn store_recovery(&self, id: PartitionId) -> Result<(), GroupError> {
        let machine = self.group.machine();
        let epoch = machine.with_table(|table| table.recoveries.get(&id).map_or(0, |it| it.epoch));
        // A checkpoint that was already in progress may have an older table.
        while machine.stored_epoch() < epoch {
            self.group.checkpoint().await?;
        }
        Ok(())
    }

    /// As [`Table::fence_epoch`], by this node's current table.
    pub(crate) fn fence_epoch(&self, id: PartitionId) -> Option<u64> {
        self.group.machine().with_table(|table: &Table| table.fence_epoch(id))
    }

    async fn execute_on(&self, node: u64, command: &MetaCommand) -> Result<MetaReply, AccessError> {
        let channel = self.transport.channel(node)?;
        let request = ExecuteRequest {
            cluster: self.transport.cluster().clone(),
            command: command.encode(),
            node: self.transport.node(),
        };
        let mut client = MetaClient::new(channel);
        let failed = |reason: String| AccessError::Leader { node, reason };
        let call = client.execute(grpc::traced(request));
        let answer = tokio::select! {
            biased;
            answer = tokio::time::timeout(ANSWER_TIMEOUT, call) => answer,
            // A frozen node keeps its connections, and writes may be waiting for a step of a split.
            () = self.await_successor(node) => return Err(failed("it no longer leads".to_owned())),
        };
        let answer = answer.map_err(|_| failed("timed out".to_owned()))?;
        let answer = answer.map_err(|status| failed(status.message().to_owned()))?;
        Ok(MetaReply::from(answer.into_inner()))
    }

    /// Completes when a node other than `node` is known to lead.
    async fn await_successor(&self, node: u64) {
        while self.group.leader_node().is_none_or(|leader| leader == node) {
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
    }

    /// Has the meta group change something, and waits a moment until this node has heard of it.
    ///
    /// # Errors
    /// When it has no leader.
    pub(crate) async fn propose(&self, command: &MetaCommand) -> Result<MetaReply, Failure> {
        let mut epoch = self.group.machine().epoch();
        // A draining leader transfers its leadership, just when the next node is drained or forgotten.
        let is_retried = matches!(command, MetaCommand::Assign { .. });
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        let mut reply = self.execute(command).await;
        while is_retried && reply.is_err() && Instant::now() < deadline {
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
            reply = self.execute(command).await;
        }
        let reply = reply.map_err(|error| {
            let text = format!("{error}; please retry");
            Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text)
        })?;
        if reply == MetaReply::Changed {
            // The caller checks the result on this node next, which may lag behind the leader.
            tokio::time::timeout(NEWS_TIMEOUT, epoch.changed()).await.ok();
        }
        Ok(reply)
    }
}

impl From<ExecuteAnswer> for MetaReply {
    fn from(answer: ExecuteAnswer) -> Self {
        match answer.outcome {
            Some(Outcome::HasChanged(true)) => Self::Changed,
            Some(Outcome::HasChanged(false)) => Self::Unchanged,
            Some(Outcome::Enrolled(Enrolled { node, replica })) => Self::Enrolled { node, replica },
            Some(Outcome::IsUnknown(_)) | None => Self::Unknown,
        }
    }
}

impl From<MetaReply> for ExecuteAnswer {
    fn from(reply: MetaReply) -> Self {
        let outcome = match reply {
            MetaReply::Changed => Outcome::HasChanged(true),
            MetaReply::Unchanged => Outcome::HasChanged(false),
            MetaReply::Unknown => Outcome::IsUnknown(true),
            MetaReply::Enrolled { node, replica } => Outcome::Enrolled(Enrolled { node, replica }),
        };
        Self { outcome: Some(outcome) }
    }
}
