//! Service discovery: lists in this file and elsewhere, clusters, registries and clouds. Jobs and Alertmanagers have
//! these settings among their own.

pub mod aws;
pub mod cloud;
pub mod docker;
pub mod kubernetes;
pub mod lists;
pub mod registry;

use std::path::Path;

use serde_json::Value;

use super::client::Http;
use crate::inline::{Checked, inline_settings};
use crate::shown;
use crate::values::join_folder;

/// The mechanisms that discover targets.
const SUPPORTED: [&str; 10] = [
    "static_configs",
    "file_sd_configs",
    "http_sd_configs",
    "dns_sd_configs",
    "kubernetes_sd_configs",
    "consul_sd_configs",
    "docker_sd_configs",
    "ec2_sd_configs",
    "azure_sd_configs",
    "gce_sd_configs",
];

/// The cause and the remedy for all others.
pub(crate) const UNSUPPORTED: &str = "this service discovery is not supported yet; serve the targets over HTTP, and \
    add the URL to http_sd_configs";

inline_settings! {
    /// All ways in which a Prometheus finds targets.
    Discovery {
        static_configs: Vec<lists::Static>,
        file_sd_configs: Vec<Checked<lists::File>>,
        http_sd_configs: Vec<Http<lists::HttpList>>,
        dns_sd_configs: Vec<Checked<lists::Dns>>,
        kubernetes_sd_configs: Vec<Http<kubernetes::Kubernetes>>,
        docker_sd_configs: Vec<Http<docker::Docker>>,
        dockerswarm_sd_configs: Vec<Http<docker::Swarm>>,
        consul_sd_configs: Vec<Http<registry::Consul>>,
        eureka_sd_configs: Vec<Http<registry::Eureka>>,
        kuma_sd_configs: Vec<Http<registry::Kuma>>,
        marathon_sd_configs: Vec<Http<registry::Marathon>>,
        nerve_sd_configs: Vec<Checked<registry::ZooKeeper>>,
        nomad_sd_configs: Vec<Http<registry::Nomad>>,
        puppetdb_sd_configs: Vec<Http<registry::PuppetDb>>,
        serverset_sd_configs: Vec<Checked<registry::ZooKeeper>>,
        uyuni_sd_configs: Vec<Http<registry::Uyuni>>,
        aws_sd_configs: Vec<Http<aws::Aws>>,
        ec2_sd_configs: Vec<Http<aws::Ec2>>,
        ecs_sd_configs: Vec<Http<aws::Clusters>>,
        elasticache_sd_configs: Vec<Http<aws::Clusters>>,
        lightsail_sd_configs: Vec<Http<aws::Lightsail>>,
        msk_sd_configs: Vec<Http<aws::Clusters>>,
        rds_sd_configs: Vec<Http<aws::Clusters>>,
        azure_sd_configs: Vec<Http<cloud::Azure>>,
        digitalocean_sd_configs: Vec<Http<cloud::DigitalOcean>>,
        gce_sd_configs: Vec<cloud::Gce>,
        hetzner_sd_configs: Vec<Http<cloud::Hetzner>>,
        ionos_sd_configs: Vec<Http<cloud::Ionos>>,
        linode_sd_configs: Vec<Http<cloud::Linode>>,
        oci_sd_configs: Vec<Http<cloud::Oci>>,
        openstack_sd_configs: Vec<cloud::OpenStack>,
        outscale_sd_configs: Vec<Http<cloud::Outscale>>,
        ovhcloud_sd_configs: Vec<Checked<cloud::OvhCloud>>,
        scaleway_sd_configs: Vec<Http<cloud::Scaleway>>,
        stackit_sd_configs: Vec<Http<cloud::Stackit>>,
        triton_sd_configs: Vec<cloud::Triton>,
        vultr_sd_configs: Vec<Http<cloud::Vultr>>,
    }
}

impl Discovery {
    /// The addresses that the file itself lists.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.static_configs.iter().flatten().flat_map(lists::Static::addresses)
    }

    /// The keys of the unsupported mechanisms that are configured, each with its number of entries.
    pub(crate) fn unsupported(&self) -> impl Iterator<Item = (String, usize)> {
        let keys = match shown::value(self) {
            Ok(Value::Object(keys)) => keys,
            _ => serde_json::Map::new(),
        };
        let keys = keys.into_iter().filter(|(key, _)| !SUPPORTED.contains(&key.as_str()));
        keys.map(|(key, entries)| (key, entries.as_array().map_or(0, Vec::len)))
    }

    /// An error message for each mechanism whose targets are missing because it is not supported.
    pub fn unsupported_errors(&self) -> Vec<String> {
        let used = self.unsupported().filter(|(_, entries)| *entries > 0);
        used.map(|(key, _)| format!("{key}: {UNSUPPORTED}")).collect()
    }

    /// Has relative paths begin in `folder`, in the kinds that this version looks for targets in.
    pub fn set_folder(&mut self, folder: &Path) {
        let files = self.file_sd_configs.iter_mut().flatten();
        let mut paths: Vec<_> = files.flat_map(|Checked(list)| &mut list.files).collect();
        let mut clients = Vec::new();
        for cluster in self.kubernetes_sd_configs.iter_mut().flatten() {
            paths.extend(&mut cluster.own.kubeconfig_file);
            clients.push(&mut cluster.inline);
        }
        clients.extend(self.http_sd_configs.iter_mut().flatten().map(|sd| &mut sd.inline));
        clients.extend(self.consul_sd_configs.iter_mut().flatten().map(|sd| &mut sd.inline));
        clients.extend(self.docker_sd_configs.iter_mut().flatten().map(|sd| &mut sd.inline));
        clients.extend(self.ec2_sd_configs.iter_mut().flatten().map(|sd| &mut sd.inline));
        clients.extend(self.azure_sd_configs.iter_mut().flatten().map(|sd| &mut sd.inline));
        paths.into_iter().for_each(|path| join_folder(folder, path));
        clients.into_iter().for_each(|client| client.set_folder(folder));
    }
}
