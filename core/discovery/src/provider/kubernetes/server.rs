//! Requests to an API server.

use std::time::Duration;

use bytes::Bytes;
use client::api::{get, read_body};
use client::{ClientResponse, HttpClient};
use http::{StatusCode, header};
use serde::Deserialize;
use tokio::time::Instant;

use super::login::Login;

/// How to reach an API server.
#[derive(Debug, Clone)]
pub(super) struct ApiServer {
    pub login: Login,
    pub client: HttpClient,
}

/// Why an API server does not give what it was asked for.
#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    /// It no longer knows the changes since a version.
    #[error("the resource version is too old")]
    Expired,
    #[error("{0}")]
    Other(String),
}

/// What an API server says when something is wrong, with a reason that names the permission that is missing.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    message: String,
}

impl ApiServer {
    /// Asks for `path`, and returns when the answer begins. It has to end within `timeout`.
    pub(super) async fn ask(
        &self,
        path: &str,
        timeout: Duration,
    ) -> Result<ClientResponse, ApiError> {
        let mut request = get(format!("{}/{path}", self.login.server));
        request
            .headers
            .insert(header::ACCEPT, header::HeaderValue::from_static("application/json"));
        let answer = self.client.send_by(request, Instant::now() + timeout).await;
        let mut response = answer.map_err(|error| ApiError::Other(error.to_string()))?;
        match response.status {
            StatusCode::OK => Ok(response),
            StatusCode::GONE => Err(ApiError::Expired),
            _ => {
                let body = read_body(&mut response).await.unwrap_or_default();
                let status: Status = serde_json::from_slice(&body).unwrap_or_default();
                let short = format!("server returned HTTP status {}", response.status_text());
                Err(ApiError::Other(
                    Some(status.message).filter(|text| !text.is_empty()).unwrap_or(short),
                ))
            }
        }
    }

    /// The same for an answer that is read as a whole.
    pub(super) async fn read(&self, path: &str, timeout: Duration) -> Result<Bytes, ApiError> {
        let mut response = self.ask(path, timeout).await?;
        read_body(&mut response).await.map_err(ApiError::Other)
    }
}
