//! Connects the roles of this process to the cluster's archive, and to the retention that is stored with it.

use std::sync::Arc;

use archive::incomplete::IncompleteReason;
use archive::select::ArchiveReader;
use archive::store::ArchiveStore;
use chassis::{Context, Routes};
use cluster_archive::{ArchiveUsers, ProcessArchive};
use compactor::{Compactor, ImportService, StoredRetention};
use config::ConfigFile;
use futures::FutureExt;
use futures::future::BoxFuture;
use ingester::Ingester;
use model::{Clock, Failure};
use querier::ArchiveCache;

use super::imports::{ImportAccess, ImportApi};
use super::ingesters::Ingesters;
use super::{StartError, is_alone, retention};
use crate::config::Config;
use crate::config::retention::RetentionFlags;
use crate::config::target::Role;
use crate::wiring::reload::Reloader;

/// Where a node that is alone has its archive, below the storage path.
const ARCHIVE_FOLDER: &str = "archive";

/// Where queries keep what they have read of an archive on other machines, below the storage path.
pub(super) const CACHE_FOLDER: &str = "archive-cache";

/// The archive of a process that is starting, and what its queries read it through.
#[derive(Debug)]
pub(super) struct NodeArchive {
    pub(super) process: ProcessArchive,
    pub(super) queries: querier::Archive,
    pub(super) retention: StoredRetention,
    /// Whether the process serves only its data directory, and must not open the archive.
    pub(super) is_ignored: bool,
    flags: RetentionFlags,
    imports: ImportService,
    import_access: Arc<ImportAccess>,
    cache: ArchiveCache,
}

/// The roles that are notified of the archive's store.
#[derive(Debug)]
struct Users {
    queries: querier::Archive,
    cache: ArchiveCache,
    clock: Arc<dyn Clock>,
    ingester: Option<Arc<Ingester>>,
    compactor: Option<Compactor>,
    imports: ImportService,
    retention: StoredRetention,
}

impl NodeArchive {
    /// # Errors
    /// As [`ProcessArchive::open`], and when the retention settings contradict each other.
    pub(super) fn open(
        config: &Config,
        file: &ConfigFile,
        context: &Context,
    ) -> Result<Self, StartError> {
        let Config { archive, querier, storage, target, .. } = config;
        let folder = |name| storage.storage_path.join(name);
        let own_folder = folder(ARCHIVE_FOLDER);
        let process = ProcessArchive::open(archive, &own_folder, is_alone(config), context)?;
        let flags = RetentionFlags::of(config);
        let deletes = target.has(Role::Ingester) || target.has(Role::Compactor);
        let retention = StoredRetention::start(deletes.then_some(flags.with(file)?), context);
        if !target.has(Role::Ingester) {
            retention.leave_first_record();
        }
        let has_queries = target.has(Role::Querier) || target.has(Role::Ruler);
        let cache_folder = has_queries.then(|| folder(CACHE_FOLDER));
        let registry = &mut context.metrics.lock();
        let cache = ArchiveCache::new(
            cache_folder,
            querier.archive_cache_bytes_max,
            config.ingester.memory_limit_bytes(),
            context.memory.clone(),
            registry,
        );
        let imports = ImportService::new(retention.clone(), Arc::clone(&context.clock));
        let import_access = Arc::new(ImportAccess::of(config));
        let queries = querier::Archive::new(context.conditions.clone());
        let is_ignored = config.archive_read_only;
        if is_ignored {
            queries.ignore();
        }
        Ok(Self { process, imports, import_access, queries, retention, is_ignored, flags, cache })
    }

    /// Checks the store against the data of this node, before it serves its first request.
    pub(super) async fn check_store(&self, ingester: Option<&Ingester>, context: &Context) {
        let Some(ingester) = ingester.filter(|_| !self.is_ignored).map(Ingester::archive) else {
            return;
        };
        if self.process.check_owner(ingester).await {
            let (first_start_ms, now_ms) =
                (self.process.first_start_ms(ingester).await, context.clock.now_ms());
            let reason = Some(IncompleteReason::ArchiveUnreached);
            return self.queries.set_incomplete(reason, first_start_ms.unwrap_or(now_ms));
        }
        let reason = self.process.check_older_data(ingester).await;
        self.queries.set_incomplete(reason, context.clock.now_ms());
    }

    /// A compactor that deletes by the stored retention.
    pub(super) fn compactor(&self, config: compactor::Config, context: &Context) -> Compactor {
        Compactor::new(config, context)
            .with_stored_retention(self.retention.clone())
            .with_imports(&self.imports)
    }

    /// The routes that accept imported days, with or without a compactor in this process.
    pub(super) fn import_routes(
        &self,
        ingesters: &Ingesters,
        config: &compactor::Config,
    ) -> Routes {
        let (access, service) = (Arc::clone(&self.import_access), self.imports.clone());
        ImportApi { access, service, config: config.clone(), ingesters: ingesters.clone() }.router()
    }

    /// The routes that show and apply the retention, in a process with an ingester.
    pub(super) fn retention_routes(&self, ingesters: &Ingesters) -> Routes {
        let router =
            |own: &Arc<Ingester>| retention::router(Arc::clone(own), self.retention.clone());
        ingesters.own().map_or_else(Routes::new, router)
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
        reloader: &Reloader,
        context: &Context,
    ) {
        let (stored, flags) = (self.retention.clone(), self.flags.clone());
        retention::follow(stored, flags, ingesters.own().cloned(), reloader, context);
        self.cache.keep_updated(&self.queries, context);
        let Self { process, queries, retention, cache, imports, .. } = self;
        let (clock, ingester) = (Arc::clone(&context.clock), ingesters.own().cloned());
        let users =
            Box::new(Users { queries, cache, clock, ingester, compactor, imports, retention });
        match ingesters {
            Ingesters::Here(ingester) => {
                process.follow_with_ingester(Arc::clone(ingester.archive()), users, context);
            }
            Ingesters::Elsewhere { observer, .. } => {
                process.follow_with_observer(observer, users, context);
            }
        }
    }
}

impl ArchiveUsers for Users {
    fn query_from<'a>(&'a self, store: &'a ArchiveStore) -> BoxFuture<'a, ()> {
        self.retention.read_from(store.clone());
        let reader = self.cache.reader(store, Arc::clone(&self.clock));
        let set = |reader: ArchiveReader| {
            self.ingester.iter().for_each(|ingester| ingester.set_archive_reader(reader.clone()));
            self.queries.set(reader);
        };
        reader.map(set).boxed()
    }

    fn query_without_archive(&self) {
        self.retention.forget_store();
        self.queries.set_absent();
    }

    fn warn_queries(&self, reason: Option<IncompleteReason>) {
        self.queries.set_incomplete(reason, self.clock.now_ms());
    }

    fn fail_queries(&self, failure: Failure) {
        self.queries.set_failure(failure);
    }

    fn has_compactor(&self) -> bool {
        self.compactor.is_some()
    }

    fn compact(&self, store: Option<ArchiveStore>) {
        self.retention.allow_writes(store.is_some());
        self.imports.set_store(store.clone());
        if let Some(compactor) = &self.compactor {
            compactor.set_store(store);
        }
    }
}
