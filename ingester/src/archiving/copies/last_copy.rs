//! The recovery copy that a node writes when it stops, so that a restore after a planned stop lacks nothing.
//!
//! Every acknowledged sample was applied by the leader that acknowledged it. So each node copies the partitions that it has led,
//! once its groups have stopped. That needs no quorum, which the last node of a cluster does not have: applied entries are
//! committed, and a replica supersedes only a copy that its own log continues.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use archive::copies::RecoveryCopies;
use archive::leases::POLL_INTERVAL;
use chassis::{Backoff, jitter};
use cluster::overview::LeaseState;
use futures::FutureExt as _;
use futures::future::{join, join_all};
use model::{Failure, PartitionId, TimestampMs};
use tokio::time::Instant;
use tracing::{info, warn};

use super::recovery::log_history;
use super::state::HOME;
use super::{Copier, copy_failure, released};
use crate::archiving::Archiver;
use crate::archiving::hand_over::LeaderView;
use crate::partitions::LocalPartition;

/// The longest that the last copy delays a stop.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long after the first node the others take their leases at the latest, unless they cannot use the archive.
const PEER_LEASES_TIMEOUT: Duration = POLL_INTERVAL.saturating_mul(2);
/// Another node may be copying the same partition.
const ATTEMPTS_MAX: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pauses grow, so that two nodes do not keep canceling each other's copies.
const BACKOFF: Backoff = Backoff::new(RETRY_PAUSE, Duration::from_millis(500));

/// On what authority a replica copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyRole {
    /// It leads.
    Leader,
    /// Its node is stopping. `led_ms` is when that began, if it led with a quorum then.
    Stopped { led_ms: Option<TimestampMs> },
}

/// The partitions that a node led when it began to stop, each with its role.
#[derive(Debug)]
pub(crate) struct LedPartitions(BTreeMap<PartitionId, CopyRole>);

impl CopyRole {
    /// The copies to write to. A stopping node has no time to read its copy back, or to repeat it.
    pub(super) fn target(self, copies: &RecoveryCopies) -> RecoveryCopies {
        copies.with_read_back(self == Self::Leader)
    }

    /// What must not change during a copy.
    pub(super) fn view(self, archiver: &Archiver, local: &LocalPartition) -> Option<LeaderView> {
        match self {
            Self::Leader => LeaderView::of(archiver, local),
            Self::Stopped { .. } => LeaderView::of_replica(archiver, local),
        }
    }

    /// A time up to which the replica has all that was acknowledged, given that it has more than the copy of `previous_ms`.
    /// A leader then also has all entries that the store named before this call. `None` if it no longer leads, may be on a
    /// lost node, or would supersede the copies that the recovery of its partition still needs.
    pub(super) async fn complete_until_ms(
        self,
        archiver: &Archiver,
        local: &LocalPartition,
        previous_ms: Option<TimestampMs>,
    ) -> Option<TimestampMs> {
        if archiver.node.status.is_lost() || archiver.unfinished_recovery(local.id).is_some() {
            return None;
        }
        let now_ms = archiver.node.context.clock.now_ms();
        match self {
            Self::Leader => archiver.confirm_leader(local).await.then_some(now_ms),
            Self::Stopped { led_ms } => {
                // It has all that preceded its last term. Version 0.5.0 would take an earlier time for a log that has gone back.
                let last = log_history(local).end();
                let elected_ms = last.map(|it| released::elected_ms(it.term).min(now_ms));
                led_ms.max(previous_ms).or(Some(archiver.copies.started_ms)).max(elected_ms)
            }
        }
    }
}

