//! Compares what the replicas of a partition have, and has one made anew that differs from most, or that has lost what
//! it had acknowledged.
//!
//! Replicas that apply the same log arrive at the same state. Should one not do so, by a bug, a bit that
//! flipped in memory or a read that failed, nothing else would tell: answers would depend on who leads. So
//! a partition's leader asks for a digest from time to time, through the log. Each replica takes it at that
//! entry, and the leader collects and compares. A partition whose replicas were alike is left idle until it logs again.
//!
//! Invariant: a replica is replaced only when a majority of the voters has been heard to agree on another
//! state. They can do without it, and have what most of the acknowledgements were given for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::jitter;
use chassis::telemetry::list;
use futures::future::join_all;
use head::StateDigest;
use head::command::encode_digest;
use model::PartitionId;
use serde::Serialize;
use tokio::time::Instant;
use tracing::{error, warn};

use crate::control_plane::host::Host;
use crate::meta::access::MetaAccess;
use crate::meta::table::Partition;
use crate::meta::{MetaCommand, MetaReply};
use crate::metrics::{RepairMetrics, Repaired};
use crate::partitions::LocalPartition;
use crate::status::overview;

/// Between two digests of a partition.
const INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Between two looks at which are due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the others may take to reach the entry. One that needs longer is compared the next time.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(30);
/// Between two questions to the others.
const RETRY: Duration = Duration::from_millis(250);

/// What the replicas of a partition have, each after the same entry of its log.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Comparison {
    partition: u32,
    /// How many replicas there are.
    replicas: usize,
    /// A hash of the state of each that has reached the entry in time, by replica.
    pub(crate) hashes: BTreeMap<u64, u64>,
}

/// What the digests say together.
#[derive(Debug, PartialEq, Eq)]
enum AuditResult {
    /// Nobody is known to differ.
    Alike,
    /// These replicas differ from a majority.
    Differ(Vec<u64>),
    /// Some differ, and no state has a majority.
    Undecided,
}

/// Has every partition that `host` leads compared, one after the other.
pub(super) async fn run(host: Arc<Host>) {
    let meta = &host.status.meta;
    let mut due = BTreeMap::new();
    // The entry at which all replicas of a partition were last alike.
    let mut alike_at = BTreeMap::new();
    loop {
        let mut led = host.partitions.all();
        led.retain(|local| local.group.leads());
        due.retain(|id, _| led.iter().any(|local| local.id == *id));
        for local in &led {
            replace_reverted(local, meta, &host.metrics).await;
        }
        let count = u32::try_from(led.len()).unwrap_or(u32::MAX).max(1);
        for (place, local) in (1..).zip(&led) {
            let due =
                due.entry(local.id).or_insert_with(|| Instant::now() + INTERVAL / count * place);
            if Instant::now() >= *due {
                *due = Instant::now() + INTERVAL;
                let is_idle = alike_at.get(&local.id) == Some(&local.group.applied_index());
                if !is_idle && compare(local, meta, &host.metrics).await {
                    alike_at
                        .insert(local.id, local.group.machine().last_digest().map(|it| it.index));
                }
            }
        }
        // Replicas that have left must not be kept open.
        drop(led);
        host.context.tasks.ticker().next(POLL_INTERVAL).await;
    }
}

/// Looks at the replicas of each partition that this node leads, and changes nothing.
pub(crate) async fn compare_all(
    partitions: &[LocalPartition],
    meta: &MetaAccess,
) -> Vec<Comparison> {
    let led = partitions.iter().filter(|local| local.group.leads());
    join_all(led.map(|local| take(local, meta))).await.into_iter().flatten().collect()
}

/// Compares the replicas of a partition that this node leads. Returns whether all have answered, and are alike.
pub(super) async fn compare(
    local: &LocalPartition,
    meta: &MetaAccess,
    metrics: &RepairMetrics,
) -> bool {
    let Some(Comparison { partition, replicas, hashes }) = take(local, meta).await else {
        return false;
    };
    let shown = list(hashes.iter().map(|(replica, hash)| format!("{replica}:{hash}")));
    match judge(replicas, &hashes) {
        AuditResult::Alike => return hashes.len() == replicas,
        AuditResult::Undecided => error!(
            partition,
            hashes = shown,
            "the replicas of a partition differ, and no majority agrees; nothing is changed"
        ),
        AuditResult::Differ(replicas) => {
            error!(
                partition,
                replicas = list(&replicas),
                hashes = shown,
                "replicas differ from the others"
            );
            for replica in replicas {
                replace(local.id, replica, Repaired::Diverged, meta, metrics).await;
            }
        }
    }
    false
}

/// Has the replicas of a partition take digests. `None` if there is one only, or another node leads.
async fn take(local: &LocalPartition, meta: &MetaAccess) -> Option<Comparison> {
    let voters = local.group.members().voters;
    if voters.len() < 2 {
        return None;
    }
    // A leader that has lost the others hears nothing of what it proposes.
    let own = tokio::time::timeout(COMPARISON_TIMEOUT, take_own(local)).await.ok()??;
    let hashes = collect(local, own, &voters, meta).await;
    Some(Comparison { partition: local.id.0, replicas: voters.len(), hashes })
}

