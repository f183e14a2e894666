//! Retries the requests to a bucket.
//!
//! `object_store` cannot do that alone: a timeout uses up its time for retries, and it repeats neither creates and deletes
//! after a lost connection, nor listings that break off, nor failures that only a response's body reports. It still resumes
//! large downloads, since a request for the rest has to be signed again.
//!
//! | Request | Retried for |
//! |---|---|
//! | Usually | [`RETRY_TIME`] from its first failure, and at least once after a timeout |
//! | Within [`with_brief_retries`] | [`BRIEF_RETRY_TIME`] |
//! | During an outage: another request has used up its time, and the bucket has only failed since | [`BRIEF_RETRY_TIME`] |
//!
//! The last rule keeps queries from piling up, and commands from waiting again for each request that cleans up.
//! A caller with a deadline drops the request, which ends its retries.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::Backoff;
use futures::stream::{self, StreamExt as _};
use http::header::{ETAG, IF_NONE_MATCH};
use http::{HeaderMap, Method, StatusCode, Uri};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use parking_lot::Mutex;
use tokio::task::futures::TaskLocalFuture;
use tokio::time::Instant;
use tracing::debug;

use super::error::{code, condense};
use super::http::Connections;

const RETRY_TIME: Duration = Duration::from_secs(30);
const BRIEF_RETRY_TIME: Duration = Duration::from_secs(1);
/// The longest pause is short, because callers' deadlines may be near.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// An outage is forgotten after this time without a failed request.
const OUTAGE_MEMORY: Duration = Duration::from_secs(60);

/// A download that breaks off before this size is repeated, and a longer one is resumed. So each resumption makes progress.
const DOWNLOAD_START_BYTES: usize = 64 << 10;
/// Other responses cannot be resumed, and are repeated if they break off before this size.
const RESPONSE_START_BYTES: usize = 16 << 20;

/// The settings for `object_store`. It gets no error that it would retry, so they apply only to resumed downloads.
pub(super) const RESUMPTIONS: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(2),
        base: 2.0,
    },
    max_retries: 256,
    retry_timeout: Duration::MAX,
};

/// The codes of temporary failures that may come with the status 200, 400 or 409.
const TEMPORARY_CODES: [&str; 13] = [
    "ConditionalRequestConflict",
    "IncompleteBody",
    "InternalError",
    "KMS.ThrottlingException",
    "OperationAborted",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestTimeout",
    "RequestTimeoutException",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
];

tokio::task_local! {
    static HAS_BRIEF_RETRIES: bool;
}

/// Retries the requests of `work` for only about a second, and not after a timeout. It does not extend to spawned tasks.
///
/// This is for polls that report an outage, and for writes that must not take effect long after the read that decided them.
pub fn with_brief_retries<F: Future>(work: F) -> TaskLocalFuture<bool, F> {
    HAS_BRIEF_RETRIES.scope(true, work)
}

/// The temporary failures of a bucket since it last worked.
#[derive(Debug, Default)]
pub(super) struct BucketFailures {
    pub(super) last: Option<String>,
    /// During an outage, the time at which a request was last given up.
    given_up_at: Option<Instant>,
}

/// Connections whose requests are retried.
#[derive(Debug)]
pub(super) struct RetryingConnections {
    pub(super) connections: Connections,
    pub(super) failures: Arc<Mutex<BucketFailures>>,
}

#[derive(Debug)]
struct RetryingClient {
    client: HttpClient,
    failures: Arc<Mutex<BucketFailures>>,
}

impl BucketFailures {
    fn is_outage(&self) -> bool {
        self.given_up_at.is_some_and(|at| at.elapsed() < OUTAGE_MEMORY)
    }

    /// Brief retries prolong an outage, but do not prove one.
    fn give_up(&mut self, was_brief: bool) {
        if !was_brief || self.is_outage() {
            self.given_up_at = Some(Instant::now());
        }
    }
}

impl HttpConnector for RetryingConnections {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.connections.connect(options)?;
        Ok(HttpClient::new(RetryingClient { client, failures: Arc::clone(&self.failures) }))
    }
}

