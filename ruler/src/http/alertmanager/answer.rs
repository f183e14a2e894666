//! What the API answers: JSON with a line break behind it, and refusals in three forms.

use std::fmt;

use axum::body::Body;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use chassis::status::{ERROR_ID, http_status};
use model::Failure;
use serde::Serialize;
use serde_json::{Value, json};

/// A request that is not answered as its sender wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Refusal {
    status: StatusCode,
    id: &'static str,
    body: Option<Value>,
}

/// 422, with what the specification of OpenAPI's Go library calls the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Invalid {
    Type = 601,
    Required = 602,
    TooFewItems = 612,
}

/// An answer in JSON.
pub(super) fn json(answer: &impl Serialize) -> Response {
    let mut body = serde_json::to_vec(answer).expect("texts, numbers and lists are always JSON");
    body.push(b'\n');
    let mut response = Response::new(Body::from(body));
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

impl Refusal {
    const BAD_REQUEST: &str = "err-varve-bad-alertmanager-request";

    /// The request cannot be read.
    pub(super) fn malformed(name: &str, why: impl fmt::Display) -> Self {
        let message = format!("parsing {name} body from \"\" failed, because {why}");
        Self::coded(StatusCode::BAD_REQUEST, 400, message)
    }

    /// Something in the request is not as it has to be.
    pub(super) fn invalid(reason: Invalid, message: String) -> Self {
        Self::coded(StatusCode::UNPROCESSABLE_ENTITY, reason as u16, message)
    }

    pub(super) fn media_type(media_type: &str) -> Self {
        let message =
            format!("unsupported media type {media_type:?}, only [application/json] are allowed");
        Self::coded(StatusCode::UNSUPPORTED_MEDIA_TYPE, 415, message)
    }

    pub(super) fn too_large(bytes_max: usize) -> Self {
        let message = format!("the body is larger than {bytes_max} bytes");
        Self::coded(StatusCode::PAYLOAD_TOO_LARGE, 413, message)
    }

    /// `allowed` is like `GET,POST`.
    pub(super) fn method(method: &Method, allowed: &str) -> Self {
        let message = format!("method {method} is not allowed, but [{allowed}] are");
        let id = "err-varve-method-not-allowed";
        Self { id, ..Self::coded(StatusCode::METHOD_NOT_ALLOWED, 405, message) }
    }

    pub(super) fn path(path: &str) -> Self {
        let message = format!("path {path} was not found");
        let id = "err-varve-no-such-path";
        Self { id, ..Self::coded(StatusCode::NOT_FOUND, 404, message) }
    }

    /// The request does not fit the description of the API.
    fn coded(status: StatusCode, code: u16, message: String) -> Self {
        Self {
            status,
            id: Self::BAD_REQUEST,
            body: Some(json!({ "code": code, "message": message })),
        }
    }

    /// What is asked for makes no sense.
    pub(super) fn senseless(text: impl ToString) -> Self {
        let body = Some(Value::String(text.to_string()));
        Self { status: StatusCode::BAD_REQUEST, id: Self::BAD_REQUEST, body }
    }

    /// There is no silence with an id. A POST gets this error, a GET finds nothing.
    pub(super) fn no_silence(text: Option<String>) -> Self {
        let body = text.map(Value::String);
        Self { status: StatusCode::NOT_FOUND, id: "err-varve-no-such-silence", body }
    }

    /// The response to the first version of the API.
    pub(super) fn removed() -> Self {
        let error = "The Alertmanager v1 API was deprecated in version 0.16.0 and is removed as of version \
                     0.27.0 - please use the equivalent route in the v2 API";
        let body = Some(json!({ "status": "deprecated", "error": error }));
        Self { status: StatusCode::GONE, id: "err-varve-alertmanager-v1", body }
    }
}

impl From<Failure> for Refusal {
    /// Clients know no other status than 500 for what may go well the next time.
    fn from(failure: Failure) -> Self {
        let status = match http_status(failure.kind) {
            StatusCode::SERVICE_UNAVAILABLE => StatusCode::INTERNAL_SERVER_ERROR,
            status => status,
        };
        Self { status, id: failure.id, body: Some(Value::String(failure.message.into_owned())) }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let mut response = self.body.as_ref().map_or_else(Response::default, json);
        *response.status_mut() = self.status;
        response.headers_mut().insert(ERROR_ID, HeaderValue::from_static(self.id));
        response
    }
}
