//! A node's part in recovering a [fenced partition](crate::meta::recovery).
//!
//! ```text
//!  every member          closes its replicas ─► stores the fence ─► reports their last entries
//!  the furthest replica  has all reports ─► waits for the leases of the lost nodes ─► takes over ─► resumes ─► opens
//! ```
//!
//! Nothing but the table and the logs is stored, so a restart repeats the steps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::jitter;
use consensus::GroupId;
use futures::FutureExt as _;
use head::command::{encode_deletes, encode_receipt};
use head::delete_sealed_after;
use model::closed_days::Receipt;
use model::{Day, PartitionId};
use parking_lot::Mutex;
use proto::meta::{FenceReport, FencedReplica, ReportAnswer};
use tokio::time::Instant;
use tracing::{info, warn};

use super::Host;
use super::openings::OpeningResult;
use crate::control_plane::opening::{Opener, run_blocking};
use crate::error::Error;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::recovery::Resumption;
use crate::meta::table::{Partition, Table};
use crate::status::membership::LEASE;
use crate::status::{NodeStatus, ReportSource, overview};

/// Added to the lease, for clocks that run at different rates.
const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// The pause between two proposals to resume a partition.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The fences that this node has completed.
#[derive(Debug, Default)]
pub(super) struct FenceReports(Mutex<BTreeMap<PartitionId, FenceReport>>);

/// A replica of this node that continues its partition.
struct TakeOver {
    opener: Opener,
    meta: MetaAccess,
    status: NodeStatus,
    id: GroupId,
    /// The epoch of the fence.
    epoch: u64,
}

impl ReportSource for FenceReports {
    fn add_to(&self, report: &mut ReportAnswer) {
        report.fences = self.0.lock().values().cloned().collect();
    }
}

impl Host {
    /// Closes all replicas of a node that is lost. Their files stay, since they may have the only copy of some samples.
    pub(crate) async fn close_all(&self, table: &Table) {
        self.take_opened(table);
        for local in self.partitions.all() {
            warn!(group = %local.group.id(), "this node was removed as lost; closing a replica");
            self.close_replica(&local).await;
        }
    }

    /// Takes the next step for each fenced partition.
    pub(super) async fn recover(&self, table: &Table, meta: &MetaAccess) {
        self.fences.0.lock().retain(|id, report| meta.fence_epoch(*id) == Some(report.epoch));
        for partition in &table.partitions {
            let Some(epoch) = table.fence_epoch(partition.id) else { continue };
            let is_reported = self.fences.0.lock().contains_key(&partition.id);
            // A take-over may have resumed the partition since `table` was read.
            if is_reported || meta.fence_epoch(partition.id) != Some(epoch) {
                continue;
            }
            if let Err(error) = self.fence(partition, epoch, meta).await {
                warn!(partition = partition.id.0, %error, "failed to fence a partition; will retry");
            }
        }
        let has_candidate = self.fences.0.lock().values().any(|report| !report.replicas.is_empty());
        if has_candidate {
            self.begin_take_overs(table, meta).await;
        }
    }

    /// Closes the local replicas of `partition`, and reports them once they can no longer change.
    async fn fence(
        &self,
        partition: &Partition,
        epoch: u64,
        meta: &MetaAccess,
    ) -> Result<(), Error> {
        let id = partition.id;
        for local in self.partitions.all() {
            // The learners of a split are in this group, too.
            if local.id == id || local.group.id().partition == id.0 {
                self.close_replica(&local).await;
            }
        }
        let own: Vec<u64> =
            partition.all_replicas().filter(|it| it.node == self.node()).map(|it| it.id).collect();
        let may_run =
            own.iter().any(|it| self.openings.has_replica(*it) || !self.closing.may_open(*it));
        if may_run || self.openings.has(id) {
            return Ok(());
        }
        meta.store_recovery(id).await?;
        // This waits for the entries that the replicas have queued.
        self.storage().write(Vec::new()).await?;
        let mut replicas = Vec::new();
        for replica in own {
            replicas.push(self.inspect_fenced(GroupId { partition: id.0, replica }).await?);
        }
        info!(partition = id.0, replicas = replicas.len(), "fenced a partition for its recovery");
        self.fences.0.lock().insert(id, FenceReport { partition: id.0, epoch, replicas });
        Ok(())
    }

    async fn inspect_fenced(&self, id: GroupId) -> Result<FencedReplica, Error> {
        let health = match self.opener.raft.inspect(id).await.map_err(Error::from) {
            Err(Error::Damaged { .. } | Error::Unreadable(_)) => None,
            inspected => Some(inspected?),
        };
        let intact =
            health.filter(|it| it.damage.is_none() && self.quarantine.repair_plan(id).is_none());
        let is_damaged = intact.is_none();
        let last = intact.and_then(|health| health.last_entry());
        Ok(FencedReplica {
            replica: id.replica,
            term: last.map_or(0, |last| last.leader.term),
            leader: last.map_or(0, |last| last.leader.replica),
            index: last.map(|last| last.index),
            is_damaged,
        })
    }

