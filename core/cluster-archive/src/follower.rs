//! Brings the cluster's archive to the roles of this process, wherever it is, and follows it when it moves.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::incomplete::IncompleteReason;
use archive::leases::POLL_INTERVAL;
use archive::store::{self, ArchiveStore, Member, is_same_place, with_brief_retries};
use chassis::{Tasks, jitter};
use cluster::overview::LeaseState;
use cluster::{ArchiveLocation, ClusterArchive, Topology};
use futures::FutureExt as _;
use futures::future::{join4, select};
use model::Failure;
use model::failure::FailureCause;
use tracing::{error, info, warn};

use crate::lease::Standing;
use crate::node::cluster_member;
use crate::node_folder::NodeFolder;
use crate::process_archive::{ArchiveUsers, ProcessArchive};
use crate::status::ArchiveState;
use crate::{ArchiveNode, ClusterObserver, audit, older_data};

/// Between two tries to join the archive.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Follows the archive for one process.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) archive: ProcessArchive,
    /// That of this process, if it has one.
    pub(crate) ingester: Option<Arc<ArchiveNode>>,
    /// Has the topology, and reaches the folders of other nodes.
    pub(crate) observer: Arc<dyn ClusterObserver>,
    pub(crate) users: Box<dyn ArchiveUsers>,
    /// Whether it holds its lease, or did in the archive's previous location.
    pub(crate) has_held_lease: AtomicBool,
}

/// What there is to know of the cluster: when it changes, the roles may need something else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Situation {
    pub(crate) location: Option<ArchiveLocation>,
    former_clusters: Vec<[u8; 16]>,
    /// Whether it is in the folder of one of several nodes.
    pub(crate) has_one_copy: bool,
}

/// Why the archive cannot be used.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) failure: Failure,
    /// Whether it is so however often the store is asked.
    pub(crate) is_final: bool,
}

impl Follower {
    pub(crate) fn start(self, tasks: &Tasks) {
        tasks.spawn_until_stopping("follow-archive", self.run());
    }

