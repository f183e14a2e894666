//! What a node does about replicas that have failed: closes them, checks them, and has others take their
//! place.

use std::sync::Arc;
use std::time::Duration;

use consensus::{GroupId, Transport};
use futures::future::join_all;
use model::PartitionId;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::Host;
use crate::control_plane::quarantine::{RepairPlan, repair_plan};
use crate::error::Error;
use crate::meta::access::MetaAccess;
use crate::meta::table::{Partition, Table};
use crate::meta::{MetaCommand, MetaReply};
use crate::metrics::Repaired;
use crate::partitions::LocalPartition;
use crate::status::overview;

/// How long a look waits for a replica that it closes.
const CLOSING_TIMEOUT: Duration = Duration::from_millis(500);

impl Host {
    /// Closes replicas that have stopped by themselves, to be checked and opened again, and those whose
    /// place on this node another one has taken.
    pub(super) async fn close_failed(&self, table: &Table, meta: &MetaAccess) {
        for local in self.partitions.all() {
            local.group.give_up_partial().await;
            let id = local.group.id();
            if let Some(reason) = local.group.failure() {
                self.reopen(table, &meta.transport, &local, &reason).await;
            } else if self.should_restart(&local, meta) {
                self.restart(&local);
            } else if local.group.machine().take_damage() {
                self.give_up_damaged(table, &local).await;
            } else if let Some(partition) = table.partition(local.id)
                && partition.replica_on(self.node()).is_some_and(|replica| replica != id.replica)
                && partition.all_replicas().any(|replica| replica.id == id.replica)
            {
                info!(group = %id, "closing a replica that is being replaced");
                self.retire(&local).await;
            }
        }
    }

    /// Whether a replica has stopped, has found damage, or needs another election timeout.
    pub(crate) fn needs_repair(&self, meta: &MetaAccess) -> bool {
        let (timeout, now_ms) = (self.election_timeout(), Some(meta.clock.common_ms()));
        let needs_repair = |LocalPartition { group, .. }: &LocalPartition| {
            group.failure().is_some()
                || group.should_restart_for(timeout, now_ms)
                || group.machine().has_damage()
        };
        meta.group.failure().is_some()
            || meta.group.should_restart_for(timeout, now_ms)
            || self.partitions.all().iter().any(needs_repair)
    }

    /// Closes a replica that has failed, to be checked and opened again. If it fails again, another one takes its
    /// place, as long as somebody leads the partition: what stops this one may have stopped all others, too. Nor is a
    /// replica to blame for a full disk or memory.
    async fn reopen(
        &self,
        table: &Table,
        transport: &Transport,
        local: &LocalPartition,
        reason: &str,
    ) {
        let id = local.group.id();
        error!(group = %id, reason, "replica stopped; verifying and reopening it");
        self.close_replica(local).await;
        if self.quarantine.stops(id, Instant::now())
            && !self.gate.is_disk_full()
            && !local.group.machine().has_lacked_memory()
            && let Some(partition) = table.partition(local.id)
            && repair_plan(table, partition, id, &self.opener.last_known_members(id))
                == RepairPlan::Replace
            && self.is_led_elsewhere(table, partition, transport).await
        {
            error!(group = %id, "replica stopped repeatedly; it will be replaced");
            self.quarantine.close(id, RepairPlan::Replace);
        }
    }

    /// Whether a replica needs another election timeout. Those that can wait for a shorter one restart one by one.
    fn should_restart(&self, local: &LocalPartition, meta: &MetaAccess) -> bool {
        let now_ms = self.openings.is_empty().then(|| meta.clock.common_ms());
        local.group.should_restart_for(self.election_timeout(), now_ms)
    }

    /// Restarts a replica with what it has in memory, for another election timeout. It takes part again a moment later.
    fn restart(&self, local: &LocalPartition) {
        let (id, group, opener) = (local.group.id(), Arc::clone(&local.group), self.opener.clone());
        info!(group = %id, "restarting a replica with a new election timeout");
        self.partitions.remove(local.id);
        local.appender.stop();
        // Should it fail, the replica is opened from disk, and only once its last run has ended.
        self.closing.add(&local.group);
        let restart = async move {
            opener.raft.restart(&group).await?;
            Ok(group)
        };
        self.openings.begin(id, restart, &self.context.tasks);
    }

