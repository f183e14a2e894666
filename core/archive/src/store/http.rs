//! Gives `object_store` Varve's HTTP client, with a time limit for each request and each piece of a response.
//!
//! Retries are left to `object_store`, which knows what may be repeated.

use std::io;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use chassis::Context;
use client::{ClientResponse, SendFailure};
use futures::stream::{self, StreamExt as _};
use http::StatusCode;
use http_body::Frame;
use http_body_util::{BodyExt, Limited, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::Error;
use super::variables::{ValueOf, trimmed};

/// How long a response may take to begin, and to continue.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest upload that is waited for in addition: a request of 60 MiB may take a minute more.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// S3's code for a conditional write that has met another request for the same object, and has to be sent again.
const CONFLICT_CODE: &str = "<Code>ConditionalRequestConflict</Code>";
/// The longest body of a 409 response.
const CONFLICT_BYTES_MAX: usize = 1 << 20;

/// A client with its pool of connections. Clones share the pool.
#[derive(Debug, Clone)]
pub(super) struct Connections(pub(super) client::HttpClient);

#[derive(Debug)]
struct Requests {
    client: client::HttpClient,
    allows_plain_http: bool,
}

impl Connections {
    /// Trusts the CAs in `ca_file`, or else the system's, and uses the proxies that `value_of` has.
    pub(super) fn new(ca_file: Option<&Path>, value_of: ValueOf<'_>) -> Result<Self, Error> {
        let variable = |name: &str| trimmed(value_of, name);
        let client = client::HttpClient::for_buckets(ca_file, &variable, &Context::system());
        let client = client.map_err(|error| Error::Variable { reason: error.to_string() })?;
        if let Some(path) = ca_file
            && let Err(error) = client.check_tls()
        {
            return Err(Error::Authorities { path: path.to_owned(), reason: error.to_string() });
        }
        Ok(Self(client))
    }
}

impl HttpConnector for Connections {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp);
        let allows_plain_http = allowed.as_deref() == Some("true");
        Ok(HttpClient::new(Requests { client: self.0.clone(), allows_plain_http }))
    }
}

#[async_trait]
impl HttpService for Requests {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.uri().scheme_str() == Some("http") && !self.allows_plain_http {
            let text = "plain HTTP is used only for an endpoint that begins with http://";
            return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(text)));
        }
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let upload = Duration::from_secs(body.len() as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
        let limit = RESPONSE_TIMEOUT + upload;
        let sending = self.client.send_signed(http::Request::from_parts(head, body));
        let received = timeout(limit, sending).await.map_err(|_| silent(limit))?;
        retry_conflict(streamed(received.map_err(failed)?)).await
    }
}

fn streamed(mut received: ClientResponse) -> HttpResponse {
    let (status, headers) = (received.status, std::mem::take(&mut received.headers));
    let pieces = stream::try_unfold(received, async |mut received| {
        let piece = timeout(RESPONSE_TIMEOUT, received.chunk()).await;
        let piece = piece.map_err(|_| silent(RESPONSE_TIMEOUT))?;
        let piece = piece.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
        Ok::<_, HttpError>(piece.map(|piece| (Frame::data(piece), received)))
    });
    // A body must be `Sync`, and may be polled again after its end.
    let mut pieces = Mutex::new(pieces.fuse().boxed());
    let pieces = stream::poll_fn(move |context| pieces.get_mut().poll_next_unpin(context));
    let mut response = HttpResponse::new(HttpResponseBody::new(StreamBody::new(pieces)));
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    response
}

/// `object_store` reports every 409 as "already exists". It repeats the request instead if the status says that the store is
/// busy, so all conditional writes share its backoff and its bounds.
async fn retry_conflict(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    if response.status() != StatusCode::CONFLICT {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let body = Limited::new(body, CONFLICT_BYTES_MAX).collect().await;
    let body = body.map_err(|it| HttpError::new(HttpErrorKind::Interrupted, io::Error::other(it)));
    let body = body?.to_bytes();
    if String::from_utf8_lossy(&body).contains(CONFLICT_CODE) {
        head.status = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}

/// `object_store` always repeats a request that was never sent, and one that may have arrived only if it is idempotent.
/// Creating an object is not, so its caller has to check the result.
fn failed(failure: SendFailure) -> HttpError {
    let kind = match failure {
        SendFailure::Invalid(_) => HttpErrorKind::Unknown,
        SendFailure::Unprocessed(_) => HttpErrorKind::Connect,
        SendFailure::Disconnected(_) | SendFailure::Final(_) => HttpErrorKind::Interrupted,
    };
    HttpError::new(kind, failure)
}

fn silent(limit: Duration) -> HttpError {
    let text = format!("no response within {} s", limit.as_secs());
    HttpError::new(HttpErrorKind::Timeout, io::Error::new(io::ErrorKind::TimedOut, text))
}

#[cfg(test)]
mod tests {
    use object_store::client::HttpRequestBody;

    use super::*;

    #[tokio::test]
    async fn only_a_request_that_was_never_sent_is_always_repeated() {
        let closing = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = closing.local_addr().unwrap();
        let kind = async |url: &str, allows_plain_http: bool| {
            let options = ClientOptions::new().with_allow_http(allows_plain_http);
            let client = Connections::new(None, &|_| None).unwrap().connect(&options).unwrap();
            let request = http::Request::put(url).body(HttpRequestBody::empty()).unwrap();
            client.execute(request).await.unwrap_err().kind()
        };
        assert_eq!(kind("http://127.0.0.1:1/", true).await, HttpErrorKind::Connect);
        assert_eq!(kind("http://127.0.0.1:1/", false).await, HttpErrorKind::Unknown);
        let url = format!("http://{address}/");
        let (closed, ()) = tokio::join!(kind(&url, true), async { drop(closing.accept().await) });
        assert_eq!(closed, HttpErrorKind::Interrupted);
    }
}
