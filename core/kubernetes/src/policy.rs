//! What the configuration allows and enforces for one object.

use std::collections::BTreeMap;

use model::TenantId;
use serde_json::{Map, Value};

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
    /// The connection keys to copy into each entry of `kubernetes_sd_configs`; empty in a pod.
    pub(crate) connection: Map<String, Value>,
    /// The global limits of `prometheus.yml` by key, with `body_size_limit` in bytes. An absent key is no limit.
    pub(crate) limits: BTreeMap<&'static str, u64>,
}
