//! Targets that are Azure virtual machines, including those of scale sets.
//!
//! Resource Manager lists machines without their addresses, so each network interface takes a request. These requests count
//! against the subscription's quota, and are therefore cached for about ten refreshes, as in Prometheus.

use std::collections::HashMap;
use std::time::Duration;

use chassis::jitter;
use client::api::{build_url, read_json};
use config::sections::client::Http;
use config::sections::discovery::cloud::Azure;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use model::relabel::LabelMap;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;
use url::Url;

use super::cloud::{CloudApi, check_listing};
use super::{Environment, Listing, Refreshed, check_targets, non_empty, period};
use crate::group::TargetGroup;

mod credential;
mod managed_identity;
mod resource;

use credential::AzureCredential;
use resource::{Interface, Page, Resource, resource_group};

const COMPUTE: &str = "Microsoft.Compute";
const MACHINES: &str = "virtualMachines";
const SCALE_SETS: &str = "virtualMachineScaleSets";

/// API versions.
const COMPUTE_VERSION: &str = "2024-03-01";
const NETWORK_VERSION: &str = "2023-05-01";
const SCALE_SET_NETWORK_VERSION: &str = "2018-10-01";

/// Concurrent requests for network interfaces.
const REQUESTS_MAX: usize = 16;

/// For how many refresh intervals a network interface is cached, on average.
const CACHED_INTERVALS: u32 = 10;

/// The URLs of an Azure environment.
#[derive(Debug, Clone, Copy)]
struct Cloud {
    authority: &'static str,
    resource_manager: &'static str,
    /// What access tokens are requested for.
    audience: &'static str,
}

/// Lists the machines of a subscription or resource group.
#[derive(Debug)]
pub(crate) struct AzureMachines {
    settings: Azure,
    endpoint: String,
    api: CloudApi<AzureCredential>,
    interval: Duration,
    /// By ID, with the time at which they expire.
    interfaces: Mutex<HashMap<String, (Interface, Instant)>>,
}

impl Cloud {
    fn new(name: Option<&str>) -> Result<Self, String> {
        match name.map(str::to_ascii_lowercase).as_deref() {
            None | Some("azurepubliccloud" | "azurecloud" | "azuregermancloud") => Ok(Self {
                authority: "https://login.microsoftonline.com",
                resource_manager: "https://management.azure.com",
                audience: "https://management.core.windows.net/",
            }),
            Some("azurechinacloud") => Ok(Self {
                authority: "https://login.chinacloudapi.cn",
                resource_manager: "https://management.chinacloudapi.cn",
                audience: "https://management.core.chinacloudapi.cn",
            }),
            Some("azureusgovernment" | "azureusgovernmentcloud") => Ok(Self {
                authority: "https://login.microsoftonline.us",
                resource_manager: "https://management.usgovcloudapi.net",
                audience: "https://management.core.usgovcloudapi.net",
            }),
            Some(_) => Err(format!(
                "unknown environment {:?}: use AzurePublicCloud, AzureChinaCloud or AzureUSGovernment",
                name.unwrap_or_default()
            )),
        }
    }
}

impl AzureMachines {
    pub(crate) fn new(
        settings: &Http<Azure>,
        environment: &Environment,
    ) -> Result<Refreshed<Self>, String> {
        let cloud = Cloud::new(non_empty(settings.own.environment.as_ref()))?;
        let credential = AzureCredential::new(settings, cloud, environment)?;
        let interval = period(settings.own.refresh_interval, Duration::from_secs(300));
        let listing = Self {
            settings: settings.own.clone(),
            endpoint: cloud.resource_manager.to_owned(),
            api: CloudApi::new(environment.client(&settings.inline)?, credential),
            interval,
            interfaces: Mutex::default(),
        };
        Ok(Refreshed { listing, interval })
    }

    fn url(&self, group: Option<&str>, resource: &[&str], version: &str) -> Result<Url, String> {
        let mut path = vec!["subscriptions", &self.settings.subscription_id.0];
        path.extend(group.into_iter().flat_map(|group| ["resourceGroups", group]));
        path.push("providers");
        path.extend(resource);
        build_url(&self.endpoint, &path, &[("api-version", version)])
    }

