//! The requests of an import. All are idempotent, so they are retried while a node or its store restarts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::imports::{ImportTarget, PieceId, PieceManifest, PieceState, PieceStatus};
use bytes::Bytes;
use chassis::jitter;
use client::ClientRequest;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, StatusCode};
use model::relabel::LabelMap;
use model::{Day, Labels, TimeRange};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use url::form_urlencoded;

use super::error::ImportFailure;
use crate::endpoint::HttpEndpoint;

const IMPORTS: &str = "/api/v1/admin/imports";

/// For one request, which may carry a file of 64 MiB.
const TIMEOUT: Duration = Duration::from_secs(600);

/// How long a request that keeps failing is retried.
const RETRY_TIME_MAX: Duration = Duration::from_secs(600);

/// The same for the first request: a node that has just started may not have opened the archive yet.
const FIRST_RETRY_TIME_MAX: Duration = Duration::from_secs(15);

/// From the start of one attempt to the next.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(4);

const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The most series of a response.
const SERIES_MAX: &str = "20000";

/// The cluster that is imported into.
#[derive(Debug)]
pub(super) struct ImportApi<'a> {
    pub(super) varve: &'a HttpEndpoint,
    /// Until the first success, a failure is more likely a mistake than an outage.
    has_responded: AtomicBool,
    retrying: Mutex<Option<String>>,
}

#[derive(Debug, Deserialize)]
struct Success<T> {
    data: T,
}

#[derive(Debug, Deserialize)]
struct Rejection {
    error: String,
}

#[derive(Debug)]
struct Response {
    status: StatusCode,
    /// The id of an error.
    id: Option<HeaderValue>,
    body: Vec<u8>,
}

impl<'a> ImportApi<'a> {
    pub(super) fn new(varve: &'a HttpEndpoint) -> Self {
        Self { varve, has_responded: AtomicBool::new(false), retrying: Mutex::default() }
    }

    pub(super) fn retrying(&self) -> Option<String> {
        self.retrying.lock().clone()
    }

    /// What the cluster keeps and has, if `newest` is the source's newest day.
    pub(super) fn target(&self, newest: Day) -> Result<ImportTarget, ImportFailure> {
        self.get(&format!("{IMPORTS}?newest={newest}"))
    }

    pub(super) fn put_file(
        &self,
        day: Day,
        id: PieceId,
        name: &str,
        bytes: Bytes,
    ) -> Result<(), ImportFailure> {
        let path = format!("{IMPORTS}/{day}/{id}/{name}");
        self.call(Method::PUT, &path, Some(("application/octet-stream", bytes))).map(drop)
    }

    /// Waits while too many days are not merged yet.
    pub(super) fn put_manifest(
        &self,
        day: Day,
        id: PieceId,
        manifest: &PieceManifest,
    ) -> Result<(), ImportFailure> {
        let json = serde_json::to_vec(manifest).expect("a manifest has only strings as keys");
        let path = format!("{IMPORTS}/{day}/{id}");
        self.call(Method::PUT, &path, Some(("application/json", json.into()))).map(drop)
    }

    /// Waits until an uploaded day is merged or queryable, or has failed.
    pub(super) fn await_state(
        &self,
        day: Day,
        id: PieceId,
        state: PieceState,
    ) -> Result<PieceStatus, ImportFailure> {
        let wait = if state == PieceState::Merged { "merged" } else { "queryable" };
        loop {
            let start = Instant::now();
            let status: PieceStatus = self.get(&format!("{IMPORTS}/{day}/{id}?wait={wait}"))?;
            if status.state == PieceState::Unknown {
                let error = format!("the archive no longer has the uploaded files of {day}");
                return Err(ImportFailure::LostUpload(error));
            }
            if [state, PieceState::Queryable, PieceState::Failed].contains(&status.state) {
                return Ok(status);
            }
            self.pause_until(start + PAUSE_MIN);
        }
    }

    /// Some of the series that match one of `selectors`.
    pub(super) fn series(
        &self,
        selectors: &[String],
        range: TimeRange,
    ) -> Result<Vec<Labels>, ImportFailure> {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(selectors.iter().map(|selector| ("match[]", selector)))
            .append_pair("start", &(range.start_ms / 1000).to_string())
            .append_pair("end", &(range.end_ms / 1000).to_string())
            .append_pair("limit", SERIES_MAX)
            .finish();
        let (path, body) = ("/api/v1/series", ("application/x-www-form-urlencoded", form.into()));
        let series: Vec<LabelMap> =
            self.parse(path, &self.call(Method::POST, path, Some(body))?)?;
        Ok(series.into_iter().map(Labels::from_pairs).collect())
    }

