//! The replicas of this node: kept by requests' side and by the log's side together, opened and deleted as
//! the table says. [`repair`] is what happens when one of them fails, and [`revival`] when that of the meta group does.
//! [`recovery`] continues a partition that has lost its quorum.

mod closing;
mod exemplars;
mod openings;
mod recovery;
mod repair;
mod revival;

use std::sync::Arc;
use std::time::Duration;

use chassis::{Context, Readiness};
use cluster::RoutingTableWatch;
use consensus::{ElectionTimeout, Group, GroupError, GroupId, Storage};
use futures::future::join_all;
use head::Head;
use head::command::encode_limits;
use model::storage::StorageError;
use model::{PartitionId, Region};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::config::Config;
use crate::control_plane::opening::Opener;
use crate::control_plane::quarantine::Quarantine;
use crate::data_path::forwarding::progress::ForwardingProgress;
use crate::error::Error;
use crate::gate::Gate;
use crate::local_node::LocalNode;
use crate::meta::access::MetaAccess;
use crate::meta::table::Table;
use crate::metrics::RepairMetrics;
use crate::partitions::append::{Appender, AppenderParts, ArchiveLookup};
use crate::partitions::permits::OutOfOrderPermits;
use crate::partitions::retention::CurrentRetention;
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::planted::{self, Bug};
use crate::status::NodeStatus;
use closing::Closing;
use openings::Openings;
use recovery::FenceReports;
use revival::Revival;

/// How long a look waits for the replicas that it opens; whoever has much to read is taken in by a later one.
const OPENING_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the replicas of a node.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) opener: Opener,
    pub(crate) partitions: LocalPartitions,
    routes: RoutingTableWatch,
    pub(crate) gate: Gate,
    pub(crate) config: Config,
    pub(crate) context: Context,
    openings: Openings,
    pub(crate) closing: Closing,
    quarantine: Quarantine,
    revival: Revival,
    fences: Arc<FenceReports>,
    /// Replicas that were made anew.
    pub(crate) metrics: RepairMetrics,
    /// Asks the other nodes.
    pub(crate) status: NodeStatus,
    /// A leader records it before it transfers its partition.
    pub(crate) forwarding: ForwardingProgress,
    retention: CurrentRetention,
    /// Finds samples of days that have left.
    pub(crate) archived: ArchiveLookup,
    /// Whether frames may have a wider out-of-order window.
    pub(crate) out_of_order: OutOfOrderPermits,
}

impl Host {
    /// Has no replicas yet.
    pub(crate) fn new(opener: Opener, node: &LocalNode, progress: Readiness) -> Self {
        let fences = Arc::<FenceReports>::default();
        node.status.add_source(Arc::<FenceReports>::clone(&fences));
        Self {
            opener,
            metrics: RepairMetrics::register(&mut node.context.metrics.lock()),
            status: node.status.clone(),
            forwarding: ForwardingProgress::default(),
            retention: node.retention.clone(),
            archived: ArchiveLookup::of(&node.config),
            out_of_order: OutOfOrderPermits::new(&node.status.meta.group),
            partitions: node.partitions.clone(),
            routes: node.routes.clone(),
            gate: node.gate.clone(),
            config: node.config.clone(),
            context: node.context.clone(),
            openings: Openings::default(),
            closing: Closing::default(),
            quarantine: Quarantine::default(),
            revival: Revival::new(progress),
            fences,
        }
    }

    /// This node.
    pub(crate) const fn node(&self) -> u64 {
        self.opener.raft.id()
    }

    /// What its replicas are kept in.
    pub(crate) const fn storage(&self) -> &Storage {
        self.opener.raft.storage()
    }

    /// The election timeout that its replicas need now.
    pub(crate) fn election_timeout(&self) -> ElectionTimeout {
        self.opener.raft.election_timeout()
    }

    /// How many of its replicas run no timer of their own.
    pub(crate) fn quiescent_replicas(&self) -> usize {
        self.opener.raft.quiescent_replicas()
    }

    /// Has requests find a group that was opened.
    pub(crate) fn publish(&self, id: PartitionId, group: Arc<Group<Head>>) {
        let parts = AppenderParts {
            partition: id,
            group: Arc::clone(&group),
            partitions: self.partitions.view(),
            routes: self.routes.clone(),
            gate: self.gate.clone(),
            clock: self.status.meta.clock.clone(),
            timeout: Duration::from_millis(self.config.write_timeout_ms),
            limits: self.config.limits(),
            refused_series: self.context.problems.refused_series().clone(),
            retention: self.retention.clone(),
            archived: self.archived.clone(),
            out_of_order: self.out_of_order.clone(),
            adds_start_zeros: self.config.adds_start_zeros,
            queue_bytes_max: usize::try_from(self.config.queue_bytes_max).unwrap_or(usize::MAX),
        };
        let appender = Appender::new(parts, &self.context.tasks);
        self.partitions.insert(&LocalPartition { id, group, appender, busy: Arc::default() });
    }

