//! The cluster at a glance: what it has agreed on, and what each node says of its replicas right now.
//!
//! The node that is asked asks all the others. So the picture does not depend on who leads, and shows who
//! does not answer.

mod collector;
mod recent;
mod reports;
mod watch;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use cluster::overview::{
    ArchiveOverview, ForwardingOverview, NodeOverview, Overview, PartitionOverview,
    ProblemOverview, RecoveryOverview, ReplicaOverview, ReplicaState, RulesOverview,
    ScrapingOverview, health,
};
use model::machine::ReplicaLocation;
use proto::meta::{ReplicaReport, ReportAnswer};

use super::NodeStatus;
use crate::level;
use crate::meta::placement::load::{self, Loads, Usage};
use crate::meta::recovery::RecoveryStage;
use crate::meta::scrapers::ClusterFeature;
use crate::meta::table::{Duty, Partition, Table};
use crate::meta::{clock, placement};
use reports::ask_all;

pub(crate) use collector::ReportCollector;
pub(crate) use recent::RecentOverview;
pub(crate) use reports::{ask, ask_at, ask_briefly, ask_each, digest, report_all};
pub(crate) use watch::OverviewWatch;

/// The kind of problem of a node that runs below the cluster's feature level. Other nodes report it, because that one cannot.
pub const VERSION_TOO_OLD: &str = "version_too_old";

impl NodeStatus {
    /// The cluster, as far as its nodes answer within a moment.
    pub(crate) async fn overview(&self) -> Overview {
        let table = self.meta.group.machine().table();
        let awaits_archive = table.archive.location.is_none()
            && self.health.archive.awaits_archive.load(Ordering::Relaxed);
        let meta_voters: Vec<u64> = self.meta.group.members().voters.into_values().collect();
        let mut forgotten_voters = meta_voters.clone();
        forgotten_voters.retain(|node| table.node(*node).is_some_and(|it| it.duty == Duty::Gone));
        Overview {
            awaits_archive,
            meta_voters,
            forgotten_voters,
            ..assemble(self.health.node, &table, &ask_all(self, false).await)
        }
    }
}

