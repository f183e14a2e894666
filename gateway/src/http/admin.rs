//! `/api/v1/admin/tsdb/…`: Prometheus' routes for deleting series. They change what is
//! stored, like writes, and are switched off here as they are there by default.

use axum::response::Response;
use axum::routing::post;
use chassis::Routes;
use chassis::access::Right;
use model::{Failure, FailureKind};

const PATHS: [&str; 2] =
    ["/api/v1/admin/tsdb/delete_series", "/api/v1/admin/tsdb/clean_tombstones"];

/// The routes of the admin API.
pub(super) fn router() -> Routes {
    let add =
        |routes: Routes, path: &&str| routes.route(path, Right::Admin, post(refuse).put(refuse));
    PATHS.iter().fold(Routes::new(), add)
}

async fn refuse() -> Response {
    let (kind, id) = (FailureKind::Disabled, "err-varve-admin-disabled");
    chassis::status::api_error(&Failure::new(kind, id, "admin APIs disabled"))
}
