//! A Thanos store for tests, generated from the protobuf definitions.
//!
//! A store with blocks responds as Thanos 0.41 does. One from [`ThanosTestStore::new`] sends given messages, even invalid ones.

mod blocks;
mod inventory;
mod server;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use futures::stream::{self, BoxStream, StreamExt};
use model::chunk::prometheus::{Encoding, encode_series};
use model::{Histogram, TimestampMs};
use parking_lot::Mutex;
use prost::Message;
use proto::thanos as pb;
use proto::thanos::info::info_server::{Info, InfoServer};
use proto::thanos::info::{ComponentInfo, ServedApi, StoreInfo};
use proto::thanos::series_response::Result as SeriesPart;
use proto::thanos::store_server::{Store, StoreServer};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};

pub use self::blocks::{FIVE_MINUTES_MS, ONE_HOUR_MS, TestBlock, TestSeries};
pub use self::server::ThanosTestServer;

/// The component type of a store gateway.
const GATEWAY: &str = "store";
/// A gateway advertises this label set in addition to those of its blocks.
const COMPATIBILITY_LABELS: &str = "@thanos_compatibility_store_type=store";

type Reply<T> = Result<Response<T>, Status>;

/// Clones are the same store.
#[derive(Debug, Clone)]
pub struct ThanosTestStore(pub Arc<Mutex<Contents>>);

/// What a store serves, and what it was asked.
#[derive(Debug, Default)]
pub struct Contents {
    /// `None` while it is not ready.
    pub info: Option<ComponentInfo>,
    /// Whether requests for `info` get no response.
    pub is_hanging: bool,
    /// If it has any, they replace `raw` and `downsampled`.
    pub blocks: Vec<TestBlock>,
    /// The response for raw samples. Only chunks that overlap a request are sent.
    pub raw: Vec<SeriesPart>,
    /// The response to a request that allows a lower resolution, unless it is empty.
    pub downsampled: Vec<SeriesPart>,
    /// Follows the series.
    pub failure: Option<Status>,
    /// All requests for series.
    pub requests: Vec<pb::SeriesRequest>,
    /// The number of requests for `info`.
    pub info_requests: usize,
    /// The size of all responses with series.
    pub sent_bytes: usize,
}

impl Contents {
    /// The series for a request, with all their chunks and aggregates.
    fn select(&self, request: &pb::SeriesRequest) -> Result<Vec<SeriesPart>, Status> {
        if self.blocks.is_empty() {
            let is_raw = request.max_resolution_window == 0 || self.downsampled.is_empty();
            return Ok(if is_raw { &self.raw } else { &self.downsampled }.clone());
        }
        let is_gateway = self.info.as_ref().is_some_and(|it| it.component_type == GATEWAY);
        let series = blocks::select(&self.blocks, request, is_gateway)?;
        Ok(series.into_iter().map(SeriesPart::Series).collect())
    }
}

impl ThanosTestStore {
    /// A ready store of this component type, which sends these series whatever the matchers are.
    pub fn new(component: &str, external_labels: &str, raw: Vec<pb::Series>) -> Self {
        let info = Some(ComponentInfo {
            label_sets: label_sets(component, vec![pairs(external_labels)]),
            component_type: component.to_owned(),
            ..ComponentInfo::default()
        });
        let raw = raw.into_iter().map(SeriesPart::Series).collect();
        let store = Self(Arc::new(Mutex::new(Contents { info, raw, ..Contents::default() })));
        store.with_time_range(0, i64::MAX)
    }

    /// A store gateway.
    pub fn gateway(blocks: Vec<TestBlock>) -> Self {
        let store = Self::new(GATEWAY, "", vec![]);
        store.set_blocks(blocks);
        store
    }

    /// A sidecar.
    pub fn sidecar(external_labels: &str, series: &[TestSeries]) -> Self {
        Self::live("sidecar", external_labels, series)
    }

    /// A member of a Receive hashring, with the default tenant.
    pub fn receiver(external_labels: &str, series: &[TestSeries]) -> Self {
        Self::live("receive", &format!("{external_labels},tenant_id=default-tenant"), series)
    }

    /// A ruler.
    pub fn ruler(external_labels: &str, series: &[TestSeries]) -> Self {
        Self::live("rule", external_labels, series)
    }

