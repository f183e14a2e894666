//! `/api/v1/query` and `/api/v1/query_range`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use chassis::status::api_error;
use chassis::tenant;
use model::{Failure, Tenants, TimestampMs};
use promql::grid::Grid;

use super::accept::Accepted;
use super::consistency::{ConsistencyHeader, ReadSettings};
use super::form::Form;
use super::limit::{limit_of, warning};
use super::time::{NANOS_PER_MS, read_duration_ns, read_time_ms};
use super::{QueryApi, bad_data, bad_parameter, typed};
use crate::activity::Origin;
use crate::encode::AnswerFormat;
use crate::engine::QueryRequest;
use crate::federation::global::{SourceOptions, SourceScope};
use crate::query::report::StatisticsWanted;
use crate::series_filter::SeriesFilter;
use crate::usage::{ReaderKind, UsageReader};

/// The most steps between the first and the last point of a series.
const POINTS_MAX: i128 = 11_000;

/// How much of an answer came from the result cache (RFC 9211).
const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

pub(super) async fn instant(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    ask(&api, request, instant_grid).await.unwrap_or_else(|failure| api_error(&failure))
}

pub(super) async fn range(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    ask(&api, request, range_grid).await.unwrap_or_else(|failure| api_error(&failure))
}

/// Reads the steps of a query, and of a range query the end of the range, which may lie after the last step.
pub(super) type GridOf = fn(&QueryApi, &Form) -> Result<(Grid, Option<TimestampMs>), Failure>;

async fn ask(api: &QueryApi, request: Request, grid_of: GridOf) -> Result<Response, Failure> {
    let tenants = api.tenants(&request)?;
    let ignored_tenant = tenant::ignored_header(&request, api.config.tenancy_enabled);
    let consistency = ConsistencyHeader::of(request.headers());
    let (wanted, origin) = (value_form(request.headers()), Origin::of(request.headers()));
    let reader = UsageReader::of(ReaderKind::Query, request.headers());
    let form = Form::read(request).await?;
    let limit = limit_of(&form)?;
    let reads = ReadSettings::new(api, consistency, &form)?;
    let deprecated = deprecated_statistics(&form);
    let query = reads.apply(query_request(api, tenants, form, grid_of)?);
    let active =
        api.activity.begin(&query.text, &query.tenants, query.grid, origin, api.clock.now_ms());
    let (mut value, mut details) = active.finish(api.engine.answer(query, &reader)).await?;
    details.warnings.extend(reads.warnings());
    if limit > 0 && value.truncate(limit) {
        details.warnings.extend(warning().iter().map(|text| (*text).to_owned()));
    }
    details.warnings.extend(deprecated.into_iter().chain(ignored_tenant));
    let (form, body) = wanted.encode(value, &details)?;
    let mut response = typed(HeaderValue::from_static(form.media_type()), body);
    let cache_status = details.cache_status.and_then(|status| HeaderValue::try_from(status).ok());
    if let Some(status) = cache_status {
        response.headers_mut().insert(CACHE_STATUS, status);
    }
    Ok(response)
}

/// Arrow if the client prefers it, else JSON.
fn value_form(headers: &HeaderMap) -> AnswerFormat {
    let (arrow, json) = (AnswerFormat::Arrow.media_type(), AnswerFormat::Json.media_type());
    let known = [arrow, json, "application/*", "*/*"];
    let mut accepted = Accepted::all(headers).into_iter().map(|accepted| accepted.media_type);
    match accepted.find(|media_type| known.contains(media_type)) {
        Some(best) if best == arrow => AnswerFormat::Arrow,
        _ => AnswerFormat::Json,
    }
}