    /// Starts a take-over for each fenced partition whose furthest replica is on this node.
    async fn begin_take_overs(&self, table: &Table, meta: &MetaAccess) {
        let fenced: Vec<&Partition> =
            table.partitions.iter().filter(|it| table.is_fenced(it.id)).collect();
        let nodes: BTreeSet<u64> =
            fenced.iter().flat_map(|it| reporting_nodes(table, it)).collect();
        let others: Vec<u64> = nodes.into_iter().filter(|node| *node != self.node()).collect();
        let mut reports = overview::ask_each(&self.status, &others, true, Bytes::new()).await;
        self.fences.add_to(reports.entry(self.node()).or_default());
        for partition in fenced {
            let Some(replica) = furthest(table, partition, &reports) else { continue };
            let id = GroupId { partition: partition.id.0, replica };
            let is_here =
                partition.all_replicas().any(|it| it.id == replica && it.node == self.node());
            if !is_here || !self.quarantine.may_open(id, Instant::now()) {
                continue;
            }
            // The log is about to change. After a failure, it is inspected and reported again.
            let Some(report) = self.fences.0.lock().remove(&partition.id) else { continue };
            self.closing.stop_compaction(replica);
            let take_over = TakeOver {
                opener: self.opener.clone(),
                meta: meta.clone(),
                status: self.status.clone(),
                id,
                epoch: report.epoch,
            };
            self.openings.begin(id, take_over.run().boxed(), &self.context.tasks);
        }
    }
}

impl TakeOver {
    async fn run(self) -> OpeningResult {
        let last_index = self.become_only_voter().await?;
        self.resume(last_index).await;
        let id = PartitionId(self.id.partition);
        let table = self.meta.group.machine().table();
        let partition = table.partition(id).ok_or_else(superseded)?;
        if table.is_fenced(id)
            || partition.replica_on(self.opener.raft.id()) != Some(self.id.replica)
        {
            return Err(superseded());
        }
        warn!(
            partition = id.0,
            last_index,
            "recovering a partition from this node; writes that only the lost nodes had are missing"
        );
        self.opener.open_partition(partition, &self.meta).boxed().await
    }

    fn is_current(&self) -> bool {
        self.meta.fence_epoch(PartitionId(self.id.partition)) == Some(self.epoch)
    }

    /// Returns the last entry that the replica had, or 0.
    async fn become_only_voter(&self) -> Result<u64, Error> {
        let leases_end = Instant::now() + LEASE + LEASE_MARGIN;
        let raft = &self.opener.raft;
        let health = raft.inspect(self.id).await?;
        if health.damage.is_some() {
            return Err(Error::Damaged { what: health.to_string() });
        }
        let last = health.last_index();
        if last.is_some() {
            // The store may have chunks of entries that the log lacks, and new entries take their places.
            let state = Arc::clone(raft.storage().state());
            let state_id = health.state_id;
            run_blocking(move || Ok(delete_sealed_after(&*state, state_id, last)?)).await?;
        }
        tokio::time::sleep_until(leases_end).await;
        let mut commands: Vec<Bytes> = Vec::new();
        if last.is_none() {
            let receipt = self.receipt_for_left_days().boxed().await;
            commands.extend(receipt);
        }
        if !self.is_current() {
            return Err(superseded());
        }
        // The lost entries may include acknowledged deletes, which the first read must already respect.
        let deletes = self.meta.group.machine().deletes();
        if deletes.version > 0 {
            commands.push(Bytes::from(encode_deletes(&deletes)));
        }
        raft.take_over(&health, commands).await?;
        Ok(last.unwrap_or(0))
    }

    /// A receipt for the days that have left other partitions. Without it, an empty partition claims to have all samples
    /// until its leader has read the archive. It has no generation, so the exact receipt still follows.
    async fn receipt_for_left_days(&self) -> Option<Bytes> {
        let partitions = self.status.overview().await.partitions;
        let left_ms = partitions.iter().filter_map(|it| it.left_ms).max()?;
        let receipt = Receipt { merge: 1, leaves: Day::of(left_ms), ..Receipt::default() };
        Some(Bytes::from(encode_receipt(&receipt)))
    }