    fn live(component: &str, external_labels: &str, series: &[TestSeries]) -> Self {
        let first_ms = series.iter().filter_map(TestSeries::first_ms).min().unwrap_or(0);
        let store = Self::new(component, "", vec![]);
        store.set_blocks(vec![TestBlock::new(external_labels, 0, first_ms..i64::MAX, series)]);
        store
    }

    /// Replaces its data, and advertises their labels and times.
    pub fn set_blocks(&self, blocks: Vec<TestBlock>) {
        let mut sets = vec![];
        for block in &blocks {
            if !sets.contains(&block.external_labels) {
                sets.push(block.external_labels.clone());
            }
        }
        let mut contents = self.0.lock();
        let info = contents.info.as_mut().expect("it is ready");
        info.label_sets = label_sets(&info.component_type, sets);
        let store = info.store.get_or_insert_with(StoreInfo::default);
        store.min_time = blocks.iter().map(|it| it.range.start).min().unwrap_or(i64::MAX);
        store.max_time = blocks.iter().map(|it| it.range.end).max().unwrap_or(i64::MIN);
        contents.blocks = blocks;
    }

    /// Advertises this time range.
    pub fn with_time_range(self, min_ms: TimestampMs, max_ms: TimestampMs) -> Self {
        if let Some(info) = &mut self.0.lock().info {
            let store = info.store.get_or_insert_with(StoreInfo::default);
            (store.min_time, store.max_time) = (min_ms, max_ms);
        }
        self
    }

    /// Advertises the services for rules and targets, which the caller adds to the router.
    pub fn with_rules_and_targets(self) -> Self {
        if let Some(info) = &mut self.0.lock().info {
            (info.rules, info.targets) = (Some(ServedApi {}), Some(ServedApi {}));
        }
        self
    }

    /// The number of requests for series.
    pub fn request_count(&self) -> usize {
        self.0.lock().requests.len()
    }

    /// The number of requests to the Info API.
    pub fn info_request_count(&self) -> usize {
        self.0.lock().info_requests
    }

    /// The size of all responses with series.
    pub fn sent_bytes(&self) -> usize {
        self.0.lock().sent_bytes
    }

    /// Serves it until the result is dropped.
    pub fn start(&self) -> ThanosTestServer {
        ThanosTestServer::start(self.router())
    }

    /// Its two gRPC services.
    pub fn router(&self) -> Router {
        Router::new()
            .route_service("/thanos.info.Info/{method}", InfoServer::new(self.clone()))
            .route_service("/thanos.Store/{method}", StoreServer::new(self.clone()))
    }

    fn labels(
        &self,
        mut matchers: Vec<pb::LabelMatcher>,
        (min_time, max_time): (TimestampMs, TimestampMs),
        pick: impl Fn(pb::Label) -> Option<String>,
    ) -> Reply<pb::LabelsResponse> {
        let contents = self.0.lock();
        // Unlike a request for series, this one needs no matcher on a stored label.
        let r#type = pb::label_matcher::Type::Neq.into();
        matchers.push(pb::LabelMatcher { r#type, name: "__name__".into(), value: String::new() });
        let request = pb::SeriesRequest {
            min_time,
            max_time,
            matchers,
            max_resolution_window: if contents.blocks.is_empty() { 0 } else { ONE_HOUR_MS },
            ..pb::SeriesRequest::default()
        };
        let labels = contents.select(&request)?.into_iter().flat_map(|part| match part {
            SeriesPart::Series(series) => series.labels,
            _ => vec![],
        });
        let items: BTreeSet<_> = labels.filter_map(pick).collect();
        let items = items.into_iter().collect();
        Ok(Response::new(pb::LabelsResponse { items, warnings: vec![] }))
    }
}

fn label_sets(component: &str, mut sets: Vec<Vec<pb::Label>>) -> Vec<pb::LabelSet> {
    if component == GATEWAY && !sets.is_empty() {
        sets.push(pairs(COMPATIBILITY_LABELS));
    }
    sets.into_iter().map(|labels| pb::LabelSet { labels }).collect()
}

/// Removes the chunks and aggregates that were not requested. Returns the name of a requested aggregate that a chunk lacks.
fn trim(series: &mut pb::Series, request: &pb::SeriesRequest) -> Option<String> {
    series.chunks.retain(|it| {
        !request.skip_chunks && it.min_time <= request.max_time && it.max_time >= request.min_time
    });
    let mut missing = None;
    for chunk in series.chunks.iter_mut().filter(|it| it.raw.is_none()) {
        for (aggregate, column) in [
            (pb::Aggregate::Count, &mut chunk.count),
            (pb::Aggregate::Sum, &mut chunk.sum),
            (pb::Aggregate::Min, &mut chunk.min),
            (pb::Aggregate::Max, &mut chunk.max),
            (pb::Aggregate::Counter, &mut chunk.counter),
        ] {
            if !request.aggregates.contains(&i32::from(aggregate)) {
                *column = None;
            } else if column.is_none() && missing.is_none() {
                missing = Some(aggregate.as_str_name().to_lowercase());
            }
        }
    }
    missing
}

/// Serves until the runtime ends, and returns the address.
#[expect(clippy::disallowed_methods, reason = "the test's runtime ends the task")]
pub async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    tokio::spawn(axum::serve(listener, router).into_future());
    address
}

/// Labels are written as `a=1,b=2`.
fn pairs(labels: &str) -> Vec<pb::Label> {
    let pairs = labels.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| pb::Label { name: name.into(), value: value.into() }).collect()
}

