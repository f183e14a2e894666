//! The reports of all nodes, which the leader of the meta group collects and shares with the others.
//!
//! Each node sends the [`digest`] of its own report with every health check. The leader asks all nodes again only if the
//! digests, the heartbeats of the meta group or the table no longer confirm what it has.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::meta::{NodeReport, ReportAnswer};
use tokio::time::Instant;

use super::reports::{ask_all, digest, hash, own_report};
use crate::status::NodeStatus;

/// The least time between two rounds in which the leader asks all nodes.
const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// How long a digest counts. A health check may wait for the leader and for silent nodes, and then pauses.
const DIGEST_VALIDITY: Duration = Duration::from_secs(8);
/// A node that has sent no heartbeat for longer confirms nothing.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The reports of one round.
#[derive(Debug)]
pub(super) struct SharedReports {
    /// See [`version`].
    pub(super) version: u64,
    pub(super) reports: BTreeMap<u64, ReportAnswer>,
}

/// What this node collects while it leads the meta group.
#[derive(Debug, Default)]
pub(crate) struct ReportCollector {
    /// The last digest of each member, and when it arrived.
    digests: Mutex<BTreeMap<u64, (Instant, u64)>>,
    /// Locked during a round, so that all callers share it.
    round: tokio::sync::Mutex<Option<Round>>,
}

#[derive(Debug)]
struct Round {
    ended: Instant,
    /// Of the table, when the round began.
    epoch: u64,
    shared: Arc<SharedReports>,
}

impl NodeStatus {
    /// Notes the `digest` of `node`. If this node leads the meta group with a quorum, returns the version of all reports,
    /// and the reports unless that version is `known`. Otherwise the version is 0.
    pub(crate) async fn share_reports(
        &self,
        node: u64,
        digest: u64,
        known: u64,
    ) -> (u64, Vec<NodeReport>) {
        let is_member = self.meta.group.machine().with_table(|table| table.node(node).is_some());
        if !is_member || !self.meta.group.has_quorum() {
            return (0, Vec::new());
        }
        self.collector.digests.lock().insert(node, (Instant::now(), digest));
        let shared = self.collector.current(self).await;
        if shared.version == known {
            return (known, Vec::new());
        }
        let entry = |(node, report): (&u64, &ReportAnswer)| NodeReport {
            node: *node,
            report: Some(report.clone()),
        };
        (shared.version, shared.reports.iter().map(entry).collect())
    }
}

impl ReportCollector {
    /// Reports that are confirmed, or whose round has ended after this call began.
    pub(super) async fn current(&self, status: &NodeStatus) -> Arc<SharedReports> {
        let called = Instant::now();
        let mut last = self.round.lock().await;
        if let Some(round) = last.as_ref() {
            if round.ended > called || self.is_confirmed(round, status) {
                return Arc::clone(&round.shared);
            }
            tokio::time::sleep_until(round.ended + ROUND_PAUSE).await;
        }
        let epoch = status.meta.group.machine().with_table(|table| table.epoch);
        let reports = ask_all(status, false).await;
        let shared = Arc::new(SharedReports { version: version(epoch, &reports), reports });
        *last = Some(Round { ended: Instant::now(), epoch, shared: Arc::clone(&shared) });
        shared
    }

    fn is_confirmed(&self, round: &Round, status: &NodeStatus) -> bool {
        let (group, own) = (&status.meta.group, status.health.node);
        let (epoch, others) = group.machine().with_table(|table| {
            let others = table.members().filter(|node| node.id != own);
            (table.epoch, others.map(|node| (node.id, node.meta_replica)).collect::<Vec<_>>())
        });
        let collected = |node: u64| round.shared.reports.get(&node).map(|report| report.digest);
        let is_unchanged = |(node, replica): (u64, u64)| {
            let sent = self.digests.lock().get(&node).copied();
            let sent = sent.filter(|(at, _)| at.elapsed() < DIGEST_VALIDITY).map(|(_, it)| it);
            confirms(collected(node), sent, group.silence(replica) <= SILENCE_MAX)
        };
        epoch == round.epoch
            && collected(own) == Some(own_digest(status))
            && others.into_iter().all(is_unchanged)
    }
}

/// Whether the digest that a node has recently `sent`, and its heartbeats, agree with what was `collected` from it. A node
/// that was silent must still be.
fn confirms(collected: Option<u64>, sent: Option<u64>, has_heartbeat: bool) -> bool {
    collected == sent && has_heartbeat == collected.is_some()
}

/// The digest of this node's report.
pub(super) fn own_digest(status: &NodeStatus) -> u64 {
    own_report(status, true, ReportAnswer::default()).digest
}

/// A hash of the table's `epoch`, the nodes that have answered, and their digests. It is never 0.
pub(super) fn version(epoch: u64, reports: &BTreeMap<u64, ReportAnswer>) -> u64 {
    let digests: Vec<_> = reports.iter().map(|(node, report)| (*node, digest(report))).collect();
    hash(&(epoch, digests)).max(1)
}

#[cfg(test)]
mod tests {
    use proto::meta::{HealthReport, ReplicaReport};

    use super::*;

    #[test]
    fn a_digest_changes_with_quorums_and_health_but_not_with_the_details_of_replicas() {
        let of = |replicas: &[ReplicaReport], refuses_writes| {
            let health = Some(HealthReport { refuses_writes, ..HealthReport::default() });
            digest(&ReportAnswer { replicas: replicas.to_vec(), health, ..ReportAnswer::default() })
        };
        let leader = || ReplicaReport { partition: 2, leads: true, ..ReplicaReport::default() };
        let brief = of(&[leader()], false);
        let full = [ReplicaReport::default(), ReplicaReport { series: 9, ..leader() }];
        assert_eq!(of(&full, false), brief);
        assert_ne!(of(&[leader()], true), brief);
        assert_ne!(of(&[ReplicaReport { lacks_quorum: true, ..leader() }], false), brief);
        assert_ne!(of(&[ReplicaReport { unreachable: vec![5], ..leader() }], false), brief);
        assert_ne!(of(&[], false), brief);
    }

    #[test]
    fn the_version_changes_with_the_table_and_with_the_nodes_that_answer() {
        let of = |epoch, nodes: &[u64]| {
            version(epoch, &nodes.iter().map(|node| (*node, ReportAnswer::default())).collect())
        };
        assert_ne!(of(7, &[1, 2]), of(8, &[1, 2]));
        assert_ne!(of(7, &[1, 2]), of(7, &[1, 3]));
    }

    #[test]
    fn a_report_is_confirmed_only_by_the_same_digest_and_a_heartbeat() {
        assert!(confirms(Some(7), Some(7), true));
        assert!(!confirms(Some(7), Some(8), true), "its health has changed");
        assert!(!confirms(Some(7), Some(7), false), "it has stopped");
        assert!(!confirms(Some(0), None, true), "older versions send no digest");
    }

    #[test]
    fn a_silent_node_is_asked_again_at_any_sign_of_life() {
        assert!(confirms(None, None, false));
        assert!(!confirms(None, None, true));
        assert!(!confirms(None, Some(7), false));
    }
}
