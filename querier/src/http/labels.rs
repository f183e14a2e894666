//! `/api/v1/series`, `/api/v1/labels` and `/api/v1/label/{name}/values`.
//!
//! There may be millions of series, so these requests wait for admission and have the limits of a query, too.

use std::convert::identity;
use std::sync::Arc;

use ::archive::incomplete::IncompleteReason;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use chassis::blocking::regex_budget;
use model::labels::METRIC_NAME;
use model::{Failure, TimeRange};
use promql::op::OperatorRuntime;
use promql::parse::parse_match_within;
use promql::roster::labels_bytes;

use super::consistency::{ConsistencyHeader, ReadSettings};
use super::form::{Form, unescape_url};
use super::limit::{limit_of, one_more, truncate};
use super::list_memory::series_json_bytes;
use super::list_reads::ListReads;
use super::query::time_or;
use super::{QueryApi, bad_data, bad_parameter, respond};
use crate::encode::{put_series, put_texts};
use crate::federation::global::lists::text_bytes;
use crate::federation::tenants::SeriesQuery;
use crate::names::unescape;
use crate::query::waiting::form_bytes;
use crate::usage::{ReaderKind, UsageReader};

/// The series that a request is about, and how many entries it wants of them.
struct LabelQuery {
    /// Wants one more, which tells whether there are more.
    series: SeriesQuery,
    limit: usize,
}

pub(super) async fn series(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(list_series(&api, request).await)
}

pub(super) async fn names(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(list_texts(&api, None, request).await)
}

pub(super) async fn values(
    State(api): State<Arc<QueryApi>>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Response {
    let answer = match name {
        Ok(Path(name)) => list_texts(&api, Some(&name), request).await,
        Err(_) => Err(bad_data(format!("invalid label name: {}", quoted_name(&request)))),
    };
    respond(answer)
}

/// A label name in the path that is not UTF-8, as Go quotes it.
fn quoted_name(request: &Request) -> String {
    let path = request.uri().path();
    let name = path.rsplit('/').nth(1).unwrap_or_default();
    let name = unescape_url(name.as_bytes()).unwrap_or_default();
    let mut quoted = String::from('"');
    for chunk in name.utf8_chunks() {
        quoted.extend(chunk.valid().chars().flat_map(char::escape_debug));
        quoted.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    quoted.push('"');
    quoted
}

async fn list_series(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let tenants = &api.tenants(&request)?;
    let consistency = ConsistencyHeader::of_list(request.headers());
    let reader = UsageReader::of(ReaderKind::List, request.headers());
    let form = Form::read(request).await?.whole()?;
    if selectors(&form).next().is_none() {
        return Err(bad_data("no match[] parameter provided"));
    }
    let blame = |failure: Failure| bad_parameter("match[]", failure.message);
    let mut query = LabelQuery::read(&form, blame)?;
    api.engine.check_selectors(tenants, &query.series.matcher_sets, 0)?;
    let settings = ReadSettings::new(api, consistency, &form)?;
    api.engine.usage().record_list(tenants, &query.series.matcher_sets, None, &reader);
    query.series.matcher_sets = settings.filter.narrow_all(query.series.matcher_sets)?;
    let held_bytes = form_bytes(&form, &query.series.matcher_sets);
    let answer = api.engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        limiter.reserve_regexes(query.series.matcher_sets.iter().flatten())?;
        let reads = ListReads::with_archive(api, &settings, &limiter, query.series.range).await?;
        let incomplete = api.engine.watch_restore(query.series.range.start_ms);
        let mut series = api.gather_list(reads.index(tenants).series(&query.series)).await?;
        limiter.reserve(series.iter().map(labels_bytes).sum())?;
        let incomplete = incomplete().map(IncompleteReason::warning);
        let warnings = [truncate(&mut series, query.limit), incomplete.as_slice()].concat();
        let encode =
            |out: &mut Vec<u8>| reads.put_body(out, &warnings, |out| put_series(out, &series));
        api.encode_list(&limiter, series_json_bytes(&series), encode)
    });
    answer.await
}

/// The values of the label `name`, or without it the names of labels.
async fn list_texts(api: &QueryApi, name: Option<&str>, request: Request) -> Result<Body, Failure> {
    let tenants = &api.tenants(&request)?;
    let consistency = ConsistencyHeader::of_list(request.headers());
    let reader = UsageReader::of(ReaderKind::List, request.headers());
    let name = name.map(unescape);
    let name = name.as_deref();
    if name == Some("") {
        return Err(bad_data("invalid label name: \"\""));
    }
    let form = Form::read(request).await?;
    let mut query = LabelQuery::read(&form, identity)?;
    api.engine.check_selectors(tenants, &query.series.matcher_sets, 0)?;
    let settings = ReadSettings::new(api, consistency, &form)?;
    // Outside dashboards, lists of label and metric names serve autocompletion, and would mark everything as used.
    if reader.dashboard.is_some() || name.is_some_and(|name| name != METRIC_NAME) {
        api.engine.usage().record_list(tenants, &query.series.matcher_sets, name, &reader);
    }
    query.series.matcher_sets = settings.filter.narrow_all(query.series.matcher_sets)?;
    let held_bytes = form_bytes(&form, &query.series.matcher_sets);
    let answer = api.engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        limiter.reserve_regexes(query.series.matcher_sets.iter().flatten())?;
        let reads = ListReads::with_archive(api, &settings, &limiter, query.series.range).await?;
        let incomplete = api.engine.watch_restore(query.series.range.start_ms);
        let mut texts = match name {
            Some(name) => {
                api.gather_list(reads.index(tenants).label_values(name, &query.series)).await?
            }
            None => api.gather_list(reads.index(tenants).label_names(&query.series)).await?,
        };
        limiter.reserve(texts.iter().map(String::as_str).map(text_bytes).sum())?;
        let incomplete = incomplete().map(IncompleteReason::warning);
        let warnings = [truncate(&mut texts, query.limit), incomplete.as_slice()].concat();
        let bytes = texts.iter().map(|text| text.len() + r#""","#.len()).sum();
        api.encode_list(&limiter, bytes, |out| {
            reads.put_body(out, &warnings, |out| put_texts(out, &texts));
        })
    });
    answer.await
}

impl LabelQuery {
    /// Reads the parameters that all three have in common. Only `/api/v1/series` names the parameter of a wrong
    /// selector.
    fn read(form: &Form, blame: impl Fn(Failure) -> Failure) -> Result<Self, Failure> {
        let limit = limit_of(form)?;
        let start_ms = time_or(form, "start", TimeRange::ALL.start_ms)?;
        let end_ms = time_or(form, "end", TimeRange::ALL.end_ms)?;
        let mut budget = regex_budget();
        let matcher_sets = selectors(form).map(|text| {
            parse_match_within(text, &mut budget)
                .map_err(|error| blame(bad_data(error.to_string())))
        });
        let matcher_sets = matcher_sets.collect::<Result<_, Failure>>()?;
        let (range, wanted) = (TimeRange::new(start_ms, end_ms), one_more(limit));
        Ok(Self { series: SeriesQuery { matcher_sets, range, limit: wanted }, limit })
    }
}

/// The values of `match[]`, and of `match`, which VictoriaMetrics accepts too.
pub(super) fn selectors(form: &Form) -> impl Iterator<Item = &str> {
    form.all("match[]").chain(form.all("match"))
}