    /// Whether the tenant has any series in `range`.
    pub(super) fn has_series(&self, range: TimeRange) -> Result<bool, ImportFailure> {
        let (start, end) = (range.start_ms / 1000, range.end_ms / 1000);
        let names: Vec<String> = self.get(&format!("/api/v1/labels?start={start}&end={end}"))?;
        Ok(!names.is_empty())
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ImportFailure> {
        self.parse(path, &self.call(Method::GET, path, None)?)
    }

    fn parse<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> Result<T, ImportFailure> {
        serde_json::from_slice(body).map(|Success { data }| data).map_err(|error| {
            let url = self.varve.shown(path);
            ImportFailure::Cluster(format!("unexpected response from {url}: {error}; check --url"))
        })
    }

    /// Returns the body of a successful response.
    fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<(&'static str, Bytes)>,
    ) -> Result<Vec<u8>, ImportFailure> {
        let mut request = self.varve.request(method, path, Bytes::new());
        if let Some((content_type, body)) = body {
            request.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            request.body = body;
        }
        let url = self.varve.shown(path.split('?').next().unwrap_or(path));
        let has_responded = self.has_responded.load(Ordering::Relaxed);
        let retry_time = if has_responded { RETRY_TIME_MAX } else { FIRST_RETRY_TIME_MAX };
        let (mut deadline, mut pause) = (Instant::now() + retry_time, PAUSE_MIN);
        loop {
            let start = Instant::now();
            let error = match self.varve.runtime.block_on(self.send(request.clone())) {
                Ok(it) if it.status.is_success() => {
                    self.has_responded.store(true, Ordering::Relaxed);
                    *self.retrying.lock() = None;
                    return Ok(it.body);
                }
                Ok(it) if it.is("err-varve-import-incomplete") => {
                    return Err(ImportFailure::LostUpload(it.error(&url)));
                }
                // A merge can take longer than any timeout.
                Ok(it) if it.status == StatusCode::TOO_MANY_REQUESTS => {
                    deadline = Instant::now() + RETRY_TIME_MAX;
                    it.message()
                }
                Ok(it) if it.status.is_server_error() && !it.is("err-varve-admin-disabled") => {
                    it.error(&url)
                }
                Ok(it) => return Err(ImportFailure::Cluster(it.error(&url))),
                Err(why) if has_responded => why,
                Err(why) => {
                    let error =
                        format!("no response from {url}; is a node running there (--url)? {why}");
                    return Err(ImportFailure::Cluster(error));
                }
            };
            if Instant::now() > deadline {
                return Err(ImportFailure::Cluster(error));
            }
            *self.retrying.lock() = Some(error);
            self.pause_until(start + jitter::spread(pause));
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    async fn send(&self, request: ClientRequest) -> Result<Response, String> {
        let sent = self.varve.client.send_by(request, Instant::now() + TIMEOUT).await;
        let (mut response, mut body) = (sent.map_err(|error| error.to_string())?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(|error| error.to_string())? {
            body.extend_from_slice(&chunk);
            if body.len() > RESPONSE_BYTES_MAX {
                return Err(format!("the response has more than {RESPONSE_BYTES_MAX} bytes"));
            }
        }
        Ok(Response { status: response.status, id: response.headers.remove("x-varve-error"), body })
    }

    fn pause_until(&self, end: Instant) {
        self.varve.runtime.block_on(async { tokio::time::sleep_until(end).await });
    }
}

impl Response {
    fn is(&self, id: &str) -> bool {
        self.id.as_ref().is_some_and(|own| own == id)
    }

    fn message(&self) -> String {
        let text = |_| String::from_utf8_lossy(&self.body).trim().chars().take(1_000).collect();
        serde_json::from_slice(&self.body).map_or_else(text, |Rejection { error }| error)
    }

    fn error(&self, url: &str) -> String {
        let remedy = match self.status {
            StatusCode::UNAUTHORIZED => "; check the credentials in --http.config.file",
            StatusCode::NOT_FOUND => {
                "; --url must name an upgraded node that is not only a gateway"
            }
            StatusCode::PAYLOAD_TOO_LARGE => "; raise the body limit of any proxy before the node",
            _ if self.message().contains("X-Scope-OrgID") => "; check --tenant",
            _ => "",
        };
        format!("{url} returned {}: {}{remedy}", self.status, self.message())
    }
}
