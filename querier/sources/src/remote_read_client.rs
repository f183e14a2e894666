//! The remote read client, for sources of type `remote_read` and for Prometheus' `remote_read:` section.
//!
//! Streamed chunks are kept as they arrive. A sampled response is buffered, and compressed series by series.

mod server_labels;

use async_trait::async_trait;
use cluster::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use http::{HeaderValue, Method};
use model::labels::METRIC_NAME;
use model::{Labels, MatchOp, Matcher, Tier};
use promql::account::Account;
use promql::row::histogram_bytes;
use remote_read::{
    REQUEST_HEADERS, ReadResponseDecoder, RemoteSamples, RemoteSeriesPart, request_body,
};
use std::collections::BTreeSet;
use std::sync::Arc;

use self::server_labels::ServerLabelsCache;
use crate::charge::Charge;
use crate::inventory::{Inventory, InventoryRequest};
use crate::protocol::{checked_labels, non_empty_matchers};
use crate::response::{Response, YIELD_BYTES};
use crate::{
    Advertised, Endpoint, FetchedList, FetchedSeries, FetchedSeriesBuilder, SampleProtocol,
    SampleRequest, SourceError, StockRemoteRead,
};

/// Prometheus' default `chunked_read_limit`.
const FRAME_BYTES_MAX: usize = 50_000_000;

/// A decompressed sampled response; enough for Prometheus' default limit of 50 million samples.
const SAMPLED_BYTES_MAX: usize = 1 << 30;

/// The remote read client of one endpoint.
#[derive(Debug)]
pub(crate) struct RemoteReadClient {
    stock: Option<StockRemoteRead>,
    server_labels: ServerLabelsCache,
}

impl RemoteReadClient {
    /// With `stock`, it behaves as that entry of `remote_read:` does in Prometheus. The querier checks `required_matchers`.
    pub(crate) fn new(stock: Option<&StockRemoteRead>) -> Self {
        Self { stock: stock.cloned(), server_labels: ServerLabelsCache::default() }
    }

    /// With a `limit` other than 0, a sorted stream is dropped after that many series.
    async fn series(
        &self,
        endpoint: &Endpoint,
        request: SampleRequest<'_>,
        limit: usize,
    ) -> Result<FetchedSeries, SourceError> {
        let (mut matchers, mut filter) = (request.matchers.to_vec(), Labels::empty());
        if let Some(stock) = &self.stock {
            filter =
                stock.external_labels.retain(|name| matchers.iter().all(|it| it.name() != name));
        } else if matchers.iter().any(misses_external_label)
            && let Some(server) = self.server_labels.get(endpoint, request.account).await?
        {
            matchers = server.matchers(&matchers);
        }
        self.read(endpoint, request, &matchers, &filter, limit).await
    }

    /// Sends `matchers` instead of the request's. The labels in `filter` are required, and removed from the result.
    async fn read(
        &self,
        endpoint: &Endpoint,
        request: SampleRequest<'_>,
        matchers: &[Matcher],
        filter: &Labels,
        limit: usize,
    ) -> Result<FetchedSeries, SourceError> {
        let mut matchers = non_empty_matchers(matchers);
        matchers.extend(filter.iter().map(|(name, value)| Matcher::equal(name, value)));
        let mut sent =
            endpoint.request(Method::POST, "", request_body(&[matchers], request.range).into());
        for (name, value) in REQUEST_HEADERS {
            sent.headers.insert(name, HeaderValue::from_static(value));
        }
        let mut response = Response::send(endpoint, sent).await?;
        let mut decoder = self.decoder(&response, request)?;
        let (mut builder, mut input) =
            (FetchedSeriesBuilder::new(request), Charge::new(request.account));
        // Prometheus ignores these warnings, so its section does too.
        if self.stock.is_none() {
            response.warnings().for_each(|warning| builder.warn(warning));
        }
        let (mut buffer, mut bytes_since_yield) = (vec![], 0);
        'response: while !decoder.is_finished() {
            match response.chunk().await? {
                Some(piece) => decoder.push(&piece),
                None => decoder.finish(),
            }
            input.grow_to(decoder.buffer_bytes())?;
            while let Some(part) = decoder.next_part()? {
                if builder.begin(labels(&part, decoder.is_streamed(), filter, &mut buffer)?)? {
                    push_part(&part, &mut builder, request.account)?;
                }
                if limit > 0 && decoder.is_streamed() && builder.has_sorted_series(limit) {
                    break 'response;
                }
                bytes_since_yield += part.bytes() + 1;
                if bytes_since_yield >= YIELD_BYTES {
                    bytes_since_yield = 0;
                    request.account.check()?;
                    tokio::task::yield_now().await;
                }
            }
        }
        let mut fetched = builder.finish()?;
        fetched.response_bytes = response.bytes;
        Ok(fetched)
    }

    fn decoder(
        &self,
        response: &Response<'_>,
        request: SampleRequest<'_>,
    ) -> Result<ReadResponseDecoder, SourceError> {
        let mut decoder =
            ReadResponseDecoder::new(response.content_type(), request.range, SAMPLED_BYTES_MAX)?;
        let limit = self.stock.as_ref().and_then(|it| usize::try_from(it.chunked_read_limit).ok());
        decoder.limit_frames(limit.unwrap_or(FRAME_BYTES_MAX));
        // The stream has no end marker. Prometheus takes that risk, so its section does too.
        if decoder.is_streamed() && !response.has_framing() && self.stock.is_none() {
            return Err(SourceError::invalid(
                "it has neither a length nor chunked encoding, so it may be truncated; enable HTTP/1.1 in the proxy",
            ));
        }
        Ok(decoder)
    }

    /// Lists series or labels by reading their samples, which is all that the protocol offers.
    async fn list_by_reading(
        &self,
        endpoint: &Endpoint,
        query: &IndexQuery,
        account: &Account,
    ) -> Result<FetchedList, SourceError> {
        let (all, sets, range) = ([vec![]], &query.request.matcher_sets, query.request.range);
        // Any further series may have the first label name or value.
        let limit = if query.subject == IndexQueryKind::Series { query.request.limit } else { 0 };
        let mut responses = vec![];
        for matchers in if sets.is_empty() { &all[..] } else { &sets[..] } {
            let (reads_samples, resolution) = (false, Tier::Raw);
            let request = SampleRequest { matchers, range, reads_samples, resolution, account };
            responses.push(self.series(endpoint, request, limit).await?);
        }
        let series = responses.iter().flat_map(FetchedSeries::labels);
        let (mut answer, mut texts) = (IndexAnswer::default(), BTreeSet::<&str>::new());
        match &query.subject {
            IndexQueryKind::LabelNames => texts.extend(series.flatten().map(|(name, _)| name)),
            IndexQueryKind::LabelValues(name) => texts.extend(series.filter_map(|it| it.get(name))),
            _ => answer.series.extend(series.cloned()),
        }
        answer.texts = texts.into_iter().map(str::to_owned).collect();
        Ok(FetchedList::new(answer, vec![], query.request.limit))
    }
}

