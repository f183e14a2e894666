//! What is known of each kind and object, as `/api/v1/status/kubernetes` shows it and as processes send it to each other.

use std::collections::BTreeMap;

use alerting::kubernetes::RejectedObjects;
use chassis::access::Scope;
use config::ConfigFile;
use serde::{Deserialize, Serialize};

use crate::catalog::shortened;
use crate::object::{Kind, ObjectId};

/// The kinds and objects that one process reads, or several together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesStatus {
    /// Whether the configuration has `kubernetes_resources`.
    pub enabled: bool,
    pub(crate) kinds: Vec<KindStatus>,
    pub(crate) objects: Vec<ObjectStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KindStatus {
    pub(crate) kind: Kind,
    pub(crate) state: KindState,
    pub(crate) error: String,
    /// Whether the kind is unsupported or disabled, and is listed only to report its objects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ignored: bool,
}

/// From best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KindState {
    Listed,
    NotInstalled,
    Pending,
    Forbidden,
    Failing,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ObjectStatus {
    #[serde(flatten)]
    pub(crate) id: ObjectId,
    pub(crate) state: ObjectState,
    pub(crate) error: String,
    pub(crate) warnings: Vec<String>,
    pub(crate) jobs: usize,
    pub(crate) groups: usize,
    /// `None` without tenancy, or while it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tenant: Option<String>,
}

/// From best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ObjectState {
    Active,
    /// Invalid, and its last valid version is still used.
    Outdated,
    Invalid,
    Unsupported,
}

impl ObjectState {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Outdated => "outdated",
            Self::Invalid => "invalid",
            Self::Unsupported => "unsupported",
        }
    }
}

impl KindStatus {
    pub(crate) fn new(kind: Kind, state: KindState, error: String, file: &ConfigFile) -> Self {
        Self { kind, state, error, ignored: kind.unsupported_reason(file).is_some() }
    }

    /// Whether objects may be missing or out of date. That does not matter for an ignored kind.
    pub(crate) fn is_failing(&self) -> bool {
        self.state >= KindState::Pending && !self.ignored
    }
}

impl KubernetesStatus {
    /// Joins reports. Where they differ, the worst state is shown.
    #[must_use]
    pub fn merged(reports: impl IntoIterator<Item = Self>) -> Self {
        let mut enabled = false;
        let mut kinds = BTreeMap::<Kind, KindStatus>::new();
        let mut objects = BTreeMap::<ObjectId, ObjectStatus>::new();
        for report in reports {
            enabled |= report.enabled;
            for kind in report.kinds {
                if kinds.get(&kind.kind).is_none_or(|known| kind.state > known.state) {
                    kinds.insert(kind.kind, kind);
                }
            }
            for object in report.objects {
                if objects.get(&object.id).is_none_or(|known| object.state > known.state) {
                    objects.insert(object.id.clone(), object);
                }
            }
        }
        Self {
            enabled,
            kinds: kinds.into_values().collect(),
            objects: objects.into_values().collect(),
        }
    }

    /// Marks the PrometheusRule objects that the ruler cannot store. An object's own error comes first.
    pub(crate) fn reject_rules(&mut self, rejected: &RejectedObjects) {
        for object in self.objects.iter_mut().filter(|it| it.id.kind == Kind::PrometheusRule) {
            let key = format!("{}/{}", object.id.namespace, object.id.name);
            let Some(rejected) = rejected.get(&key) else { continue };
            if object.state == ObjectState::Active {
                (object.state, object.error) = (ObjectState::Outdated, shortened(&rejected.reason));
            }
            if !rejected.has_groups {
                (object.state, object.groups) = (ObjectState::Invalid, 0);
            }
        }
    }

    /// Removes what a login with this scope may not see.
    pub fn restrict(&mut self, scope: &Scope) {
        let Scope::Listed(tenants) = scope else { return };
        let is_visible = |name: &str| tenants.iter().any(|tenant| tenant.as_str() == name);
        self.objects.retain(|object| object.tenant.as_deref().is_some_and(is_visible));
        // They name the API server, the service account and other namespaces.
        self.kinds.iter_mut().for_each(|kind| kind.error.clear());
    }

    /// The message of the problem if a kind cannot be read.
    pub(crate) fn kind_problem(&self) -> Option<String> {
        let KindStatus { kind, error, .. } = self.kinds.iter().find(|kind| kind.is_failing())?;
        let reason = if error.is_empty() { "the first list is not complete" } else { error };
        Some(format!("{kind} objects may be missing or out of date: {reason}"))
    }

    /// The message of the problem if an object is not in effect.
    pub(crate) fn object_problem(&self) -> Option<String> {
        let mut rejected = self.objects.iter().filter(|it| it.state != ObjectState::Active);
        let ObjectStatus { id, error, .. } = rejected.next()?;
        Some(match rejected.count() {
            0 => format!("{id} is not in effect: {error}"),
            count => format!("{id} and {count} more are not in effect; the first: {error}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use model::TenantId;
    use serde_json::{Value, json};

    use super::*;

    fn object(name: &str, state: &str, tenant: Option<&str>) -> Value {
        json!({
            "kind": "Probe", "namespace": "shop", "name": name, "state": state, "error": "why",
            "warnings": [], "jobs": 1, "groups": 0, "tenant": tenant,
        })
    }

    fn report(state: &str, objects: &[Value]) -> KubernetesStatus {
        let kinds = json!([{ "kind": "Probe", "state": state, "error": state }]);
        serde_json::from_value(json!({ "enabled": true, "kinds": kinds, "objects": objects }))
            .unwrap()
    }

    #[test]
    fn the_worst_state_of_any_process_is_shown() {
        let merged = KubernetesStatus::merged([
            report("listed", &[object("a", "invalid", None), object("b", "active", None)]),
            report("forbidden", &[object("a", "outdated", None)]),
            KubernetesStatus::default(),
        ]);
        let objects = [object("a", "invalid", None), object("b", "active", None)];
        assert_eq!(merged, report("forbidden", &objects));
        assert_eq!(merged.object_problem().unwrap(), "Probe shop/a is not in effect: why");
        assert!(merged.kind_problem().unwrap().ends_with("out of date: forbidden"));
        assert_eq!(report("not_installed", &[]).kind_problem(), None);
    }

    #[test]
    fn a_login_sees_only_the_objects_of_its_tenants() {
        let objects = [("a", Some("own")), ("b", Some("other")), ("c", None)];
        let mut status = report("failing", &objects.map(|(name, it)| object(name, "active", it)));
        status.restrict(&Scope::All);
        assert_eq!(status.objects.len(), 3);
        status.restrict(&Scope::Listed(vec![TenantId::new("own").unwrap()]));
        assert_eq!(status.objects.iter().map(|it| &*it.id.name).collect::<Vec<_>>(), ["a"]);
        assert_eq!(status.kinds[0].error, "");
    }
}
