//! Targets that are virtual machines of Amazon: one for each that has an address in its network.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use config::sections::client::Http;
use config::sections::discovery::aws::Ec2;
use serde::de::DeserializeOwned;
use tracing::debug;

use super::{Environment, Listing, Refreshed};
use crate::group::TargetGroup;

mod answer;
mod api;

use answer::{Instances, Zones};
use api::Api;

/// The version of the API in which requests and answers are.
const VERSION: &str = "2016-11-15";

const PORT: u16 = 80;
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// The most machines that one answer can have.
const PAGE_INSTANCES: &str = "1000";

/// Lists the machines of a region.
#[derive(Debug)]
pub(crate) struct Ec2Instances {
    settings: Ec2,
    api: Api,
    /// The ids of zones, whose names differ from one account to the other. Asked for once.
    zones: Option<HashMap<String, String>>,
}

impl Ec2Instances {
    /// # Errors
    /// When the HTTP client's settings do not work.
    pub(crate) fn new(
        settings: &Http<Ec2>,
        environment: &Environment,
    ) -> Result<Refreshed<Self>, String> {
        let api = Api::new(settings, environment)?;
        let settings = settings.own.clone();
        let interval = settings
            .refresh_interval
            .map_or(REFRESH_INTERVAL, |interval| Duration::from_millis(interval.ms.unsigned_abs()));
        Ok(Refreshed { listing: Self { settings, api, zones: None }, interval })
    }

    async fn describe<T: DeserializeOwned>(
        &self,
        action: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<T, String> {
        let mut form = BTreeMap::from([("Action", action), ("Version", VERSION)]);
        form.extend(parameters.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        let answer = self.api.call(&form).await.map_err(|reason| format!("{action}: {reason}"))?;
        quick_xml::de::from_reader(&*answer).map_err(|error| format!("{action}: {error}"))
    }

    fn filters(&self) -> BTreeMap<String, String> {
        let filters = self.settings.filters.iter().flatten().enumerate();
        let parameters = filters.flat_map(|(i, filter)| {
            let (filter, i) = (&filter.0, i + 1);
            let name = (format!("Filter.{i}.Name"), filter.name.clone().unwrap_or_default());
            let values = filter.values.iter().flatten().enumerate();
            let values = values
                .map(move |(j, value)| (format!("Filter.{i}.Value.{}", j + 1), value.clone()));
            std::iter::once(name).chain(values)
        });
        parameters.collect()
    }
}

impl Listing for Ec2Instances {
    async fn list(&mut self) -> Result<Vec<TargetGroup>, String> {
        let region = self.api.region().await?;
        if self.zones.is_none() {
            match self.describe::<Zones>("DescribeAvailabilityZones", &BTreeMap::new()).await {
                Ok(zones) => self.zones = Some(zones.ids()),
                // It needs a permission of its own; machines are found without it, too.
                Err(reason) => debug!(reason, "failed to look up availability zone IDs"),
            }
        }
        let mut parameters = self.filters();
        parameters.insert("MaxResults".to_owned(), PAGE_INSTANCES.to_owned());
        let (mut targets, port) = (Vec::new(), self.settings.port.unwrap_or(PORT));
        loop {
            let page: Instances = self.describe("DescribeInstances", &parameters).await?;
            targets.extend(page.targets(&region, port, self.zones.as_ref()));
            let Some(next) = page.next_token.filter(|token| !token.is_empty()) else { break };
            parameters.insert("NextToken".to_owned(), next);
        }
        Ok(vec![TargetGroup { source: region, targets, ..TargetGroup::default() }])
    }
}

#[cfg(test)]
mod tests;
