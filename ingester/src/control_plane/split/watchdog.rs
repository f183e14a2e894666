//! Restarts a split that pauses writes and cannot complete, so that the old partition takes its region back.
//!
//! The new group needs all of its replicas to form. They have left the old group by then, so their nodes are probed instead,
//! and probe each other before they answer.
//! Followers probe too: if the leader stops, its successor has the result by the end of the election. This is a task of its
//! own, because a pass of the reconciler may be waiting for the same node. For that reason, it also takes the last steps.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use consensus::{DiskLatency, Transport};
use futures::future::join_all;
use head::split::{CurrentSplit, Split};
use model::PartitionId;
use proto::meta::HelloRequest;
use proto::meta::meta_client::MetaClient;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::steps;
use crate::control_plane::host::Host;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::table::Table;
use crate::partitions::LocalPartition;
use crate::status::NodeStatus;

const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A restart discards the copies, so this is as long as a pause of five seconds allows, given the backoff of senders.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of timers into which that time is divided.
const PROBE_TIMERS: u32 = 4;
/// The longest pause of writes while all nodes are active. Copies of millions of series need seconds for their checkpoints.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the replicas of a first attempt may all stand still.
const STALL_TIMEOUT: Duration = Duration::from_millis(2_500);
/// With longer syncs, the steps of a new group may be that far apart.
const SLOW_SYNC: Duration = Duration::from_millis(100);
/// The time limit of one attempt to restart or finish a split.
const RESTART_TIMEOUT: Duration = Duration::from_secs(5);

/// One attempt to split a partition.
#[derive(Debug, Clone)]
struct Attempt {
    /// The entry that began it.
    entry: u64,
    /// When it is restarted.
    deadline: Instant,
    /// For how long its replicas may all stand still.
    stall_timeout: Duration,
    /// The last [`progress`] of each replica, and when any last changed.
    progress: Vec<Option<u64>>,
    advanced_at: Instant,
}

/// Watches the splits of the partitions that have a replica on this node.
pub(crate) async fn run(host: Arc<Host>) {
    let meta = host.status.meta.group.machine();
    let mut epoch = meta.epoch();
    loop {
        let mut attempts = BTreeMap::<PartitionId, Attempt>::new();
        while meta.is_splitting() {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let checks = host.partitions.all().into_iter().map(|local| {
                let last = attempts.get(&local.id).cloned();
                check(local, &host, last)
            });
            let checked = join_all(checks).await;
            attempts.extend(checked.into_iter().flatten());
        }
        if epoch.changed().await.is_err() {
            return;
        }
    }
}

/// Restarts the split of `local` if that is due. Returns the attempt for the next check.
async fn check(
    local: LocalPartition,
    host: &Host,
    last: Option<Attempt>,
) -> Option<(PartitionId, Attempt)> {
    let meta = &host.status.meta;
    let Some(current) = unconfirmed_split(&local, meta) else {
        timeout(RESTART_TIMEOUT, Box::pin(finish(&local, host))).await.ok();
        return None;
    };
    let now = Instant::now();
    let mut attempt = Attempt::after(last, current.entry, now);
    if now < attempt.deadline
        && let Some(mut all) = probe_replicas(&current.split, &meta.transport).await
    {
        if current.split.replicas.iter().any(|replica| replica.node == host.node()) {
            all.push(progress(current.split.to, &host.status, host.storage().disk_latency()));
        }
        if !attempt.is_stalled(all, now) {
            return Some((local.id, attempt));
        }
    } else {
        attempt.deadline = now;
    }
    if local.group.leads() {
        // The next check repeats an attempt that has timed out.
        timeout(RESTART_TIMEOUT, Box::pin(restart(&local, &current, host))).await.ok();
    }
    Some((local.id, attempt))
}

impl Attempt {
    /// The attempt that `entry` has begun. Each has a longer stall timeout than the `last`, so that a slow cluster finishes too.
    fn after(last: Option<Self>, entry: u64, now: Instant) -> Self {
        let stall_timeout = match last {
            Some(last) if last.entry == entry => return last,
            Some(last) => SPLIT_TIMEOUT.min(2 * last.stall_timeout),
            None => STALL_TIMEOUT,
        };
        Self {
            entry,
            deadline: now + SPLIT_TIMEOUT,
            stall_timeout,
            progress: Vec::new(),
            advanced_at: now,
        }
    }

    /// Notes the `progress` of all replicas. A single one waits for no other.
    fn is_stalled(&mut self, progress: Vec<Option<u64>>, now: Instant) -> bool {
        if progress.len() <= 1 || progress.contains(&None) || progress != self.progress {
            self.progress = progress;
            self.advanced_at = now;
        }
        now - self.advanced_at >= self.stall_timeout
    }
}

/// The last entry that this node's replica of the `new` partition has applied, or 0 while it is reopened. `None` if a standstill
/// proves nothing: while it takes its checkpoint, once only the meta group has a step left, and on a slow disk.
pub(crate) fn progress(new: PartitionId, status: &NodeStatus, disk: &DiskLatency) -> Option<u64> {
    if disk.sync_time() >= SLOW_SYNC {
        return None;
    }
    let Some(LocalPartition { group, .. }) = status.replica(new) else { return Some(0) };
    let waits = if disk.under_way(Instant::now()) >= SLOW_SYNC {
        // A checkpoint waits for the log.
        false
    } else if group.id().partition == new.0 {
        let epoch = status.meta.group.machine().with_table(|table| table.ownership_epoch(new));
        group.machine().ownership_epoch() >= epoch
    } else {
        group.has_all() && group.checkpointed_index() != Some(group.machine().applied())
    };
    (!waits).then(|| group.applied_index().unwrap_or_default())
}

