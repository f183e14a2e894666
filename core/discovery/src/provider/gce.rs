//! Targets that are Google Compute Engine instances: one for each instance of a zone that has a network interface.

use std::time::Duration;

use client::api::{build_url, read_json};
use config::sections::discovery::cloud::Gce;

use super::cloud::{CloudApi, check_listing, proxy_from_environment};
use super::{Environment, Listing, Refreshed, period};
use crate::group::TargetGroup;

mod credential;
mod instance;

use credential::GoogleCredential;
use instance::Page;

/// Lists the instances of a zone.
#[derive(Debug)]
pub(crate) struct GceInstances {
    settings: Gce,
    endpoint: String,
    api: CloudApi<GoogleCredential>,
}

impl GceInstances {
    pub(crate) fn new(
        settings: &Gce,
        environment: &Environment,
    ) -> Result<Refreshed<Self>, String> {
        let domain =
            environment.variable("GOOGLE_CLOUD_UNIVERSE_DOMAIN").unwrap_or("googleapis.com");
        let endpoint = environment
            .variable("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE")
            .map_or_else(|| format!("https://compute.{domain}/compute/v1"), str::to_owned);
        let client = environment.client(&proxy_from_environment())?;
        let api = CloudApi::new(client.clone(), GoogleCredential::new(client, environment)?);
        let interval = period(settings.refresh_interval, Duration::from_secs(60));
        Ok(Refreshed { listing: Self { settings: settings.clone(), endpoint, api }, interval })
    }

    async fn page(&self, token: &str) -> Result<Page, String> {
        let Gce { project, zone, filter, .. } = &self.settings;
        let path = ["projects", &project.0, "zones", &zone.0, "instances"];
        let filter = filter.as_deref().unwrap_or_default();
        let query = [("prettyPrint", "false"), ("filter", filter), ("pageToken", token)];
        read_json(&mut self.api.get(build_url(&self.endpoint, &path, &query)?).await?).await
    }
}

impl Listing for GceInstances {
    async fn list(&mut self) -> Result<Vec<TargetGroup>, String> {
        let (project, zone) = (&self.settings.project.0, &self.settings.zone.0);
        let context =
            |reason| format!("cannot list the instances of {project} in {zone}: {reason}");
        let (mut targets, mut token) = (Vec::new(), String::new());
        for pages in 1.. {
            let page = self.page(&token).await.map_err(context)?;
            targets.extend(page.items.iter().filter_map(|it| it.labels(&self.settings)));
            token = page.next_page_token;
            if token.is_empty() {
                break;
            }
            check_listing(pages, targets.len()).map_err(context)?;
        }
        let source = format!("GCE_{project}_{zone}");
        Ok(vec![TargetGroup { source, targets, ..TargetGroup::default() }])
    }
}

#[cfg(test)]
mod tests;
