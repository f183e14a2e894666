//! One server of a source: its URL, its share of concurrent requests, and the outcome of its last request.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{ClientRequest, HttpClient};
use http::{HeaderMap, HeaderValue, Method};
use model::{Clock, Labels, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use crate::metrics::SourceCounters;
use crate::query_api::QueryApiClient;
use crate::remote_read_client::RemoteReadClient;
use crate::settings::Definition;
use crate::thanos_store::ThanosStoreClient;
use crate::varve::CALLER_HEADER;
use crate::{Advertised, SampleProtocol, SourceError, SourceType};

/// Concurrent requests to one endpoint, and therefore its connections.
pub(crate) const ENDPOINT_REQUESTS_MAX: usize = 16;

/// Concurrent requests of a process, in addition to the one that is reserved for each endpoint.
pub(crate) const SHARED_REQUESTS_MAX: usize = 256;

/// How long failover avoids an endpoint after a failure.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_mins(5);

/// The shortest time between two logged failures of an endpoint.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// What all endpoints of a process share.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) cluster_id: String,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) permits: Semaphore,
}

/// A server that a source is read from. It is displayed as its URL, without secrets.
pub struct Endpoint {
    /// The replica labels that discovery gave it. Its series get them in addition to the source's labels.
    pub labels: Labels,
    pub(crate) url: String,
    headers: HeaderMap,
    http: HttpClient,
    protocol: Option<Box<dyn SampleProtocol>>,
    caller: Arc<Caller>,
    counters: Arc<SourceCounters>,
    /// Needs no shared permit, so that hanging endpoints cannot starve this one.
    reserved: Semaphore,
    additional: Semaphore,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// How many requests have been built.
    requests: u64,
    last: Option<LastRequest>,
    /// When failover tries it again; `None` unless the last request failed.
    retry_at: Option<Instant>,
    logged_at: Option<Instant>,
    is_logged_as_failing: bool,
    probed_at: Option<Instant>,
    /// Of the last probe, unless something has succeeded since.
    probe_error: Option<SourceError>,
}

/// The request or probe that ended last.
#[derive(Debug, Clone)]
pub(crate) struct LastRequest {
    pub(crate) ended_ms: TimestampMs,
    pub(crate) took: Duration,
    pub(crate) error: Option<SourceError>,
}

/// Records a timeout if a slow call is dropped, because another endpoint has responded or the query has ended. Otherwise a
/// hanging endpoint would stay healthy.
struct RunningCall<'a> {
    endpoint: &'a Endpoint,
    started: Instant,
    /// `None` once the call has ended.
    patience: Option<Duration>,
}

/// The order in which failover tries endpoints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Preference {
    /// It failed a while ago. This one request finds out whether it has recovered.
    Retry,
    Usable,
    Failed,
}

/// A URL in pieces. It is displayed without login and query, which may be secrets.
pub(crate) struct UrlParts<'a> {
    scheme: &'a str,
    /// With its `@`.
    login: &'a str,
    host: &'a str,
    pub(crate) path: &'a str,
    query: &'a str,
}

impl Endpoint {
    pub(crate) fn new(
        (url, labels): (String, Labels),
        definition: &Definition,
        http: HttpClient,
        caller: Arc<Caller>,
        counters: Arc<SourceCounters>,
    ) -> Self {
        let transport = &definition.transport;
        let protocol: Option<Box<dyn SampleProtocol>> = match transport.kind {
            SourceType::Varve => None,
            SourceType::RemoteRead => {
                Some(Box::new(RemoteReadClient::new(transport.stock.as_ref())))
            }
            SourceType::QueryApi => Some(Box::<QueryApiClient>::default()),
            SourceType::ThanosStore => Some(Box::<ThanosStoreClient>::default()),
        };
        let mut headers = transport.headers.clone();
        if let Ok(id) = HeaderValue::try_from(&caller.cluster_id) {
            headers.insert(CALLER_HEADER, id);
        }
        let (reserved, additional) = (Semaphore::new(1), Semaphore::new(ENDPOINT_REQUESTS_MAX - 1));
        let history = Mutex::default();
        Self {
            labels,
            url,
            headers,
            http,
            protocol,
            caller,
            counters,
            reserved,
            additional,
            history,
        }
    }

    /// The client with the source's credentials. It follows no redirects.
    #[must_use]
    pub const fn http(&self) -> &HttpClient {
        &self.http
    }

    /// A request for `path` below the endpoint's URL, with the source's headers. `path` may have a query.
    #[must_use]
    pub fn request(&self, method: Method, path: &str, body: Bytes) -> ClientRequest {
        self.history.lock().requests += 1;
        self.preliminary_request(method, path, body)
    }

