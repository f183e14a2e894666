//! `/api/v1/read`: remote read, by which another Prometheus gets stored samples for its own queries.
//!
//! The reader chooses one of two formats: all samples in one message, or chunks, which are sent while the next ones are
//! read. Errors are plain text, as Prometheus' (`storage/remote/read_handler.go`).
//!
//! Readers see this node's external labels as if series were stored with them ([`external`]). Days without raw samples have
//! [estimated ones](model::Rollup::estimated_samples), which the protocol cannot mark; `resolution_mode=strict` omits them.

pub(super) mod external;
mod joined;

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use chassis::blocking::regex_budget;
use chassis::status::text;
use cluster::client::IngesterReader;
use cluster::client::reads::{ReadOptions, SourceResolution};
use futures::stream::{self, BoxStream, StreamExt};
use model::failure::FailureCause;
use model::matcher::RegexBudget;
use model::{Failure, FailureKind, Labels, MatchOp, Matcher, Tenants, TimeRange};
use promql::op::OperatorRuntime;
use promql::usage::LabelUse;
use prost::Message;
use proto::remote_read::label_matcher::Type;
use proto::remote_read::read_request::ResponseType;
use proto::remote_read::{LabelMatcher, Query, ReadRequest};

use super::form::Form;
use super::read_warnings::ReadWarnings;
use super::time::clamp_time;
use super::{QueryApi, resolution, typed};
use crate::encode::samples::{put_element, put_frames, put_series};
use crate::engine::read::Pages;
use crate::federation::global::SourceScope;
use crate::query::value::{ResultRow, ResultRows};
use crate::query::waiting::selector_bytes;
use crate::storage::selection::StoredSelection;
use crate::usage::ReaderKind;
use external::ExternalLabels;
use joined::MergedSamples;

/// The largest request, before and after decompression.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// Encoding yields after so many bytes, so that other tasks can run.
const YIELD_BYTES: usize = 256 << 10;

const SAMPLES: HeaderValue = HeaderValue::from_static("application/x-protobuf");
const CHUNKS: HeaderValue = HeaderValue::from_static(
    "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse",
);

/// One query of a request.
struct Selection {
    stored: StoredSelection,
    external: ExternalLabels,
    /// Set if the request chooses a resolution.
    client: Option<Arc<dyn IngesterReader>>,
}

/// The chunks of all selections of a request, one page after the other.
struct ChunkedAnswer {
    api: Arc<QueryApi>,
    tenants: Tenants,
    selections: std::iter::Zip<std::vec::IntoIter<Selection>, std::ops::RangeFrom<i64>>,
    /// The selection that is being read, and its number.
    current: Option<(i64, Pages, ExternalLabels)>,
    warnings: ReadWarnings,
}

pub(super) async fn read(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    answer(api, request).await.unwrap_or_else(|failure| text(&failure))
}

async fn answer(api: Arc<QueryApi>, request: Request) -> Result<Response, Failure> {
    let tenants = api.tenants(&request)?;
    // Imports and exports need the labels as they are stored.
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    let external = match parameters.any(|parameter| parameter == "external_labels=false") {
        true => Labels::empty(),
        false => api.config.external_labels.clone(),
    };
    let (filter, resolution) = {
        let form = Form::of_url(&request);
        (Arc::new(api.filter(&form, SourceScope::Cluster)?), resolution::of(&form)?)
    };
    let request = read_request(request.into_body()).await?;
    let form = negotiate(&request.accepted_response_types)?;
    let mut budget = regex_budget();
    let selections =
        request.queries.into_iter().map(|query| select(&tenants, query, &external, &mut budget));
    let mut selections = selections.collect::<Result<Vec<_>, Failure>>()?;
    for Selection { stored, .. } in &selections {
        let range_ms = stored.range.end_ms.saturating_sub(stored.range.start_ms);
        api.engine.check_selectors(&tenants, std::slice::from_ref(&stored.matchers), range_ms)?;
    }
    let reader = ReaderKind::RemoteRead.into();
    for Selection { stored, .. } in &selections {
        api.engine.usage().record(&tenants, &stored.matchers, LabelUse::ALL, &reader);
    }
    filter.check_selectors(selections.len())?;
    let required = filter.required();
    for Selection { stored, external, client } in &mut selections {
        if resolution != SourceResolution::default() {
            *client = api.client.reading(ReadOptions { resolution, ..ReadOptions::default() });
        }
        stored.matchers.extend_from_slice(&required);
        external.restrict(&filter);
    }
    let warnings = api.warning_log.for_request();
    let response = match form {
        ResponseType::Samples => {
            let body = samples(&api, &tenants, selections, &warnings).await?;
            let mut response = typed(SAMPLES, Body::from(body));
            let snappy = HeaderValue::from_static("snappy");
            response.headers_mut().insert(header::CONTENT_ENCODING, snappy);
            response
        }
        ResponseType::StreamedXorChunks => {
            typed(CHUNKS, chunks(api, tenants, selections, warnings.clone()).await?)
        }
    };
    Ok(warnings.add_to(response))
}

