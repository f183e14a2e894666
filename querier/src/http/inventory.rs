//! The parameter `sources=all` of `/api/v1/rules`, `/api/v1/alerts` and `/api/v1/targets`.
//!
//! Other roles serve these routes. This middleware calls them for this cluster's part, and merges their response with those of the
//! sources. The merge waits for admission and has the limits of a query.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use chassis::status::api_error;
use chassis::{Routes, tenant};
use model::{Failure, Tenants};
use promql::account::Account;
use sources::varve::CALLER_HEADER;
use sources::{InventoryQuery, InventoryRequest};

use super::consistency::{ConsistencyHeader, ReadSettings};
use super::form::Form;
use super::{QueryApi, bad_parameter, respond};
use crate::encode::put_list_body;
use crate::federation::global::inventory::GlobalInventory;

const PATHS: [&str; 3] = ["/api/v1/rules", "/api/v1/alerts", "/api/v1/targets"];

const PARAMETER: &str = "sources";

/// Adds the parameter to `routes`. Without `api`, a request that has it is rejected.
pub(crate) fn with_sources(routes: Routes, api: Option<Arc<QueryApi>>) -> Routes {
    routes.layer(from_fn_with_state(api, intercept))
}

async fn intercept(
    State(api): State<Option<Arc<QueryApi>>>,
    request: Request,
    next: Next,
) -> Response {
    // A cluster that reads this one as a source gets none of its sources.
    let applies = request.method().is_safe()
        && PATHS.contains(&request.uri().path())
        && !request.headers().contains_key(CALLER_HEADER);
    let form = if applies { Form::of_url(&request) } else { Form::default() };
    let response = match (form.first(PARAMETER), api) {
        ("" | "local", _) => Ok(next.run(request).await),
        ("all", Some(api)) => Box::pin(list(&api, request, next)).await,
        ("all", None) => Err(bad_parameter(
            PARAMETER,
            "this process reads no sources; send the request to a querier",
        )),
        (other, _) => Err(bad_parameter(PARAMETER, format!("{other:?} is neither local nor all"))),
    };
    response.unwrap_or_else(|failure| api_error(&failure))
}

async fn list(api: &QueryApi, request: Request, next: Next) -> Result<Response, Failure> {
    let tenant = &tenant::of(&request, api.config.tenancy_enabled)?;
    let (mut parts, body) = request.into_parts();
    let form = Form::read(Request::from_parts(parts.clone(), Body::empty())).await?;
    let options = ReadSettings::new(api, ConsistencyHeader::of(&parts.headers), &form)?.sources;
    let is_builtin = parts.uri.path() == PATHS[1] && form.first("builtin") == "true";
    let query = &InventoryQuery::read(parts.uri.path(), form)?;
    let Some(view) = api.engine.view(&options).filter(|_| !is_builtin) else {
        return Ok(next.run(Request::from_parts(parts, body)).await);
    };
    let target = InventoryRequest { query, source: None, account: &Account::nobody() }.target();
    parts.uri = target.parse::<Uri>().map_err(|error| bad_parameter("scrapePool", error))?;
    let response = next.run(Request::from_parts(parts, body)).await;
    let (status, mut warnings) = (response.status(), vec![]);
    let local = if status.is_success() {
        Some(response.into_body())
    } else if status.is_server_error() && options.partial_response == Some(true) {
        warnings.push(format!(
            "partial response: this cluster's entries are missing: HTTP status {status}; omit sources=all to see the cause"
        ));
        None
    } else {
        return Ok(response);
    };
    let tenants = Tenants::from(tenant.clone());
    let answer = api.engine.as_query(&tenants, |limiter| async move {
        let account = &limiter.account();
        let stores = GlobalInventory { view: &view, query, account };
        let (json, of_cluster) = stores.list(tenant, api.clock.now_ms(), local).await?;
        warnings.extend(of_cluster.into_iter().chain(view.warnings()));
        let warnings: Vec<&str> = warnings.iter().map(String::as_str).collect();
        let mut body = vec![];
        put_list_body(&mut body, &warnings, &view.infos(), |out| out.extend(json));
        Ok(Body::from(limiter.charge_answer(body)?))
    });
    Ok(respond(Box::pin(answer).await))
}
