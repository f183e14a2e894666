//! The overview for the health check, which needs one every few seconds.
//!
//! A node calls only the leader of the meta group, which shares the reports of all nodes. It combines them
//! with its own table and report, and asks a node itself if the leader's view of that node may not be its own.
//!
//! Without such a leader, and until it is ready, it asks all nodes. A healthy cluster is then only asked for brief reports,
//! and the last overview is used again as long as these are unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chassis::{Tasks, jitter};
use cluster::overview::Overview;
use proto::meta::meta_client::MetaClient;
use proto::meta::{ReportAnswer, ReportRequest};

use super::assemble;
use super::collector::{SharedReports, own_digest, version};
use super::reports::{ask_all, ask_each, own_report};
use crate::status::NodeStatus;

/// How long brief reports may take. A node that hangs is waited for again by the full ones.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(250);
/// How long the leader may take. It may pause before a round, and waits a second for silent nodes.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest response of the leader; more than thousands of nodes report.
const SHARED_BYTES_MAX: usize = 64 << 20;
/// How many of the nodes that do not answer the leader are asked directly.
const SILENT_ASKED_MAX: usize = 4;
/// Between two checks whether this node has a change to report to the leader.
const DIGEST_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the last overview. Only its quorums, shortages, problems and leases are current.
#[derive(Debug, Default)]
pub(crate) struct OverviewWatch {
    /// With what it was assembled from, unless it must not be used again.
    last: Option<(Option<Basis>, Arc<Overview>)>,
    /// What the leader has shared last.
    shared: Option<Arc<SharedReports>>,
    /// The digest that another node has received as the leader, if the last overview is based on its response.
    sent: Option<u64>,
}

/// What an overview was assembled from. An equal basis gives the same health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Basis {
    /// The version of the reports of a healthy cluster.
    Polled(u64),
    /// The versions of the leader's reports, and of those that this node has obtained itself.
    Shared(u64, u64),
}

impl OverviewWatch {
    /// As [`NodeStatus::overview`]. Until the process `is_ready`, it uses only reports that it has just asked for.
    pub(crate) async fn current(&mut self, status: &NodeStatus, is_ready: bool) -> Arc<Overview> {
        self.sent = None;
        self.shared = if is_ready { self.ask_leader(status).await } else { None };
        if self.shared.is_none() {
            // No split makes progress without a leader.
            status.note_making_room(&[]);
        }
        let overview = match &self.shared {
            Some(shared) => self.combine(status, shared).await,
            None => self.poll(status).await,
        };
        Arc::clone(&self.last.insert(overview).1)
    }

    /// Whether the last overview is based on the response of another node that leads the meta group.
    pub(crate) const fn follows_leader(&self) -> bool {
        self.sent.is_some()
    }

    /// Waits for about `interval`, or until there is a change to report: other nodes learn of it only through the leader.
    pub(crate) async fn pause(&self, status: &NodeStatus, interval: Duration, tasks: &Tasks) {
        let changed = async {
            let Some(sent) = self.sent else { return std::future::pending::<()>().await };
            loop {
                tasks.ticker().next(DIGEST_INTERVAL).await;
                if own_digest(status) != sent {
                    return;
                }
            }
        };
        tokio::time::timeout(jitter::spread(interval), changed).await.ok();
    }

    /// `None` without a leader that has a quorum, shares reports, and reaches this node.
    async fn ask_leader(&mut self, status: &NodeStatus) -> Option<Arc<SharedReports>> {
        let (meta, health) = (&status.meta, &status.health);
        let counts = status.count_tenants();
        if meta.group.has_quorum() {
            status.note_making_room(&status.making_room());
            status.note_totals(&counts, &status.sum_tenants(&counts));
            return Some(status.collector.current(status).await);
        }
        let leader = meta.group.leader_node().filter(|leader| *leader != health.node)?;
        // A node that is cut off keeps its leader, and would wait for it in every check.
        if let Some((_, last)) = &self.last
            && last.nodes.iter().any(|it| it.node == leader && !it.answers)
        {
            return None;
        }
        let digest = own_digest(status);
        let request = ReportRequest {
            is_brief: true,
            retention: status.report_of_sources().retention,
            digest: Some(digest),
            load: status.load_to_send(),
            known_version: self.shared.as_ref().map_or(0, |shared| shared.version),
            tenant_counts: counts.clone(),
            recent_samples_ms: status.recent_samples_ms(),
            ..health.request(&meta.transport)
        };
        let channel = meta.transport.channel(leader).ok()?;
        let mut client = MetaClient::new(channel).max_decoding_message_size(SHARED_BYTES_MAX);
        let answer = tokio::time::timeout(LEADER_TIMEOUT, client.report(request)).await;
        let answer = answer.ok()?.ok()?.into_inner();
        let version = Some(answer.shared_version).filter(|version| *version != 0)?;
        status.note_making_room(&answer.making_room);
        status.note_totals(&counts, &answer.tenant_totals);
        // A node that has missed a change of the retention would otherwise not hear of it until its next round.
        status.hear_retention(leader, &answer.retention);
        status.hear_recent_samples(&answer.recent_samples_ms);
        let known = self.shared.take().filter(|shared| shared.version == version);
        let shared = known.unwrap_or_else(|| {
            let reports = answer.shared.into_iter().filter_map(|it| Some((it.node, it.report?)));
            Arc::new(SharedReports { version, reports: reports.collect() })
        });
        self.sent = shared.reports.contains_key(&health.node).then_some(digest);
        self.sent.map(|_| shared)
    }

