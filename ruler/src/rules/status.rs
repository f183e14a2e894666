//! How rules are: what each ruler knows of its own groups, and tells the others when somebody asks one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use alerting::alert::{Alert, AlertState};
use cluster::records::{Records, RulerLease};
use model::{Failure, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::question::RulerQuestion;
use crate::records::packed::{pack, unpack};
use crate::rules::orphans::place_of;
use crate::rules::schedule::Schedule;

/// Longest wait for other rulers; one that is silent has three seconds. What it owns is shown as it is recorded then.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Groups by the keys of their records.
pub(crate) type GroupStatuses = BTreeMap<String, GroupStatus>;

/// How a group is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct GroupStatus {
    /// When its last evaluation began.
    pub(crate) evaluated_ms: Option<TimestampMs>,
    /// How long that took, in seconds.
    pub(crate) took_s: f64,
    /// By their keys.
    pub(crate) rules: BTreeMap<String, RuleStatus>,
}

/// How a rule is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct RuleStatus {
    /// When its last evaluation began; `None` if nobody knows of any.
    pub(crate) evaluated_ms: Option<TimestampMs>,
    /// How long that took, in seconds.
    pub(crate) took_s: f64,
    /// Why that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// The highest state of its alerts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<AlertState>,
    /// Those that are pending or firing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) alerts: Vec<Alert>,
}

/// What is known of all groups of a tenant.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TenantStatus {
    pub(crate) groups: GroupStatuses,
    /// Which rulers have not answered, and why.
    pub(crate) warnings: Vec<String>,
}

impl Schedule {
    /// How the groups are that this process owns. Those whose alerts it has not restored yet are left out, so that they are
    /// shown as recorded.
    pub(crate) fn statuses(&self, tenant: &TenantId) -> GroupStatuses {
        let own = self.owned().into_iter().filter(|(group, _)| group.id.tenant == *tenant);
        let status = own.filter_map(|(group, owned)| {
            let state = owned.state();
            if state.rules.len() < state.group.rule_keys.len() {
                return None;
            }
            let rules = state.group.rule_keys.iter().zip(&state.rules).map(|(key, rule)| {
                let active = rule.alerts.values().filter(|it| it.state != AlertState::Inactive);
                let status = RuleStatus {
                    evaluated_ms: rule.evaluated_ms,
                    took_s: rule.took.as_secs_f64(),
                    error: rule.error.clone(),
                    state: rule.alert_state(),
                    alerts: active.cloned().collect(),
                };
                (key.clone(), status)
            });
            let (evaluated_ms, took_s) = (state.evaluated_ms, state.took.as_secs_f64());
            let status = GroupStatus { evaluated_ms, took_s, rules: rules.collect() };
            Some((group.unit.to_string(), status))
        });
        status.collect()
    }
}

impl TenantStatus {
    /// Asks everybody. `own` is what this process knows itself.
    pub(crate) async fn ask(own: GroupStatuses, lease: &dyn RulerLease, tenant: &TenantId) -> Self {
        let mut status = Self { groups: own, warnings: vec![] };
        let question = pack(&RulerQuestion::Groups(tenant.to_string()));
        let Ok(answers) = tokio::time::timeout(ANSWER_TIMEOUT, lease.ask(question)).await else {
            status.warnings.push("timed out waiting for other rulers".to_owned());
            return status;
        };
        for (name, answer) in answers {
            match answer.and_then(|answer| unpack::<GroupStatuses>(&answer)) {
                Ok(groups) => status.groups.extend(groups),
                Err(failure) => status.warnings.push(format!("{name} did not respond: {failure}")),
            }
        }
        status
    }

    /// Has the alerts of groups of which nobody tells be as they are recorded.
    ///
    /// # Errors
    /// When the records cannot be read.
    pub(crate) async fn add_recorded(
        &mut self,
        records: &dyn Records,
        tenant: &TenantId,
    ) -> Result<(), Failure> {
        let prefix = alerting::record_key::prefix("alert", &[tenant.as_str()]);
        let mut recorded = GroupStatuses::new();
        for record in records.read(&prefix).await?.records {
            let Some((group, rule_key)) = place_of(&record.key) else { continue };
            let (unit, alert) = (group.unit(), unpack::<Alert>(&record.value));
            let Ok(alert) = alert else { continue };
            if self.groups.contains_key(&unit) {
                continue;
            }
            let rule = recorded.entry(unit).or_default().rules.entry(rule_key).or_default();
            rule.state = rule.state.max(Some(alert.state));
            if alert.state != AlertState::Inactive {
                rule.alerts.push(alert);
            }
        }
        self.groups.extend(recorded);
        Ok(())
    }
}
