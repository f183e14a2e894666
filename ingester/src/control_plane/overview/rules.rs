//! Rules at a glance: whether the cluster evaluates them, and which rulers share the work.

use std::collections::BTreeMap;

use proto::meta::{ReportAnswer, RulerReport};
use serde::{Deserialize, Serialize};

use crate::control_plane::meta::scrapers::ClusterFeature;
use crate::control_plane::meta::table::Table;

/// The rulers of a cluster that has rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesOverview {
    /// Whether the cluster evaluates rules at all.
    pub is_enabled: bool,
    /// In the order of their names.
    pub rulers: Vec<RulerOverview>,
}

/// One ruler.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulerOverview {
    /// Its host and its port.
    pub name: String,
    /// Of how many rule groups, and tenants' notifications, it is the owner.
    pub units: u32,
}

impl RulesOverview {
    /// By the word of whoever leads the partition of the records; `None` when nobody has any rules.
    pub(super) fn new(table: &Table, reports: &BTreeMap<u64, ReportAnswer>) -> Option<Self> {
        // One that led before may not know yet that it does not.
        let told = reports.values().filter_map(|report| report.rules.as_ref());
        let told = told.max_by_key(|told| told.rulers.len())?;
        let ruler =
            |told: &RulerReport| RulerOverview { name: told.name.clone(), units: told.units };
        let is_enabled = table.enabled.contains(&ClusterFeature::Rules);
        Some(Self { is_enabled, rulers: told.rulers.iter().map(ruler).collect() })
    }
}
