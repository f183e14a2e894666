//! The rules, alerts and scrape targets of a server, together called its inventory.
//!
//! Thanos components send it over gRPC, and all others over Prometheus' HTTP API. [`MergedInventory`] adds external labels,
//! filters and deduplicates. A request never asks a server for its own sources.

pub(crate) mod entries;
mod merged;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use chassis::form::Form;
use cluster::rule_filter::{RuleFilter, RuleKindFilter};
use model::{Failure, Labels, Matcher};
use promql::account::Account;
use url::form_urlencoded::Serializer;

use self::entries::{Alert, Group, Target};
pub use self::merged::{InventoryOrigin, MergedInventory};
use crate::charge::Charge;
use crate::query_api::Api;
pub use crate::query_api::inventory::InventoryReader;
use crate::{Endpoint, Source, SourceError, SourceType};

/// A list, and what a request selects of it.
#[derive(Debug)]
pub enum InventoryQuery {
    /// `/api/v1/rules`.
    Rules(RuleFilter),
    /// `/api/v1/alerts`.
    Alerts,
    /// `/api/v1/targets`.
    Targets {
        /// In lower case.
        state: String,
        /// Empty for all pools.
        pool: String,
    },
}

/// The request to one server.
#[derive(Debug, Clone, Copy)]
pub struct InventoryRequest<'a> {
    /// The server may ignore its filters.
    pub query: &'a InventoryQuery,
    /// `None` for this cluster.
    pub source: Option<&'a Source>,
    /// Is charged for the response.
    pub account: &'a Account,
}

/// The response of one server.
#[derive(Debug)]
pub struct Inventory {
    groups: Vec<Group>,
    alerts: Vec<Alert>,
    targets: Vec<Target>,
    /// The server's external labels, which its entries may lack.
    pub(crate) labels: Labels,
    /// The server's own warnings.
    pub warnings: Vec<String>,
    charge: Charge,
}

impl InventoryQuery {
    /// The query of a request for `path`, which is one of the three routes.
    ///
    /// # Errors
    /// When a parameter is invalid.
    pub fn read(path: &str, form: Form) -> Result<Self, Failure> {
        match path.rsplit('/').next() {
            Some("rules") => Ok(Self::Rules(RuleFilter::read(&form.whole()?)?)),
            Some("alerts") => form.whole().map(|_| Self::Alerts),
            _ => Ok(Self::Targets {
                state: form.first("state").to_lowercase(),
                pool: form.first("scrapePool").to_owned(),
            }),
        }
    }

    /// The values of `match[]`.
    #[must_use]
    pub fn selectors(&self) -> &[Vec<Matcher>] {
        match self {
            Self::Rules(filter) => &filter.selectors,
            _ => &[],
        }
    }

    /// Whether it selects the targets that are "active", or "dropped".
    pub(crate) fn shows_targets(&self, wanted: &str) -> bool {
        matches!(self, Self::Targets { state, .. } if ["", "any", wanted].contains(&state.as_str()))
    }
}

impl InventoryRequest<'_> {
    /// The path and query of the HTTP request.
    #[must_use]
    pub fn target(self) -> String {
        let (route, parameters) = self.route();
        let query = Serializer::new(String::new()).extend_pairs(parameters).finish();
        format!("/api/v1/{route}?{query}")
    }

    /// Whether the HTTP response lists rule groups. In Thanos Query, only an alert's rule tells which store it is from.
    pub(crate) fn reads_groups(self) -> bool {
        match self.query {
            InventoryQuery::Rules(_) => true,
            InventoryQuery::Alerts => self.source.is_some_and(|it| it.kind == SourceType::QueryApi),
            InventoryQuery::Targets { .. } => false,
        }
    }

    /// The route below `/api/v1/`, and the filters that depend neither on external labels nor on other servers.
    pub(crate) fn route(self) -> (&'static str, Vec<(&'static str, String)>) {
        let (route, parameters) = match self.query {
            InventoryQuery::Rules(filter) => {
                let kind = match filter.kind {
                    RuleKindFilter::Any => "",
                    RuleKindFilter::Alerting => "alert",
                    RuleKindFilter::Recording => "record",
                };
                // With a source's `match`, the alerts decide whether a rule is shown.
                let excludes =
                    filter.excludes_alerts && self.source.is_none_or(|it| it.matchers.is_empty());
                (
                    "rules",
                    vec![("type", kind), ("exclude_alerts", if excludes { "true" } else { "" })],
                )
            }
            InventoryQuery::Alerts if self.reads_groups() => ("rules", vec![("type", "alert")]),
            InventoryQuery::Alerts => ("alerts", vec![]),
            InventoryQuery::Targets { state, pool } => {
                ("targets", vec![("state", state.as_str()), ("scrapePool", pool.as_str())])
            }
        };
        let set = parameters.into_iter().filter(|(_, value)| !value.is_empty());
        (route, set.map(|(name, value)| (name, value.to_owned())).collect())
    }
}

impl Inventory {
    pub(crate) fn new(account: &Account) -> Self {
        Self {
            groups: vec![],
            alerts: vec![],
            targets: vec![],
            labels: Labels::empty(),
            warnings: vec![],
            charge: Charge::new(account),
        }
    }

    pub(crate) fn push_group(&mut self, group: Group) -> Result<(), SourceError> {
        self.charge.grow(group.bytes())?;
        self.groups.push(group);
        Ok(())
    }

    pub(crate) fn push_alert(&mut self, alert: Alert) -> Result<(), SourceError> {
        self.charge.grow(alert.bytes())?;
        self.alerts.push(alert);
        Ok(())
    }

    pub(crate) fn push_target(&mut self, target: Target) -> Result<(), SourceError> {
        self.charge.grow(target.bytes())?;
        self.targets.push(target);
        Ok(())
    }
}

impl Endpoint {
    /// Fetches rules, alerts or targets. A list that the server lacks is empty.
    ///
    /// # Errors
    /// When the endpoint fails, or the request exceeds a limit.
    pub async fn fetch_inventory(
        &self,
        request: InventoryRequest<'_>,
    ) -> Result<Inventory, SourceError> {
        let api = Api { endpoint: self, account: request.account, base_url: None };
        let mut inventory = match self.samples() {
            Some(protocol) => protocol.inventory(self, request).await?,
            None => Box::pin(api.inventory(request)).await?,
        };
        inventory.labels = overlay(&inventory.labels, &self.labels);
        Ok(inventory)
    }
}

/// The labels of both. Those in `own` override those in `base`.
pub(crate) fn overlay(base: &Labels, own: &Labels) -> Labels {
    if base.is_empty() {
        return own.clone();
    }
    let pairs: BTreeMap<&str, &str> = base.iter().chain(own.iter()).collect();
    Labels::from_sorted(pairs, &mut vec![])
}
