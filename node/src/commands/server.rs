//! The flags that name a running node, and the clients that commands make from them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow};
use axum::http::{HeaderMap, Method, StatusCode};
use clap::Args;
use client::HttpClient;
use config::sections::client::HttpClient as ClientSettings;
use config::values::HttpUrl;
use model::TimestampMs;
use tokio::runtime::{Builder, Handle, Runtime};
use transfer::api::{ApiClient, ApiError, ApiRequest, ApiResponse};

use super::output::report_over_progress;

/// For requests that a node can answer at once.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Which node to ask.
#[derive(Debug, Clone, Args)]
pub(crate) struct Server {
    /// The node's address.
    #[arg(long, default_value = "http://127.0.0.1:9009", value_name = "URL")]
    url: HttpUrl,
    /// HTTP client configuration file with credentials and trusted certificates, as for `promtool` and `amtool`:
    /// `basic_auth`, `authorization`, `tls_config`, `http_headers`.
    #[arg(long = "http.config.file", value_name = "FILE")]
    http_config_file: Option<PathBuf>,
}

impl Server {
    /// The node at `url`.
    #[cfg(test)]
    pub(crate) fn at(url: &str) -> Self {
        Self { url: url.parse().expect("a test knows its URLs"), http_config_file: None }
    }

    /// As [`api_client`], for this node.
    pub(crate) fn client(
        &self,
        tenant: Option<&str>,
        runtime: &Handle,
    ) -> anyhow::Result<ApiClient> {
        api_client(&self.url, self.http_config_file.as_deref(), tenant, runtime)
    }

    /// Sends one request, for a command that has no runtime.
    pub(crate) fn call(&self, request: &ApiRequest) -> anyhow::Result<ApiResponse> {
        let runtime = runtime()?;
        self.client(None, runtime.handle())?.call(request).map_err(explain)
    }
}

/// A runtime that is large enough for an [`ApiClient`].
pub(crate) fn runtime() -> anyhow::Result<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.context("failed to start the async runtime")
}

/// The server at `url`, with the client settings in `config_file`. `runtime` needs worker threads.
///
/// # Errors
/// When the file or the tenant is invalid.
pub(crate) fn api_client(
    url: &HttpUrl,
    config_file: Option<&Path>,
    tenant: Option<&str>,
    runtime: &Handle,
) -> anyhow::Result<ApiClient> {
    let settings = config_file.map(ClientSettings::read_file).transpose()?.unwrap_or_default();
    let mut headers = HeaderMap::new();
    if let Some(tenant) = tenant {
        let value = tenant.parse().with_context(|| format!("invalid tenant {tenant:?}"))?;
        headers.insert("x-scope-orgid", value);
    }
    let _entered = runtime.enter();
    let client = HttpClient::new(&settings, &chassis::Context::system())?;
    let mut client = ApiClient::new(url.clone(), headers, client, runtime.clone());
    client.notify = report_over_progress;
    Ok(client)
}

/// A request of remote write 1.0. A node ignores samples that it already has.
pub(crate) fn remote_write(compressed: Vec<u8>) -> ApiRequest {
    ApiRequest { is_idempotent: true, ..ApiRequest::new(Method::POST, "/api/v1/write") }
        .with_body("application/x-protobuf", compressed.into())
        .with_header("content-encoding", "snappy")
        .with_header("x-prometheus-remote-write-version", "0.1.0")
}

/// An error of the API is shown as the node has worded it.
pub(crate) fn explain(error: ApiError) -> anyhow::Error {
    let ApiError::Rejected(response) = &error else { return error.into() };
    let ApiResponse { url, status, .. } = &**response;
    match response.error() {
        Some(message) => anyhow!("{message}{}", response.id_suffix()),
        None if *status == StatusCode::UNAUTHORIZED => {
            anyhow!("{url} returned {status}: provide valid credentials with --http.config.file")
        }
        None => error.into(),
    }
}

/// As the API takes times and steps.
pub(crate) fn seconds(ms: i64) -> String {
    let sign = if ms < 0 { "-" } else { "" };
    let ms = ms.unsigned_abs();
    format!("{sign}{}.{:03}", ms / 1_000, ms % 1_000)
}

/// A timestamp of the API in milliseconds.
#[expect(clippy::cast_possible_truncation, reason = "beyond the range it is the nearest number")]
pub(crate) fn milliseconds(seconds: f64) -> TimestampMs {
    (seconds * 1e3).round() as i64
}
