//! The overview for the health check, which needs one every few seconds.
//!
//! A full report grows with the replicas of a node, and every node asks every other one. So a healthy cluster is only asked
//! for brief reports, and the last overview is used again as long as these are unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::overview::Overview;
use proto::meta::{HealthReport, ReportAnswer};

use super::assemble;
use super::reports::ask_all;
use crate::status::NodeStatus;

/// How long brief reports may take. A node that hangs is waited for again by the full ones.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(250);

/// Keeps the last overview of a healthy cluster. Only its quorums, shortages, problems and leases are current.
#[derive(Debug, Default)]
pub(crate) struct OverviewWatch(Option<(Signs, Arc<Overview>)>);

/// What decides the health of a cluster whose nodes all answer and have room.
#[derive(Debug, PartialEq)]
struct Signs {
    /// Of the table.
    epoch: u64,
    /// The health of each node, and the partitions that it leads with a quorum.
    nodes: BTreeMap<u64, (Option<HealthReport>, Vec<u32>)>,
}

impl OverviewWatch {
    /// As [`NodeStatus::overview`].
    pub(crate) async fn current(&mut self, status: &NodeStatus) -> Arc<Overview> {
        let machine = status.meta.group.machine();
        if let Some((signs, overview)) = &self.0
            && let Ok(brief) = tokio::time::timeout(BRIEF_TIMEOUT, ask_all(status, true)).await
            && Signs::of(machine.with_table(|table| table.epoch), brief) == *signs
        {
            return Arc::clone(overview);
        }
        let table = machine.table();
        let reports = ask_all(status, false).await;
        let overview = Arc::new(assemble(status.health.node, &table, &reports));
        let is_healthy = overview.nodes.iter().all(|node| node.answers && node.shortage.is_none())
            && overview
                .partitions
                .iter()
                .all(|it| it.has_quorum() && it.writes_refused_by.is_none());
        self.0 = is_healthy.then(|| (Signs::of(table.epoch, reports), Arc::clone(&overview)));
        overview
    }
}

impl Signs {
    /// The same for full reports as for brief ones.
    fn of(epoch: u64, reports: BTreeMap<u64, ReportAnswer>) -> Self {
        let nodes = reports.into_iter().map(|(node, ReportAnswer { health, replicas, .. })| {
            let led = replicas.iter().filter(|it| it.leads && !it.lacks_quorum);
            (node, (health, led.map(|it| it.partition).collect()))
        });
        Self { epoch, nodes: nodes.collect() }
    }
}

#[cfg(test)]
mod tests {
    use proto::meta::ReplicaReport;

    use super::*;

    #[test]
    fn signs_change_with_quorums_and_health_but_not_with_the_details_of_replicas() {
        let signs = |replicas: &[ReplicaReport], refuses_writes| {
            let health = Some(HealthReport { refuses_writes, ..HealthReport::default() });
            let report =
                ReportAnswer { replicas: replicas.to_vec(), health, ..ReportAnswer::default() };
            Signs::of(7, BTreeMap::from([(1, report)]))
        };
        let leader = || ReplicaReport { partition: 2, leads: true, ..ReplicaReport::default() };
        let brief = signs(&[leader()], false);
        let full = [ReplicaReport::default(), ReplicaReport { series: 9, ..leader() }];
        assert_eq!(signs(&full, false), brief);
        assert_ne!(signs(&[leader()], true), brief);
        assert_ne!(signs(&[ReplicaReport { lacks_quorum: true, ..leader() }], false), brief);
        assert_ne!(signs(&[], false), brief);
    }
}
