//! Requests to an API server.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use client::api::{build_url, get, read_body};
use client::{ClientRequest, ClientResponse, HttpClient};
use config::sections::client::Http;
use config::sections::discovery::kubernetes::Kubernetes;
use http::{HeaderValue, Method, StatusCode, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use super::login::{self, Login};
use crate::provider::Environment;

/// The timeout of a request that is not part of a watch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A client of a Kubernetes API server. Paths are given as segments, which are escaped. No request is retried.
#[derive(Debug, Clone)]
pub struct KubernetesApi {
    pub(super) login: Login,
    client: HttpClient,
}

/// Why a request to an API server has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct KubernetesError {
    /// The HTTP status; `None` if there was no usable response.
    pub status: Option<u16>,
    /// The server's explanation, which names a missing permission.
    pub message: String,
}

/// The body of an error response.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    message: String,
}

impl KubernetesError {
    pub(super) fn other(message: impl Into<String>) -> Self {
        Self { status: None, message: message.into() }
    }

    /// Whether the server has this status.
    pub(super) fn is(&self, status: StatusCode) -> bool {
        self.status == Some(status.as_u16())
    }
}

impl KubernetesApi {
    /// Logs in with the service account of the pod that this process runs in.
    ///
    /// # Errors
    /// When it runs in no pod.
    pub fn in_pod(context: &Context) -> Result<Self, String> {
        let environment = Environment::new(context);
        Self::with_login(Login::of_pod(&environment.variables)?, &environment)
    }

    /// Logs in with the current context of a kubeconfig.
    ///
    /// # Errors
    /// When the file cannot be read, or uses an unsupported way to log in.
    pub fn from_kubeconfig(path: &Path, context: &Context) -> Result<Self, String> {
        let login = Login::of_file(path).map_err(|it| format!("{}: {it}", path.display()))?;
        Self::with_login(login, &Environment::new(context))
    }

    pub(crate) fn new(
        settings: &Http<Kubernetes>,
        environment: &Environment,
    ) -> Result<Self, String> {
        Self::with_login(Login::new(settings, &environment.variables)?, environment)
    }

    fn with_login(login: Login, environment: &Environment) -> Result<Self, String> {
        Ok(Self { client: environment.client(&login.client)?, login })
    }

    /// The namespace of the pod that this process runs in.
    ///
    /// # Errors
    /// When it runs in no pod.
    pub fn own_namespace() -> Result<String, String> {
        login::own_namespace()
    }

    /// Reads an object or a list. Empty parameters are left out.
    ///
    /// # Errors
    /// Unless the response has a 2xx status and is a `T`.
    pub async fn get<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<T, KubernetesError> {
        self.call(get(self.url(path, query)?)).await
    }

    /// Creates an object.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &Value,
    ) -> Result<T, KubernetesError> {
        self.call(self.with_body(Method::POST, path, body)?).await
    }

    /// Changes an object by a JSON merge patch.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn patch<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &Value,
    ) -> Result<T, KubernetesError> {
        let mut request = self.with_body(Method::PATCH, path, body)?;
        let kind = HeaderValue::from_static("application/merge-patch+json");
        request.headers.insert(header::CONTENT_TYPE, kind);
        self.call(request).await
    }

    /// Deletes an object. `body` has the `DeleteOptions`.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn delete<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &Value,
    ) -> Result<T, KubernetesError> {
        self.call(self.with_body(Method::DELETE, path, body)?).await
    }

    fn url(&self, path: &[&str], query: &[(&str, &str)]) -> Result<String, KubernetesError> {
        // Such a segment would be dropped or decoded, and the path would name something else.
        let is_unsafe = |name: &str| {
            matches!(name, "" | "." | "..")
                || name.contains(|c: char| c.is_control() || matches!(c, '/' | '\\' | '%'))
        };
        if let Some(name) = path.iter().find(|name| is_unsafe(name)) {
            return Err(KubernetesError::other(format!("{name:?} is not a valid name")));
        }
        build_url(&self.login.server, path, query).map(String::from).map_err(KubernetesError::other)
    }

    fn with_body(
        &self,
        method: Method,
        path: &[&str],
        body: &Value,
    ) -> Result<ClientRequest, KubernetesError> {
        let body = Bytes::from(body.to_string());
        let mut request = ClientRequest { method, body, ..get(self.url(path, &[])?) };
        request.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(request)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        request: ClientRequest,
    ) -> Result<T, KubernetesError> {
        let mut response = self.send(request, REQUEST_TIMEOUT).await?;
        let body = read_body(&mut response).await.map_err(KubernetesError::other)?;
        serde_json::from_slice(&body).map_err(unreadable)
    }

    /// Returns when the response begins. It has to end within `timeout`.
    async fn send(
        &self,
        mut request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, KubernetesError> {
        request.headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        let sent = self.client.send_by(request, Instant::now() + timeout).await;
        let mut response = sent.map_err(|error| KubernetesError::other(error.to_string()))?;
        if response.status.is_success() {
            return Ok(response);
        }
        let body = read_body(&mut response).await.unwrap_or_default();
        let Status { mut message } = serde_json::from_slice(&body).unwrap_or_default();
        if message.is_empty() {
            message = format!("server returned HTTP status {}", response.status_text());
        }
        Err(KubernetesError { status: Some(response.status.as_u16()), message })
    }

    /// Sends a GET for a path that is already escaped, and returns when the response begins.
    pub(super) async fn ask(
        &self,
        path: &str,
        timeout: Duration,
    ) -> Result<ClientResponse, KubernetesError> {
        self.send(get(format!("{}/{path}", self.login.server)), timeout).await
    }

    /// As [`Self::ask`], for a response that is read whole.
    pub(super) async fn read(
        &self,
        path: &str,
        timeout: Duration,
    ) -> Result<Bytes, KubernetesError> {
        let mut response = self.ask(path, timeout).await?;
        read_body(&mut response).await.map_err(KubernetesError::other)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn unreadable(error: serde_json::Error) -> KubernetesError {
    KubernetesError::other(format!("cannot parse the server's response: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_name_cannot_leave_its_path_segment() {
        let section = json!({ "role": "pod", "api_server": "http://127.0.0.1:1/prefix/" });
        let section = Http::<Kubernetes>::deserialize(section).unwrap();
        let api = KubernetesApi::new(&section, &Environment::new(&Context::system())).unwrap();
        for name in ["", ".", "..", "../b", "%2e%2e", ".\t.", "a\\b"] {
            let error = api.url(&["secrets", name], &[]).unwrap_err();
            assert!(error.message.ends_with("is not a valid name"), "{name:?}");
        }
        let url = api.url(&["secrets", "a?watch=1#"], &[]).unwrap();
        assert_eq!(url, "http://127.0.0.1:1/prefix/secrets/a%3Fwatch=1%23");
    }
}
