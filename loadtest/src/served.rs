//! A server as an engine for the PromQL oracle: a process of its own for each set of series.

use std::path::PathBuf;

use promql_oracle::promqltest::script::EvalTime;
use promql_oracle::{Engine, QueryRange, QueryResult, Series};
use tempfile::TempDir;
use testkit::query::{Protocol, QueryClient, seconds};

use crate::server::{Product, ServerProcess};
use crate::{answer, write_request};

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

    fn ask(&self, query: &str, time: EvalTime) -> Result<QueryResult, String> {
        let (server, _) = self.running.as_ref().ok_or("nothing was loaded")?;
        let client = QueryClient::new(&server.url);
        let (_, body) = evaluate(&client, query, time).map_err(|error| error.to_string())?;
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
            let (status, text) =
                QueryClient::new(&server.url).write(Protocol::V1, &write_request::v1(series))?;
            anyhow::ensure!(status == 204, "{status} {text}");
            Ok((server, folder))
        };
        let running = start().map_err(|error| format!("{error:#}"))?;
        self.running = Some(running);
        Ok(())
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.ask(query, EvalTime::Instant(at_ms))
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.ask(query, EvalTime::Range(range))
    }
}

/// Sends an instant or a range query: status and body.
pub(crate) fn evaluate(
    client: &QueryClient,
    query: &str,
    time: EvalTime,
) -> anyhow::Result<(u16, String)> {
    match time {
        EvalTime::Instant(at_ms) => {
            client.get("/api/v1/query", &[("query", query), ("time", &seconds(at_ms))])
        }
        EvalTime::Range(range) => {
            let [start, end, step] = [range.start_ms, range.end_ms, range.step_ms].map(seconds);
            let params = [("query", query), ("start", &start), ("end", &end), ("step", &step)];
            client.get("/api/v1/query_range", &params)
        }
    }
}
