//! `/api/v1/cardinality/…`: which labels make the series of a tenant so many, in the form of Mimir. Grafana's
//! dashboards about cardinality ask here.
//!
//! Counting is exact and over all partitions. It waits for admission and has the limits of a query. Errors are plain
//! text, as Mimir's.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::response::Response;
use chassis::blocking::regex_budget;
use chassis::limits::TenantLimits;
use chassis::status::text;
use chassis::tenant;
use cluster::client::{
    Count, CountedLabel, LabelCardinalityRequest, SelectedCardinality, SeriesRequest,
};
use model::labels::METRIC_NAME;
use model::{Failure, FailureKind, TenantId, TimeRange};
use promql::op::OperatorRuntime;
use promql::parse::{MatchError, parse_match_within};
use promql::roster::labels_bytes;
use serde::Serialize;

use super::form::Form;
use super::limit::read_integer;
use super::list_memory::series_json_bytes;
use super::{QueryApi, bad_data, typed};
use crate::encode::put_series;
use crate::federation::global::SourceScope;
use crate::query::waiting::form_bytes;

/// Entries of a list unless told otherwise.
const LIMIT: usize = 20;

/// For how long a series counts as active after its last sample, as in Mimir.
const ACTIVE_MS: i64 = 20 * 60_000;

/// Which series are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CountMethod {
    /// All that ingesters have.
    InMemory,
    /// Those with a sample in the last minutes.
    Active,
}

/// What a request asks for, and how much its tenant may ask.
struct CardinalityRequest {
    tenant: TenantId,
    form: Form,
    limits: Arc<TenantLimits>,
}

#[derive(Serialize)]
struct NamesAnswer {
    label_values_count_total: u64,
    label_names_count: usize,
    cardinality: Vec<NameRow>,
}

#[derive(Serialize)]
struct NameRow {
    label_name: String,
    label_values_count: u64,
}

#[derive(Serialize)]
struct ValuesAnswer {
    series_count_total: u64,
    labels: Vec<LabelRow>,
}

#[derive(Serialize)]
struct LabelRow {
    label_name: String,
    label_values_count: u64,
    series_count: u64,
    cardinality: Vec<ValueRow>,
}

#[derive(Serialize)]
struct ValueRow {
    label_value: String,
    series_count: u64,
}

pub(super) async fn label_names(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    count_names(&api, request).await.unwrap_or_else(|failure| text(&failure))
}

pub(super) async fn label_values(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    count_values(&api, request).await.unwrap_or_else(|failure| text(&failure))
}

pub(super) async fn active_series(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    list_series(&api, request).await.unwrap_or_else(|failure| text(&failure))
}

async fn count_names(api: &QueryApi, request: Request) -> Result<Response, Failure> {
    let request = CardinalityRequest::read(api, request).await?;
    let (series, limit) = (request.series(api, request.method()?)?, request.limit()?);
    let found = request.count(api, series, vec![], 0).await?;
    Ok(json(&names_answer(found, limit)))
}

async fn count_values(api: &QueryApi, request: Request) -> Result<Response, Failure> {
    let request = CardinalityRequest::read(api, request).await?;
    let names = request.label_names()?;
    let (series, limit) = (request.series(api, request.method()?)?, request.limit()?);
    let mut found = request.count(api, series.clone(), names, limit).await?;
    let filter = api.filter(&request.form, SourceScope::Cluster)?;
    if filter.restricts() {
        // The total is that of the whole tenant otherwise.
        let allowed = SeriesRequest { matcher_sets: filter.narrow(&[]), ..series };
        let metrics = request.count(api, allowed, vec![METRIC_NAME.to_owned()], 0).await?;
        found.series = metrics.labels.iter().map(|label| label.series).sum();
    }
    Ok(json(&values_answer(found)))
}

/// Mimir's answer has nothing around the list.
async fn list_series(api: &QueryApi, request: Request) -> Result<Response, Failure> {
    let request = CardinalityRequest::read(api, request).await?;
    if request.form.all("selector").next().is_none() {
        return Err(bad_data("missing 'selector' parameter"));
    }
    let wanted = request.series(api, CountMethod::Active)?;
    let bytes_max = at_most(request.limits.active_series_results_max_size_bytes);
    let tenants = request.tenant.clone().into();
    let held_bytes = form_bytes(&request.form, &wanted.matcher_sets);
    let listed = api.engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
        let series = api.gather_list(api.client.series(wanted)).await?;
        let bytes: usize = series.iter().map(labels_bytes).sum();
        if bytes > bytes_max {
            let text = format!(
                "the active series take {bytes} bytes, more than {bytes_max} (active_series_results_max_size_bytes in \
                 --limits.file); select fewer series"
            );
            return Err(Failure::new(FailureKind::Execution, "err-varve-cardinality-size", text));
        }
        limiter.reserve(bytes)?;
        api.encode_list(&limiter, series_json_bytes(&series), |body| {
            body.extend_from_slice(br#"{"data":"#);
            put_series(body, &series);
            body.push(b'}');
        })
    });
    Ok(typed(HeaderValue::from_static("application/json"), listed.await?))
}

impl CardinalityRequest {
    async fn read(api: &QueryApi, request: Request) -> Result<Self, Failure> {
        let tenant = tenant::of(&request, api.config.tenancy_enabled)?;
        let limits = api.engine.allowance().of(&tenant);
        if !limits.cardinality_analysis_enabled {
            let text = format!("cardinality analysis is disabled for the tenant: {tenant}");
            return Err(Failure::new(FailureKind::Invalid, "err-varve-cardinality-disabled", text));
        }
        Ok(Self { tenant, form: Form::read(request).await?, limits })
    }