/// What the table and the nodes' reports say together. A node without a report is silent.
fn assemble(node: u64, table: &Table, reports: &BTreeMap<u64, ReportAnswer>) -> Overview {
    let loads = loads(table, reports);
    let overview = |known: &Partition| PartitionOverview {
        load_ppm: loads.get(&known.id).copied().map(millionths),
        ..assemble_partition(known, table, reports)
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
        version: reports.get(&id).map(|it| it.version.clone()).filter(|it| !it.is_empty()),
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
        .map(|known| overview(known.id, &known.address, &known.zone, known.duty == Duty::Drains))
        .collect();
    // A node that never had others is not on the list.
    if table.nodes.is_empty() {
        nodes.push(overview(node, "", "", false));
    }
    let cluster = uuid::Uuid::from_bytes(table.cluster).to_string();
    let level = nodes.iter().map(|node| node.level).min().unwrap_or(table.level);
    let archive = ArchiveOverview::new(&table.archive, reports, level::NOTICES);
    let mut problems = ProblemOverview::all(reports);
    problems.extend(nodes.iter().filter_map(|node| too_old(node, table.level)));
    let overview = Overview {
        cluster,
        node,
        level,
        oldest_version: level::oldest_version(table.level).map(str::to_owned),
        replication_factor: table.replication,
        scales: table.scales(),
        nodes,
        partitions,
        archive,
        awaits_archive: false,
        scraping: ScrapingOverview::new(table.enabled.contains(&ClusterFeature::Scraping), reports),
        rules: RulesOverview::new(table.enabled.contains(&ClusterFeature::Rules), reports),
        forwarding: ForwardingOverview::all(reports),
        lacks_meta_quorum: health::lacks_meta_quorum(reports),
        meta_voters: Vec::new(),
        forgotten_voters: Vec::new(),
        refused_tenants: health::refused_tenants(reports),
        problems,
    };
    overview.without_false_outages()
}

/// An older version starts on a node that has not stored the cluster's `level` yet.
fn too_old(node: &NodeOverview, level: u32) -> Option<ProblemOverview> {
    (node.level < level).then(|| ProblemOverview {
        process: ProblemOverview::node_name(node.node),
        kind: VERSION_TOO_OLD.to_owned(),
        message: format!(
            "its version has feature level {}, but the cluster uses level {level}, so it receives no cluster \
             updates; restart it with the same version as the other nodes",
            node.level
        ),
    })
}

fn assemble_partition(
    partition: &Partition,
    table: &Table,
    reports: &BTreeMap<u64, ReportAnswer>,
) -> PartitionOverview {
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
            Some(Some(report)) if report.votes && is_unreachable(report) => ReplicaState::Silent,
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
            newest_ms: report.flatten().and_then(|report| report.newest_ms),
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
    // Queries need a partition from its confirmation on, so a split must not hide that it has no quorum.
    let needs_quorum = !leaders.is_empty() || origin.is_some_and(|origin| origin.is_copied);
    let region = table.regions.get(&partition.id);
    PartitionOverview {
        partition: partition.id.0,
        series: series.unwrap_or_default(),
        slots: region.map_or(0, |region| region.slots().count()),
        keys: region.and_then(key_range),
        load_ppm: None,
        made_from: origin.map(|origin| origin.partition.0),
        // Nodes that are older than the archive tell nothing.
        closed_before_ms: leaders.iter().filter_map(|leader| leader.closed_before_ms).max(),
        left_ms: leaders.iter().filter_map(|leader| leader.left_ms).max(),
        is_leader_isolated: needs_quorum && leaders.iter().all(|it| it.lacks_quorum),
        writes_refused_by: health::refusing_node(&replicas, reports),
        recovery: recovery(partition, table, reports),
        replicas,
    }
}

fn recovery(
    partition: &Partition,
    table: &Table,
    reports: &BTreeMap<u64, ReportAnswer>,
) -> Option<RecoveryOverview> {
    let recovery = table.recoveries.get(&partition.id)?;
    let is_fenced = recovery.stage == RecoveryStage::Fenced;
    Some(RecoveryOverview {
        is_fenced,
        awaits_copies: recovery.stage == RecoveryStage::AwaitsCopies,
        last_index: if recovery.resumed_ms == 0 { 0 } else { recovery.last_index },
        lost_after_ms: recovery.newest_ms,
        resumed_ms: (!is_fenced).then_some(recovery.resumed_ms),
        damaged_nodes: damaged_nodes(partition, recovery.epoch, reports).unwrap_or_default(),
    })
}

/// The nodes with a damaged replica at the fence of `epoch`. `None` while another replica may have entries.
fn damaged_nodes(
    partition: &Partition,
    epoch: u64,
    reports: &BTreeMap<u64, ReportAnswer>,
) -> Option<Vec<u64>> {
    let mut nodes = Vec::new();
    for replica in partition.all_replicas() {
        let mut fences = reports.get(&replica.node)?.fences.iter();
        let fence = fences.find(|it| it.partition == partition.id.0 && it.epoch == epoch)?;
        let report = fence.replicas.iter().find(|it| it.replica == replica.id)?;
        if report.is_damaged {
            nodes.push(replica.node);
        } else if report.index.is_some() {
            return None;
        }
    }
    Some(nodes)
}

/// The loads of the partitions that have reported, if the cluster scales.
fn loads(table: &Table, reports: &BTreeMap<u64, ReportAnswer>) -> Loads {
    let mut usage = Usage::of_all(reports.values().flat_map(|report| &report.replicas));
    usage.retain(|id, _| table.scales() && !table.is_made_by_split(*id));
    load::shares(&usage, reports.len())
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a share is between 0 and 1"
)]
fn millionths(share: f64) -> u32 {
    (share * 1e6).round() as u32
}

fn key_range(region: &model::Region) -> Option<String> {
    region.keys().filter(|_| region.has_key_ranges()).map(|keys| keys.to_string())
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
