//! From names of roles to a running node.

pub(crate) mod alertmanagers;
mod deletes;
mod error;
mod imports;
mod ingesters;
mod issuer_keys;
mod kubernetes_status;
mod node_archive;
mod query_sources;
mod read_only;
pub(crate) mod retention;
mod rules;
mod scraping;
mod settings;
mod tasks;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chassis::grpc::Certificates;
use chassis::routes::RouteAccess;
use chassis::server::{GrpcApi, Server};
use chassis::{Context, Readiness, Routes, process};
use cluster::client::{HaPairsClient, RecordsClient, Registration, ScrapersClient};
use cluster::deletes::DeleteRegistry;
use cluster::{Append, IngesterClient};
use compactor::StoredRetention;
use config::ConfigFile;
use discovery::Discovery;
use forward::ForwardSettings;
use gateway::{Gateway, TargetsApi};
use ingester::{ClusterConfig, Ingester};
use querier::{LoadedReaders, Querier};
use tokio::sync::Notify;

pub use self::error::{StartError, StopError};
use self::ingesters::Ingesters;
use self::kubernetes_status::KubernetesPlan;
use self::node_archive::NodeArchive;
use self::rules::{RulerPlan, RunningRuler};
use self::scraping::EnlistedGateway;
use self::settings::Settings;
use crate::config::Config;
use crate::config::target::{Role, Target};
use crate::readers::loaded_rules;
use crate::wiring::pages::{ServedDashboards, web_ui};
use crate::wiring::reload::{LifecycleApi, LimitsSource, Reloader, log_warnings};
use crate::wiring::status::Status;

/// Longest wait for requests that are running when a node is told to stop; the longest query and the
/// slowest sender are cut off after it.
const REQUESTS_DEADLINE: Duration = Duration::from_secs(30);

/// Longest wait for background tasks after the last checkpoint; nothing depends on them any more.
pub(crate) const TASKS_DEADLINE: Duration = Duration::from_secs(10);

/// A running node. Dropped without [`Node::stop`] it leaves what a crash would leave: everything that
/// was acknowledged is in the log.
#[derive(Debug)]
pub struct Node {
    context: Context,
    readiness: Readiness,
    server: Server,
    ingester: Option<Arc<Ingester>>,
    /// This process among the gateways that scrape.
    registration: Option<Arc<Registration>>,
    /// The roles that write to ingesters, or read from them.
    clients: ClientRoles,
    reloader: Reloader,
    quit: Arc<Notify>,
}

impl Target {
    /// What the cluster status calls a process with these roles that has no ingester.
    fn process_name(&self, server: &Server) -> String {
        let (host, port) = (process::hostname(), server.local_address().port());
        format!("{} at {host}:{port}", self.names().join(","))
    }

    /// Refuses a certificate that is not for all of these roles: other nodes would refuse calls later.
    fn check_certificate(
        &self,
        cluster: &ClusterConfig,
        context: &Context,
    ) -> Result<(), StartError> {
        let has_others = cluster.listen_address.is_some() || !cluster.peers.is_empty();
        if !has_others || cluster.certificates.is_none() {
            return Ok(());
        }
        let dialer = cluster.dialer(&context.tasks)?;
        let certificates = dialer.certificates();
        let Some(identity) = certificates.and_then(Certificates::identity) else { return Ok(()) };
        match self.roles().find(|role| !identity.may_be(role.name())) {
            None => Ok(()),
            Some(role) => Err(StartError::Certificate {
                role: role.name(),
                allowed: identity.roles.join(", "),
            }),
        }
    }
}

