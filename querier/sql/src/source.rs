//! What SQL reads. The querier implements it for the tenants and limits of one request.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use futures::stream::BoxStream;
use model::metadata::FamilyMetadata;
use model::{Failure, Labels, Matcher, TenantId, TimeRange, TimestampMs};
use parking_lot::Mutex;

/// Times are clamped to this range, as in the query API, so that no difference of two overflows.
pub const ALL_TIME: TimeRange = TimeRange::new(-(1 << 61), 1 << 61);

/// The data of one request. It is called on low-priority threads, so it must take locks that writes need elsewhere.
#[async_trait]
pub trait SqlSource: Debug + Send + Sync {
    /// The names of all metrics, sorted.
    async fn metric_names(&self) -> Result<Vec<String>, Failure>;

    /// The metadata of all metric families.
    async fn metadata(&self) -> Result<Vec<FamilyMetadata>, Failure>;

    /// The usage report of each tenant.
    async fn usage(&self, now_ms: TimestampMs) -> Result<Vec<UsageRow>, Failure>;

    /// From when on the ingesters have all samples of the matching series; `None` if nothing is archived.
    async fn recent_since_ms(&self, matchers: Vec<Matcher>)
    -> Result<Option<TimestampMs>, Failure>;

    /// The sorted label names of the matching series in `range`; without one, in the time that has raw samples.
    async fn label_names(
        &self,
        matchers: Vec<Matcher>,
        range: Option<TimeRange>,
    ) -> Result<Vec<String>, Failure>;

    /// The matching series, as tiles without samples.
    async fn series(
        &self,
        matchers: Vec<Matcher>,
        range: TimeRange,
    ) -> Result<Arc<dyn TileSource>, Failure>;

    /// Where `range` has only downsampled data of matching series: the end of the last such period, which may be after `range`.
    async fn expired_until_ms(
        &self,
        matchers: Vec<Matcher>,
        range: TimeRange,
    ) -> Result<Option<TimestampMs>, Failure>;

    /// Checks the tenants' limits, and prepares a read of the raw samples in `range`. Expired days are skipped.
    async fn samples(
        &self,
        matchers: Vec<Matcher>,
        range: TimeRange,
        now_ms: TimestampMs,
    ) -> Result<Arc<dyn TileSource>, Failure>;

    /// Evaluates a PromQL query. Returns the sorted label names of the result, and the result.
    async fn promql(&self, call: PromqlCall)
    -> Result<(Vec<String>, Arc<dyn TileSource>), Failure>;

    /// The warnings and infos of the request.
    fn notes(&self) -> &SqlNotes;
}

/// Series that can be read more than once, as a recursive query does.
pub trait TileSource: Debug + Send + Sync {
    /// The tiles in any order. A series may be in several of them. Dropping the stream cancels the read.
    fn read(self: Arc<Self>) -> BoxStream<'static, Result<LabeledTile, Failure>>;
}

/// Some series with their samples.
#[derive(Debug, Clone)]
pub struct LabeledTile {
    /// The labels of each row.
    pub series: Vec<Labels>,
    /// As [`promql::tile::SamplesView`] reads them, including staleness markers. `None` in a list of series.
    pub samples: Option<RecordBatch>,
}

/// The arguments of `promql()`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PromqlCall {
    /// The expression.
    pub text: String,
    /// A single instant for an instant query.
    pub range: TimeRange,
    /// Positive; `None` for an instant query.
    pub step_ms: Option<i64>,
}

/// A row of the table `usage`.
#[derive(Debug, Clone)]
pub struct UsageRow {
    /// The tenant.
    pub tenant: TenantId,
    /// The metric name.
    pub metric: String,
    /// The number of series.
    pub series: u64,
    /// Whether anything reads the metric.
    pub used: bool,
    /// Labels on which some result depends.
    pub used_labels: Vec<String>,
    /// All other labels.
    pub unused_labels: Vec<String>,
    /// The number of series without the unused labels.
    pub series_needed: u64,
    /// The aggregations that queries apply.
    pub aggregations: Vec<String>,
    /// How often it was read.
    pub reads: u64,
    /// When it was last read.
    pub last_read_ms: Option<TimestampMs>,
    /// Dashboards, rules and APIs that read it.
    pub read_by: Vec<String>,
}

/// Warnings and infos, without duplicates.
#[derive(Debug, Default)]
pub struct SqlNotes {
    /// The result may be incomplete or misleading.
    pub warnings: Mutex<BTreeSet<String>>,
    /// Everything else.
    pub infos: Mutex<BTreeSet<String>>,
}
