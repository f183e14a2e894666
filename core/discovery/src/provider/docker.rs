//! Targets from a Docker engine: each TCP port of each container, in each of its networks.

use std::collections::BTreeMap;
use std::time::Duration;

use client::HttpClient;
use client::api::{get, read_json};
use config::sections::client::Http;
use config::sections::discovery::docker::Docker;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use url::form_urlencoded;

use super::{Environment, Listing, Refreshed, period};
use crate::group::TargetGroup;

mod container;

use container::{Container, ContainerTargets, Network};

/// The containers of one engine.
#[derive(Debug)]
pub(crate) struct DockerContainers {
    client: HttpClient,
    /// Scheme and host.
    server: String,
    unix_socket: Option<String>,
    /// What the list of containers is asked with.
    query: String,
    targets: ContainerTargets,
    timeout: Duration,
}

impl DockerContainers {
    pub(crate) fn new(
        settings: &Http<Docker>,
        environment: &Environment,
    ) -> Result<Refreshed<Self>, String> {
        let own = &settings.own;
        let host = own.host.as_ref().trim_end_matches('/');
        let (server, unix_socket) = match host.split_once("://") {
            Some(("unix", path)) => ("http://localhost".to_owned(), Some(path.to_owned())),
            Some(("http" | "https", _)) => (host.to_owned(), None),
            Some(("tcp", address)) if settings.inline.tls_config.is_some() => {
                (format!("https://{address}"), None)
            }
            Some(("tcp", address)) => (format!("http://{address}"), None),
            _ => {
                return Err(format!(
                    "host {host:?} must start with unix://, tcp://, http:// or https://"
                ));
            }
        };
        let interval = period(own.refresh_interval, Duration::from_secs(60));
        let listing = Self {
            client: environment.client(&settings.inline)?,
            server,
            unix_socket,
            query: query(own)?,
            targets: ContainerTargets {
                port: own.port.unwrap_or(80),
                host_networking_host: own
                    .host_networking_host
                    .clone()
                    .unwrap_or_else(|| "localhost".to_owned()),
                takes_first_network: own.match_first_network != Some(false),
            },
            timeout: interval,
        };
        Ok(Refreshed { listing, interval })
    }

    /// Without a version in the path, the engine answers by its newest one. What is read here has always been there.
    async fn ask<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        let mut request = get(format!("{}{path}", self.server));
        request.unix_socket.clone_from(&self.unix_socket);
        let sent = self.client.send_by(request, Instant::now() + self.timeout).await;
        read_json(&mut sent.map_err(|error| error.to_string())?).await
    }
}

impl Listing for DockerContainers {
    async fn list(&mut self) -> Result<Vec<TargetGroup>, String> {
        let containers: Vec<Container> = self
            .ask(&format!("/containers/json{}", self.query))
            .await
            .map_err(|reason| format!("error while listing containers: {reason}"))?;
        let networks: Vec<Network> = self
            .ask("/networks")
            .await
            .map_err(|reason| format!("error while computing network labels: {reason}"))?;
        let targets = self.targets.of(&containers, &networks);
        Ok(vec![TargetGroup { source: "Docker".to_owned(), targets, ..TargetGroup::default() }])
    }
}

/// The filters of a section, as the engine reads them.
fn query(settings: &Docker) -> Result<String, String> {
    let mut filters: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for filter in settings.filters.iter().flatten() {
        let values = filter.values.iter().flatten().map(String::as_str);
        filters.entry(filter.name.as_deref().unwrap_or_default()).or_default().extend(values);
    }
    if filters.is_empty() {
        return Ok(String::new());
    }
    let filters = serde_json::to_string(&filters).map_err(|error| error.to_string())?;
    let query =
        form_urlencoded::Serializer::new(String::new()).append_pair("filters", &filters).finish();
    Ok(format!("?{query}"))
}

#[cfg(test)]
mod tests;
