//! The instances that Compute Engine returns, and their labels.

use std::collections::BTreeMap;

use config::sections::discovery::cloud::Gce;
use model::relabel::LabelMap;
use serde::Deserialize;

use crate::group::{ADDRESS, join_host_port, named_label};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Page {
    pub(super) items: Vec<Instance>,
    pub(super) next_page_token: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Instance {
    /// A 64-bit number, which Google sends as a string.
    id: Option<String>,
    name: String,
    zone: String,
    status: String,
    machine_type: String,
    network_interfaces: Vec<Interface>,
    tags: Tags,
    metadata: Metadata,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Interface {
    name: String,
    network: String,
    subnetwork: String,
    #[serde(rename = "networkIP")]
    ip: String,
    access_configs: Vec<AccessConfig>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AccessConfig {
    r#type: String,
    #[serde(rename = "natIP")]
    ip: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Tags {
    items: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    items: Vec<MetadataItem>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct MetadataItem {
    key: String,
    value: Option<String>,
}

impl Instance {
    /// `None` if it has no network interface.
    pub(super) fn labels(&self, settings: &Gce) -> Option<LabelMap> {
        let primary = self.network_interfaces.first()?;
        let address = join_host_port(&primary.ip, settings.port.unwrap_or(80));
        let mut labels = LabelMap::from([(ADDRESS.to_owned(), address)]);
        let mut add = |name: &str, value: &str| {
            labels.insert(named_label("__meta_gce_", name), value.to_owned());
        };
        add("project", &settings.project.0);
        add("zone", &self.zone);
        add("instance_id", self.id.as_deref().unwrap_or("0"));
        add("instance_name", &self.name);
        add("instance_status", &self.status);
        add("machine_type", &self.machine_type);
        add("network", &primary.network);
        add("subnetwork", &primary.subnetwork);
        add("private_ip", &primary.ip);
        if let Some(nat) = primary.access_configs.first().filter(|it| it.r#type == "ONE_TO_ONE_NAT")
        {
            add("public_ip", &nat.ip);
        }
        if !self.tags.items.is_empty() {
            let separator = settings.tag_separator.as_deref().unwrap_or(",");
            add("tags", &format!("{separator}{}{separator}", self.tags.items.join(separator)));
        }
        for Interface { name, ip, .. } in &self.network_interfaces {
            add(&format!("interface_ipv4_{name}"), ip);
        }
        for MetadataItem { key, value } in &self.metadata.items {
            if let Some(value) = value {
                add(&format!("metadata_{key}"), value);
            }
        }
        for (key, value) in &self.labels {
            add(&format!("label_{key}"), value);
        }
        Some(labels)
    }
}
