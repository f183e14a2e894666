//! The resources that Azure Resource Manager returns, and the labels of a machine.

use std::collections::BTreeMap;

use config::sections::discovery::cloud::Azure;
use model::relabel::LabelMap;
use serde::Deserialize;

use crate::group::{ADDRESS, join_host_port, named_label};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Page {
    pub(super) value: Vec<Resource>,
    pub(super) next_link: String,
}

/// A machine or a scale set.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Resource {
    pub(super) id: String,
    pub(super) name: String,
    /// Identifies a machine in its scale set.
    pub(super) instance_id: String,
    #[serde(skip)]
    pub(super) scale_set: Option<String>,
    location: String,
    tags: BTreeMap<String, String>,
    properties: Properties,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Properties {
    orchestration_mode: String,
    hardware_profile: HardwareProfile,
    storage_profile: StorageProfile,
    os_profile: OsProfile,
    network_profile: NetworkProfile,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct HardwareProfile {
    vm_size: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StorageProfile {
    os_disk: OsDisk,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OsDisk {
    os_type: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OsProfile {
    computer_name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NetworkProfile {
    network_interfaces: Vec<Reference>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Reference {
    id: String,
}

/// A network interface.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Interface {
    pub(super) properties: Option<InterfaceProperties>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct InterfaceProperties {
    /// Absent while the machine is deallocated.
    pub(super) primary: Option<bool>,
    pub(super) ip_configurations: Vec<IpConfiguration>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct IpConfiguration {
    properties: Addresses,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Addresses {
    #[serde(rename = "privateIPAddress")]
    private: Option<String>,
    #[serde(rename = "publicIPAddress")]
    public: PublicAddress,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PublicAddress {
    properties: PublicAddressProperties,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PublicAddressProperties {
    ip_address: Option<String>,
}

impl Resource {
    pub(super) fn is_flexible(&self) -> bool {
        self.properties.orchestration_mode == "Flexible"
    }

    pub(super) fn interface_ids(&self) -> Vec<&str> {
        self.properties.network_profile.network_interfaces.iter().map(|it| &*it.id).collect()
    }

    pub(super) fn labels(
        &self,
        ip: &IpConfiguration,
        settings: &Azure,
    ) -> Result<LabelMap, String> {
        let (Self { id, name, properties, .. }, ip) = (self, &ip.properties);
        let private = ip.private.as_deref();
        let private =
            private.ok_or_else(|| format!("unable to find a private IP for VM {name}"))?;
        let mut labels = vec![
            ("subscription_id", settings.subscription_id.0.as_str()),
            ("tenant_id", settings.tenant_id.as_deref().unwrap_or_default()),
            ("machine_id", id),
            ("machine_name", name),
            ("machine_computer_name", &properties.os_profile.computer_name),
            ("machine_os_type", &properties.storage_profile.os_disk.os_type),
            ("machine_location", &self.location),
            ("machine_resource_group", resource_group(id)?),
            ("machine_size", &properties.hardware_profile.vm_size),
            ("machine_private_ip", private),
        ];
        labels
            .extend(ip.public.properties.ip_address.as_deref().map(|it| ("machine_public_ip", it)));
        labels.extend(self.scale_set.as_deref().map(|name| ("machine_scale_set", name)));
        let mut labels: LabelMap = labels
            .into_iter()
            .map(|(name, value)| (format!("__meta_azure_{name}"), value.to_owned()))
            .collect();
        for (name, value) in &self.tags {
            labels.insert(named_label("__meta_azure_machine_tag_", name), value.clone());
        }
        labels.insert(ADDRESS.to_owned(), join_host_port(private, settings.port.unwrap_or(80)));
        Ok(labels)
    }
}

impl Interface {
    /// Whether it belongs to an allocated machine, and has an address.
    pub(super) fn is_in_use(&self) -> bool {
        self.properties.as_ref().is_some_and(|it| {
            it.primary.is_some()
                && it.ip_configurations.first().is_some_and(|ip| ip.properties.private.is_some())
        })
    }
}

/// The group in an ID such as `/subscriptions/S/resourceGroups/G/providers/…`.
pub(super) fn resource_group(id: &str) -> Result<&str, String> {
    let mut segments = id.split('/').skip_while(|it| !it.eq_ignore_ascii_case("resourceGroups"));
    segments.nth(1).ok_or_else(|| format!("the resource ID {id:?} has no resource group"))
}
