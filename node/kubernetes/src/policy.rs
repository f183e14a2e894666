//! What the configuration allows and enforces for one object.

use std::collections::BTreeMap;
use std::time::Duration;

use config::ConfigFile;
use config::sections::kubernetes::{KubernetesResources, ServiceRole};
use model::TenantId;

/// The shortest interval of an untrusted job or rule group, so that it cannot occupy a gateway or a ruler.
pub(crate) const UNTRUSTED_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// What applies to one object. The default is untrusted, and has no limits.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Policy {
    /// Whether it may refer to files and select other namespaces.
    pub(crate) is_trusted: bool,
    /// The label that is set to the object's namespace.
    pub(crate) enforced_namespace_label: Option<String>,
    /// From `tenant_label`; `None` is the default tenant.
    pub(crate) tenant: Option<TenantId>,
    /// Otherwise the role is `endpoints`.
    pub(crate) uses_endpoint_slices: bool,
    /// The global limits of `prometheus.yml` by key, with `body_size_limit` in bytes. An absent key is no limit.
    pub(crate) limits: BTreeMap<&'static str, u64>,
}

/// The policies of all namespaces.
#[derive(Debug)]
pub(crate) struct Policies {
    trusted: Vec<String>,
    common: Policy,
}

impl Policies {
    /// `own_namespace` is trusted unless the file has `trusted_namespaces`.
    pub(crate) fn new(file: &ConfigFile, own_namespace: Option<String>) -> Self {
        let default = KubernetesResources::default();
        let section = file.sections().kubernetes_resources.as_ref().map_or(&default, |it| &it.own);
        let label = section.enforced_namespace_label.clone();
        let common = Policy {
            enforced_namespace_label: label.filter(|label| !label.is_empty()),
            uses_endpoint_slices: section.service_discovery_role != Some(ServiceRole::Endpoints),
            limits: limits(file),
            ..Policy::default()
        };
        let trusted = section.trusted_namespaces.clone();
        Self { trusted: trusted.unwrap_or_else(|| Vec::from_iter(own_namespace)), common }
    }

    pub(crate) fn of(&self, namespace: &str, tenant: Option<TenantId>) -> Policy {
        let is_trusted = self.trusted.iter().any(|name| name == namespace);
        Policy { is_trusted, tenant, ..self.common.clone() }
    }
}

fn limits(file: &ConfigFile) -> BTreeMap<&'static str, u64> {
    let Some(global) = file.sections().global.as_ref().map(|it| &it.0) else {
        return BTreeMap::new();
    };
    let counts = [
        ("sample_limit", global.sample_limit),
        ("target_limit", global.target_limit),
        ("label_limit", global.label_limit),
        ("label_name_length_limit", global.label_name_length_limit),
        ("label_value_length_limit", global.label_value_length_limit),
        ("keep_dropped_targets", global.keep_dropped_targets),
    ];
    let counts = counts.into_iter().filter_map(|(key, count)| Some((key, count?.0)));
    let size = global.body_size_limit.map(|size| ("body_size_limit", size.bytes));
    counts.chain(size).filter(|(_, limit)| *limit > 0).collect()
}
