//! `/api/v1/fragment` and `/api/v1/index`: the routes for clusters that have this one as a source ([`cluster::pushdown`]).

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use chassis::status::api_error;
use chassis::tenant;
use cluster::client::node::IndexQueryKind;
use cluster::pushdown::{
    MEDIA_TYPE, REQUEST_BYTES_MAX, ServedBy, decode_fragment_request, decode_index_request,
    encode_index_response, invalid_request,
};
use futures::StreamExt;
use model::labels::METRIC_NAME;
use model::{Failure, FailureKind, TenantId, Tenants};
use promql::op::OperatorRuntime;
use promql::roster::labels_bytes;
use promql::usage::SelectorUse;
use sources::varve::CALLER_HEADER;

use super::{QueryApi, typed};
use crate::activity::Origin;
use crate::federation::global::lists::GlobalIndex;
use crate::query::pool::QueryMemory;
use crate::query::waiting::selector_bytes;
use crate::usage::ReaderKind;

/// The most memory that decoding takes for each byte of a request: an empty message in a list has only two.
const DECODED_BYTES_PER_BYTE: usize = 64;

pub(super) async fn fragment(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(run_fragment(&api, request).await)
}

pub(super) async fn index(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(list(&api, request).await)
}

/// Rejects a request that this cluster has sent to one of its sources, by whichever protocol.
pub(super) fn reject_loop(api: &QueryApi, headers: &HeaderMap) -> Result<(), Failure> {
    let caller = headers.get(CALLER_HEADER).filter(|caller| !caller.is_empty());
    if caller.is_none_or(|caller| *caller != api.engine.cluster_id()) {
        return Ok(());
    }
    let text =
        "this source is the cluster itself; remove it from the configuration, or correct its URL";
    Err(Failure::new(FailureKind::Forbidden, "err-varve-source-loop", text))
}

async fn run_fragment(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let origin = Origin::of(request.headers());
    let (fragment, options) = read(api, request, decode_fragment_request).await?;
    let (text, tenants) = (format!("fragment {fragment}"), Tenants::from(fragment.tenant.clone()));
    let used = SelectorUse::of_fragment(&fragment);
    api.engine.usage().record_use(&tenants, used, &ReaderKind::Cluster.into());
    let active = api.activity.begin(&text, &tenants, fragment.grid, origin, api.clock.now_ms());
    let served = active.finish(Box::pin(api.engine.serve_fragment(fragment, options))).await?;
    Ok(Body::from_stream(served.into_frames()))
}

async fn list(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let (query, options) = read(api, request, decode_index_request).await?;
    let by = ServedBy { cluster: api.engine.cluster_id(), tenant: query.request.tenant.clone() };
    let (tenants, start_ms) = (Tenants::from(by.tenant.clone()), query.request.range.start_ms);
    api.engine.check_selectors(&tenants, &query.request.matcher_sets, 0)?;
    let (usage, selectors, reader) =
        (api.engine.usage(), &query.request.matcher_sets, ReaderKind::Cluster.into());
    match &query.subject {
        IndexQueryKind::Series => usage.record_list(&tenants, selectors, None, &reader),
        IndexQueryKind::LabelValues(name) if name != METRIC_NAME => {
            usage.record_list(&tenants, selectors, Some(name.as_str()), &reader);
        }
        _ => {}
    }
    let is_archived =
        !matches!(query.subject, IndexQueryKind::Metadata(_) | IndexQueryKind::Exemplars);
    let held_bytes = selector_bytes(selectors.iter().flatten());
    let frames = api.engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
        limiter.reserve_regexes(query.request.matcher_sets.iter().flatten())?;
        let mut warnings = vec![];
        if is_archived {
            api.engine.enter_archive_from(start_ms, &limiter).await?;
            let end_ms = query.request.range.end_ms;
            warnings.extend(api.engine.archive_client().archive_end_warning(end_ms).await?);
        }
        let incomplete = api.engine.watch_restore(start_ms);
        let (view, account) = (api.engine.served_view(options), limiter.account());
        let index = GlobalIndex { client: &*api.client, view: view.as_deref(), account: &account };
        let list = api.gather_list(Box::pin(index.list(query))).await?;
        let texts = list.texts.iter().map(|text| size_of::<String>() + text.len());
        limiter.reserve(list.series.iter().map(labels_bytes).chain(texts).sum())?;
        warnings.extend(incomplete().filter(|_| is_archived).map(|it| it.warning().to_owned()));
        let mut frames = vec![];
        encode_index_response(&by, list, warnings, |frame| {
            frames.push(limiter.charge_answer(frame)?);
            Ok(())
        })?;
        Ok(frames)
    });
    let frames = frames.await?.into_iter().map(Ok::<_, Infallible>);
    Ok(Body::from_stream(futures::stream::iter(frames)))
}

/// Decodes the body for the tenant that the login and the header determine.
async fn read<T>(
    api: &QueryApi,
    request: Request,
    decode: fn(&[u8], &TenantId) -> Result<T, Failure>,
) -> Result<T, Failure> {
    reject_loop(api, request.headers())?;
    let tenant = tenant::of(&request, api.config.tenancy_enabled)?;
    if request.headers().get(header::CONTENT_TYPE).is_none_or(|given| given != MEDIA_TYPE) {
        let text = format!(
            "the content type must be {MEDIA_TYPE}; if the caller is a newer version, upgrade the source cluster"
        );
        return Err(Failure::new(FailureKind::Unsupported, "err-varve-newer-call", text));
    }
    let memory = api.engine.request_memory(&tenant);
    let body = read_body(request.into_body(), &memory).await?;
    let mut lease = api.memory.lease();
    lease.cover(body.len() * DECODED_BYTES_PER_BYTE).map_err(|error| {
        let text = format!("the request is too large for this querier: {error}");
        Failure::new(FailureKind::Execution, "err-varve-query-memory", text)
    })?;
    decode(&body, &tenant)
}

/// Charges the buffer before it grows. A lease would not limit concurrent bodies, because each is smaller than its step.
async fn read_body(body: Body, memory: &QueryMemory) -> Result<Vec<u8>, Failure> {
    let (mut chunks, mut buffer) = (body.into_data_stream(), Vec::<u8>::new());
    while let Some(chunk) = chunks.next().await {
        let chunk =
            chunk.map_err(|error| invalid_request(format!("the body is incomplete: {error}")))?;
        let length = buffer.len() + chunk.len();
        if length > REQUEST_BYTES_MAX {
            return Err(invalid_request(format!(
                "the body is larger than {REQUEST_BYTES_MAX} bytes"
            )));
        }
        if length > buffer.capacity() {
            let capacity = length.next_power_of_two();
            memory.grow(capacity - buffer.capacity())?;
            buffer.reserve_exact(capacity - buffer.len());
        }
        buffer.extend_from_slice(&chunk);
    }
    Ok(buffer)
}

fn respond(body: Result<Body, Failure>) -> Response {
    match body {
        Ok(body) => typed(HeaderValue::from_static(MEDIA_TYPE), body),
        Err(failure) => api_error(&failure),
    }
}
