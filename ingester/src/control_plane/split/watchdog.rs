//! Restarts a split that pauses writes and cannot complete, so that the old partition takes its region back.
//!
//! The new group needs all of its replicas to form. They have left the old group by then, so their nodes are probed instead.
//! Followers probe too: if the leader stops, its successor has the result by the end of the election. This is a task of its
//! own, because a pass of the reconciler may be waiting for the same node. For that reason, it also takes the last steps.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use consensus::Transport;
use futures::future::join_all;
use head::split::CurrentSplit;
use model::PartitionId;
use model::machine::ReplicaLocation;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::steps;
use crate::control_plane::host::Host;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::table::Table;
use crate::partitions::LocalPartition;
use crate::status::health::hello;

const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A restart discards the copies, so this is as long as a pause of five seconds allows, given the backoff of senders.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of timers into which that time is divided.
const PROBE_TIMERS: u32 = 4;
/// The longest pause of writes while all nodes are active. Copies of millions of series need seconds for their checkpoints.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit of one attempt to restart or finish a split.
const RESTART_TIMEOUT: Duration = Duration::from_secs(5);

/// The time at which each split is restarted, by the old partition and the entry that began the split.
type Deadlines = BTreeMap<(PartitionId, u64), Instant>;

/// Watches the splits of the partitions that have a replica on this node.
pub(crate) async fn run(host: Arc<Host>) {
    let meta = host.status.meta.group.machine();
    let mut epoch = meta.epoch();
    loop {
        let mut deadlines = Deadlines::new();
        while meta.is_splitting() {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let checks = host.partitions.all().into_iter().map(|it| check(it, &host, &deadlines));
            let checked = join_all(checks).await;
            deadlines = checked.into_iter().flatten().collect();
        }
        if epoch.changed().await.is_err() {
            return;
        }
    }
}

/// Restarts the split of `local` if that is due. Returns its entry for the next [`Deadlines`].
async fn check(
    local: LocalPartition,
    host: &Host,
    deadlines: &Deadlines,
) -> Option<((PartitionId, u64), Instant)> {
    let meta = &host.status.meta;
    let Some(current) = unconfirmed_split(&local, meta) else {
        timeout(RESTART_TIMEOUT, Box::pin(finish(&local, host))).await.ok();
        return None;
    };
    let key = (local.id, current.entry);
    let now = Instant::now();
    let deadline = deadlines.get(&key).copied().unwrap_or(now + SPLIT_TIMEOUT);
    if now < deadline && are_active(&current.split.replicas, &meta.transport).await {
        return Some((key, deadline));
    }
    if local.group.leads() {
        // The next check repeats an attempt that has timed out.
        timeout(RESTART_TIMEOUT, Box::pin(restart(&local, &current, host))).await.ok();
    }
    Some((key, now))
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

/// Whether the nodes of `replicas` respond, and are neither starting nor stopping. This node is not probed.
pub(super) async fn are_active(replicas: &[ReplicaLocation], transport: &Transport) -> bool {
    let mut nodes: Vec<u64> = replicas.iter().map(|replica| replica.node).collect();
    nodes.retain(|node| *node != transport.node());
    let probes = nodes.into_iter().map(|node| async move {
        let Ok(channel) = transport.channel(node) else { return false };
        let answer = await_probe(hello(channel, SPLIT_TIMEOUT)).await.flatten();
        answer.is_some_and(|it| it.node == node && !it.is_inactive)
    });
    !join_all(probes).await.contains(&false)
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
            "restarting a split, because one of its nodes has stopped or is too slow"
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

    #[tokio::test(start_paused = true)]
    async fn a_probe_times_out_unless_this_node_has_stalled() {
        let stall = PROBE_TIMEOUT * 3;
        let probe = || await_probe(sleep(stall + PROBE_INTERVAL));
        assert_eq!(probe().await, None);
        assert_eq!(join(probe(), advance(stall)).await.0, Some(()));
    }
}
