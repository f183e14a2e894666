//! `/api/v1/status/active_queries` and `/api/v1/status/top_queries`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use chassis::status;
use model::{Failure, FailureKind, TimestampMs};
use serde::Serialize;

use super::QueryApi;
use crate::activity::{ANSWERED, AskedQuery, QueryRun, QueryTotals, SlowQuery, TOP_WINDOW};

#[derive(Debug, Serialize)]
struct ShownQuery {
    query: String,
    dashboard: String,
    panel: String,
}

/// Times are in seconds, as everywhere in Prometheus' API.
#[derive(Debug, Serialize)]
struct ShownRun {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(flatten)]
    query: ShownQuery,
    start: f64,
    end: f64,
    step: f64,
    since: f64,
    seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownTotals {
    #[serde(flatten)]
    query: ShownQuery,
    count: u64,
    failed: u64,
    seconds: f64,
    seconds_max: f64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownTop {
    window_seconds: u64,
    slower_than_seconds: f64,
    top: Vec<ShownTotals>,
    slow: Vec<ShownRun>,
}

pub(super) async fn active(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    let shown = |(id, run): (String, Arc<QueryRun>)| ShownRun {
        id: Some(id),
        ..ShownRun::of(&run, run.started.elapsed())
    };
    let active = api.tenants(&request).map(|tenants| api.activity.active(&tenants));
    status::api(active.map(|active| active.into_iter().map(shown).collect::<Vec<_>>()))
}

pub(super) async fn cancel(
    State(api): State<Arc<QueryApi>>,
    Path(id): Path<String>,
    request: Request,
) -> Response {
    match api.tenants(&request).map(|tenants| api.activity.cancel(&tenants, &id)) {
        Ok(true) => StatusCode::NO_CONTENT.into_response(),
        Ok(false) => status::api_error(&Failure::new(
            FailureKind::NotFound,
            "err-varve-no-such-query",
            "no query with this id is running here: it has finished, or is running in another process",
        )),
        Err(failure) => status::api_error(&failure),
    }
}

pub(super) async fn top(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    let totals = |(query, totals): (Arc<AskedQuery>, QueryTotals)| ShownTotals {
        query: ShownQuery::of(&query),
        count: totals.count,
        failed: totals.failed,
        seconds: totals.took.as_secs_f64(),
        seconds_max: totals.took_max.as_secs_f64(),
    };
    let slow = |SlowQuery { run, took, outcome }| ShownRun {
        outcome: Some(if outcome == ANSWERED { "success" } else { outcome }),
        ..ShownRun::of(&run, took)
    };
    status::api(api.tenants(&request).map(|tenants| ShownTop {
        window_seconds: TOP_WINDOW.as_secs(),
        slower_than_seconds: api.config.slow().as_secs_f64(),
        top: api.activity.top(&tenants).into_iter().map(totals).collect(),
        slow: api.activity.slow(&tenants).into_iter().map(slow).collect(),
    }))
}

impl ShownQuery {
    fn of(asked: &AskedQuery) -> Self {
        Self {
            query: asked.text.clone(),
            dashboard: asked.origin.dashboard.clone().unwrap_or_default(),
            panel: asked.origin.panel.clone().unwrap_or_default(),
        }
    }
}

impl ShownRun {
    fn of(run: &QueryRun, took: Duration) -> Self {
        let seconds = |ms: TimestampMs| ms as f64 / 1000.0;
        let grid = run.grid;
        Self {
            id: None,
            query: ShownQuery::of(&run.query),
            start: seconds(grid.start_ms),
            end: seconds(grid.at(grid.steps.saturating_sub(1))),
            step: if grid.is_instant() { 0.0 } else { seconds(grid.step_ms) },
            since: seconds(run.since_ms),
            seconds: took.as_secs_f64(),
            outcome: None,
        }
    }
}
