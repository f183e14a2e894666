//! Reports the partitions to which this process cannot write, as the problem [`ProblemKind::WritesFailing`].
//!
//! It judges by the outcomes of appends, so it covers causes that the state of the replicas does not show: a paused split, a
//! slow disk, or a broken link between this process and a leader.

use std::collections::BTreeMap;
use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use model::failure::FailureCause;
use model::{Failure, FailureKind, PartitionId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A shorter pause, as in an election or a split, is not a problem.
const GRACE: Duration = Duration::from_secs(1);

/// How long a failure counts if no further write follows. Senders retry sooner.
const EXPIRY: Duration = Duration::from_secs(30);

/// The causes that have another kind of problem, or that an operator has requested.
const IGNORED: [FailureCause; 5] = [
    FailureCause::ArchiveAway,
    FailureCause::ArchiveForeign,
    FailureCause::DiskFull,
    FailureCause::MemoryFull,
    FailureCause::TenantDeleted,
];

/// Tracks the partitions whose last append has failed.
#[derive(Debug)]
pub(super) struct FailingWrites {
    problems: Problems,
    partitions: Mutex<BTreeMap<PartitionId, ProblemHandle>>,
    /// Separate, because writes without new series succeed meanwhile.
    deferred: ProblemHandle,
}

/// Appends in progress. They count as failed if they are dropped, as by the timeout of their request.
#[derive(Debug)]
pub(super) struct PendingAppends<'a> {
    writes: &'a FailingWrites,
    partitions: Vec<PartitionId>,
    since: Instant,
}

impl FailingWrites {
    pub(super) fn new(problems: &Problems) -> Self {
        let deferred = handle(problems).with_grace(GRACE);
        Self { problems: problems.clone(), partitions: Mutex::default(), deferred }
    }

    pub(super) fn begin(&self, partitions: Vec<PartitionId>) -> PendingAppends<'_> {
        PendingAppends { writes: self, partitions, since: Instant::now() }
    }

    pub(super) fn note_success(&self, partition: PartitionId) {
        self.partitions.lock().remove(&partition);
    }

    /// Records an append that has failed after `waited`.
    pub(super) fn note_failure(&self, partition: PartitionId, failure: &Failure, waited: Duration) {
        let id = partition.0;
        if failure.is(FailureCause::SeriesDeferred) {
            self.deferred.report(Some(format!(
                "writes of new series to partition {id} fail ({failure}); wait, and add memory or nodes if this lasts"
            )));
        } else if is_fault_of_partition(failure) {
            let message = format!(
                "writes to partition {id} fail ({failure}); resolve the other problems first, then check the load, \
                 network and log of the partition's leader: varve cluster partitions"
            );
            self.report(partition, message, waited);
        }
    }

    fn report(&self, partition: PartitionId, message: String, waited: Duration) {
        let mut partitions = self.partitions.lock();
        let problem = partitions.entry(partition).or_insert_with(|| handle(&self.problems));
        // The client retries within an append, so a single one can outlast the grace period.
        let grace = if waited >= GRACE || problem.is_set() { Duration::ZERO } else { GRACE };
        problem.clone().with_grace(grace).report(Some(message));
    }
}

impl PendingAppends<'_> {
    /// Records that all appends have an outcome.
    pub(super) fn finish(mut self) {
        self.partitions.clear();
    }
}

impl Drop for PendingAppends<'_> {
    fn drop(&mut self) {
        if self.partitions.is_empty() || self.since.elapsed() < GRACE {
            return;
        }
        // The slow partition is unknown, so the problem lasts until each has accepted a write.
        let message = "writes time out; resolve the other problems first, then check the load, disks and network of the nodes";
        for partition in &self.partitions {
            self.writes.report(*partition, message.to_owned(), GRACE);
        }
    }
}

fn handle(problems: &Problems) -> ProblemHandle {
    problems.handle(ProblemKind::WritesFailing).with_expiry(EXPIRY)
}

fn is_fault_of_partition(failure: &Failure) -> bool {
    let kinds = [
        FailureKind::Unavailable,
        FailureKind::Timeout,
        FailureKind::Corrupt,
        FailureKind::Internal,
    ];
    kinds.contains(&failure.kind) && !IGNORED.iter().any(|cause| failure.is(*cause))
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const PARTITION: PartitionId = PartitionId(3);

    fn is_reported(writes: &FailingWrites) -> bool {
        writes.problems.has(ProblemKind::WritesFailing)
    }

    fn fail(writes: &FailingWrites, cause: FailureCause, waited: Duration) -> bool {
        let failure = Failure::new(FailureKind::Unavailable, cause.id(), "not now");
        writes.note_failure(PARTITION, &failure, waited);
        is_reported(writes)
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_a_problem_from_one_second_until_that_partition_accepts_a_write() {
        let writes = FailingWrites::new(&Problems::default());
        for expected in [false, false, true] {
            assert_eq!(fail(&writes, FailureCause::StaleRoutes, Duration::ZERO), expected);
            advance(GRACE / 2).await;
        }
        writes.note_success(PartitionId(0));
        assert!(is_reported(&writes));
        writes.note_success(PARTITION);
        assert!(!is_reported(&writes));
    }

    #[tokio::test(start_paused = true)]
    async fn one_slow_failure_is_a_problem_until_it_expires() {
        let writes = FailingWrites::new(&Problems::default());
        assert!(!fail(&writes, FailureCause::TenantDeleted, GRACE));
        assert!(fail(&writes, FailureCause::NoLeader, GRACE));
        assert!(fail(&writes, FailureCause::NoLeader, Duration::ZERO));
        advance(EXPIRY).await;
        assert!(!is_reported(&writes));
    }

    #[tokio::test(start_paused = true)]
    async fn writes_of_known_series_do_not_hide_deferred_ones() {
        let writes = FailingWrites::new(&Problems::default());
        for expected in [false, true] {
            assert_eq!(fail(&writes, FailureCause::SeriesDeferred, Duration::ZERO), expected);
            writes.note_success(PARTITION);
            advance(GRACE).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_append_that_is_abandoned_after_a_while_is_a_problem() {
        let writes = FailingWrites::new(&Problems::default());
        drop(writes.begin(vec![PARTITION]));
        let slow = writes.begin(vec![PARTITION]);
        let abandoned = writes.begin(vec![PARTITION]);
        advance(GRACE).await;
        slow.finish();
        assert!(!is_reported(&writes));
        drop(abandoned);
        assert!(is_reported(&writes));
        writes.note_success(PARTITION);
        assert!(!is_reported(&writes));
    }
}
