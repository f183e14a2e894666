//! Connects the querier and the compactor of this process to the cluster's archive.

use std::sync::Arc;

use archive::store::{self, ArchiveStore};
use chassis::Context;
use compactor::Compactor;
use futures::FutureExt;
use futures::future::BoxFuture;
use ingester::{ArchiveUsers, ProcessArchive};
use model::{Clock, Failure};
use querier::ArchiveCache;

use super::ingesters::Ingesters;
use super::{Role, is_alone};
use crate::config::Config;

/// Where a node that is alone has its archive, below the storage path.
const ARCHIVE_FOLDER: &str = "archive";

/// Where queries keep what they have read of an archive on other machines, below the storage path.
const CACHE_FOLDER: &str = "archive-cache";

/// The archive of a process that is starting, and what its queries read it through.
#[derive(Debug)]
pub(super) struct NodeArchive {
    pub(super) process: ProcessArchive,
    pub(super) queries: querier::Archive,
    cache: ArchiveCache,
}

/// The roles that are notified of the archive's store.
#[derive(Debug)]
struct Users {
    queries: querier::Archive,
    cache: ArchiveCache,
    clock: Arc<dyn Clock>,
    compactor: Option<Compactor>,
}

impl NodeArchive {
    /// # Errors
    /// As [`ProcessArchive::open`].
    pub(super) fn open(config: &Config, context: &Context) -> Result<Self, store::Error> {
        let Config { archive, querier, storage, target, .. } = config;
        let folder = |name| storage.storage_path.join(name);
        let own_folder = folder(ARCHIVE_FOLDER);
        let process = ProcessArchive::open(archive, &own_folder, is_alone(config), context)?;
        let has_queries = target.has(Role::Querier) || target.has(Role::Ruler);
        let cache_folder = has_queries.then(|| folder(CACHE_FOLDER));
        let registry = &mut context.metrics.lock();
        let cache = ArchiveCache::new(cache_folder, querier.archive_cache_bytes_max, registry);
        Ok(Self { process, queries: querier::Archive::default(), cache })
    }

    /// This process uses no archive.
    pub(super) fn disable(self) {
        self.queries.set_absent();
        self.process.disable();
    }

    /// Follows the cluster's archive in the background.
    pub(super) fn start(
        self,
        ingesters: Ingesters,
        compactor: Option<Compactor>,
        context: &Context,
    ) {
        let Self { process, queries, cache } = self;
        let clock = Arc::clone(&context.clock);
        let users = Box::new(Users { queries, cache, clock, compactor });
        match ingesters {
            Ingesters::Here(ingester) => process.follow_with_ingester(ingester, users, context),
            Ingesters::Elsewhere { observer, .. } => {
                process.follow_with_observer(Arc::unwrap_or_clone(observer), users, context);
            }
        }
    }
}

impl ArchiveUsers for Users {
    fn query_from<'a>(&'a self, store: &'a ArchiveStore) -> BoxFuture<'a, ()> {
        let reader = self.cache.reader(store, Arc::clone(&self.clock));
        reader.map(|reader| self.queries.set(reader)).boxed()
    }

    fn query_without_archive(&self) {
        self.queries.set_absent();
    }

    fn fail_queries(&self, failure: Failure) {
        self.queries.set_failure(failure);
    }

    fn compact(&self, store: Option<ArchiveStore>) {
        if let Some(compactor) = &self.compactor {
            compactor.set_store(store);
        }
    }
}
