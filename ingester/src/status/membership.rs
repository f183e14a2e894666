//! The membership lease: a node acknowledges a write only shortly after enough others have confirmed that it is not lost.
//!
//! Lost nodes may be a quorum of a partition's old group, so Raft alone does not stop them. A recovery therefore waits for
//! [`LEASE`] after all members know of the loss.
//!
//! The lease is renewed on demand, while the write is replicated, so an idle cluster sends nothing. Heartbeats cannot renew
//! it, because a process that was paused reads old ones. Reads renew it too, but proceed if nobody answers.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chassis::{Tasks, jitter};
use cluster::client::node::NodeError;
use consensus::Members;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use proto::meta::meta_client::MetaClient;
use proto::meta::{ReportAnswer, ReportRequest};
use tokio::time::Instant;

use super::NodeStatus;
use crate::meta::table::{Partition, Table};
use crate::planted::{self, Bug};

/// The duration of a lease, from before the calls that have granted it.
pub(crate) const LEASE: Duration = Duration::from_secs(8);
/// A lease is renewed when less than this remains, and a renewal that takes longer is restarted.
const RENEWAL_TIME: Duration = Duration::from_secs(4);
/// For this long, only the voters of the meta group are asked, and only their majority counts. It allows for new
/// connections, so that a lost node which reaches a voter hears of its loss before a weaker rule grants the lease.
const VOTERS_TIME: Duration = Duration::from_secs(1);
/// The pause before a node is called again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// This node's lease. A process starts without one.
#[derive(Debug, Default)]
pub(super) struct MembershipLease {
    expiry: Mutex<Option<Instant>>,
    /// Locked during a renewal.
    renewal: Arc<tokio::sync::Mutex<()>>,
}

impl MembershipLease {
    fn outlasts(&self, duration: Duration) -> bool {
        self.expiry.lock().is_some_and(|expiry| Instant::now() + duration < expiry)
    }

    fn grant(&self, from: Instant) {
        *self.expiry.lock() = Some(from + LEASE);
    }
}

impl NodeStatus {
    /// Whether this node knows that it was removed as permanently stopped.
    pub(crate) fn is_lost(&self) -> bool {
        self.health.is_lost.load(Ordering::Relaxed)
            || self.meta.group.machine().with_table(|table| table.is_lost(self.health.node))
    }

    /// Checks that this node may serve its replicas.
    ///
    /// # Errors
    /// When this node is lost. The error makes a standalone process of any version look for newer routes.
    pub(crate) fn check_not_lost(&self) -> Result<(), NodeError> {
        if !self.is_lost() {
            return Ok(());
        }
        let text = format!(
            "node {} was removed from its cluster; stop it, and use another node",
            self.health.node
        );
        let failure = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", text);
        let epoch = self.meta.group.machine().with_table(|table| table.route_epoch) + 1;
        Err(NodeError::StaleRoutes { failure, epoch })
    }

    /// Starts a renewal in the background if one is due, so that [`Self::confirm_membership`] rarely waits.
    pub(crate) fn refresh_lease(&self, tasks: &Tasks) {
        if self.lease.outlasts(RENEWAL_TIME) {
            return;
        }
        let Ok(renewal) = Arc::clone(&self.lease.renewal).try_lock_owned() else { return };
        if self.renew_without_calls() {
            return;
        }
        let status = self.clone();
        tasks.spawn_until_stopping("membership lease", async move {
            status.renew().await;
            drop(renewal);
        });
    }

    /// Waits until this node may acknowledge what a quorum of one of its groups has confirmed before this call.
    ///
    /// # Errors
    /// When it is lost, or has no lease by the `deadline`. The latter has the error ID of a write without a quorum.
    pub(crate) async fn confirm_membership(&self, deadline: Instant) -> Result<(), NodeError> {
        if !self.lease.outlasts(Duration::ZERO) && !planted::has(Bug::AckWithoutMembership) {
            // Boxed, to keep it out of the future of every write.
            let renewed = tokio::time::timeout_at(deadline, self.await_lease()).boxed().await;
            renewed.map_err(|_| cut_off(self.health.node))?;
        }
        self.check_not_lost()
    }

    /// Gives the other nodes a moment to answer that this one is lost, before it serves a read without a lease.
    ///
    /// # Errors
    /// When it is lost.
    pub(crate) async fn check_before_read(&self) -> Result<(), NodeError> {
        let confirmed = self.confirm_membership(Instant::now() + VOTERS_TIME).await;
        confirmed.or_else(|_| self.check_not_lost())
    }

    /// Completes when this node has a lease, or is lost. It needs no task, so it also works while the process stops.
    async fn await_lease(&self) {
        let _renewal = self.lease.renewal.lock().await;
        while !self.lease.outlasts(Duration::ZERO) && !self.is_lost() && !self.renew_without_calls()
        {
            self.renew().await;
        }
    }