#[async_trait]
impl HttpService for RetryingClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_outage = self.failures.lock().is_outage();
        let is_brief = is_outage || HAS_BRIEF_RETRIES.try_with(|it| *it).unwrap_or(false);
        let retry_time = if is_brief { BRIEF_RETRY_TIME } else { RETRY_TIME };
        let mut backoff = BACKOFF;
        let mut first_failure: Option<Instant> = None;
        let mut has_timed_out = false;
        loop {
            let error = match self.attempt(request.clone()).await {
                Ok(response) => {
                    *self.failures.lock() = BucketFailures::default();
                    return Ok(response);
                }
                Err(error) if error.kind() == HttpErrorKind::Unknown => return Err(error),
                Err(error) => error,
            };
            let reason = error.source().map(ToString::to_string).unwrap_or_default();
            self.failures.lock().last = Some(condense(&reason));
            let has_time = first_failure.get_or_insert_with(Instant::now).elapsed() < retry_time;
            let is_first_timeout = error.kind() == HttpErrorKind::Timeout && !has_timed_out;
            has_timed_out |= is_first_timeout;
            let is_retried = if is_first_timeout { !is_brief } else { has_time };
            if !is_retried {
                self.failures.lock().give_up(is_brief);
                // `object_store` would retry the other kinds.
                return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(reason)));
            }
            debug!(path = request.uri().path(), %reason, "a request to the bucket failed; retrying");
            backoff.sleep().await;
        }
    }
}

impl RetryingClient {
    /// Sends a request once, and reads enough of the response to know that it need not be repeated.
    async fn attempt(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_get = request.method() == Method::GET;
        let is_listing = is_get && is_listing(request.uri());
        let is_s3_create = !is_get && is_s3_create(request.headers());
        let mut response = self.client.execute(request).await?;
        let has_contents = is_get && response.status().is_success();
        let is_download = has_contents && response.headers().contains_key(ETAG);
        let start_bytes = if is_download { DOWNLOAD_START_BYTES } else { RESPONSE_START_BYTES };
        let mut start: Vec<u8> = Vec::new();
        while start.len() < start_bytes {
            let Some(frame) = response.body_mut().frame().await else { break };
            start.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        if !has_contents {
            let status = response.status();
            let body = String::from_utf8_lossy(&start);
            check(status, &body)?;
            // `object_store` would report a missing object, which callers take for damage or for a completed delete.
            if is_listing && status == StatusCode::NOT_FOUND {
                let reason = io::Error::other(format!("list request: {status}: {body}"));
                return Err(HttpError::new(HttpErrorKind::Unknown, reason));
            }
            // `object_store` would retry this conflict for minutes. It takes a failed precondition for an existing object.
            if is_s3_create && status == StatusCode::CONFLICT {
                *response.status_mut() = StatusCode::PRECONDITION_FAILED;
            }
        }
        Ok(response.map(|rest| prepend(start.into(), rest)))
    }
}

fn is_listing(uri: &Uri) -> bool {
    let mut parameters = uri.query().unwrap_or_default().split('&');
    parameters.any(|parameter| matches!(parameter, "list-type=2" | "comp=list"))
}

/// Azure uses the same condition, but its requests name a version of its API.
fn is_s3_create(headers: &HeaderMap) -> bool {
    headers.contains_key(IF_NONE_MATCH) && !headers.contains_key("x-ms-version")
}

fn prepend(start: Bytes, rest: HttpResponseBody) -> HttpResponseBody {
    let start = stream::iter([Ok::<_, HttpError>(Frame::data(start))]);
    HttpResponseBody::new(StreamBody::new(start.chain(BodyStream::new(rest))))
}

/// Fails for a temporary failure, and for any server error. Other refusals are left to `object_store`.
fn check(status: StatusCode, body: &str) -> Result<(), HttpError> {
    let status = batch_statuses(body).find(|it| is_temporary(*it)).unwrap_or(status);
    let kind = if is_temporary(status) || code(body).is_some_and(|it| TEMPORARY_CODES.contains(&it))
    {
        HttpErrorKind::Request
    } else if status.is_server_error() {
        HttpErrorKind::Unknown
    } else {
        return Ok(());
    };
    Err(HttpError::new(kind, io::Error::other(format!("{status}: {body}"))))
}

/// The statuses within a response to a batch, which is how objects are deleted in Azure. Its own status is always 202.
fn batch_statuses(body: &str) -> impl Iterator<Item = StatusCode> {
    body.lines()
        .filter_map(|line| line.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse::<StatusCode>().ok())
}

fn is_temporary(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=599)
}

#[cfg(test)]
mod tests;
