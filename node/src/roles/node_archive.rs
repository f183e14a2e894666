//! The archive of a running node: found in the cluster's table, opened, and handed to the roles.
//!
//! ```text
//!  topology ─► where is it? ─┬─ nowhere: propose --archive.url, or this node's folder if it is alone
//!                            ├─ at a URL, or in this node's folder: join ─► ingester   hands its samples over
//!                            │                                              compactor  merges them
//!                            │                                              querier    reads both sides
//!                            └─ in the folder of one of several nodes: only read it, through that node
//! ```
//!
//! All of this happens in a task ([`follower`]), so a store that is away delays no start. Until it answers, the node keeps
//! all samples, and queries that need the archive get 503. Another task moves the archive when it is told to ([`mover`]).

mod cache;
mod follower;
mod mover;
mod status;
mod stores;
mod timeline;

use std::sync::{Arc, OnceLock};

use archive::store::{self, ArchiveStore};
use chassis::{Context, Routes};
use compactor::{Compactor, MergeProgress};
use futures::future::select;
use ingester::Ingester;

use self::cache::QueryCache;
use self::follower::Follower;
use self::mover::Mover;
use self::status::{ArchiveState, ArchiveStatus};
use self::stores::Stores;
use super::Role;
use super::ingesters::Ingesters;
use crate::config::Config;

pub(crate) use self::stores::open_store;
pub(super) use self::timeline::TimelineApi;

/// Where a node that is alone has its archive, below the storage path.
const ARCHIVE_FOLDER: &str = "archive";

/// Where queries keep what they have read of an archive on other machines, below the storage path.
const CACHE_FOLDER: &str = "archive-cache";

/// The archive as this process knows it.
#[derive(Debug)]
pub(super) struct NodeArchive {
    stores: Stores,
    /// Whether the node proposes its own folder if there is no archive.
    has_own_folder: bool,
    reader: querier::Archive,
    cache: QueryCache,
    status: ArchiveStatus,
}

/// The compactor of this process, as soon as it has one. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(super) struct RunningCompactor(Arc<OnceLock<Compactor>>);

impl NodeArchive {
    /// Opens the store that `config` names, if it names one. It is not asked anything yet. The node has an archive of its
    /// own if it `is_alone` and nothing else was said.
    ///
    /// # Errors
    /// When the URL is wrong, credentials are missing, or the folder cannot be written to.
    pub(super) fn open(
        config: &Config,
        is_alone: bool,
        context: &Context,
    ) -> Result<Self, store::Error> {
        let Config { archive, querier, storage, target, .. } = config;
        let folder = |name| storage.storage_path.join(name);
        let stores = Stores::open(archive, &folder(ARCHIVE_FOLDER))?;
        let registry = &mut context.metrics.lock();
        let status = ArchiveStatus::register(registry);
        let has_own_folder = is_alone && archive.place().is_none() && !archive.is_off();
        if let Some(known) = stores.configured() {
            status.note(&known.store.to_string(), ArchiveState::Joining, None);
        }
        let has_queries = target.has(Role::Querier) || target.has(Role::Ruler);
        let cache_folder = has_queries.then(|| folder(CACHE_FOLDER));
        let cache = QueryCache::new(cache_folder, querier.archive_cache_bytes_max, registry);
        Ok(Self { stores, has_own_folder, reader: querier::Archive::default(), cache, status })
    }

    /// Whether samples are to leave this node, whatever the cluster has agreed on.
    pub(super) const fn is_wanted(&self) -> bool {
        self.has_own_folder || self.stores.configured().is_some()
    }

    /// What it tells about itself, and what the `ingester` of this process cannot hand over.
    pub(super) fn router(&self, ingester: Option<Arc<Ingester>>) -> Routes {
        self.status.router(ingester)
    }

    /// What queries of this process read, once it is known to be the cluster's.
    pub(super) fn reader(&self) -> querier::Archive {
        self.reader.clone()
    }

    /// This process has nothing to do with an archive.
    pub(super) fn leave_alone(&self) {
        self.reader.set_absent();
        self.status.note("", ArchiveState::None, None);
    }

    /// Follows the cluster's archive in the background, wherever it is.
    pub(super) fn start(
        self,
        ingesters: Ingesters,
        compactor: Option<(compactor::Config, RunningCompactor)>,
        context: &Context,
    ) {
        if let Some(ingester) = ingesters.own() {
            let mover = Mover::new(Arc::clone(ingester), self.stores.clone());
            let stopping = context.tasks.stopping();
            context.tasks.spawn("move-archive", async move {
                select(std::pin::pin!(mover.run()), std::pin::pin!(stopping)).await;
            });
        }
        let stopping = context.tasks.stopping();
        let follower = Follower { archive: self, ingesters, compactor, context: context.clone() };
        context.tasks.spawn("follow-archive", async move {
            select(std::pin::pin!(follower.run()), std::pin::pin!(stopping)).await;
        });
    }
}

impl RunningCompactor {
    /// What it merges at the moment.
    pub(super) fn progress(&self) -> Option<MergeProgress> {
        self.0.get()?.progress()
    }

    /// Has it work on the archive in `store` from now on.
    fn work_on(&self, store: &ArchiveStore, config: &compactor::Config, context: &Context) {
        if let Some(running) = self.0.get() {
            running.set_store(Some(store.clone()));
        } else {
            // Set once: there is one task.
            _ = self.0.set(Compactor::start(config.clone(), context, store.clone()));
        }
    }

    /// Has it do nothing from now on.
    fn rest(&self) {
        if let Some(running) = self.0.get() {
            running.set_store(None);
        }
    }
}
