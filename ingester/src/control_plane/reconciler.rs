//! Brings a cluster to where its table says that it should be, step by step.
//!
//! ```text
//!  every node           opens the replicas that the table puts here, deletes those that have left
//!  a partition's leader takes new replicas in, lets old ones go, hands over to who should lead, parts
//!                       from what is to be a partition of its own ([`crate::control_plane::split`]), compares what
//!                       replicas have ([`audit`])
//!  the meta leader      does the same for the meta group, starts [`splits`], and plans where partitions should live
//! ```
//!
//! Nobody keeps a list of steps: each look compares what is with what should be and does the next thing
//! that is missing. So it does not matter where a node stopped, who leads by now, or what was done twice.
//!
//! Invariant: a replica is deleted only when the partition's leader has told the table that its group
//! consists of others.

mod alone;
mod arrivals;
pub(crate) mod audit;
mod clock;
mod departures;
mod disk;
mod leader_preferences;
mod leadership;
mod losses;
mod meta_group;
mod meta_voters;
mod pace;
mod partition;
mod placement_problems;
mod sizes;
mod splits;
mod stragglers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use consensus::{FIRST_NODE, GroupError};
use model::PartitionId;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::control_plane::host::Host;
use crate::control_plane::membership::ClusterMembership;
use crate::control_plane::split::loopback::Loopback;
use crate::control_plane::split::{steps, watchdog};
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::table::Table;
use crate::partitions::LocalPartition;
use pace::{Outcome, POLL_INTERVAL, Pace, STEP_INTERVAL};

pub(crate) use meta_voters::meta_voter_count;

/// How long writes to a part of a partition may wait for the next look while it is split.
const SPLIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a partition may take to hear something that can wait. One without a majority does not hear it.
const LIMITS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long one step may take; it is taken up again at the next look.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks after one node.
#[derive(Debug)]
pub(crate) struct Reconciler {
    host: Arc<Host>,
    meta: MetaAccess,
    /// A node has either this or the next.
    membership: Option<Arc<ClusterMembership>>,
    alone: Option<alone::Alone>,
    /// Where others reach this node, once that is known.
    address: Option<String>,
    /// What was last said about this node's flags.
    objection: Option<String>,
    /// The cluster's feature level and the addresses of all nodes, as the newest checkpoint of the meta group has
    /// them.
    stored: (u32, BTreeSet<(u64, String)>),
    leadership: leadership::Leadership,
    meta_leader: meta_group::MetaLeader,
}

/// Everything that looks after a node's replicas, for as long as it does.
#[derive(Debug)]
pub(crate) struct ReconcilerTasks {
    stop: CancellationToken,
    duties: Mutex<Vec<JoinHandle<()>>>,
}

impl ReconcilerTasks {
    fn begin(
        &self,
        name: &'static str,
        duty: impl Future<Output = ()> + Send + 'static,
        tasks: &Tasks,
    ) {
        let stopping = self.stop.clone().cancelled_owned();
        let duty = tasks.spawn(name, async move {
            futures::future::select(std::pin::pin!(duty), std::pin::pin!(stopping)).await;
        });
        self.duties.lock().push(duty);
    }

    /// Ends it at once, wherever it is. Nobody opens, closes or moves a replica afterwards.
    pub(crate) async fn end(&self) {
        self.stop.cancel();
        let duties = std::mem::take(&mut *self.duties.lock());
        for duty in duties {
            // One that has panicked has ended the process.
            duty.await.ok();
        }
    }
}

impl Reconciler {
    /// Starts looking after the replicas of `host`.
    pub(crate) fn start(
        host: Arc<Host>,
        membership: Option<Arc<ClusterMembership>>,
        loopback: Option<Loopback>,
    ) -> ReconcilerTasks {
        let (meta, tasks) = (host.status.meta.clone(), &host.context.tasks.clone());
        let reconciler_tasks =
            ReconcilerTasks { stop: tasks.stop_token(), duties: Mutex::default() };
        if membership.is_some() {
            reconciler_tasks.begin("audit", audit::run(Arc::clone(&host)), tasks);
            reconciler_tasks.begin("disk", disk::watch(Arc::clone(&host)), tasks);
            reconciler_tasks.begin("clock", clock::watch(Arc::clone(&host)), tasks);
        } else {
            meta.clock.stand_alone();
        }
        reconciler_tasks.begin("split-watchdog", watchdog::run(Arc::clone(&host)), tasks);
        let meta_leader =
            meta_group::MetaLeader::new(host.config.cluster.loss_memory, &host.context.problems);
        let reconciler = Self {
            host,
            meta,
            membership,
            alone: loopback.map(alone::Alone::new),
            address: None,
            objection: None,
            stored: (0, BTreeSet::new()),
            leadership: leadership::Leadership::default(),
            meta_leader,
        };
        reconciler_tasks.begin("reconciler", reconciler.run(), tasks);
        reconciler_tasks
    }

