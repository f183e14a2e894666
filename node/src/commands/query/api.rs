//! A client for Prometheus' query API, of Varve or of another system.

use std::time::Duration;

use axum::http::{HeaderValue, StatusCode};
use clap::Args;
use config::parse_duration;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sources::varve::CALLER_HEADER;
use tokio::runtime::Handle;
use transfer::api::{ApiClient, ApiError, ApiRequest, ApiResponse};
use url::form_urlencoded;

use super::parse_pair;
use super::result::ApiResult;
use super::times::{RangeSteps, Times};
use crate::commands::server::{Server, seconds};

/// How much of an unexpected response is shown.
const EXCERPT_CHARS_MAX: usize = 200;

/// How Varve is queried.
#[derive(Debug, Args)]
pub(super) struct RequestFlags {
    /// Extra parameter for Varve, such as `dedup=false` or `partial_response=true`. Can be repeated.
    #[arg(long = "param", value_name = "NAME=VALUE", value_parser = parse_pair)]
    parameters: Vec<(String, String)>,
    /// Read only the data that the cluster stores, without its sources and `query.labels`.
    #[arg(long)]
    pub(super) local: bool,
    /// How long to wait for a response.
    #[arg(long, default_value = "150s", value_name = "DURATION", value_parser = parse_duration)]
    pub(super) timeout: Duration,
    /// Tenant to query.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    server: Server,
}

/// A server with the query API.
#[derive(Debug)]
pub(super) struct QueryApi<'a> {
    pub(super) client: ApiClient,
    pub(super) parameters: &'a [(String, String)],
    pub(super) timeout: Duration,
    /// For errors: what to check if there is no response, and the flag for credentials.
    pub(super) url_hint: &'static str,
    pub(super) credentials_flag: &'static str,
}

/// A successful response.
#[derive(Debug)]
pub(super) struct QueryResponse<T> {
    pub(super) data: T,
    /// Warnings and infos, each with its prefix.
    pub(super) annotations: Vec<String>,
    pub(super) body: String,
}

/// Why there is no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    /// The server cannot parse or evaluate the expression.
    #[error("{0}")]
    Rejected(String),
    #[error("{0}")]
    Failed(String),
}

#[derive(Debug, Deserialize)]
struct Envelope<T> {
    data: Option<T>,
    error: Option<String>,
    warnings: Option<Vec<String>>,
    infos: Option<Vec<String>>,
}

impl<'a> QueryApi<'a> {
    pub(super) fn varve(flags: &'a RequestFlags, runtime: &Handle) -> anyhow::Result<Self> {
        let mut client = flags.server.client(flags.tenant.as_deref(), runtime)?;
        if flags.local {
            client.headers.insert(CALLER_HEADER, HeaderValue::from_static("varve-query"));
        }
        Ok(Self {
            client,
            parameters: &flags.parameters,
            timeout: flags.timeout,
            url_hint: "is a node running there (--url), and is --timeout long enough?",
            credentials_flag: "--http.config.file",
        })
    }

    pub(super) async fn query(
        &self,
        expression: &str,
        times: Times,
    ) -> Result<QueryResponse<ApiResult>, QueryError> {
        let (path, times) = match times {
            Times::Instant(at) => ("/api/v1/query", Vec::from_iter(at.map(|ms| ("time", ms)))),
            Times::Range(RangeSteps { start_ms, end_ms, step_ms }) => (
                "/api/v1/query_range",
                vec![("start", start_ms), ("end", end_ms), ("step", step_ms)],
            ),
        };
        let form = self.form(Some(("query", expression)), &times);
        self.send(ApiRequest::query(path, form)).await
    }

    /// Applies `--timeout`.
    pub(super) fn with_timeout(&self, request: ApiRequest) -> ApiRequest {
        ApiRequest { timeout: self.timeout, hint: self.url_hint, ..request }
    }

    /// `name` must need no escaping.
    pub(super) async fn label_values(
        &self,
        name: &str,
        selector: Option<&str>,
        steps: RangeSteps,
    ) -> Result<Vec<String>, QueryError> {
        let path = format!("/api/v1/label/{name}/values");
        let form = self.form(
            selector.map(|it| ("match[]", it)),
            &[("start", steps.start_ms), ("end", steps.end_ms)],
        );
        Ok(self.send(ApiRequest::get(&format!("{path}?{form}"))).await?.data)
    }

    /// Varve's sources and their endpoints.
    pub(super) async fn sources(&self) -> Result<Value, QueryError> {
        Ok(self.send(ApiRequest::get("/api/v1/status/sources")).await?.data)
    }

    pub(super) fn form(&self, text: Option<(&str, &str)>, times: &[(&str, i64)]) -> String {
        let times = times.iter().map(|(name, ms)| (*name, seconds(*ms)));
        form_urlencoded::Serializer::new(String::new())
            .extend_pairs(text)
            .extend_pairs(times)
            .extend_pairs(self.parameters)
            .finish()
    }

    pub(super) async fn send<T: DeserializeOwned>(
        &self,
        request: ApiRequest,
    ) -> Result<QueryResponse<T>, QueryError> {
        let request = self.with_timeout(request);
        let response = self.client.send(&request).await.map_err(|error| self.failure(&error))?;
        let Ok(Envelope { data: Some(data), error: None, warnings, infos }) =
            serde_json::from_slice::<Envelope<T>>(&response.body)
        else {
            return Err(self.error(&response));
        };
        let warnings = warnings.into_iter().flatten().map(|text| format!("warning: {text}"));
        let infos = infos.into_iter().flatten().map(|text| format!("info: {text}"));
        Ok(QueryResponse {
            data,
            annotations: warnings.chain(infos).collect(),
            body: response.text().into_owned(),
        })
    }

    pub(super) fn failure(&self, error: &ApiError) -> QueryError {
        match error {
            ApiError::Rejected(response) => self.error(response),
            _ => QueryError::Failed(error.to_string()),
        }
    }

    pub(super) fn error(&self, response: &ApiResponse) -> QueryError {
        let ApiResponse { url, status, .. } = response;
        let reason = match (*status, response.error()) {
            (StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY, Some(error)) => {
                return QueryError::Rejected(error);
            }
            (StatusCode::UNAUTHORIZED, error) => {
                let error = error.map(|it| it + "; ").unwrap_or_default();
                format!("{error}check the tenant, and the credentials in {}", self.credentials_flag)
            }
            (_, Some(error)) => error,
            (_, None) => reason_outside_envelope(*status, response.message()),
        };
        QueryError::Failed(format!("{url} returned {status}: {reason}{}", response.id_suffix()))
    }
}

/// A starting node or a proxy explains an outage in plain text. Other text suggests a wrong URL.
fn reason_outside_envelope(status: StatusCode, message: String) -> String {
    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
        return message;
    }
    let excerpt: String = message.chars().take(EXCERPT_CHARS_MAX).collect();
    format!("not a response of Prometheus' query API: {excerpt:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_of_an_outage_is_shown_in_full() {
        let cause = format!("starting: {}", "a".repeat(EXCERPT_CHARS_MAX));
        assert_eq!(reason_outside_envelope(StatusCode::SERVICE_UNAVAILABLE, cause.clone()), cause);
        assert!(reason_outside_envelope(StatusCode::OK, cause).starts_with("not a response of"));
    }
}