#[async_trait]
impl SampleProtocol for RemoteReadClient {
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
        if self.stock.is_none()
            && let Some(server) = self.server_labels.get(endpoint, account).await?
        {
            return server.list(endpoint, query, account).await;
        }
        match query.subject {
            IndexQueryKind::Series => {}
            IndexQueryKind::LabelNames | IndexQueryKind::LabelValues(_) if self.stock.is_none() => {
            }
            _ => return Ok(FetchedList::default()),
        }
        self.list_by_reading(endpoint, query, account).await
    }

    async fn inventory(
        &self,
        endpoint: &Endpoint,
        request: InventoryRequest<'_>,
    ) -> Result<Inventory, SourceError> {
        self.server_labels.inventory(endpoint, request).await
    }

    fn advertised(&self) -> Option<Arc<Advertised>> {
        self.server_labels.advertised()
    }

    async fn refresh_advertised(&self, endpoint: &Endpoint) -> Result<(), SourceError> {
        self.server_labels.get(endpoint, &Account::nobody()).await.map(drop)
    }
}

/// Whether Prometheus would return too little if this were on an external label, which it only compares with `=`.
fn misses_external_label(matcher: &Matcher) -> bool {
    matcher.op() != MatchOp::Equal && matcher.name() != METRIC_NAME && !matcher.matches_empty()
}

fn labels(
    part: &RemoteSeriesPart,
    is_streamed: bool,
    filter: &Labels,
    buffer: &mut Vec<u8>,
) -> Result<Labels, SourceError> {
    if part.query != 0 {
        return Err(SourceError::invalid("it has results for a query that was not sent"));
    }
    let mut pairs = part.labels()?;
    // Adapters for other databases send labels in any order, which Prometheus accepts.
    if !is_streamed {
        pairs.sort_unstable();
    }
    if !filter.is_empty() {
        pairs.retain(|(name, _)| filter.get(name).is_none());
    }
    checked_labels(pairs.iter().copied(), buffer)
}

fn push_part(
    part: &RemoteSeriesPart,
    builder: &mut FetchedSeriesBuilder,
    account: &Account,
) -> Result<(), SourceError> {
    let (mut times, mut values, mut histograms) = (vec![], vec![], vec![]);
    let mut charge = Charge::new(account);
    for samples in part.samples() {
        match samples? {
            RemoteSamples::Chunk(encoding, chunk) => builder.push_chunk(encoding, chunk)?,
            RemoteSamples::Float(t, value) => {
                charge.grow(2 * size_of::<model::Sample>())?;
                times.push(t);
                values.push(value);
            }
            RemoteSamples::Histogram(t, histogram) => {
                charge.grow(
                    2 * (histogram_bytes(&histogram) + size_of_val(&*histogram.custom_bounds)),
                )?;
                histograms.push((t, histogram));
            }
        }
    }
    builder.push_samples(&times, &values, &histograms)
}

#[cfg(test)]
mod tests;
