//! The health of a process: whether it is ready, and the problems that follow from the state of the cluster.
//!
//! ```text
//!  every few seconds:  overview ─► verdict ─┬─► Context.problems ─► metric, built-in alerts
//!                         ▲                 └─► /-/ready                │
//!                         └─── node, reported ◄─────────────────────────┘
//! ```
//!
//! Refused writes and a lost quorum are problems of every process, also of one without an ingester: its rules read the same
//! partitions.
//!
//! A node is ready once each partition with a replica on it has had a quorum since its start, and these replicas have caught up,
//! for which it waits a limited time. A process without replicas needs a quorum of any partition, and a [`replacement`] also needs
//! its replicas.
//! It stays ready when a quorum is lost later: all processes would leave their load balancer at once, and clients would get
//! neither the reason nor stale reads. Only a node that keeps failing to reach a quorum which another node confirms becomes unready.

mod foreign_peers;
mod replacement;
mod second_opinion;
mod verdict;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use archive::store::Activity;
use chassis::grpc::Dialer;
use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::readiness::Phase;
use chassis::{Context, Readiness, jitter};
use cluster::overview::Overview;
use cluster_archive::{ArchiveStatus, ProcessArchive};
use futures::FutureExt;
use proto::meta::CallingNode;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use crate::archiving::Archiver;
use crate::control_plane::membership::ClusterMembership;
use crate::control_plane::observer::Observer;
use crate::control_plane::succession::OtherCluster;
use crate::coordination::records::LocalRecords;
use crate::fitness::stalls::Stalls;
use crate::fitness::{Fitness, UNFIT_GRACE, probes};
use crate::gate::Gate;
use crate::partitions::LocalPartitions;
use crate::status::NodeStatus;
use crate::status::overview::OverviewWatch;
use foreign_peers::ForeignPeers;
use second_opinion::SecondOpinion;
use verdict::{Verdict, without_quorum};

/// Between two checks.
const INTERVAL: Duration = Duration::from_secs(3);
/// Between two checks while the process waits for a quorum.
const WAITING_INTERVAL: Duration = Duration::from_millis(500);
/// How long the start waits for a quorum before it goes on without one. Usually the process is then ready when it says so.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// A quorum that is missing for less is not worth a second opinion.
const ELECTION_TIME: Duration = Duration::from_secs(1);

/// Keeps the readiness and the problems of a process up to date.
#[derive(Debug)]
pub struct HealthMonitor {
    source: Source,
    archive: ArchiveStatus,
    activity: Activity,
    context: Context,
    readiness: Readiness,
    verdict: Verdict,
    foreign_peers: ForeignPeers,
    overview: OverviewWatch,
    second_opinion: SecondOpinion,
    stalls: Stalls,
    unfit: ProblemHandle,
    /// Whether the process has been ready.
    was_ready: watch::Sender<bool>,
    /// Whether the log says that it is not.
    has_warned: bool,
    /// Why a process without an ingester cannot serve, while its peers belong to another cluster.
    displaced: Option<String>,
}

/// What the health of a process with an ingester depends on.
#[derive(Debug)]
pub(crate) struct CheckedNode {
    pub(crate) status: NodeStatus,
    pub(crate) partitions: LocalPartitions,
    pub(crate) gate: Gate,
    pub(crate) membership: Option<Arc<ClusterMembership>>,
    pub(crate) archiver: Arc<Archiver>,
    pub(crate) records: LocalRecords,
}

/// Where the process gets its view of the cluster.
#[derive(Debug, Clone)]
enum Source {
    Ingester(Arc<CheckedNode>),
    Observer(Box<Observer>),
}

impl Source {
    /// `None` for a single node, which has no links.
    fn links(&self) -> Option<(&Fitness, &Dialer)> {
        match self {
            Self::Ingester(node) => {
                Some((&node.status.meta.fitness, &node.membership.as_ref()?.dialer))
            }
            Self::Observer(observer) => Some((&observer.fitness, &observer.dialer)),
        }
    }
}

impl HealthMonitor {
    /// For a process with this `ingester`.
    #[must_use]
    pub(crate) fn with_ingester(
        ingester: CheckedNode,
        archive: &ProcessArchive,
        context: &Context,
        readiness: &Readiness,
    ) -> Self {
        Self::new(Source::Ingester(Arc::new(ingester)), archive, context, readiness)
    }

    /// For a process without an ingester.
    #[must_use]
    pub fn with_observer(
        observer: Observer,
        archive: &ProcessArchive,
        context: &Context,
        readiness: &Readiness,
    ) -> Self {
        Self::new(Source::Observer(Box::new(observer)), archive, context, readiness)
    }

