//! What Amazon answers, in XML, and the labels that become of it.

use std::collections::{BTreeSet, HashMap};

use model::relabel::LabelMap;
use serde::Deserialize;

use crate::group::{ADDRESS, join_host_port, named_label};

const PREFIX: &str = "__meta_ec2_";

/// A list, each entry of which is called `item`.
#[derive(Debug, Deserialize)]
pub(super) struct Items<T> {
    #[serde(default = "Vec::new")]
    item: Vec<T>,
}

/// The answer to `DescribeAvailabilityZones`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Zones {
    #[serde(default)]
    availability_zone_info: Items<Zone>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Zone {
    zone_name: Option<String>,
    zone_id: Option<String>,
}

/// The answer to `DescribeInstances`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Instances {
    #[serde(default)]
    reservation_set: Items<Reservation>,
    /// If there are more.
    pub next_token: Option<String>,
}

/// Machines that were ordered together.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reservation {
    owner_id: Option<String>,
    #[serde(default)]
    instances_set: Items<Instance>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Instance {
    instance_id: Option<String>,
    image_id: Option<String>,
    instance_state: Option<State>,
    instance_type: Option<String>,
    instance_lifecycle: Option<String>,
    architecture: Option<String>,
    platform: Option<String>,
    placement: Option<Placement>,
    private_dns_name: Option<String>,
    private_ip_address: Option<String>,
    /// The public name.
    dns_name: Option<String>,
    /// The public address.
    ip_address: Option<String>,
    vpc_id: Option<String>,
    subnet_id: Option<String>,
    #[serde(default)]
    tag_set: Items<Tag>,
    #[serde(default)]
    network_interface_set: Items<Interface>,
}

