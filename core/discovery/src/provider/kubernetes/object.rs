//! Objects of a Kubernetes, with those of their fields that labels are made of. The others are skipped as an object is
//! read, so that what is kept of a pod is a small part of it.

use std::collections::BTreeMap;

use config::sections::discovery::kubernetes::Role;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

/// Objects of one kind, as the API server lists them.
pub(super) trait Object: DeserializeOwned + PartialEq + Send + Sync + 'static {
    /// The API's part of a URL: its group and version.
    const API: &'static str;
    /// What the API calls them.
    const PLURAL: &'static str;
    /// The role whose selector narrows them.
    const ROLE: Option<Role>;

    fn metadata(&self) -> &Metadata;
}

macro_rules! objects {
    ($($kind:ident: $api:literal, $plural:literal, $role:expr;)*) => {$(
        impl Object for $kind {
            const API: &'static str = $api;
            const PLURAL: &'static str = $plural;
            const ROLE: Option<Role> = $role;

            fn metadata(&self) -> &Metadata {
                &self.metadata
            }
        }
    )*};
}

objects! {
    Node: "api/v1", "nodes", Some(Role::Node);
    Namespace: "api/v1", "namespaces", None;
    Pod: "api/v1", "pods", Some(Role::Pod);
    Service: "api/v1", "services", Some(Role::Service);
    Endpoints: "api/v1", "endpoints", Some(Role::Endpoints);
    EndpointSlice: "apis/discovery.k8s.io/v1", "endpointslices", Some(Role::EndpointSlice);
    Ingress: "apis/networking.k8s.io/v1", "ingresses", Some(Role::Ingress);
    ReplicaSet: "apis/apps/v1", "replicasets", None;
    Job: "apis/batch/v1", "jobs", None;
}

/// Declares what is read of objects and their parts. A field may be missing, and a list or a map may be `null`, as Go
/// writes empty ones.
macro_rules! fields {
    ($($(#[$about:meta])* $name:ident { $($(#[$note:meta])* $field:ident: $value:ty,)* })*) => {$(
        $(#[$about])*
        #[derive(Debug, Default, PartialEq, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(super) struct $name {
            $($(#[$note])* #[serde(deserialize_with = "or_default")] pub $field: $value,)*
        }
    )*};
}

pub(super) fn or_default<'de, T: Default + Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

fields! {
    /// What all objects have.
    Metadata {
        name: String,
        /// Empty for nodes and namespaces, which are in none.
        namespace: String,
        uid: String,
        labels: BTreeMap<String, String>,
        annotations: BTreeMap<String, String>,
        owner_references: Vec<Owner>,
    }
    Owner {
        kind: String,
        name: String,
        controller: bool,
    }
    Condition {
        r#type: String,
        status: String,
    }

    Node {
        metadata: Metadata,
        spec: NodeSpec,
        status: NodeStatus,
    }
    NodeSpec {
        #[serde(rename = "providerID")]
        provider_id: String,
    }
    NodeStatus {
        conditions: Vec<Condition>,
        addresses: Vec<NodeAddress>,
        daemon_endpoints: DaemonEndpoints,
    }
    NodeAddress {
        r#type: String,
        address: String,
    }
    DaemonEndpoints {
        kubelet_endpoint: DaemonEndpoint,
    }
    DaemonEndpoint {
        #[serde(rename = "Port")]
        port: i64,
    }

    Namespace {
        metadata: Metadata,
    }
    ReplicaSet {
        metadata: Metadata,
    }
    Job {
        metadata: Metadata,
    }

    Pod {
        metadata: Metadata,
        spec: PodSpec,
        status: PodStatus,
    }
    PodSpec {
        node_name: String,
        containers: Vec<Container>,
        init_containers: Vec<Container>,
    }
    Container {
        name: String,
        image: String,
        ports: Vec<ContainerPort>,
    }
    ContainerPort {
        name: String,
        container_port: i64,
        protocol: String,
    }
    PodStatus {
        #[serde(rename = "podIP")]
        pod_ip: String,
        #[serde(rename = "hostIP")]
        host_ip: String,
        phase: String,
        conditions: Vec<Condition>,
        container_statuses: Vec<ContainerStatus>,
        init_container_statuses: Vec<ContainerStatus>,
    }
    ContainerStatus {
        name: String,
        #[serde(rename = "containerID")]
        container_id: String,
    }

    Service {
        metadata: Metadata,
        spec: ServiceSpec,
    }
    ServiceSpec {
        r#type: String,
        #[serde(rename = "clusterIP")]
        cluster_ip: String,
        external_name: String,
        #[serde(rename = "loadBalancerIP")]
        load_balancer_ip: String,
        ip_family_policy: String,
        ip_families: Vec<String>,
        ports: Vec<ServicePort>,
    }
    ServicePort {
        name: String,
        port: i64,
        protocol: String,
    }

    Endpoints {
        metadata: Metadata,
        subsets: Vec<Subset>,
    }
    /// Addresses that have the same ports.
    Subset {
        addresses: Vec<Address>,
        not_ready_addresses: Vec<Address>,
        ports: Vec<ServicePort>,
    }
    Address {
        ip: String,
        hostname: String,
        node_name: Option<String>,
        target_ref: Option<Reference>,
    }
    /// Another object.
    Reference {
        kind: String,
        namespace: String,
        name: String,
    }

    EndpointSlice {
        metadata: Metadata,
        address_type: String,
        endpoints: Vec<Endpoint>,
        ports: Vec<EndpointPort>,
    }
    Endpoint {
        addresses: Vec<String>,
        conditions: EndpointConditions,
        hostname: Option<String>,
        node_name: Option<String>,
        zone: Option<String>,
        target_ref: Option<Reference>,
        deprecated_topology: BTreeMap<String, String>,
    }
    EndpointConditions {
        ready: Option<bool>,
        serving: Option<bool>,
        terminating: Option<bool>,
    }
    EndpointPort {
        name: Option<String>,
        port: Option<i64>,
        protocol: Option<String>,
        app_protocol: Option<String>,
    }

    Ingress {
        metadata: Metadata,
        spec: IngressSpec,
    }
    IngressSpec {
        ingress_class_name: Option<String>,
        tls: Vec<IngressTls>,
        rules: Vec<IngressRule>,
    }
    IngressTls {
        hosts: Vec<String>,
    }
    IngressRule {
        host: String,
        http: Option<IngressPaths>,
    }
    IngressPaths {
        paths: Vec<IngressPath>,
    }
    IngressPath {
        path: String,
    }
}

impl Metadata {
    /// Identifies the object among those of its kind.
    pub(super) fn key(&self) -> String {
        key(&self.namespace, &self.name)
    }

    /// What has made the object, and looks after it.
    pub(super) fn controller(&self) -> Option<&Owner> {
        self.owner_references.iter().find(|owner| owner.controller)
    }
}

/// Identifies an object among those of its kind. `namespace` is empty for what is in none.
pub(super) fn key(namespace: &str, name: &str) -> String {
    if namespace.is_empty() { name.to_owned() } else { format!("{namespace}/{name}") }
}

impl Pod {
    /// The containers, each with whether it runs before the others.
    pub(super) fn containers(&self) -> impl Iterator<Item = (&Container, bool)> {
        let usual = self.spec.containers.iter().map(|container| (container, false));
        usual.chain(self.spec.init_containers.iter().map(|container| (container, true)))
    }
}