impl Archiver {
    /// Waits until this node and the others can write their last copies. Getting a lease needs the cluster, so call it before
    /// the groups stop. Returns the time that remains for the last copy.
    pub(crate) async fn await_archive_for_last_copy(&self) -> Duration {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline
            && (self.lacks_archive_for_writes() || self.is_needed_for_leases().boxed().await)
        {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        if self.lacks_archive_for_writes() {
            warn_of_no_copy("the node could not use its archive");
        }
        deadline.saturating_duration_since(Instant::now())
    }

    /// Whether this node has acknowledged writes, and cannot copy them to the cluster's archive yet. Right after a move, it
    /// may still be copying to the previous location.
    fn lacks_archive_for_writes(&self) -> bool {
        self.copies.awaits_archive.load(Ordering::Relaxed)
            && !self.node.config.archive_copy_interval.is_zero()
            && self.node.partitions.all().iter().any(|local| local.appender.has_proposed())
    }

    /// Whether this node has just taken its lease, and others still wait for theirs. In a new location, a node takes its first
    /// lease only while a holder responds.
    async fn is_needed_for_leases(&self) -> bool {
        let started = self.copies.running.lock().as_ref().map(|copier| copier.started);
        let holds_lease = *self.node.status.health.archive.lease.lock() == LeaseState::Held;
        holds_lease
            && started.is_some_and(|at| at.elapsed() < PEER_LEASES_TIMEOUT)
            && self
                .node
                .status
                .overview()
                .await
                .archive
                .is_some_and(|it| !it.waiting_nodes.is_empty())
    }

    /// Call it before the node gives up its leaderships.
    pub(crate) fn led_partitions(&self) -> LedPartitions {
        let now_ms = self.node.context.clock.now_ms();
        let role = |local: LocalPartition| {
            (local.id, CopyRole::Stopped { led_ms: local.group.has_quorum().then_some(now_ms) })
        };
        LedPartitions(self.node.partitions.led().into_iter().map(role).collect())
    }

    /// Copies what this node has acknowledged since its previous copies. Sends no request if that is nothing.
    pub(crate) async fn write_last_copy(
        &self,
        LedPartitions(led): LedPartitions,
        timeout: Duration,
    ) {
        let Some(copier) = self.copies.running.lock().clone() else { return };
        self.copies.stop();
        let role_of = |id| led.get(&id).copied().unwrap_or(CopyRole::Stopped { led_ms: None });
        let (mut samples, mut state) = (Vec::new(), None);
        for local in self.node.partitions.all().into_iter().filter(|local| !local.is_copy()) {
            let (role, has_led) =
                (role_of(local.id), led.contains_key(&local.id) || local.appender.has_proposed());
            if local.id == HOME && copier.has_state_changed(&local).unwrap_or(has_led) {
                state = Some((local.clone(), role));
            }
            if has_led && copier.has_new_samples(&local) {
                samples.push((local, role));
            }
        }
        if samples.is_empty() && state.is_none() {
            return;
        }
        let copying = copier.copy_last_persistently(self, samples, state).boxed();
        let reason = match tokio::time::timeout(timeout, copying).await {
            Ok(Ok(())) => return info!("wrote a last recovery copy"),
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => match copier.store.last_failure() {
                Some(cause) => format!("it did not finish within {TIMEOUT:?}: {cause}"),
                None => format!("it did not finish within {TIMEOUT:?}"),
            },
        };
        warn_of_no_copy(&reason);
    }
}

fn warn_of_no_copy(reason: &str) {
    warn!(
        reason,
        "failed to write a last recovery copy, so the newest data may exist only on the nodes"
    );
}

impl Copier {
    fn has_new_samples(&self, local: &LocalPartition) -> bool {
        let last = self.last.lock().get(&local.id).cloned();
        let entry = last.and_then(|last| last.try_lock().ok()?.as_ref().map(|it| it.entry));
        entry.is_none_or(|entry| !local.group.machine().changed_samples(entry).range().is_empty())
    }

    /// Repeats the copy while the bucket fails. Requests are retried only briefly during an outage, which may still end in time.
    async fn copy_last_persistently(
        &self,
        archiver: &Archiver,
        samples: Vec<(LocalPartition, CopyRole)>,
        state: Option<(LocalPartition, CopyRole)>,
    ) -> Result<(), Failure> {
        loop {
            let copied = self.copy_last(archiver, samples.clone(), state.clone()).boxed().await;
            if copied.is_ok() || self.store.last_failure().is_none() {
                return copied;
            }
            jitter::sleep(RETRY_PAUSE).await;
        }
    }

    /// A failure does not keep the rest from being copied.
    async fn copy_last(
        &self,
        archiver: &Archiver,
        samples: Vec<(LocalPartition, CopyRole)>,
        state: Option<(LocalPartition, CopyRole)>,
    ) -> Result<(), Failure> {
        let inbox = &self.shipments().await?;
        let (mut of_samples, mut of_state) = (Vec::new(), Vec::new());
        for (local, role) in &samples {
            of_samples.push(
                retried(local.id, move || self.copy_samples(archiver, local, inbox, *role)).boxed(),
            );
        }
        if let Some((local, role)) = &state {
            of_state.push(
                retried(local.id, move || self.copy_last_state(archiver, local, *role)).boxed(),
            );
        }
        let (of_samples, of_state) = join(join_all(of_samples), join_all(of_state)).await;
        of_samples.into_iter().chain(of_state).collect()
    }
}

/// Repeats `copy` until it returns `true`. A race with another node can also end in an error, because a node that begins a copy
/// deletes the objects of an unfinished one.
async fn retried<F>(partition: PartitionId, copy: impl Fn() -> F + Send) -> Result<(), Failure>
where
    F: Future<Output = Result<bool, Failure>> + Send,
{
    let text = format!("partition {} is being changed or copied by another node", partition.0);
    let mut reason = copy_failure(text);
    let mut backoff = BACKOFF;
    for _ in 0..ATTEMPTS_MAX {
        let attempt = copy();
        match attempt.await {
            Ok(true) => return Ok(()),
            Err(failure) if failure != reason => {
                // The caller's timeout would hide the cause.
                info!(partition = partition.0, reason = %failure, "retrying a recovery copy");
                reason = failure;
            }
            Ok(false) | Err(_) => {}
        }
        backoff.sleep().await;
    }
    Err(reason)
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    /// The result of a copy whose first attempts fail, and the number of attempts.
    async fn copy_after(failures: usize) -> (Result<(), Failure>, usize) {
        let attempts = AtomicUsize::new(0);
        let copy = || {
            let fails = attempts.fetch_add(1, Ordering::Relaxed) < failures;
            ready(if fails { Err(copy_failure("object not found")) } else { Ok(true) })
        };
        let result = retried(PartitionId(0), copy).await;
        (result, attempts.into_inner())
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_copy_is_repeated_a_limited_number_of_times() {
        assert_eq!(copy_after(0).await, (Ok(()), 1));
        assert_eq!(copy_after(1).await, (Ok(()), 2));
        let failure = copy_failure("object not found");
        assert_eq!(copy_after(usize::MAX).await, (Err(failure), ATTEMPTS_MAX));
    }
}
