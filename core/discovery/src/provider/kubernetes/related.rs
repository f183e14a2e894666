//! What the labels of a group come from beside the object that the group is for.

use std::cell::RefCell;
use std::collections::HashSet;
use std::sync::Arc;

use model::relabel::LabelMap;

use super::labels::{add_metadata, add_notes};
use super::object::{Job, Namespace, Node, Object, Pod, Reference, ReplicaSet, Service, key};
use super::store::ObjectId;
use super::watch::Watched;

/// Objects that others refer to. Those that a section does not need are not watched.
#[derive(Debug, Default)]
pub(super) struct Related {
    pub pods: Option<Watched<Pod>>,
    pub services: Option<Watched<Service>>,
    pub nodes: Option<Watched<Node>>,
    pub namespaces: Option<Watched<Namespace>>,
    pub replica_sets: Option<Watched<ReplicaSet>>,
    pub jobs: Option<Watched<Job>>,
    /// Whether pods show the names of their jobs, which they know themselves.
    pub has_job_names: bool,
}

/// Finds related objects for one group, and remembers which ones it was asked for, also if they are not there: when
/// they change, the group has to be made again.
#[derive(Debug)]
pub(super) struct Lookup<'a> {
    related: &'a Related,
    seen: RefCell<HashSet<ObjectId>>,
}

impl Related {
    /// Whether all of them have been listed once.
    pub(super) fn is_listed(&self) -> bool {
        fn is_listed<T: Object>(watched: Option<&Watched<T>>) -> bool {
            watched.is_none_or(|watched| watched.store.is_listed())
        }
        is_listed(self.pods.as_ref())
            && is_listed(self.services.as_ref())
            && is_listed(self.nodes.as_ref())
            && is_listed(self.namespaces.as_ref())
            && is_listed(self.replica_sets.as_ref())
            && is_listed(self.jobs.as_ref())
    }

    /// Whether this is a pod that is gone. Kubernetes removes a pod before its endpoints. Until these change, too, their
    /// targets keep its labels: without them, they would be other targets, with series of their own.
    pub(super) fn has_ended(&self, id: &ObjectId) -> bool {
        let pods = self.pods.as_ref().filter(|_| id.kind == Pod::PLURAL);
        pods.is_some_and(|pods| pods.store.get(&id.key).is_none())
    }
}

impl<'a> Lookup<'a> {
    pub(super) fn new(related: &'a Related) -> Self {
        Self { related, seen: RefCell::default() }
    }

    /// All that it was asked for.
    pub(super) fn into_seen(self) -> HashSet<ObjectId> {
        self.seen.into_inner()
    }

    fn get<T: Object>(
        &self,
        watched: Option<&Watched<T>>,
        namespace: &str,
        name: &str,
    ) -> Option<Arc<T>> {
        let store = &watched?.store;
        let key = key(namespace, name);
        let found = store.get(&key);
        self.seen.borrow_mut().insert(ObjectId { kind: T::PLURAL, key: key.into() });
        found
    }

    /// The pod that is referred to, if it is one.
    pub(super) fn pod(&self, reference: Option<&Reference>) -> Option<Arc<Pod>> {
        let pod = reference.filter(|reference| reference.kind == "Pod")?;
        self.get(self.related.pods.as_ref(), &pod.namespace, &pod.name)
    }

    pub(super) fn service(&self, namespace: &str, name: &str) -> Option<Arc<Service>> {
        self.get(self.related.services.as_ref(), namespace, name)
    }

    /// Adds the metadata of a node, if nodes are wanted. Returns false if the node is not among them.
    pub(super) fn add_node(&self, labels: &mut LabelMap, name: &str) -> bool {
        let node = self.get(self.related.nodes.as_ref(), "", name);
        if let Some(node) = &node {
            add_metadata(labels, "node", &node.metadata);
        }
        node.is_some() || self.related.nodes.is_none()
    }

    /// Adds the labels and annotations of a namespace, if these are wanted.
    pub(super) fn add_namespace(&self, labels: &mut LabelMap, name: &str) {
        if let Some(namespace) = self.get(self.related.namespaces.as_ref(), "", name) {
            add_notes(labels, "namespace", &namespace.metadata);
        }
    }

    pub(super) fn has_job_names(&self) -> bool {
        self.related.has_job_names
    }

    /// The deployment of a replica set.
    pub(super) fn deployment(&self, namespace: &str, replica_set: &str) -> Option<String> {
        let replica_set = self.get(self.related.replica_sets.as_ref(), namespace, replica_set)?;
        controller_name(&*replica_set, "Deployment")
    }

    /// The cron job that has started a job.
    pub(super) fn cron_job(&self, namespace: &str, job: &str) -> Option<String> {
        let job = self.get(self.related.jobs.as_ref(), namespace, job)?;
        controller_name(&*job, "CronJob")
    }
}

fn controller_name(object: &impl Object, kind: &str) -> Option<String> {
    let controller = object.metadata().controller().filter(|controller| controller.kind == kind)?;
    Some(controller.name.clone())
}
