//! `/api/v1/usage`, `/api/v1/usage/check` and VictoriaMetrics' `/api/v1/status/metric_names_stats`. They wait for admission
//! and have the limits of a query.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header;
use axum::response::Response;
use bytes::Bytes;
use chassis::blocking::regex_budget;
use chassis::status::Success;
use chassis::tenant;
use model::labels::METRIC_NAME;
use model::time::parse_duration_ms;
use model::{Failure, MatchOp, Matcher, TenantId, Tenants};
use promql::parse::parse_match_within;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::form::Form;
use super::{QueryApi, bad_data, bad_parameter, respond};
use crate::engine::usage_report::UsageRequest;
use crate::query::limiter::QueryLimiter;
use crate::query::waiting::form_bytes;

/// Enough for about 80,000 selectors.
const BODY_BYTES_MAX: usize = 16 << 20;

/// Includes the series of daily jobs.
const DAILY_LOOKBACK_MS: i64 = 25 * 3_600_000;

/// As many as a query may have regular expressions.
const IGNORED_MATCHERS_MAX: usize = 128;

/// VictoriaMetrics' default.
const RECORDS_LIMIT: usize = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonBody {
    rules: Option<String>,
    /// The engine parses them, within the memory of the query.
    #[serde(rename = "readers")]
    _readers: Option<IgnoredAny>,
}

struct Parameters {
    tenant: TenantId,
    form: Form,
    usage: UsageRequest,
    rules: String,
}

pub(super) async fn report(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(report_body(&api, request).await)
}

pub(super) async fn check(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(check_body(&api, request).await)
}

pub(super) async fn metric_names(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(metric_names_body(&api, request).await)
}

async fn report_body(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let Parameters { tenant, form, mut usage, .. } =
        Parameters::read(api, request, UsageRequest::default()).await?;
    let parse = |text: &str| parse_match_within(text, &mut regex_budget());
    usage.matchers = optional(&form, "selector", parse)?.unwrap_or_default();
    usage.metrics = form.all("metric[]").map(str::to_owned).collect();
    let (limit, tenants) = (limit_or(&form, usize::MAX)?, Tenants::from(tenant.clone()));
    let held_bytes = form_bytes(&form, std::slice::from_ref(&usage.matchers));
    let answer = api.engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
        let report = api.engine.usage_report(&tenant, &usage, api.clock.now_ms(), &limiter);
        let mut report = api.gather_list(Box::pin(report)).await?;
        report.metrics.truncate(limit);
        encode(&Success::new(&report, &report.warnings), &limiter)
    });
    answer.await
}

async fn check_body(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let defaults = UsageRequest { lookback_ms: DAILY_LOOKBACK_MS, ..UsageRequest::default() };
    let Parameters { tenant, usage, rules, .. } = Parameters::read(api, request, defaults).await?;
    let tenants = Tenants::from(tenant.clone());
    let answer = api.engine.as_query(&tenants, |limiter| async move {
        let check =
            api.engine.check_drop_rules(&tenant, &usage, rules, api.clock.now_ms(), &limiter);
        let check = api.gather_list(Box::pin(check)).await?;
        encode(&Success::new(&check, &check.warnings), &limiter)
    });
    answer.await
}

