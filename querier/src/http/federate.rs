//! `/federate`: the newest samples, as a target that another Prometheus scrapes (`web/federate.go`).

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use chassis::blocking::regex_budget;
use chassis::status::text;
use model::{Failure, TimeRange};
use promql::parse::parse_selector_within;
use promql::usage::LabelUse;

use super::accept::Accepted;
use super::form::Form;
use super::labels::selectors;
use super::query::lookback;
use super::{QueryApi, bad_data, typed};
use crate::encode::exposition::{ExposedSeries, ExposedValue, Syntax};
use crate::federation::global::SourceScope;
use crate::names::Escaping;
use crate::query::value::{ResultRow, ResultRows};
use crate::query::waiting::form_bytes;
use crate::storage::selection::StoredSelection;
use crate::usage::ReaderKind;

pub(super) async fn federate(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    answer(&api, request).await.unwrap_or_else(|failure| text(&failure))
}

async fn answer(api: &QueryApi, request: Request) -> Result<Response, Failure> {
    let tenants = api.tenants(&request)?;
    let (syntax, escaping) = negotiate(request.headers());
    let form = Form::read(request).await?.whole()?;
    let mut budget = regex_budget();
    let matcher_sets = selectors(&form).map(|text| parse_selector_within(text, &mut budget));
    let matcher_sets = matcher_sets.collect::<Result<Vec<_>, _>>();
    let matcher_sets = matcher_sets.map_err(|errors| bad_data(errors.to_string()))?;
    api.engine.check_selectors(&tenants, &matcher_sets, 0)?;
    for matchers in &matcher_sets {
        api.engine.usage().record(&tenants, matchers, LabelUse::ALL, &ReaderKind::Federate.into());
    }
    let now_ms = api.clock.now_ms();
    let asked_ms = lookback(&form)?;
    api.engine.allowance().check_length(tenants.ids(), asked_ms.unwrap_or(0))?;
    let lookback_ms = asked_ms.unwrap_or(api.config.lookback_ms);
    let range = TimeRange::new(now_ms.saturating_sub(lookback_ms), now_ms);
    let filter = api.filter(&form, SourceScope::Cluster)?;
    filter.check_selectors(matcher_sets.len())?;
    let select = |matchers| StoredSelection { tenants: tenants.clone(), matchers, range };
    let selections: Vec<StoredSelection> =
        matcher_sets.iter().flat_map(|set| filter.narrow(set)).map(select).collect();
    let (engine, external) = (&*api.engine, &api.config.external_labels);
    let held_bytes = form_bytes(&form, &matcher_sets);
    let warnings = &api.warning_log.for_request();
    let body = engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
        limiter.reserve_regexes(selections.iter().flat_map(|it| &it.matchers))?;
        let mut newest = vec![];
        for selection in &selections {
            newest.push(engine.newest(selection, Arc::clone(&limiter)).await?);
        }
        warnings.take_from(&limiter);
        Ok(limiter.charge_answer(syntax.write(&expose(&newest)?, external, escaping))?)
    });
    Ok(warnings.add_to(typed(content_type(syntax, escaping), Body::from(body.await?))))
}

/// The series of all selections, each once, sorted by metric name. Series that have ended are left out,
/// because the formats have no stale marker.
fn expose(selections: &[ResultRows]) -> Result<Vec<ExposedSeries<'_>>, Failure> {
    let mut exposed = vec![];
    for rows in selections {
        for i in 0..rows.len() {
            let ResultRow::Samples { timestamps_ms, values, histograms } = rows.row(i)? else {
                continue;
            };
            let number = timestamps_ms.iter().copied().zip(values.iter().copied()).next_back();
            let number = number.map(|(t, value)| (t, ExposedValue::Number(value)));
            let histogram = histograms.into_iter().last();
            let histogram = histogram.map(|(t, value)| (t, ExposedValue::Histogram(value)));
            let Some((timestamp_ms, value)) = number.or(histogram) else { continue };
            if !value.is_stale() {
                exposed.push(ExposedSeries { labels: rows.labels(i), timestamp_ms, value });
            }
        }
    }
    exposed.sort_by(|a, b| {
        let by_name = a.labels.metric_name().cmp(b.labels.metric_name());
        by_name.then_with(|| a.labels.cmp(b.labels))
    });
    exposed.dedup_by(|a, b| a.labels == b.labels);
    Ok(exposed)
}

/// The first format in the client's order that we have, and how names with other characters are escaped.
fn negotiate(headers: &HeaderMap) -> (Syntax, Escaping) {
    let mut escaping = Escaping::default();
    for accepted in Accepted::all(headers) {
        escaping = Escaping::named(accepted.parameter("escaping")).unwrap_or(escaping);
        let is_delimited = accepted.parameter("proto") == "io.prometheus.client.MetricFamily"
            && accepted.parameter("encoding") == "delimited";
        match accepted.media_type {
            "application/vnd.google.protobuf" if is_delimited => {
                return (Syntax::Protobuf, escaping);
            }
            "text/plain" if matches!(accepted.parameter("version"), "" | "0.0.4") => break,
            _ => {}
        }
    }
    (Syntax::Text, escaping)
}

fn content_type(syntax: Syntax, escaping: Escaping) -> HeaderValue {
    let format = match syntax {
        Syntax::Text => "text/plain; version=0.0.4; charset=utf-8",
        Syntax::Protobuf => {
            "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; \
             encoding=delimited"
        }
    };
    let text = format!("{format}; escaping={}", escaping.as_str());
    HeaderValue::try_from(text).expect("all of it is ASCII")
}