impl Node {
    /// Listens, then builds the roles one on the other; returns when the node serves its routes. In a cluster,
    /// `/-/ready` may still wait for a quorum then.
    ///
    /// # Errors
    /// When an address, a folder or a setting cannot be used; nothing is left running.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let context = Context::system();
        let readiness = Readiness::new();
        Box::pin(Self::start_with(config, context, readiness)).await
    }

    /// As [`Node::start`], on a clock, metrics and readiness that the caller keeps.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_with(
        config: Config,
        context: Context,
        readiness: Readiness,
    ) -> Result<Self, StartError> {
        if config.archive_read_only {
            if config.target.is_only(Role::Querier) {
                return Box::pin(read_only::start(config, context, readiness)).await;
            }
            read_only::check_isolated(&config)?;
        }
        Box::pin(Self::start_roles(config, context, readiness)).await
    }

    async fn start_roles(
        config: Config,
        context: Context,
        readiness: Readiness,
    ) -> Result<Self, StartError> {
        report_unused_config_file(&config);
        let file = read_config_file(&config)?;
        let archive = NodeArchive::open(&config, &file, &context)?;
        let limits = LimitsSource::open(&config)?;
        let settings = Settings::of(&config, &file, archive.process.is_wanted(), limits.limits())?;
        let reloader = Reloader::start(&config, file, limits, &context)?;
        let status = Status::new(&config, &reloader, &archive.retention, &context);
        let (lifecycle, quit) = lifecycle_api(&config, &reloader);
        let cluster = &settings.ingester.cluster;
        config.target.check_certificate(cluster, &context)?;
        let server = bind_server(&config, &context, &readiness).await?;
        let Config { target, storage, tenancy_enabled, .. } = config;
        let objects = KubernetesPlan::new(&target, &settings);
        let ingesters = if target.has(Role::Ingester) {
            let (folder, progress) = (&storage.storage_path, readiness.clone());
            let started = Ingester::start(settings.ingester, &context, folder, progress);
            Ingesters::Here(started.await?)
        } else {
            let name = target.process_name(&server);
            Ingesters::follow(cluster, name, &target, &context, &readiness).await?
        };
        archive.check_store(ingesters.own().map(AsRef::as_ref), &context).await;
        ingesters.health_monitor(&archive.process, &context, &readiness).start().await;
        let ingester = ingesters.own().cloned();
        ingester.iter().for_each(|ingester| ingester.forward(reloader.forwarding.clone()));
        let (port, discovery) = (server.local_address().port(), Discovery::new(&context));
        let objects = objects.start(&ingesters, &reloader, &discovery, &context);
        let enlisted = || EnlistedGateway::new(&ingesters, &reloader, port, &discovery, &context);
        let scraping = target.has(Role::Gateway).then(enlisted);
        let registration = scraping.as_ref().map(EnlistedGateway::registration);
        let parts = RouteParts {
            client: ingesters.client(),
            gateway: gateway::Config { cluster: ingesters.cluster_id(), ..settings.gateway },
            querier: settings.querier,
            archive: archive.queries.clone(),
            retention: archive.retention.clone(),
            scrapers: ingesters.scrapers(),
            scraping,
            ha_pairs: ingesters.ha_pairs(),
            deletes: config.web.web_enable_admin_api.then(|| ingesters.deletes()),
            dashboards: ServedDashboards::new(config.web_dashboards_path),
            ruler: RulerPlan {
                config: settings.ruler,
                ingesters: ingesters.clone(),
                reloader: reloader.clone(),
                discovery,
                port,
                takes_part: target.has(Role::Ruler),
            },
        };
        let (others, clients) = routes_over(parts, &target, &server, &context).await?;
        let others = others.merge(archive.import_routes(&ingesters, &settings.compactor));
        let others = others.merge(archive.retention_routes(&ingesters));
        let compactor = target.has(Role::Compactor).then_some(settings.compactor);
        let compactor = compactor.map(|config| archive.compactor(config, &context));
        let own = tasks::router(ingesters.clone(), compactor.clone(), tenancy_enabled);
        let own = own.merge(status.router()).merge(lifecycle.router()).merge(objects);
        let routes = ingesters.router().merge(others).merge(own);
        let own = ingester.as_ref().map(|ingester| Arc::clone(ingester.archive()));
        let routes = routes.merge(archive.process.router(own, config.web.web_enable_admin_api));
        // A gateway's certificate permits only writes.
        if archive.is_ignored || target.is_only(Role::Gateway) {
            archive.disable();
        } else {
            archive.start(ingesters, compactor, &reloader, &context);
        }
        server.install(routes);
        readiness.ready();
        Ok(Self { context, readiness, server, ingester, registration, clients, reloader, quit })
    }

    /// The address that HTTP is served on, with the real port.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.server.local_address()
    }

    /// The URL at which this machine reaches [`Node::address`], with the route prefix.
    #[must_use]
    pub fn url(&self) -> String {
        let address = chassis::address::reachable(self.address());
        format!("{}://{address}{}", self.server.scheme(), self.server.route_prefix())
    }

    /// Path and access of every route that the node serves.
    #[must_use]
    pub fn routes(&self) -> Vec<(String, RouteAccess)> {
        self.server.routes()
    }

    /// Has the configuration file read again.
    pub(crate) const fn reloader(&self) -> &Reloader {
        &self.reloader
    }

    /// Stores samples that this process has made itself; `None` if it neither writes nor reads.
    pub(crate) fn appender(&self) -> Option<&dyn Append> {
        self.clients.appender.as_deref()
    }

    /// Completes when a client has asked the process to stop.
    pub(crate) async fn asked_to_quit(&self) {
        self.quit.notified().await;
    }

    /// Finishes what was begun, takes the last checkpoint, and ends every task.
    ///
    /// # Errors
    /// When something was left undone; the next start takes longer, and loses nothing.
    pub async fn stop(self) -> Result<(), StopError> {
        self.readiness.stopping();
        let leaving = async {
            if let Some(registration) = &self.registration {
                registration.leave().await;
            }
        };
        let ending_rules = async {
            if let Some(ruler) = &self.clients.ruler {
                ruler.leave().await;
            }
        };
        let draining = self.server.drain(REQUESTS_DEADLINE);
        let (drained, (), ()) = tokio::join!(draining, leaving, ending_rules);
        if let Err(error) = drained {
            tracing::warn!(%error, "stopping anyway");
        }
        if let Some(querier) = &self.clients.querier {
            querier.stop().await;
        }
        if let Some(ingester) = &self.ingester {
            ingester.drain().await?;
        }
        self.context.tasks.drain(TASKS_DEADLINE).await?;
        Ok(())
    }
}

