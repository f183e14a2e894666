//! The rule groups of PrometheusRule objects, as the `kubernetes` crate hands them to the ruler.

mod enforced_label;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TenantId;

pub use self::enforced_label::{EnforcedLabel, EnforcementError};

/// What this process knows of the PrometheusRule objects that its configuration selects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum KubernetesRules {
    /// `prometheus.yml` has no `kubernetes_resources`.
    #[default]
    Disabled,
    /// There is no complete and current list, so the stored groups must not change.
    Pending,
    /// Every selected object, by namespace and name. `None` is one whose tenant is not known, which keeps its stored groups.
    Listed(BTreeMap<(String, String), Option<Arc<RuleObject>>>),
}

/// A PrometheusRule, with the policy of its namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuleObject {
    /// `None` is the tenant of rule files.
    pub tenant: Option<TenantId>,
    /// Whether its namespace is trusted. The limits of the rule API apply to the others.
    pub is_trusted: bool,
    /// The rules already have it. Queries in templates are computed, so the ruler adds it when it evaluates them.
    pub enforced_label: Option<EnforcedLabel>,
    /// An invalid object has no `groups`. It keeps its stored ones, unless they have more access than the policy allows.
    pub is_invalid: bool,
    /// By name, each as [`RuleGroup::to_yaml`](crate::group::RuleGroup::to_yaml) writes it.
    pub groups: BTreeMap<String, String>,
}

/// The valid objects that a ruler cannot store, by `NAMESPACE/NAME`.
pub type RejectedObjects = BTreeMap<String, RejectedObject>;

/// A PrometheusRule that exceeds a limit, needs a disabled PromQL feature, or whose rule namespace is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedObject {
    /// The cause and the remedy.
    pub reason: String,
    /// Whether the groups of an earlier version are still evaluated.
    pub has_groups: bool,
}

impl RuleObject {
    /// The number of its rule groups.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }
}