    /// Proposes the resumption until this node's table no longer has the fence.
    async fn resume(&self, last_index: u64) {
        while self.is_current() {
            let command = MetaCommand::ResumePartition(Resumption {
                partition: PartitionId(self.id.partition),
                epoch: self.epoch,
                replica: self.id.replica,
                last_index,
                now_ms: self.meta.clock.now_ms(),
            });
            if let Err(error) = self.meta.propose(&command).await {
                warn!(group = %self.id, %error, "failed to resume a partition");
            }
            if self.is_current() {
                jitter::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

fn superseded() -> Error {
    Error::Failed("its recovery was superseded by another one".to_owned())
}

/// The members, any of which could still grant a lease, and forgotten nodes that have a replica.
fn reporting_nodes(table: &Table, partition: &Partition) -> BTreeSet<u64> {
    table.members().map(|node| node.id).chain(partition.all_replicas().map(|it| it.node)).collect()
}

/// The intact replica of a fenced `partition` that has the highest entry ID. `None` until all [`reporting_nodes`] report
/// this fence, which also proves that `table` is current, and if only damaged replicas may have data.
fn furthest(
    table: &Table,
    partition: &Partition,
    reports: &BTreeMap<u64, ReportAnswer>,
) -> Option<u64> {
    let epoch = table.fence_epoch(partition.id)?;
    let mut replicas: Vec<&FencedReplica> = Vec::new();
    for node in reporting_nodes(table, partition) {
        let mut fences = reports.get(&node)?.fences.iter();
        let fence = fences.find(|it| it.partition == partition.id.0 && it.epoch == epoch)?;
        replicas.extend(&fence.replicas);
    }
    let intact = replicas.iter().filter(|it| !it.is_damaged);
    let best = intact.max_by_key(|it| (it.term, it.leader, it.index, Reverse(it.replica)))?;
    (best.index.is_some() || replicas.iter().all(|it| !it.is_damaged)).then_some(best.replica)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::level;
    use crate::meta::change::change;
    use crate::meta::recovery::LostPartition;

    /// Replicas 2 and 3 survive on the nodes with these IDs, and node 4 is a member without a replica.
    fn fenced() -> Table {
        let mut table = Table::default();
        let level = level::FIRST;
        let placement = vec![vec![2, 3, 5]];
        change(&mut table, MetaCommand::Bootstrap { cluster: [7; 16], placement, level });
        for id in 2..=5_u8 {
            let address = id.to_string();
            change(
                &mut table,
                MetaCommand::Enrol { ident: [id; 16], address, zone: String::new(), level },
            );
        }
        let partitions = vec![LostPartition { id: PartitionId(0), newest_ms: None }];
        change(
            &mut table,
            MetaCommand::RemoveLost { nodes: vec![5], staying: vec![2, 3, 4], partitions },
        );
        table
    }

    fn report(epoch: u64, replicas: Vec<FencedReplica>) -> ReportAnswer {
        ReportAnswer {
            fences: vec![FenceReport { partition: 0, epoch, replicas }],
            ..ReportAnswer::default()
        }
    }

    fn reports(epoch: u64, survivors: [FencedReplica; 2]) -> BTreeMap<u64, ReportAnswer> {
        let mut reports = BTreeMap::from([(4, report(epoch, Vec::new()))]);
        for (replica, survivor) in (2..).zip(survivors) {
            reports.insert(replica, report(epoch, vec![FencedReplica { replica, ..survivor }]));
        }
        reports
    }

    fn at(term: u64, index: u64) -> FencedReplica {
        FencedReplica { term, index: Some(index), ..FencedReplica::default() }
    }

    #[test]
    fn the_intact_replica_with_the_highest_entry_id_is_the_furthest() {
        let table = fenced();
        let empty = FencedReplica::default;
        let damaged = || FencedReplica { is_damaged: true, ..at(9, 99) };
        for (survivors, expected) in [
            ([at(1, 5), at(1, 6)], Some(3)),
            ([at(1, 50), at(2, 6)], Some(3)),
            ([at(1, 50), FencedReplica { leader: 3, ..at(1, 6) }], Some(3)),
            ([at(1, 5), at(1, 5)], Some(2)),
            ([empty(), at(0, 0)], Some(3)),
            ([empty(), empty()], Some(2)),
            ([damaged(), at(1, 5)], Some(3)),
            ([damaged(), empty()], None),
        ] {
            let reports = reports(table.epoch, survivors);
            assert_eq!(furthest(&table, &table.partitions[0], &reports), expected, "{reports:?}");
        }
    }

    #[test]
    fn no_replica_is_chosen_until_every_member_reports_the_current_fence() {
        let table = fenced();
        let mut reports = reports(table.epoch, [at(1, 5), at(1, 6)]);
        reports.insert(4, report(table.epoch - 1, Vec::new()));
        assert_eq!(furthest(&table, &table.partitions[0], &reports), None);
        reports.remove(&4);
        assert_eq!(furthest(&table, &table.partitions[0], &reports), None);
    }
}
