//! Scraping at a glance: whether the cluster does it, and which gateways have jobs.

use std::collections::{BTreeMap, BTreeSet};

use proto::meta::ReportAnswer;
use serde::{Deserialize, Serialize};

/// The gateways that have scrape jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrapingOverview {
    /// Whether the cluster scrapes at all.
    pub is_enabled: bool,
    /// In the order of their names.
    pub gateways: Vec<GatewayOverview>,
}

/// One gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayOverview {
    /// Its host and its port.
    pub name: String,
    /// Equal for gateways with equal scrape jobs.
    pub jobs: String,
}

impl ScrapingOverview {
    /// By the word of the meta group's leader; `None` when no gateway has jobs.
    #[must_use]
    pub fn new(is_enabled: bool, reports: &BTreeMap<u64, ReportAnswer>) -> Option<Self> {
        // One that led before may not know yet that it does not.
        let told = reports.values().map(|report| &report.scrapers).max_by_key(|told| told.len())?;
        let gateway = |told: &proto::meta::ScrapingGateway| GatewayOverview {
            name: told.name.clone(),
            jobs: format!("{:016x}", told.jobs),
        };
        let gateways: Vec<GatewayOverview> = told.iter().map(gateway).collect();
        (!gateways.is_empty()).then_some(Self { is_enabled, gateways })
    }

    /// Whether all gateways have the same jobs.
    #[must_use]
    pub fn agrees(&self) -> bool {
        self.gateways.iter().map(|gateway| &gateway.jobs).collect::<BTreeSet<_>>().len() <= 1
    }
}
