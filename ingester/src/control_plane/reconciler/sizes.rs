//! Which partitions are small, so that many of them can move at once.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use model::PartitionId;
use proto::meta::ReplicaReport;
use tokio::time::Instant;

use crate::control_plane::host::Host;
use crate::status::overview;

/// How long the answers of the nodes are used.
const VALID_FOR: Duration = Duration::from_secs(2);
/// With their labels and open chunks, so many series take a few megabytes.
const SERIES_MAX: u64 = 10_000;
/// Bytes of sealed chunks.
const SEALED_BYTES_MAX: u64 = 8 << 20;

/// What the meta group's leader has heard.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    asked: Option<Instant>,
    small: BTreeSet<PartitionId>,
}

impl Sizes {
    /// The partitions that are small, by the reports of this node and of those that are `answering`.
    pub(super) async fn small(
        &mut self,
        answering: &BTreeSet<u64>,
        host: &Host,
    ) -> BTreeSet<PartitionId> {
        if self.asked.is_none_or(|asked| asked.elapsed() >= VALID_FOR) {
            self.small = small(&reports(answering, host).await);
            self.asked = Some(Instant::now());
        }
        self.small.clone()
    }
}

/// The reports of the replicas that are here or on other nodes, if these answer.
pub(super) async fn reports(answering: &BTreeSet<u64>, host: &Host) -> Vec<ReplicaReport> {
    let mut others = answering.clone();
    others.remove(&host.node());
    let answers =
        join_all(others.into_iter().map(|node| overview::ask(&host.status.meta.transport, node)))
            .await;
    let others = answers.into_iter().flatten().flat_map(|answer| answer.replicas);
    others.chain(host.partitions.all().iter().map(overview::report)).collect()
}

/// A replica that does not vote may not have its data yet.
fn small(reports: &[ReplicaReport]) -> BTreeSet<PartitionId> {
    let id = |report: &ReplicaReport| PartitionId(report.partition);
    let mut small: BTreeSet<PartitionId> = reports.iter().filter(|it| it.votes).map(id).collect();
    for report in reports {
        if report.series > SERIES_MAX || report.sealed_bytes > SEALED_BYTES_MAX {
            small.remove(&id(report));
        }
    }
    small
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_small_if_a_voter_reports_it_and_no_replica_is_large() {
        let report = |partition, votes, series, sealed_bytes| ReplicaReport {
            partition,
            votes,
            series,
            sealed_bytes,
            ..ReplicaReport::default()
        };
        let reports = [
            report(0, true, SERIES_MAX, SEALED_BYTES_MAX),
            report(1, true, SERIES_MAX + 1, 0),
            report(1, true, 0, 0),
            report(2, true, 1, SEALED_BYTES_MAX + 1),
            report(3, false, 0, 0),
        ];
        assert_eq!(small(&reports), BTreeSet::from([PartitionId(0)]));
    }
}
