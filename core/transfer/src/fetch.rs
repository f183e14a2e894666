//! Blocking requests that only read, and can therefore be retried.

use std::time::Duration;

use bytes::Bytes;
use client::{ClientError, ClientRequest, ClientResponse};
use http::{HeaderValue, Method, StatusCode, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::form_urlencoded;

use crate::endpoint::HttpEndpoint;
use crate::source::InputError;

/// The longest silence of a server. A whole response may take any time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

const RETRY_DELAYS_MS: [u64; 7] = [100, 500, 1_000, 2_000, 4_000, 8_000, 15_000];
const ERROR_BYTES_MAX: usize = 1_000;
const JSON_BYTES_MAX: usize = 256 << 20;

/// Why a request failed, by what may help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FetchError {
    /// A retry.
    #[error("{0}")]
    Temporary(String),
    /// A shorter time range.
    #[error("{0}")]
    TooLarge(String),
    /// Neither.
    #[error(transparent)]
    Permanent(#[from] InputError),
}

/// A successful response whose body is still to be read.
#[derive(Debug)]
pub(crate) struct Fetched<'a> {
    endpoint: &'a HttpEndpoint,
    /// For messages.
    pub(crate) url: String,
    response: ClientResponse,
}

#[derive(Deserialize)]
struct Envelope<T> {
    data: T,
}

impl From<FetchError> for InputError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Temporary(text) | FetchError::TooLarge(text) => Self::Failed(text),
            FetchError::Permanent(error) => error,
        }
    }
}

impl<'a> Fetched<'a> {
    pub(crate) fn send(
        endpoint: &'a HttpEndpoint,
        path: &str,
        request: ClientRequest,
    ) -> Result<Self, FetchError> {
        // Parameters may hold tokens.
        let url = endpoint.shown(path).split('?').next().unwrap_or_default().to_owned();
        let response = wait(endpoint, &url, Box::pin(endpoint.client.send(request)))?;
        let status = response.status;
        let mut fetched = Self { endpoint, url, response };
        if status.is_success() {
            return Ok(fetched);
        }
        let body = fetched.body(ERROR_BYTES_MAX).unwrap_or_default();
        let body = String::from_utf8_lossy(&body);
        let text = format!("{} returned {status}: {}", fetched.url, body.trim_end());
        let failed = |remedy: &str| InputError::Failed(format!("{text}{remedy}")).into();
        Err(match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                failed("; check the tenant, and the credentials in the HTTP configuration file")
            }
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => failed("; check the URL"),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT => {
                FetchError::Temporary(text)
            }
            // Prometheus, Mimir, Cortex and Varve have no common status for their query limits.
            StatusCode::BAD_REQUEST if body.contains("exceed") => FetchError::TooLarge(text),
            StatusCode::INTERNAL_SERVER_ERROR
                if body.contains("exceed") && body.contains("limit") =>
            {
                FetchError::TooLarge(text)
            }
            StatusCode::UNPROCESSABLE_ENTITY => FetchError::TooLarge(text),
            _ if status.is_server_error() => FetchError::Temporary(text),
            _ => failed(""),
        })
    }

    pub(crate) fn content_type(&self) -> &str {
        let value = self.response.headers.get(header::CONTENT_TYPE);
        value.and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// The next part of the body; `None` at its end.
    pub(crate) fn chunk(&mut self) -> Result<Option<Bytes>, FetchError> {
        wait(self.endpoint, &self.url, self.response.chunk())
    }

    /// The body, truncated to `bytes_max`.
    fn body(&mut self, bytes_max: usize) -> Result<Vec<u8>, FetchError> {
        let mut body = Vec::new();
        while body.len() < bytes_max
            && let Some(chunk) = self.chunk()?
        {
            body.extend_from_slice(&chunk);
        }
        body.truncate(bytes_max);
        Ok(body)
    }
}

fn wait<T>(
    endpoint: &HttpEndpoint,
    url: &str,
    step: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, FetchError> {
    let why =
        match endpoint.runtime.block_on(async { tokio::time::timeout(IDLE_TIMEOUT, step).await }) {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no data for {IDLE_TIMEOUT:?}"),
        };
    Err(FetchError::Temporary(format!(
        "failed to read from {url}: {why}; check the URL and the server's log"
    )))
}

/// Repeats `attempt` after temporary errors, for about half a minute.
pub(crate) fn with_retries<T>(
    endpoint: &HttpEndpoint,
    mut attempt: impl FnMut() -> Result<T, FetchError>,
) -> Result<T, FetchError> {
    for delay_ms in RETRY_DELAYS_MS {
        match attempt() {
            Err(FetchError::Temporary(_)) => {
                endpoint.runtime.block_on(chassis::jitter::sleep(Duration::from_millis(delay_ms)));
            }
            result => return result,
        }
    }
    attempt()
}

/// The `data` of a route of Prometheus' API, in one attempt. A form is sent by POST.
pub(crate) fn json<T: DeserializeOwned>(
    endpoint: &HttpEndpoint,
    path: &str,
    form: &[(&str, &str)],
) -> Result<T, FetchError> {
    Ok(envelope::<Envelope<T>>(endpoint, path, form)?.data)
}

/// As [`json`], but the whole response.
pub(crate) fn envelope<T: DeserializeOwned>(
    endpoint: &HttpEndpoint,
    path: &str,
    form: &[(&str, &str)],
) -> Result<T, FetchError> {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    let method = if form.is_empty() { Method::GET } else { Method::POST };
    let mut request = endpoint.request(method, path, body.into());
    request.headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/x-www-form-urlencoded"),
    );
    let mut fetched = Fetched::send(endpoint, path, request)?;
    serde_json::from_slice(&fetched.body(JSON_BYTES_MAX)?).map_err(|error| {
        let text = format!("unexpected response from {}: {error}; check --url", fetched.url);
        InputError::Failed(text).into()
    })
}
