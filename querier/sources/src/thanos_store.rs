//! The client of Thanos' StoreAPI, for sidecars, receivers, rulers, store gateways and queriers
//! (`docs/internals/decisions/queries.md`).
//!
//! A store advertises its external labels and times ([`info`]), and gets no request that these exclude. It is asked to
//! fail rather than to omit series. Each store returns the finest data that it has ([`samples`]); the querier chooses among
//! the samples and windows of all stores.

mod call;
mod downsampled;
mod info;
mod inventory;
mod layout;
mod lists;
mod samples;

use std::sync::Arc;

use async_trait::async_trait;
use cluster::client::node::IndexQuery;
use model::{Labels, MatchOp, Matcher, TimeRange};
use promql::account::Account;
use proto::thanos as pb;
use proto::thanos::series_response::Result as SeriesPart;

use self::call::Call;
pub(crate) use self::downsampled::{HOUR_MS, whole_hours};
use self::info::InfoCache;
pub(crate) use self::samples::mixed_kinds;
use crate::inventory::{Inventory, InventoryRequest};
use crate::protocol::checked_labels;
use crate::{
    Advertised, Endpoint, FetchedList, FetchedSeries, FetchedSeriesBuilder, SampleProtocol,
    SampleRequest, SourceError,
};

const SERIES: &str = "/thanos.Store/Series";

const ABORT: i32 = pb::PartialResponseStrategy::Abort as i32;

/// A sidecar passes times on as floats, which must not overflow when Prometheus parses them.
const TIME_MS_MAX: i64 = 1 << 53;

/// Reads one endpoint of a `thanos_store` source.
#[derive(Debug, Default)]
pub(crate) struct ThanosStoreClient {
    info: InfoCache,
}

impl ThanosStoreClient {
    /// With a `limit` other than 0, stops when it has at least that many series. Stores send them in order.
    async fn series(
        &self,
        endpoint: &Endpoint,
        request: SampleRequest<'_>,
        limit: usize,
    ) -> Result<FetchedSeries, SourceError> {
        let SampleRequest { matchers, range, account, .. } = request;
        let store = self.info.get(endpoint, account).await?;
        if !store.may_have(matchers, range) {
            return Ok(FetchedSeries::default());
        }
        if request.reads_samples {
            return Box::pin(samples::fetch(endpoint, &store, request)).await;
        }
        let sent = pb::SeriesRequest {
            max_resolution_window: HOUR_MS,
            skip_chunks: true,
            ..series_request(store.matchers(matchers), clamp(range))
        };
        let mut call = Call::start(endpoint, SERIES, &sent, account).await?;
        let (mut builder, mut buffer) = (FetchedSeriesBuilder::new(request), vec![]);
        let (mut listed, mut previous) = (0, None);
        while (limit == 0 || listed < limit)
            && let Some(batch) = next_series(&mut call, &mut builder).await?
        {
            for series in batch {
                let labels = labels(&series.labels, &mut buffer)?;
                if builder.begin(labels.clone())? {
                    builder.keep_series();
                    listed += usize::from(previous.as_ref() < Some(&labels));
                    previous = previous.max(Some(labels));
                }
            }
        }
        let mut fetched = builder.finish()?;
        fetched.response_bytes = call.into_received_bytes();
        Ok(fetched)
    }
}

#[async_trait]
impl SampleProtocol for ThanosStoreClient {
    async fn samples(
        &self,
        endpoint: &Endpoint,
        request: SampleRequest<'_>,
    ) -> Result<FetchedSeries, SourceError> {
        self.series(endpoint, request, 0).await
    }

    async fn list(
        &self,
        endpoint: &Endpoint,
        query: &IndexQuery,
        account: &Account,
    ) -> Result<FetchedList, SourceError> {
        lists::list(self, endpoint, query, account).await
    }

    async fn inventory(
        &self,
        endpoint: &Endpoint,
        request: InventoryRequest<'_>,
    ) -> Result<Inventory, SourceError> {
        inventory::fetch(self, endpoint, request).await
    }

    fn advertised(&self) -> Option<Arc<Advertised>> {
        self.info.last().map(|store| Arc::clone(&store.advertised))
    }

    async fn refresh_advertised(&self, endpoint: &Endpoint) -> Result<(), SourceError> {
        self.info.refresh(endpoint, &Account::nobody()).await.map(drop)
    }
}

/// The series of the next message that has any. Warnings go to `builder`.
async fn next_series(
    call: &mut Call<'_>,
    builder: &mut FetchedSeriesBuilder,
) -> Result<Option<Vec<pb::Series>>, SourceError> {
    while let Some(pb::SeriesResponse { result }) = call.next().await? {
        match result.ok_or_else(unknown_message)? {
            SeriesPart::Series(series) => return Ok(Some(vec![series])),
            SeriesPart::Batch(batch) => return Ok(Some(batch.series)),
            SeriesPart::Warning(warning) => builder.warn(&warning),
            SeriesPart::Hints(_) => {}
        }
    }
    Ok(None)
}

/// A request for raw chunks, which a store answers completely or not at all.
fn series_request(matchers: Vec<pb::LabelMatcher>, range: TimeRange) -> pb::SeriesRequest {
    pb::SeriesRequest {
        min_time: range.start_ms,
        max_time: range.end_ms,
        matchers,
        partial_response_disabled: true,
        partial_response_strategy: ABORT,
        ..Default::default()
    }
}

/// Skipping such a message could omit series.
fn unknown_message() -> SourceError {
    SourceError::invalid("the store sent an unknown kind of message; use type: query_api for it")
}

fn labels(pairs: &[pb::Label], buffer: &mut Vec<u8>) -> Result<Labels, SourceError> {
    checked_labels(pairs.iter().map(|it| (it.name.as_str(), it.value.as_str())), buffer)
}

/// Only the labels of series are guaranteed to be sorted.
fn label_set(mut set: pb::LabelSet) -> Result<Labels, SourceError> {
    set.labels.sort_by(|a, b| a.name.cmp(&b.name));
    labels(&set.labels, &mut vec![])
}

fn label_matcher(matcher: &Matcher) -> pb::LabelMatcher {
    let op = match matcher.op() {
        MatchOp::Equal => pb::label_matcher::Type::Eq,
        MatchOp::NotEqual => pb::label_matcher::Type::Neq,
        MatchOp::Regex => pb::label_matcher::Type::Re,
        MatchOp::NotRegex => pb::label_matcher::Type::Nre,
    };
    let (name, value) = (matcher.name().to_owned(), matcher.value().to_owned());
    pb::LabelMatcher { r#type: op.into(), name, value }
}

fn clamp(range: TimeRange) -> TimeRange {
    let clamp = |t: i64| t.clamp(-TIME_MS_MAX, TIME_MS_MAX);
    TimeRange::new(clamp(range.start_ms), clamp(range.end_ms))
}

#[cfg(test)]
mod tests;
