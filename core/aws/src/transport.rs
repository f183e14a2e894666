//! Requests for credentials. The caller provides the HTTP client; timeouts and retries are applied here.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use tokio::time::{sleep, timeout};

use crate::credentials::JsonObject;

/// The longest body that a transport reads. Credentials take a few kilobytes.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The pauses between attempts.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(800)];

/// Errors of STS that are temporary although their status is 400.
const TEMPORARY_CODES: [&str; 3] =
    ["<Code>Throttling", "<Code>IDPCommunicationError", "<Code>InvalidIdentityToken"];

/// How a request must travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AwsRoute {
    /// To STS, through the configured proxy.
    Remote,
    /// To a service of this instance or container. Never through a proxy, which would get its own credentials.
    Local,
}

/// An HTTP client.
#[async_trait]
pub trait AwsTransport: Send + Sync + 'static {
    /// Sends a request once, and reads the response, whatever its status.
    ///
    /// # Errors
    /// When there is no complete response, or it is longer than [`RESPONSE_BYTES_MAX`].
    async fn send(
        &self,
        route: AwsRoute,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, String>;
}

/// Sends a request, with retries after temporary failures. `limit` is for all attempts together.
pub(crate) async fn exchange(
    transport: &dyn AwsTransport,
    route: AwsRoute,
    request: Request<Bytes>,
    limit: Duration,
) -> Result<Response<Bytes>, String> {
    let attempts = async {
        for pause in RETRY_PAUSES {
            match transport.send(route, request.clone()).await {
                Ok(response) if !is_temporary(&response) => return Ok(response),
                _ => sleep(pause).await,
            }
        }
        transport.send(route, request.clone()).await
    };
    timeout(limit, attempts).await.unwrap_or_else(|_| {
        let host = request.uri().host().unwrap_or_default();
        Err(format!("no response from {host} within {} s", limit.as_secs()))
    })
}

fn is_temporary(response: &Response<Bytes>) -> bool {
    match response.status() {
        StatusCode::BAD_REQUEST => {
            let body = String::from_utf8_lossy(response.body());
            TEMPORARY_CODES.iter().any(|code| body.contains(code))
        }
        status => status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
    }
}

/// A request without a body.
pub(crate) fn new_request(method: Method, url: &str) -> Result<Request<Bytes>, String> {
    Request::builder().method(method).uri(url).body(Bytes::new()).map_err(|error| error.to_string())
}

/// The body of a 2xx response.
pub(crate) fn successful_body(response: Response<Bytes>) -> Result<Bytes, String> {
    if response.status().is_success() {
        return Ok(response.into_body());
    }
    let details = JsonObject::parse(response.body()).ok().and_then(|object| object.error());
    let details = details.map(|details| format!(": {details}")).unwrap_or_default();
    Err(format!("server returned HTTP status {}{details}", response.status()))
}

/// A header value that `{:?}` does not show. `name` is what the error calls it.
pub(crate) fn secret_value(name: &str, text: &str) -> Result<HeaderValue, String> {
    let mut value = HeaderValue::from_bytes(text.as_bytes())
        .map_err(|_| format!("{name} contains a line break or a control character"))?;
    value.set_sensitive(true);
    Ok(value)
}
