//! Asks a server over the Prometheus HTTP API.

use std::time::Duration;

use anyhow::{Context, bail};
pub use model::relabel::LabelMap;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Without it, Varve and `VictoriaMetrics` answer repetitions from their caches of results.
pub const NO_CACHE: (&str, &str) = ("nocache", "1");

const TIMEOUT: Duration = Duration::from_secs(120);
/// The largest answer that is read.
const ANSWER_BYTES_MAX: u64 = 1 << 30;

/// A version of remote write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Protocol {
    /// Each series contains its label strings.
    #[default]
    #[value(name = "1.0")]
    V1,
    /// Series refer to the request's symbol table.
    #[value(name = "2.0")]
    V2,
}

/// A client of one server.
#[derive(Debug, Clone)]
pub struct QueryClient {
    agent: ureq::Agent,
    url: String,
    tenant: Option<String>,
}

/// One series of a matrix, as it was sent: seconds, and values as text.
#[derive(Debug, Deserialize)]
pub struct MatrixSeries {
    /// The labels.
    pub metric: LabelMap,
    /// Timestamps in seconds and values.
    #[serde(default)]
    pub values: Vec<(f64, String)>,
    /// Timestamps in seconds and native histograms.
    #[serde(default)]
    pub histograms: Vec<(f64, HistogramAnswer)>,
}

/// A native histogram as it was sent.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct HistogramAnswer {
    /// All observations.
    pub count: String,
    /// Their sum.
    pub sum: String,
    /// Which bounds are inclusive, lower bound, upper bound, count; empty ones are left out.
    #[serde(default)]
    pub buckets: Vec<(u8, String, String, String)>,
}

/// One series of a vector.
#[derive(Debug, Deserialize)]
pub struct VectorSample {
    /// The labels.
    pub metric: LabelMap,
    /// Timestamp in seconds and value.
    pub value: (f64, String),
}

#[derive(Debug, Deserialize)]
struct Envelope<T> {
    data: Option<T>,
    #[serde(default)]
    error: String,
}

#[derive(Debug, Deserialize)]
struct QueryAnswer<T> {
    result: Vec<T>,
}

impl Protocol {
    /// The values of `Content-Type` and `X-Prometheus-Remote-Write-Version`.
    pub const fn headers(self) -> (&'static str, &'static str) {
        match self {
            Self::V1 => ("application/x-protobuf", "0.1.0"),
            Self::V2 => ("application/x-protobuf;proto=io.prometheus.write.v2.Request", "2.0.0"),
        }
    }
}

