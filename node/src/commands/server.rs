//! A running node as commands ask it: over HTTP, by its address.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use bytes::Bytes;
use chassis::jitter;
use clap::Args;
use client::{ClientRequest, ClientResponse, HttpClient};
use config::sections::client::HttpClient as ClientSettings;
use config::values::HttpUrl;
use model::TimestampMs;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::time::Instant;
use transfer::endpoint::HttpEndpoint;
use url::form_urlencoded;

/// An answer that is not there by then will not come.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The same for what keeps a node busy: a query may take two minutes.
const WORK_TIMEOUT: Duration = Duration::from_secs(150);

/// The most of an answer that is read.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Until a node that has too much to do is asked again, time after time.
const BUSY_PAUSES_S: [u64; 6] = [1, 2, 4, 8, 15, 30];

/// Which node to ask.
#[derive(Debug, Clone, Args)]
pub(crate) struct Server {
    /// The node's address.
    #[arg(long, default_value = "http://127.0.0.1:9009", value_name = "URL")]
    url: HttpUrl,
    /// HTTP client configuration file with credentials and trusted certificates, as for `promtool` and `amtool`:
    /// `basic_auth`, `authorization`, `tls_config`, `http_headers`.
    #[arg(long = "http.config.file", value_name = "FILE")]
    http_config_file: Option<PathBuf>,
}

/// Prometheus' envelope.
#[derive(Debug, Deserialize)]
struct Envelope<T> {
    data: Option<T>,
    #[serde(default)]
    error: String,
}

/// What a node has answered, with success or without.
#[derive(Debug)]
pub(crate) struct Response {
    /// What was asked, for errors.
    pub(crate) url: String,
    pub(crate) status: StatusCode,
    pub(crate) location: Option<String>,
    pub(crate) text: String,
}

/// What a node is sent.
#[derive(Debug, Default)]
struct Sent {
    headers: Vec<(HeaderName, &'static str)>,
    body: Bytes,
}

impl Server {
    /// The node at `url`.
    #[cfg(test)]
    pub(crate) fn at(url: &str) -> Self {
        Self { url: url.parse().expect("a test knows its URLs"), http_config_file: None }
    }

    /// The node as imports and exports use it. `runtime` needs worker threads.
    ///
    /// # Errors
    /// As [`endpoint`].
    pub(crate) fn endpoint(
        &self,
        tenant: Option<&str>,
        runtime: &Handle,
    ) -> anyhow::Result<HttpEndpoint> {
        endpoint(&self.url, self.http_config_file.as_deref(), tenant, runtime)
    }

    /// The text at `path`.
    ///
    /// # Errors
    /// When nobody answers, or with a status that is no success; that says what the answer was.
    pub(crate) fn text(&self, path: &str) -> anyhow::Result<String> {
        let answer = self.call(Method::GET, path, Sent::default(), TIMEOUT)?;
        answer.check()?;
        Ok(answer.text.trim_end().to_owned())
    }

    /// What the API answers at `path`.
    ///
    /// # Errors
    /// When nobody answers, or with the node's own words.
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.call(Method::GET, path, Sent::default(), TIMEOUT)?.data()
    }

    /// As [`Server::get`], for an answer that takes the node a while.
    ///
    /// # Errors
    /// As [`Server::get`].
    pub(crate) fn get_patiently<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.call(Method::GET, path, Sent::default(), WORK_TIMEOUT)?.data()
    }

    /// Has the node do what `path` says.
    ///
    /// # Errors
    /// As [`Server::get`].
    pub(crate) fn post<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.call(Method::POST, path, Sent::default(), TIMEOUT)?.data()
    }

    /// What the API answers at `path` to a form, which may ask for much. Without `reads_sources`, from its own cluster only.
    ///
    /// # Errors
    /// As [`Server::get`].
    pub(crate) fn ask<T: DeserializeOwned>(
        &self,
        path: &str,
        form: &[(&str, &str)],
        reads_sources: bool,
    ) -> anyhow::Result<T> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let mut headers = vec![(header::CONTENT_TYPE, "application/x-www-form-urlencoded")];
        if !reads_sources {
            headers.push((HeaderName::from_static(sources::varve::CALLER_HEADER), "command"));
        }
        let sent = Sent { headers, body: body.into() };
        self.call(Method::POST, path, sent, WORK_TIMEOUT)?.data()
    }

    /// Has the node store the samples of a compressed request of remote write 1.0. Returns what it says if it does not want some
    /// of them; the others are stored. One that has too much to do is asked again.
    ///
    /// # Errors
    /// When nobody answers, or with the node's own words when it cannot store anything.
    pub(crate) fn write(&self, request: &[u8]) -> anyhow::Result<Option<String>> {
        let headers = vec![
            (header::CONTENT_TYPE, "application/x-protobuf"),
            (header::CONTENT_ENCODING, "snappy"),
            (HeaderName::from_static("x-prometheus-remote-write-version"), "0.1.0"),
        ];
        let mut pauses = BUSY_PAUSES_S.into_iter();
        loop {
            let sent = Sent { headers: headers.clone(), body: Bytes::copy_from_slice(request) };
            let answer = self.call(Method::POST, "/api/v1/write", sent, WORK_TIMEOUT)?;
            let is_busy = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE]
                .contains(&answer.status);
            match pauses.next() {
                Some(seconds) if is_busy => wait(jitter::spread(Duration::from_secs(seconds))),
                _ if answer.status == StatusCode::BAD_REQUEST => {
                    return Ok(Some(answer.text.trim_end().to_owned()));
                }
                _ => return answer.check().map(|()| None),
            }
        }
    }

    /// Commands have no runtime of their own.
    fn call(
        &self,
        method: Method,
        path: &str,
        sent: Sent,
        timeout: Duration,
    ) -> anyhow::Result<Response> {
        let settings = self.http_config_file.as_deref().map(ClientSettings::read_file);
        let settings = settings.transpose()?.unwrap_or_default();
        let shown = format!("{}{path}", self.url.to_string().trim_end_matches('/'));
        let headers = sent.headers.into_iter();
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let request = ClientRequest {
            method,
            url: format!("{}{path}", self.url.as_ref().trim_end_matches('/')),
            unix_socket: None,
            headers: HeaderMap::from_iter(headers),
            body: sent.body,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("failed to start the async runtime")?;
        runtime.block_on(async {
            let client = HttpClient::new(&settings, &chassis::Context::system())?;
            exchange(&client, request, shown, timeout, "is a node running there (--url)?").await
        })
    }
}

