//! Requests to APIs, whose responses are read whole. Errors are text for the caller's own message.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use url::Url;

use crate::{ClientRequest, ClientResponse, HttpClient};

/// The limit for a response, or a file with targets. A pod or a container is described in some kilobytes.
pub const ANSWER_BYTES_MAX: usize = 256 << 20;

/// How much of an error response is quoted.
const EXPLANATION_BYTES_MAX: usize = 512;

/// A GET without headers.
pub fn get(url: String) -> ClientRequest {
    ClientRequest {
        method: Method::GET,
        url,
        unix_socket: None,
        headers: HeaderMap::new(),
        body: Bytes::new(),
    }
}

/// Sends a request, and returns the headers and the whole body of a response with status 200.
pub async fn ask(
    client: &HttpClient,
    request: ClientRequest,
    timeout: Duration,
) -> Result<(HeaderMap, Bytes), String> {
    let sent = client.send_by(request, Instant::now() + timeout).await;
    let mut response = sent.map_err(|error| error.to_string())?;
    if response.status != StatusCode::OK {
        return Err(format!("server returned HTTP status {}", response.status_text()));
    }
    let body = read_body(&mut response).await?;
    Ok((std::mem::take(&mut response.headers), body))
}

/// Decodes a response with status 200 as Go does. For any other status, the error quotes the server's explanation.
pub async fn read_json<T: DeserializeOwned>(response: &mut ClientResponse) -> Result<T, String> {
    let body = read_success(response).await?;
    config::json::read_first(&body).map_err(|error| format!("cannot read the response: {error}"))
}

/// The body of a response with status 200. For any other status, the error quotes the server's explanation.
pub async fn read_success(response: &mut ClientResponse) -> Result<Bytes, String> {
    let body = read_body(response).await;
    if response.status == StatusCode::OK {
        return body;
    }
    let mut body = body.unwrap_or_default();
    body.truncate(EXPLANATION_BYTES_MAX);
    let text = String::from_utf8_lossy(&body).split_whitespace().collect::<Vec<_>>().join(" ");
    let separator = if text.is_empty() { "" } else { ": " };
    Err(format!("server returned HTTP status {}{separator}{text}", response.status_text()))
}

/// A header value that is never logged.
pub fn secret_header(text: &str) -> Result<HeaderValue, String> {
    let value = HeaderValue::from_bytes(text.as_bytes());
    let mut value =
        value.map_err(|_| "the token contains characters that are invalid in a header")?;
    value.set_sensitive(true);
    Ok(value)
}

/// Appends path segments and query parameters to a URL, and escapes them. Empty parameters are left out.
pub fn build_url(base: &str, path: &[&str], query: &[(&str, &str)]) -> Result<Url, String> {
    let mut url = Url::parse(base).map_err(|error| format!("invalid URL: {error}"))?;
    if !path.is_empty() {
        let segments = url.path_segments_mut();
        segments.map_err(|()| "invalid URL: it has no scheme or host")?.pop_if_empty().extend(path);
    }
    for (name, value) in query.iter().filter(|(_, value)| !value.is_empty()) {
        url.query_pairs_mut().append_pair(name, value);
    }
    Ok(url)
}

/// The whole body. Reading stops at [`ANSWER_BYTES_MAX`].
pub async fn read_body(response: &mut ClientResponse) -> Result<Bytes, String> {
    let body = response.body_within(ANSWER_BYTES_MAX).await.map_err(|error| error.to_string())?;
    body.ok_or_else(|| {
        let max_mib = ANSWER_BYTES_MAX >> 20;
        format!(
            "the response is larger than {max_mib} MiB: narrow it down with filters, if available"
        )
    })
}
