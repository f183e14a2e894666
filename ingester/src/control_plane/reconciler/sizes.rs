//! The sizes of partitions: many small ones can move at once, and large ones do not fit on every node.

use std::collections::BTreeSet;

use model::PartitionId;
use proto::meta::ReplicaReport;

use crate::control_plane::host::Host;
use crate::meta::placement::Presence;
use crate::meta::placement::load::Usage;
use crate::meta::placement::survey::Survey;
use crate::meta::table::Table;

/// With their labels and open chunks, so many series take a few megabytes.
const SERIES_MAX: u64 = 10_000;
/// Bytes of sealed chunks.
const SEALED_BYTES_MAX: u64 = 8 << 20;

/// The recent reports of the replicas that are here, or on nodes that are `answering`.
pub(super) async fn reports(answering: &BTreeSet<u64>, host: &Host) -> Vec<ReplicaReport> {
    let loads = host.status.recent_loads(answering).await;
    loads.into_values().flat_map(|load| load.replicas).collect()
}

/// Adds the small partitions and the nodes without room to `presence`.
pub(super) async fn measure(table: &Table, presence: &mut Presence, host: &Host) {
    let loads = host.status.recent_loads(&presence.answering).await;
    let reports: Vec<ReplicaReport> = loads.values().flat_map(|it| &it.replicas).cloned().collect();
    presence.small = small(&reports);
    presence.without_room = Survey::new(table, &loads, Usage::of_all(&reports)).without_room();
}

/// The partitions that are small. A replica that does not vote may not have its data yet.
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
