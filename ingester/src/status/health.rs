//! What a node reports of its own health, and what it learns from the nodes that ask.
//!
//! A node that asks says who and where it is. If the table has another address for it, it has moved, and may be unable to
//! reach the meta group's leader, which calls the old address. So the node that is asked uses the new address at once, and
//! passes it on to the leader. If the table says that the caller was forgotten, the answer says so: the caller no longer
//! gets the table.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chassis::Context;
use chassis::conditions::ProcessConditions;
use chassis::grpc::Dialer;
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use cluster::TopologyWatch;
use cluster::overview::{LeaseState, ProblemOverview};
use cluster_archive::ArchiveReport;
use consensus::Transport;
use proto::meta::meta_client::MetaClient;
use proto::meta::{
    CallingNode, HealthReport, HelloAnswer, HelloRequest, Problem, ReportAnswer, ReportRequest,
    Resources,
};
use tokio::time::Instant;
use tonic::transport::Channel;
use tracing::{debug, error};

use super::removal_marker::RemovalMarker;
use super::reported::{self, ReportedProblems};
use crate::gate::Gate;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::table::{Duty, Table};

/// How long a node may take to say who it is.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct NodeHealth {
    pub(crate) node: u64,
    pub(super) gate: Gate,
    cores: u32,
    topology: TopologyWatch,
    problems: Problems,
    forgotten: ProblemHandle,
    conditions: ProcessConditions,
    /// Whether this node has learned that it is lost, possibly before a restart.
    pub(super) is_lost: Arc<AtomicBool>,
    /// `None` without a data directory.
    removal: Option<RemovalMarker>,
    /// This node with its address, once that is known.
    pub(crate) location: Arc<OnceLock<CallingNode>>,
    /// The problems of processes that are not among the nodes.
    pub(crate) others: ReportedProblems,
    /// Its lease in the archive, and its part in a move.
    pub(crate) archive: ArchiveReport,
}

impl NodeHealth {
    /// That of `node`, which runs in `context`.
    pub(crate) fn new(
        node: u64,
        gate: Gate,
        topology: TopologyWatch,
        removal: Option<RemovalMarker>,
        context: &Context,
    ) -> Self {
        let (problems, others) = (context.problems.clone(), ReportedProblems::default());
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let is_lost = removal.as_ref().is_some_and(RemovalMarker::is_set);
        let health = Self {
            node,
            gate,
            cores: u32::try_from(cores).unwrap_or(u32::MAX),
            topology,
            problems,
            forgotten: context.problems.handle(ProblemKind::NodeForgotten),
            conditions: context.conditions.clone(),
            is_lost: Arc::new(AtomicBool::new(is_lost)),
            removal,
            location: Arc::default(),
            others,
            archive: ArchiveReport::default(),
        };
        if is_lost {
            health.report_forgotten();
        }
        health
    }

    /// What this node asks others with.
    pub(crate) fn request(&self, transport: &Transport) -> ReportRequest {
        let unlocated = || CallingNode { node: self.node, ..CallingNode::default() };
        let caller = Some(self.location.get().cloned().unwrap_or_else(unlocated));
        ReportRequest { cluster: transport.cluster().clone(), caller, ..ReportRequest::default() }
    }

    /// What this node has for further replicas.
    pub(super) fn resources(&self) -> Resources {
        let (free_memory_bytes, free_disk_bytes) = self.gate.free_bytes();
        Resources { cores: self.cores, free_memory_bytes, free_disk_bytes }
    }

    /// The health of this node now.
    pub(crate) fn report(&self, meta: &MetaAccess) -> HealthReport {
        let mut problems = reported::of(&ProblemOverview::node_name(self.node), &self.problems);
        problems.extend(self.others.current());
        let lease = *self.archive.lease.lock();
        HealthReport {
            node: self.node,
            shortage: self.gate.refusal().unwrap_or_default(),
            refuses_writes: self.gate.is_closed(),
            refuses_log: !self.gate.has_room(usize::MAX),
            has_meta_quorum: meta.group.has_quorum(),
            has_forgotten_caller: false,
            is_caller_lost: false,
            problems,
            awaits_archive_lease: lease == LeaseState::Undecided,
            is_copy: lease == LeaseState::Refused,
            is_original_silent: self
                .archive
                .original_alive_until
                .lock()
                .is_none_or(|it| it <= Instant::now()),
            is_archive_idle: self.archive.is_archive_idle.load(Ordering::Relaxed),
            link_faults: meta.fitness.report(),
            refused_tenants: self.problems.refused_series().own_tenants(),
        }
    }