/// Proposes a digest, and waits until this replica has computed it.
async fn take_own(local: &LocalPartition) -> Option<StateDigest> {
    let head = local.group.machine();
    let before = head.applied();
    local.group.execute(encode_digest().into()).await.ok()?;
    loop {
        if let Some(digest) = head.last_digest().filter(|digest| digest.index > before) {
            return Some(digest);
        }
        jitter::sleep(RETRY).await;
    }
}

/// The hashes of the voters that have reached the entry of `own`, by replica.
async fn collect(
    local: &LocalPartition,
    own: StateDigest,
    voters: &BTreeMap<u64, u64>,
    meta: &MetaAccess,
) -> BTreeMap<u64, u64> {
    let mut digests = BTreeMap::from([(local.group.id().replica, own.hash)]);
    let end = Instant::now() + COMPARISON_TIMEOUT;
    loop {
        for (replica, node) in voters {
            if digests.contains_key(replica) {
                continue;
            }
            let answer = overview::ask(&meta.transport, *node).await.unwrap_or_default();
            let report = answer.replicas.into_iter().find(|report| report.replica == *replica);
            let digest = report.and_then(|report| report.digest);
            if let Some(digest) = digest.filter(|digest| digest.index == own.index) {
                digests.insert(*replica, digest.hash);
            }
        }
        if digests.len() == voters.len() || Instant::now() >= end {
            return digests;
        }
        jitter::sleep(RETRY).await;
    }
}

/// Judges the hashes that are known of so many voters.
fn judge(voters: usize, digests: &BTreeMap<u64, u64>) -> AuditResult {
    let agree = |hash: u64| digests.values().filter(|other| **other == hash).count();
    let Some(most) = digests.values().copied().max_by_key(|hash| agree(*hash)) else {
        return AuditResult::Alike;
    };
    let others = digests.iter().filter(|(_, hash)| **hash != most).map(|(replica, _)| *replica);
    let others: Vec<u64> = others.collect();
    if others.is_empty() {
        AuditResult::Alike
    } else if 2 * agree(most) > voters {
        AuditResult::Differ(others)
    } else {
        AuditResult::Undecided
    }
}

/// Has a replica made anew that lacks what it had acknowledged, and with it whatever else its node has: nobody knows
/// what that one has lost of partitions that it led itself. What they get again makes them no better, since they have
/// forgotten their votes.
async fn replace_reverted(local: &LocalPartition, meta: &MetaAccess, metrics: &RepairMetrics) {
    let reverted = local.group.reverted();
    if reverted.is_empty() {
        return;
    }
    let table = meta.group.machine().table();
    // Until this one can be replaced, the others would be again and again.
    let own = table.partition(local.id).filter(|known| known.leaving.is_empty());
    let mut listed = own.into_iter().flat_map(|partition| &partition.replicas);
    let Some(lost) = listed.find(|replica| reverted.contains(&replica.id)) else { return };
    let on_node = |partition: &Partition| Some((partition.id, partition.replica_on(lost.node)?));
    let mut replicas: Vec<(PartitionId, u64)> =
        table.partitions.iter().filter_map(on_node).collect();
    // Once this one is not listed any more, there is nothing left to do.
    replicas.sort_by_key(|(partition, _)| *partition == local.id);
    for (partition, replica) in replicas {
        replace(partition, replica, Repaired::Reverted, meta, metrics).await;
    }
}

async fn replace(
    partition: PartitionId,
    replica: u64,
    reason: Repaired,
    meta: &MetaAccess,
    metrics: &RepairMetrics,
) {
    let why = reason.reason();
    match meta.execute(&MetaCommand::Replace { partition, replica }).await {
        Ok(MetaReply::Changed) => {
            warn!(partition = partition.0, replica, why, "rebuilding a replica from the others");
            metrics.repaired(reason);
        }
        Ok(_) => warn!(
            partition = partition.0,
            replica, why, "replica rebuild deferred by another change"
        ),
        Err(error) => {
            warn!(partition = partition.0, replica, why, %error, "failed to start a replica rebuild");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_blamed_only_by_a_majority() {
        let judge = |voters, hashes: &[u64]| {
            let digests = (1..).zip(hashes.iter().copied()).collect();
            judge(voters, &digests)
        };
        assert_eq!(judge(3, &[7, 7, 7]), AuditResult::Alike);
        assert_eq!(judge(3, &[7]), AuditResult::Alike, "the others are silent");
        assert_eq!(judge(3, &[7, 7, 8]), AuditResult::Differ(vec![3]));
        assert_eq!(judge(3, &[8, 7, 7]), AuditResult::Differ(vec![1]), "also the leader");
        assert_eq!(judge(5, &[7, 7, 7, 8, 9]), AuditResult::Differ(vec![4, 5]));
        assert_eq!(judge(3, &[7, 8]), AuditResult::Undecided, "the third one may be like either");
        assert_eq!(judge(2, &[7, 8]), AuditResult::Undecided);
        assert_eq!(judge(3, &[7, 8, 9]), AuditResult::Undecided);
    }
}