    /// Reads all pages of a list.
    async fn resources(&self, group: Option<&str>, path: &[&str]) -> Result<Vec<Resource>, String> {
        let context = |reason| format!("cannot list {}: {reason}", path.join("/"));
        let mut url = self.url(group, path, COMPUTE_VERSION)?;
        let (origin, mut resources) = (url.origin(), Vec::new());
        for pages in 1.. {
            let mut response = self.api.get(url).await.map_err(context)?;
            let page: Page = read_json(&mut response).await.map_err(context)?;
            resources.extend(page.value);
            if page.next_link.is_empty() {
                break;
            }
            check_listing(pages, resources.len()).map_err(context)?;
            // The request carries the access token.
            let next = Url::parse(&page.next_link).ok().filter(|next| next.origin() == origin);
            url = next.ok_or_else(|| context("nextLink points to another server".to_owned()))?;
        }
        Ok(resources)
    }

    async fn machines(&self) -> Result<Vec<Resource>, String> {
        let group = non_empty(self.settings.resource_group.as_ref());
        let mut machines = self.resources(group, &[COMPUTE, MACHINES]).await?;
        let mut scale_sets = self.resources(group, &[COMPUTE, SCALE_SETS]).await?;
        // The members of a flexible scale set are in the first list, and only there with their interfaces.
        scale_sets.retain(|scale_set| !scale_set.is_flexible());
        for Resource { id, name, .. } in scale_sets {
            let path = [COMPUTE, SCALE_SETS, &name, MACHINES];
            for mut machine in self.resources(Some(resource_group(&id)?), &path).await? {
                machine.scale_set = Some(name.clone());
                machines.push(machine);
            }
            check_targets(machines.len())?;
        }
        Ok(machines)
    }

    /// `None` if it does not exist.
    async fn interface(&self, machine: &Resource, id: &str) -> Result<Option<Interface>, String> {
        if let Some((interface, _)) = self.interfaces.lock().get(id) {
            return Ok(Some(interface.clone()));
        }
        let (mut path, version) = match &machine.scale_set {
            None => (vec!["Microsoft.Network"], NETWORK_VERSION),
            Some(name) => (
                vec![COMPUTE, SCALE_SETS, name, MACHINES, &machine.instance_id],
                SCALE_SET_NETWORK_VERSION,
            ),
        };
        path.extend(["networkInterfaces", id.rsplit('/').next().unwrap_or_default()]);
        let mut url = self.url(Some(resource_group(id)?), &path, version)?;
        url.query_pairs_mut().append_pair("$expand", "IPConfigurations/PublicIPAddress");
        let mut response = self.api.get(url).await?;
        if response.status == StatusCode::NOT_FOUND {
            warn!(id, "skipping an Azure machine whose network interface does not exist");
            return Ok(None);
        }
        let interface: Interface = read_json(&mut response).await?;
        // A machine that is started must become a target at the next refresh.
        if interface.is_in_use() {
            let expires = Instant::now() + jitter::spread(self.interval * CACHED_INTERVALS);
            self.interfaces.lock().insert(id.to_owned(), (interface.clone(), expires));
        }
        Ok(Some(interface))
    }

    /// `None` if the machine is deallocated, or has no primary interface.
    async fn target(&self, machine: Resource) -> Result<Option<LabelMap>, String> {
        for id in machine.interface_ids() {
            let context = |reason| format!("cannot get the network interface {id}: {reason}");
            let Some(interface) = self.interface(&machine, id).await.map_err(context)? else {
                break;
            };
            let Some(properties) = interface.properties else { continue };
            match (properties.primary, properties.ip_configurations.first()) {
                (None, _) => break,
                (Some(true), Some(ip)) => return machine.labels(ip, &self.settings).map(Some),
                _ => {}
            }
        }
        Ok(None)
    }
}

impl Listing for AzureMachines {
    async fn list(&mut self) -> Result<Vec<TargetGroup>, String> {
        self.interfaces.get_mut().retain(|_, (_, expires)| Instant::now() < *expires);
        let targets = stream::iter(self.machines().await?).map(|machine| self.target(machine));
        let targets: Vec<_> = targets.buffered(REQUESTS_MAX).try_collect().await?;
        let targets = targets.into_iter().flatten().collect();
        Ok(vec![TargetGroup { source: "Azure".to_owned(), targets, ..TargetGroup::default() }])
    }
}

#[cfg(test)]
mod tests;
