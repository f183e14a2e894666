//! Targets from Consul: each instance of each service that its catalog has.
//!
//! ```text
//!  catalog ─► names of services ─► a watch for each ─► a group for each
//! ```
//!
//! Consul answers a *blocking query* when something has changed since the index of the last answer, or after a while. A
//! service is asked for again once its answer is there, but at most once an interval.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chassis::jitter;
use client::HttpClient;
use config::inline::Checked;
use config::sections::client::{BasicAuth, Http};
use config::sections::discovery::registry::Consul;
use config::values::is_given;
use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use url::Url;

use super::answer::{ask_json, get};
use super::{Environment, GroupSender, Provider, every, period};
use crate::group::TargetGroup;

mod instance;

use instance::{Agent, Instance};

/// How long Consul waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// What an answer may take beyond that: Consul adds up to a sixteenth, so that not all queries end at once.
const GRACE: Duration = Duration::from_secs(15);

/// After a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// How many services a section may watch. Each of them keeps a connection.
const SERVICES_MAX: usize = 10_000;

const INDEX_HEADER: HeaderName = HeaderName::from_static("x-consul-index");
const TOKEN_HEADER: HeaderName = HeaderName::from_static("x-consul-token");

/// The services of one section.
#[derive(Debug)]
pub(crate) struct ConsulServices {
    client: HttpClient,
    server: Server,
    settings: Consul,
    interval: Duration,
}

/// Where Consul is.
#[derive(Debug)]
struct Server {
    url: Url,
    unix_socket: Option<String>,
    headers: HeaderMap,
}

impl ConsulServices {
    pub(crate) fn new(settings: &Http<Consul>, environment: &Environment) -> Result<Self, String> {
        let (settings, mut client) = (settings.own.clone(), settings.inline.clone());
        // Old names for the same.
        if is_given(settings.username.as_ref()) || settings.password.is_some() {
            client.basic_auth = Some(Checked(BasicAuth {
                username: settings.username.clone(),
                username_file: None,
                username_ref: None,
                password: settings.password.clone(),
                password_file: None,
                password_ref: None,
            }));
        }
        Ok(Self {
            client: environment.client(&client)?,
            server: Server::new(&settings)?,
            interval: period(settings.refresh_interval, Duration::from_secs(30)),
            settings,
        })
    }

    /// Tells `wanted` which services there are, whenever that changes.
    async fn watch_catalog(&self, wanted: &watch::Sender<BTreeSet<String>>, groups: &GroupSender) {
        let mut url = self.url(&["catalog", "services"]);
        add_given(&mut url, "filter", self.settings.filter.as_ref());
        let has_all = |tags: &[String]| self.tags().iter().all(|tag| tags.contains(tag));
        self.watch(&url, groups, |services: BTreeMap<String, Vec<String>>| {
            let services = services.into_iter().filter(|(name, tags)| {
                (self.services().is_empty() || self.services().contains(name)) && has_all(tags)
            });
            let services: BTreeSet<_> = services.map(|(name, _)| name).collect();
            if services.len() > SERVICES_MAX {
                return Err(format!(
                    "found {} services, but the limit per section is {SERVICES_MAX}: restrict them with services, \
                     tags or filter",
                    services.len()
                ));
            }
            if services.is_empty() {
                groups.confirm();
            }
            wanted.send_replace(services);
            Ok(())
        })
        .await;
    }

    /// Watches the services that are wanted, and forgets the others.
    async fn watch_services(
        &self,
        mut wanted: watch::Receiver<BTreeSet<String>>,
        datacenter: &str,
        groups: &GroupSender,
    ) {
        let mut watches: BTreeMap<String, AbortHandle> = BTreeMap::new();
        let mut running = FuturesUnordered::new();
        loop {
            let names = wanted.borrow_and_update().clone();
            watches.retain(|name, watch| {
                let is_wanted = names.contains(name);
                if !is_wanted {
                    watch.abort();
                    groups.remove(name);
                }
                is_wanted
            });
            for name in names {
                watches.entry(name).or_insert_with_key(|name| {
                    let (watching, watch) =
                        abortable(self.watch_service(name.clone(), datacenter, groups));
                    running.push(watching);
                    watch
                });
            }
            tokio::select! {
                Ok(()) = wanted.changed() => {}
                // Only one that was given up ends.
                Some(_) = running.next() => {}
            }
        }
    }

    async fn watch_service(&self, name: String, datacenter: &str, groups: &GroupSender) {
        let mut url = self.url(&["health", "service", &name]);
        for tag in self.tags() {
            url.query_pairs_mut().append_pair("tag", tag);
        }
        add_given(&mut url, "filter", self.settings.health_filter.as_ref());
        let separator = self.settings.tag_separator.as_deref().unwrap_or(",");
        self.watch(&url, groups, |instances: Vec<Instance>| {
            let labels =
                [("__meta_consul_service", name.as_str()), ("__meta_consul_dc", datacenter)];
            groups.replace(TargetGroup {
                source: name.clone(),
                labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
                targets: instances.iter().map(|instance| instance.labels(separator)).collect(),
            });
            Ok(())
        })
        .await;
    }