    async fn combine(
        &self,
        status: &NodeStatus,
        shared: &SharedReports,
    ) -> (Option<Basis>, Arc<Overview>) {
        let (machine, node) = (status.meta.group.machine(), status.health.node);
        let mut asked = Vec::new();
        if self.follows_leader() {
            let others = machine.with_table(|table| table.other_nodes(node));
            asked = doubtful(node, &others, &shared.reports);
        }
        let of_sources = status.report_of_sources();
        let mut direct = ask_each(status, &asked, false, of_sources.retention.clone()).await;
        machine.with_table(|table| status.health.note_if_forgotten(table, direct.values()));
        direct.insert(node, own_report(status, false, of_sources));
        let epoch = machine.with_table(|table| table.epoch);
        let basis = Some(Basis::Shared(shared.version, version(epoch, &direct)));
        if let Some(last) = self.last.as_ref().filter(|(known, _)| *known == basis) {
            return last.clone();
        }
        let mut reports = shared.reports.clone();
        reports.retain(|other, _| !asked.contains(other));
        reports.extend(direct);
        status.meta.fitness.hear(&reports);
        (basis, Arc::new(assemble(node, &machine.table(), &reports)))
    }

    async fn poll(&self, status: &NodeStatus) -> (Option<Basis>, Arc<Overview>) {
        let machine = status.meta.group.machine();
        if let Some(last @ (Some(Basis::Polled(known)), _)) = &self.last
            && let Ok(brief) = tokio::time::timeout(BRIEF_TIMEOUT, ask_all(status, true)).await
            && version(machine.with_table(|table| table.epoch), &brief) == *known
        {
            return last.clone();
        }
        let table = machine.table();
        let reports = ask_all(status, false).await;
        status.meta.fitness.hear(&reports);
        // The voters distinguish an election from a lost meta group.
        let meta_voters = status.meta.group.members().voters.into_values().collect();
        let overview = Overview { meta_voters, ..assemble(status.health.node, &table, &reports) };
        let basis = is_healthy(&overview).then(|| Basis::Polled(version(table.epoch, &reports)));
        (basis, Arc::new(overview))
    }
}

/// Whether all nodes answer and have room, and all partitions accept writes.
pub(super) fn is_healthy(overview: &Overview) -> bool {
    overview.nodes.iter().all(|node| node.answers && node.shortage.is_none())
        && overview.partitions.iter().all(|it| it.has_quorum() && it.writes_refused_by.is_none())
}

/// The `others` that node `own` asks itself: those with which it shares a partition whose leader does not reach the follower,
/// and some of those that are missing from the leader's `reports`.
fn doubtful(own: u64, others: &[u64], reports: &BTreeMap<u64, ReportAnswer>) -> Vec<u64> {
    let misses = |leader: &ReportAnswer, follower: &ReportAnswer| {
        let mut unreachable = leader.replicas.iter().flat_map(|it| &it.unreachable);
        unreachable.any(|replica| follower.replicas.iter().any(|it| it.replica == *replica))
    };
    let is_cut_off = |other: &u64| {
        let pair = reports.get(&own).zip(reports.get(other));
        pair.is_some_and(|(here, there)| misses(here, there) || misses(there, here))
    };
    let silent = others.iter().copied().filter(|other| !reports.contains_key(other));
    let cut_off = others.iter().copied().filter(is_cut_off);
    let nodes: BTreeSet<u64> = silent.take(SILENT_ASKED_MAX).chain(cut_off).collect();
    nodes.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use proto::meta::ReplicaReport;

    use super::*;

    /// Nodes 1 to 3 have the replicas 11 to 13. The first leads, and does not reach the `unreachable` ones.
    fn reports(unreachable: &[u64]) -> BTreeMap<u64, ReportAnswer> {
        let report = |node: u64| {
            let unreachable = if node == 1 { unreachable.to_vec() } else { Vec::new() };
            let replica =
                ReplicaReport { replica: 10 + node, unreachable, ..ReplicaReport::default() };
            (node, ReportAnswer { replicas: vec![replica], ..ReportAnswer::default() })
        };
        (1..=3).map(report).collect()
    }

    #[test]
    fn only_the_ends_of_a_broken_link_ask_each_other() {
        assert!(doubtful(1, &[2, 3], &reports(&[])).is_empty());
        assert_eq!(doubtful(1, &[2, 3], &reports(&[13])), [3]);
        assert_eq!(doubtful(3, &[1, 2], &reports(&[13])), [1]);
        assert!(doubtful(2, &[1, 3], &reports(&[13])).is_empty());
    }

    #[test]
    fn a_bounded_number_of_silent_nodes_is_asked() {
        let others: Vec<u64> = (2..100).collect();
        assert_eq!(doubtful(1, &others, &reports(&[])), [4, 5, 6, 7]);
    }
}