    fn new(
        source: Source,
        archive: &ProcessArchive,
        context: &Context,
        readiness: &Readiness,
    ) -> Self {
        Self {
            source,
            archive: archive.status.clone(),
            activity: archive.stores.activity().clone(),
            context: context.clone(),
            readiness: readiness.clone(),
            verdict: Verdict::new(context),
            foreign_peers: ForeignPeers::new(&context.problems),
            overview: OverviewWatch::default(),
            second_opinion: SecondOpinion::default(),
            stalls: Stalls::default(),
            unfit: context.problems.handle(ProblemKind::NodeUnfit).with_grace(UNFIT_GRACE).logged(),
            was_ready: watch::Sender::new(false),
            has_warned: false,
            displaced: None,
        }
    }

    /// Checks in the background until the process stops. Returns when the process may be ready, or after a few seconds;
    /// `/-/ready` is withheld until it may.
    pub async fn start(self) {
        self.readiness.withhold(Some("waiting for a quorum".to_owned()));
        let (tasks, mut was_ready) = (self.context.tasks.clone(), self.was_ready.subscribe());
        if let Some((fitness, dialer)) = self.source.links() {
            tasks.spawn_until_stopping("probes", probes::run(fitness.clone(), dialer.clone()));
        }
        tasks.spawn_until_stopping("health", self.run());
        let ready = was_ready.wait_for(|was_ready| *was_ready).map(drop);
        tokio::time::timeout(START_TIMEOUT, ready).await.ok();
    }

    async fn run(mut self) {
        // A node that stops gives up its partitions, which is no problem.
        while self.readiness.phase() != Phase::Stopping {
            let awaited = match self.source.clone() {
                Source::Ingester(ingester) => self.check_node(&ingester).await,
                Source::Observer(observer) => self.check_standalone(&observer).await,
            };
            let forgotten = self.forgotten();
            let awaited = awaited.filter(|_| !*self.was_ready.borrow());
            let is_waiting = awaited.is_some() || self.verdict.lacks_quorum();
            let displaced = || self.displaced.clone();
            let unready = forgotten.or_else(displaced).or_else(|| self.suspension());
            self.publish(unready.or(awaited).or_else(|| self.cut_off()));
            self.note_fitness();
            let interval = if is_waiting { WAITING_INTERVAL } else { INTERVAL };
            match &self.source {
                Source::Ingester(ingester) => {
                    self.overview.pause(&ingester.status, interval, &self.context.tasks).await;
                }
                Source::Observer(_) => {
                    let due = Instant::now() + jitter::spread(interval);
                    sleep_until(due).await;
                    self.stalls.note(due, Instant::now());
                }
            }
        }
        // Returning would clear the problems, and the ruler would resolve their alerts while the process stops.
        std::future::pending::<()>().await;
    }

    /// Returns what the node waits for, if it is not ready yet.
    async fn check_node(&mut self, ingester: &CheckedNode) -> Option<String> {
        locate(ingester).await;
        let status = &ingester.status;
        let (meta, health) = (&status.meta, &status.health);
        let was_ready = *self.was_ready.borrow();
        let overview = self.overview.current(status, was_ready).await;
        status.recent.note(&overview);
        self.activity.set_idle(overview.is_archive_idle());
        if let Some(membership) = &ingester.membership
            && !self.overview.follows_leader()
            && overview.nodes.iter().any(|node| !node.answers)
        {
            // The silent ones may have moved. The peers are how this node was told to find them.
            let answers = membership.peers.reports(&health.request(&meta.transport)).await;
            health.note_if_forgotten(&meta.group.machine().table(), answers.iter());
        } else if let Some(membership) = &ingester.membership
            && meta.group.leader_node().is_some()
        {
            membership.peers.disconnect();
        }
        let of_hand_over = ingester.archiver.store_failure();
        self.verdict.note_archive(self.archive.failure().or(of_hand_over), None);
        if self.forgotten().is_some() {
            self.verdict.note_forgotten();
            return None;
        }
        if let Some(membership) = &ingester.membership {
            self.foreign_peers.check(membership, &overview);
        }
        self.verdict.note_rulers(ingester.records.lacks_ruler());
        // The overview has no leases of an archive in a linked folder, which only a single node writes to.
        let own_lease = *health.archive.lease.lock();
        let leases = if overview.nodes.len() == 1 { own_lease } else { overview.leases() };
        self.verdict.note_leases(leases, &overview);
        let is_unreliable = meta.fitness.has_slow_link() && !self.second_opinion.is_denied;
        let is_confirmed = self.second_opinion.confirms_quorum() || is_unreliable;
        self.verdict.note_cluster(&overview, is_confirmed);
        if self.verdict.has_lacked_for(ELECTION_TIME) {
            self.second_opinion.update(&overview, &meta.transport).await;
        } else {
            self.second_opinion = SecondOpinion::default();
        }
        if was_ready {
            return None;
        }
        let replacing = replacement::awaited(ingester, &overview);
        // A replacement may be waiting for a lost partition in which it has no replica yet.
        let quorum = self.verdict.awaited_quorum(&overview, |partition| {
            replacing.is_some() || partition.replicas.iter().any(|it| it.node == health.node)
        });
        let awaited = quorum.or_else(|| unknown_address(ingester, &overview)).or(replacing);
        if awaited.is_some() {
            return awaited;
        }
        // The watched overview does not follow the progress of replicas.
        let overview = status.overview().await;
        self.verdict.awaited_catch_up(&overview, health.node)
    }

