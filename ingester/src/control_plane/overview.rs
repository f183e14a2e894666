//! The cluster at a glance: what it has agreed on, and what each node says of its replicas right now.
//!
//! The node that is asked asks all the others. So the picture does not depend on who leads, and shows who
//! does not answer.

pub(crate) mod archive;
mod forwarding;
mod health;
mod reports;
mod rules;
mod scraping;
mod tasks;
mod watch;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use model::TimestampMs;
use model::machine::ReplicaLocation;
use proto::meta::{ReplicaReport, ReportAnswer};
use serde::{Deserialize, Serialize};

use crate::control_plane::clock;
use crate::control_plane::level;
use crate::control_plane::meta::access::MetaAccess;
use crate::control_plane::meta::table::{Duty, Partition, Table};
use crate::control_plane::placement;
use crate::data_path::partitions::LocalPartition;

pub use archive::ArchiveOverview;
pub use forwarding::ForwardingOverview;
pub use health::ProblemOverview;
use reports::ask_all;
pub(crate) use reports::{ask, ask_at, ask_briefly, report, report_all};
pub use rules::{RulerOverview, RulesOverview};
pub use scraping::{GatewayOverview, ScrapingOverview};
pub use tasks::{Task, Unit};
pub(crate) use watch::OverviewWatch;

/// A cluster as one of its nodes sees it; `GET /api/v1/status/cluster`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// The cluster's id.
    pub cluster: String,
    /// The node that was asked.
    pub node: u64,
    /// The feature level that all nodes have: what needs a higher one is refused.
    #[serde(default = "first_level")]
    pub level: u32,
    /// How many replicas a partition should have.
    pub replication_factor: u16,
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
    /// The partition that it is being made from, if it does not have its series to itself yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_from: Option<u32>,
    /// Samples before this instant are closed: they leave for the archive, or have left. `None` without an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_before_ms: Option<TimestampMs>,
    /// The end of the newest day that has left for the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<TimestampMs>,
    /// Whether it has a leader that no quorum answers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_leader_isolated: bool,
    /// The node whose shortage of disk space or memory keeps it from accepting writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes_refused_by: Option<u64>,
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
    /// How much has come of a checkpoint, while it gets one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_percent: Option<u8>,
    /// Whether it has long been behind although its node answers. Another node gets it, if there is one that can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_straggler: bool,
    /// Whether it lacks something that it had acknowledged, or did: it is made anew.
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
    level::FIRST
}

impl Overview {
    /// Asks every node what it has; `node` is this one, and has `here`.
    pub(crate) async fn gather(meta: &MetaAccess, node: u64, here: &[LocalPartition]) -> Self {
        let table = meta.group.machine().table();
        let awaits_archive =
            table.archive.location.is_none() && meta.health.awaits_archive.load(Ordering::Relaxed);
        Self { awaits_archive, ..Self::new(node, &table, &ask_all(meta, node, here, false).await) }
    }

    /// What the table and the nodes' reports say together. A node without a report is silent.
    fn new(node: u64, table: &Table, reports: &BTreeMap<u64, ReportAnswer>) -> Self {
        let mut slots = BTreeMap::<_, usize>::new();
        for run in table.slots.chunk_by(|left, right| left == right) {
            *slots.entry(run[0]).or_default() += run.len();
        }
        let overview = |known: &Partition| {
            let slots = slots.get(&known.id).copied().unwrap_or_default();
            PartitionOverview::new(known, slots, table, reports)
        };
        let partitions: Vec<PartitionOverview> = table.partitions.iter().map(overview).collect();
        let count = |node: u64, counts: &dyn Fn(ReplicaState) -> bool| {
            let replicas = partitions.iter().flat_map(|partition| &partition.replicas);
            replicas.filter(|replica| replica.node == node && counts(replica.state)).count()
        };
        let overview = |id: u64, address: &str, zone: &str, drains: bool| NodeOverview {
            node: id,
            address: address.to_owned(),
            zone: zone.to_owned(),
            level: reports.get(&id).map_or(table.level, |told| told.level.max(level::FIRST)),
            answers: reports.contains_key(&id),
            drains,
            replicas: count(id, &|state| state != ReplicaState::Leaves),
            leads: count(id, &|state| state == ReplicaState::Leads),
            clock_ahead_s: reports
                .get(&id)
                .map(|told| told.clock_ahead_ms)
                .filter(|ahead_ms| clock::is_wrong(*ahead_ms))
                .map(|ahead_ms| ahead_ms / 1_000),
            shortage: health::shortage(id, reports),
        };
        let there = table.nodes.iter().filter(|known| known.duty != Duty::Gone);
        let mut nodes: Vec<NodeOverview> = there
            .map(|known| {
                overview(known.id, &known.address, &known.zone, known.duty == Duty::Drains)
            })
            .collect();
        // A node that never had others is not on the list.
        if table.nodes.is_empty() {
            nodes.push(overview(node, "", "", false));
        }
        let cluster = uuid::Uuid::from_bytes(table.cluster).to_string();
        let level = nodes.iter().map(|node| node.level).min().unwrap_or(table.level);
        let archive = ArchiveOverview::new(&table.archive, reports);
        Self {
            cluster,
            node,
            level,
            replication_factor: table.replication,
            nodes,
            partitions,
            archive,
            awaits_archive: false,
            scraping: ScrapingOverview::new(table, reports),
            rules: RulesOverview::new(table, reports),
            forwarding: ForwardingOverview::all(reports),
            lacks_meta_quorum: health::lacks_meta_quorum(reports),
            refused_tenants: health::refused_tenants(reports),
            problems: ProblemOverview::all(reports),
        }
    }
}

