//! `/api/v1/user_limits`: what a tenant may do, in the form of Mimir.

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chassis::access::Right;
use chassis::limits::{LimitsWatch, TenantLimits};
use chassis::{Routes, status, tenant};
use serde::Serialize;

use crate::config::Config;
use crate::config::retention::ShownRetention;

/// Knows the limits of all tenants.
#[derive(Debug, Clone)]
pub(super) struct UserLimitsApi {
    limits: LimitsWatch,
    tenancy_enabled: bool,
    retention: ShownRetention,
    exemplars_max: u32,
}

/// The answer. Mimir's clients expect the fields that are not among the limits, too; 0 is no limit.
#[derive(Serialize)]
struct UserLimits<'a> {
    compactor_blocks_retention_period_seconds: u64,
    max_global_exemplars_per_user: u32,
    max_fetched_chunks_per_query: u64,
    max_fetched_series_per_query: u64,
    max_fetched_chunk_bytes_per_query: u64,
    #[serde(flatten)]
    limits: &'a TenantLimits,
}

impl UserLimitsApi {
    pub(super) fn new(config: &Config, limits: &LimitsWatch, retention: ShownRetention) -> Self {
        Self {
            limits: limits.clone(),
            tenancy_enabled: config.tenancy_enabled,
            retention,
            exemplars_max: config.ingester.exemplars_max,
        }
    }

    pub(super) fn router(self) -> Routes {
        Routes::new().route("/api/v1/user_limits", Right::Read, get(limits)).with_state(self)
    }
}

async fn limits(State(api): State<UserLimitsApi>, request: Request) -> Response {
    let tenant = match tenant::of(&request, api.tenancy_enabled) {
        Ok(tenant) => tenant,
        Err(failure) => return status::text(&failure),
    };
    let limits = UserLimits {
        compactor_blocks_retention_period_seconds: api.retention.raw(&tenant).0.as_secs(),
        max_global_exemplars_per_user: api.exemplars_max,
        max_fetched_chunks_per_query: 0,
        max_fetched_series_per_query: 0,
        max_fetched_chunk_bytes_per_query: 0,
        limits: &api.limits.of(&tenant),
    };
    Json(limits).into_response()
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use chassis::Context;
    use compactor::StoredRetention;
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn a_tenant_sees_what_holds_for_it() {
        let config = Config::from_args([
            "--tenancy.enabled",
            "--target=querier",
            "--storage.retention.time=1d",
        ]);
        let limits =
            LimitsWatch::new(TenantLimits { ingestion_rate: 1_000.5, ..TenantLimits::default() });
        let (config, stored) = (config.unwrap(), StoredRetention::start(None, &Context::system()));
        let router =
            UserLimitsApi::new(&config, &limits, ShownRetention::new(&config, &stored)).router();
        let ask = async |tenant: Option<&str>| {
            let mut request = Request::get("/api/v1/user_limits");
            if let Some(tenant) = tenant {
                request = request.header("X-Scope-OrgID", tenant);
            }
            let answer =
                router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
            let status = answer.status().as_u16();
            let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
            (status, String::from_utf8(body.to_vec()).unwrap())
        };
        let (status, text) = ask(Some("team-a")).await;
        assert_eq!(status, 200);
        let answer: serde_json::Value = serde_json::from_str(&text).unwrap();
        for (name, value) in [
            ("compactor_blocks_retention_period_seconds", 86_400.0),
            ("ingestion_rate", 1_000.5),
            ("ingestion_burst_size", 0.0),
            ("ingestion_burst_factor", 0.0),
            ("max_global_series_per_user", 0.0),
            ("max_global_series_per_metric", 0.0),
            ("max_global_exemplars_per_user", 100_000.0),
            ("max_fetched_chunks_per_query", 0.0),
            ("max_fetched_series_per_query", 0.0),
            ("max_fetched_chunk_bytes_per_query", 0.0),
            ("ruler_max_rules_per_rule_group", 0.0),
            ("ruler_max_rule_groups_per_tenant", 0.0),
        ] {
            assert_eq!(answer[name].as_f64(), Some(value), "{name}");
        }
        assert_eq!(ask(None).await.0, 400, "whose limits?");
    }
}
