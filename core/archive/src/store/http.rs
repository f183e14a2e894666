//! Gives `object_store` Varve's HTTP client. A request may take any time as long as it makes progress.
//!
//! Each request is sent once here; [`super::retry`] repeats it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::Context;
use client::{ClientResponse, SendFailure};
use futures::stream::{self, StreamExt as _};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Error;
use super::variables::{ValueOf, trimmed};

/// The longest time without progress of a request or its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The part of an upload that may be in the buffers of sockets and proxies, where its progress is not visible.
const BUFFERED_BYTES_MAX: usize = 8 << 20;
/// The rate at which that part is assumed to drain, which adds up to 64 seconds to the timeout.
const DRAINED_BYTES_PER_SECOND: u64 = 128 << 10;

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
        let drain_seconds = body.len().min(BUFFERED_BYTES_MAX) as u64 / DRAINED_BYTES_PER_SECOND;
        let limit = RESPONSE_TIMEOUT + Duration::from_secs(drain_seconds);
        send(&self.client, http::Request::from_parts(head, body), limit).await.map(streamed)
    }
}

/// Sends a request, and gives up once it has made no progress for `limit`.
async fn send(
    client: &client::HttpClient,
    request: http::Request<Bytes>,
    limit: Duration,
) -> Result<ClientResponse, HttpError> {
    let progress = Arc::new(Notify::new());
    let stalled = async { while timeout(limit, progress.notified()).await.is_ok() {} };
    tokio::select! {
        biased;
        sent = client.send_signed(request, Arc::clone(&progress)) => sent.map_err(failed),
        () = stalled => Err(silent(limit)),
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

/// Errors of the kind `Unknown` are not retried.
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
    use testkit::gcs::{GcsFault, GcsServer};

    use super::*;

    #[tokio::test]
    #[ignore = "slow"]
    async fn an_upload_that_makes_progress_outlasts_the_timeout() {
        let server = GcsServer::start();
        server.set_faults(|_| Some(GcsFault::Slow(24 << 20)));
        let client = Connections::new(None, &|_| None).unwrap().0;
        let request = http::Request::put(format!("http://{}/", server.address));
        let request = request.body(Bytes::from(vec![0_u8; 120 << 20])).unwrap();
        let response = send(&client, request, Duration::from_secs(4)).await.unwrap();
        assert_eq!(response.status, http::StatusCode::UNAUTHORIZED);
    }

    #[tokio::test]
    async fn failures_of_connections_differ_from_invalid_requests() {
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