    /// As [`HealthMonitor::check_node`], for a process without an ingester.
    async fn check_standalone(&mut self, observer: &Observer) -> Option<String> {
        let was_ready = *self.was_ready.borrow();
        // The first node that answers may be the one that is cut off.
        let overview = observer.gather_until(|it| without_quorum(it).is_empty(), was_ready).await;
        self.activity.set_idle(overview.as_ref().is_ok_and(Overview::is_archive_idle));
        // It reads the archive only for some queries, so the nodes notice first. Their problem is its rules' to report.
        let of_nodes = overview.as_ref().ok().and_then(|overview| {
            let mut failing =
                overview.problems.iter().filter(|it| it.is(ProblemKind::ArchiveFailing));
            failing.find(|it| overview.nodes.iter().any(|node| it.is_of_node(node.node)))
        });
        self.verdict.note_archive(self.archive.failure(), of_nodes.map(|it| it.message.clone()));
        match &overview {
            Ok(overview) => {
                self.displaced = None;
                self.verdict.note_leases(overview.leases(), overview);
                self.verdict.note_cluster(overview, false);
                self.verdict.awaited_quorum(overview, |_| false)
            }
            Err(failure) => {
                if let Some(other) = observer.other_cluster().await {
                    self.note_other_cluster(other);
                }
                Some(
                    self.verdict
                        .note_silence(self.displaced.as_deref().unwrap_or(&failure.message)),
                )
            }
        }
    }

    /// Why this node cannot serve, if another one confirms that it can.
    fn cut_off(&self) -> Option<String> {
        self.verdict.cut_off().filter(|_| self.second_opinion.confirms_quorum())
    }

    /// Reports the faults that this process has found, and whether others should do its work.
    fn note_fitness(&self) {
        let Some((fitness, _)) = self.source.links() else { return };
        let judgment = fitness.judgment();
        let found = fitness.found().into_iter().find_map(|fault| judgment.message(fault));
        let unable = self.cut_off().or_else(|| self.stalls.message());
        let is_unfit = judgment.is_sick(fitness.own()) || unable.is_some();
        self.unfit.report(found.or(unable));
        self.context.is_unfit.store(is_unfit, Ordering::Relaxed);
    }

    /// Series refs, cached results and the archive belong to the previous cluster, so only a restart can follow another one.
    fn note_other_cluster(&mut self, other: OtherCluster) {
        self.displaced = Some(match other {
            OtherCluster::Successor(id) => {
                let reason = format!("the cluster was restored or recovered as cluster {id}");
                self.readiness.request_restart(reason.clone());
                reason
            }
            OtherCluster::Unrelated(id) => format!(
                "the nodes in --cluster.peers now belong to the unrelated cluster {id}; restore the previous cluster, or \
                 restart this process to use the new one"
            ),
        });
    }

    /// The message of the problem, if the node was forgotten.
    fn forgotten(&self) -> Option<String> {
        self.context.problems.current().remove(&ProblemKind::NodeForgotten)
    }

    /// Why the node serves no writes or reads, if so.
    fn suspension(&self) -> Option<String> {
        let Source::Ingester(ingester) = &self.source else { return None };
        ingester.gate.suspension().map(|failure| failure.to_string())
    }

    /// Has `/-/ready` give `reason`, or succeed without one.
    fn publish(&mut self, reason: Option<String>) {
        // While the process starts, nobody expects it to be ready.
        let is_serving = self.readiness.phase() == Phase::Ready;
        match &reason {
            Some(reason) if is_serving && !self.has_warned => warn!("not ready: {reason}"),
            None if self.has_warned => info!("the process is ready now"),
            Some(_) | None => {}
        }
        let is_ready = reason.is_none();
        self.has_warned = is_serving && !is_ready;
        self.readiness.withhold(reason);
        if is_ready {
            self.was_ready.send_replace(true);
        }
    }
}

/// Finds out where other nodes reach this one, unless that is known.
async fn locate(ingester: &CheckedNode) {
    let location = &ingester.status.health.location;
    if let Some(membership) = &ingester.membership
        && location.get().is_none()
        && let Some(address) = membership.address().await
    {
        let zone = membership.config.zone.clone().unwrap_or_default();
        location.get_or_init(|| CallingNode { node: ingester.status.health.node, address, zone });
    }
}

/// What a node waits for that has moved: until its own table has the new address, no leader reaches it.
fn unknown_address(ingester: &CheckedNode, overview: &Overview) -> Option<String> {
    let CallingNode { node, address, .. } = ingester.status.health.location.get()?;
    let known = &overview.nodes.iter().find(|known| known.node == *node)?.address;
    (!known.is_empty() && known != address).then(|| {
        format!(
            "waiting for the cluster to reach this node at {address} instead of {known}; check \
             --cluster.advertise-address and --cluster.peers"
        )
    })
}