/// Takes a step that writes still wait for after the table has confirmed or abandoned the copies. These steps are idempotent.
async fn finish(local: &LocalPartition, host: &Host) {
    if !local.group.leads() {
        return;
    }
    let meta = &host.status.meta;
    let has_begun = local.group.machine().ownership().split.is_some();
    let due = meta.group.machine().with_table(|table: &Table| {
        let (_, origin) = table.successor(local.id)?;
        // The reconciler of a single node waits for no other, and must checkpoint the table first.
        let is_due = (has_begun || origin.is_copied) && table.members().count() > 1;
        is_due.then(|| table.clone())
    });
    if let Some(table) = due {
        steps::lead(local, &table, meta, &host.forwarding).await;
    }
}

/// The split for which `local` rejects writes, until the table confirms or abandons its copies.
fn unconfirmed_split(local: &LocalPartition, meta: &MetaAccess) -> Option<CurrentSplit> {
    let current = local.group.machine().ownership().split?;
    let is_unconfirmed = |table: &Table| {
        let successor = table.successor(local.id);
        successor.is_some_and(|(new, origin)| {
            !origin.is_copied && new.replicas == current.split.replicas
        })
    };
    meta.group.machine().with_table(is_unconfirmed).then_some(current)
}

/// As [`probe`], for the nodes of `split`, which must also find each other active.
pub(super) async fn probe_replicas(
    split: &Split,
    transport: &Transport,
) -> Option<Vec<Option<u64>>> {
    let split_peers: Vec<u64> = split.replicas.iter().map(|replica| replica.node).collect();
    let request =
        HelloRequest { split_peers, split_partition: Some(split.to.0), ..HelloRequest::default() };
    probe(&request.split_peers, &request, transport).await
}

/// The [`progress`] of the other `nodes`. `None` if one does not respond, is starting or stopping, or cannot reach a peer.
pub(crate) async fn probe(
    nodes: &[u64],
    request: &HelloRequest,
    transport: &Transport,
) -> Option<Vec<Option<u64>>> {
    let others: BTreeSet<u64> =
        nodes.iter().copied().filter(|it| *it != transport.node()).collect();
    let probes = others.into_iter().map(|node| async move {
        let mut client = MetaClient::new(transport.channel(node).ok()?);
        let answer = await_probe(client.hello(request.clone())).await?.ok()?.into_inner();
        let is_active = answer.node == node && !answer.is_inactive && !answer.misses_split_peer;
        is_active.then_some(answer.split_progress)
    });
    join_all(probes).await.into_iter().collect()
}

/// Awaits `probe` for [`PROBE_TIMEOUT`]. A stall of this node ends only one timer, so it is not blamed on the other node.
async fn await_probe<T: Send>(probe: impl Future<Output = T> + Send) -> Option<T> {
    let mut probe = pin!(probe);
    for _ in 0..PROBE_TIMERS {
        if let Ok(answer) = timeout(PROBE_TIMEOUT / PROBE_TIMERS, probe.as_mut()).await {
            return Some(answer);
        }
    }
    None
}

/// Replaces the copies by new ones on the same nodes, and takes the region back.
async fn restart(local: &LocalPartition, current: &CurrentSplit, host: &Host) {
    let meta = &host.status.meta;
    // A node that was frozen itself may have been replaced as the leader.
    let leads = local.group.ensure_linearizable().await.is_ok();
    if !leads || unconfirmed_split(local, meta).as_ref() != Some(current) {
        return;
    }
    let new = current.split.to;
    let nodes = current.split.replicas.iter().map(|replica| replica.node).collect();
    // The meta group may be electing a leader; the next check retries.
    if meta.propose(&MetaCommand::Place { partition: new, nodes }).await.is_err() {
        return;
    }
    let table = meta.group.machine().table();
    if table.copied_by(new).is_some() {
        warn!(
            partition = local.id.0,
            "restarting a split, because one of its nodes has stopped, is unreachable or is too slow"
        );
        // The reconciler would first delete the abandoned copy.
        steps::lead(local, &table, meta, &host.forwarding).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join;
    use tokio::time::{advance, sleep};

    use super::*;

    #[test]
    fn an_attempt_is_stalled_if_no_replica_advances_or_is_busy() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut attempt = Attempt::after(None, 7, start);
        for (seconds, second_replica, expected) in [
            (0, None, false),
            (9, None, false),
            (12, Some(5), false),
            (14, Some(5), false),
            (15, Some(5), true),
        ] {
            assert_eq!(attempt.is_stalled(vec![Some(9), second_replica], at(seconds)), expected);
        }
        let mut next = Attempt::after(Some(attempt), 8, at(20));
        let stalled = [20, 24, 25].map(|seconds| next.is_stalled(vec![Some(9); 2], at(seconds)));
        assert_eq!(stalled, [false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_times_out_unless_this_node_has_stalled() {
        let stall = PROBE_TIMEOUT * 3;
        let probe = || await_probe(sleep(stall + PROBE_INTERVAL));
        assert_eq!(probe().await, None);
        assert_eq!(join(probe(), advance(stall)).await.0, Some(()));
    }
}
