//! `/api/v1/status/tsdb`: how many series there are, and which metrics and labels make them so many. Counting
//! them waits for admission and has the limits of a query.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use chassis::status::{Success, api_error};
use cluster::client::{Cardinality, Count};
use model::cardinality::PASS_BYTES;
use model::{Failure, TimeRange, TimestampMs};
use promql::op::OperatorRuntime;
use serde::Serialize;

use super::form::Form;
use super::{QueryApi, bad_data};
use crate::query::waiting::form_bytes;

/// The length of the lists unless told otherwise.
const TOP: usize = 10;
/// The greatest length.
const TOP_MAX: usize = 10_000;

/// Parameters that select what VictoriaMetrics counts. Prometheus ignores them, and here they cause a warning.
const UNSUPPORTED: [&str; 4] = ["match[]", "match", "date", "focusLabel"];

/// In Prometheus' words.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Tsdb {
    head_stats: Head,
    series_count_by_metric_name: Vec<Row>,
    label_value_count_by_label_name: Vec<Row>,
    memory_in_bytes_by_label_name: Vec<Row>,
    series_count_by_label_value_pair: Vec<Row>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Head {
    num_series: u64,
    num_label_pairs: u64,
    chunk_count: u64,
    min_time: TimestampMs,
    max_time: TimestampMs,
}

#[derive(Serialize)]
struct Row {
    name: String,
    value: u64,
}

pub(super) async fn status(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    match ask(&api, request).await {
        Ok((found, warnings)) => Json(Success::new(Tsdb::from(found), &warnings)).into_response(),
        Err(failure) => api_error(&failure),
    }
}

/// `/api/v1/status/tsdb/blocks`. There are none: every sample is in what Prometheus calls the head.
pub(super) async fn blocks() -> Response {
    chassis::status::api(Ok(serde_json::json!({ "blocks": [] })))
}

/// Returns the statistics and their warnings.
async fn ask(api: &QueryApi, request: Request) -> Result<(Cardinality, Vec<String>), Failure> {
    let tenants = api.tenants(&request)?;
    let form = Form::read(request).await?;
    let warnings = ignored_parameters(&form);
    let top = match form.all("limit").chain(form.all("topN")).next().unwrap_or_default() {
        "" => TOP,
        text => text
            .parse()
            .ok()
            .filter(|top| *top > 0)
            .ok_or_else(|| bad_data("limit must be a positive number"))?,
    };
    if top > TOP_MAX {
        return Err(bad_data(format!("limit must not exceed {TOP_MAX}")));
    }
    let (client, tenants) = (&api.client, &tenants);
    let held_bytes = form_bytes(&form, &[]);
    let answer = api.engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        // The values of all tenants have to meet.
        let bytes = (tenants.ids().len() - 1) * PASS_BYTES / 2;
        limiter.reserve(bytes)?;
        let found = api.gather_counts(client.cardinality(tenants, top)).await?;
        limiter.release(bytes);
        limiter.reserve(lists_bytes(&found))?;
        Ok(found)
    });
    Ok((answer.await?, warnings))
}

fn ignored_parameters(form: &Form) -> Vec<String> {
    let given =
        UNSUPPORTED.into_iter().filter(|name| form.all(name).any(|value| !value.is_empty()));
    let warning = |name: &str| {
        format!(
            "parameter {name:?} is not supported, and was ignored: the statistics cover all series; \
             use /api/v1/cardinality/label_values to count only some"
        )
    };
    given.map(warning).collect()
}

/// About how much memory the lists hold, in bytes.
fn lists_bytes(found: &Cardinality) -> usize {
    let lists = [
        &found.series_by_metric,
        &found.values_by_name,
        &found.bytes_by_name,
        &found.series_by_pair,
    ];
    let counts = lists.into_iter().flatten();
    counts.map(|count| size_of::<Count>() + count.name.len()).sum()
}

impl From<Cardinality> for Tsdb {
    fn from(found: Cardinality) -> Self {
        // A head without samples begins after its end, as in Prometheus.
        let range = found.range.unwrap_or(TimeRange::new(TimestampMs::MAX, TimestampMs::MIN));
        let rows = |counts: Vec<Count>| {
            counts.into_iter().map(|Count { name, count }| Row { name, value: count }).collect()
        };
        Self {
            head_stats: Head {
                num_series: found.series,
                num_label_pairs: found.label_pairs,
                chunk_count: found.open_chunks,
                min_time: range.start_ms,
                max_time: range.end_ms,
            },
            series_count_by_metric_name: rows(found.series_by_metric),
            label_value_count_by_label_name: rows(found.values_by_name),
            memory_in_bytes_by_label_name: rows(found.bytes_by_name),
            series_count_by_label_value_pair: rows(found.series_by_pair),
        }
    }
}
