//! What Docker says of containers and networks, and the targets that follow.

use std::collections::{BTreeMap, HashMap};

use model::relabel::LabelMap;
use serde::Deserialize;

use crate::group::{ADDRESS, join_host_port, named_label};

/// A container that runs.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Container {
    id: String,
    names: Vec<String>,
    image: String,
    #[serde(rename = "ImageID")]
    image_id: String,
    ports: Vec<Port>,
    labels: BTreeMap<String, String>,
    host_config: HostConfig,
    network_settings: NetworkSettings,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Port {
    #[serde(rename = "IP")]
    ip: String,
    private_port: u16,
    public_port: u16,
    r#type: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HostConfig {
    /// A network's name, `host`, or `container:ID` for the networks of another one.
    network_mode: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NetworkSettings {
    networks: BTreeMap<String, Option<Endpoint>>,
}

/// A container's place in a network.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Endpoint {
    #[serde(rename = "NetworkID")]
    network_id: String,
    #[serde(rename = "IPAddress")]
    ip: String,
    #[serde(rename = "GlobalIPv6Address")]
    ipv6: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Network {
    id: String,
    name: String,
    scope: String,
    internal: bool,
    ingress: bool,
    labels: BTreeMap<String, String>,
}

/// How containers become targets.
#[derive(Debug)]
pub(super) struct ContainerTargets {
    /// For containers that have none.
    pub(super) port: u16,
    /// The address of containers in the network of the machine itself.
    pub(super) host_networking_host: String,
    pub(super) takes_first_network: bool,
}

impl ContainerTargets {
    pub(super) fn of(&self, containers: &[Container], networks: &[Network]) -> Vec<LabelMap> {
        let by_id: HashMap<_, _> =
            containers.iter().map(|container| (container.id.as_str(), container)).collect();
        let networks: HashMap<_, _> =
            networks.iter().map(|network| (network.id.as_str(), network.labels())).collect();
        let named = containers.iter().filter(|container| !container.names.is_empty());
        let targets = named.flat_map(|container| {
            let labels = container.labels();
            let endpoints = endpoints(container, &by_id);
            let count = if self.takes_first_network { 1 } else { usize::MAX };
            endpoints
                .take(count)
                .flat_map(|endpoint| {
                    let mut labels = labels.clone();
                    labels.extend(
                        networks
                            .get(endpoint.network_id.as_str())
                            .into_iter()
                            .flatten()
                            .map(|(name, value)| (name.clone(), value.clone())),
                    );
                    self.ports(container, endpoint, &labels)
                })
                .collect::<Vec<_>>()
        });
        targets.collect()
    }

    /// A target for each TCP port, and one if there is none.
    fn ports(
        &self,
        container: &Container,
        endpoint: &Endpoint,
        labels: &LabelMap,
    ) -> Vec<LabelMap> {
        let ip = if endpoint.ip.is_empty() { &endpoint.ipv6 } else { &endpoint.ip };
        let target = |address: String, port: Option<&Port>| {
            let mut labels = labels.clone();
            labels.insert(ADDRESS.to_owned(), address);
            labels.insert("__meta_docker_network_ip".to_owned(), ip.clone());
            if let Some(port) = port {
                let private = port.private_port.to_string();
                labels.insert("__meta_docker_port_private".to_owned(), private);
            }
            if let Some(port) = port.filter(|port| port.public_port > 0) {
                let public = port.public_port.to_string();
                labels.insert("__meta_docker_port_public".to_owned(), public);
                labels.insert("__meta_docker_port_public_ip".to_owned(), port.ip.clone());
            }
            labels
        };
        let ports = container.ports.iter().filter(|port| port.r#type == "tcp");
        let targets: Vec<_> =
            ports.map(|port| target(join_host_port(ip, port.private_port), Some(port))).collect();
        if !targets.is_empty() {
            return targets;
        }
        match container.host_config.network_mode.as_str() {
            "host" => vec![target(self.host_networking_host.clone(), None)],
            _ => vec![target(join_host_port(ip, self.port), None)],
        }
    }
}

/// The places of a container in its networks, in the order of their names. One without any may use those of another
/// container, which may use those of a third.
fn endpoints<'a>(
    container: &'a Container,
    by_id: &HashMap<&str, &'a Container>,
) -> impl Iterator<Item = &'a Endpoint> {
    let mut owner = container;
    // Containers may point at each other in a circle.
    for _ in 0..by_id.len() {
        let next = owner.host_config.network_mode.strip_prefix("container:");
        match next.and_then(|id| by_id.get(id)) {
            Some(next) if owner.network_settings.networks.is_empty() => owner = next,
            _ => break,
        }
    }
    owner.network_settings.networks.values().flatten()
}

impl Container {
    fn labels(&self) -> LabelMap {
        let labels = [
            ("__meta_docker_container_id", &self.id),
            ("__meta_docker_container_name", &self.names[0]),
            ("__meta_docker_container_image", &self.image),
            ("__meta_docker_container_image_id", &self.image_id),
            ("__meta_docker_container_network_mode", &self.host_config.network_mode),
        ];
        let labels = labels.into_iter().map(|(name, value)| (name.to_owned(), value.clone()));
        labels.chain(named("__meta_docker_container_label_", &self.labels)).collect()
    }
}

impl Network {
    fn labels(&self) -> LabelMap {
        let labels = [
            ("__meta_docker_network_id", self.id.clone()),
            ("__meta_docker_network_name", self.name.clone()),
            ("__meta_docker_network_scope", self.scope.clone()),
            ("__meta_docker_network_internal", self.internal.to_string()),
            ("__meta_docker_network_ingress", self.ingress.to_string()),
        ];
        let labels = labels.into_iter().map(|(name, value)| (name.to_owned(), value));
        labels.chain(named("__meta_docker_network_label_", &self.labels)).collect()
    }
}

/// The labels that somebody has put on a container or network.
fn named<'a>(
    prefix: &'a str,
    labels: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (String, String)> + 'a {
    labels.iter().map(move |(name, value)| (named_label(prefix, name), value.clone()))
}
