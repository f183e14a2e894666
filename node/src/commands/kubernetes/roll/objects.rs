//! The fields of a StatefulSet and its pods that a rollout depends on.

use std::collections::BTreeMap;

use alerting::unit_test::parse_time;
use model::TimestampMs;
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ObjectMeta {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) resource_version: String,
    generation: i64,
    deletion_timestamp: Option<String>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct StatefulSet {
    metadata: ObjectMeta,
    spec: StatefulSetSpec,
    #[serde(default)]
    status: StatefulSetStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatefulSetSpec {
    replicas: u32,
    min_ready_seconds: u32,
    ordinals: Ordinals,
    selector: LabelSelector,
    update_strategy: UpdateStrategy,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Ordinals {
    start: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LabelSelector {
    match_labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct UpdateStrategy {
    r#type: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatefulSetStatus {
    observed_generation: i64,
    update_revision: Option<String>,
}

impl StatefulSet {
    pub(super) fn is_updated_on_delete(&self) -> bool {
        self.spec.update_strategy.r#type == "OnDelete"
    }

    /// A label selector that matches at least its pods.
    pub(super) fn selector(&self) -> String {
        let labels = self.spec.selector.match_labels.iter();
        labels.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
    }

    /// The names of the pods that it should have, highest ordinal first.
    pub(super) fn pod_names(&self) -> impl Iterator<Item = String> {
        let start = self.spec.ordinals.start;
        let ordinals = start..start.saturating_add(self.spec.replicas);
        ordinals.rev().map(|ordinal| format!("{}-{ordinal}", self.metadata.name))
    }

    /// The revision of its pod template, once the controller has seen the latest change.
    pub(super) fn revision(&self) -> Option<&str> {
        let is_observed = self.status.observed_generation >= self.metadata.generation;
        self.status.update_revision.as_deref().filter(|_| is_observed)
    }

    pub(super) fn min_ready_ms(&self) -> i64 {
        i64::from(self.spec.min_ready_seconds) * 1000
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct PodList {
    pub(super) items: Vec<Pod>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Pod {
    pub(super) metadata: ObjectMeta,
    #[serde(default)]
    status: PodStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    conditions: Vec<PodCondition>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodCondition {
    r#type: String,
    status: String,
    last_transition_time: Option<String>,
}

impl Pod {
    pub(super) fn revision(&self) -> Option<&str> {
        self.metadata.labels.get("controller-revision-hash").map(String::as_str)
    }

    pub(super) const fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.ready_condition().is_some()
    }

    /// When it became ready, if it is ready and that time is known.
    pub(super) fn ready_since_ms(&self) -> Option<TimestampMs> {
        parse_time(self.ready_condition()?.last_transition_time.as_deref()?)
    }

    fn ready_condition(&self) -> Option<&PodCondition> {
        self.status.conditions.iter().find(|it| it.r#type == "Ready" && it.status == "True")
    }
}
