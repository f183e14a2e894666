//! Targets from Consul: each instance of each service that its catalog has.
//!
//! ```text
//!  catalog ─► names of services ─► a watch for each ─► a group for each
//! ```
//!
//! Consul answers a *blocking query* when something has changed since the index of the last answer, or after a while. A
//! service is asked for again once its answer is there, but at most once an interval.
//!
//! Over HTTP/1, only a [limited number](connections) of watches block. The others poll once an interval.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chassis::jitter;
use config::sections::client::Http;
use config::sections::discovery::registry::Consul;
use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use url::Url;

use super::{Environment, GroupSender, PendingPart, Provider, every, non_empty, period};
use crate::group::TargetGroup;

mod connections;
mod instance;
mod server;

pub(crate) use connections::Agents;
use instance::{Agent, Instance};
use server::{Cursor, Server};

/// After a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// How many services a section may watch.
const SERVICES_MAX: usize = 10_000;

const ACL_WARNING: &str = "Consul's ACLs hide services or nodes; if targets are missing, set token or \
    CONSUL_HTTP_TOKEN to a token with service:read and node:read";

/// The tags of each service.
type Catalog = BTreeMap<String, Vec<String>>;

/// The services of one section.
#[derive(Debug)]
pub(crate) struct ConsulServices {
    server: Server,
    settings: Consul,
    interval: Duration,
    has_checked_acls: AtomicBool,
}

impl ConsulServices {
    pub(crate) fn new(settings: &Http<Consul>, environment: &Environment) -> Result<Self, String> {
        let (server, mut settings) = (Server::new(settings, environment)?, settings.own.clone());
        for (setting, name) in [
            (&mut settings.namespace, "CONSUL_NAMESPACE"),
            (&mut settings.partition, "CONSUL_PARTITION"),
        ] {
            *setting = non_empty(setting.as_ref()).or(environment.variable(name)).map(Into::into);
        }
        let interval = period(settings.refresh_interval, Duration::from_secs(30));
        Ok(Self { server, settings, interval, has_checked_acls: AtomicBool::new(false) })
    }

    /// Tells `wanted` which services there are, whenever that changes.
    async fn watch_catalog(&self, wanted: &watch::Sender<BTreeSet<String>>, groups: &GroupSender) {
        let mut url = self.url(&["catalog", "services"]);
        add_given(&mut url, "filter", self.settings.filter.as_ref());
        let has_all = |tags: &[String]| self.tags().iter().all(|tag| tags.contains(tag));
        self.watch(&url, groups, None, |services: Catalog| {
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
                    let pending = groups.expect_part();
                    let (watching, watch) =
                        abortable(self.watch_service(name.clone(), datacenter, groups, pending));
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

    async fn watch_service(
        &self,
        name: String,
        datacenter: &str,
        groups: &GroupSender,
        pending: PendingPart,
    ) {
        let mut url = self.url(&["health", "service", &name]);
        for tag in self.tags() {
            url.query_pairs_mut().append_pair("tag", tag);
        }
        add_given(&mut url, "filter", self.settings.health_filter.as_ref());
        let separator = self.settings.tag_separator.as_deref().unwrap_or(",");
        self.watch(&url, groups, Some(pending), |instances: Vec<Instance>| {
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

    /// Queries `url` repeatedly, and passes each response to `take`. Never completes.
    async fn watch<T: DeserializeOwned>(
        &self,
        url: &Url,
        groups: &GroupSender,
        mut pending: Option<PendingPart>,
        take: impl Fn(T) -> Result<(), String>,
    ) where
        for<'a> &'a T: IntoIterator,
    {
        let mut times = every(self.interval);
        let mut cursor = Cursor::default();
        loop {
            times.tick().await;
            let taken = match self.server.query::<T>(url.clone(), &mut cursor).await {
                // Also if the index is unchanged: it does not reflect changes of ACLs.
                Ok(response) => {
                    let is_empty = (&response).into_iter().next().is_none();
                    if cursor.is_filtered_by_acls || (is_empty && self.is_catalog_hidden().await) {
                        groups.warn(ACL_WARNING);
                    }
                    drop(pending.take());
                    take(response)
                }
                Err(reason) => Err(reason),
            };
            if let Err(reason) = taken {
                groups.fail(&reason);
                cursor.restart();
                jitter::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Checks once whether ACLs hide all services, since Consul reports no filtering to anonymous clients. A catalog always
    /// contains Consul itself.
    async fn is_catalog_hidden(&self) -> bool {
        let url = self.server.url(&["catalog", "services"]);
        !self.has_checked_acls.swap(true, Ordering::Relaxed)
            && self.server.get::<Catalog>(url).await.is_ok_and(|services| services.is_empty())
    }

    /// The datacenter of the section, or else of the server that it asks.
    async fn datacenter(&self, groups: &GroupSender) -> String {
        if let Some(datacenter) = self.settings.datacenter.as_ref().filter(|name| !name.is_empty())
        {
            return datacenter.clone();
        }
        loop {
            let url = self.server.url(&["agent", "self"]);
            match self.server.get::<Agent>(url).await {
                Ok(agent) => return agent.config.datacenter,
                Err(reason) => groups.fail(&format!("cannot get the agent's datacenter: {reason}")),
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
        let needs_catalog = self.services().is_empty()
            || !self.tags().is_empty()
            || non_empty(self.settings.filter.as_ref()).is_some();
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

#[cfg(test)]
mod tests;
