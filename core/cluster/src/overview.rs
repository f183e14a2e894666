//! The status of a cluster, as `GET /api/v1/status/cluster` has it. An ingester assembles it from the meta group's table
//! and the reports of all nodes; commands and other processes read it.

mod archive;
mod forwarding;
pub mod health;
mod recovery;
mod rules;
mod scraping;
mod tasks;

use model::TimestampMs;
use serde::{Deserialize, Serialize};

pub use archive::{ArchiveOverview, LeaseState};
pub use forwarding::ForwardingOverview;
pub use health::ProblemOverview;
pub use recovery::{RecoveryOverview, remove_command};
pub use rules::{RulerOverview, RulesOverview};
pub use scraping::{GatewayOverview, ScrapingOverview};
pub use tasks::{Task, Unit};

/// A cluster as one of its nodes sees it; `GET /api/v1/status/cluster`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of a JSON response")]
pub struct Overview {
    /// The cluster's id.
    pub cluster: String,
    /// The node that was asked.
    pub node: u64,
    /// The feature level that all nodes have: what needs a higher one is refused.
    #[serde(default = "first_level")]
    pub level: u32,
    /// The oldest version to which the cluster can be downgraded. Versions up to 0.5.0 do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_version: Option<String>,
    /// How many replicas a partition should have.
    pub replication_factor: u16,
    /// Whether partitions are split and balanced automatically.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scales: bool,
    /// The nodes, ascending by id, without those that have left.
    pub nodes: Vec<NodeOverview>,
    /// The partitions, ascending by id.
    pub partitions: Vec<PartitionOverview>,
    /// Where old samples are. `None` without an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveOverview>,
    /// Whether the node that was asked has an `--archive.url`, which the cluster has not adopted yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_archive: bool,
    /// The gateways that have scrape jobs. `None` without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scraping: Option<ScrapingOverview>,
    /// The rulers. `None` without any rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<RulesOverview>,
    /// The remote storages that samples are forwarded to, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forwarding: Vec<ForwardingOverview>,
    /// Whether no node leads the meta group with a quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_meta_quorum: bool,
    /// The nodes that vote in the meta group. Empty if an older node was asked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub meta_voters: Vec<u64>,
    /// Nodes that were forgotten, and still vote in the meta group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten_voters: Vec<u64>,
    /// The tenants whose new series were refused recently.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused_tenants: Vec<String>,
    /// What is wrong with the processes, also with those that have no ingester. Ordered by kind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ProblemOverview>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeOverview {
    /// Its id.
    pub node: u64,
    /// Where other nodes reach it; empty for a node that has none.
    pub address: String,
    /// What it shares with nodes of the same zone.
    pub zone: String,
    /// Its feature level; while it does not answer, the least that it can have.
    #[serde(default = "first_level")]
    pub level: u32,
    /// Whether it answers.
    pub answers: bool,
    /// Whether it is giving its replicas away.
    pub drains: bool,
    /// How many replicas belong on it.
    pub replicas: usize,
    /// How many partitions it leads.
    pub leads: usize,
    /// By how many seconds its clock is ahead of most others, or behind if negative. `None` unless that is so much that
    /// it should lead nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_s: Option<i64>,
    /// What it refuses for lack of disk space or memory, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortage: Option<String>,
    /// The version of Varve that it runs. `None` if it does not answer, or is too old to report one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOverview {
    /// Its id.
    pub partition: u32,
    /// How many series live in it, by its leader's word.
    pub series: u64,
    /// How many hash slots it owns. 0 until the split that creates it is complete, and if an older node was asked.
    #[serde(default)]
    pub slots: usize,
    /// The keys for which it owns these slots, as [`model::KeyRange`] prints them. `None` for all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
    /// Its share of the cluster's load, in millionths. `None` without scaling, and until its split is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_ppm: Option<u32>,
    /// The partition that it is being made from, if it does not have its series to itself yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_from: Option<u32>,
    /// Samples before this instant are closed: they leave for the archive, or have left. `None` without an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_before_ms: Option<TimestampMs>,
    /// The end of the newest day that has left for the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<TimestampMs>,
    /// Whether it has a leader that no quorum answers. Also set if a split has confirmed it, and it has no leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_leader_isolated: bool,
    /// The node whose shortage of disk space or memory keeps it from accepting writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes_refused_by: Option<u64>,
    /// The last recovery from a lost quorum, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryOverview>,
    /// Where it lives: first the node that should lead it, last those that it is leaving.
    pub replicas: Vec<ReplicaOverview>,
}

/// One replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaOverview {
    /// The node that it is on.
    pub node: u64,
    /// What it does.
    pub state: ReplicaState,
    /// The newest entry of the partition's log that it has applied; `None` while it has none, or is silent.
    pub applied: Option<u64>,
    /// The time of its newest sample. `None` without samples, and if its node does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_ms: Option<TimestampMs>,
    /// How much has come of a checkpoint, while it gets one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_percent: Option<u8>,
    /// Whether it has long been behind although its node answers. Another node gets it, if there is one that can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_straggler: bool,
    /// Whether it has ever lost entries that it had acknowledged. Such a replica is rebuilt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_reverted: bool,
}

/// What a replica does for its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaState {
    /// It takes the writes, and answers for the partition.
    Leads,
    /// It has what the leader has, and votes.
    Follows,
    /// It votes, but was away or is slow, and is getting what it lacks.
    Lags,
    /// It is getting what the others have.
    Joins,
    /// It will be deleted once the others can do without it.
    Leaves,
    /// Its node does not answer, or the leader cannot reach it.
    Silent,
}

/// The level of nodes that tell none.
const fn first_level() -> u32 {
    1
}

impl PartitionOverview {
    /// Whether it has given away its series, to hold only the cluster's records.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        self.partition == 0 && self.keys.as_deref() == Some("0000000000000000-0000000000000000")
    }

    /// Whether it has a leader that a quorum answers.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        !self.is_leader_isolated
            && self.replicas.iter().any(|replica| replica.state == ReplicaState::Leads)
    }

    /// Whether its replicas are changing.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        let changes = |state| matches!(state, ReplicaState::Joins | ReplicaState::Leaves);
        self.replicas.iter().any(|replica| changes(replica.state))
    }
}
