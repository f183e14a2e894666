//! A server as an engine for the PromQL oracle: a process of its own for each set of series.

use std::path::PathBuf;

use promql_oracle::{Engine, QueryRange, QueryResult, Series};
use tempfile::TempDir;

use crate::answer;
use crate::http::{Endpoint, HttpConnection};
use crate::query::{QueryClient, seconds};
use crate::server::{Product, ServerProcess};
use crate::snappy::put_varint;

/// A server that takes remote write; it runs from the first load on.
#[derive(Debug)]
pub struct ServedEngine {
    product: Product,
    binary: PathBuf,
    running: Option<(ServerProcess, TempDir)>,
}

impl ServedEngine {
    /// A server of `product`, whose program is `binary`.
    #[must_use]
    pub const fn new(product: Product, binary: PathBuf) -> Self {
        Self { product, binary, running: None }
    }

    /// Debian's Prometheus.
    #[must_use]
    pub fn prometheus() -> Self {
        Self::new(Product::Prometheus, PathBuf::from("prometheus"))
    }

    fn ask(&self, path: &str, params: &[(&str, &str)]) -> Result<QueryResult, String> {
        let (server, _) = self.running.as_ref().ok_or("nothing was loaded")?;
        let client = QueryClient::new(&server.url);
        let (_, body) = client.get(path, params).map_err(|error| error.to_string())?;
        answer::read(&body)
    }
}

impl Engine for ServedEngine {
    fn clear(&mut self) -> Result<(), String> {
        self.running = None;
        Ok(())
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        let start = || -> anyhow::Result<(ServerProcess, TempDir)> {
            let folder = tempfile::tempdir()?;
            let (binary, own) = (self.binary.clone(), folder.path().to_path_buf());
            let mut server = ServerProcess::new(self.product, binary, own)?;
            server.start()?;
            let endpoint = Endpoint::new(&server.url, "/api/v1/write")?;
            let body = snap::raw::Encoder::new().compress_vec(&write_request(series))?;
            let response = HttpConnection::open(&endpoint)?.post(&endpoint, &body)?;
            anyhow::ensure!(response.status == 204, "{} {}", response.status, response.text);
            Ok((server, folder))
        };
        let running = start().map_err(|error| format!("{error:#}"))?;
        self.running = Some(running);
        Ok(())
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.ask("/api/v1/query", &[("query", query), ("time", &seconds(at_ms))])
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        let [start, end, step] = [range.start_ms, range.end_ms, range.step_ms].map(seconds);
        let params = [("query", query), ("start", &start), ("end", &end), ("step", &step)];
        self.ask("/api/v1/query_range", &params)
    }
}

/// `prometheus.WriteRequest` with all samples of all series; numbers only.
fn write_request(series: &[Series]) -> Vec<u8> {
    let mut request = Vec::new();
    for series in series {
        let mut timeseries = Vec::new();
        for (name, value) in series.labels.iter() {
            let mut label = Vec::new();
            put_bytes(&mut label, 1, name.as_bytes());
            put_bytes(&mut label, 2, value.as_bytes());
            put_bytes(&mut timeseries, 1, &label);
        }
        for point in &series.points {
            let value = point.value.float().expect("Prometheus 2.42 knows no histograms");
            let mut sample = vec![0x09];
            sample.extend(value.to_le_bytes());
            sample.push(0x10);
            put_varint(&mut sample, point.timestamp_ms.cast_unsigned());
            put_bytes(&mut timeseries, 2, &sample);
        }
        put_bytes(&mut request, 1, &timeseries);
    }
    request
}

/// A length-delimited protobuf field.
fn put_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    out.push((field << 3) | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