    /// Asks for `url` again and again, and gives each new answer to `take`. Never completes.
    async fn watch<T: DeserializeOwned>(
        &self,
        url: &Url,
        groups: &GroupSender,
        take: impl Fn(T) -> Result<(), String>,
    ) {
        let mut times = every(self.interval);
        let mut index = 0;
        loop {
            times.tick().await;
            let mut url = url.clone();
            url.query_pairs_mut().append_pair("wait", &format!("{}ms", WAIT_MAX.as_millis()));
            if index > 0 {
                url.query_pairs_mut().append_pair("index", &index.to_string());
            }
            let taken = match self.ask(url).await {
                // The wait has ended without a change.
                Ok((now, _)) if now == index && index > 0 => Ok(()),
                Ok((now, answer)) => {
                    // One that went back is that of another state: a restored backup, or another server.
                    index = if now < index { 0 } else { now };
                    take(answer)
                }
                Err(reason) => Err(reason),
            };
            if let Err(reason) = taken {
                groups.fail(&reason);
                index = 0;
                jitter::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Returns an answer with its index.
    async fn ask<T: DeserializeOwned>(&self, url: Url) -> Result<(u64, T), String> {
        let mut request = get(url.into());
        request.unix_socket.clone_from(&self.server.unix_socket);
        request.headers = self.server.headers.clone();
        let (headers, answer) = ask_json(&self.client, request, WAIT_MAX + GRACE).await?;
        let index = headers.get(INDEX_HEADER).and_then(|index| index.to_str().ok()?.parse().ok());
        Ok((index.unwrap_or(0), answer))
    }

    /// The datacenter of the section, or else of the server that it asks.
    async fn datacenter(&self, groups: &GroupSender) -> String {
        if let Some(datacenter) = self.settings.datacenter.as_ref().filter(|name| !name.is_empty())
        {
            return datacenter.clone();
        }
        loop {
            let url = self.server.url(&["agent", "self"]);
            match self.ask::<Agent>(url).await {
                Ok((_, agent)) => return agent.config.datacenter,
                Err(reason) => groups.fail(&reason),
            }
            jitter::sleep(RETRY_PAUSE).await;
        }
    }

    /// The URL of a question with what the section says of all questions.
    fn url(&self, path: &[&str]) -> Url {
        let settings = &self.settings;
        let mut url = self.server.url(path);
        if settings.allow_stale != Some(false) {
            url.query_pairs_mut().append_pair("stale", "");
        }
        for (name, value) in settings.node_meta.iter().flatten() {
            url.query_pairs_mut().append_pair("node-meta", &format!("{name}:{}", value.0));
        }
        add_given(&mut url, "dc", settings.datacenter.as_ref());
        add_given(&mut url, "ns", settings.namespace.as_ref());
        add_given(&mut url, "partition", settings.partition.as_ref());
        url
    }

    fn services(&self) -> &[String] {
        self.settings.services.as_deref().unwrap_or_default()
    }

    fn tags(&self) -> &[String] {
        self.settings.tags.as_deref().unwrap_or_default()
    }
}

impl Provider for ConsulServices {
    async fn run(self, groups: GroupSender) {
        let datacenter = self.datacenter(&groups).await;
        // With a list of names alone, nobody has to look at the catalog.
        let needs_catalog = self.services().is_empty() || !self.tags().is_empty();
        let known = if needs_catalog { &[] } else { self.services() };
        let (wanted, names) = watch::channel(known.iter().cloned().collect());
        let services = self.watch_services(names, &datacenter, &groups);
        if needs_catalog {
            futures::join!(self.watch_catalog(&wanted, &groups), services);
        } else {
            services.await;
        }
    }
}

fn add_given(url: &mut Url, name: &str, value: Option<&String>) {
    if let Some(value) = value.filter(|value| !value.is_empty()) {
        url.query_pairs_mut().append_pair(name, value);
    }
}

impl Server {
    fn new(settings: &Consul) -> Result<Self, String> {
        let address = settings.server.as_ref().map_or("localhost:8500", |server| server.0.as_str());
        let (scheme, host) = match address.split_once("://") {
            Some((scheme, host)) => (scheme, host),
            None => (settings.scheme.as_deref().unwrap_or("http"), address),
        };
        let (url, unix_socket) = match scheme {
            "unix" => ("http://localhost".to_owned(), Some(host.to_owned())),
            "" => (format!("http://{host}"), None),
            scheme => (format!("{scheme}://{host}"), None),
        };
        let prefix = settings.path_prefix.as_deref().unwrap_or_default().trim_matches('/');
        let url = format!("{}/{prefix}", url.trim_end_matches('/'));
        let url = Url::parse(&url).map_err(|error| format!("server {address:?}: {error}"))?;
        if url.cannot_be_a_base() {
            return Err(format!("server {address:?} is not the address of an HTTP server"));
        }
        let mut headers = HeaderMap::new();
        if let Some(token) = settings.token.as_ref().filter(|token| !token.as_ref().is_empty()) {
            let mut token = HeaderValue::from_str(token.as_ref()).map_err(|_| {
                "the token contains characters that are invalid in a header".to_owned()
            })?;
            token.set_sensitive(true);
            headers.insert(TOKEN_HEADER, token);
        }
        Ok(Self { url, unix_socket, headers })
    }

    fn url(&self, path: &[&str]) -> Url {
        let mut url = self.url.clone();
        // Only a URL without a host has no path, and `new` refuses it.
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("v1").extend(path);
        }
        url
    }
}

#[cfg(test)]
mod tests;
