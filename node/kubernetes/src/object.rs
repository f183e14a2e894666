//! The operator's objects, what they refer to, and why one cannot be used.

use std::fmt;

use config::ConfigFile;
use serde::{Deserialize, Serialize};

/// The message for a ScrapeConfig while that kind is not enabled.
pub(crate) const SCRAPE_CONFIG_DISABLED: &str = "this kind is not supported unless \
    kubernetes_resources.scrape_config_objects is true (in the Helm chart, kubernetesResources.scrapeConfigObjects)";

/// A resource of the Prometheus Operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// Scrapes the endpoints of services.
    ServiceMonitor,
    /// Scrapes pods.
    PodMonitor,
    /// Scrapes a prober for each of its targets.
    Probe,
    /// Has rule groups.
    PrometheusRule,
    /// Scrapes static or discovered targets, if `scrape_config_objects` is set.
    ScrapeConfig,
    /// Not supported.
    AlertmanagerConfig,
}

/// Identifies an object in a Kubernetes cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectId {
    /// Its kind.
    pub kind: Kind,
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

/// An object. Its `spec` is raw, because the API server accepts values that cannot be used.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Resource {
    pub(crate) id: ObjectId,
    pub(crate) spec: serde_json::Value,
}

/// What a valid object is translated into.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Translation<T> {
    pub(crate) value: T,
    /// What was ignored or restricted.
    pub(crate) warnings: Vec<String>,
}

/// Where a referenced value is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Store {
    Secret,
    ConfigMap,
}

/// A key of a Secret or ConfigMap, always in the namespace of the object that refers to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Reference {
    pub(crate) store: Store,
    pub(crate) name: String,
    pub(crate) key: String,
}

/// Why an object cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    #[error("{path}: {reason}")]
    Field { path: String, reason: String },
    #[error(
        "{path}: {reason}; to allow it, add the namespace to kubernetes_resources.trusted_namespaces \
         (in the Helm chart, kubernetesResources.trustedNamespaces)"
    )]
    Untrusted { path: String, reason: String },
    /// It cannot be read, or has no such key.
    #[error("key {:?} of {} {:?}: {reason}", reference.key, reference.store, reference.name)]
    Reference { reference: Reference, reason: String },
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 6] = [
        Self::ServiceMonitor,
        Self::PodMonitor,
        Self::Probe,
        Self::PrometheusRule,
        Self::ScrapeConfig,
        Self::AlertmanagerConfig,
    ];

    /// The version and the name of the resource in the API.
    pub(crate) const fn resource(self) -> (&'static str, &'static str) {
        match self {
            Self::ServiceMonitor => ("v1", "servicemonitors"),
            Self::PodMonitor => ("v1", "podmonitors"),
            Self::Probe => ("v1", "probes"),
            Self::PrometheusRule => ("v1", "prometheusrules"),
            Self::ScrapeConfig => ("v1alpha1", "scrapeconfigs"),
            Self::AlertmanagerConfig => ("v1alpha1", "alertmanagerconfigs"),
        }
    }

    /// Whether the ruler reads this kind. Gateways read the others.
    pub(crate) const fn is_for_ruler(self) -> bool {
        matches!(self, Self::PrometheusRule | Self::AlertmanagerConfig)
    }

    /// The field that has the scrape interval.
    pub(crate) const fn interval_field(self) -> &'static str {
        if matches!(self, Self::ScrapeConfig) { "scrapeInterval" } else { "interval" }
    }

    /// The reason and the remedy, if objects of this kind are only reported. Without `kubernetes_resources`, as in a check of
    /// manifests, no kind counts as disabled.
    pub(crate) fn unsupported_reason(self, file: &ConfigFile) -> Option<&'static str> {
        let section = file.sections().kubernetes_resources.as_ref();
        let is_disabled = section.is_some_and(|it| it.own.scrape_config_objects != Some(true));
        match self {
            Self::ScrapeConfig => is_disabled.then_some(SCRAPE_CONFIG_DISABLED),
            Self::AlertmanagerConfig => Some(
                "this kind is not supported; move its routes and receivers to alertmanager.yml",
            ),
            Self::ServiceMonitor | Self::PodMonitor | Self::Probe | Self::PrometheusRule => None,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}
