//! Thanos' services for metadata and exemplars. Their routes reject logins with matchers.

use async_trait::async_trait;
use chassis::blocking::regex_budget;
use futures::stream::{self, BoxStream, StreamExt};
use model::{Failure, Tenants};
use promql::op::OperatorRuntime;
use promql::parse::parse_within;
use proto::thanos as pb;
use proto::thanos::exemplars_server::Exemplars;
use proto::thanos::metadata_server::Metadata;
use tonic::{Request, Response, Status};

use super::request::{StoreRead, caller, malformed};
use super::{StoreApi, label_set, status};
use crate::federation::global::lists::{GlobalIndex, exemplars_bytes, record_bytes};
use crate::federation::tenants::{FederatedIndex, SeriesQuery};
use crate::http::QueryApi;

#[async_trait]
impl Metadata for StoreApi {
    type MetricMetadataStream = BoxStream<'static, Result<pb::MetadataResponse, Status>>;

    async fn metric_metadata(
        &self,
        request: Request<pb::MetadataRequest>,
    ) -> Result<Response<Self::MetricMetadataStream>, Status> {
        let (caller, asked) = caller(&self.api, request).map_err(status)?;
        let found = Box::pin(families(&self.api, &caller.tenants, &asked)).await.map_err(status)?;
        let result = Some(pb::metadata_response::Result::Metadata(found));
        Ok(Response::new(stream::iter([Ok(pb::MetadataResponse { result })]).boxed()))
    }
}

#[async_trait]
impl Exemplars for StoreApi {
    type ExemplarsStream = BoxStream<'static, Result<pb::ExemplarsResponse, Status>>;

    async fn exemplars(
        &self,
        request: Request<pb::ExemplarsRequest>,
    ) -> Result<Response<Self::ExemplarsStream>, Status> {
        let (caller, asked) = caller(&self.api, request).map_err(status)?;
        let expr =
            parse_within(&asked.query, &self.api.engine.features().parse, &mut regex_budget());
        let expr = expr.map_err(|errors| status(malformed(errors.to_string())))?;
        let select = |matchers| caller.select_by(matchers, (asked.start, asked.end), &[]);
        let reads: Result<Vec<_>, Failure> = expr.selectors().into_iter().map(select).collect();
        let reads = reads.map_err(status)?;
        let found = Box::pin(exemplars(&self.api, &reads)).await.map_err(status)?;
        Ok(Response::new(stream::iter(found.into_iter().map(Ok)).boxed()))
    }
}

async fn families(
    api: &QueryApi,
    tenants: &Tenants,
    asked: &pb::MetadataRequest,
) -> Result<pb::Families, Failure> {
    let family = Some(asked.metric.as_str()).filter(|metric| !metric.is_empty());
    let records = api.engine.as_query(tenants, |limiter| async move {
        let account = limiter.account();
        let stores = GlobalIndex { client: &*api.client, view: None, account: &account };
        let records = FederatedIndex { stores, tenants }.metadata(family).await?;
        limiter.reserve(records.iter().map(record_bytes).sum())?;
        Ok(records)
    });
    let families_max = usize::try_from(asked.limit).unwrap_or(usize::MAX);
    let mut found = pb::Families::default();
    for record in records.await? {
        if found.families.len() < families_max || found.families.contains_key(&record.family) {
            let (r#type, help, unit) = (record.kind.to_owned(), record.help, record.unit);
            let family = found.families.entry(record.family).or_default();
            family.descriptions.push(pb::Description { r#type, help, unit });
        }
    }
    Ok(found)
}

/// The exemplars of the series that any of `reads` selects.
async fn exemplars(
    api: &QueryApi,
    reads: &[StoreRead],
) -> Result<Vec<pb::ExemplarsResponse>, Failure> {
    let Some(first) = reads.first() else { return Ok(vec![]) };
    let (tenants, range) = (&first.stored.tenants, first.stored.range);
    let matcher_sets = reads.iter().map(|read| read.stored.matchers.clone()).collect();
    let query = SeriesQuery { matcher_sets, range, limit: 0 };
    api.engine.check_selectors(tenants, &query.matcher_sets, 0)?;
    let found = api.engine.as_query(tenants, |limiter| async move {
        let account = limiter.account();
        let stores = GlobalIndex { client: &*api.client, view: None, account: &account };
        let found = FederatedIndex { stores, tenants }.exemplars(&query).await?;
        limiter.reserve(found.iter().map(exemplars_bytes).sum())?;
        Ok(found)
    });
    let mut responses = vec![];
    for series in found.await? {
        let Some(labels) = reads.iter().find_map(|read| read.view.show(&series.labels)) else {
            continue;
        };
        let exemplars = series.exemplars.iter().map(|it| pb::Exemplar {
            labels: Some(label_set(&it.labels)),
            value: it.value,
            timestamp: it.timestamp_ms,
        });
        let series =
            pb::ExemplarSeries { labels: Some(label_set(&labels)), exemplars: exemplars.collect() };
        let result = Some(pb::exemplars_response::Result::Series(series));
        responses.push(pb::ExemplarsResponse { result });
    }
    Ok(responses)
}
