//! The pods behind the endpoints of a service. What they serve on other ports than the service's are targets, too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::relabel::LabelMap;

use super::labels::set;
use super::object::{Container, ContainerPort, Pod, Reference};
use super::related::Lookup;
use crate::group::{ADDRESS, join_host_port};

/// The pods behind one object, by their keys.
#[derive(Debug, Default)]
pub(super) struct Backends {
    pods: BTreeMap<String, Backend>,
}

#[derive(Debug)]
struct Backend {
    pod: Arc<Pod>,
    /// The ports that have targets.
    ports: BTreeSet<i64>,
}

impl Backends {
    /// Adds the labels of the pod that an endpoint refers to, if it is one, and of its container that has the port.
    /// Returns whether there is such a container.
    pub(super) fn add_labels(
        &mut self,
        target: &mut LabelMap,
        reference: Option<&Reference>,
        port: Option<i64>,
        related: &Lookup<'_>,
    ) -> bool {
        let Some(pod) = related.pod(reference) else { return false };
        pod.add_labels(target, related);
        let mut has_port = false;
        for (container, is_init) in pod.containers() {
            let same = container.ports.iter().find(|same| Some(same.container_port) == port);
            if let Some(port) = same {
                add_port(target, container, is_init, port);
                has_port = true;
            }
        }
        let new = || Backend { pod: Arc::clone(&pod), ports: BTreeSet::new() };
        self.pods.entry(pod.metadata.key()).or_insert_with(new).ports.extend(port);
        has_port
    }

    /// Targets for those ports of the pods that have none yet.
    pub(super) fn others(&self, related: &Lookup<'_>) -> Vec<LabelMap> {
        // A pod that starts, or was evicted, has no address.
        let pods = self.pods.values().filter(|backend| !backend.pod.status.pod_ip.is_empty());
        pods.flat_map(|backend| backend.others(related)).collect()
    }
}

impl Backend {
    fn others(&self, related: &Lookup<'_>) -> Vec<LabelMap> {
        let ports = self.pod.containers().flat_map(|(container, is_init)| {
            container.ports.iter().map(move |port| (container, is_init, port))
        });
        let others = ports.filter(|(_, _, port)| !self.ports.contains(&port.container_port));
        let target = |(container, is_init, port): (&Container, bool, &ContainerPort)| {
            let address = join_host_port(&self.pod.status.pod_ip, port.container_port);
            let mut target = LabelMap::from([(ADDRESS.to_owned(), address)]);
            add_port(&mut target, container, is_init, port);
            self.pod.add_labels(&mut target, related);
            target
        };
        others.map(target).collect()
    }
}

fn add_port(target: &mut LabelMap, container: &Container, is_init: bool, port: &ContainerPort) {
    set(target, "pod_container_name", &container.name);
    set(target, "pod_container_image", &container.image);
    set(target, "pod_container_init", is_init);
    set(target, "pod_container_port_name", &port.name);
    set(target, "pod_container_port_number", port.container_port);
    set(target, "pod_container_port_protocol", &port.protocol);
}
