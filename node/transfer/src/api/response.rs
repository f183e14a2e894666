//! Responses that have been read, and the errors of requests.

use std::borrow::Cow;
use std::time::Duration;

use chassis::SystemClock;
use chassis::request::REQUEST_ID;
use chassis::status::{ERROR_ID, marked_error};
use client::{ClientResponse, retry_after};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use model::Clock;
use model::failure::FailureCause;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// How much of a response that is not in Prometheus' envelope is shown.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// A complete response.
#[derive(Debug)]
pub struct ApiResponse {
    /// For messages: without a password or parameters.
    pub url: String,
    /// After redirects.
    pub status: StatusCode,
    /// The response headers.
    pub headers: HeaderMap,
    /// The response body.
    pub body: Vec<u8>,
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// There is no response, or only a part of one.
    #[error("{0}")]
    Connection(String),
    /// The status is not 2xx.
    #[error("{} returned {}: {}{}", .0.url, .0.status, .0.message(), .0.id_suffix())]
    Rejected(Box<ApiResponse>),
    /// The response cannot be used.
    #[error("{0}")]
    Unusable(String),
}

#[derive(Deserialize)]
struct Success<T> {
    data: T,
}

#[derive(Deserialize)]
struct Rejection {
    error: String,
}

impl ApiResponse {
    pub(super) async fn read(
        url: String,
        mut response: ClientResponse,
        bytes_max: usize,
    ) -> Result<Self, ApiError> {
        let (status, headers, mut body) = (response.status, response.headers.clone(), Vec::new());
        let end = loop {
            match response.chunk().await {
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                end => break end,
            }
            if body.len() > bytes_max {
                return Err(ApiError::Unusable(format!(
                    "{url} returned more than {bytes_max} bytes"
                )));
            }
        };
        // A stored object can end with any bytes.
        let is_object =
            headers.get(CONTENT_TYPE).is_some_and(|it| it == "application/octet-stream");
        if !is_object && let Some(error) = marked_error(&body) {
            return Err(ApiError::Unusable(error));
        }
        end.map_err(|error| {
            ApiError::Connection(format!(
                "{url} returned {status} with an incomplete body: {error}"
            ))
        })?;
        let response = Self { url, status, headers, body };
        // Go's HTTP server identifies this mistake only by its text.
        if status == StatusCode::BAD_REQUEST
            && response.text().contains("Client sent an HTTP request to an HTTPS")
        {
            return Err(ApiError::Unusable(format!(
                "{} requires TLS: use an https:// URL, and --http.config.file for a private CA or a login",
                response.url
            )));
        }
        Ok(response)
    }

    /// The body as text.
    #[must_use]
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    /// The `data` of Prometheus' envelope.
    ///
    /// # Errors
    /// When the body has another format.
    pub fn data<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        self.json().map(|Success { data }| data)
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        serde_json::from_slice(&self.body).map_err(|error| self.unrecognized(&error.to_string()))
    }

    /// The error for a response that is wrong for this `reason`.
    #[must_use]
    pub fn unrecognized(&self, reason: &str) -> ApiError {
        let Self { url, status, .. } = self;
        ApiError::Unusable(format!(
            "{url} returned {status} with a response that this version does not recognize: {reason}; check --url"
        ))
    }

    /// The `error` of Prometheus' envelope.
    #[must_use]
    pub fn error(&self) -> Option<String> {
        serde_json::from_slice(&self.body).ok().map(|Rejection { error }| error)
    }

    /// That error, or else the start of the body. A proxy's HTML page is reduced to one line.
    #[must_use]
    pub fn message(&self) -> String {
        self.error().unwrap_or_else(|| {
            let text = self.text();
            let text = text.trim();
            if !text.starts_with('<') {
                return text.chars().take(MESSAGE_CHARS_MAX).collect();
            }
            let title = text.split_once("<title>").and_then(|(_, it)| it.split_once("</title>"));
            let words = title.map_or(text, |(title, _)| title).split_whitespace();
            words
                .flat_map(|word| " ".chars().chain(word.chars()))
                .skip(1)
                .take(MESSAGE_CHARS_MAX)
                .collect()
        })
    }

    /// The request ID of a server error, to be appended to its message. Empty for other responses.
    #[must_use]
    pub fn id_suffix(&self) -> String {
        let is_logged =
            self.status.is_server_error() && !self.has_cause(FailureCause::AdminDisabled);
        let id = self.headers.get(REQUEST_ID).and_then(|id| id.to_str().ok());
        id.filter(|_| is_logged).map(|id| format!(" (request ID {id:.32})")).unwrap_or_default()
    }

    /// Whether Varve has sent it for a failure with this `cause`.
    #[must_use]
    pub fn has_cause(&self, cause: FailureCause) -> bool {
        self.headers.get(ERROR_ID).is_some_and(|own| own == cause.id())
    }

    /// Whether a query has exceeded a limit, so that a shorter time range may succeed.
    pub(crate) fn exceeds_limit(&self) -> bool {
        match self.status {
            StatusCode::UNPROCESSABLE_ENTITY => true,
            _ if self.headers.contains_key(ERROR_ID) => {
                self.has_cause(FailureCause::ReadSamples)
                    || self.has_cause(FailureCause::QueryLength)
            }
            status => reports_limit(status, &self.text()),
        }
    }
}

/// Whether an error without an ID reports a query limit. Prometheus, Mimir and Cortex have no common status for it, and an error
/// within a streamed response, whose status is 200, has only its text.
pub(crate) fn reports_limit(status: StatusCode, text: &str) -> bool {
    match status {
        StatusCode::OK | StatusCode::BAD_REQUEST => text.contains("exceed"),
        StatusCode::INTERNAL_SERVER_ERROR => text.contains("exceed") && text.contains("limit"),
        _ => false,
    }
}

impl ApiError {
    /// Whether the same request may succeed later.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Connection(_) => true,
            Self::Rejected(response) => {
                matches!(response.status.as_u16(), 408 | 429 | 500..=599)
                    && !response.has_cause(FailureCause::AdminDisabled)
                    && !response.exceeds_limit()
            }
            Self::Unusable(_) => false,
        }
    }

    /// The delay that the server has requested, or zero.
    #[must_use]
    pub fn retry_after(&self) -> Duration {
        let Self::Rejected(response) = self else { return Duration::ZERO };
        retry_after(&response.headers, SystemClock.now_ms()).unwrap_or_default()
    }

    pub(crate) fn status(&self) -> Option<StatusCode> {
        let Self::Rejected(response) = self else { return None };
        Some(response.status)
    }
}
