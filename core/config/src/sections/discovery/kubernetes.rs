//! Targets that a Kubernetes runs.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::inline::Check;
use crate::sections::client::HttpClient;
use crate::values::{Url, is_given};

/// Objects of a Kubernetes. Without an API server or a file that names one, it is the one that this runs in.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Kubernetes {
    pub role: Role,
    pub api_server: Option<Url>,
    pub kubeconfig_file: Option<String>,
    pub namespaces: Option<Namespaces>,
    pub selectors: Option<Vec<Selector>>,
    pub attach_metadata: Option<AttachMetadata>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Pod,
    Service,
    Endpoints,
    EndpointSlice,
    Node,
    Ingress,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Namespaces {
    pub own_namespace: Option<bool>,
    pub names: Option<Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Selector {
    pub role: Role,
    pub label: Option<String>,
    pub field: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AttachMetadata {
    pub node: Option<bool>,
    pub namespace: Option<bool>,
    pub deployment: Option<bool>,
    pub job: Option<bool>,
    pub cronjob: Option<bool>,
}

impl Role {
    /// Objects by which those of this role can be selected.
    const fn selects_by(self) -> &'static [Self] {
        match self {
            Self::Pod => &[Self::Pod, Self::Node],
            Self::Endpoints => &[Self::Pod, Self::Service, Self::Endpoints],
            Self::EndpointSlice => &[Self::Pod, Self::Service, Self::EndpointSlice],
            Self::Service => &[Self::Service],
            Self::Node => &[Self::Node],
            Self::Ingress => &[Self::Ingress],
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Refuses what Kubernetes would not understand: `status.phase=Running,spec.nodeName!=a` is right.
fn check_field_selector(selector: &str) -> Result<(), String> {
    let mut terms = selector.split(',').filter(|term| !term.is_empty());
    match terms.find(|term| !term.contains('=')) {
        Some(term) => Err(format!("invalid selector: '{selector}'; can't understand '{term}'")),
        None => Ok(()),
    }
}

/// Refuses selectors that the objects of a role do not have.
fn check_selectors(role: Role, selectors: &[Selector]) -> Result<(), String> {
    for (i, selector) in selectors.iter().enumerate() {
        if selectors[..i].iter().any(|other| other.role == selector.role) {
            return Err(format!("duplicated selector role: {}", selector.role));
        }
        if !role.selects_by().contains(&selector.role) {
            let names: Vec<_> = role.selects_by().iter().map(Role::to_string).collect();
            return Err(format!("{role} role supports only {} selectors", names.join(", ")));
        }
        check_field_selector(selector.field.as_deref().unwrap_or_default())?;
    }
    Ok(())
}

impl Check<HttpClient> for Kubernetes {
    fn check(&self, client: &HttpClient) -> Result<(), String> {
        let has_server = is_given(self.api_server.as_ref());
        let has_file = is_given(self.kubeconfig_file.as_ref());
        let is_own =
            self.namespaces.as_ref().is_some_and(|spaces| spaces.own_namespace == Some(true));
        let selectors = self.selectors.as_deref().unwrap_or_default();
        let text = match (has_server, has_file, client.is_default()) {
            (true, true, _) => "cannot use 'kubeconfig_file' and 'api_server' simultaneously",
            (_, true, false) => {
                "cannot use a custom HTTP client configuration together with 'kubeconfig_file'"
            }
            (false, false, false) => {
                "to use custom HTTP client configuration please provide the 'api_server' URL explicitly"
            }
            (true, ..) if is_own => {
                "cannot use 'api_server' and 'namespaces.own_namespace' simultaneously"
            }
            (_, true, _) if is_own => {
                "cannot use 'kubeconfig_file' and 'namespaces.own_namespace' simultaneously"
            }
            _ => return check_selectors(self.role, selectors),
        };
        Err(text.to_owned())
    }
}
