//! The requests with which exports, verification and remote read get their input.

use std::time::Duration;

use http::StatusCode;
use url::form_urlencoded;

use crate::api::{ApiClient, ApiError, ApiRequest, ApiResponse, RetryLimit};
use crate::source::InputError;

/// For a whole JSON response, and for each part of a stream.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) const HINT: &str = "check the URL and the server's log";

const JSON_BYTES_MAX: usize = 256 << 20;

impl From<ApiError> for InputError {
    fn from(error: ApiError) -> Self {
        let remedy = match error.status() {
            Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                "; check the tenant, and the credentials in the HTTP configuration file"
            }
            Some(StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) => "; check the URL",
            _ => "",
        };
        Self::Failed(format!("{error}{remedy}"))
    }
}

/// Reads from a route of Prometheus' API. A form is sent by POST.
pub(crate) fn fetch(
    server: &ApiClient,
    path: &str,
    form: &[(&str, &str)],
) -> Result<ApiResponse, ApiError> {
    server.call(&request(server, path, form))
}

pub(crate) fn request(server: &ApiClient, path: &str, form: &[(&str, &str)]) -> ApiRequest {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    let request =
        if form.is_empty() { ApiRequest::get(path) } else { ApiRequest::query(path, body) };
    ApiRequest {
        timeout: TIMEOUT,
        retry: RetryLimit::TRANSFER,
        response_bytes_max: JSON_BYTES_MAX,
        hint: if server.has_responded() { HINT } else { request.hint },
        ..request
    }
}
