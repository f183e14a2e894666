//! `/api/v1/query_exemplars`: exemplars of the series that an expression selects. The request
//! waits for admission and has the limits of a query.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use chassis::blocking::regex_budget;
use cluster::client::SeriesExemplars;
use model::{Failure, Matcher, TimeRange};
use promql::op::OperatorRuntime;
use promql::parse::parse_within;

use super::consistency::{ConsistencyHeader, ReadSettings};
use super::form::Form;
use super::list_reads::ListReads;
use super::query::time_or;
use super::{QueryApi, bad_data, respond};
use crate::encode::number::{put_float, put_timestamp};
use crate::encode::{put_array, put_labels};
use crate::federation::global::lists::exemplars_bytes;
use crate::federation::tenants::SeriesQuery;
use crate::query::waiting::{expr_bytes, form_bytes};
use crate::usage::{ReaderKind, UsageReader};

pub(super) async fn query(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    match find(&api, request).await.transpose() {
        Some(answer) => respond(answer),
        None => StatusCode::NO_CONTENT.into_response(),
    }
}

/// `None` for an expression without selectors, which gets an empty answer, as in Prometheus.
async fn find(api: &QueryApi, request: Request) -> Result<Option<Body>, Failure> {
    let tenants = &api.tenants(&request)?;
    let consistency = ConsistencyHeader::of_list(request.headers());
    let reader = UsageReader::of(ReaderKind::Query, request.headers());
    let form = Form::read(request).await?;
    let start_ms = time_or(&form, "start", TimeRange::ALL.start_ms)?;
    let end_ms = time_or(&form, "end", TimeRange::ALL.end_ms)?;
    if end_ms < start_ms {
        return Err(bad_data("end timestamp must not be before start timestamp"));
    }
    let expr = parse_within(form.first("query"), &api.engine.features().parse, &mut regex_budget())
        .map_err(|errors| bad_data(errors.to_string()))?;
    api.engine.usage().record_expr(tenants, &expr, &reader);
    let matcher_sets: Vec<_> = expr.selectors().into_iter().map(<[Matcher]>::to_vec).collect();
    if matcher_sets.is_empty() {
        // Without a selector, the ingesters would return those of every series.
        return Ok(None);
    }
    api.engine.check_selectors(tenants, &matcher_sets, 0)?;
    let settings = ReadSettings::new(api, consistency, &form)?;
    let matcher_sets = settings.filter.narrow_all(matcher_sets)?;
    let query = SeriesQuery { matcher_sets, range: TimeRange::new(start_ms, end_ms), limit: 0 };
    let held_bytes = form_bytes(&form, &query.matcher_sets) + expr_bytes(&expr);
    let answer = api.engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        let reads = ListReads::new(api, &settings, &limiter);
        let series = reads.index(tenants).exemplars(&query).await?;
        limiter.reserve(series.iter().map(exemplars_bytes).sum())?;
        let mut body = vec![];
        reads.put_body(&mut body, &[], |out| put_exemplars(out, &series));
        Ok(Some(Body::from(limiter.charge_answer(body)?)))
    });
    answer.await
}

fn put_exemplars(out: &mut Vec<u8>, series: &[SeriesExemplars]) {
    put_array(out, series, |out, series| {
        out.extend_from_slice(br#"{"seriesLabels":"#);
        put_labels(out, &series.labels);
        out.extend_from_slice(br#","exemplars":"#);
        put_array(out, &series.exemplars, |out, exemplar| {
            out.extend_from_slice(br#"{"labels":"#);
            put_labels(out, &exemplar.labels);
            out.extend_from_slice(br#","value":"#);
            put_float(out, exemplar.value);
            out.extend_from_slice(br#","timestamp":"#);
            put_timestamp(out, exemplar.timestamp_ms);
            out.push(b'}');
        });
        out.push(b'}');
    });
}
