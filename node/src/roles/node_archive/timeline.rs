//! `GET /api/v1/status/archive/timeline`: which days each tier has of a tenant, and how long it keeps them.

use archive::select::{DaySpan, TierTimeline};
use axum::extract::Request;
use axum::routing::get;
use chassis::access::Right;
use chassis::{Routes, status, tenant};
use compactor::Retention;
use model::{Day, Failure, TenantId};
use serde::Serialize;

/// Answers from what queries have read of the archive's tables.
#[derive(Debug, Clone)]
pub(in crate::roles) struct TimelineApi {
    pub(in crate::roles) archive: querier::Archive,
    /// As this process was told, which is how the compactors should have been.
    pub(in crate::roles) retention: Retention,
    pub(in crate::roles) tenancy_enabled: bool,
}

#[derive(Debug, Serialize)]
struct ShownTimeline {
    tiers: Vec<ShownTier>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownTier {
    resolution: &'static str,
    retention_seconds: u64,
    files: u64,
    bytes: u64,
    rows: u64,
    spans: Vec<ShownSpan>,
}

/// From one midnight to another, in seconds.
#[derive(Debug, Serialize)]
struct ShownSpan {
    start: i64,
    end: i64,
    files: u64,
    bytes: u64,
}

impl TimelineApi {
    pub(in crate::roles) fn router(self) -> Routes {
        let show = async move |request: Request| match tenant::of(&request, self.tenancy_enabled) {
            Ok(tenant) => status::api(self.timeline(&tenant).await),
            Err(failure) => status::api_error(&failure),
        };
        Routes::new().route("/api/v1/status/archive/timeline", Right::Read, get(show))
    }

    async fn timeline(&self, tenant: &TenantId) -> Result<ShownTimeline, Failure> {
        let shown = |TierTimeline { tier, rows, spans }| ShownTier {
            resolution: tier.name(),
            retention_seconds: self.retention.usual(tenant, tier).as_secs(),
            files: spans.iter().map(|span| span.files).sum(),
            bytes: spans.iter().map(|span| span.bytes).sum(),
            rows,
            spans: spans.into_iter().map(ShownSpan::from).collect(),
        };
        let tiers = self.archive.timeline(tenant).await?;
        Ok(ShownTimeline { tiers: tiers.into_iter().map(shown).collect() })
    }
}

impl From<DaySpan> for ShownSpan {
    fn from(DaySpan { first, last, files, bytes }: DaySpan) -> Self {
        let end_of = |day: Day| day.end_ms() / 1000;
        Self { start: end_of(first.previous()), end: end_of(last), files, bytes }
    }
}