    /// The value of a parameter that may be there once.
    fn single(&self, name: &str) -> Result<Option<&str>, Failure> {
        let mut values = self.form.all(name);
        match (values.next(), values.next()) {
            (_, Some(_)) => Err(bad_data(format!("multiple '{name}' params are not allowed"))),
            (value, None) => Ok(value),
        }
    }

    /// How many entries a list has.
    fn limit(&self) -> Result<usize, Failure> {
        let Some(text) = self.single("limit")? else { return Ok(LIMIT) };
        let limit = read_integer(text).map_err(bad_data)?;
        let limit_max = self.limits.cardinality_analysis_max_results;
        match usize::try_from(limit) {
            Err(_) => Err(bad_data("'limit' param cannot be less than '0'")),
            Ok(limit) if limit > limit_max => {
                Err(bad_data(format!("'limit' param cannot be greater than '{limit_max}'")))
            }
            Ok(limit) => Ok(limit),
        }
    }

    fn method(&self) -> Result<CountMethod, Failure> {
        match self.form.all("count_method").next() {
            None | Some("inmemory") => Ok(CountMethod::InMemory),
            Some("active") => Ok(CountMethod::Active),
            Some(other) => Err(bad_data(format!(
                "invalid 'count_method' param '{other}'. valid options are: [active,inmemory]"
            ))),
        }
    }

    fn label_names(&self) -> Result<Vec<String>, Failure> {
        let names: Vec<_> = self.form.all("label_names[]").map(str::to_owned).collect();
        let names_max = self.limits.label_values_max_cardinality_label_names_per_request;
        if names.is_empty() {
            return Err(bad_data("'label_names[]' param is required"));
        }
        if let Some(empty) = names.iter().find(|name| name.is_empty()) {
            return Err(bad_data(format!("invalid 'label_names' param '{empty}'")));
        }
        if names_max > 0 && names.len() > names_max {
            return Err(bad_data(format!(
                "the request has {} label names, the limit is {names_max} \
                 (label_values_max_cardinality_label_names_per_request in --limits.file)",
                names.len()
            )));
        }
        Ok(names)
    }

    /// The series that the request is about.
    fn series(&self, api: &QueryApi, method: CountMethod) -> Result<SeriesRequest, Failure> {
        let parse = |text| parse_match_within(text, &mut regex_budget());
        let selector = self.single("selector")?.map(parse).transpose();
        let selector = selector.map_err(|error| {
            let why = match error {
                MatchError::Everything => {
                    "it must contain at least one non-empty matcher".to_owned()
                }
                MatchError::Parse(errors) => errors.to_string(),
            };
            bad_data(format!("failed to parse selector: {why}"))
        })?;
        let range = match method {
            CountMethod::InMemory => TimeRange::ALL,
            CountMethod::Active => {
                TimeRange::new(api.clock.now_ms() - ACTIVE_MS, TimeRange::ALL.end_ms)
            }
        };
        let filter = api.filter(&self.form, SourceScope::Cluster)?;
        let matcher_sets = filter.narrow_all(selector.into_iter().collect())?;
        Ok(SeriesRequest { tenant: self.tenant.clone(), matcher_sets, range, limit: 0 })
    }

    async fn count(
        &self,
        api: &QueryApi,
        series: SeriesRequest,
        names: Vec<String>,
        top: usize,
    ) -> Result<SelectedCardinality, Failure> {
        let bytes_max = at_most(self.limits.label_names_and_values_results_max_size_bytes) as u64;
        let request = LabelCardinalityRequest { series, names, top, bytes_max };
        let tenants = self.tenant.clone().into();
        let held_bytes = form_bytes(&self.form, &request.series.matcher_sets);
        let counted = api.engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
            let found = api.gather_counts(api.client.label_cardinality(request)).await?;
            limiter.reserve(found.labels.iter().map(label_bytes).sum())?;
            Ok(found)
        });
        counted.await
    }
}

/// A limit of bytes; 0 is none.
const fn at_most(bytes: usize) -> usize {
    if bytes == 0 { usize::MAX } else { bytes }
}

/// About how much memory a label's counts take.
fn label_bytes(label: &CountedLabel) -> usize {
    let values = label.largest.iter().map(|count| size_of::<Count>() + count.name.len());
    size_of::<CountedLabel>() + label.name.len() + values.sum::<usize>()
}

/// Names with the most values first.
fn names_answer(found: SelectedCardinality, limit: usize) -> NamesAnswer {
    let mut labels = found.labels;
    labels.sort_by_key(|label| Reverse(label.values));
    NamesAnswer {
        label_values_count_total: labels.iter().map(|label| label.values).sum(),
        label_names_count: labels.len(),
        cardinality: labels
            .into_iter()
            .take(limit)
            .map(|label| NameRow { label_name: label.name, label_values_count: label.values })
            .collect(),
    }
}

/// Names that most series have first.
fn values_answer(SelectedCardinality { series, mut labels }: SelectedCardinality) -> ValuesAnswer {
    labels.sort_by_key(|label| Reverse(label.series));
    let row = |Count { name, count }| ValueRow { label_value: name, series_count: count };
    let labels =
        labels.into_iter().map(|CountedLabel { name, values, series, largest }| LabelRow {
            label_name: name,
            label_values_count: values,
            series_count: series,
            cardinality: largest.into_iter().map(row).collect(),
        });
    ValuesAnswer { series_count_total: series, labels: labels.collect() }
}

fn json(answer: &impl Serialize) -> Response {
    let body = serde_json::to_vec(answer).expect("texts and numbers are always JSON");
    typed(HeaderValue::from_static("application/json"), Body::from(body))
}