    /// The same for a request that may fail in a successful call, which is then no evidence of health.
    pub(crate) fn preliminary_request(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> ClientRequest {
        let url = UrlParts::of(&self.url).join(path);
        ClientRequest { method, url, unix_socket: None, headers: self.headers.clone(), body }
    }

    /// Counts bytes of a response.
    pub fn count_received(&self, bytes: u64) {
        self.counters.received_bytes.inc_by(bytes);
    }

    /// The client of its protocol; `None` for a Varve cluster.
    #[must_use]
    pub fn samples(&self) -> Option<&dyn SampleProtocol> {
        self.protocol.as_deref()
    }

    /// What it last said about its series; `None` if it never has.
    #[must_use]
    pub fn advertised(&self) -> Option<Arc<Advertised>> {
        self.samples()?.advertised()
    }

    pub(crate) async fn refresh_advertised(&self) -> Result<(), SourceError> {
        let Some(protocol) = self.samples() else { return Ok(()) };
        protocol.refresh_advertised(self).await
    }

    /// The host and port of its URL.
    pub(crate) fn address(&self) -> &str {
        UrlParts::of(&self.url).host
    }

    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.caller.clock.now_ms()
    }

    /// Whether its last probe has timed out, and nothing has succeeded since.
    pub(crate) fn is_hanging(&self) -> bool {
        matches!(self.history.lock().probe_error, Some(SourceError::Timeout(_)))
    }

    /// Returns `true` at most once in each `pause`.
    pub(crate) fn claim_probe(&self, pause: Duration) -> bool {
        let probed_at = &mut self.history.lock().probed_at;
        let is_due = probed_at.is_none_or(|at| at.elapsed() >= pause);
        if is_due {
            *probed_at = Some(Instant::now());
        }
        is_due
    }

    /// A server can pass probes and still fail queries, so such a failure counts until [`RETRY_INTERVAL`] has passed.
    pub(crate) fn record_probe(&self, took: Duration, result: Result<(), SourceError>) {
        let error = result.err().map(|error| self.locate(Self::redact(error)));
        self.counters.probe_failures.inc_by(u64::from(error.is_some()));
        let mut history = self.history.lock();
        let had_failed = std::mem::replace(&mut history.probe_error, error.clone()).is_some();
        let last_error = history.last.as_ref().and_then(|last| last.error.as_ref());
        let fails_queries = last_error.is_some_and(|it| !matches!(it, SourceError::Unavailable(_)))
            && history.retry_at.is_some_and(|at| at > Instant::now());
        drop(history);
        if error.is_some() || had_failed || !fails_queries {
            self.set_health(took, error.as_ref());
        }
    }

    /// `error` with the URL in its text.
    pub(crate) fn name_in(&self, error: SourceError) -> SourceError {
        match error.to_string().contains(&self.to_string()) {
            true => error,
            false => SourceError::Unavailable(format!("{error} (from {self})")),
        }
    }

    pub(crate) fn last_request(&self) -> Option<LastRequest> {
        self.history.lock().last.clone()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.history.lock().retry_at.is_some()
    }

    /// Returns [`Preference::Retry`] to only one caller in each interval.
    pub(crate) fn claim_preference(&self) -> Preference {
        match &mut self.history.lock().retry_at {
            None => Preference::Usable,
            Some(at) if *at > Instant::now() => Preference::Failed,
            Some(at) => {
                *at = Instant::now() + RETRY_INTERVAL;
                Preference::Retry
            }
        }
    }

    /// Runs `request` under a permit until `limit` after `since`, and records the outcome: a timeout, if it is dropped
    /// after `patience`.
    pub(crate) async fn call<T>(
        &self,
        since: Instant,
        limit: Duration,
        patience: Duration,
        request: impl Future<Output = Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let started = Instant::now();
        let requests = self.history.lock().requests;
        let permitted = async {
            let _permits = self.acquire().await;
            request.await
        };
        let mut running = RunningCall { endpoint: self, started, patience: Some(patience) };
        let result = timeout(limit.saturating_sub(since.elapsed()), permitted).await;
        running.patience.take();
        let result = result.unwrap_or(Err(SourceError::Timeout(limit)));
        let result = result.map_err(|error| self.locate(Self::redact(error)));
        // A client that prunes the call sends nothing, which is no evidence of health.
        let is_sent = self.history.lock().requests != requests;
        match &result {
            Ok(_) if is_sent => self.record(started.elapsed(), None),
            Err(error) if self.has_rejected_query(error) => self.count(started.elapsed(), true),
            Err(error) if error.is_source_fault() => self.record(started.elapsed(), Some(error)),
            _ => {}
        }
        result
    }

