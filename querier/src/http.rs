//! The HTTP API: reads forms, tenants, times and limits, asks the engine, and answers in Prometheus' envelope.
//!
//! Texts and statuses are those of Prometheus' `web/api/v1/api.go`, parameter by parameter and in its
//! order of complaints, because clients (Grafana first of all) show and match them.

mod activity;
mod cardinality;
mod consistency;
pub(crate) mod deletes;
mod exemplars;
mod explain;
mod expression;
mod federate;
pub(crate) mod inventory;
mod labels;
mod language;
mod limit;
mod list_memory;
mod list_reads;
mod metadata;
mod pushdown;
mod query;
mod read;
pub(crate) mod read_warnings;
mod resolution;
mod sql;
pub(crate) mod store_api;
mod time;
pub(crate) mod timeline;
mod tsdb;
mod usage;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use axum::routing::{delete, get, post};
use chassis::access::Right;
use chassis::form::{self, bad_data, bad_parameter};
use chassis::memory::ProcessMemory;
use chassis::routes::{AdminScope, RouteAccess};
use chassis::{Routes, accept, tenant};
use cluster::client::IngesterReader;
use model::{Clock, Failure, Tenants};

use crate::activity::QueryActivity;
use crate::config::Config;
use crate::engine::QueryEngine;
use crate::federation::global::SourceScope;
use crate::series_filter::SeriesFilter;

/// What the handlers of all routes share.
#[derive(Debug)]
pub(crate) struct QueryApi {
    pub(crate) config: Config,
    pub(crate) engine: Arc<QueryEngine>,
    pub(crate) client: Arc<dyn IngesterReader>,
    pub(crate) activity: QueryActivity,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) memory: ProcessMemory,
    pub(crate) warning_log: read_warnings::WarningLog,
}

impl QueryApi {
    /// Whose series a request is about.
    fn tenants(&self, request: &Request) -> Result<Tenants, Failure> {
        pushdown::reject_loop(self, request.headers())?;
        tenant::all_of(request, self.config.tenancy_enabled)
    }

    /// The series that the parameters and the login allow a request to read from the stores of `scope`.
    fn filter(&self, form: &form::Form, scope: SourceScope) -> Result<SeriesFilter, Failure> {
        let filter = SeriesFilter::read(form)?;
        Ok(if scope == SourceScope::Cluster { self.engine.stored_filter(filter) } else { filter })
    }
}

/// The routes of the query API.
pub(crate) fn router(api: Arc<QueryApi>) -> Routes {
    let filtered = RouteAccess::from(Right::Read).with_series_filters();
    let for_login = RouteAccess::from(Right::Read).with_login_matchers();
    Routes::new()
        .route("/api/v1/query", filtered, get(query::instant).post(query::instant))
        .route("/api/v1/query_range", filtered, get(query::range).post(query::range))
        .route("/api/v1/query_explain", filtered, get(explain::explain).post(explain::explain))
        .route("/api/v1/format_query", filtered, get(expression::format).post(expression::format))
        .route(
            "/api/v1/parse_query",
            filtered,
            get(expression::describe_tree).post(expression::describe_tree),
        )
        .route("/api/v1/query_exemplars", filtered, get(exemplars::query).post(exemplars::query))
        .route("/api/v1/sql", for_login, get(sql::query).post(sql::query))
        .route("/api/v1/read", filtered, post(read::read))
        .route("/api/v1/fragment", Right::Read, post(pushdown::fragment))
        .route("/api/v1/index", Right::Read, post(pushdown::index))
        .route("/federate", filtered, get(federate::federate))
        .route("/api/v1/series", filtered, get(labels::series).post(labels::series))
        .route("/api/v1/labels", filtered, get(labels::names).post(labels::names))
        .route("/api/v1/label/{name}/values", filtered, get(labels::values))
        .route("/api/v1/metadata", filtered, get(metadata::metadata))
        .route("/api/v1/features", RouteAccess::ANY_LOGIN, get(language::features))
        .route(
            "/api/v1/cardinality/label_names",
            filtered,
            get(cardinality::label_names).post(cardinality::label_names),
        )
        .route(
            "/api/v1/cardinality/label_values",
            filtered,
            get(cardinality::label_values).post(cardinality::label_values),
        )
        .route(
            "/api/v1/cardinality/active_series",
            filtered,
            get(cardinality::active_series).post(cardinality::active_series),
        )
        .route("/api/v1/usage", Right::Read, get(usage::report).post(usage::report))
        .route("/api/v1/usage/check", Right::Read, post(usage::check))
        .route("/api/v1/status/metric_names_stats", Right::Read, get(usage::metric_names))
        .route("/api/v1/status/tsdb", Right::Read, get(tsdb::status))
        .route("/api/v1/status/tsdb/blocks", Right::Read, get(tsdb::blocks))
        .route("/api/v1/status/top_queries", Right::Read, get(activity::top))
        .route("/api/v1/status/active_queries", Right::Read, get(activity::active))
        .route("/api/v1/status/active_queries/{id}", AdminScope::Tenant, delete(activity::cancel))
        .with_state(api)
}

/// The answer to a request, in the envelope either way.
fn respond(answer: Result<Body, Failure>) -> Response {
    match answer {
        Ok(body) => typed(HeaderValue::from_static("application/json"), body),
        Err(failure) => chassis::status::api_error(&failure),
    }
}

/// An answer of some media type.
fn typed(media_type: HeaderValue, body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, media_type);
    response
}

#[cfg(test)]
mod tests;
