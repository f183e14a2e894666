//! What Consul says of an instance of a service, and the labels that follow.

use std::collections::BTreeMap;

use model::relabel::LabelMap;
use serde::Deserialize;

use crate::group::{ADDRESS, join_host_port, named_label};

/// The server that answers.
#[derive(Debug, Deserialize)]
pub(super) struct Agent {
    #[serde(rename = "Config")]
    pub(super) config: AgentConfig,
}

#[derive(Debug, Deserialize)]
pub(super) struct AgentConfig {
    #[serde(rename = "Datacenter")]
    pub(super) datacenter: String,
}

/// An instance of a service.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Instance {
    node: Node,
    service: Service,
    #[serde(default)]
    checks: Vec<HealthCheck>,
}

/// The machine on which it runs.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Node {
    node: String,
    address: String,
    meta: BTreeMap<String, String>,
    tagged_addresses: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Service {
    #[serde(rename = "ID")]
    id: String,
    tags: Vec<String>,
    /// Empty if it is that of the node.
    address: String,
    port: i64,
    meta: BTreeMap<String, String>,
    namespace: String,
    partition: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HealthCheck {
    #[serde(rename = "CheckID")]
    id: String,
    status: String,
}

impl Instance {
    pub(super) fn labels(&self, tag_separator: &str) -> LabelMap {
        let Self { node, service, checks } = self;
        let host = if service.address.is_empty() { &node.address } else { &service.address };
        // Separators on both sides spare rules the question of where in the list a tag is.
        let tags = format!("{tag_separator}{}{tag_separator}", service.tags.join(tag_separator));
        let labels = [
            (ADDRESS, join_host_port(host, service.port)),
            ("__meta_consul_address", node.address.clone()),
            ("__meta_consul_node", node.node.clone()),
            ("__meta_consul_namespace", service.namespace.clone()),
            ("__meta_consul_partition", service.partition.clone()),
            ("__meta_consul_tags", tags),
            ("__meta_consul_service_address", service.address.clone()),
            ("__meta_consul_service_port", service.port.to_string()),
            ("__meta_consul_service_id", service.id.clone()),
            ("__meta_consul_health", health(checks).to_owned()),
        ];
        let named = [
            ("__meta_consul_metadata_", &node.meta),
            ("__meta_consul_service_metadata_", &service.meta),
            ("__meta_consul_tagged_address_", &node.tagged_addresses),
        ];
        let named = named.into_iter().flat_map(|(prefix, values)| {
            values.iter().map(move |(name, value)| (named_label(prefix, name), value.clone()))
        });
        labels.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(named).collect()
    }
}

/// The worst of all checks, in Consul's words. It is empty if one has a word that is unknown.
fn health(checks: &[HealthCheck]) -> &'static str {
    const ORDER: [&str; 3] = ["passing", "warning", "critical"];
    let is_maintenance = |check: &HealthCheck| {
        check.id == "_node_maintenance" || check.id.starts_with("_service_maintenance:")
    };
    let others = checks.iter().filter(|check| !is_maintenance(check));
    let ranks: Option<Vec<_>> =
        others.map(|check| ORDER.iter().position(|status| *status == check.status)).collect();
    match ranks {
        None => "",
        Some(_) if checks.iter().any(is_maintenance) => "maintenance",
        Some(ranks) => ORDER[ranks.into_iter().max().unwrap_or(0)],
    }
}
