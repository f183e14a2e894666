//! Health at a glance: the problems of all processes, and which nodes keep partitions from accepting writes.

use std::collections::{BTreeMap, BTreeSet};

use chassis::access::Scope;
use chassis::problems::{ProblemKind, restrict_tenants};
use proto::meta::{HealthReport, Problem, ReportAnswer};
use serde::{Deserialize, Serialize};

use super::{Overview, PartitionOverview, ReplicaOverview, ReplicaState};

/// One problem of one process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemOverview {
    /// `node 2`, or the roles, host and port of a process without an ingester.
    pub process: String,
    /// As the label of the metric `varve_problem`. A text, because newer nodes may have more kinds.
    pub kind: String,
    /// The cause and the remedy.
    pub message: String,
}

impl Overview {
    /// Whether the meta group and all partitions that should serve have a quorum.
    #[must_use]
    pub fn has_all_quorums(&self) -> bool {
        !self.lacks_meta_quorum && !self.partitions.iter().any(PartitionOverview::lacks_quorum)
    }

    /// Replaces the advice of processes that cannot reach a quorum which this view confirms. A recovery would only do harm.
    #[must_use]
    pub fn without_false_outages(mut self) -> Self {
        if self.has_all_quorums() {
            for problem in self.problems.iter_mut().filter(|it| it.is(ProblemKind::QuorumLost)) {
                problem.message = format!(
                    "reaches no quorum, although node {} does; if this persists, check the network",
                    self.node
                );
            }
        }
        self
    }

    /// Removes the tenants outside `scope` from the problems' lists of affected tenants.
    #[must_use]
    pub fn restricted_to(mut self, scope: &Scope) -> Self {
        for problem in &mut self.problems {
            problem.message = restrict_tenants(&problem.message, scope);
        }
        self
    }
}

impl ProblemOverview {
    /// Each problem once, although several nodes may have heard of it.
    #[must_use]
    pub fn all(reports: &BTreeMap<u64, ReportAnswer>) -> Vec<Self> {
        let reported = reports.values().filter_map(|report| report.health.as_ref());
        let mut distinct = BTreeMap::new();
        for Problem { process, kind, message } in reported.flat_map(|health| &health.problems) {
            distinct.entry((kind, process)).or_insert_with(|| Self {
                process: process.clone(),
                kind: kind.clone(),
                message: message.clone(),
            });
        }
        distinct.into_values().collect()
    }

    /// Whether it is of this kind.
    #[must_use]
    pub fn is(&self, kind: ProblemKind) -> bool {
        self.kind == kind.name()
    }

    /// Whether the process is this node.
    #[must_use]
    pub fn is_of_node(&self, node: u64) -> bool {
        self.process == Self::node_name(node)
    }

    /// What a node is called as a process.
    #[must_use]
    pub fn node_name(node: u64) -> String {
        format!("node {node}")
    }
}

/// What `node` refuses for lack of disk space or memory.
#[must_use]
pub fn shortage(node: u64, reports: &BTreeMap<u64, ReportAnswer>) -> Option<String> {
    let shortage = &health(node, reports)?.shortage;
    (!shortage.is_empty()).then(|| shortage.clone())
}

/// Whether no node leads the meta group with a quorum. One that is too old to report its health might.
#[must_use]
pub fn lacks_meta_quorum(reports: &BTreeMap<u64, ReportAnswer>) -> bool {
    reports.values().all(|report| report.health.as_ref().is_some_and(|it| !it.has_meta_quorum))
}

/// The tenants whose new series any node has refused recently, each once.
#[must_use]
pub fn refused_tenants(reports: &BTreeMap<u64, ReportAnswer>) -> Vec<String> {
    let reported = reports.values().filter_map(|report| report.health.as_ref());
    let tenants: BTreeSet<&String> = reported.flat_map(|health| &health.refused_tenants).collect();
    tenants.into_iter().cloned().collect()
}

/// The node because of which a partition accepts no writes: its leader, or a voter without which it commits nothing. A
/// node that is short but hands over to others refuses no write.
#[must_use]
pub fn refusing_node(
    replicas: &[ReplicaOverview],
    reports: &BTreeMap<u64, ReportAnswer>,
) -> Option<u64> {
    let leader = replicas.iter().find(|replica| replica.state == ReplicaState::Leads)?;
    if health(leader.node, reports).is_some_and(|health| health.refuses_writes) {
        return Some(leader.node);
    }
    let voters = replicas.iter().filter(|replica| replica.state != ReplicaState::Joins);
    let (full, others): (Vec<&ReplicaOverview>, Vec<_>) =
        voters.partition(|replica| health(replica.node, reports).is_some_and(|it| it.refuses_log));
    let accepting = others.iter().filter(|replica| replica.state != ReplicaState::Silent).count();
    let is_quorum = 2 * accepting > full.len() + others.len();
    full.first().filter(|_| !is_quorum).map(|replica| replica.node)
}

fn health(node: u64, reports: &BTreeMap<u64, ReportAnswer>) -> Option<&HealthReport> {
    reports.get(&node)?.health.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(health: HealthReport) -> ReportAnswer {
        ReportAnswer { health: Some(health), ..ReportAnswer::default() }
    }

    #[test]
    fn writes_are_refused_by_a_leader_or_by_followers_that_a_quorum_needs() {
        use ReplicaState::{Follows, Leads, Silent};
        let refusing = |states: [ReplicaState; 3], full: &[u64]| {
            let replica = |(node, state)| ReplicaOverview {
                node,
                state,
                applied: None,
                newest_ms: None,
                copied_percent: None,
                is_straggler: false,
                has_reverted: false,
            };
            let replicas: Vec<_> = (1..).zip(states).map(replica).collect();
            let health =
                HealthReport { refuses_writes: true, refuses_log: true, ..HealthReport::default() };
            let reports = full.iter().map(|node| (*node, answer(health.clone()))).collect();
            refusing_node(&replicas, &reports)
        };
        assert_eq!(refusing([Leads, Follows, Follows], &[]), None);
        assert_eq!(refusing([Leads, Follows, Follows], &[1]), Some(1));
        assert_eq!(refusing([Leads, Follows, Follows], &[2]), None);
        assert_eq!(refusing([Leads, Follows, Follows], &[2, 3]), Some(2));
        assert_eq!(refusing([Leads, Silent, Follows], &[3]), Some(3));
        assert_eq!(refusing([Leads, Silent, Silent], &[]), None, "that is a lost quorum");
    }

    #[test]
    fn the_meta_group_may_be_led_by_a_node_that_is_too_old_to_say_so() {
        let mut reports = BTreeMap::from([(1, answer(HealthReport::default()))]);
        assert!(lacks_meta_quorum(&reports));
        reports.insert(2, ReportAnswer::default());
        assert!(!lacks_meta_quorum(&reports));
    }
}
