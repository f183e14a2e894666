//! Moves leaderships away while the disk is slow, full or hanging, memory is short, or others cannot reach this node.
//!
//! It gives away what it leads, to nodes that are well, and takes nothing back before it has
//! been so for a while. Nor does it get new replicas, unless its disk is only slow and nobody else can take them: on
//! volumes that are slow by nature a cluster is one all the same. When all disks are full, nothing moves. A disk that
//! does not answer may never do so again, and what waits for it cannot be called back: then the process ends, and the
//! others go on without it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chassis::problems::ProblemKind;
use consensus::{ElectionTimeout, Group};
use futures::future::join_all;
use model::PartitionId;
use model::machine::Machine;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::control_plane::host::Host;
use crate::fitness::{SLOW_DISK_MESSAGE, UNFIT_GRACE};
use crate::meta::access::MetaAccess;
use crate::meta::clock::is_wrong;
use crate::meta::table::Table;
use crate::status::overview;

/// Between two looks at the disk.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long giving everything away may take; it is taken up again.
const RELIEF_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a sync may take before the process ends.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// For how long others lead once a node has refused writes: each checkpoint makes some room, and leaders should not come
/// back for it.
const AVOID_LEADING_FOR: Duration = Duration::from_secs(30);

/// The number of other nodes with which a slow disk is compared.
const COMPARED_MAX: usize = 4;

/// A partition, and the nodes that it is to live on.
pub(super) type Placement = (PartitionId, Vec<u64>);

/// Which nodes may lead, each asked once a look.
struct Volunteers<'a> {
    meta: &'a MetaAccess,
    /// Whether the node has to be rid of what it leads. Otherwise it is only slow, and others should lead if that makes
    /// writes any faster.
    must_go: bool,
    asked: BTreeMap<u64, bool>,
}

/// Looks after what this node leads, for as long as it runs.
pub(super) async fn watch(host: Arc<Host>) {
    let meta = &host.status.meta;
    let (mut was_slow, mut timeout_before) = (false, ElectionTimeout::default());
    let unfit = host.context.problems.handle(ProblemKind::NodeUnfit).with_grace(UNFIT_GRACE);
    loop {
        host.context.tasks.ticker().next(POLL_INTERVAL).await;
        // Without others, waiting is all that is left.
        if meta.group.machine().with_table(|table| table.nodes.len() > 1) {
            host.storage().abort_if_sync_hangs(WAIT_MAX);
        }
        let (latency, now) = (host.storage().disk_latency(), Instant::now());
        if host.gate.is_closed() {
            latency.avoid_leading_until(now + AVOID_LEADING_FOR);
        }
        if meta.fitness.judgment().avoids_leading(host.node()) {
            latency.avoid_leading_until(now + 3 * POLL_INTERVAL);
        }
        let is_slow = latency.is_slow(now);
        host.metrics.set_slow_disk(is_slow);
        match (was_slow, is_slow) {
            (false, true) => warn!(
                sync_ms = latency.sync_time().as_millis(),
                "syncs of the raft log are persistently slow; other nodes lead where that makes writes faster"
            ),
            (true, false) => info!("syncs of the raft log are fast again; this node may lead"),
            _ => {}
        }
        was_slow = is_slow;
        let timeout = host.election_timeout();
        host.metrics.set_election_timeout(timeout);
        host.metrics.set_quiescent_replicas(host.quiescent_replicas());
        if timeout != timeout_before {
            let sync_ms = latency.sync_time().as_millis();
            let vote_ms = meta.transport.slowest_vote().as_millis();
            warn!(
                "a sync of the raft log takes {sync_ms} ms here, and a vote of another node up to {vote_ms} ms: the \
                 election timeout of this node's replicas is {timeout} now, and was {timeout_before}"
            );
        }
        timeout_before = timeout;
        let relief = relieve(&host, !latency.is_only_slow(now));
        if latency.should_not_lead(now)
            && tokio::time::timeout(RELIEF_TIMEOUT, relief).await.is_err()
        {
            warn!("leadership transfer timed out; retrying");
        }
        let is_unfit = latency.is_still_slow(now) && are_most_others_fit(&host).await;
        unfit.report(is_unfit.then(|| SLOW_DISK_MESSAGE.to_owned()));
    }
}

