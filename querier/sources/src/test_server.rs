//! A server that sends prepared bytes, and a query with a memory limit that reads from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chassis::Context;
use cluster::client::node::{IndexQuery, IndexQueryKind};
use model::series::SeriesRequest;
use model::{FailureKind, Matcher, TenantId, Tier, TimeRange};
use parking_lot::Mutex;
use promql::account::Account;
use promql::op::{OpError, OperatorRuntime};
use promql::source::SampleBlock;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{FetchedList, FetchedSeries, SampleRequest, Source, SourceError, Sources};

pub(crate) const RANGE: TimeRange = TimeRange::new(1000, 5500);
const MEMORY_BYTES_MAX: usize = 1 << 20;

/// The bytes that a query holds.
#[derive(Debug, Default)]
pub(crate) struct Memory(pub(crate) AtomicUsize);

pub(crate) struct TestServer {
    source: Arc<Source>,
    pub(crate) memory: Arc<Memory>,
    /// The request lines and bodies.
    pub(crate) requests: Arc<Mutex<Vec<String>>>,
}

impl OperatorRuntime for Memory {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        if self.0.load(Ordering::Relaxed) + bytes > MEMORY_BYTES_MAX {
            return Err(OpError::new(FailureKind::Execution, "memory", "memory limit"));
        }
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }
}

impl TestServer {
    /// Sends each response on its own connection. `settings` are those of the source.
    pub(crate) async fn start(settings: &str, responses: Vec<Vec<u8>>) -> Self {
        Self::start_at("", settings, responses).await
    }

    /// As [`Self::start`], with `path` in the URL of the source.
    pub(crate) async fn start_at(path: &str, settings: &str, responses: Vec<Vec<u8>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let context = Context::system();
        let url = format!("http://{}{path}", listener.local_addr().unwrap());
        let file = format!(
            "query: {{labels: {{at: a}}, sources: [{{name: b, labels: {{at: b}}, urls: ['{url}'], {settings}}}]}}"
        );
        let set = Sources::fixed(&file, &context).unwrap().current().unwrap();
        let source = Arc::clone(set.visible_to(&TenantId::anonymous()).next().unwrap());
        let requests = Arc::new(Mutex::new(vec![]));
        let seen = Arc::clone(&requests);
        context.tasks.spawn("test-server", async move {
            for response in responses {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let request = read_request(&mut stream).await;
                seen.lock().push(request);
                send(stream.into_inner(), &response).await;
            }
        });
        Self { source, memory: Arc::default(), requests }
    }

    pub(crate) async fn samples(&self, matchers: &[Matcher]) -> Result<FetchedSeries, SourceError> {
        let account = &Account::of(Arc::<Memory>::clone(&self.memory));
        let (range, resolution) = (RANGE, Tier::Raw);
        let request = SampleRequest { matchers, range, reads_samples: true, resolution, account };
        self.source.call_any(self.source.timeout, |endpoint| endpoint.fetch_samples(request)).await
    }

    pub(crate) async fn list(&self, subject: IndexQueryKind) -> Result<FetchedList, SourceError> {
        self.list_up_to(subject, 0).await
    }

    pub(crate) async fn list_up_to(
        &self,
        subject: IndexQueryKind,
        limit: usize,
    ) -> Result<FetchedList, SourceError> {
        let request = SeriesRequest {
            tenant: TenantId::anonymous(),
            matcher_sets: vec![],
            range: RANGE,
            limit,
        };
        self.source.endpoints()?[0]
            .fetch_list(&IndexQuery { subject, request }, &Account::nobody())
            .await
    }
}

/// Asserts that the source is blamed with `cause`, within the memory limit, and that nothing stays charged.
pub(crate) async fn assert_fails(settings: &str, response: Vec<u8>, cause: &str) {
    let server = TestServer::start(settings, vec![response]).await;
    let error = server.samples(&[]).await.expect_err(cause);
    assert!(error.is_source_fault() && error.to_string().contains(cause), "{cause}: {error}");
    assert_eq!(server.memory.0.load(Ordering::Relaxed), 0);
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let lower = head.to_ascii_lowercase();
    let length = lower.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await.unwrap();
    let form = url::form_urlencoded::parse(&body).map(|(name, value)| format!(" {name}={value}"));
    format!("{}{}", head.split(" HTTP/").next().unwrap(), form.collect::<String>())
}

/// A response that ends with `...` continues byte by byte until the client disconnects.
async fn send(mut stream: TcpStream, response: &[u8]) {
    let mut pace = tokio::time::interval(Duration::from_millis(20));
    let mut sent = stream.write_all(response).await;
    while sent.is_ok() && response.ends_with(b"...") {
        pace.tick().await;
        sent = stream.write_all(b".").await;
    }
}

/// Further headers may follow the content type.
pub(crate) fn response(status: u16, content_type: &str, body: impl AsRef<[u8]>) -> Vec<u8> {
    let length = body.as_ref().len();
    let head = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-type: {content_type}\r\ncontent-length: {length}\r\n\r\n"
    );
    [head.as_bytes(), body.as_ref()].concat()
}

pub(crate) fn decoded(fetched: &FetchedSeries) -> SampleBlock {
    let mut block = SampleBlock::default();
    for series in 0..fetched.len() {
        fetched.decode(series, &mut block);
        block.close_series(series.try_into().unwrap());
    }
    block
}

/// The name and the floats of each series.
pub(crate) fn rows(fetched: &FetchedSeries) -> Vec<String> {
    let (block, series) = (decoded(fetched), fetched.labels().iter().enumerate());
    series.map(|(i, labels)| format!("{} {:?}", labels.metric_name(), block.samples(i))).collect()
}