/// The lifecycle routes, and what `/-/quit` notifies.
fn lifecycle_api(config: &Config, reloader: &Reloader) -> (LifecycleApi, Arc<Notify>) {
    let (quit, is_enabled) = (Arc::new(Notify::new()), config.web.web_enable_lifecycle);
    (LifecycleApi { reloader: reloader.clone(), quit: Arc::clone(&quit), is_enabled }, quit)
}

/// Listens, and serves what every process has: the web UI and its own metrics.
async fn bind_server(
    config: &Config,
    context: &Context,
    readiness: &Readiness,
) -> Result<Server, StartError> {
    register_metrics(context);
    let ui = Some(web_ui(config.web_dashboards_path.clone()));
    let folder = Some(config.storage.storage_path.as_path());
    let keys = issuer_keys::key_source;
    let mut server =
        Server::bind_with_ui(&config.web, context, readiness, ui, folder, Some(keys)).await?;
    for (api, role, address) in [
        (GrpcApi::Otlp, Role::Gateway, config.otlp_grpc_listen_address),
        (GrpcApi::Thanos, Role::Querier, config.thanos_grpc_listen_address),
    ] {
        let Some(address) = address.filter(|_| config.target.has(role)) else { continue };
        let bound = server.bind_grpc(api, address, &config.web);
        let address = bound.map_err(|error| StartError::GrpcListen(api.name(), address, error))?;
        tracing::info!(%address, api = api.name(), "listening for gRPC clients");
    }
    if server.restricts_tenants() && !config.tenancy_enabled {
        tracing::warn!(
            "logins are restricted to tenants, but --tenancy.enabled is not set, so all logins share the same data"
        );
    }
    Ok(server)
}

/// Registers the metrics that every process has, whatever its roles.
fn register_metrics(context: &Context) {
    let mut registry = context.metrics.lock();
    process::register(&mut registry);
    crate::version::register(&mut registry);
    context.problems.register(&mut registry);
}

/// Whether the node has samples, and no others to share them with.
fn is_alone(config: &Config) -> bool {
    let cluster = &config.cluster;
    let has_others = cluster.listen_address.is_some() || !cluster.peers.is_empty();
    config.target.has(Role::Ingester) && !has_others
}

/// Prometheus reads `prometheus.yml` from the working directory by default, so its users may expect the same.
fn report_unused_config_file(config: &Config) {
    if config.config_file.is_none() && Path::new("prometheus.yml").is_file() {
        tracing::warn!(
            "prometheus.yml in the working directory is not used; to use it, add --config.file=prometheus.yml"
        );
    }
}

/// The configuration, empty without a file. What has no effect in it or on the command line is logged.
fn read_config_file(config: &Config) -> Result<ConfigFile, config::Error> {
    config.flags.report();
    let Some(path) = &config.config_file else { return Ok(ConfigFile::default()) };
    let file = ConfigFile::load(path)?;
    log_warnings(path, &file, &ForwardSettings::new(&file, config.tenancy_enabled));
    Ok(file)
}