/// Whether most of this node and some others may lead, counting this one as unable.
async fn are_most_others_fit(host: &Host) -> bool {
    let meta = &host.status.meta;
    let others = meta.group.machine().with_table(|table| table.other_nodes(host.node()));
    let asked = others.into_iter().take(COMPARED_MAX);
    let answers = join_all(asked.map(|node| may_lead(meta, node))).await;
    2 * answers.iter().filter(|may_lead| **may_lead).count() > answers.len() + 1
}

/// Has other nodes lead what this one does, as far as they may. One that does not have to go stays where writes would
/// have to wait for a slow disk all the same.
pub(super) async fn relieve(host: &Host, must_go: bool) {
    let meta = &host.status.meta;
    let mut volunteers = Volunteers { meta, must_go, asked: BTreeMap::new() };
    for local in host.partitions.all() {
        volunteers.relieve(&local.group).await;
    }
    volunteers.relieve(&meta.group).await;
}

/// Whether the links, the disk and the clock of a node are well enough for it to lead. One that does not answer should not.
pub(super) async fn may_lead(meta: &MetaAccess, node: u64) -> bool {
    if meta.fitness.judgment().avoids_leading(node) {
        return false;
    }
    let answer = overview::ask_briefly(&meta.transport, node).await;
    answer.is_some_and(|answer| !answer.has_slow_disk && !is_wrong(answer.clock_ahead_ms))
}

/// The nodes to which a plan would give new replicas, and that are not fit for them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Unfit {
    /// They do not answer, or their disks are full: they get none.
    pub(super) unable: BTreeSet<u64>,
    /// Their disks are slow: they get what nobody else can take.
    pub(super) slow: BTreeSet<u64>,
}

/// Asks the nodes to which `plan` would give new replicas how their disks are.
pub(super) async fn unfit(plan: &[Placement], table: &Table, host: &Host) -> Unfit {
    let asked: BTreeSet<u64> = plan.iter().flat_map(|one| newcomers(one, table)).collect();
    let answers = asked.into_iter().map(|node| async move {
        if node == host.node() {
            let (latency, now) = (host.storage().disk_latency(), Instant::now());
            return (node, latency.should_not_lead(now), latency.is_only_slow(now));
        }
        let answer = overview::ask_briefly(&host.status.meta.transport, node).await;
        answer.map_or((node, true, false), |it| (node, it.has_slow_disk, it.slow_sync_ms > 0))
    });
    let mut unfit = Unfit::default();
    for (node, rests, is_only_slow) in join_all(answers).await {
        if rests {
            let side = if is_only_slow { &mut unfit.slow } else { &mut unfit.unable };
            side.insert(node);
        }
    }
    unfit
}

/// The nodes that would get a replica of a partition that they do not have.
fn newcomers((id, nodes): &Placement, table: &Table) -> Vec<u64> {
    let partition = table.partition(*id);
    let has_one = |node: u64| partition.is_some_and(|known| known.replica_on(node).is_some());
    nodes.iter().copied().filter(|node| !has_one(*node)).collect()
}

impl Volunteers<'_> {
    async fn relieve<M: Machine>(&mut self, group: &Group<M>) {
        if !group.leads() {
            return;
        }
        let voters = group.members().voters;
        let mut able = Vec::new();
        for (replica, node) in &voters {
            let is_other = *replica != group.id().replica;
            if is_other && group.is_caught_up(*replica) && self.may_lead(*node).await {
                able.push((*replica, *node));
            }
        }
        // Elections wait for most disks, too.
        let are_most = 2 * able.len() > voters.len();
        if let Some((replica, node)) = able.first().filter(|_| self.must_go || are_most)
            && group.transfer_leadership_to(*replica).await
        {
            info!(group = %group.id(), node, "transferred leadership to a healthier node");
        }
    }

    async fn may_lead(&mut self, node: u64) -> bool {
        if let Some(known) = self.asked.get(&node) {
            return *known;
        }
        let may_lead = may_lead(self.meta, node).await;
        self.asked.insert(node, may_lead);
        may_lead
    }
}
