//! The load of each partition: the larger of its shares of the cluster's active series and busy time.
//!
//! Small numbers are noise, which must not move or split anything. So the partitions of an idle cluster weigh about the same.

use std::collections::BTreeMap;

use model::PartitionId;
use proto::meta::ReplicaReport;

/// Added to the series of each partition: an empty one has a cost, too.
const BASE_SERIES: u64 = 100;
/// This much of a partition's busy time is ignored.
const NOISE_MILLICORES: u64 = 10;
/// Shares of busy time are computed as if the partitions used at least this much per node.
const NODE_MILLICORES_MIN: u64 = 100;

/// Each partition's share of the cluster's load, summing to 1. Empty if that is unknown, or scaling is not enabled.
pub(crate) type Loads = BTreeMap<PartitionId, f64>;

/// What a partition uses, by the reports of its voters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) active_series: u64,
    pub(crate) sealed_bytes: u64,
    /// Of one replica, since all apply the same entries.
    pub(crate) apply_millicores: u64,
    /// Of all replicas together, so that a change of the leader does not change it.
    pub(crate) scan_millicores: u64,
    /// The ownership epoch under which its leader has measured it; `None` without a leader, and around a split.
    pub(crate) measured_epoch: Option<u64>,
    /// How many voters have reported.
    pub(crate) voters: usize,
}

impl Usage {
    /// That of each partition with a voter among `reports`.
    pub(crate) fn of_all<'a>(
        reports: impl IntoIterator<Item = &'a ReplicaReport>,
    ) -> BTreeMap<PartitionId, Self> {
        let mut all = BTreeMap::<PartitionId, Self>::new();
        for report in reports.into_iter().filter(|report| report.votes) {
            let usage = all.entry(PartitionId(report.partition)).or_default();
            if report.leads || usage.voters == 0 {
                usage.active_series = report.active_series;
                usage.sealed_bytes = report.sealed_bytes;
                usage.apply_millicores = u64::from(report.apply_millicores);
                usage.measured_epoch = report.measured_epoch.filter(|_| report.leads);
            }
            usage.scan_millicores += u64::from(report.scan_millicores);
            usage.voters += 1;
        }
        all
    }

    pub(crate) const fn busy_millicores(&self) -> u64 {
        self.apply_millicores + self.scan_millicores
    }

    /// An estimate for each part of a split.
    pub(super) const fn halved(self) -> Self {
        Self {
            active_series: self.active_series / 2,
            sealed_bytes: self.sealed_bytes / 2,
            apply_millicores: self.apply_millicores / 2,
            scan_millicores: self.scan_millicores / 2,
            measured_epoch: None,
            voters: self.voters,
        }
    }
}

/// The loads of a cluster of so many `nodes`, from the `usage` of all its partitions.
pub(crate) fn shares(usage: &BTreeMap<PartitionId, Usage>, nodes: usize) -> Loads {
    let series = |it: &Usage| it.active_series.saturating_add(BASE_SERIES) as f64;
    let busy = |it: &Usage| it.busy_millicores().saturating_sub(NOISE_MILLICORES) as f64;
    let all_series: f64 = usage.values().map(series).sum();
    let busy_min = (NODE_MILLICORES_MIN * nodes.max(1) as u64) as f64;
    let all_busy = usage.values().map(busy).sum::<f64>().max(busy_min);
    let larger = |it: &Usage| f64::max(series(it) / all_series, busy(it) / all_busy);
    let sum: f64 = usage.values().map(larger).sum();
    usage.iter().map(|(id, it)| (*id, larger(it) / sum)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The loads in percent of partitions with these series and millicores, on three nodes.
    fn percent(partitions: &[(u64, u64)]) -> Vec<f64> {
        let usage = partitions.iter().map(|&(active_series, scan_millicores)| Usage {
            active_series,
            scan_millicores,
            ..Usage::default()
        });
        let usage = (0..).map(PartitionId).zip(usage).collect();
        shares(&usage, 3).values().map(|share| (share * 100.0).round()).collect()
    }

    #[test]
    fn the_larger_share_counts_and_noise_does_not() {
        assert_eq!(percent(&[(0, 0), (0, 9)]), [50.0, 50.0]);
        assert_eq!(percent(&[(0, 0), (3, 60)]), [49.0, 51.0]);
        assert_eq!(percent(&[(75_000, 0), (25_000, 40)]), [75.0, 25.0]);
        assert_eq!(percent(&[(100_000, 10), (0, 900)]), [50.0, 50.0]);
    }

    #[test]
    fn the_leader_reports_for_its_partition_and_all_scans_count() {
        let report = |leads, votes, active_series| ReplicaReport {
            leads,
            votes,
            active_series,
            apply_millicores: 5,
            scan_millicores: 7,
            measured_epoch: Some(2),
            ..ReplicaReport::default()
        };
        let reports = [report(false, true, 8), report(true, true, 9), report(false, false, 1)];
        let usage = Usage::of_all(&reports)[&PartitionId(0)];
        assert_eq!((usage.active_series, usage.busy_millicores()), (9, 19));
        assert_eq!((usage.measured_epoch, usage.voters), (Some(2), 2));
        assert_eq!(Usage::of_all(&reports[..1])[&PartitionId(0)].measured_epoch, None);
    }
}
