//! Targets that a Kubernetes runs.
//!
//! ```text
//!                  ┌ pods ─────► Store ┐
//!  API server ─────┼ services ─► Store ┼─► Changes ─► Scope ─► one group for each object of the role
//!   (one watch a   └ nodes … ──► Store ┘
//!    kind, namespace and selector, for all sections)
//! ```
//!
//! A group is made again when its object changes, or one that its labels come from, too, such as the pod behind an
//! endpoint. Nothing is found before everything was listed once, so no target is there without its labels.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use config::sections::client::Http;
use config::sections::discovery::kubernetes::{Kubernetes, Role};
use futures::future::join_all;
use url::form_urlencoded::Serializer;

use super::{Environment, GroupSender, Provider};
use crate::group::TargetGroup;

mod backends;
mod endpoint_slice;
mod endpoints;
mod ingress;
mod labels;
mod login;
mod node;
mod object;
mod pod;
mod raw;
mod related;
mod server;
mod service;
mod store;
mod watch;

use object::{EndpointSlice, Endpoints, Ingress, Node, Object, Pod, Service};
use related::{Lookup, Related};
use store::{Changes, ObjectId};
use watch::Watched;

pub use raw::{KubernetesObject, ObjectWatch};
pub use server::{KubernetesApi, KubernetesError};
pub(crate) use watch::Watches;

/// The least time between two looks at what has changed: a rollout changes the same endpoints many times a second.
const PAUSE: Duration = Duration::from_millis(200);

/// How many groups are made before other tasks have their turn.
const GROUPS_AT_ONCE: usize = 100;

/// Finds the objects of a role, and gives each its targets.
#[derive(Debug)]
pub(crate) struct KubernetesTargets {
    settings: Kubernetes,
    server: KubernetesApi,
    /// One empty name stands for all.
    namespaces: Vec<String>,
    context: Context,
    watches: Watches,
}

/// Objects that have targets.
trait TargetObject: Object {
    /// What the sources of their groups begin with.
    const SOURCE: &'static str;

    /// Labels and targets, without the source. None while the object has nothing to scrape.
    fn group(&self, related: &Lookup<'_>) -> TargetGroup;
}

/// The objects of a role in one namespace, or in all.
struct Scope<T> {
    objects: Watched<T>,
    related: Related,
    changes: Arc<Changes>,
    uses: Uses,
}

/// Which groups have looked at which other objects.
#[derive(Debug, Default)]
struct Uses {
    /// The keys of the groups that have looked at an object.
    users: HashMap<ObjectId, HashSet<Arc<str>>>,
    /// What each group has looked at.
    seen: HashMap<Arc<str>, HashSet<ObjectId>>,
}

impl KubernetesTargets {
    /// # Errors
    /// When the section's login does not work on this machine.
    pub(crate) fn new(
        settings: &Http<Kubernetes>,
        environment: &Environment,
    ) -> Result<Self, String> {
        let server = KubernetesApi::new(settings, environment)?;
        let settings = settings.own.clone();
        let namespaces = settings.namespaces.as_ref();
        let mut names: BTreeSet<String> = namespaces
            .and_then(|namespaces| namespaces.names.clone())
            .into_iter()
            .flatten()
            .collect();
        if namespaces.is_some_and(|namespaces| namespaces.own_namespace == Some(true)) {
            names.insert(login::own_namespace()?);
        }
        if names.is_empty() || settings.role == Role::Node {
            names = BTreeSet::from([String::new()]);
        }
        Ok(Self {
            settings,
            server,
            namespaces: names.into_iter().collect(),
            context: environment.context.clone(),
            watches: environment.kubernetes.clone(),
        })
    }

    async fn follow<T: TargetObject>(&self, groups: &GroupSender) {
        let scopes = self.namespaces.iter().map(|namespace| self.scope::<T>(namespace));
        join_all(scopes.map(|scope| scope.follow(groups))).await;
    }

    fn scope<T: TargetObject>(&self, namespace: &str) -> Scope<T> {
        let changes = Arc::default();
        let related = self.related(namespace, &changes);
        let objects = self.watch(namespace, &changes);
        Scope { objects, related, changes, uses: Uses::default() }
    }