async fn read_request(body: Body) -> Result<ReadRequest, Failure> {
    let compressed = axum::body::to_bytes(body, REQUEST_BYTES_MAX).await;
    let compressed = compressed.map_err(|error| malformed(format!("{error}")))?;
    // The reader may claim any length, so it is checked before anything is allocated.
    let len = snap::raw::decompress_len(&compressed).map_err(|_| corrupt())?;
    if len > REQUEST_BYTES_MAX {
        return Err(malformed("snappy: decoded block is too large"));
    }
    let decoded = snap::raw::Decoder::new().decompress_vec(&compressed).map_err(|_| corrupt())?;
    ReadRequest::decode(&*decoded).map_err(|error| malformed(error.to_string()))
}

/// The first of the reader's formats that we have.
fn negotiate(accepted: &[i32]) -> Result<ResponseType, Failure> {
    if accepted.is_empty() {
        return Ok(ResponseType::Samples);
    }
    accepted.iter().find_map(|form| ResponseType::try_from(*form).ok()).ok_or_else(|| {
        let accepted: Vec<String> = accepted.iter().map(i32::to_string).collect();
        malformed(format!(
            "server does not support any of the requested response types: [{}]; supported: \
             map[SAMPLES:{{}} STREAMED_XOR_CHUNKS:{{}}]",
            accepted.join(" ")
        ))
    })
}

fn select(
    tenants: &Tenants,
    query: Query,
    external: &Labels,
    budget: &mut RegexBudget,
) -> Result<Selection, Failure> {
    let (start_ms, end_ms) = (query.start_timestamp_ms, query.end_timestamp_ms);
    let range = TimeRange::new(clamp_time(start_ms), clamp_time(end_ms));
    let (mut external, mut matchers) = (ExternalLabels::new(external.clone()), vec![]);
    for asked in &query.matchers {
        let stored = external.stored(matcher(asked, budget)?, budget);
        matchers.extend(stored.map_err(|error| malformed(error.to_string()))?);
    }
    let stored = StoredSelection { tenants: tenants.clone(), matchers, range };
    Ok(Selection { stored, external, client: None })
}

fn matcher(matcher: &LabelMatcher, budget: &mut RegexBudget) -> Result<Matcher, Failure> {
    let op = match Type::try_from(matcher.r#type) {
        Ok(Type::Eq) => MatchOp::Equal,
        Ok(Type::Neq) => MatchOp::NotEqual,
        Ok(Type::Re) => MatchOp::Regex,
        Ok(Type::Nre) => MatchOp::NotRegex,
        Err(_) => return Err(malformed("invalid matcher type")),
    };
    budget.matcher(&matcher.name, op, &matcher.value).map_err(|error| malformed(error.to_string()))
}

fn corrupt() -> Failure {
    malformed("snappy: corrupt input")
}

fn malformed(why: impl Into<String>) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-not-a-read-request", why.into())
}

/// All samples of all selections as one message, compressed.
async fn samples(
    api: &QueryApi,
    tenants: &Tenants,
    selections: Vec<Selection>,
    warnings: &ReadWarnings,
) -> Result<Vec<u8>, Failure> {
    let engine = &*api.engine;
    let held_bytes = selector_bytes(selections.iter().flat_map(|it| &it.stored.matchers));
    let response = engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        let mut response = vec![];
        for Selection { stored, external, client } in selections {
            let mut result = vec![];
            let shown = external.clone();
            let pages = engine.pages(stored, move |labels| shown.show(labels), &limiter);
            let mut pages = api.gather_list(pages).await?.with_client(client);
            while let Some(runs) = pages.next(engine, Arc::clone(&limiter)).await? {
                let before = result.len();
                encode(&runs, &external, &mut result, put_series).await?;
                // It is copied once more, into the message around it.
                limiter.reserve(2 * (result.len() - before))?;
                limiter.release(runs.iter().map(ResultRows::bytes).sum());
            }
            put_element(&mut response, &result);
        }
        warnings.take_from(&limiter);
        Ok(response)
    });
    let samples_max = || api.engine.allowance().per_query(tenants.ids()).samples_max;
    let response = response.await.map_err(|failure| too_many(failure, samples_max()))?;
    let compress = move || snap::raw::Encoder::new().compress_vec(&response);
    let compressed = tokio::task::spawn_blocking(compress).await.map_err(|e| e.to_string());
    compressed.and_then(|result| result.map_err(|e| e.to_string())).map_err(|error| {
        let text = format!("the samples cannot be compressed: {error}");
        Failure::new(FailureKind::Internal, "err-varve-internal", text)
    })
}

