//! `kubernetes_resources`: which objects of the Prometheus Operator are read, and what they may do.

use std::path::Path;

use model::labels::is_legacy_name;
use serde::{Deserialize, Serialize};

use super::client::{Http, HttpClient};
use super::discovery::kubernetes::{Kubernetes, Role};
use crate::inline::{Check, With};
use crate::mistake::Mistake;
use crate::values::{Url, is_given, join_folder};
use crate::yaml::{Dialect, YamlDocument};

/// The key of the section.
pub(crate) const KEY: &str = "kubernetes_resources";

/// The longest name of a namespace.
const NAMESPACE_BYTES_MAX: usize = 63;

/// An empty string is the same as an absent key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct KubernetesResources {
    pub api_server: Option<Url>,
    pub kubeconfig_file: Option<String>,
    /// A label selector for the objects.
    pub selector: Option<String>,
    /// A label selector for their namespaces.
    pub namespace_selector: Option<String>,
    /// All if there are none.
    pub namespaces: Option<Vec<String>>,
    /// The pod's own unless given.
    pub trusted_namespaces: Option<Vec<String>>,
    pub enforced_namespace_label: Option<String>,
    /// A label of the Namespace.
    pub tenant_label: Option<String>,
    pub service_discovery_role: Option<ServiceRole>,
    /// Whether ScrapeConfig objects become jobs. By default, they are only reported.
    pub scrape_config_objects: Option<bool>,
}

/// How the targets of a ServiceMonitor are discovered; `endpointslice` unless given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ServiceRole {
    EndpointSlice,
    Endpoints,
}

/// Reads the section. A node does not start with a mistake in it, because its jobs and rules would silently be missing.
pub(crate) fn read(
    name: &str,
    document: &YamlDocument<'_>,
) -> Result<Option<Http<KubernetesResources>>, Mistake> {
    let section = document.in_dialect(Dialect::Own).read_key::<Http<KubernetesResources>>(KEY);
    let mut section = section.map_err(|error| Mistake::new(name, &error))?;
    if let Some(With { own, inline }) = &mut section {
        let folder = Path::new(name).parent().unwrap_or_else(|| Path::new(""));
        own.kubeconfig_file.iter_mut().for_each(|path| join_folder(folder, path));
        inline.set_folder(folder);
    }
    Ok(section)
}

impl KubernetesResources {
    /// Whether the API server is that of the pod which the process runs in.
    #[must_use]
    pub fn is_in_pod(&self) -> bool {
        !is_given(self.api_server.as_ref()) && !is_given(self.kubeconfig_file.as_ref())
    }

    /// An entry of `kubernetes_sd_configs` with the same API server and login.
    #[must_use]
    pub fn connection(&self, client: &HttpClient) -> Http<Kubernetes> {
        let own = Kubernetes {
            role: Role::Pod,
            api_server: self.api_server.clone(),
            kubeconfig_file: self.kubeconfig_file.clone(),
            namespaces: None,
            selectors: None,
            attach_metadata: None,
        };
        With { own, inline: client.clone() }
    }
}

fn is_namespace(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=NAMESPACE_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed)
}

impl Check<HttpClient> for KubernetesResources {
    fn check(&self, client: &HttpClient) -> Result<(), String> {
        let mut names = self.namespaces.iter().chain(&self.trusted_namespaces).flatten();
        if let Some(name) = names.find(|name| !is_namespace(name)) {
            return Err(format!(
                "{name:?} is not the name of a namespace; list each namespace, without wildcards"
            ));
        }
        let label = self.enforced_namespace_label.as_deref().filter(|label| !label.is_empty());
        if let Some(label) = label.filter(|it| !is_legacy_name(it) || it.starts_with("__")) {
            return Err(format!(
                "invalid enforced_namespace_label {label:?}; use a label name such as \"namespace\""
            ));
        }
        self.connection(client).own.check(client)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::ConfigFile;

    fn file(section: &str) -> Result<ConfigFile, String> {
        let text = format!("kubernetes_resources: {section}");
        ConfigFile::from_text("/etc/varve/prometheus.yml", &text).map_err(|mistake| mistake.line)
    }

    #[test]
    fn a_mistake_in_the_section_rejects_the_file() {
        for (section, reason) in [
            ("{trusted_namespace: [a]}", "did you mean `trusted_namespaces`"),
            ("{trusted_namespaces: ['*']}", "without wildcards"),
            ("{namespaces: [a/../b]}", "is not the name of a namespace"),
            ("{enforced_namespace_label: __name__}", "invalid enforced_namespace_label"),
            ("{bearer_token: a}", "provide the 'api_server' URL"),
        ] {
            let error = file(section).unwrap_err();
            assert!(error.contains(reason), "{section}: {error}");
        }
    }

    #[test]
    fn a_section_without_a_value_is_off_and_says_so() {
        assert!(file("{}").unwrap().sections().kubernetes_resources.is_some());
        let empty = file("").unwrap();
        assert!(empty.sections().kubernetes_resources.is_none());
        assert!(empty.warnings()[0].contains("write kubernetes_resources: {}"));
    }

    #[test]
    fn a_generated_job_gets_the_connection_and_shows_no_referenced_value() {
        let file = file("{api_server: 'http://127.0.0.1:1', bearer_token: token-1}").unwrap();
        let job = |username: &str| {
            let job = json!({
                "job_name": "a",
                "sample_limit": 5,
                "kubernetes_sd_configs": [{ "role": "pod" }],
                "basic_auth": { "username": username, "password": "password-\u{85}" },
            });
            file.generated_job(&job).unwrap()
        };
        let first = job("user-1");
        let login = &first.targets.client.basic_auth.as_ref().unwrap().0;
        assert_eq!(login.password.as_ref().unwrap().as_ref(), "password-\u{85}");
        let entry = &first.targets.discovery.kubernetes_sd_configs.as_ref().unwrap()[0];
        assert_eq!(entry.inline.bearer_token.as_ref().unwrap().as_ref(), "token-1");
        assert_eq!(first.page.limits.samples, 5);
        for secret in ["user-1", "password-", "token-1"] {
            assert!(!first.shown.contains(secret) && !file.shown().contains(secret), "{secret}");
        }
        assert_ne!(first.id, job("user-2").id);
    }

    #[test]
    fn only_the_discovery_login_of_an_object_is_covered_so_that_monitors_keep_their_ids() {
        let mut entry =
            json!({ "api_server": "http://127.0.0.1:1", "basic_auth": { "username": "user-1" } });
        let file = file(&entry.to_string()).unwrap();
        entry["role"] = json!("pod");
        for (entry, is_shown) in [(json!({ "role": "pod" }), true), (entry, false)] {
            let job = json!({ "job_name": "a", "kubernetes_sd_configs": [entry] });
            assert_eq!(file.generated_job(&job).unwrap().shown.contains("user-1"), is_shown);
        }
    }
}
