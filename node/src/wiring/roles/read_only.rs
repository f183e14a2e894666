//! `--archive.read-only`: a process that only serves queries, belongs to no cluster, and never writes to an archive.
//!
//! A querier serves an archive or a backup. With an ingester, it serves a data directory, as the source of an import. It then
//! does not even open the archive, which may belong to a running cluster.

use std::sync::Arc;
use std::time::Duration;

use archive::backup::Backup;
use archive::store::{self, ArchiveStore};
use chassis::server::GrpcApi;
use chassis::{Context, Readiness, jitter};
use compactor::StoredRetention;
use discovery::Discovery;
use model::Failure;
use model::failure::FailureCause;
use querier::{ArchiveCache, Querier};
use tracing::info;
use uuid::Uuid;

use super::node_archive::CACHE_FOLDER;
use super::settings::Settings;
use super::{
    ClientRoles, Node, StartError, bind_server, is_alone, lifecycle_api, query_sources,
    read_config_file,
};
use crate::config::Config;
use crate::config::target::Role;
use crate::wiring::reload::{LimitsSource, Reloader};
use crate::wiring::status::Status;

/// Between two attempts to reach the store.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub(super) async fn start(
    config: Config,
    context: Context,
    readiness: Readiness,
) -> Result<Node, StartError> {
    let store = open(&config)?;
    let (file, limits) = (read_config_file(&config)?, LimitsSource::open(&config)?);
    let settings = Settings::of(&config, &file, true, limits.limits())?;
    let reloader = Reloader::start(&config, file, limits, &context)?;
    let retention = StoredRetention::start(None, &context);
    let status = Status::new(&config, &reloader, &retention, &context);
    let (lifecycle, quit) = lifecycle_api(&config, &reloader);
    let server = bind_server(&config, &context, &readiness).await?;
    let store = loop {
        match store::with_brief_retries(contents(&store, config.archive_generation)).await {
            Ok(Some(store)) => break store,
            Ok(None) => {
                return Err(StartError::ReadOnly(format!(
                    "there is no archive at {store}; check --archive.url"
                )));
            }
            Err(failure) if failure.is(FailureCause::ArchiveAway) => {
                readiness.starting(failure.to_string(), 0, 0);
            }
            Err(failure) => return Err(StartError::ReadOnly(failure.to_string())),
        }
        jitter::sleep(RETRY_PAUSE).await;
    };
    let cache = ArchiveCache::new(
        Some(config.storage.storage_path.join(CACHE_FOLDER)),
        config.querier.archive_cache_bytes_max,
        config.ingester.memory_limit_bytes(),
        context.memory.clone(),
        &mut context.metrics.lock(),
    );
    let archive = querier::Archive::default();
    archive.set(cache.reader(&store, Arc::clone(&context.clock)).await);
    cache.keep_updated(&archive, &context);
    info!(archive = %store, "serving queries from the archive, read-only");
    retention.read_from(store);
    let querier = Querier::without_ingesters(settings.querier, &context, archive.clone())?;
    // It belongs to no cluster, but has to recognize its own requests.
    let (id, discovery) = (Uuid::new_v4().to_string(), Discovery::new(&context));
    let sources = query_sources::connect(
        &querier,
        &reloader,
        id,
        discovery,
        config.tenancy_enabled,
        &context,
    );
    let retention = retention.in_effect();
    let timeline = querier.timeline_router(archive, move |tenant, tier| {
        retention.borrow().config.retention.usual(tenant, tier)
    });
    let routes = querier.router().merge(timeline).merge(sources);
    server.install(routes.merge(status.router()).merge(lifecycle.router()));
    server.install_grpc(GrpcApi::Thanos, querier.thanos_methods());
    readiness.ready();
    let (ingester, registration, clients) = (None, None, ClientRoles::default());
    Ok(Node { context, readiness, server, ingester, registration, clients, reloader, quit })
}

/// Checks that a process which serves a data directory cannot send notifications, forward samples or reach other nodes.
pub(super) fn check_isolated(config: &Config) -> Result<(), StartError> {
    let text = if !config.target.roles().eq([Role::Ingester, Role::Querier]) {
        "it needs --target=querier to serve an archive, or --target=ingester,querier to serve a data directory"
    } else if config.archive.place().is_some() {
        "with an ingester, it serves only the data directory; remove --archive.url"
    } else if !is_alone(config) {
        "such a node belongs to no cluster; remove --cluster.listen-address and --cluster.peers"
    } else if config.config_file.is_some() {
        "such a node must not forward samples or add external labels; remove --config.file"
    } else {
        return Ok(());
    };
    Err(StartError::ReadOnly(text.to_owned()))
}

fn open(config: &Config) -> Result<ArchiveStore, StartError> {
    let wrong = |text: &str| StartError::ReadOnly(text.to_owned());
    if !config.cluster.peers.is_empty() {
        return Err(wrong("such a querier belongs to no cluster; remove --cluster.peers"));
    }
    store::open_for_reading(&config.archive)?.ok_or_else(|| wrong("it needs --archive.url"))
}

/// The archive at `store`, or in the backup there.
async fn contents(
    store: &ArchiveStore,
    generation: Option<u64>,
) -> Result<Option<ArchiveStore>, Failure> {
    if let Some(backup) = Backup::open_generation(store, generation).await? {
        return Ok(Some(backup.archive()));
    }
    Ok(store.owner().await?.map(|_| store.clone()))
}
