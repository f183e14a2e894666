//! Applies the limits on the number and the memory of alerts to one rule, and reports a rule that exceeds them.

use std::sync::Arc;

use alerting::alert::Alert;
use alerting::evaluation::EvaluatedAlerts;
use alerting::group::AlertingRule;
use chassis::problems::{ProblemKind, with_tenants};
use model::Failure;

use super::{RuleEvaluation, RuleState};
use crate::dispatch::alert_memory::Growth;

impl RuleEvaluation<'_> {
    /// Returns the number of new alerts. If they do not fit, they are removed from `evaluated`. The other changes remain,
    /// because alerts have to end for the rule to fit again.
    pub(super) fn admit(
        &self,
        rule: &AlertingRule,
        owner: &str,
        state: &mut RuleState,
        evaluated: &mut EvaluatedAlerts,
    ) -> Result<usize, Failure> {
        let store = &self.runner.alerts;
        let new = evaluated.alerts.keys().filter(|it| !state.alerts.contains_key(it)).count();
        let admitted = store
            .check_rule_count(&self.group.id.tenant, new, evaluated.alerts.len())
            .and_then(|()| self.claim_memory(owner, state, evaluated));
        let Err(failure) = admitted else {
            state.refusal = None;
            return Ok(new);
        };
        self.report_refusal(rule, state);
        evaluated.alerts.retain(|it, _| state.alerts.contains_key(it));
        evaluated.changed.retain(|it| state.alerts.contains_key(it));
        evaluated.series = evaluated.alerts.values().flat_map(Alert::series).collect();
        self.claim_memory(owner, state, evaluated)?;
        Err(failure)
    }

    fn claim_memory(
        &self,
        owner: &str,
        state: &mut RuleState,
        evaluated: &EvaluatedAlerts,
    ) -> Result<(), Failure> {
        let memory = &self.runner.alerts.memory;
        let bytes: usize = evaluated.alerts.values().map(Alert::memory_bytes).sum();
        let has_new = evaluated.alerts.keys().any(|it| !state.alerts.contains_key(it));
        let growth = if has_new { Growth::Alerts } else { Growth::Texts };
        let claim = memory.claim(owner, bytes, growth);
        let claim = claim.ok_or_else(|| memory.refusal(owner, evaluated.alerts.len()))?;
        state.memory = (bytes > 0).then(|| Arc::new(claim));
        Ok(())
    }

    /// With multi-tenancy, the problem omits the rule's name, since other tenants may see it.
    pub(super) fn report_refusal(&self, rule: &AlertingRule, state: &mut RuleState) {
        let text = "exceeds a limit on alerts, and its new ones are refused; see its error in /api/v1/rules or in the log, and \
                    aggregate in its expression";
        let id = &self.group.id;
        let message = match self.runner.config.tenancy_enabled {
            true => with_tenants(&format!("a rule {text}"), std::slice::from_ref(&id.tenant)),
            false => format!("the rule {} of {} {text}", rule.name, id.namespace),
        };
        let problems = &self.runner.context.problems;
        let problem =
            state.refusal.get_or_insert_with(|| problems.handle(ProblemKind::AlertsRefused));
        problem.report(Some(message));
    }
}
