//! The operator's objects, what they refer to, and why one cannot be used.

use std::fmt;

use serde::{Deserialize, Serialize};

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
    /// Not supported.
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

    /// What to use instead, if this kind is not supported.
    pub(crate) const fn replacement(self) -> Option<&'static str> {
        match self {
            Self::ScrapeConfig => Some("move the job to scrape_configs in prometheus.yml"),
            Self::AlertmanagerConfig => Some("move its routes and receivers to alertmanager.yml"),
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
