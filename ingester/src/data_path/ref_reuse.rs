//! Reuses series refs before a partition runs out of them: its leader proposes the steps of `core/head/src/ref_reuse.rs`.
//!
//! Each reuse raises the partition's generation, so gateways send all labels once more, and shipments that are not merged yet
//! are written again. It therefore begins only after hundreds of millions of series, and takes many refs at once.

use std::collections::BTreeMap;
use std::time::Duration;

use chassis::Tasks;
use head::command::encode_reuse_step;
use head::{Generation, RefUsage, ReuseStage, ReuseStep};
use model::{PartitionId, SeriesRef};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::level::{self, NotRaised};
use crate::meta::{MetaCommand, MetaReply};
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::status::NodeStatus;

/// Between two steps.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// When refs are reused.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReusePolicy {
    /// Not before a partition has assigned this many.
    pub(crate) assigned_min: u32,
    /// Not while this many are free, and not for fewer unless refs are about to run out.
    pub(crate) batch: u32,
    /// How long retired refs stay unused: longer than a query runs, and than the forwarder caches series.
    pub(crate) grace: Duration,
}

/// Takes the steps for the partitions that this node leads.
#[derive(Debug)]
pub(crate) struct RefReuser {
    policy: ReusePolicy,
    /// The entry that has retired pages of a partition, and since when this node knows of it.
    retired: BTreeMap<PartitionId, (u64, Instant)>,
}

/// Starts reusing refs.
pub(crate) fn start(partitions: LocalPartitions, status: NodeStatus, tasks: &Tasks) {
    let reuser = RefReuser::new(ReusePolicy::DEFAULT);
    tasks.spawn_until_stopping("ref reuse", reuser.run(partitions, status));
}

impl ReusePolicy {
    /// It begins at an eighth of the refs. That leaves months for a delay, and keeps small the tables that a head has by page.
    const DEFAULT: Self =
        Self { assigned_min: 1 << 28, batch: 1 << 26, grace: Duration::from_mins(30) };

    /// Whether the `empty` refs are to be retired. They are counted only if that matters.
    fn is_due(&self, usage: RefUsage, empty: impl FnOnce() -> u32) -> bool {
        usage.assigned >= self.assigned_min
            && usage.free < self.batch
            && empty() >= usage.left().clamp(1, self.batch)
    }
}

impl RefReuser {
    pub(crate) const fn new(policy: ReusePolicy) -> Self {
        Self { policy, retired: BTreeMap::new() }
    }

    async fn run(mut self, partitions: LocalPartitions, status: NodeStatus) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.advance_all(&partitions, &status).await;
        }
    }

    /// Takes the next step in each partition in which one is due.
    pub(crate) async fn advance_all(&mut self, partitions: &LocalPartitions, status: &NodeStatus) {
        for local in partitions.all() {
            if let Err(reason) = self.advance(status, &local).await {
                warn!(partition = local.id.0, %reason, "series refs cannot be reused yet");
            }
        }
    }

    async fn advance(
        &mut self,
        status: &NodeStatus,
        local: &LocalPartition,
    ) -> Result<(), NotRaised> {
        let (head, partition) = (local.group.machine(), local.id.0);
        let usage = head.ref_usage();
        // Followers keep the time too, so that a new leader does not wait again.
        let has_waited = usage.retired.is_some_and(|(entry, _)| self.has_waited(local.id, entry));
        if !local.group.leads() || local.is_copy() || head.ownership().split.is_some() {
            return Ok(());
        }
        let routes = status.meta.group.machine().routes().current();
        let Some(route) = routes.partitions.iter().find(|route| route.id == local.id) else {
            return Ok(());
        };
        if route.generation < usage.generation_min {
            // `varve cluster recover` has gone on with an older table. Until this is done, all frames are refused.
            return raise(status, local.id, route.generation).await.map(drop);
        }
        let step = match usage.retired {
            None if self.policy.is_due(usage, || head.empty_refs()) => ReuseStep::Retire,
            Some((retired_at, ReuseStage::Fence)) => {
                match raise(status, local.id, route.generation).await? {
                    Some(generation) => ReuseStep::Fence { retired_at, generation },
                    None => return Ok(()),
                }
            }
            Some((retired_at, ReuseStage::Ready)) if has_waited => ReuseStep::Reuse { retired_at },
            Some((_, waits_for)) if has_waited && usage.left() < SeriesRef::LIMIT / 2 => {
                warn!(
                    partition,
                    waits_for = awaited(waits_for),
                    "series refs cannot be reused yet"
                );
                return Ok(());
            }
            _ => return Ok(()),
        };
        propose(status, local, step).await
    }

    /// Whether the grace period of the pages that `entry` has retired is over.
    fn has_waited(&mut self, partition: PartitionId, entry: u64) -> bool {
        let known = self.retired.entry(partition).or_insert_with(|| (entry, Instant::now()));
        if known.0 != entry {
            *known = (entry, Instant::now());
        }
        known.1.elapsed() >= self.policy.grace
    }
}

const fn awaited(stage: ReuseStage) -> &'static str {
    match stage {
        ReuseStage::Fence => "a new generation",
        ReuseStage::Forwarding => "forwarding",
        ReuseStage::MovedChunks => "moved chunks",
        ReuseStage::Ready => "the grace period",
    }
}

async fn propose(
    status: &NodeStatus,
    local: &LocalPartition,
    step: ReuseStep,
) -> Result<(), NotRaised> {
    status.begin_level(level::REF_REUSE).await?;
    local.group.execute(encode_reuse_step(step).into()).await?;
    let left = local.group.machine().ref_usage().left();
    let step = match step {
        ReuseStep::Retire => "retire",
        ReuseStep::Fence { .. } => "fence",
        ReuseStep::Reuse { .. } => "reuse",
    };
    info!(partition = local.id.0, step, left, "reusing series refs");
    Ok(())
}

/// Has the meta group begin the generation after `from`, and returns it. `None` if this node's table is behind: a generation
/// that it has yet to learn of may have begun before the pages were retired.
async fn raise(
    status: &NodeStatus,
    partition: PartitionId,
    from: u64,
) -> Result<Option<Generation>, NotRaised> {
    status.begin_level(level::REF_REUSE).await?;
    let command = MetaCommand::RaiseGenerationFrom { partition, from };
    let reply = status.meta.propose(&command).await?;
    Ok((reply == MetaReply::Changed).then_some(Generation { partition, number: from + 1 }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refs_are_retired_in_large_batches_unless_they_run_out() {
        let ReusePolicy { assigned_min, batch, .. } = ReusePolicy::DEFAULT;
        for (assigned, free, empty, expected) in [
            (assigned_min - 1, 0, assigned_min - 256, false),
            (assigned_min, 0, batch, true),
            (assigned_min, 0, batch - 256, false),
            (assigned_min, batch, batch, false),
            (assigned_min, batch - 1, batch, true),
            (SeriesRef::LIMIT - 100, 100, 256, true),
            (SeriesRef::LIMIT, 0, 256, true),
            (SeriesRef::LIMIT, 0, 0, false),
        ] {
            let usage = RefUsage { assigned, free, retired: None, generation_min: 0 };
            assert_eq!(ReusePolicy::DEFAULT.is_due(usage, || empty), expected, "{usage:?} {empty}");
        }
    }
}