    fn related(&self, namespace: &str, changes: &Arc<Changes>) -> Related {
        let role = self.settings.role;
        let is_service = matches!(role, Role::Endpoints | Role::EndpointSlice);
        let has_pods = is_service || role == Role::Pod;
        let attach = self.settings.attach_metadata.as_ref();
        let [node, namespaces, deployment, job, cron_job] = attach.map_or([false; 5], |attach| {
            [attach.node, attach.namespace, attach.deployment, attach.job, attach.cronjob]
                .map(|wanted| wanted == Some(true))
        });
        Related {
            pods: is_service.then(|| self.watch(namespace, changes)),
            services: is_service.then(|| self.watch(namespace, changes)),
            nodes: (node && has_pods).then(|| self.watch("", changes)),
            namespaces: (namespaces && role != Role::Node).then(|| self.watch("", changes)),
            replica_sets: (deployment && has_pods).then(|| self.watch(namespace, changes)),
            jobs: (cron_job && has_pods).then(|| self.watch(namespace, changes)),
            has_job_names: job,
        }
    }

    fn watch<T: Object>(&self, namespace: &str, changes: &Arc<Changes>) -> Watched<T> {
        let selectors = self.settings.selectors.iter().flatten();
        let selector = selectors.clone().find(|selector| Some(selector.role) == T::ROLE);
        let mut query = Serializer::new(String::new());
        if let Some(selector) = selector {
            let (labels, fields) = (selector.label.as_deref(), selector.field.as_deref());
            query.append_pair("labelSelector", labels.unwrap_or_default());
            query.append_pair("fieldSelector", fields.unwrap_or_default());
        }
        let part =
            if namespace.is_empty() { String::new() } else { format!("namespaces/{namespace}/") };
        let path = format!("{}/{part}{}?{}", T::API, T::PLURAL, query.finish());
        let watched = self.watches.join(&self.server, path, &self.context.tasks);
        watched.store.subscribe(changes);
        watched
    }
}

impl Provider for KubernetesTargets {
    async fn run(self, groups: GroupSender) {
        match self.settings.role {
            Role::Node => self.follow::<Node>(&groups).await,
            Role::Service => self.follow::<Service>(&groups).await,
            Role::Pod => self.follow::<Pod>(&groups).await,
            Role::Endpoints => self.follow::<Endpoints>(&groups).await,
            Role::EndpointSlice => self.follow::<EndpointSlice>(&groups).await,
            Role::Ingress => self.follow::<Ingress>(&groups).await,
        }
    }
}

impl<T: TargetObject> Scope<T> {
    async fn follow(mut self, groups: &GroupSender) {
        let mut changed = HashSet::new();
        loop {
            let news = self.changes.next().await;
            changed.extend(news.objects);
            if let Some(reason) = &news.failure {
                groups.fail(reason);
            }
            if self.objects.store.is_listed() && self.related.is_listed() {
                self.update(&std::mem::take(&mut changed), groups).await;
                if news.has_recovered {
                    groups.confirm();
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes the groups again that come from these objects.
    async fn update(&mut self, changed: &HashSet<ObjectId>, groups: &GroupSender) {
        let own = changed.iter().filter(|id| id.kind == T::PLURAL).map(|id| &id.key);
        let known = changed.iter().filter(|id| !self.related.has_ended(id));
        let users = known.filter_map(|id| self.uses.users.get(id)).flatten();
        let keys: Vec<Arc<str>> =
            own.chain(users).collect::<BTreeSet<_>>().into_iter().cloned().collect();
        for some in keys.chunks(GROUPS_AT_ONCE) {
            some.iter().for_each(|key| self.update_group(key, groups));
            tokio::task::yield_now().await;
        }
    }

    fn update_group(&mut self, key: &Arc<str>, groups: &GroupSender) {
        let source = format!("{}/{key}", T::SOURCE);
        let lookup = Lookup::new(&self.related);
        match self.objects.store.get(key) {
            Some(object) => groups.replace(TargetGroup { source, ..object.group(&lookup) }),
            None => groups.remove(&source),
        }
        self.uses.set(key, lookup.into_seen());
    }
}

impl Uses {
    /// Says what a group has looked at this time.
    fn set(&mut self, key: &Arc<str>, seen: HashSet<ObjectId>) {
        for id in self.seen.remove(key).unwrap_or_default() {
            let Some(users) = self.users.get_mut(&id) else { continue };
            users.remove(key);
            if users.is_empty() {
                self.users.remove(&id);
            }
        }
        if !seen.is_empty() {
            for id in &seen {
                self.users.entry(id.clone()).or_default().insert(Arc::clone(key));
            }
            self.seen.insert(Arc::clone(key), seen);
        }
    }
}

#[cfg(test)]
mod tests;
