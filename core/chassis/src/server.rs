//! One listener for everything a node says over HTTP.
//!
//! ```text
//!  accept (≤ max connections) ─► TLS ─► heads (≤ 10 s, ≤ 1 MiB) ─► HTTP/1.1 ─► login ─► routes ─► right ─► role
//!                              (≤ 10 s)                           │ body ≤ read timeout
//!                                                                 │ answer: taken from every minute
//!                        starting: management routes and pages; all else 503 and how far the start is
//!                        ready:    management routes and the roles' (also under /prometheus)
//!                        stopping: no new connection; what was begun is finished
//! ```
//!
//! Roles find who calls in a request's extensions, as axum's `ConnectInfo`.
//!
//! The listener is up before the roles are, so that a probe or a sender sees "starting, 3 of 17"
//! rather than a refused connection. HTTP/2 is not spoken: who offers it speaks HTTP/1.1 as well, and what is not there
//! cannot be flooded with stream resets. gRPC clients get separate ports ([`grpc_port`]).
//!
//! The files of `--web.config.file` and `--web.logins.file` say whether connections are encrypted ([`tls`]), and who
//! has to log in ([`authentication`]). Without them, neither costs anything.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use axum::extract::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tracing::warn;

use crate::address::parse_listen_address;
use crate::context::Context;
use crate::listener::{Accepting, ConnectionLimit, ConnectionSlot, Listener, Socket, bind_tcp};
use crate::open_files::OpenFileLimit;
use crate::readiness::Readiness;
use crate::request::FailureLog;
use crate::routes::{RouteAccess, RouteTable, Routes};
use authentication::Authenticator;
use authentication::files::AccessFiles;
use authentication::issuers::Issuers;
use connection::OpenConnection;
use grpc_port::GrpcPort;
use head::HEADERS_BYTES_MAX;
use logins::NewKeySource;
use requests::{IdleLimits, Requests};
use web_config::{WebConfig, WebFileError};

mod authentication;
mod authorize;
mod body;
mod chunked;
mod connection;
mod cors;
mod exchange;
mod exposition;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod grpc_port;
mod head;
mod log_level;
pub mod logins;
mod measure;
mod prefix;
mod profiles;
mod requests;
mod routes;
mod service;
mod timed;
mod tls;
pub mod web_config;
mod web_pages;
mod web_ui;

pub use cors::CorsOrigin;
pub use grpc_port::GrpcApi;
pub use measure::HttpMetrics;
pub use routes::redirect_to_clean_path;
pub use web_pages::check_web_page;
pub use web_ui::WebUi;

/// The time in which a client has to take something of its answer. Who is gone for good, or does not read, holds
/// the answer's memory until then.
const TAKING_TIMEOUT: Duration = Duration::from_secs(60);

/// The default of `--web.max-connections`. OTLP has a connection for each process of an application.
const CONNECTIONS_DEFAULT: usize = 16_384;

/// The open file limit may reduce the default to this number without a warning.
const CONNECTIONS_EXPECTED: usize = 512;

/// Where and within which limits a node serves HTTP.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "web")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct Config {
    /// Address for the API, health checks and metrics. `:PORT` listens on all IPv4 and IPv6 addresses; port 0 picks a free port.
    #[arg(
        long = "web.listen-address",
        default_value = "127.0.0.1:9009",
        value_name = "ADDRESS",
        value_parser = parse_listen_address
    )]
    pub web_listen_address: SocketAddr,

    /// Web configuration file in Prometheus' format, for TLS, basic authentication, headers and rate limiting. Reloaded
    /// when it changes.
    #[arg(long = "web.config.file", value_name = "FILE", value_parser = parse_path)]
    pub web_config_file: Option<PathBuf>,

    /// File that defines logins: their token, password, certificate or JWT claims, their permissions, and their
    /// tenants. Reloaded when it changes.
    #[arg(long = "web.logins.file", value_name = "FILE", value_parser = parse_path)]
    pub web_logins_file: Option<PathBuf>,

    /// Maximum number of persistent connections on each port, if the open file limit allows as many. At the limit,
    /// connections are closed after their response.
    #[arg(long = "web.max-connections", default_value_t = CONNECTIONS_DEFAULT, value_name = "COUNT")]
    pub web_max_connections: usize,

    /// Timeout for reading a request body, and for closing idle connections.
    #[arg(
        long = "web.read-timeout",
        default_value = "5m",
        value_name = "DURATION",
        value_parser = config::parse_duration
    )]
    pub web_read_timeout: Duration,

    /// Origins that may read the API from a browser: a regular expression that must match the whole origin. Any
    /// value except `.*` also lets them write.
    #[arg(long = "web.cors.origin", default_value = ".*", value_name = "REGEX")]
    pub web_cors_origin: CorsOrigin,

    /// URL at which clients reach the node, for example through a proxy.
    #[arg(
        long = "web.external-url",
        value_name = "URL",
        value_parser = prefix::parse_external_url
    )]
    pub web_external_url: Option<String>,

    /// Path prefix of all routes; by default, the path of `--web.external-url`. Use `/` if a proxy removes
    /// the prefix.
    #[arg(long = "web.route-prefix", value_name = "PATH", value_parser = prefix::parse_prefix)]
    pub web_route_prefix: Option<String>,

    /// Enable configuration reload (`/-/reload`), shutdown (`/-/quit`) and log level changes (`/-/log-level`) over
    /// HTTP.
    #[arg(long = "web.enable-lifecycle")]
    pub web_enable_lifecycle: bool,

    /// Enable deletes, imports, backups and snapshots over HTTP (`/api/v1/admin`). Without logins, also lets
    /// other machines move the archive.
    #[arg(long = "web.enable-admin-api")]
    pub web_enable_admin_api: bool,

    /// Serve CPU profiles at `/debug/pprof`, for `go tool pprof` and `promtool debug`.
    #[arg(long = "web.enable-pprof")]
    pub web_enable_pprof: bool,
}

