//! The archive of a running process: found in the cluster's table, opened, and handed to the roles.
//!
//! ```text
//!  topology ─► where is it? ─┬─ nowhere: propose --archive.url, or this node's folder if it is alone
//!                            ├─ at a URL, or in this node's folder: join ─► ingester   hands its samples over
//!                            │                                              compactor  merges them
//!                            │                                              querier    reads both sides
//!                            └─ in the folder of one of several nodes: only read it, through that node
//! ```
//!
//! All of this happens in a task ([`super::follower`]), so a store that is unavailable blocks no start. Until it answers,
//! the node keeps all samples, and queries that need the archive get 503. Another task moves the archive on request
//! ([`super::mover`]).
//!
//! A process without an ingester follows the table through its [`ClusterObserver`]. Querier and compactor are reached through
//! [`ArchiveUsers`], since no role depends on another.

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use archive::incomplete::IncompleteReason;
use archive::store::{self, ArchiveStore, Stores};
use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::{Context, Routes};
use futures::future::BoxFuture;
use model::Failure;

use crate::follower::Follower;
use crate::mover::Mover;
use crate::status::{ArchiveState, ArchiveStatus};
use crate::{ArchiveNode, ClusterObserver, report_restore, watch};

/// The other roles of this process that use the archive.
pub trait ArchiveUsers: Debug + Send + Sync {
    /// Queries read `store` from now on.
    fn query_from<'a>(&'a self, store: &'a ArchiveStore) -> BoxFuture<'a, ()>;

    /// The cluster has no archive, so queries read only the partitions.
    fn query_without_archive(&self);

    /// From now on, queries warn that earlier samples may be missing for this `reason`. `None` ends that.
    fn warn_queries(&self, reason: Option<IncompleteReason>);

    /// Queries that need the archive fail with `failure` from now on.
    fn fail_queries(&self, failure: Failure);

    /// Whether this process has a compactor.
    fn has_compactor(&self) -> bool;

    /// The compactor, if this process has one, works on `store` from now on. Without one, the process writes nothing there.
    fn compact(&self, store: Option<ArchiveStore>);
}

/// The archive as this process knows it.
#[derive(Debug)]
pub struct ProcessArchive {
    /// Opens the store at each location.
    pub stores: Stores,
    /// Whether the node proposes its own folder if there is no archive.
    pub(crate) has_own_folder: bool,
    /// False while this process may be a copy of another one.
    pub(crate) may_move: Arc<AtomicBool>,
    /// The failure of [`Self::check_owner`], until the cluster has an archive.
    pub(crate) failed_at_start: ProblemHandle,
    pub(crate) contested: ProblemHandle,
    /// Outlives each run of the audit, because a restart of that is no evidence that the archive is complete.
    pub(crate) incomplete: ProblemHandle,
    /// Whether the archive is in use, or why not.
    pub status: ArchiveStatus,
}

impl ProcessArchive {
    /// Opens the store that `config` names, if any, without sending a request. If it names none and the node `is_alone`, the
    /// node has an archive of its own in `folder`.
    ///
    /// # Errors
    /// When the URL is wrong, credentials are missing, or the folder cannot be written to.
    pub fn open(
        config: &store::Config,
        folder: &Path,
        is_alone: bool,
        context: &Context,
    ) -> Result<Self, store::Error> {
        let stores = Stores::open(config, folder)?;
        let status = ArchiveStatus::register(&mut context.metrics.lock());
        let has_own_folder = is_alone && config.place().is_none() && !config.is_off();
        if let Some(known) = stores.configured() {
            status.note(&known.store.to_string(), ArchiveState::Joining, None);
        }
        Ok(Self {
            stores,
            has_own_folder,
            may_move: Arc::default(),
            failed_at_start: context.problems.handle(ProblemKind::ArchiveFailing),
            contested: context.problems.handle(ProblemKind::ArchiveContested),
            incomplete: context.problems.handle(ProblemKind::ArchiveIncomplete),
            status,
        })
    }

    /// Whether samples are to leave this node, whatever the cluster has agreed on.
    #[must_use]
    pub const fn is_wanted(&self) -> bool {
        self.has_own_folder || self.stores.configured().is_some()
    }

    /// The route that shows the archive's state, and what the `ingester` of this process cannot hand over; and the
    /// routes of backups, which need the admin API.
    pub fn router(&self, ingester: Option<Arc<ArchiveNode>>, has_admin_api: bool) -> Routes {
        self.status.router(ingester.clone()).merge(self.backup_router(ingester, has_admin_api))
    }

    /// Reports that this process uses no archive.
    pub fn disable(self) {
        self.status.note("", ArchiveState::None, None);
    }

    /// Follows the cluster's archive in the background, and moves it when that falls to `ingester`.
    pub fn follow_with_ingester(
        self,
        ingester: Arc<ArchiveNode>,
        users: Box<dyn ArchiveUsers>,
        context: &Context,
    ) {
        let (stores, may_move) = (self.stores.clone(), Arc::clone(&self.may_move));
        let mover = Mover { ingester: Arc::clone(&ingester), stores, may_move };
        context.tasks.spawn_until_stopping("move-archive", mover.run());
        let (watcher, stores) = (Arc::clone(&ingester), self.stores.clone());
        context.tasks.spawn_until_stopping("watch-archive", async move {
            watch::run(&watcher, &stores).await
        });
        let observer = Arc::<ArchiveNode>::clone(&ingester);
        let (ingester, has_held_lease) = (Some(ingester), AtomicBool::new(false));
        Follower { archive: self, ingester, observer, users, has_held_lease }.start(&context.tasks);
    }

    /// Follows the cluster's archive in the background, in a process without an ingester.
    pub fn follow_with_observer(
        self,
        observer: Arc<dyn ClusterObserver>,
        users: Box<dyn ArchiveUsers>,
        context: &Context,
    ) {
        report_restore(observer.topology(), context);
        let (ingester, has_held_lease) = (None, AtomicBool::new(false));
        Follower { archive: self, ingester, observer, users, has_held_lease }.start(&context.tasks);
    }
}
