//! Compares a tenant's series with what reads them: recorded queries, loaded rules and dashboards, and selectors from the
//! caller's files.
//!
//! Savings are counted from the labels of the series, which are listed in batches. No samples are read, and a report is not
//! recorded as usage.

mod batches;
mod check;
mod readers;
mod tally;

use std::cmp::Reverse;
use std::sync::Arc;

use model::labels::METRIC_NAME;
use model::{Failure, FailureKind, Matcher, TenantId, TimeRange, TimestampMs};
use serde::Serialize;

use self::batches::SeriesScope;
use self::check::DropCheck;
pub(crate) use self::readers::ListReaders;
pub use self::readers::LoadedReaders;
use self::readers::{Coverage, Readers};
use self::tally::Tallies;
use super::QueryEngine;
use crate::exec::offload::{Offload, run_offloadable};
use crate::query::limiter::QueryLimiter;

const DAY_MS: i64 = 86_400_000;

/// What a report or a check covers.
#[derive(Debug, Clone)]
pub(crate) struct UsageRequest {
    /// Recorded queries count if they ran within this time.
    pub(crate) period_ms: i64,
    /// Series count if they have a sample within this time.
    pub(crate) lookback_ms: i64,
    pub(crate) matchers: Vec<Matcher>,
    /// All metrics if empty.
    pub(crate) metrics: Vec<String>,
    /// Recorded queries with one of these selectors do not count, nor bundled dashboards for the metrics that they name.
    pub(crate) ignored: Vec<Vec<Matcher>>,
    /// A JSON object with additional `readers`, or nothing. It is parsed after admission.
    pub(crate) declared: bytes::Bytes,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UsageReport {
    #[serde(flatten)]
    pub(crate) coverage: Coverage,
    series: u64,
    series_needed: u64,
    metric_count: usize,
    /// Largest savings first.
    pub(crate) metrics: Vec<MetricUsage>,
    #[serde(skip)]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MetricUsage {
    pub(crate) metric: String,
    pub(crate) series: u64,
    pub(crate) used: bool,
    pub(crate) used_labels: Vec<String>,
    pub(crate) unused_labels: Vec<String>,
    /// The series that are left without the unused labels; 0 if the metric is unused.
    pub(crate) series_needed: u64,
    pub(crate) aggregations: Vec<String>,
    pub(crate) reads: u64,
    pub(crate) last_read_ms: Option<TimestampMs>,
    /// The first of `reader_count` readers.
    pub(crate) read_by: Vec<String>,
    reader_count: usize,
}

impl Default for UsageRequest {
    fn default() -> Self {
        Self {
            period_ms: 30 * DAY_MS,
            // The active series of the cardinality API.
            lookback_ms: 20 * 60_000,
            matchers: vec![],
            metrics: vec![],
            ignored: vec![],
            declared: bytes::Bytes::new(),
        }
    }
}

impl UsageRequest {
    fn ignores(&self, matchers: &[Matcher]) -> bool {
        self.ignored.iter().any(|ignored| {
            ignored.iter().all(|it| matchers.contains(it))
                && matchers.iter().all(|it| ignored.contains(it))
        })
    }

    fn ignores_metric(&self, metric: &str) -> bool {
        let selects = |it: &Matcher| it.name() == METRIC_NAME && it.matches(metric);
        self.ignored.iter().any(|ignored| ignored.iter().all(selects))
    }
}

impl QueryEngine {
    /// Counts the readers that `list` returns from now on.
    pub(crate) fn count_readers(&self, list: ListReaders) {
        self.list_readers.get_or_init(|| list);
    }

    /// The used and unused labels of each metric.
    pub(crate) async fn usage_report(
        &self,
        tenant: &TenantId,
        request: &UsageRequest,
        now_ms: TimestampMs,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<UsageReport, Failure> {
        let work = |scope: SeriesScope, readers: Readers| async move {
            let names = scope.metric_names().await?;
            let mut tallies = Tallies::new(&scope, &names, &readers).await?;
            scope.for_each(&names, &mut |series| tallies.count(series)).await?;
            let mut metrics = tallies.finish();
            metrics.retain(|metric| metric.series > 0);
            Ok::<_, Failure>(UsageReport::new(metrics, readers))
        };
        self.with_readers(tenant, request, now_ms, limiter, work).await
    }

    /// As [`Self::usage_report`], without series and labels.
    pub(crate) async fn usage_by_name(
        &self,
        tenant: &TenantId,
        request: &UsageRequest,
        now_ms: TimestampMs,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<UsageReport, Failure> {
        let work = |scope: SeriesScope, readers: Readers| async move {
            let names = scope.metric_names().await?;
            let metrics = Tallies::new(&scope, &names, &readers).await?.finish();
            Ok::<_, Failure>(UsageReport::new(metrics, readers))
        };
        self.with_readers(tenant, request, now_ms, limiter, work).await
    }

    /// The readers that would lose series to the drop rules in the YAML text `rules`.
    pub(crate) async fn check_drop_rules(
        &self,
        tenant: &TenantId,
        request: &UsageRequest,
        rules: String,
        now_ms: TimestampMs,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<DropCheck, Failure> {
        let work = move |scope, readers| check::run(scope, readers, rules);
        self.with_readers(tenant, request, now_ms, limiter, work).await
    }

    /// Runs `work` on its own thread, because it can visit millions of series.
    async fn with_readers<T, F>(
        &self,
        tenant: &TenantId,
        request: &UsageRequest,
        now_ms: TimestampMs,
        limiter: &Arc<QueryLimiter>,
        work: impl FnOnce(SeriesScope, Readers) -> F + Send + 'static,
    ) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        if !self.allowance.of(tenant).cardinality_analysis_enabled {
            let text = format!(
                "usage reports need cardinality_analysis_enabled, which is false for tenant {tenant}"
            );
            return Err(Failure::new(FailureKind::Invalid, "err-varve-cardinality-disabled", text));
        }
        let range = TimeRange::new(now_ms.saturating_sub(request.lookback_ms), TimestampMs::MAX);
        self.enter_archive_from(range.start_ms, limiter).await?;
        let scope = SeriesScope {
            client: Arc::new(self.shared.cache.origin().clone()),
            tenant: tenant.clone(),
            range,
            matchers: request.matchers.clone(),
            metrics: request.metrics.iter().cloned().collect(),
            limiter: Arc::clone(limiter),
        };
        let (engine, request, offload) = (self.clone(), request.clone(), Offload::default());
        let own_offload = offload.clone();
        let work = async move {
            own_offload.begin().await;
            let readers = Readers::read(&engine, &scope, &request, now_ms).await?;
            work(scope, readers).await
        };
        run_offloadable(work, offload, limiter.stop().clone()).await
    }
}

impl UsageReport {
    fn new(mut metrics: Vec<MetricUsage>, readers: Readers) -> Self {
        metrics.sort_by_key(|it| Reverse((it.series - it.series_needed, it.series)));
        Self {
            coverage: readers.coverage,
            series: metrics.iter().map(|it| it.series).sum(),
            series_needed: metrics.iter().map(|it| it.series_needed).sum(),
            metric_count: metrics.len(),
            metrics,
            warnings: readers.warnings,
        }
    }
}