    async fn run(self) {
        let mut topology = self.observer.topology().subscribe();
        loop {
            let now = Situation::of(&topology.borrow_and_update());
            let changed = async {
                if topology.wait_for(|topology| Situation::of(topology) != now).await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            let beside = join4(
                self.serve_first_receipts(&now),
                self.give_up_if_empty(&now),
                self.report_pause(),
                self.await_accepted_loss(&now),
            );
            tokio::select! {
                () = changed => {}
                _ = beside.boxed() => {}
                () = self.settle(&now) => {}
            }
        }
    }

    /// Tries until the roles have what they should have, and waits then. Dropped as soon as the situation is another one.
    async fn settle(&self, now: &Situation) {
        self.warn_of_other_place(now);
        if now.location.is_some() {
            self.end_founding();
        } else {
            self.archive.incomplete.clear();
        }
        self.archive.contested.clear();
        self.report_lease(LeaseState::Undecided);
        self.report_awaited(match &now.location {
            Some(location) => matches!(location, ArchiveLocation::Url(_)),
            None => self.archive.stores.configured().is_some_and(|known| known.store.is_shared()),
        });
        // How often each error has come. Nodes that start together find each other a moment later: only what comes twice is
        // worth a line.
        let mut tries = BTreeMap::<&str, u32>::new();
        while let Err(Refusal { failure, is_final }) = self.bring(now).await {
            let (id, text) = (failure.id, failure.message.clone());
            let archive = self.name(now);
            if is_final || failure.is(FailureCause::ArchiveNotShared) {
                // A move is the way out of a store that cannot be used. It must not stop another cluster's merges.
                self.archive
                    .may_move
                    .store(!failure.is(FailureCause::ArchiveOtherOwner), Ordering::Relaxed);
            }
            // What was read until now has queries wait for the new place. Not for ever.
            if (now.location.is_some() || self.has_handed_over()) && (!tries.is_empty() || is_final)
            {
                self.users.fail_queries(failure.clone());
            }
            let meanwhile = match self.ingester.as_ref() {
                Some(_) => "archiving is paused and all samples remain on this node",
                None => "queries of archived days fail on this node",
            };
            if is_final {
                error!(error_id = id, "{meanwhile}: {text}");
                self.report_awaited(false);
                self.archive.status.note(&archive, ArchiveState::Refused, Some(failure));
                return std::future::pending().await;
            }
            self.archive.status.note(&archive, ArchiveState::Joining, Some(failure));
            let tries = tries.entry(id).or_default();
            *tries += 1;
            if *tries == 2 {
                warn!(error_id = id, "{meanwhile} until the archive can be used: {text}");
            }
            jitter::sleep(RETRY_PAUSE).await;
        }
        if let Some(location) = &now.location
            && let Ok(store) = self.store(location)
        {
            match &self.ingester {
                Some(ingester) => {
                    audit::run(ingester, store, &self.archive.incomplete, self.records_gaps(now))
                        .await;
                }
                None => self.archive.status.watch(&store).await,
            }
        }
        std::future::pending::<()>().await;
    }

    /// Whether the audit records lost merges in place of hand-over, which does not run while the archive has one copy. Only
    /// the node with the folder does, and only while its data folder is not an outdated copy.
    fn records_gaps(&self, now: &Situation) -> impl Fn() -> bool + Send + Sync + use<> {
        let is_own = now.has_one_copy && now.location == self.own_location();
        let is_original = Arc::clone(&self.archive.may_move);
        move || is_own && is_original.load(Ordering::Relaxed)
    }

    /// Hands the archive to all who work with it.
    async fn bring(&self, now: &Situation) -> Result<(), Refusal> {
        let Some(location) = &now.location else { return self.found().await };
        let own = self.ingester.as_ref();
        if let Some(ingester) = own {
            if matches!(location, ArchiveLocation::Url(_)) {
                ingester.writer.expect_copies();
            }
            // Before the store hears of this node: then no sample leaves before every node knows for good where to.
            ingester.meta.store_table().await?;
        }
        let store = self.store(location)?;
        let mut member = self.member();
        let is_recovered = matches!(location, ArchiveLocation::Url(_))
            && with_brief_retries(older_data::is_recovered(&store, &member)).await?;
        if is_recovered && own.is_some() {
            self.users.warn_queries(Some(IncompleteReason::Restoring));
        }
        match location {
            // It may have been recovered from a copy. Only the surviving node has a lease that can show that.
            ArchiveLocation::Url(_) if is_recovered => {
                let first = member.nodes.first().copied();
                if member.node.is_some() && member.node != first {
                    let (archive, missing) = (store.to_string(), Vec::from_iter(first));
                    return Err(store::Error::NotShared { archive, missing }.into());
                }
            }
            ArchiveLocation::Url(_) => store.join(&member).await?,
            ArchiveLocation::Node(node) if member.node == Some(*node) => {
                member.nodes = [*node].into();
                store.join(&member).await?;
                if let Some(ingester) = own {
                    ingester.service.folder.get_or_init(|| store.clone());
                }
            }
            // The node that has it takes care of it. Without an owner it is not there, and queries would find nothing.
            ArchiveLocation::Node(_) if store.owner().await?.is_none() => {
                return Err(store::Error::Gone { archive: store.to_string() }.into());
            }
            ArchiveLocation::Node(_) => {}
        }
        self.users.query_from(&store).await;
        self.follow_permission(store, now, is_recovered).await
    }

    /// Hands the archive to the roles that write to it, for as long as this process may write.
    async fn follow_permission(
        &self,
        store: ArchiveStore,
        now: &Situation,
        is_recovered: bool,
    ) -> Result<(), Refusal> {
        // A copy of the data folder has its own copy of an archive inside it.
        let is_shared = matches!(now.location, Some(ArchiveLocation::Url(_)))
            || (now.location == self.own_location() && self.own_folder().is_symlink());
        if !is_shared {
            self.users.warn_queries(None);
        }
        match self.ingester.as_ref().filter(|_| is_shared) {
            // Without the lease, the audit only reads.
            Some(ingester) => tokio::select! {
                refused = self.follow_lease(ingester, &store, now, is_recovered) => refused,
                () = audit::run(ingester, store.clone(), &self.archive.incomplete, self.records_gaps(now)) => Ok(()),
            },
            None if is_shared && self.users.has_compactor() => {
                let follow = self.follow_nodes(&store, now).boxed();
                let watch = self.archive.status.watch(&store).map(Ok).boxed();
                select(follow, watch).await.factor_first().0
            }
            None => self.write_to(&store, now).await,
        }
    }

    /// Writes to the archive whenever this data folder holds its lease. Returns only with an error.
    async fn follow_lease(
        &self,
        ingester: &ArchiveNode,
        store: &ArchiveStore,
        now: &Situation,
        is_recovered: bool,
    ) -> Result<(), Refusal> {
        let archive = store.to_string();
        let mut keeper = self.archive.lease_keeper(ingester, store).await;
        let mut last: Option<Standing> = None;
        loop {
            let restored = with_brief_retries(store.restored_after(ingester.writer.lineage()));
            if let Ok(Some(owner)) = restored.await {
                return Err(Refusal {
                    failure: self.fence(ingester, &archive, owner),
                    is_final: true,
                });
            }
            let holds = matches!(last, Some(Standing::Holds { .. }));
            keeper.is_accepted = !holds && ingester.is_accepted().boxed().await;
            // A poll must not act on a lease that it read half a minute ago.
            let polled =
                with_brief_retries(keeper.poll(self.cluster_leases(ingester).boxed())).await;
            *ingester.report.original_alive_until.lock() = keeper.holder_alive_until;
            match polled {
                Ok(standing) if last.as_ref() == Some(&standing) => {}
                Ok(standing) => {
                    if matches!(standing, Standing::Outdated { .. } | Standing::Unconfirmed) {
                        self.users.warn_queries(Some(IncompleteReason::OutdatedCopy));
                    }
                    if !matches!(standing, Standing::Holds { .. }) {
                        self.archive.may_move.store(false, Ordering::Relaxed);
                        match standing {
                            Standing::Waits => ingester.writer.interrupt(),
                            _ => ingester.writer.stop(),
                        }
                        self.users.compact(None);
                    } else if !holds {
                        ingester.writer.prepare(store, is_recovered).await?;
                        // If there is anything to merge, the recovery has begun, and queries warn of that.
                        self.users.warn_queries(None);
                        self.take_over(store, now, is_recovered).await?;
                    }
                    self.note_standing(&archive, &standing, now);
                    last = Some(standing);
                }
                // Hand-over reports a store that fails.
                Err(_) if holds => store.wake(),
                Err(failure) => {
                    self.archive.status.note(&archive, ArchiveState::Joining, Some(failure));
                    last = None;
                }
            }
            store.pause(tokio::time::sleep(POLL_INTERVAL), keeper.idle_pause()).await;
        }
    }

    /// Whether this node's cluster is the original. After a move, the node knows that even if the first new holder has died.
    async fn cluster_leases(&self, ingester: &ArchiveNode) -> LeaseState {
        if self.has_held_lease.load(Ordering::Relaxed) {
            return LeaseState::Held;
        }
        ingester.leases().await
    }

    /// Has a compactor without an ingester write whenever the nodes of its cluster hold their leases.
    async fn follow_nodes(&self, store: &ArchiveStore, now: &Situation) -> Result<(), Refusal> {
        let mut last = None;
        loop {
            let leases = self.observer.leases().await;
            let standing = Standing::of_standalone(leases, last.as_ref());
            if last.as_ref() != Some(&standing) {
                match standing {
                    Standing::Holds { .. } => self.write_to(store, now).await?,
                    _ => self.users.compact(None),
                }
                self.note_standing(&store.to_string(), &standing, now);
                last = Some(standing);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets the other processes of the cluster know about this node's lease.
    fn report_lease(&self, state: LeaseState) {
        if let Some(ingester) = &self.ingester {
            *ingester.report.lease.lock() = state;
        }
    }

    /// Lets `cluster status --wait` wait for the archive, and a stop, to write a last copy.
    fn report_awaited(&self, is_awaited: bool) {
        if let Some(ingester) = &self.ingester {
            ingester.report.awaits_archive.store(is_awaited, Ordering::Relaxed);
            ingester.writer.set_awaits_archive(is_awaited);
        }
    }

    /// Begins to write, after a recovery as the archive's new owner.
    async fn take_over(
        &self,
        store: &ArchiveStore,
        now: &Situation,
        is_recovered: bool,
    ) -> Result<(), Refusal> {
        if is_recovered {
            store.join(&self.member()).await?;
        }
        self.write_to(store, now).await
    }

    fn note_standing(&self, archive: &str, standing: &Standing, now: &Situation) {
        self.report_lease(standing.state());
        self.has_held_lease.store(standing.state() == LeaseState::Held, Ordering::Relaxed);
        self.report_awaited(matches!(standing, Standing::Waits));
        let problem = standing.problem(archive);
        if let Some(failure) = &problem {
            warn!(error_id = failure.id, "{failure}");
        }
        let text = problem.as_ref().map(|failure| failure.message.to_string());
        self.archive.contested.report(text);
        let state = match standing {
            Standing::Holds { .. } if now.has_one_copy => return,
            Standing::Holds { .. } => ArchiveState::Used,
            Standing::Waits => {
                info!(archive, "checking that no other copy of this cluster uses the archive");
                ArchiveState::Joining
            }
            Standing::Outdated { .. } | Standing::Unconfirmed => ArchiveState::ReadOnly,
        };
        self.archive.status.note(archive, state, problem);
    }

    /// Where this node has an archive of its own, or would have: directly in its data folder.
    fn own_folder(&self) -> PathBuf {
        self.archive.stores.own_place().into()
    }

    /// Hands the archive to the roles that write to it.
    async fn write_to(&self, store: &ArchiveStore, now: &Situation) -> Result<(), Refusal> {
        let own = self.ingester.as_ref();
        let is_remote = matches!(now.location, Some(ArchiveLocation::Node(_)))
            && now.location != self.own_location();
        self.archive.may_move.store(true, Ordering::Relaxed);
        if let Some((ingester, location)) = own.zip(now.location.as_ref()).filter(|_| !is_remote) {
            ingester.publish_deletes(store).await?;
            ingester.writer.open_deletes(location, store).await?;
        }
        self.users.compact((!is_remote).then(|| store.clone()));
        if now.has_one_copy {
            self.pause(store);
            return Ok(());
        }
        if let Some(ingester) = own {
            if now.location == self.own_location() {
                ingester.record_dropped_days(store).await?;
            }
            Arc::clone(&ingester.writer).start(store.clone());
        }
        info!(archive = %store, "using the archive for samples and queries");
        self.archive.status.note(&store.to_string(), ArchiveState::Used, None);
        Ok(())
    }

    pub(crate) fn store(&self, location: &ArchiveLocation) -> Result<ArchiveStore, store::Error> {
        match location {
            ArchiveLocation::Url(url) => self.archive.stores.at(url),
            _ if Some(location) == self.own_location().as_ref() => self.archive.stores.own_folder(),
            ArchiveLocation::Node(node) => {
                let (topology, dialer) =
                    (self.observer.topology().clone(), self.observer.dialer().clone());
                Ok(NodeFolder::new(*node, None, topology, dialer).into_store())
            }
        }
    }

    /// Whether days have left this node, so that it needs an archive.
    pub(crate) fn has_handed_over(&self) -> bool {
        self.ingester.as_ref().is_some_and(|ingester| ingester.member().has_handed_over)
    }

    /// Who this process is to an archive.
    fn member(&self) -> Member {
        match &self.ingester {
            Some(ingester) => ingester.member(),
            None => cluster_member(&self.observer.topology().current()),
        }
    }

    pub(crate) fn own_location(&self) -> Option<ArchiveLocation> {
        self.ingester.as_ref().map(|ingester| ArchiveLocation::Node(ingester.id))
    }

    /// Where the archive is, or should be.
    fn name(&self, now: &Situation) -> String {
        let store = now.location.as_ref().and_then(|location| self.store(location).ok());
        let configured = || self.archive.stores.configured().map(|known| known.store.clone());
        store.or_else(configured).map(|store| store.to_string()).unwrap_or_default()
    }

    /// Somebody wants another place than the one that all have agreed on.
    fn warn_of_other_place(&self, now: &Situation) {
        let Some(known) = self.archive.stores.configured() else { return };
        // The mover takes a local archive there.
        if matches!(&now.location, Some(ArchiveLocation::Url(url)) if !is_same_place(url, &known.url))
        {
            warn!(
                archive = self.name(now),
                "the cluster's archive differs from --archive.url ({}) and remains in use; to move it there: varve \
                 archive move URL",
                known.store
            );
        }
    }
}

impl Situation {
    fn of(topology: &Topology) -> Self {
        let has_one_copy = topology.lone_archive_node().is_some();
        // Where it is going is no business of those who use it.
        let ClusterArchive { location, former_clusters, .. } = topology.archive.clone();
        Self { location, former_clusters, has_one_copy }
    }
}

impl From<store::Error> for Refusal {
    fn from(error: store::Error) -> Self {
        Self { is_final: error.is_final(), failure: error.into() }
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self { failure, is_final: false }
    }
}