impl QueryClient {
    /// A client of the server at the base URL `url`.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self::with_timeout(url, TIMEOUT)
    }

    /// The same, for whoever does not wait longer than `timeout` for an answer.
    #[must_use]
    pub fn with_timeout(url: &str, timeout: Duration) -> Self {
        let config = ureq::Agent::config_builder();
        let config = config.http_status_as_error(false).timeout_global(Some(timeout)).build();
        Self { agent: config.into(), url: url.trim_end_matches('/').to_owned(), tenant: None }
    }

    /// The same client, which names this tenant in GETs and writes.
    #[must_use]
    pub fn of_tenant(self, tenant: &str) -> Self {
        Self { tenant: Some(tenant.to_owned()), ..self }
    }

    /// GETs `path` with `params`: status and body.
    ///
    /// # Errors
    /// No answer.
    pub fn get(&self, path: &str, params: &[(&str, &str)]) -> anyhow::Result<(u16, String)> {
        let mut request = self.agent.get(format!("{}{path}", self.url));
        if let Some(tenant) = &self.tenant {
            request = request.header("x-scope-orgid", tenant);
        }
        for (name, value) in params {
            request = request.query(*name, *value);
        }
        read(request.call().with_context(|| format!("GET {}{path}", self.url))?)
    }

    /// Whether a GET of `path` returns 200.
    #[must_use]
    pub fn is_ok(&self, path: &str) -> bool {
        self.get(path, &[]).is_ok_and(|(status, _)| status == 200)
    }

    /// POSTs nothing to `path`: status and body.
    ///
    /// # Errors
    /// No answer.
    pub fn post(&self, path: &str) -> anyhow::Result<(u16, String)> {
        let request = self.agent.post(format!("{}{path}", self.url));
        read(request.send_empty().with_context(|| format!("POST {}{path}", self.url))?)
    }

    /// POSTs `params` to `path` as a form: status and body.
    ///
    /// # Errors
    /// No answer.
    pub fn post_form(&self, path: &str, params: &[(&str, &str)]) -> anyhow::Result<(u16, String)> {
        let request = self.agent.post(format!("{}{path}", self.url));
        let sent = request.send_form(params.iter().copied());
        read(sent.with_context(|| format!("POST {}{path}", self.url))?)
    }

    /// Compresses and sends a remote-write request: status and body.
    pub fn write(&self, protocol: Protocol, message: &[u8]) -> anyhow::Result<(u16, String)> {
        let (url, (content_type, version)) =
            (format!("{}/api/v1/write", self.url), protocol.headers());
        let mut request = self
            .agent
            .post(&url)
            .header("content-type", content_type)
            .header("content-encoding", "snappy")
            .header("x-prometheus-remote-write-version", version);
        if let Some(tenant) = &self.tenant {
            request = request.header("x-scope-orgid", tenant);
        }
        let body = snap::raw::Encoder::new().compress_vec(message)?;
        read(request.send(&body[..]).with_context(|| format!("POST {url}"))?)
    }

    /// POSTs JSON to `path`: status and body.
    ///
    /// # Errors
    /// No answer.
    pub fn post_json(&self, path: &str, body: &Value) -> anyhow::Result<(u16, String)> {
        let request = self.agent.post(format!("{}{path}", self.url));
        let request = request.header("content-type", "application/json");
        let sent = request.send(body.to_string());
        read(sent.with_context(|| format!("POST {}{path}", self.url))?)
    }

    /// What the API answers at `path`.
    ///
    /// # Errors
    /// No answer, or an error as answer.
    pub fn data<T: DeserializeOwned>(
        &self,
        path: &str,
        params: &[(&str, &str)],
    ) -> anyhow::Result<T> {
        let (status, body) = self.get(path, params)?;
        unpack(status, &body, params)
    }

    /// What the API answers to an order at `path`.
    ///
    /// # Errors
    /// No answer, or an error as answer.
    pub fn order<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let (status, body) = self.post(path)?;
        unpack(status, &body, &[(path, "")])
    }

    /// A range vector's raw points: `selector[range_ms]` at `time_ms`.
    ///
    /// # Errors
    /// No answer, or an error as answer.
    pub fn matrix(&self, query: &str, time_ms: i64) -> anyhow::Result<Vec<MatrixSeries>> {
        let time = seconds(time_ms);
        let answer: QueryAnswer<MatrixSeries> =
            self.data("/api/v1/query", &[("query", query), ("time", &time)])?;
        Ok(answer.result)
    }

    /// An instant vector at `time_ms`.
    ///
    /// # Errors
    /// No answer, or an error as answer.
    pub fn vector(&self, query: &str, time_ms: i64) -> anyhow::Result<Vec<VectorSample>> {
        self.vector_with(query, time_ms, &[])
    }

    /// The same with further parameters.
    pub fn vector_with(
        &self,
        query: &str,
        time_ms: i64,
        params: &[(&str, &str)],
    ) -> anyhow::Result<Vec<VectorSample>> {
        let time = seconds(time_ms);
        let mut all = vec![("query", query), ("time", time.as_str())];
        all.extend_from_slice(params);
        let answer: QueryAnswer<VectorSample> = self.data("/api/v1/query", &all)?;
        Ok(answer.result)
    }
}

/// What an answer holds to a question with these `params`.
pub fn unpack<T: DeserializeOwned>(
    status: u16,
    body: &str,
    params: &[(&str, &str)],
) -> anyhow::Result<T> {
    let head = || body.chars().take(300).collect::<String>();
    let answer: Envelope<T> =
        serde_json::from_str(body).with_context(|| format!("{status} {params:?}: {}", head()))?;
    match answer.data {
        Some(data) if status == 200 => Ok(data),
        Some(_) | None => bail!("{status} {params:?}: {}", answer.error),
    }
}

fn read(mut response: ureq::http::Response<ureq::Body>) -> anyhow::Result<(u16, String)> {
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_string()?;
    Ok((response.status().as_u16(), body))
}

/// Milliseconds as the API's seconds with three decimals.
#[must_use]
pub fn seconds(time_ms: i64) -> String {
    let (sign, ms) = (if time_ms < 0 { "-" } else { "" }, time_ms.unsigned_abs());
    format!("{sign}{}.{:03}", ms / 1000, ms % 1000)
}

/// The API's seconds as milliseconds.
#[must_use]
#[expect(clippy::cast_possible_truncation, reason = "timestamps are far below 2^53 ms")]
pub fn milliseconds(seconds: f64) -> i64 {
    (seconds * 1000.0).round() as i64
}

#[cfg(test)]
mod tests {
    use super::{milliseconds, seconds};

    #[test]
    fn milliseconds_survive_the_way_through_seconds() {
        for ms in [0, 1, 999, 1_700_000_000_123, -1, -1_500] {
            assert_eq!(milliseconds(seconds(ms).parse().unwrap()), ms);
        }
    }
}
