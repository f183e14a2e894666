//! Real servers with Prometheus' API. Series are written and results are compared in one notation: `name=value` for each
//! label, then `value@milliseconds` for each sample.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use loadtest::server::{Product, ServerProcess};
use proto::remote_write::WriteRequest;
use serde_json::Value;
use tempfile::TempDir;
use testkit::command::program;
use testkit::http::{HttpResponse, send};
use testkit::query::seconds;
use testkit::samples;

pub(crate) use testkit::samples::T0_MS;

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// A process with its own directory. It is ready when it is returned, and is killed when it is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) process: ServerProcess,
    directory: TempDir,
}

/// A response of the HTTP API.
#[derive(Debug)]
pub(crate) struct ApiResponse {
    pub(crate) status: u16,
    pub(crate) text: String,
    /// `Null` if the body is not JSON.
    pub(crate) json: Value,
}

impl Server {
    /// A cluster of one node with this configuration file.
    pub(crate) fn varve(config: &str) -> Self {
        Self::varve_with(config, &[])
    }

    pub(crate) fn varve_with(config: &str, flags: &[&str]) -> Self {
        let flags = [&["--web.enable-lifecycle"], flags].concat();
        Self::start(Product::Varve, program(), config, &flags)
    }

    /// Debian's Prometheus, which accepts remote write.
    pub(crate) fn prometheus(config: &str) -> Self {
        Self::prometheus_with(config, &[])
    }

    pub(crate) fn prometheus_with(config: &str, flags: &[&str]) -> Self {
        Self::start(Product::Prometheus, "prometheus".into(), config, flags)
    }

    /// Debian's VictoriaMetrics, which keeps the last month.
    pub(crate) fn victoria_metrics() -> Self {
        Self::start(Product::VictoriaMetrics, "victoria-metrics".into(), "", &[])
    }

    fn start(product: Product, program: PathBuf, config: &str, flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let process = ServerProcess::new(product, program, directory.path().to_owned());
        let process = process.expect("a port is free").with_arguments(flags);
        let mut process = process.with_configuration(config.to_owned());
        process.start().expect("the server starts");
        Self { process, directory }
    }

    pub(crate) fn url(&self) -> &str {
        &self.process.url
    }

    pub(crate) fn address(&self) -> &str {
        self.url().trim_start_matches("http://")
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory().join("log")).unwrap_or_default()
    }

    /// Replaces the configuration file until the next start, and reloads it.
    pub(crate) fn reload(&self, config: &str) -> HttpResponse {
        fs::write(self.directory().join("prometheus.yml"), config).expect("the file is writable");
        self.request("POST", "/-/reload", &[], &[])
    }

    pub(crate) fn write(&self, series: &[impl AsRef<str>]) {
        self.write_as(&[], series);
    }

    pub(crate) fn write_as(&self, headers: Pairs<'_>, series: &[impl AsRef<str>]) {
        let mut request = WriteRequest::default();
        for text in series {
            let mut series = samples::read(text.as_ref());
            series.labels.sort_by(|a, b| a.name.cmp(&b.name));
            request.timeseries.push(series);
        }
        let body = samples::compressed(&request);
        let response = self.request("POST", "/api/v1/write", headers, &body);
        assert_eq!(response.status / 100, 2, "{}\n{}", response.text(), self.log());
        if self.process.product == Product::VictoriaMetrics {
            assert_eq!(self.get("/internal/force_flush", &[]).status, 200);
        }
    }

    pub(crate) fn query(&self, expr: &str, at_ms: i64) -> ApiResponse {
        self.query_with(expr, at_ms, &[])
    }

    pub(crate) fn query_with(&self, expr: &str, at_ms: i64, params: Pairs<'_>) -> ApiResponse {
        let time = seconds(at_ms);
        self.get("/api/v1/query", &[&[("query", expr), ("time", time.as_str())], params].concat())
    }

    /// One of its own metrics, with the labels as `/metrics` shows them.
    pub(crate) fn metric(&self, series: &str) -> Option<f64> {
        let page = self.get("/metrics", &[]).text;
        page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    pub(crate) fn get(&self, path: &str, params: Pairs<'_>) -> ApiResponse {
        self.get_as(&[], path, params)
    }

    pub(crate) fn get_as(&self, headers: Pairs<'_>, path: &str, params: Pairs<'_>) -> ApiResponse {
        let query =
            url::form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish();
        let target = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
        let response = self.request("GET", &target, headers, &[]);
        let json = serde_json::from_slice(&response.body).unwrap_or_default();
        ApiResponse { status: response.status, text: response.text(), json }
    }

    pub(crate) fn request(
        &self,
        method: &str,
        target: &str,
        headers: Pairs<'_>,
        body: &[u8],
    ) -> HttpResponse {
        let mut head = format!("{method} {target} HTTP/1.1\r\nHost: {}\r\n", self.address());
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        head += &format!("Content-Length: {}\r\nConnection: close\r\n\r\n", body.len());
        send(self.address(), &[head.as_bytes(), body].concat())
    }
}

impl ApiResponse {
    /// The series of a successful query, sorted. A value of an instant vector has no timestamp.
    #[track_caller]
    pub(crate) fn rows(&self) -> Vec<String> {
        assert_eq!(self.status, 200, "{}", self.text);
        let result = self.json["data"]["result"].as_array().expect("a vector or a matrix");
        let mut rows: Vec<_> = result.iter().map(row).collect();
        rows.sort();
        rows
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        elements(&self.json["warnings"]).map(|warning| text(warning).to_owned()).collect()
    }

    /// Empty without an error.
    pub(crate) fn error(&self) -> &str {
        text(&self.json["error"])
    }
}

/// A series with a sample every `step_ms`.
pub(crate) fn series(
    labels: &str,
    start_ms: i64,
    step_ms: i64,
    values: impl IntoIterator<Item = impl Display>,
) -> String {
    let samples = (0..).zip(values).map(|(i, value)| format!("{value}@{}", start_ms + i * step_ms));
    std::iter::once(labels.to_owned()).chain(samples).collect::<Vec<_>>().join(" ")
}

fn row(series: &Value) -> String {
    let labels = series["metric"].as_object().into_iter().flatten();
    let mut words: Vec<_> = labels.map(|(name, value)| format!("{name}={}", text(value))).collect();
    words.sort();
    words.extend(series["value"][1].as_str().map(str::to_owned));
    for sample in elements(&series["values"]) {
        let at_ms = sample[0].as_f64().expect("a timestamp") * 1e3;
        words.push(format!("{}@{at_ms:.0}", text(&sample[1])));
    }
    words.join(" ")
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
