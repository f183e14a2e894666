//! A remote storage on loopback: keeps what it gets, or refuses it, as a test says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use prost::Message;
use proto::{remote_write as v1, remote_write_v2 as v2};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

/// The largest request.
const BODY_BYTES_MAX: usize = 64 << 20;

/// A server that takes remote write of both versions.
pub(crate) struct Receiver {
    pub(crate) url: String,
    shared: Arc<Shared>,
    _runtime: Runtime,
}

#[derive(Default)]
struct Shared {
    requests: Mutex<Vec<Arc<Received>>>,
    is_away: AtomicBool,
    refused: AtomicBool,
}

/// A request that was taken.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) head: Parts,
    pub(crate) compressed: Bytes,
    /// The texts of a request of 2.0.
    pub(crate) symbols: Vec<String>,
    pub(crate) series: Vec<SentSeries>,
    /// What a request of 1.0 says about families.
    pub(crate) metadata: Vec<v1::MetricMetadata>,
}

/// A series of a request, with its texts.
#[derive(Debug, Clone, Default)]
pub(crate) struct SentSeries {
    pub(crate) labels: Vec<(String, String)>,
    /// The numbers of these texts in a request of 2.0.
    pub(crate) refs: Vec<u32>,
    pub(crate) samples: Vec<v2::Sample>,
    pub(crate) histograms: Vec<v2::Histogram>,
    pub(crate) exemplars: Vec<SentExemplar>,
    /// Kind, help and unit.
    pub(crate) metadata: Option<(i32, String, String)>,
}

#[derive(Debug, Clone)]
pub(crate) struct SentExemplar {
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) refs: Vec<u32>,
    pub(crate) value: f64,
    pub(crate) timestamp: i64,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let (runtime, shared) = (Runtime::new().expect("there are threads"), Arc::default());
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let app = Router::new().fallback(take).with_state(Arc::clone(&shared));
        runtime.spawn(async move { axum::serve(listener, app).await });
        Self { url: format!("http://{address}/write"), shared, _runtime: runtime }
    }

    /// Refuses everything for now, or takes it again.
    pub(crate) fn set_away(&self, is_away: bool) {
        self.shared.refused.store(false, Ordering::SeqCst);
        self.shared.is_away.store(is_away, Ordering::SeqCst);
    }

    /// Whether it has refused something since then.
    pub(crate) fn has_refused(&self) -> bool {
        self.shared.refused.load(Ordering::SeqCst)
    }

    /// All requests that it has taken so far.
    pub(crate) fn requests(&self) -> Vec<Arc<Received>> {
        self.shared.requests.lock().clone()
    }
}

async fn take(State(shared): State<Arc<Shared>>, request: Request) -> (StatusCode, HeaderMap) {
    let (head, body) = request.into_parts();
    let compressed = axum::body::to_bytes(body, BODY_BYTES_MAX).await.expect("it comes whole");
    if shared.is_away.load(Ordering::SeqCst) {
        shared.refused.store(true, Ordering::SeqCst);
        return (StatusCode::SERVICE_UNAVAILABLE, HeaderMap::new());
    }
    let message = snap::raw::Decoder::new().decompress_vec(&compressed).expect("it is snappy");
    let received = Received::read(head, compressed, &message).expect("it is a request");
    let count = received.series.iter().map(|series| series.samples.len()).sum::<usize>();
    shared.requests.lock().push(Arc::new(received));
    let mut headers = HeaderMap::new();
    headers.insert("x-prometheus-remote-write-samples-written", count.into());
    (StatusCode::NO_CONTENT, headers)
}

impl Received {
    fn read(head: Parts, compressed: Bytes, message: &[u8]) -> Result<Self, prost::DecodeError> {
        let mut received =
            Self { head, compressed, symbols: vec![], series: vec![], metadata: vec![] };
        if received.header("content-type").contains("v2.Request") {
            let request = v2::Request::decode(message)?;
            received.symbols = request.symbols;
            received.series =
                request.timeseries.into_iter().map(|it| received.series(it)).collect();
        } else {
            let request = v1::WriteRequest::decode(message)?;
            received.series = request.timeseries.into_iter().map(SentSeries::from).collect();
            received.metadata = request.metadata;
        }
        Ok(received)
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.head.headers.get(name).map_or("", |value| value.to_str().unwrap_or_default())
    }

    fn text(&self, number: u32) -> String {
        self.symbols.get(number as usize).cloned().unwrap_or_default()
    }

    fn labels(&self, refs: &[u32]) -> Vec<(String, String)> {
        let pairs = refs.as_chunks::<2>().0.iter();
        pairs.map(|[name, value]| (self.text(*name), self.text(*value))).collect()
    }

    fn series(&self, series: v2::TimeSeries) -> SentSeries {
        let exemplar = |exemplar: v2::Exemplar| SentExemplar {
            labels: self.labels(&exemplar.labels_refs).into_iter().collect(),
            refs: exemplar.labels_refs,
            value: exemplar.value,
            timestamp: exemplar.timestamp,
        };
        let described =
            |it: v2::Metadata| (it.r#type, self.text(it.help_ref), self.text(it.unit_ref));
        SentSeries {
            labels: self.labels(&series.labels_refs),
            refs: series.labels_refs,
            samples: series.samples,
            histograms: series.histograms,
            exemplars: series.exemplars.into_iter().map(exemplar).collect(),
            metadata: series.metadata.map(described),
        }
    }
}

impl SentSeries {
    pub(crate) fn label(&self, name: &str) -> &str {
        let found = self.labels.iter().find(|(known, _)| known == name);
        found.map_or("", |(_, value)| value)
    }
}

impl From<v1::TimeSeries> for SentSeries {
    /// What both versions have.
    fn from(series: v1::TimeSeries) -> Self {
        let sample = |it: v1::Sample| v2::Sample {
            value: it.value,
            timestamp: it.timestamp,
            start_timestamp: 0,
        };
        let histogram = |it: v1::Histogram| v2::Histogram {
            sum: it.sum,
            timestamp: it.timestamp,
            ..v2::Histogram::default()
        };
        Self {
            labels: series.labels.into_iter().map(|label| (label.name, label.value)).collect(),
            samples: series.samples.into_iter().map(sample).collect(),
            histograms: series.histograms.into_iter().map(histogram).collect(),
            ..Self::default()
        }
    }
}
