//! A Thanos store for tests, generated from the protobuf definitions.

use std::sync::Arc;

use axum::Router;
use futures::stream::{self, BoxStream, StreamExt};
use model::chunk::prometheus::{Encoding, encode_series};
use model::{Histogram, TimestampMs};
use parking_lot::Mutex;
use proto::thanos as pb;
use proto::thanos::info::info_server::{Info, InfoServer};
use proto::thanos::info::{ComponentInfo, StoreInfo};
use proto::thanos::series_response::Result as SeriesPart;
use proto::thanos::store_server::{Store, StoreServer};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};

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
    /// The response for raw samples. Only chunks that overlap a request are sent.
    pub raw: Vec<SeriesPart>,
    /// The response to a request that allows a lower resolution, unless it is empty.
    pub downsampled: Vec<SeriesPart>,
    /// Follows the series.
    pub failure: Option<Status>,
    /// All requests for series.
    pub requests: Vec<pb::SeriesRequest>,
}

impl ThanosTestStore {
    /// A ready store of this component type, with raw samples.
    pub fn new(component: &str, external_labels: &str, raw: Vec<pb::Series>) -> Self {
        let info = Some(ComponentInfo {
            label_sets: vec![pb::LabelSet { labels: pairs(external_labels) }],
            component_type: component.to_owned(),
            store: Some(StoreInfo { min_time: 0, max_time: i64::MAX }),
            ..ComponentInfo::default()
        });
        let raw = raw.into_iter().map(SeriesPart::Series).collect();
        Self(Arc::new(Mutex::new(Contents { info, raw, ..Contents::default() })))
    }

    /// Its two gRPC services.
    pub fn router(&self) -> Router {
        Router::new()
            .route_service("/thanos.info.Info/{method}", InfoServer::new(self.clone()))
            .route_service("/thanos.Store/{method}", StoreServer::new(self.clone()))
    }

    fn labels(&self, pick: impl Fn(pb::Label) -> Option<String>) -> Response<pb::LabelsResponse> {
        let labels = self.0.lock().raw.clone().into_iter().flat_map(|part| match part {
            SeriesPart::Series(series) => series.labels,
            _ => vec![],
        });
        Response::new(pb::LabelsResponse {
            items: labels.filter_map(pick).collect(),
            warnings: vec![],
        })
    }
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
        pb::TimedChunk { min_time: chunk.first_ms, max_time: chunk.last_ms, raw, count: None }
    });
    pb::Series { labels: pairs(labels), chunks: chunks.collect() }
}

#[tonic::async_trait]
impl Info for ThanosTestStore {
    async fn info(&self, _: Request<pb::InfoRequest>) -> Reply<ComponentInfo> {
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
        let mut parts = contents.raw.clone();
        if request.max_resolution_window > 0 && !contents.downsampled.is_empty() {
            parts = contents.downsampled.clone();
        }
        for part in &mut parts {
            let SeriesPart::Series(series) = part else { continue };
            series.chunks.retain(|it| {
                !request.skip_chunks
                    && it.min_time <= request.max_time
                    && it.max_time >= request.min_time
            });
        }
        contents.requests.push(request);
        let messages = parts.into_iter().map(|part| pb::SeriesResponse { result: Some(part) });
        let messages = messages.map(Ok).chain(contents.failure.clone().map(Err));
        Ok(Response::new(stream::iter(messages).boxed()))
    }

    async fn label_names(&self, _: Request<pb::LabelNamesRequest>) -> Reply<pb::LabelsResponse> {
        Ok(self.labels(|label| Some(label.name)))
    }

    async fn label_values(
        &self,
        request: Request<pb::LabelValuesRequest>,
    ) -> Reply<pb::LabelsResponse> {
        Ok(self.labels(|label| (label.name == request.get_ref().label).then_some(label.value)))
    }
}