    /// As [`NodeHealth::report`], for another node, which may have moved or been forgotten.
    pub(crate) fn answer(
        &self,
        meta: &MetaAccess,
        caller: Option<CallingNode>,
        dialer: &Dialer,
    ) -> HealthReport {
        let caller = caller.filter(|caller| caller.node != self.node);
        let known = |caller: &CallingNode| {
            meta.group.machine().with_table(|table| table.node(caller.node).cloned())
        };
        let Some((known, caller)) = caller.as_ref().and_then(known).zip(caller) else {
            return self.report(meta);
        };
        // A node that has moved is still probed at its old address.
        if caller.address == known.address {
            meta.fitness.note_call(known.id);
        }
        let has_forgotten_caller = known.duty == Duty::Gone;
        let is_caller_lost = meta.group.machine().with_table(|table| table.is_lost(known.id));
        if has_forgotten_caller {
            let (kind, message) = (ProblemKind::NodeForgotten.name().to_owned(), forgotten());
            let problem = Problem { kind, message, ..Problem::default() };
            self.others.note(&ProblemOverview::node_name(caller.node), &[problem]);
        } else if !caller.address.is_empty() && caller.address != known.address {
            let tasks = dialer.tasks();
            let (meta, topology) = (meta.clone(), self.topology.clone());
            let relocating = relocate(meta, topology, dialer.clone(), caller, known.address);
            tasks.spawn_until_stopping("relocate-node", relocating);
        }
        HealthReport { has_forgotten_caller, is_caller_lost, ..self.report(meta) }
    }

    /// Sets the problem if this node's `table`, or any of the `answers` to [`NodeHealth::request`], says that it was
    /// forgotten, and notes if it is lost. Both are permanent.
    pub(crate) fn note_if_forgotten<'a>(
        &self,
        table: &Table,
        answers: impl Iterator<Item = &'a ReportAnswer>,
    ) {
        let mut is_forgotten = table.node(self.node).is_some_and(|own| own.duty == Duty::Gone);
        let mut is_lost = table.is_lost(self.node);
        for health in answers.filter_map(|answer| answer.health.as_ref()) {
            is_forgotten |= health.has_forgotten_caller;
            is_lost |= health.is_caller_lost;
        }
        if is_lost
            && !self.is_lost.swap(true, Ordering::Relaxed)
            && let Some(removal) = &self.removal
        {
            removal.set();
        }
        if is_forgotten {
            self.report_forgotten();
        }
    }

    fn report_forgotten(&self) {
        if !self.forgotten.is_set() {
            error!(node = self.node, "{}", forgotten());
            self.conditions.update(|conditions| conditions.is_forgotten = true);
            self.forgotten.report(Some(forgotten()));
        }
    }
}

fn forgotten() -> String {
    "the node was forgotten by its cluster, and gets no replicas; stop it. To rejoin as a new node, move its data \
     directory (--storage.path) away and start it again"
        .to_owned()
}

/// Has this node and the cluster use the address of `caller`. If that fails, the caller's next request repeats it.
async fn relocate(
    meta: MetaAccess,
    topology: TopologyWatch,
    dialer: Dialer,
    caller: CallingNode,
    old_address: String,
) {
    let CallingNode { node, address, zone } = caller;
    // If the node still answers at its old address, the caller may run on a copy of its data directory.
    if answers_at(&old_address, node, &meta, &dialer).await
        || !answers_at(&address, node, &meta, &dialer).await
    {
        return;
    }
    // Without this node's vote, there may be no leader to pass it on to.
    topology.update(|topology| {
        if let Some(location) = topology.nodes.get_mut(&node) {
            location.address.clone_from(&address);
        }
    });
    if let Err(error) = meta.execute(&MetaCommand::Locate { node, address, zone }).await {
        debug!(node, %error, "failed to record the new address of a node");
    }
}

async fn answers_at(address: &str, node: u64, meta: &MetaAccess, dialer: &Dialer) -> bool {
    let Ok(channel) = dialer.channel(address) else { return false };
    answers_on(channel, node, meta).await
}

/// Whether the process of `node` responds, even if it is still starting.
pub(crate) async fn is_running(meta: &MetaAccess, node: u64) -> bool {
    let Ok(channel) = meta.transport.channel(node) else { return false };
    answers_on(channel, node, meta).await
}

async fn answers_on(channel: Channel, node: u64, meta: &MetaAccess) -> bool {
    let answer = hello(channel, HELLO_TIMEOUT).await;
    answer.is_some_and(|it| it.node == node && it.cluster == *meta.transport.cluster())
}

/// What the node at the other end of `channel` says of itself; `None` if that takes longer than `timeout`.
pub(crate) async fn hello(channel: Channel, timeout: Duration) -> Option<HelloAnswer> {
    let mut client = MetaClient::new(channel);
    let answer = tokio::time::timeout(timeout, client.hello(HelloRequest::default())).await;
    answer.ok()?.ok().map(tonic::Response::into_inner)
}