    /// Tells each partition that is led here its share of the exemplars, through its log: apply must not
    /// ask a node for its settings.
    ///
    /// # Errors
    /// When one cannot be told; all others have been.
    pub(crate) async fn limit_exemplars(&self, table: &Table) -> Result<(), GroupError> {
        let (exemplars_max, count) = (self.config.exemplars_max, table.partitions.len());
        let has_key_ranges = table.regions.values().any(Region::has_key_ranges);
        let told = self.partitions.all().into_iter().map(|local| async move {
            let region = has_key_ranges.then(|| table.region_of(local.id));
            let share = exemplars::share(exemplars_max, count, region.as_ref());
            let known = local.group.machine().exemplars_max();
            if known != share && local.group.leads() {
                local.group.execute(encode_limits(share).into()).await?;
            }
            Ok::<(), GroupError>(())
        });
        join_all(told).await.into_iter().collect()
    }

    /// Opens what the table puts here, and deletes what it does not know any more.
    pub(crate) async fn follow(&self, table: &Table, meta: &MetaAccess) {
        self.revive_meta(meta);
        self.take_opened(table);
        Box::pin(self.recover(table, meta)).await;
        self.close_failed(table, meta).await;
        if let Err(error) = self.delete_removed_replicas(table, meta).await {
            warn!(%error, "failed to delete removed replicas; will retry");
        }
        let mut is_opening = false;
        for partition in &table.partitions {
            let Some(replica) = partition.replica_on(self.node()) else { continue };
            if table.is_fenced(partition.id)
                || self.partitions.get(partition.id).is_some()
                || self.openings.has(partition.id)
            {
                continue;
            }
            let id = GroupId { partition: partition.id.0, replica };
            if let Some(plan) = self.quarantine.repair_plan(id) {
                self.replace(partition, id, plan, meta).await;
                continue;
            }
            if !self.closing.may_open(replica) || !self.quarantine.may_open(id, Instant::now()) {
                continue;
            }
            self.closing.stop_compaction(replica);
            let (opener, partition, meta) = (self.opener.clone(), partition.clone(), meta.clone());
            let open = async move { opener.open_partition(&partition, &meta).await };
            self.openings.begin(id, open, &self.context.tasks);
            is_opening = true;
        }
        if is_opening {
            self.await_openings(table).await;
        }
    }

    /// Whether each partition that `table` puts here is open.
    pub(crate) fn has_opened_all(&self, table: &Table) -> bool {
        let mut here = table.partitions.iter().filter(|it| it.replica_on(self.node()).is_some());
        self.openings.is_empty() && here.all(|it| self.partitions.get(it.id).is_some())
    }

    /// Waits a moment for replicas that are being opened, and has requests find them.
    pub(crate) async fn await_openings(&self, table: &Table) {
        self.openings.wait(OPENING_TIMEOUT).await;
        self.take_opened(table);
    }

    fn take_opened(&self, table: &Table) {
        for (id, opened) in self.openings.take_ended() {
            match opened {
                Ok(group) => {
                    info!(group = %id, "replica is waiting for its leader");
                    self.publish(PartitionId(id.partition), group);
                }
                Err(error) => self.refused(table, id, &error),
            }
        }
    }

    /// Deletes the replicas that the table has let go. First the table itself has to be on disk: by an older
    /// one a restart would make them anew, empty, and they would vote as if they had never promised anything.
    async fn delete_removed_replicas(&self, table: &Table, meta: &MetaAccess) -> Result<(), Error> {
        let removed_replicas = self.removed_replicas(table)?;
        let is_stored = || {
            meta.group.machine().stored_epoch() >= table.epoch || planted::has(Bug::DeletesByMemory)
        };
        if !removed_replicas.is_empty() && !is_stored() {
            meta.group.checkpoint().await?;
        }
        // A checkpoint that was under way already may have the table before: the next look takes another one.
        for id in removed_replicas.into_iter().filter(|_| is_stored()) {
            if let Err(error) = self.leave(id).await {
                warn!(group = %id, %error, "failed to delete a removed replica; will retry");
            }
        }
        Ok(())
    }

    /// Replicas of this node that the table has let go.
    fn removed_replicas(&self, table: &Table) -> Result<Vec<GroupId>, StorageError> {
        let mut groups = self.storage().log().groups()?;
        groups.retain(|id| {
            id.partition != GroupId::META_PARTITION
                && table.has_left(*id)
                && !self.openings.has_replica(id.replica)
        });
        Ok(groups)
    }

    async fn leave(&self, id: GroupId) -> Result<(), Error> {
        // Its partition may not be the one of its group: see `crate::control_plane::split`.
        if let Some(local) = self.partitions.all().into_iter().find(|local| local.group.id() == id)
        {
            self.close_replica(&local).await;
        }
        if !self.closing.may_delete(id.replica) {
            // A later look finds it again.
            return Ok(());
        }
        self.opener.raft.delete(id).await?;
        self.quarantine.forget(id);
        info!(group = %id, "deleted a removed replica");
        Ok(())
    }
}

#[cfg(test)]
mod tests;