/// Why the server could not start or stop as asked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is taken, not ours, or not allowed.
    #[error("cannot listen on {address}: {source}; choose another with --web.listen-address")]
    Listen {
        /// The address asked for.
        address: SocketAddr,
        /// What the system said.
        source: io::Error,
    },
    /// A file that says who may call is not there, or not valid.
    #[error(transparent)]
    File(#[from] WebFileError),
    /// Requests were still running at the deadline; their connections are cut.
    #[error("requests were still running after {after:?}; their connections were closed")]
    DrainTimeout {
        /// The deadline.
        after: Duration,
    },
}

/// A listening server. Serves until it is drained.
#[derive(Debug)]
pub struct Server {
    listener: Listener,
    grpc: Vec<GrpcPort>,
    shared: Arc<Shared>,
    restricts_tenants: bool,
}

/// From where and for whom the routes are reached.
#[derive(Debug, Clone)]
struct Reach {
    /// Before every route; empty, or with a slash before and none behind.
    prefix: String,
    origins: CorsOrigin,
    /// `--web.enable-admin-api`.
    has_admin_api: bool,
}

/// What clients may do that is off by default.
#[derive(Debug, Clone)]
struct Permissions {
    /// Change the log level.
    lifecycle: bool,
    /// Take profiles: whoever has the permit takes one.
    profiles: Option<Arc<Semaphore>>,
    /// Look at pages.
    ui: Option<WebUi>,
}

/// What every connection needs.
#[derive(Debug)]
struct Shared {
    routes: ArcSwap<Router>,
    /// Who may call which of the routes; empty before they are installed.
    table: ArcSwap<RouteTable>,
    context: Context,
    readiness: Readiness,
    metrics: HttpMetrics,
    failures: FailureLog,
    reach: Reach,
    permissions: Permissions,
    /// `None` if nobody is asked for anything.
    authenticator: Option<Arc<Authenticator>>,
    read_timeout: Duration,
}

impl Config {
    /// How the URLs of a server with this configuration begin, before it listens. If its file cannot be read, there is
    /// no server either.
    #[must_use]
    pub fn scheme(&self) -> &'static str {
        let path = self.web_config_file.as_deref().filter(|path| !path.as_os_str().is_empty());
        let config = path.and_then(|path| WebConfig::read(path).ok());
        scheme(config.is_some_and(|config| config.tls().is_some()))
    }
}

impl Server {
    /// Listens at once; until [`Server::install`], all but the management routes answer 503.
    ///
    /// # Errors
    /// When the address cannot be listened on, or a file that says who may call cannot be read.
    pub async fn bind(
        config: &Config,
        context: &Context,
        readiness: &Readiness,
    ) -> Result<Self, Error> {
        Self::bind_with_ui(config, context, readiness, None, None, None).await
    }