async fn metric_names_body(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let defaults = UsageRequest {
        period_ms: i64::MAX,
        lookback_ms: DAILY_LOOKBACK_MS,
        ..UsageRequest::default()
    };
    let Parameters { tenant, form, usage, .. } = Parameters::read(api, request, defaults).await?;
    // A negative number is no threshold.
    let reads_max = optional(&form, "le", str::parse::<i64>)?.and_then(|it| u64::try_from(it).ok());
    let pattern = optional(&form, "match_pattern", |text| {
        Matcher::new(METRIC_NAME, MatchOp::Regex, &format!(".*(?:{text}).*"))
    })?;
    let (limit, tenants) = (limit_or(&form, RECORDS_LIMIT)?, Tenants::from(tenant.clone()));
    let held_bytes = form_bytes(&form, &[]);
    let answer = api.engine.as_query_holding(&tenants, held_bytes, |limiter| async move {
        let now_ms = api.clock.now_ms();
        let mut report = Box::pin(api.engine.usage_by_name(&tenant, &usage, now_ms, &limiter)).await?;
        let total = report.metrics.len();
        // Clients take 0 for unused, which the input of a loaded rule is not.
        report.metrics.iter_mut().for_each(|it| it.reads = it.reads.max(u64::from(it.used)));
        report.metrics.retain(|it| {
            reads_max.is_none_or(|max| it.reads <= max) && pattern.as_ref().is_none_or(|pattern| pattern.matches(&it.metric))
        });
        report.metrics.sort_by_key(|it| it.reads);
        let records = report.metrics.iter().take(limit).map(|it| {
            let last_read = it.last_read_ms.unwrap_or_default() / 1000;
            json!({"metricName": it.metric, "queryRequestsCount": it.reads, "lastRequestTimestamp": last_read})
        });
        let stats = json!({
            "status": "success",
            "statsCollectedSince": report.coverage.since_ms.unwrap_or(now_ms) / 1000,
            "statsCollectedRecordsTotal": total,
            "records": records.collect::<Value>(),
            "warnings": report.warnings,
        });
        encode(&stats, &limiter)
    });
    answer.await
}

impl Parameters {
    async fn read(
        api: &QueryApi,
        mut request: Request,
        mut usage: UsageRequest,
    ) -> Result<Self, Failure> {
        let tenant = tenant::of(&request, api.config.tenancy_enabled)?;
        usage.declared = take_json(&mut request).await?;
        let form = Form::read(request).await?.whole()?;
        usage.period_ms = optional(&form, "since", parse_duration_ms)?.unwrap_or(usage.period_ms);
        usage.lookback_ms =
            optional(&form, "lookback", parse_duration_ms)?.unwrap_or(usage.lookback_ms);
        for text in form.all("ignore[]") {
            usage.ignored.push(
                parse_match_within(text, &mut regex_budget())
                    .map_err(|error| bad_parameter("ignore[]", error))?,
            );
            if usage.ignored.iter().map(Vec::len).sum::<usize>() > IGNORED_MATCHERS_MAX {
                return Err(bad_parameter(
                    "ignore[]",
                    format!("more than {IGNORED_MATCHERS_MAX} matchers"),
                ));
            }
        }
        let mut rules = form.first("rules").to_owned();
        if !usage.declared.is_empty() {
            let body = serde_json::from_slice::<JsonBody>(&usage.declared);
            let body = body.map_err(|error| bad_data(format!("invalid request body: {error}")))?;
            rules = body.rules.unwrap_or(rules);
        }
        Ok(Self { tenant, form, usage, rules })
    }
}

/// Empty unless the body is JSON.
async fn take_json(request: &mut Request) -> Result<Bytes, Failure> {
    let media_type = request.headers().get(header::CONTENT_TYPE);
    if !media_type
        .is_some_and(|it| it.as_bytes().to_ascii_lowercase().starts_with(b"application/json"))
    {
        return Ok(Bytes::new());
    }
    to_bytes(std::mem::take(request.body_mut()), BODY_BYTES_MAX).await.map_err(|error| {
        bad_data(format!(
            "cannot read the request body, which may have up to {BODY_BYTES_MAX} bytes: {error}"
        ))
    })
}

fn optional<T, E: std::fmt::Display>(
    form: &Form,
    name: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, Failure> {
    match form.first(name) {
        "" => Ok(None),
        text => parse(text).map(Some).map_err(|error| bad_parameter(name, error)),
    }
}

fn limit_or(form: &Form, default: usize) -> Result<usize, Failure> {
    Ok(optional(form, "limit", str::parse::<usize>)?.filter(|it| *it > 0).unwrap_or(default))
}

fn encode(answer: &impl Serialize, limiter: &QueryLimiter) -> Result<Body, Failure> {
    let body = serde_json::to_vec(answer).expect("texts and numbers are always JSON");
    Ok(Body::from(limiter.charge_answer(body)?))
}