impl PartitionOverview {
    fn new(
        partition: &Partition,
        slots: usize,
        table: &Table,
        reports: &BTreeMap<u64, ReportAnswer>,
    ) -> Self {
        let told = partition.all_replicas().filter_map(|replica| reported(replica, reports)?);
        let leaders: Vec<&ReplicaReport> = told.filter(|report| report.leads).collect();
        let straggles = |replica| leaders.iter().any(|leader| leader.stragglers.contains(&replica));
        let lags = |replica| {
            straggles(replica) || leaders.iter().any(|leader| leader.lagging.contains(&replica))
        };
        // One that receives a checkpoint is being reached.
        let is_unreachable = |report: &ReplicaReport| {
            report.arrived_bytes.is_none()
                && leaders.iter().any(|leader| leader.unreachable.contains(&report.replica))
        };
        let bytes = leaders.iter().map(|leader| leader.sealed_bytes).max().unwrap_or_default();
        let overview = |replica: &ReplicaLocation, is_leaving: bool| {
            let report = reported(replica, reports);
            let state = match report {
                None => ReplicaState::Silent,
                Some(Some(report)) if report.leads => ReplicaState::Leads,
                Some(_) if is_leaving => ReplicaState::Leaves,
                Some(Some(report)) if report.votes && is_unreachable(report) => {
                    ReplicaState::Silent
                }
                Some(Some(report)) if report.votes && lags(replica.id) => ReplicaState::Lags,
                Some(Some(report)) if report.votes => ReplicaState::Follows,
                Some(_) => ReplicaState::Joins,
            };
            let applied = report.flatten().and_then(|report| report.applied);
            // Less than all, until it is installed.
            let percent = |arrived: u64| {
                let percent = arrived.saturating_mul(100) / bytes.max(1);
                u8::try_from(percent).map_or(99, |percent| percent.min(99))
            };
            let arrived = report.flatten().and_then(|report| report.arrived_bytes);
            let copied_percent = arrived.map(percent);
            ReplicaOverview {
                node: replica.node,
                state,
                applied,
                copied_percent,
                is_straggler: straggles(replica.id),
                has_reverted: leaders.iter().any(|leader| leader.reverted.contains(&replica.id)),
            }
        };
        let lasting = placement::lasting(table, partition);
        let listed =
            partition.replicas.iter().map(|replica| overview(replica, !lasting.contains(replica)));
        let leave = partition.leaving.iter().map(|replica| overview(replica, true));
        let replicas: Vec<ReplicaOverview> = listed.chain(leave).collect();
        let series = leaders.iter().map(|leader| leader.series).max();
        let origin = table.splits.get(&partition.id).and_then(|split| split.origin);
        Self {
            partition: partition.id.0,
            series: series.unwrap_or_default(),
            slots,
            made_from: origin.map(|origin| origin.partition.0),
            // Nodes that are older than the archive tell nothing.
            closed_before_ms: leaders.iter().filter_map(|leader| leader.closed_before_ms).max(),
            left_ms: leaders.iter().filter_map(|leader| leader.left_ms).max(),
            is_leader_isolated: !leaders.is_empty() && leaders.iter().all(|it| it.lacks_quorum),
            writes_refused_by: health::refusing_node(&replicas, reports),
            replicas,
        }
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

/// What a replica's node says of it: nothing at all if it is silent, `Some(None)` if it does not have it.
fn reported<'a>(
    replica: &ReplicaLocation,
    reports: &'a BTreeMap<u64, ReportAnswer>,
) -> Option<Option<&'a ReplicaReport>> {
    let all = &reports.get(&replica.node)?.replicas;
    Some(all.iter().find(|report| report.replica == replica.id))
}

#[cfg(test)]
pub(crate) mod tests;
