//! Prometheus' routes for deletes in a gateway without a querier, whose certificate does not allow deleting.

use axum::routing::post;
use chassis::routes::AdminScope;
use chassis::{Routes, status};
use model::{Failure, FailureKind};

/// Routes that reject every request.
pub(super) fn rejecting_router(has_admin_api: bool) -> Routes {
    let text = match has_admin_api {
        true => "this process has no querier; send deletes to one that has",
        false => "admin APIs disabled",
    };
    let reject = move || async move {
        status::api_error(&Failure::new(FailureKind::Disabled, "err-varve-admin-disabled", text))
    };
    Routes::new()
        .route("/api/v1/admin/tsdb/delete_series", AdminScope::Tenant, post(reject).put(reject))
        .route("/api/v1/admin/tsdb/clean_tombstones", AdminScope::Tenant, post(reject).put(reject))
}
