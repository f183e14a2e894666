//! Where the API server is, and how to log in there: by the section, by a file for `kubectl`, or by the account of the pod
//! that this runs in.
//!
//! Each of them becomes settings of the usual HTTP client, which reads tokens and certificates again when their files
//! change.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use config::mistake::Mistake;
use config::sections::client::{Http, HttpClient};
use config::sections::discovery::kubernetes::Kubernetes;
use config::yaml::{Dialect, YamlDocument};
use serde::Deserialize;
use serde_json::{Value, json};

use super::object::or_default;
use crate::group::join_host_port;

/// Where each pod finds its account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// An API server, and the settings to reach it. Sections with equal ones share watches.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Login {
    /// Without a slash at its end.
    pub server: String,
    pub client: HttpClient,
}

/// A file for `kubectl`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct KubeConfig {
    #[serde(default, deserialize_with = "or_default")]
    current_context: String,
    #[serde(default, deserialize_with = "or_default")]
    contexts: Vec<Named<KubeContext>>,
    #[serde(default, deserialize_with = "or_default")]
    clusters: Vec<Named<KubeCluster>>,
    #[serde(default, deserialize_with = "or_default")]
    users: Vec<Named<KubeUser>>,
}

#[derive(Debug, Deserialize)]
struct Named<T> {
    name: String,
    #[serde(alias = "context", alias = "cluster", alias = "user")]
    value: T,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct KubeContext {
    cluster: String,
    user: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct KubeCluster {
    server: String,
    certificate_authority: Option<String>,
    certificate_authority_data: Option<String>,
    insecure_skip_tls_verify: bool,
    tls_server_name: Option<String>,
    proxy_url: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct KubeUser {
    client_certificate: Option<String>,
    client_certificate_data: Option<String>,
    client_key: Option<String>,
    client_key_data: Option<String>,
    token: Option<String>,
    #[serde(rename = "tokenFile")]
    token_file: Option<String>,
    username: Option<String>,
    password: Option<String>,
    /// A program that gives a token.
    exec: Option<Value>,
    auth_provider: Option<Value>,
    r#as: Option<String>,
}

impl Login {
    /// The login that a section asks for. `variables` are those of the process.
    ///
    /// # Errors
    /// When a file cannot be read, asks for what is not supported, or when this runs in no pod.
    pub(super) fn new(
        settings: &Http<Kubernetes>,
        variables: &HashMap<String, String>,
    ) -> Result<Self, String> {
        let given = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        let server = given(settings.own.api_server.as_ref().map(AsRef::as_ref));
        match (server, given(settings.own.kubeconfig_file.as_deref())) {
            (_, Some(file)) => Self::of_file(Path::new(&file))
                .map_err(|reason| format!("kubeconfig_file {file}: {reason}")),
            (Some(server), None) => {
                let server = server.trim_end_matches('/').to_owned();
                Ok(Self { server, client: settings.inline.clone() })
            }
            (None, None) => Self::of_pod(variables),
        }
    }

    pub(super) fn of_pod(variables: &HashMap<String, String>) -> Result<Self, String> {
        let [host, port] = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"]
            .map(|name| variables.get(name).filter(|value| !value.is_empty()));
        let (Some(host), Some(port)) = (host, port) else {
            return Err("not running in Kubernetes, as KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not \
                set: set 'api_server' or 'kubeconfig_file'"
                .to_owned());
        };
        Self::of_section(&json!({
            "role": "node",
            "api_server": format!("https://{}", join_host_port(host, port)),
            "tls_config": { "ca_file": format!("{ACCOUNT}/ca.crt") },
            "authorization": { "credentials_file": format!("{ACCOUNT}/token") },
        }))
    }

    pub(super) fn of_file(file: &Path) -> Result<Self, String> {
        let text = std::fs::read(file).and_then(|bytes| config::decode_text(&bytes));
        let text = text.map_err(|error| error.to_string())?;
        let config: KubeConfig = YamlDocument::parse(&text, Dialect::Lenient)
            .and_then(|document| document.read())
            .map_err(|error| Mistake::new("kubeconfig", &error).line)?;
        let context = find("context", config.contexts, &config.current_context)?;
        let cluster = find("cluster", config.clusters, &context.cluster)?;
        let user = find("user", config.users, &context.user)?;
        user.check(&context.user)?;

        let folder = file.parent().unwrap_or(Path::new(""));
        let path = |file: Option<String>| file.map(|file| folder.join(PathBuf::from(file)));
        // What is in the file itself wins over another file.
        let either = |data: Option<String>, file: Option<String>| match data {
            Some(data) => decoded(&data).map(|text| (Some(text), None)),
            None => Ok((None, path(file))),
        };
        let authority = (cluster.certificate_authority_data, cluster.certificate_authority);
        let (ca, ca_file) = either(authority.0, authority.1)?;
        let (cert, cert_file) = either(user.client_certificate_data, user.client_certificate)?;
        let (key, key_file) = either(user.client_key_data, user.client_key)?;
        let token_file = path(user.token_file);
        let token = user.token.filter(|_| token_file.is_none());
        let has_token = token.is_some() || token_file.is_some();
        let authorization = json!({ "credentials": token, "credentials_file": token_file });
        let basic_auth =
            user.username.map(|name| json!({ "username": name, "password": user.password }));
        Self::of_section(&json!({
            "role": "node",
            "api_server": cluster.server,
            "proxy_url": cluster.proxy_url,
            "authorization": has_token.then_some(authorization),
            "basic_auth": basic_auth.filter(|_| !has_token),
            "tls_config": {
                "ca": ca, "ca_file": ca_file, "cert": cert, "cert_file": cert_file, "key": key, "key_file": key_file,
                "server_name": cluster.tls_server_name, "insecure_skip_verify": cluster.insecure_skip_tls_verify,
            },
        }))
    }

    /// The login of a section that says everything itself.
    fn of_section(section: &Value) -> Result<Self, String> {
        let section =
            Http::<Kubernetes>::deserialize(section).map_err(|error| error.to_string())?;
        Self::new(&section, &HashMap::new())
    }
}

/// The namespace of the pod that this runs in.
///
/// # Errors
/// When this runs in none.
pub(super) fn own_namespace() -> Result<String, String> {
    let file = format!("{ACCOUNT}/namespace");
    match std::fs::read_to_string(&file) {
        Ok(namespace) if !namespace.trim().is_empty() => Ok(namespace.trim().to_owned()),
        Ok(_) => Err(format!("the pod's namespace file {file} is empty")),
        Err(error) => Err(format!("cannot read the pod's namespace in {file}: {error}")),
    }
}

fn find<T>(what: &str, entries: Vec<Named<T>>, name: &str) -> Result<T, String> {
    if name.is_empty() {
        return Err(format!("no {what} is selected: see 'kubectl config use-context'"));
    }
    let found = entries.into_iter().find(|entry| entry.name == name);
    found.map(|entry| entry.value).ok_or_else(|| format!("{what} {name:?} not found"))
}

fn decoded(data: &str) -> Result<String, String> {
    let text = BASE64_STANDARD.decode(data).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| "a certificate or key is not base64-encoded PEM".to_owned())
}

impl KubeUser {
    /// Refuses ways to log in that are not supported, rather than to be somebody else.
    fn check(&self, name: &str) -> Result<(), String> {
        let way = match self {
            Self { exec: Some(_), .. } => "authenticates with a credential plugin ('exec')",
            Self { auth_provider: Some(_), .. } => "authenticates with an 'auth-provider'",
            Self { r#as: Some(_), .. } => "uses impersonation ('as')",
            _ => return Ok(()),
        };
        Err(format!(
            "user {name:?} {way}, which is not supported: give it a token or a client certificate, \
             such as the token of a service account ('kubectl create token')"
        ))
    }
}

#[cfg(test)]
mod tests;