    /// The error for a call with `patience` that was dropped after `took`. [`RunningCall`] has already recorded a slow one.
    pub(crate) fn abandon(&self, took: Duration, patience: Duration) -> SourceError {
        let error = SourceError::Timeout(took);
        if took < patience || !self.has_failed() {
            self.record(took, Some(&error));
        }
        error
    }

    /// Whether a working server has rejected this one query, for example because it exceeds a limit there.
    pub(crate) fn has_rejected_query(&self, error: &SourceError) -> bool {
        match error {
            SourceError::Status { status: 413 | 422 | 499, .. } | SourceError::Rejected(_) => true,
            // Also the response to a wrong scheme or a missing header.
            SourceError::Status { status: 400, .. } => {
                self.last_request().is_some_and(|last| last.error.is_none())
            }
            _ => false,
        }
    }

    /// The semaphores are never closed.
    async fn acquire(&self) -> [Option<SemaphorePermit<'_>>; 2] {
        let shared = async {
            [self.additional.acquire().await.ok(), self.caller.permits.acquire().await.ok()]
        };
        tokio::select! {
            biased;
            permit = self.reserved.acquire() => [permit.ok(), None],
            permits = shared => permits,
        }
    }

    fn count(&self, took: Duration, has_failed: bool) {
        self.counters.requests.inc();
        self.counters.failures.inc_by(u64::from(has_failed));
        self.counters.seconds.inc_by(took.as_secs_f64());
    }

    fn record(&self, took: Duration, error: Option<&SourceError>) {
        self.count(took, error.is_some());
        self.set_health(took, error);
    }

    fn set_health(&self, took: Duration, error: Option<&SourceError>) {
        let (source, mut history) = (self.counters.source.as_str(), self.history.lock());
        history.last =
            Some(LastRequest { ended_ms: self.caller.clock.now_ms(), took, error: error.cloned() });
        history.retry_at = error.map(|_| Instant::now() + RETRY_INTERVAL);
        if error.is_none() {
            history.probe_error = None;
        }
        let may_log = history.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        match (error, history.is_logged_as_failing) {
            (Some(error), false) if may_log => {
                warn!(source, endpoint = %self, %error, "request to a query source failed");
                (history.logged_at, history.is_logged_as_failing) = (Some(Instant::now()), true);
            }
            (None, true) => {
                info!(source, endpoint = %self, "query source has recovered");
                history.is_logged_as_failing = false;
            }
            _ => {}
        }
    }

    /// Adds the URL to an error about a response. Connection errors already have it.
    fn locate(&self, mut error: SourceError) -> SourceError {
        if let SourceError::Invalid(text) | SourceError::Status { message: text, .. } = &mut error {
            *text = format!("{text} (from {self})");
            // The other types of source remove this suffix from their URLs.
            if UrlParts::of(&self.url).path.trim_end_matches('/').ends_with("/api/v1") {
                text.push_str("; a remote read URL usually ends in /api/v1/read");
            }
        }
        error
    }

    /// Errors quote URLs, and reach users who must not see the source's credentials.
    fn redact(mut error: SourceError) -> SourceError {
        if let SourceError::Unavailable(text)
        | SourceError::Rejected(text)
        | SourceError::Invalid(text)
        | SourceError::Grpc { message: text, .. }
        | SourceError::Status { message: text, .. } = &mut error
        {
            *text = without_url_secrets(text);
        }
        error
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let took = self.started.elapsed();
        if let Some(patience) = self.patience.filter(|patience| took >= *patience) {
            self.endpoint.record(took, Some(&SourceError::Timeout(patience)));
        }
    }
}

/// `text` without the login and the query of each URL in it.
pub(crate) fn without_url_secrets(text: &str) -> String {
    let shown = |word: &str| {
        if word.contains("://") { UrlParts::of(word).to_string() } else { word.to_owned() }
    };
    let words = |quoted: &str| quoted.split(' ').map(shown).collect::<Vec<_>>().join(" ");
    text.split('"').map(words).collect::<Vec<_>>().join("\"")
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", UrlParts::of(&self.url))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl<'a> UrlParts<'a> {
    pub(crate) fn of(url: &'a str) -> Self {
        let url = url.split_once('#').map_or(url, |(url, _)| url);
        let (url, query) = url.split_once('?').unwrap_or((url, ""));
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (login, host) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        Self { scheme, login, host, path, query }
    }

    /// The whole URL, with `suffix` after its path.
    pub(crate) fn join(&self, suffix: &str) -> String {
        let Self { scheme, login, host, path, query } = self;
        let separator = match (query.is_empty(), suffix.contains('?')) {
            (true, _) => "",
            (false, true) => "&",
            (false, false) => "?",
        };
        format!("{scheme}://{login}{host}{path}{suffix}{separator}{query}")
    }
}

impl fmt::Display for UrlParts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme, self.host, self.path)
    }
}