/// The server at `url`, with the client settings in `config_file`.
///
/// # Errors
/// When the file or the tenant is invalid.
pub(crate) fn endpoint(
    url: &HttpUrl,
    config_file: Option<&Path>,
    tenant: Option<&str>,
    runtime: &Handle,
) -> anyhow::Result<HttpEndpoint> {
    let settings = config_file.map(ClientSettings::read_file).transpose()?.unwrap_or_default();
    let mut headers = HeaderMap::new();
    if let Some(tenant) = tenant {
        let value = tenant.parse().with_context(|| format!("invalid tenant {tenant:?}"))?;
        headers.insert("x-scope-orgid", value);
    }
    let _entered = runtime.enter();
    let client = HttpClient::new(&settings, &chassis::Context::system())?;
    Ok(HttpEndpoint { url: url.clone(), headers, client, runtime: runtime.clone() })
}

#[expect(clippy::disallowed_methods, reason = "a command of its own, with nothing else to do")]
fn wait(pause: Duration) {
    std::thread::sleep(pause);
}

/// Sends `request`, whose URL is `shown` in errors, and reads the response. `hint` says what to check if there is none.
pub(crate) async fn exchange(
    client: &HttpClient,
    request: ClientRequest,
    shown: String,
    timeout: Duration,
    hint: &str,
) -> anyhow::Result<Response> {
    let answer = client.send_by(request, Instant::now() + timeout).await;
    let answer = answer.with_context(|| format!("no response from {shown}; {hint}"))?;
    read_response(answer, shown).await
}

/// Reads the body of a response from the URL that is `shown` in errors.
pub(crate) async fn read_response(
    mut answer: ClientResponse,
    shown: String,
) -> anyhow::Result<Response> {
    let (status, mut body) = (answer.status, Vec::new());
    let broken = || format!("{shown} returned {status} with an incomplete body");
    let end = loop {
        match answer.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            end => break end,
        }
        if body.len() > ANSWER_BYTES_MAX {
            bail!("{shown} returned more than {ANSWER_BYTES_MAX} bytes");
        }
    };
    if let Some(error) = chassis::status::marked_error(&body) {
        bail!(error);
    }
    end.with_context(broken)?;
    let text =
        String::from_utf8(body).with_context(|| format!("{shown} returned a non-text response"))?;
    if status == StatusCode::BAD_REQUEST && text.contains("Client sent an HTTP request to an HTTPS")
    {
        bail!(
            "{shown} requires TLS: use an https:// URL, and --http.config.file for a private CA or a login"
        );
    }
    let location = answer.headers.get(header::LOCATION).and_then(|value| value.to_str().ok());
    Ok(Response { url: shown, status, location: location.map(str::to_owned), text })
}

impl Response {
    /// Refuses an answer that is no success.
    fn check(&self) -> anyhow::Result<()> {
        let Self { url, status, text, .. } = self;
        match *status {
            status if status.is_success() => Ok(()),
            StatusCode::UNAUTHORIZED => {
                bail!("{url} returned {status}: provide valid credentials with --http.config.file")
            }
            _ => bail!("{url} returned {status}: {}", text.trim_end()),
        }
    }

    /// What is in the envelope.
    pub(crate) fn data<T: DeserializeOwned>(self) -> anyhow::Result<T> {
        if !self.text.starts_with('{') {
            self.check()?;
        }
        let Self { url, status, text, .. } = self;
        let envelope: Envelope<T> = serde_json::from_str(&text).with_context(|| {
            format!("{url} returned {status} with a response that this version does not recognize")
        })?;
        match envelope.data {
            Some(data) => Ok(data),
            None => bail!(envelope.error),
        }
    }
}

/// As the API takes times and steps.
pub(crate) fn seconds(ms: i64) -> String {
    let sign = if ms < 0 { "-" } else { "" };
    let ms = ms.unsigned_abs();
    format!("{sign}{}.{:03}", ms / 1_000, ms % 1_000)
}

/// A timestamp of the API in milliseconds.
#[expect(clippy::cast_possible_truncation, reason = "beyond the range it is the nearest number")]
pub(crate) fn milliseconds(seconds: f64) -> TimestampMs {
    (seconds * 1e3).round() as i64
}