    /// Renews the lease if calls would prove nothing more than a commit does, and returns whether that is so.
    fn renew_without_calls(&self) -> bool {
        let now = Instant::now();
        let groups: Vec<Members> =
            self.partitions.all().iter().map(|local| local.group.members()).collect();
        let is_implied =
            self.meta.group.machine().with_table(|table| commits_need_most_members(table, &groups));
        if is_implied {
            self.lease.grant(now);
        }
        is_implied
    }

    async fn renew(&self) {
        let began = Instant::now();
        let table = self.meta.group.machine().table();
        let voters: BTreeSet<u64> = self.meta.group.members().voters.into_values().collect();
        let asking =
            ask_enough(&table, &voters, self.health.node, |node| self.ask_until_answered(node));
        if tokio::time::timeout(RENEWAL_TIME, asking).await.unwrap_or(false) {
            self.lease.grant(began);
        }
    }

    /// Returns `node` once it has answered, or `None` if this node is lost.
    async fn ask_until_answered(&self, node: u64) -> Option<u64> {
        loop {
            if let Some(answer) = self.ask_once(node).await {
                let answers = std::iter::once(&answer);
                self.meta
                    .group
                    .machine()
                    .with_table(|table| self.health.note_if_forgotten(table, answers));
                return (!self.is_lost()).then_some(node);
            }
            jitter::sleep(RETRY_PAUSE).await;
        }
    }

    /// The short timeout of the health checks would stop the writes of an overloaded cluster, so this call has none.
    async fn ask_once(&self, node: u64) -> Option<ReportAnswer> {
        let transport = &self.meta.transport;
        let request = ReportRequest { is_brief: true, ..self.health.request(transport) };
        let mut client = MetaClient::new(transport.channel(node).ok()?);
        let answer = client.report(request).await.ok()?.into_inner();
        // Another node may have taken its address.
        answer.health.as_ref().is_none_or(|health| health.node == node).then_some(answer)
    }
}

/// Whether every quorum of the local `groups` has more than half of the members, as with three replicas on three nodes.
/// Such a quorum could grant the lease itself. The replication factor stands for replicas that are not open.
fn commits_need_most_members(table: &Table, groups: &[Members]) -> bool {
    let members = table.members().count();
    let is_enough = |voters: usize| 2 * (voters / 2 + 1) > members;
    is_enough(usize::from(table.replication))
        && groups.iter().all(|group| !group.is_changing && is_enough(group.voters.len()))
}

/// Completes with `true` when enough nodes have answered node `own`, and with `false` when `ask` returns `None`.
async fn ask_enough<F: Future<Output = Option<u64>> + Send>(
    table: &Table,
    voters: &BTreeSet<u64>,
    own: u64,
    ask: impl Fn(u64) -> F + Send + Sync,
) -> bool {
    let mut answering = BTreeSet::from([own]);
    let mut calls: FuturesUnordered<F> = voters.difference(&answering).copied().map(&ask).collect();
    let mut others = table.other_nodes(own);
    others.retain(|node| !voters.contains(node));
    let mut voters_time = pin!(tokio::time::sleep(VOTERS_TIME));
    let mut asks_all = false;
    loop {
        if is_majority(voters, &answering) || asks_all && serves_without_voters(table, &answering) {
            return true;
        }
        tokio::select! {
            biased;
            Some(answer) = calls.next() => {
                let Some(node) = answer else { return false };
                answering.insert(node);
            }
            () = &mut voters_time, if !asks_all => {
                asks_all = true;
                calls.extend(others.iter().copied().map(&ask));
            }
            // Returning would make the caller ask again without a pause.
            () = std::future::pending::<()>() => {}
        }
    }
}

/// Whether `answering` has most members, all but one, or a quorum of every partition. Writes need no quorum of the meta group.
fn serves_without_voters(table: &Table, answering: &BTreeSet<u64>) -> bool {
    let has_quorum = |partition: &Partition| {
        is_majority(&partition.replicas.iter().map(|it| it.node).collect(), answering)
    };
    let members: BTreeSet<u64> = table.members().map(|node| node.id).collect();
    is_majority(&members, answering)
        || members.difference(answering).count() <= 1
        || table.partitions.iter().filter(|it| table.copied_by(it.id).is_none()).all(has_quorum)
}

fn is_majority(nodes: &BTreeSet<u64>, answering: &BTreeSet<u64>) -> bool {
    2 * nodes.intersection(answering).count() > nodes.len()
}

fn cut_off(node: u64) -> NodeError {
    let text = format!(
        "node {node} cannot reach most of its cluster; whether the write was stored is unknown, retry"
    );
    NodeError::from(Failure::new(FailureKind::Unavailable, "err-varve-outcome-unknown", text))
}

#[cfg(test)]
mod tests;