    /// Whether another node leads a partition, or the one that it is made from.
    async fn is_led_elsewhere(
        &self,
        table: &Table,
        partition: &Partition,
        transport: &Transport,
    ) -> bool {
        let origin = table.copied_by(partition.id).and_then(|origin| table.partition(origin));
        let partition = origin.unwrap_or(partition);
        let nodes: Vec<u64> = partition.all_replicas().map(|replica| replica.node).collect();
        let others = nodes.into_iter().filter(|node| *node != self.node());
        let answers = others.map(|node| async move { overview::ask(transport, node).await });
        let answers = join_all(answers).await.into_iter().flatten();
        let mut reports = answers.flat_map(|answer| answer.replicas);
        reports.any(|report| report.partition == partition.id.0 && report.leads)
    }

    /// Closes a replica of which a query has found something damaged, if others can take its place. Otherwise
    /// it goes on: most of what it has can be read.
    async fn give_up_damaged(&self, table: &Table, local: &LocalPartition) {
        let (group, id) = (&local.group, local.group.id());
        let is_there = |voter: &u64| *voter == id.replica || group.is_caught_up(*voter);
        if !group.leads() || !group.members().voters.keys().all(is_there) {
            // Without all others about, the partition may need it; only a leader can tell.
            group.machine().note_damage();
            return;
        }
        let Some(partition) = table.partition(local.id) else { return };
        if repair_plan(table, partition, id, &self.opener.last_known_members(id))
            == RepairPlan::Replace
        {
            error!(group = %id, "replica has damaged chunks; it will be replaced");
            self.quarantine.close(id, RepairPlan::Replace);
            self.retire(local).await;
        }
    }

    /// Closes a replica that runs, and lets another one lead.
    async fn retire(&self, local: &LocalPartition) {
        if local.group.leads() {
            local.group.transfer_leadership().await;
        }
        self.close_replica(local).await;
    }

    /// Stops a replica. What it has stays on disk. Something of it may still live afterwards ([`super::closing`]).
    pub(crate) async fn close_replica(&self, local: &LocalPartition) {
        self.partitions.remove(local.id);
        local.appender.stop();
        local.group.stop_within(CLOSING_TIMEOUT).await;
        local.group.forget_partial().await;
        self.closing.add(&local.group);
    }

    /// Looks at why a replica could not be opened.
    pub(super) fn refused(&self, table: &Table, id: GroupId, refusal: &Error) {
        match (refusal, table.partition(PartitionId(id.partition))) {
            // What cannot be read is as good as lost, whatever else lies in that file.
            (Error::Damaged { what } | Error::Unreadable(what), Some(partition)) => {
                self.distrust(table, partition, id, what);
            }
            (other, _) => {
                warn!(group = %id, error = %other, "failed to open a replica");
                self.quarantine.stops(id, Instant::now());
            }
        }
    }

    /// Keeps a replica closed from now on.
    fn distrust(&self, table: &Table, partition: &Partition, id: GroupId, what: &str) {
        let plan = repair_plan(table, partition, id, &self.opener.last_known_members(id));
        self.quarantine.close(id, plan);
        match plan {
            RepairPlan::Replace => {
                error!(group = %id, what, "replica is damaged; it will be replaced");
            }
            RepairPlan::AskOperator => error!(
                group = %id,
                what,
                "replica is damaged and cannot be rebuilt from the others: its partition accepts no writes; stop \
                 the node and run `varve recover`"
            ),
        }
    }

    /// The replicas that stay closed, because they are damaged or stop again and again.
    #[cfg(test)]
    pub(crate) fn closed(&self) -> Vec<u64> {
        self.quarantine.closed()
    }

    /// Has the table give the place of a closed replica to another one.
    pub(super) async fn replace(
        &self,
        partition: &Partition,
        id: GroupId,
        plan: RepairPlan,
        meta: &MetaAccess,
    ) {
        let is_wanted = partition.replicas.iter().any(|replica| replica.id == id.replica);
        let now = Instant::now();
        if plan == RepairPlan::AskOperator
            || !is_wanted
            || !self.quarantine.may_replace(partition.id, now)
        {
            return;
        }
        let command = MetaCommand::Replace { partition: partition.id, replica: id.replica };
        match meta.execute(&command).await {
            Ok(MetaReply::Changed) => {
                self.metrics.repaired(Repaired::Damaged);
                self.quarantine.replaces(partition.id, now);
            }
            // Another change of the partition comes first.
            Ok(_) => {}
            Err(error) => {
                warn!(group = %id, %error, "failed to replace a damaged replica; will retry");
            }
        }
    }
}