/// The query that a form describes.
pub(super) fn query_request(
    api: &QueryApi,
    tenants: Tenants,
    form: Form,
    grid_of: GridOf,
) -> Result<QueryRequest, Failure> {
    let (grid, range_end_ms) = grid_of(api, &form)?;
    Ok(QueryRequest {
        tenants,
        filter: SeriesFilter::NONE,
        grid,
        range_end_ms,
        timeout: timeout(&form)?,
        lookback_ms: lookback(&form)?,
        subquery_step_ms: None,
        statistics: statistics(&form),
        uses_cache: matches!(form.first("nocache"), "" | "0" | "false"),
        is_traced: form.first("trace") == "1",
        client: None,
        omissions: None,
        sources: SourceOptions::new(SourceScope::All),
        text: form.take("query"),
    })
}

pub(super) fn instant_grid(
    api: &QueryApi,
    form: &Form,
) -> Result<(Grid, Option<TimestampMs>), Failure> {
    let at_ms = time_or(form, "time", api.clock.now_ms())?;
    Ok((Grid::instant(at_ms), None))
}

pub(super) fn range_grid(
    _door: &QueryApi,
    form: &Form,
) -> Result<(Grid, Option<TimestampMs>), Failure> {
    let time = |name: &'static str| {
        read_time_ms(form.first(name)).map_err(|error| bad_parameter(name, error))
    };
    let (start_ms, end_ms) = (time("start")?, time("end")?);
    if end_ms < start_ms {
        return Err(bad_parameter("end", "end timestamp must not be before start time"));
    }
    let step_ns =
        read_duration_ns(form.first("step")).map_err(|error| bad_parameter("step", error))?;
    let step_ms = step_ns / NANOS_PER_MS;
    if step_ms <= 0 {
        return Err(bad_parameter(
            "step",
            "zero or negative query resolution step widths are not accepted. Try a positive integer",
        ));
    }
    let range_ns = i128::from(end_ms - start_ms) * i128::from(NANOS_PER_MS);
    if range_ns / i128::from(step_ns) > POINTS_MAX {
        return Err(bad_data(
            "exceeded maximum resolution of 11,000 points per timeseries. Try decreasing the query \
             resolution (?step=XX)",
        ));
    }
    Ok((Grid::range(start_ms, end_ms, step_ms), Some(end_ms)))
}

/// The time in parameter `name`, or `default` when there is none.
pub(super) fn time_or(
    form: &Form,
    name: &'static str,
    default: TimestampMs,
) -> Result<TimestampMs, Failure> {
    match form.first(name) {
        "" => Ok(default),
        text => read_time_ms(text).map_err(|error| {
            bad_parameter(name, format_args!("invalid time value for '{name}': {error}"))
        }),
    }
}

/// As in Prometheus, any value of `stats` asks for statistics, and `all` for those of each step, too.
fn statistics(form: &Form) -> Option<StatisticsWanted> {
    match form.first("stats") {
        "" => None,
        "all" => Some(StatisticsWanted::Steps),
        _ => Some(StatisticsWanted::Totals),
    }
}

/// Prometheus' warning about any other value of `stats`.
fn deprecated_statistics(form: &Form) -> Option<String> {
    let value = form.first("stats");
    (!matches!(value, "" | "true" | "all")).then(|| {
        format!(
            "value {value:?} for parameter \"stats\" is deprecated and will be rejected in the next \
             major release, use \"true\" or \"all\""
        )
    })
}

pub(super) fn timeout(form: &Form) -> Result<Option<Duration>, Failure> {
    match form.first("timeout") {
        "" => Ok(None),
        text => {
            let ns = read_duration_ns(text).map_err(|error| bad_parameter("timeout", error))?;
            // A negative timeout has passed already.
            Ok(Some(Duration::from_nanos(u64::try_from(ns).unwrap_or(0))))
        }
    }
}

/// `lookback_delta`, which VictoriaMetrics calls `max_lookback`.
pub(super) fn lookback(form: &Form) -> Result<Option<i64>, Failure> {
    match form.all("lookback_delta").chain(form.all("max_lookback")).next() {
        None | Some("") => Ok(None),
        Some(text) => {
            let ns = read_duration_ns(text).map_err(|error| {
                bad_data(format!("error parsing lookback delta duration: {error}"))
            })?;
            Ok(Some(ns / NANOS_PER_MS).filter(|ms| *ms > 0))
        }
    }
}
