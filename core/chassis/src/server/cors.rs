//! Which pages of other origins a browser lets read the API: `--web.cors.origin`.
//!
//! As Prometheus: every path of the API answers a preflight, and the headers come with any answer to a
//! request that names its origin (`util/httputil/cors.go`).

use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use regex::Regex;

/// Prometheus' API, and Alertmanager's.
const API: [&str; 2] = ["/api/v1/", "/api/v2/"];

/// What every origin matches; then the answer does not depend on who asks.
const EVERYBODY: &str = ".*";

/// The origins that may read answers.
#[derive(Debug, Clone)]
pub struct CorsOrigin {
    text: String,
    pattern: Arc<Regex>,
}

impl CorsOrigin {
    /// Whether the operator has named `origin`. The default, by which everybody may read, names nobody.
    #[must_use]
    pub fn names(&self, origin: &HeaderValue) -> bool {
        self.text != EVERYBODY && self.matches(origin)
    }

    fn matches(&self, origin: &HeaderValue) -> bool {
        origin.to_str().is_ok_and(|origin| self.pattern.is_match(origin))
    }

    fn allow(&self, origin: &HeaderValue, headers: &mut HeaderMap) {
        for (name, value) in [
            (header::ACCESS_CONTROL_ALLOW_HEADERS, "Accept, Authorization, Content-Type, Origin"),
            (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, OPTIONS"),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, "Date, X-Varve-Request-Id"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        if self.text == EVERYBODY {
            let everybody = HeaderValue::from_static("*");
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, everybody);
        } else if self.matches(origin) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        }
    }
}

impl FromStr for CorsOrigin {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<Self, regex::Error> {
        let pattern = Arc::new(Regex::new(&format!("^(?s:{text})$"))?);
        Ok(Self { text: text.to_owned(), pattern })
    }
}

impl PartialEq for CorsOrigin {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for CorsOrigin {}

/// Answers preflights, and adds the headers to all other answers of the API.
pub(super) async fn allow_origins(
    State(allowed): State<CorsOrigin>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    if !API.iter().any(|api| path.contains(api)) {
        return next.run(request).await;
    }
    let origin = request.headers().get(header::ORIGIN).cloned();
    let mut response = if request.method() == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("Origin"));
    if let Some(origin) = origin {
        allowed.allow(&origin, headers);
    }
    response
}