/// Prometheus' text for a read of more samples than a query may have.
fn too_many(failure: Failure, samples_max: usize) -> Failure {
    if !failure.is(FailureCause::QuerySamples) {
        return failure;
    }
    let text = format!("exceeded sample limit ({samples_max})");
    Failure::new(FailureKind::Invalid, "err-varve-read-samples", text)
}

async fn chunks(
    api: Arc<QueryApi>,
    tenants: Tenants,
    selections: Vec<Selection>,
    warnings: ReadWarnings,
) -> Result<Body, Failure> {
    let selections = selections.into_iter().zip(0..);
    let answer = ChunkedAnswer { api, tenants, selections, current: None, warnings };
    let mut frames: BoxStream<'static, Result<Bytes, Failure>> =
        stream::try_unfold(answer, |mut answer| async move {
            Ok(answer.next().await?.map(|frames| (frames, answer)))
        })
        .boxed();
    // A failure before the first frame can still set the status. A later one breaks the connection, so that no reader
    // takes a part for the whole answer.
    let first = frames.next().await.transpose()?.map(Ok);
    Ok(Body::from_stream(stream::iter(first).chain(frames)))
}

impl ChunkedAnswer {
    /// The frames of the next page. Each page is a query of its own, and so is the list of series: a slow
    /// reader holds that list, and what it has not taken yet, but no admission permit.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let api = &*self.api;
        let engine = &*api.engine;
        let warnings = &self.warnings;
        loop {
            let current = self.current.as_mut().filter(|(_, pages, _)| !pages.is_done());
            let Some((query, pages, external)) = current else {
                let Some((selection, query)) = self.selections.next() else { return Ok(None) };
                let Selection { stored, external, client } = selection;
                let shown = external.clone();
                let held_bytes = selector_bytes(&stored.matchers);
                let pages =
                    engine.as_query_holding(&self.tenants, held_bytes, |limiter| async move {
                        let pages =
                            engine.pages(stored, move |labels| shown.show(labels), &limiter);
                        api.gather_list(pages).await.inspect(|_| warnings.take_from(&limiter))
                    });
                let pages = pages.await?.with_client(client);
                self.current = Some((query, pages, external));
                continue;
            };
            let external = &*external;
            let put = |out: &mut Vec<u8>, labels: &Labels, row: &ResultRow<'_>| {
                put_frames(out, *query, labels, row);
            };
            let frames = engine.as_query(&self.tenants, |limiter| async move {
                let mut frames = vec![];
                if let Some(runs) = pages.next(engine, Arc::clone(&limiter)).await? {
                    encode(&runs, external, &mut frames, put).await?;
                }
                warnings.take_from(&limiter);
                Ok(frames)
            });
            let frames = frames.await?;
            if !frames.is_empty() {
                return Ok(Some(frames.into()));
            }
        }
    }
}

/// Writes a page's series with `put`, in the order of the labels that the reader sees.
async fn encode(
    runs: &[ResultRows],
    external: &ExternalLabels,
    out: &mut Vec<u8>,
    put: impl Fn(&mut Vec<u8>, &Labels, &ResultRow<'_>) + Send,
) -> Result<(), Failure> {
    let rows = runs.iter().flat_map(|rows| (0..rows.len()).map(move |i| (rows, i)));
    let shown = rows.filter_map(|(rows, i)| Some((external.show(rows.labels(i))?, rows, i)));
    let mut shown: Vec<(Cow<'_, Labels>, &ResultRows, usize)> = shown.collect();
    shown.sort_by(|a, b| a.0.cmp(&b.0));
    let mut yielded = out.len();
    for series in shown.chunk_by(|a, b| a.0 == b.0) {
        match series {
            [(labels, rows, i)] => put(out, labels, &rows.row(*i)?),
            several => {
                let rows = several.iter().map(|(_, rows, i)| rows.row(*i));
                let samples = MergedSamples::new(rows.collect::<Result<_, Failure>>()?);
                put(out, &several[0].0, &samples.row());
            }
        }
        if out.len() - yielded >= YIELD_BYTES {
            yielded = out.len();
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}
