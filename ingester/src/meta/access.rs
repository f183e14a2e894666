//! How a node has the meta group change something: by itself if it leads, else through whoever does.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use consensus::{Group, GroupError, Transport, TransportError};
use proto::meta::execute_answer::Outcome;
use proto::meta::meta_client::MetaClient;
use proto::meta::{Enrolled, ExecuteAnswer, ExecuteRequest};

use super::{Meta, MetaCommand, MetaReply};
use crate::control_plane::cluster_archive::MoveStatus;
use crate::control_plane::deletes::DeleteControl;
use crate::coordination::ha_pairs::HeardHaPairs;
use crate::coordination::records::EnlistedRulers;
use crate::coordination::scrapers::EnlistedGateways;
use crate::data_path::forwarding::progress::ForwardingProgress;
use crate::data_path::retention_agreement::RetentionAgreement;
use crate::meta::clock::OwnClock;
use crate::status::announcement::AnnouncedMerge;
use crate::status::health::NodeHealth;

/// How long the leader may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The meta group, wherever its leader is. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct MetaAccess {
    /// This node's replica.
    pub(crate) group: Arc<Group<Meta>>,
    /// Reaches the leader's node.
    pub(crate) transport: Transport,
    /// What this node tells others about the time.
    pub(crate) clock: OwnClock,
    /// How far the archive's move is that this node does.
    pub(crate) archive_move: MoveStatus,
    /// Whether the hand-over should read the store now.
    pub(crate) announced_merge: AnnouncedMerge,
    /// What drives deletes, if this node leads.
    pub(crate) deletes: Arc<DeleteControl>,
    /// The gateways that scrape, if this node leads.
    pub(crate) gateways: EnlistedGateways,
    /// The rulers, if this node leads the partition of the records.
    pub(crate) rulers: EnlistedRulers,
    /// How far remote storages have got with what this node leads.
    pub(crate) forwarding: ForwardingProgress,
    /// The HA pairs that gateways have heard, if this node leads.
    pub(crate) ha_pairs: HeardHaPairs,
    /// The retention that this node reports, once its partitions are open.
    pub(crate) retention: Arc<OnceLock<Arc<RetentionAgreement>>>,
    /// What this node reports of its health, and has heard of other processes.
    pub(crate) health: NodeHealth,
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
        let channel = self.transport.channel(node)?;
        let request =
            ExecuteRequest { cluster: self.transport.cluster().clone(), command: command.encode() };
        let mut client = MetaClient::new(channel);
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.execute(request)).await;
        let failed = |reason: String| AccessError::Leader { node, reason };
        let answer = answer.map_err(|_| failed("timed out".to_owned()))?;
        let answer = answer.map_err(|status| failed(status.message().to_owned()))?;
        Ok(MetaReply::from(answer.into_inner()))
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