    async fn run(mut self) {
        let mut epoch = self.meta.group.machine().epoch();
        let mut pace = Pace::new(self.host.config.cluster.replace_after, Instant::now());
        loop {
            epoch.mark_unchanged();
            let led = self.led();
            let outcome = tokio::time::timeout(STEP_TIMEOUT, self.reconcile()).await;
            let outcome = outcome.unwrap_or_else(|_| {
                warn!("cluster change timed out; retrying");
                Outcome::Waiting
            });
            pace.note_pass(outcome, Instant::now());
            let is_event = tokio::select! {
                biased;
                // The other end lives as long as the meta group.
                _ = epoch.changed() => true,
                () = self.split_is_reached() => true,
                is_event = self.next_pass(outcome, &pace, &led) => is_event,
            };
            if is_event {
                pace.note_event(Instant::now());
            }
        }
    }

    /// Completes when a replica here comes to the entry at which its partition is split.
    async fn split_is_reached(&self) {
        while self.meta.group.machine().is_splitting() {
            tokio::time::sleep(SPLIT_POLL_INTERVAL).await;
            if self.host.is_at_split() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Waits until a pass is due after one with this `outcome`, before which this node `led` these groups. Returns whether
    /// an event is the reason.
    async fn next_pass(
        &self,
        outcome: Outcome,
        pace: &Pace,
        led: &(bool, Vec<PartitionId>),
    ) -> bool {
        if outcome == Outcome::Advanced {
            tokio::time::sleep(STEP_INTERVAL).await;
            return true;
        }
        loop {
            self.host.context.tasks.ticker().next(POLL_INTERVAL).await;
            let is_event = self.led() != *led || self.host.needs_repair(&self.meta);
            if is_event || pace.is_due(Instant::now()) {
                return is_event;
            }
        }
    }

    /// Whether this node leads the meta group, and the partitions that it leads.
    fn led(&self) -> (bool, Vec<PartitionId>) {
        let led = self.host.partitions.all().into_iter().filter(|local| local.group.leads());
        (self.meta.group.leads(), led.map(|local| local.id).collect())
    }

    async fn reconcile(&mut self) -> Outcome {
        let table = self.meta.group.machine().table();
        if self.host.status.is_lost() {
            self.host.close_all(&table).await;
            return Outcome::Settled;
        }
        if let Some(alone) = &mut self.alone {
            if !alone.has_split(&table, &self.host).await && !table.has_fenced_any() {
                return self.meta_leader.lead_alone(&table, &self.host).await;
            }
        } else {
            self.introduce(&table).await;
            self.store(&table).await;
        }
        self.host.follow(&table, &self.meta).await;
        self.host.fork_partitions(&table).await;
        let limited = tokio::time::timeout(LIMITS_TIMEOUT, self.host.limit_exemplars(&table));
        if !matches!(limited.await, Ok(Ok(()))) {
            warn!("failed to set the exemplar limit of a partition; retrying");
        }
        let replace_after = self.host.config.cluster.replace_after;
        let is_complete =
            (self.address.is_some() || self.alone.is_some()) && self.host.has_opened_all(&table);
        let mut outcome =
            Outcome::waiting_if(!is_complete || self.meta.group.machine().is_splitting());
        outcome = outcome.max(self.lead_partitions(&table).await);
        if self.alone.is_some() {
            outcome = outcome.max(self.meta_leader.lead_alone(&table, &self.host).await);
        } else if self.meta.group.leads() {
            let of_cluster = self.meta_leader.lead(&self.host, replace_after).await;
            outcome = outcome.max(of_cluster);
        } else {
            self.meta_leader.follow(&table);
        }
        outcome
    }

    /// Takes one step for each partition that this node leads.
    async fn lead_partitions(&mut self, table: &Table) -> Outcome {
        if let Err(error) = self.store_splits(table).await {
            warn!(%error, "failed to store the progress of a split; will retry");
            return Outcome::Waiting;
        }
        let (mut outcome, replace_after) =
            (Outcome::Settled, self.host.config.cluster.replace_after);
        let (meta, leadership, forwarding) =
            (&self.meta, &mut self.leadership, &self.host.forwarding);
        leadership.update(&self.host.partitions);
        for local in self.host.partitions.all() {
            local.group.watch_followers(replace_after);
            if local.group.leads() {
                let of_members =
                    partition::lead(&local, table, meta, replace_after, leadership, forwarding)
                        .await;
                outcome = outcome.max(of_members).max(lead_split(&local, table, &self.host).await);
            }
        }
        outcome
    }

    /// Tells the cluster where this node is. Its founder also says how many replicas it keeps.
    async fn introduce(&mut self, table: &Table) {
        let config = &self.host.config.cluster;
        if self.address.is_none()
            && let Some(membership) = &self.membership
        {
            self.address = membership.address().await;
        }
        let Some(address) = self.address.clone() else { return };
        let (node, zone) = (self.host.node(), config.zone.clone().unwrap_or_default());
        let known = table.node(node);
        if known.is_none() {
            // The founder is alone until it is on the list. Anybody else who is not has an old table.
            // A restore may have set the factor already.
            let replication =
                if table.replication > 1 { table.replication } else { config.replication_factor };
            let founds = self.meta.group.may_read();
            if !founds
                || !self
                    .propose(MetaCommand::Replicate { replication }, "the replication factor")
                    .await
            {
                return;
            }
        }
        if known.is_none_or(|known| known.address != address || known.zone != zone) {
            self.propose(MetaCommand::Locate { node, address, zone }, "this node's address").await;
        }
        let objection = objection(config.replication_factor, table);
        if let Some(text) = objection.as_ref().filter(|_| objection != self.objection) {
            warn!("{text}");
        }
        self.objection = objection;
    }

    /// The meta group's addresses must be on disk: they are how its replicas find each other again. So must the
    /// level be: by it a version that is too old finds out when it starts.
    async fn store(&mut self, table: &Table) {
        let addresses: BTreeSet<(u64, String)> =
            table.nodes.iter().map(|node| (node.id, node.address.clone())).collect();
        let current = (table.level, addresses);
        if current == self.stored {
            return;
        }
        match self.meta.group.checkpoint().await {
            Ok(()) => self.stored = current,
            Err(error) => warn!(%error, "failed to store the addresses of the other nodes"),
        }
    }

    /// `varve recover` may cut the meta log of a single node back to its checkpoint. So that must have a new partition
    /// before it is filled, and its confirmation before the old one forgets anything.
    async fn store_splits(&self, table: &Table) -> Result<(), GroupError> {
        let stored_epoch = self.meta.group.machine().stored_epoch();
        let is_newer = table.splits.values().any(|split| split.epoch > stored_epoch);
        if is_newer && table.members().count() <= 1 {
            self.meta.group.checkpoint().await?;
        }
        Ok(())
    }

    async fn propose(&self, command: MetaCommand, subject: &str) -> bool {
        match self.meta.execute(&command).await {
            Ok(_) => {
                info!("registered {subject} with the cluster");
                true
            }
            Err(error) => {
                warn!(%error, "failed to register {subject} with the cluster");
                false
            }
        }
    }
}

/// Takes one step of a split. Writes still wait for the step after a new ownership epoch, so that one follows at once.
async fn lead_split(local: &LocalPartition, table: &Table, host: &Host) -> Outcome {
    let epoch = local.group.machine().ownership_epoch();
    let is_splitting = steps::lead(local, table, &host.status.meta, &host.forwarding).await;
    if local.group.machine().ownership_epoch() > epoch {
        return Outcome::Advanced;
    }
    Outcome::waiting_if(is_splitting)
}

/// What there is to say about a flag that the cluster does not follow.
fn objection(flag: u16, table: &Table) -> Option<String> {
    let current = table.replication;
    // Before its founder is on the list, it has not said anything either.
    let is_founded = table.node(FIRST_NODE).is_some();
    (is_founded && current != flag).then(|| {
        format!(
            "the cluster keeps {current} replicas of each partition; --cluster.replication-factor={flag} of this \
             node applies only when a cluster is created: `varve cluster set-replication {flag}` changes it"
        )
    })
}

#[cfg(test)]
mod tests;
