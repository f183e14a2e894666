//! Rules at a glance: whether the cluster evaluates them, and which rulers share the work.

use std::collections::BTreeMap;

use proto::meta::{ReportAnswer, RulerReport};
use serde::{Deserialize, Serialize};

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
    #[must_use]
    pub fn new(is_enabled: bool, reports: &BTreeMap<u64, ReportAnswer>) -> Option<Self> {
        // One that led before may not know yet that it does not.
        let told = reports.values().filter_map(|report| report.rules.as_ref());
        let told = told.max_by_key(|told| told.rulers.len())?;
        let ruler =
            |told: &RulerReport| RulerOverview { name: told.name.clone(), units: told.units };
        Some(Self { is_enabled, rulers: told.rulers.iter().map(ruler).collect() })
    }
}
