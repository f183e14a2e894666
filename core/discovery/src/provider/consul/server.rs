//! Requests to a Consul agent, with the address and token that Consul's Go client derives from settings and environment.

use std::sync::Arc;
use std::time::Duration;

use client::HttpClient;
use client::api::{get, read_json, secret_header};
use client::token::read_secret;
use config::inline::Checked;
use config::sections::client::{BasicAuth, Http};
use config::sections::discovery::registry::Consul;
use config::values::is_given;
use http::HeaderValue;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use url::Url;

use super::connections::{AgentConnections, IMMEDIATE_MAX};
use crate::provider::{Environment, non_empty};

/// How long Consul waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// What a response may take beyond that: Consul adds up to a sixteenth, so that not all queries end at once.
const GRACE: Duration = Duration::from_secs(15);

/// The agent of one section.
#[derive(Debug)]
pub(super) struct Server {
    url: Url,
    unix_socket: Option<String>,
    client: Arc<HttpClient>,
    connections: Arc<AgentConnections>,
    /// This section's share of the immediate queries, so that a slow datacenter does not delay other sections.
    share: Semaphore,
    token: Mutex<Option<HeaderValue>>,
    token_file: Option<String>,
}

/// What a watch knows from its last response.
#[derive(Debug, Default)]
pub(super) struct Cursor<'a> {
    /// Zero if the next query must return immediately.
    index: u64,
    is_multiplexed: bool,
    /// Kept between queries, because the connection stays open.
    permit: Option<SemaphorePermit<'a>>,
    pub(super) is_filtered_by_acls: bool,
}

impl Cursor<'_> {
    /// Makes the next query return immediately.
    pub(super) fn restart(&mut self) {
        self.index = 0;
    }
}

impl Server {
    pub(super) fn new(settings: &Http<Consul>, environment: &Environment) -> Result<Self, String> {
        let (settings, mut client) = (&settings.own, settings.inline.clone());
        if is_given(settings.username.as_ref()) || is_given(settings.password.as_ref()) {
            client.basic_auth = Some(Checked(BasicAuth {
                username: settings.username.clone(),
                username_file: None,
                username_ref: None,
                password: settings.password.clone(),
                password_file: None,
                password_ref: None,
            }));
        }
        let (url, unix_socket) = address(settings, environment)?;
        let agent = unix_socket.clone().unwrap_or_else(|| url.origin().ascii_serialization());
        let connections = environment.consul.connections(agent);
        let file = environment.variable("CONSUL_HTTP_TOKEN_FILE");
        let (token, token_file) = match (non_empty(settings.token.as_ref()), file) {
            (Some(token), _) => (Some(token), None),
            (None, Some(file)) => (None, Some(file.to_owned())),
            (None, None) => (environment.variable("CONSUL_HTTP_TOKEN"), None),
        };
        Ok(Self {
            url,
            unix_socket,
            client: connections.client(client, environment)?,
            connections,
            share: Semaphore::new(IMMEDIATE_MAX / 2),
            token: Mutex::new(token.map(secret_header).transpose()?),
            token_file,
        })
    }

    pub(super) fn url(&self, path: &[&str]) -> Url {
        let mut url = self.url.clone();
        // Only a URL without a host has no path, and `new` rejects it.
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("v1").extend(path);
        }
        url
    }

    /// Returns the current state.
    pub(super) async fn get<T: DeserializeOwned>(&self, url: Url) -> Result<T, String> {
        self.query(url, &mut Cursor::default()).await
    }

    /// Waits for a change since `cursor` if a connection is available for that. Otherwise returns the current state.
    pub(super) async fn query<'a, T: DeserializeOwned>(
        &'a self,
        mut url: Url,
        cursor: &mut Cursor<'a>,
    ) -> Result<T, String> {
        let _permits = if cursor.index > 0 && (cursor.is_multiplexed || cursor.permit.is_some()) {
            url.query_pairs_mut()
                .append_pair("wait", &format!("{}ms", WAIT_MAX.as_millis()))
                .append_pair("index", &cursor.index.to_string());
            None
        } else {
            Some((self.share.acquire().await, self.connections.immediate.acquire().await))
        };
        let mut request = get(url.into());
        request.unix_socket.clone_from(&self.unix_socket);
        if let Some(token) = self.token().await? {
            request.headers.insert("x-consul-token", token);
        }
        let sent = self.client.send_by(request, Instant::now() + WAIT_MAX + GRACE).await;
        let mut response = sent.map_err(|error| error.to_string())?;
        let header = |name: &str| response.headers.get(name)?.to_str().ok();
        let index = header("x-consul-index").and_then(|index| index.parse().ok());
        // A lower index belongs to another state: a restored backup, or another server.
        cursor.index = index.filter(|index| *index >= cursor.index).unwrap_or(0);
        cursor.is_filtered_by_acls = header("x-consul-results-filtered-by-acls") == Some("true");
        cursor.is_multiplexed = response.is_multiplexed();
        if !cursor.is_multiplexed && cursor.permit.is_none() {
            cursor.permit = self.connections.blocking.try_acquire().ok();
        }
        read_json(&mut response).await
    }

    /// A token file may be empty or missing while it is rotated. The last token then stays in use, because an anonymous
    /// query would remove all targets.
    pub(super) async fn token(&self) -> Result<Option<HeaderValue>, String> {
        if let Some(path) = &self.token_file {
            match read_secret(path).await.as_deref() {
                Err(error) if self.token.lock().is_none() => {
                    return Err(format!("CONSUL_HTTP_TOKEN_FILE: {error}"));
                }
                Ok("") | Err(_) => {}
                Ok(token) => *self.token.lock() = Some(secret_header(token)?),
            }
        }
        Ok(self.token.lock().clone())
    }
}

/// The URL before `/v1`, and the Unix socket if there is one.
fn address(settings: &Consul, environment: &Environment) -> Result<(Url, Option<String>), String> {
    let server = settings.server.as_ref().map_or("localhost:8500", |server| server.0.as_str());
    let scheme = match (settings.scheme.as_deref(), environment.variable("CONSUL_HTTP_SSL")) {
        (Some(""), Some("1" | "t" | "T" | "true" | "True" | "TRUE")) => "https",
        (None | Some(""), _) => "http",
        (Some(scheme), _) => scheme,
    };
    let (scheme, host, unix_socket) = match server.split_once("://") {
        None => (scheme, server, None),
        // `http://` never turns off the TLS that `scheme` asks for.
        Some(("http" | "", host)) => (scheme, host, None),
        Some(("unix", path)) => ("http", "localhost", Some(path.to_owned())),
        Some((scheme, host)) => (scheme, host, None),
    };
    let (host, prefix) = (host.trim_end_matches('/'), settings.path_prefix.as_deref());
    let (host, prefix) = host.split_once('/').unwrap_or((host, prefix.unwrap_or_default()));
    match Url::parse(&format!("{scheme}://{host}/{}", prefix.trim_matches('/'))) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok((url, unix_socket)),
        Ok(_) => Err(format!("unknown scheme {scheme:?}: use http, https or unix")),
        Err(error) => Err(format!("invalid server address: {error}")),
    }
}
