//! The client that all commands use for the HTTP API of Varve, or of a compatible server.
//!
//! It has one retry policy. An idempotent request is repeated after a [temporary](ApiError::is_temporary) error; any other
//! request only after 429, which a server sends before it acts. A server that has never responded is not retried, because its
//! URL is probably wrong. Requests differ only in their [`RetryLimit`].

mod response;
mod retries;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{ClientRequest, ClientResponse, HttpClient};
use config::values::HttpUrl;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use model::failure::FailureCause;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

pub(crate) use self::response::reports_limit;
pub use self::response::{ApiError, ApiResponse};
use self::retries::RetryEnd;
pub use self::retries::{Retries, RetryLimit};

/// A request in progress. It is boxed, so that the client is compiled once.
pub type ApiFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;

/// A server, and what each request to it needs.
#[derive(Debug, Clone)]
pub struct ApiClient {
    /// Paths are appended to it.
    pub(crate) url: HttpUrl,
    /// Sent with each request, such as the tenant.
    pub headers: HeaderMap,
    /// Tells the user about a long or refused wait, or a server's warning. Does nothing by default.
    pub notify: fn(&str),
    client: HttpClient,
    pub(crate) runtime: Handle,
    state: Arc<ServerState>,
}

/// What the clones of a client know about their server.
#[derive(Debug, Default)]
struct ServerState {
    has_responded: AtomicBool,
    /// Concurrent and successive requests often wait for the same reason.
    last_notice: Mutex<String>,
}

/// A request, and its limits.
#[derive(Debug, Clone)]
pub struct ApiRequest {
    /// The HTTP method.
    pub method: Method,
    /// Empty, or starts with a slash. It can have a query.
    pub path: String,
    /// In addition to those of the client.
    pub headers: HeaderMap,
    /// The request body.
    pub body: Bytes,
    /// Whether it can be repeated although it may have taken effect.
    pub is_idempotent: bool,
    /// For one attempt, including the response body. It also limits [`RetryLimit::time`].
    pub timeout: Duration,
    /// How long it is retried.
    pub retry: RetryLimit,
    /// The largest response body.
    pub response_bytes_max: usize,
    /// What the user should check if there is no response.
    pub hint: &'static str,
}

impl ApiRequest {
    /// A request of an interactive command. It is idempotent only if its method changes nothing.
    #[must_use]
    pub fn new(method: Method, path: &str) -> Self {
        Self {
            is_idempotent: method.is_safe(),
            method,
            path: path.to_owned(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            // A query may take two minutes.
            timeout: Duration::from_secs(150),
            retry: RetryLimit::INTERACTIVE,
            response_bytes_max: 64 << 20,
            hint: "is a node running there (--url)?",
        }
    }

    /// A GET request.
    #[must_use]
    pub fn get(path: &str) -> Self {
        Self::new(Method::GET, path)
    }

    /// A POST request that only reads, with an encoded form.
    #[must_use]
    pub fn query(path: &str, form: String) -> Self {
        Self { is_idempotent: true, ..Self::new(Method::POST, path) }.with_form(form)
    }

    /// Sets the body to an encoded form.
    #[must_use]
    pub fn with_form(self, form: String) -> Self {
        self.with_body("application/x-www-form-urlencoded", form.into())
    }

    /// Sets the body.
    #[must_use]
    pub fn with_body(self, content_type: &'static str, body: Bytes) -> Self {
        Self { body, ..self }.with_header("content-type", content_type)
    }

    /// Sets a header.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: &'static str) -> Self {
        self.headers.insert(name, HeaderValue::from_static(value));
        self
    }
}

impl ApiClient {
    /// `runtime` needs worker threads, because [`ApiClient::call`] blocks on it.
    #[must_use]
    pub fn new(url: HttpUrl, headers: HeaderMap, client: HttpClient, runtime: Handle) -> Self {
        Self { url, headers, notify: |_| {}, client, runtime, state: Arc::default() }
    }

    /// The URL of `path` for messages, without a password.
    #[must_use]
    pub fn shown(&self, path: &str) -> String {
        format!("{}{path}", self.url.to_string().trim_end_matches('/'))
    }

    /// The same without its parameters, which may hold tokens.
    pub(crate) fn shown_without_query(&self, path: &str) -> String {
        self.shown(path).split('?').next().unwrap_or_default().to_owned()
    }

    /// Until the server has responded, a failure is more likely a mistake than an outage.
    pub(crate) fn has_responded(&self) -> bool {
        self.state.has_responded.load(Ordering::Relaxed)
    }

    /// As [`ApiClient::send`], from a thread outside the runtime.
    ///
    /// # Errors
    /// As [`ApiClient::send`].
    pub fn call(&self, request: &ApiRequest) -> Result<ApiResponse, ApiError> {
        self.runtime.block_on(self.send(request))
    }