    /// As [`Server::bind`], with pages that are served at once, too. The data `folder` keeps which logins are restricted.
    /// JWT logins need `key_source`.
    ///
    /// # Errors
    /// As [`Server::bind`].
    pub async fn bind_with_ui(
        config: &Config,
        context: &Context,
        readiness: &Readiness,
        ui: Option<WebUi>,
        folder: Option<&Path>,
        key_source: Option<NewKeySource>,
    ) -> Result<Self, Error> {
        let (route_prefix, url) = (&config.web_route_prefix, &config.web_external_url);
        let prefix = prefix::route_prefix(route_prefix.as_deref(), url.as_deref());
        let metrics = HttpMetrics::register(&mut context.metrics.lock());
        let reach = Reach {
            prefix,
            origins: config.web_cors_origin.clone(),
            has_admin_api: config.web_enable_admin_api,
        };
        let permissions = Permissions {
            lifecycle: config.web_enable_lifecycle,
            profiles: config.web_enable_pprof.then(|| Arc::new(Semaphore::new(1))),
            ui,
        };
        let mut files = AccessFiles::open(
            config.web_config_file.as_deref(),
            config.web_logins_file.as_deref(),
            folder,
            Issuers::new(key_source, context),
        )?;
        let restricts_tenants = files.as_ref().is_some_and(AccessFiles::restricts_tenants);
        let authenticator =
            files.as_mut().map(|files| Arc::new(Authenticator::new(files.rules(), &reach.prefix)));
        let starting = routes::starting(context, readiness, &permissions, &reach);
        let shared = Arc::new(Shared {
            routes: ArcSwap::from_pointee(starting),
            table: ArcSwap::default(),
            context: context.clone(),
            readiness: readiness.clone(),
            metrics,
            failures: FailureLog::default(),
            reach,
            permissions,
            authenticator,
            read_timeout: config.web_read_timeout,
        });
        let address = config.web_listen_address;
        let listener = match &context.network {
            None => bind_tcp(address).and_then(|it| listen(it, config, &shared)),
            Some(network) => {
                network.listen(address).await.and_then(|it| listen(it, config, &shared))
            }
        };
        let listener = listener.map_err(|source| Error::Listen { address, source })?;
        if let (Some(files), Some(authenticator)) = (files, &shared.authenticator) {
            let (authenticator, right) = (Arc::clone(authenticator), shared.metrics.files.clone());
            let watch = files.watch(authenticator, right, context.clone());
            context.tasks.spawn_until_stopping("watch-web-files", watch);
        }
        Ok(Self { listener, grpc: vec![], shared, restricts_tenants })
    }

    /// Also listens for clients of `api`, with the same TLS settings and logins. Returns the address with the real port.
    ///
    /// # Errors
    /// When the address cannot be listened on.
    pub fn bind_grpc(
        &mut self,
        api: GrpcApi,
        address: SocketAddr,
        config: &Config,
    ) -> io::Result<SocketAddr> {
        let port = GrpcPort::bind(api, address, config, &self.shared)?;
        let address = port.listener.local_address();
        self.grpc.push(port);
        Ok(address)
    }

    /// Serves `methods` on the port that [`Server::bind_grpc`] has opened for `api`, if there is one.
    pub fn install_grpc(&self, api: GrpcApi, methods: Routes) {
        if let Some(port) = self.grpc.iter().find(|port| port.api == api) {
            port.install(methods, &self.shared);
        }
    }

    /// Whether a login was restricted to tenants at startup.
    #[must_use]
    pub const fn restricts_tenants(&self) -> bool {
        self.restricts_tenants
    }

    /// The state that `/-/ready` reports.
    #[must_use]
    pub fn readiness(&self) -> &Readiness {
        &self.shared.readiness
    }

    /// The address that is listened on, with the real port.
    #[must_use]
    pub const fn local_address(&self) -> SocketAddr {
        self.listener.local_address()
    }

    /// The path before all routes: empty, or with a leading slash and no trailing one.
    #[must_use]
    pub fn route_prefix(&self) -> &str {
        &self.shared.reach.prefix
    }

    /// How the URLs of this server begin: `https` if connections are encrypted, or else `http`.
    #[must_use]
    pub fn scheme(&self) -> &'static str {
        let authenticator = self.shared.authenticator.as_ref();
        scheme(authenticator.is_some_and(|it| it.rules().tls.is_some()))
    }

    /// Serves the roles' routes from the next request on, behind the prefix and below `/prometheus`.
    pub fn install(&self, roles: Routes) {
        let Shared { context, readiness, metrics, reach, permissions, .. } = &*self.shared;
        let management = routes::management(context, permissions);
        let routes = management.with_state(readiness.clone()).merge(roles);
        self.shared.table.store(Arc::new(routes.table().clone()));
        self.shared.routes.store(Arc::new(routes::ready(routes, metrics, reach)));
    }

    /// Path and access of each route that was installed, and of the server's own. All of them are also served behind a
    /// prefix.
    #[must_use]
    pub fn routes(&self) -> Vec<(String, RouteAccess)> {
        let table = self.shared.table.load();
        table.iter().map(|(path, access)| (path.to_owned(), access)).collect()
    }

    /// Stops listening and waits until every request has been answered, at most `deadline`.
    ///
    /// # Errors
    /// When requests were still running by then; they are cut off.
    pub async fn drain(&self, deadline: Duration) -> Result<(), Error> {
        let listeners = self.grpc.iter().map(|port| &port.listener).chain([&self.listener]);
        let drains: Vec<_> = listeners.map(|listener| listener.drain(deadline)).collect();
        if !futures::future::join_all(drains).await.contains(&false) {
            return Ok(());
        }
        Err(Error::DrainTimeout { after: deadline })
    }
}

