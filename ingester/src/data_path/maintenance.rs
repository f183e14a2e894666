//! Starts the maintenance beside reads and writes, and drops what is past its retention.
//!
//! The same command seals the open chunks of idle series. So it is also issued where samples leave for an archive, and then
//! drops nothing that the archive lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chassis::Ticker;
use cluster::RoutingTableWatch;
use cluster_archive::ArchiveUse;
use consensus::GroupError;
use head::command::encode_retention;
use model::time::format_duration;
use model::{Clock, PartitionId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::data_path::checkpoints::Checkpointing;
use crate::data_path::cleanup;
use crate::data_path::retention_agreement::RetentionAgreement;
use crate::local_node::LocalNode;
use crate::meta::access::MetaAccess;
use crate::meta::placement;
use crate::meta::table::Table;
use crate::partitions::append::FUTURE_MS_MAX;
use crate::partitions::retention::{
    self, CurrentRetention, Held, ReplicaSizes, RetentionLimits, SizeCounter,
};
use crate::partitions::{LocalPartition, LocalPartitions};

/// Between two looks at what is past its retention.
const RETENTION_INTERVAL: Duration = Duration::from_secs(1);
/// What is past its retention is looked at again after this long even if no time passes in the
/// samples: a partition may not have heard of it, or is led here only now.
const RETENTION_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Starts the maintenance of the partitions of `node`. Checkpoints hurry when its gate is near to closing. Returns the
/// retention that it applies.
pub(crate) fn start(node: &LocalNode) -> Arc<RetentionAgreement> {
    let (archive, opened) = (node.archive.clone(), Arc::new(RetentionAgreement::open(node)));
    node.status.add_source(Arc::<RetentionAgreement>::clone(&opened));
    let partitions = node.partitions.clone();
    let tasks = &node.context.tasks;
    let ticker = tasks.ticker();
    let checkpoints = Checkpointing::new(&node.config, partitions.clone(), node.gate.clone());
    tasks.spawn_until_stopping("checkpoint", checkpoints.run(ticker));
    tasks.spawn_until_stopping("sweep", cleanup::run(partitions.clone(), ticker));
    let (current, clock) = (node.retention.clone(), Arc::clone(&node.context.clock));
    let (agreement, routes, led) = (Arc::clone(&opened), node.routes.clone(), Mutex::default());
    let retention = Retention {
        partitions,
        routes,
        current,
        agreement,
        clock,
        archive,
        led,
        meta: node.meta.clone(),
        sizes: Mutex::default(),
    };
    tasks.spawn_until_stopping("retention", retention.run(ticker));
    opened
}

struct Retention {
    partitions: LocalPartitions,
    routes: RoutingTableWatch,
    current: CurrentRetention,
    agreement: Arc<RetentionAgreement>,
    clock: Arc<dyn Clock>,
    archive: ArchiveUse,
    /// Partitions whose last cut this node has made or checked.
    led: Mutex<BTreeSet<PartitionId>>,
    meta: MetaAccess,
    sizes: Mutex<SizeCounter>,
}

impl Retention {
    async fn run(self, ticker: Ticker) {
        let (mut last, mut told, mut was_holding) = (None, BTreeMap::new(), false);
        let mut due = Instant::now() + RETENTION_INTERVAL_MAX;
        loop {
            ticker.next(RETENTION_INTERVAL).await;
            if std::mem::replace(&mut was_holding, self.archive.is_holding()) && !was_holding {
                (last, told) = (None, BTreeMap::new());
            }
            let held = self.held();
            if self.has_key_ranges() {
                self.partitions.recent().note(&held.times_ms(), self.clock.now_ms());
            }
            let cut = self.cut(held).filter(|_| self.current.nodes().is_agreed);
            let has_moved = cut != last;
            last = cut;
            let Some(cut_ms) = cut.filter(|_| has_moved || Instant::now() >= due) else {
                continue;
            };
            due = Instant::now() + RETENTION_INTERVAL_MAX;
            let partitions = self.partitions.all();
            told.retain(|id, _| partitions.iter().any(|local| local.id == *id));
            for local in &partitions {
                if told.get(&local.id) == Some(&cut_ms) || !self.needs_cut(local, cut_ms) {
                    continue;
                }
                if !self.agreement.may_delete() {
                    // The next tick tries again. After a round without a majority, there is no cut.
                    self.agreement.request_round();
                    due = Instant::now();
                } else if self.tell(local).await {
                    told.insert(local.id, cut_ms);
                }
            }
        }
    }

    /// The node's windows, with the bytes that count towards the size limit.
    fn held(&self) -> Held {
        let mut replicas = Vec::new();
        if self.limits().bytes > 0 {
            // One table for all replicas, so that both halves of a split are judged at the same step.
            let table = self.meta.group.machine().table();
            let lasting = self.partitions.all().into_iter().filter(|it| is_lasting(it, &table));
            replicas.extend(lasting.map(|it| ReplicaSizes::of(&it, table.ownership_epoch(it.id))));
        }
        let mut held = Held::with_recent(&self.partitions);
        let mut sizes = self.sizes.lock();
        sizes.update(&replicas);
        for (hour, bytes) in &mut held.windows {
            *bytes = sizes.bytes(*hour);
        }
        held
    }

    /// Whether some partitions may be quiet while others are busy.
    fn has_key_ranges(&self) -> bool {
        self.routes.current().regions.has_key_ranges()
    }

    /// The limits of all partitions together. Beside an archive, only time counts.
    fn limits(&self) -> RetentionLimits {
        let limits = self.current.longest();
        RetentionLimits { bytes: if self.archive.is_on() { 0 } else { limits.bytes }, ..limits }
    }

    /// What may go by the newest sample, judged by all heads together. Partitions are notified whenever this moves.
    fn cut(&self, mut held: Held) -> Option<i64> {
        let latest_ms = self.clock.now_ms().saturating_add(FUTURE_MS_MAX);
        held.newest_ms = held.newest_ms.map(|newest_ms| newest_ms.min(latest_ms));
        retention::cut(&held, self.limits())
    }

    /// What does go: nothing by a sample that may come from a wrong clock, or by a flag that the archive may overrule.
    fn confirmed_cut(&self) -> i64 {
        if self.archive.exists() && !self.current.is_final() {
            return i64::MIN;
        }
        let limits = self.limits();
        let mut held = self.held();
        held.newest_ms = held.confirmed_ms(self.clock.now_ms(), limits.gap_ms());
        // While archiving is paused, only the size limit applies.
        let age_ms = if self.archive.is_holding() { 0 } else { limits.age_ms };
        retention::cut(&held, RetentionLimits { age_ms, ..limits }).unwrap_or(i64::MIN)
    }

    /// Whether this node leads the partition, and that has not been cut at `cut_ms` yet. Updates [`Self::led`].
    fn needs_cut(&self, local: &LocalPartition, cut_ms: i64) -> bool {
        let head = local.group.machine();
        let stats = head.stats();
        // After giving away all its series, a partition still has windows, which would look like a gap in the samples.
        let is_empty = stats.samples == 0 && head.window_bytes().is_empty();
        // The windows of a copy are not in `Held`, so a gap after them may not show on this node.
        if !local.group.leads() || is_empty || local.is_copy() {
            self.led.lock().remove(&local.id);
            return false;
        }
        if stats.dropped_before_ms >= cut_ms {
            self.led.lock().insert(local.id);
            return false;
        }
        true
    }

    /// Has the partition forget what has expired, and seal what idle series hold open. Followers hear it from their
    /// leader. Beside an archive, samples leave with their receipts and not here. Returns whether the log has it.
    async fn tell(&self, local: &LocalPartition) -> bool {
        let told = self.drop_expired(local).await;
        if let Err(error) = &told {
            warn!(partition = local.id.0, %error, "failed to apply retention; will retry");
        }
        told.is_ok()
    }

    /// Continues with the retention of a partition's last cut, if no node sets one. A node of an older version may have
    /// had the flag.
    fn adopt_retention(&self, local: &LocalPartition) {
        let dropped_before_ms = local.group.machine().extent().dropped_before_ms;
        let held = Held::of(&self.partitions.all());
        let Some(age_ms) = held.age_at(dropped_before_ms, self.clock.now_ms()) else { return };
        if !self.archive.exists() && self.agreement.adopt(age_ms) {
            warn!(
                retention = format_duration(age_ms),
                "--storage.retention.time is not set, so samples are kept as long as before; set it on every node"
            );
        }
    }

    async fn drop_expired(&self, local: &LocalPartition) -> Result<(), GroupError> {
        let drop_before = |before_ms| local.group.execute(encode_retention(before_ms).into());
        if self.archive.is_on() {
            let closed = local.group.machine().closed().days;
            let before_ms = retention::cut_beside_archive(&closed, self.limits());
            return drop_before(before_ms.min(self.confirmed_cut())).await.map(drop);
        }
        // This only seals. A gap before the newest samples does not show while the older ones are in open chunks.
        drop_before(i64::MIN).await?;
        // With key ranges no node is of an older version, and an old cut only shows that the partition was empty since.
        if self.led.lock().insert(local.id) && !self.has_key_ranges() {
            self.adopt_retention(local);
        }
        let before_ms = self.confirmed_cut();
        if before_ms > local.group.machine().stats().dropped_before_ms {
            drop_before(before_ms).await?;
            info!(partition = local.id.0, before_ms, "dropping old samples");
        }
        Ok(())
    }
}

/// Whether a replica is complete and stays on this node. The disk space of others is only needed for a split or a move, so no
/// samples are deleted for it.
fn is_lasting(local: &LocalPartition, table: &Table) -> bool {
    !local.is_copy()
        && local.group.is_voter()
        && keeps_replica(table, local.id, local.group.id().replica)
}

/// Whether `table` keeps `replica` of partition `id`, however its moves and splits end.
fn keeps_replica(table: &Table, id: PartitionId, replica: u64) -> bool {
    let Some(partition) = table.partition(id) else { return false };
    table.copied_by(id).is_none()
        && placement::lasting(table, partition).iter().any(|it| it.id == replica)
}

#[cfg(test)]
mod tests {
    use model::machine::ReplicaLocation;
    use model::{Cut, Region};

    use super::*;
    use crate::meta::table::Partition;

    const FIRST: PartitionId = PartitionId(0);

    /// A table with one partition and a replication factor of 1. Each replica has the ID of its node.
    fn table(replicas: &[u64], leaving: &[u64]) -> Table {
        let on = |nodes: &[u64]| -> Vec<ReplicaLocation> {
            nodes.iter().map(|node| ReplicaLocation { id: *node, node: *node }).collect()
        };
        let partition =
            Partition { id: FIRST, generation: 1, replicas: on(replicas), leaving: on(leaving) };
        Table {
            partitions: vec![partition],
            regions: [(FIRST, Region::all())].into(),
            ..Table::default()
        }
    }

    #[test]
    fn a_replica_that_moves_away_or_is_replaced_does_not_count_towards_the_size_limit() {
        let kept = |table: Table| [1, 2].map(|replica| keeps_replica(&table, FIRST, replica));
        assert_eq!(kept(table(&[1], &[])), [true, false]);
        assert_eq!(kept(table(&[2, 1], &[])), [false, true]);
        assert_eq!(kept(table(&[2], &[1])), [false, true]);
    }

    #[test]
    fn the_copy_for_a_split_counts_towards_the_size_limit_once_it_is_confirmed() {
        let mut table = table(&[1], &[]);
        let new = PartitionId(1);
        _ = table.split(FIRST, &[1], Cut::Slots);
        let copy = table.partitions[1].replicas[0].id;
        assert!(keeps_replica(&table, FIRST, 1) && !keeps_replica(&table, new, copy));
        _ = table.copied(new);
        assert!(keeps_replica(&table, new, copy));
    }
}
