//! Thanos' StoreAPI and Info API, served with tonic. They show this cluster as remote read does: with the external labels, and
//! without sources.
//!
//! Each method is a route of the gRPC port, so logins and rights are checked as for HTTP.

mod chunks;
mod lists;
mod metadata;
mod request;
mod series;

use std::sync::Arc;

use async_trait::async_trait;
use axum::middleware;
use axum::routing::post_service;
use chassis::Routes;
use chassis::access::Right;
use chassis::routes::RouteAccess;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use model::{Failure, Labels, TimestampMs};
use proto::thanos as pb;
use proto::thanos::exemplars_server::ExemplarsServer;
use proto::thanos::info::info_server::{Info, InfoServer};
use proto::thanos::info::{ComponentInfo, ServedApi, StoreInfo};
use proto::thanos::metadata_server::MetadataServer;
use proto::thanos::series_response::Result as SeriesResult;
use proto::thanos::store_server::{Store, StoreServer};
use tonic::{Request, Response, Status};

use super::QueryApi;
use crate::storage::lowest_timestamp::LowestTimestamp;
use lists::ListSubject;

/// The component of Thanos that also has downsampled data.
const COMPONENT_TYPE: &str = "store";

/// The implementation of all services.
#[derive(Debug, Clone)]
struct StoreApi {
    api: Arc<QueryApi>,
    lowest: LowestTimestamp,
}

/// The methods of the gRPC port.
pub(crate) fn methods(api: Arc<QueryApi>, lowest: LowestTimestamp) -> Routes {
    let api = StoreApi { api, lowest };
    let filtered = RouteAccess::from(Right::Read).with_login_matchers();
    let store = || post_service(StoreServer::new(api.clone()));
    let metadata = post_service(MetadataServer::new(api.clone()));
    let exemplars = post_service(ExemplarsServer::new(api.clone()));
    Routes::new()
        .route("/thanos.info.Info/Info", filtered, post_service(InfoServer::new(api.clone())))
        .route("/thanos.Store/Series", filtered, store())
        .route("/thanos.Store/LabelNames", filtered, store())
        .route("/thanos.Store/LabelValues", filtered, store())
        .route("/thanos.Metadata/MetricMetadata", Right::Read, metadata)
        .route("/thanos.Exemplars/Exemplars", Right::Read, exemplars)
        .layer(middleware::from_fn(request::read_body))
}

#[async_trait]
impl Info for StoreApi {
    async fn info(
        &self,
        request: Request<pb::InfoRequest>,
    ) -> Result<Response<ComponentInfo>, Status> {
        let config = &self.api.config;
        // Thanos sends no tenant with these two calls.
        let has_metadata = !config.tenancy_enabled && !request::is_restricted(request);
        let labels = Some(&config.external_labels).filter(|labels| !labels.is_empty());
        let store = StoreInfo {
            min_time: self.lowest.lowest_ms().unwrap_or(TimestampMs::MIN),
            max_time: TimestampMs::MAX,
            supports_without_replica_labels: true,
        };
        Ok(Response::new(ComponentInfo {
            label_sets: labels.map(label_set).into_iter().collect(),
            component_type: COMPONENT_TYPE.to_owned(),
            store: Some(store),
            metadata: has_metadata.then(ServedApi::default),
            exemplars: has_metadata.then(ServedApi::default),
            ..ComponentInfo::default()
        }))
    }
}

#[async_trait]
impl Store for StoreApi {
    type SeriesStream = BoxStream<'static, Result<pb::SeriesResponse, Status>>;

    async fn info(
        &self,
        _: Request<pb::InfoRequest>,
    ) -> Result<Response<pb::InfoResponse>, Status> {
        Err(Status::unimplemented("use thanos.info.Info"))
    }

    async fn series(
        &self,
        request: Request<pb::SeriesRequest>,
    ) -> Result<Response<Self::SeriesStream>, Status> {
        let (caller, asked) = request::caller(&self.api, request).map_err(status)?;
        let times_ms = (asked.min_time, asked.max_time);
        let read = caller.select(&asked.matchers, times_ms, &asked.without_replica_labels);
        let read = read.map_err(status)?;
        let results = if asked.skip_chunks {
            let list = lists::list(&self.api, &read, ListSubject::Series, asked.limit);
            let list = Box::pin(list).await.map_err(status)?;
            stream::iter(list.into_results().map(Ok)).boxed()
        } else {
            Box::pin(series::stream(Arc::clone(&self.api), read, &asked)).await.map_err(status)?
        };
        Ok(Response::new(results.map_ok(response).map_err(status).boxed()))
    }

    async fn label_names(
        &self,
        request: Request<pb::LabelNamesRequest>,
    ) -> Result<Response<pb::LabelsResponse>, Status> {
        let (caller, asked) = request::caller(&self.api, request).map_err(status)?;
        let times_ms = (asked.start, asked.end);
        let read = caller.select(&asked.matchers, times_ms, &asked.without_replica_labels);
        let read = read.map_err(status)?;
        let list = Box::pin(lists::list(&self.api, &read, ListSubject::Names, asked.limit)).await;
        Ok(Response::new(list.map_err(status)?.into_response()))
    }

    async fn label_values(
        &self,
        request: Request<pb::LabelValuesRequest>,
    ) -> Result<Response<pb::LabelsResponse>, Status> {
        let (caller, asked) = request::caller(&self.api, request).map_err(status)?;
        let times_ms = (asked.start, asked.end);
        let read = caller.select(&asked.matchers, times_ms, &asked.without_replica_labels);
        let (read, subject) = (read.map_err(status)?, ListSubject::Values(&asked.label));
        let list = Box::pin(lists::list(&self.api, &read, subject, asked.limit)).await;
        Ok(Response::new(list.map_err(status)?.into_response()))
    }
}

fn response(result: SeriesResult) -> pb::SeriesResponse {
    pb::SeriesResponse { result: Some(result) }
}

fn label_set(labels: &Labels) -> pb::LabelSet {
    let label = |(name, value): (&str, &str)| pb::Label { name: name.into(), value: value.into() };
    pb::LabelSet { labels: labels.iter().map(label).collect() }
}

/// The `limit` of a request, which has none unless it is positive.
fn entries_max(limit: i64) -> usize {
    usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

fn status(failure: Failure) -> Status {
    chassis::grpc::status(&failure)
}