/// Speaks HTTP/1.1 on the connections that come in through `socket`.
fn listen<L>(socket: L, config: &Config, shared: &Arc<Shared>) -> io::Result<Listener>
where
    L: Socket<Stream: AsyncRead + AsyncWrite + Unpin>,
{
    let idle = connection_limits(config, "api", &shared.metrics);
    let limit = Arc::clone(&idle.limit);
    let accepting =
        Accepting { accept_task: "http-accept", connection_task: "http-connection", limit };
    let greeting = Arc::clone(shared);
    let greet = move |stream: L::Stream| {
        let caller = L::caller(&stream);
        connection::open(Arc::clone(&greeting), stream, caller, tls::Protocol::Http1)
    };
    let tasks = &shared.context.tasks;
    let shared = Arc::clone(shared);
    let serve = move |connection: TokioIo<OpenConnection<L::Stream>>, slot: Arc<ConnectionSlot>| {
        let OpenConnection { stream, peer, plaintext } = connection.into_inner();
        peer.limit_lifetime(&slot);
        let requests = match plaintext {
            Some(first) => Requests::misplaced(stream, idle.clone(), &first),
            None => Requests::new(stream, idle.clone()),
        };
        let (shared, exchange) = (Arc::clone(&shared), Arc::clone(requests.exchange()));
        let service = service_fn(move |mut request: Request<Incoming>| {
            peer.add_to(request.extensions_mut());
            // At once: what comes next on the connection is another request's.
            let next = exchange.begin();
            let (shared, slot) = (Arc::clone(&shared), Arc::clone(&slot));
            let answer = service::answer(shared, slot, Arc::clone(&exchange), next, request);
            async { Ok::<_, Infallible>(answer.await) }
        });
        // The requests' heads have their limits before hyper sees them.
        http1::Builder::new()
            .header_read_timeout(None)
            .max_buf_size(HEADERS_BYTES_MAX)
            .serve_connection(TokioIo::new(requests), service)
    };
    Listener::start(socket, accepting, tasks, greet, serve)
}

/// The limits of `port`: `--web.max-connections`, or as many connections as the open file limit allows.
fn connection_limits(config: &Config, port: &'static str, metrics: &HttpMetrics) -> IdleLimits {
    let (wanted, allowed) =
        (config.web_max_connections, OpenFileLimit::current().listener_connections());
    if allowed < if wanted == CONNECTIONS_DEFAULT { CONNECTIONS_EXPECTED } else { wanted } {
        warn!(
            allowed,
            "the open file limit allows fewer connections than --web.max-connections; raise it (ulimit -n, LimitNOFILE)"
        );
    }
    let connections = wanted.clamp(1, allowed);
    let setting = if allowed < wanted {
        "the open file limit (ulimit -n, LimitNOFILE)"
    } else {
        "--web.max-connections"
    };
    let remedy =
        format!("to keep more than {connections} open on the {port} port, raise {setting}");
    let metrics = metrics.connections(port, connections);
    let limit = ConnectionLimit::with_lobby(connections, allowed, metrics, remedy);
    IdleLimits::new(config.web_read_timeout, limit)
}

const fn scheme(is_encrypted: bool) -> &'static str {
    if is_encrypted { "https" } else { "http" }
}

/// Checks a file for `--web.config.file`, and the certificates and keys that it names. Returns a warning, if there is one.
///
/// # Errors
/// For the first mistake.
pub fn check_web_config(path: &Path) -> Result<Option<&'static str>, WebFileError> {
    authentication::files::check(path)
}

/// Reads the path of a file, or none: some scripts always give the flag.
fn parse_path(text: &str) -> Result<PathBuf, Infallible> {
    Ok(PathBuf::from(text))
}

#[cfg(test)]
mod tests;