#[derive(Debug, Deserialize)]
struct State {
    name: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Placement {
    availability_zone: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Tag {
    key: Option<String>,
    value: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Interface {
    subnet_id: Option<String>,
    attachment: Option<Attachment>,
    #[serde(default)]
    ipv6_addresses_set: Items<Ipv6Address>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Attachment {
    device_index: Option<usize>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Ipv6Address {
    ipv6_address: Option<String>,
    is_primary_ipv6: Option<bool>,
}

/// The IPv6 addresses of a machine.
#[derive(Debug, Default)]
struct Ipv6Addresses {
    all: Vec<String>,
    /// At the place of their interface; others are empty.
    primary: Vec<String>,
}

/// How many interfaces a machine may have, by far. Their numbers are places in a label.
const INTERFACES_MAX: usize = 1_000;

impl<T> Default for Items<T> {
    fn default() -> Self {
        Self { item: Vec::new() }
    }
}

impl Zones {
    /// The ids of zones by their names.
    pub(super) fn ids(self) -> HashMap<String, String> {
        let zones = self.availability_zone_info.item.into_iter();
        zones.filter_map(|zone| zone.zone_name.zip(zone.zone_id)).collect()
    }
}

impl Instances {
    /// The targets of all machines that have an address. `zones` has the ids of zones.
    pub(super) fn targets(
        &self,
        region: &str,
        port: u16,
        zones: Option<&HashMap<String, String>>,
    ) -> Vec<LabelMap> {
        let reservations = self.reservation_set.item.iter();
        let instances = reservations.flat_map(|reservation| {
            reservation
                .instances_set
                .item
                .iter()
                .map(move |instance| (&reservation.owner_id, instance))
        });
        let target = |(owner, instance): (&Option<String>, &Instance)| {
            let mut target = instance.target(port, zones)?;
            set(&mut target, "owner_id", owner.as_ref());
            set(&mut target, "region", Some(region));
            Some(target)
        };
        instances.filter_map(target).collect()
    }
}

impl Instance {
    fn target(&self, port: u16, zones: Option<&HashMap<String, String>>) -> Option<LabelMap> {
        let ipv6 = self.ipv6_addresses();
        let address = self.private_ip_address.as_deref().or(ipv6.first())?;
        let zone =
            self.placement.as_ref().and_then(|placement| placement.availability_zone.as_ref());
        let zone_id =
            zone.map(|zone| zones.and_then(|ids| ids.get(zone)).map_or("", String::as_str));

        let mut target = LabelMap::from([(ADDRESS.to_owned(), join_host_port(address, port))]);
        let labels = &mut target;
        set(labels, "ami", self.image_id.as_ref());
        set(labels, "architecture", self.architecture.as_ref());
        set(labels, "availability_zone", zone);
        set(labels, "availability_zone_id", zone_id);
        set(labels, "default_ipv6_address", ipv6.first());
        set(labels, "instance_id", self.instance_id.as_ref());
        set(labels, "instance_lifecycle", self.instance_lifecycle.as_ref());
        set(
            labels,
            "instance_state",
            self.instance_state.as_ref().and_then(|state| state.name.as_ref()),
        );
        set(labels, "instance_type", self.instance_type.as_ref());
        set(labels, "ipv6_addresses", list(&ipv6.all));
        set(labels, "platform", self.platform.as_ref());
        set(labels, "primary_ipv6_addresses", list(&ipv6.primary));
        set(labels, "private_dns_name", self.private_dns_name.as_ref());
        set(labels, "private_ip", self.private_ip_address.as_ref());
        set(
            labels,
            "public_dns_name",
            self.dns_name.as_ref().filter(|_| self.ip_address.is_some()),
        );
        set(labels, "public_ip", self.ip_address.as_ref());
        if self.vpc_id.is_some() {
            set(labels, "vpc_id", self.vpc_id.as_ref());
            set(labels, "primary_subnet_id", self.subnet_id.as_ref());
            set(labels, "subnet_id", Some(format!(",{},", self.subnets().join(","))));
        }
        for tag in &self.tag_set.item {
            if let (Some(key), Some(value)) = (&tag.key, &tag.value) {
                labels.insert(named_label(&format!("{PREFIX}tag_"), key), value.clone());
            }
        }
        Some(target)
    }

    /// The subnets of all interfaces, each once.
    fn subnets(&self) -> Vec<&str> {
        let subnets =
            self.network_interface_set.item.iter().filter_map(|one| one.subnet_id.as_deref());
        let mut seen = BTreeSet::new();
        subnets.filter(|subnet| seen.insert(*subnet)).collect()
    }

    fn ipv6_addresses(&self) -> Ipv6Addresses {
        let mut addresses = Ipv6Addresses::default();
        let interfaces = self.network_interface_set.item.iter();
        for interface in interfaces.filter(|one| self.vpc_id.is_some() && one.subnet_id.is_some()) {
            let place =
                interface.attachment.as_ref().and_then(|attachment| attachment.device_index);
            for address in &interface.ipv6_addresses_set.item {
                let Some(text) = &address.ipv6_address else { continue };
                addresses.all.push(text.clone());
                let place = place.filter(|place| {
                    address.is_primary_ipv6 == Some(true) && *place < INTERFACES_MAX
                });
                if let Some(place) = place {
                    let places = addresses.primary.len().max(place + 1);
                    addresses.primary.resize(places, String::new());
                    addresses.primary[place].clone_from(text);
                }
            }
        }
        addresses
    }
}

impl Ipv6Addresses {
    /// The one for a machine that has no other: a primary one if there is any.
    fn first(&self) -> Option<&str> {
        let mut addresses = self.primary.iter().chain(&self.all);
        addresses.find(|address| !address.is_empty()).map(String::as_str)
    }
}

fn set(labels: &mut LabelMap, name: &str, value: Option<impl AsRef<str>>) {
    if let Some(value) = value {
        labels.insert(format!("{PREFIX}{name}"), value.as_ref().to_owned());
    }
}

/// With separators around, too, so that a rule can look for `,ID,`.
fn list(values: &[String]) -> Option<String> {
    (!values.is_empty()).then(|| format!(",{},", values.join(",")))
}