    /// Sends a request, and reads its successful response.
    ///
    /// # Errors
    /// That of the last attempt.
    pub fn send<'a>(&'a self, request: &'a ApiRequest) -> ApiFuture<'a, ApiResponse> {
        let attempt = move || async move {
            let response = self.open_once(request).await?;
            self.read(request, response).await
        };
        Box::pin(self.with_retries(request, attempt))
    }

    /// Sends a request, and returns a successful response whose body is still to be read.
    ///
    /// # Errors
    /// That of the last attempt.
    pub fn open<'a>(&'a self, request: &'a ApiRequest) -> ApiFuture<'a, ClientResponse> {
        Box::pin(self.with_retries(request, move || self.open_once(request)))
    }

    /// Reads the body of a response to `request`.
    ///
    /// # Errors
    /// When the body is incomplete or too large.
    pub fn read(
        &self,
        request: &ApiRequest,
        response: ClientResponse,
    ) -> ApiFuture<'static, ApiResponse> {
        let url = self.shown_without_query(&request.path);
        Box::pin(ApiResponse::read(url, response, request.response_bytes_max))
    }

    /// After an attempt that has failed with `error`, waits for the next one. Returns `false` at once if there is none.
    pub async fn wait_to_retry(&self, retries: &mut Retries, error: &ApiError) -> bool {
        let retry_after = error.retry_after();
        let asked = format!("the server asks to wait {:.0}s", retry_after.as_secs_f64());
        let start = match retries.next_attempt(Instant::now(), retry_after) {
            Ok(start) => start,
            Err(RetryEnd::LimitReached) => return false,
            Err(RetryEnd::DelayTooLong) => {
                self.notify_once(format!("not retrying: {asked}, which exceeds the time limit"));
                return false;
            }
        };
        if retries.ends_silence(start) {
            let delay = if retry_after.is_zero() { String::new() } else { format!(" ({asked})") };
            // Without the path, which differs between requests.
            let server = self.shown_without_query("");
            self.notify_once(match error {
                ApiError::Rejected(it) if it.has_cause(FailureCause::ImportBusy) => format!(
                    "waiting for {server} to process earlier uploads, which needs a running compactor"
                ),
                ApiError::Rejected(it) => {
                    format!("retrying{delay}: {server} returned {}: {}", it.status, it.message())
                }
                _ => format!("retrying{delay}: {error}"),
            });
        }
        sleep_until(start).await;
        true
    }

    pub(crate) fn notify_once(&self, notice: String) {
        let mut last = self.state.last_notice.lock();
        if *last != notice {
            (self.notify)(&notice);
            *last = notice;
        }
    }

    async fn open_once(&self, request: &ApiRequest) -> Result<ClientResponse, ApiError> {
        let ApiRequest { method, path, body, timeout, hint, .. } = request;
        let url = format!("{}{path}", self.url.as_ref().trim_end_matches('/'));
        let mut headers = self.headers.clone();
        headers.extend(request.headers.clone());
        let (method, body) = (method.clone(), body.clone());
        let sent = ClientRequest { method, url, unix_socket: None, headers, body };
        let sent = Box::pin(self.client.send_by(sent, Instant::now() + *timeout));
        let response = sent.await.map_err(|error| {
            let url = self.shown_without_query(path);
            // With an unusable certificate or key, no request was sent.
            let is_https = self.url.as_ref().starts_with("https:");
            let unusable = if is_https { self.client.check_tls().err() } else { None };
            let tls_error = unusable.as_ref().or_else(|| error.is_tls().then_some(&error));
            ApiError::Connection(match tls_error {
                Some(cause) => format!(
                    "{cause} (commands read TLS settings from a file such as --http.config.file)"
                ),
                None => format!("no response from {url}; {hint}: {error}"),
            })
        })?;
        self.state.has_responded.store(true, Ordering::Relaxed);
        if response.status.is_success() {
            return Ok(response);
        }
        Err(ApiError::Rejected(Box::new(self.read(request, response).await?)))
    }

    async fn with_retries<T: Send, F: Future<Output = Result<T, ApiError>> + Send>(
        &self,
        request: &ApiRequest,
        attempt: impl Fn() -> F + Send + Sync,
    ) -> Result<T, ApiError> {
        let time = request.retry.time.min(request.timeout);
        let mut retries = Retries::new(RetryLimit { time, ..request.retry });
        loop {
            let error = match attempt().await {
                Err(error) if error.is_temporary() && self.has_responded() => error,
                result => return result,
            };
            let is_busy = error.status() == Some(StatusCode::TOO_MANY_REQUESTS);
            if is_busy && request.retry.waits_while_busy {
                retries.restart_time();
            }
            let is_repeatable = is_busy || request.is_idempotent;
            if !is_repeatable || !self.wait_to_retry(&mut retries, &error).await {
                return Err(error);
            }
        }
    }
}

#[cfg(test)]
mod tests;