/// What gateway, querier and ruler are made of.
struct RouteParts {
    client: Arc<dyn IngesterClient>,
    gateway: gateway::Config,
    querier: querier::Config,
    archive: querier::Archive,
    retention: StoredRetention,
    /// Asks all gateways about their targets.
    scrapers: ScrapersClient,
    /// If this process has one.
    scraping: Option<EnlistedGateway>,
    /// Knows which replicas of HA pairs are stored.
    ha_pairs: HaPairsClient,
    /// `None` without the admin API.
    deletes: Option<Arc<dyn DeleteRegistry>>,
    dashboards: ServedDashboards,
    ruler: RulerPlan,
}

/// What the node itself needs of the roles that write to ingesters and read from them.
#[derive(Debug, Default)]
struct ClientRoles {
    /// This process among those that evaluate rules.
    ruler: Option<RunningRuler>,
    querier: Option<Querier>,
    appender: Option<Arc<dyn Append>>,
}

/// The routes of the roles that write to ingesters and read from them.
async fn routes_over(
    parts: RouteParts,
    target: &Target,
    server: &Server,
    context: &Context,
) -> Result<(Routes, ClientRoles), StartError> {
    parts.ruler.check().await?;
    let RouteParts { client, archive, retention, scraping, .. } = parts;
    let (writes, reads) = (target.has(Role::Gateway), target.has(Role::Querier));
    let has_rules = reads || target.has(Role::Ruler);
    let (mut routes, mut clients) = (Routes::new(), ClientRoles::default());
    if !writes && !has_rules {
        return Ok((routes, clients));
    }
    let tenancy_enabled = parts.gateway.tenancy_enabled;
    let gateway = Gateway::new(parts.gateway, context, Arc::clone(&client))?;
    clients.appender = Some(gateway.appender());
    if writes {
        let loaded = parts.ruler.reloader.loaded.clone();
        gateway.follow_config_file(move || Arc::clone(&loaded.borrow().file));
        gateway.elect_ha_replicas(parts.ha_pairs);
        routes = routes.merge(gateway.router()).merge(gateway::influx_ready(server.readiness()));
        server.install_grpc(GrpcApi::Otlp, gateway.grpc_methods());
    }
    if writes && !reads {
        routes = routes.merge(deletes::rejecting_router(parts.deletes.is_some()));
    }
    let mut lists = Routes::new();
    // Grafana and others look for targets where they send their queries, whichever process scrapes.
    if writes || reads {
        let others = scraping.as_ref().map_or(parts.scrapers, EnlistedGateway::others);
        let scraper = scraping.map(|scraping| scraping.start(&gateway));
        let others = Arc::new(others);
        lists = Gateway::targets(TargetsApi { scraper, others, tenancy_enabled });
    }
    if has_rules {
        let querier = Querier::new(parts.querier, context, client, Some(archive.clone()))?;
        let RulerPlan { ingesters, reloader, discovery, .. } = &parts.ruler;
        let (id, discovery) = (ingesters.cluster_id(), discovery.clone());
        routes = routes.merge(query_sources::connect(
            &querier,
            reloader,
            id,
            discovery,
            tenancy_enabled,
            context,
        ));
        count_readers(&querier, ingesters.records(), parts.dashboards);
        ingesters.share_queries(&querier, reads);
        querier.store_usage_in(Arc::new(ingesters.records()), context);
        clients.querier = Some(querier.clone());
        // Rules read and write in their own process, whether others can do that here or not.
        let started = parts.ruler.start(querier.evaluator(), gateway.appender(), context)?;
        clients.ruler = started.0;
        lists = lists.merge(started.1);
        if reads {
            let retention = retention.in_effect();
            let timeline = querier.timeline_router(archive, move |tenant, tier| {
                retention.borrow().config.retention.usual(tenant, tier)
            });
            routes = routes.merge(querier.router()).merge(timeline);
            routes = routes.merge(querier.delete_router(parts.deletes));
            server.install_grpc(GrpcApi::Thanos, querier.thanos_methods());
        }
    }
    Ok((routes.merge(Querier::with_sources(clients.querier.as_ref(), lists)), clients))
}

/// Makes usage reports count the cluster's rules and this node's dashboards.
fn count_readers(querier: &Querier, records: RecordsClient, dashboards: ServedDashboards) {
    querier.count_readers(move |tenant| {
        let records = records.clone();
        let dashboards = dashboards.clone();
        async move {
            let rules = loaded_rules(&records, &tenant).await?;
            Ok(LoadedReaders { rules, ..dashboards.readers().await? })
        }
    });
}