/// A series in Prometheus' chunks.
pub fn series(
    labels: &str,
    floats: impl IntoIterator<Item = (TimestampMs, f64)>,
    histograms: &[(TimestampMs, Histogram)],
) -> pb::Series {
    let (timestamps_ms, values): (Vec<_>, Vec<_>) = floats.into_iter().unzip();
    let chunks = encode_series(&timestamps_ms, &values, histograms).into_iter().map(|chunk| {
        let encoding = match chunk.encoding {
            Encoding::Xor => pb::chunk::Encoding::Xor,
            Encoding::Histogram => pb::chunk::Encoding::Histogram,
            Encoding::FloatHistogram => pb::chunk::Encoding::FloatHistogram,
        };
        let raw = Some(pb::Chunk { r#type: encoding.into(), data: chunk.bytes.into() });
        let (min_time, max_time) = (chunk.first_ms, chunk.last_ms);
        pb::TimedChunk { min_time, max_time, raw, ..pb::TimedChunk::default() }
    });
    pb::Series { labels: pairs(labels), chunks: chunks.collect() }
}

#[tonic::async_trait]
impl Info for ThanosTestStore {
    async fn info(&self, _: Request<pb::InfoRequest>) -> Reply<ComponentInfo> {
        self.0.lock().info_requests += 1;
        let is_hanging = self.0.lock().is_hanging;
        if is_hanging {
            std::future::pending::<()>().await;
        }
        self.0.lock().info.clone().map(Response::new).ok_or_else(|| Status::unknown("not ready"))
    }
}

#[tonic::async_trait]
impl Store for ThanosTestStore {
    type SeriesStream = BoxStream<'static, Result<pb::SeriesResponse, Status>>;

    async fn info(&self, _: Request<pb::InfoRequest>) -> Reply<pb::InfoResponse> {
        Err(Status::unimplemented("current versions do not have it"))
    }

    async fn series(&self, request: Request<pb::SeriesRequest>) -> Reply<Self::SeriesStream> {
        let (request, mut contents) = (request.into_inner(), self.0.lock());
        contents.requests.push(request.clone());
        let (mut messages, mut failure) = (vec![], contents.failure.clone());
        for mut part in contents.select(&request)? {
            if let SeriesPart::Series(series) = &mut part
                && let Some(name) = trim(series, &request)
                && !contents.blocks.is_empty()
            {
                let text = format!("load chunks: populate chunk: aggregate {name} does not exist");
                failure = Some(Status::unknown(text));
                break;
            }
            messages.push(pb::SeriesResponse { result: Some(part) });
        }
        contents.sent_bytes += messages.iter().map(Message::encoded_len).sum::<usize>();
        let messages = messages.into_iter().map(Ok).chain(failure.map(Err));
        Ok(Response::new(stream::iter(messages).boxed()))
    }

    async fn label_names(
        &self,
        request: Request<pb::LabelNamesRequest>,
    ) -> Reply<pb::LabelsResponse> {
        let pb::LabelNamesRequest { matchers, start, end, .. } = request.into_inner();
        self.labels(matchers, (start, end), |label| Some(label.name))
    }

    async fn label_values(
        &self,
        request: Request<pb::LabelValuesRequest>,
    ) -> Reply<pb::LabelsResponse> {
        let pb::LabelValuesRequest { label, matchers, start, end, .. } = request.into_inner();
        self.labels(matchers, (start, end), |it| (it.name == label).then_some(it.value))
    }
}
