//! `prometheus_tsdb_lowest_timestamp_seconds`, without which a Thanos sidecar does not become ready, and the same
//! time for the Info API.
//!
//! The sidecar reads nothing before this time, so it is a lower bound, and 0 whenever that is unknown. A scrape starts the
//! search in the background: it never waits for the archive, and a node that is not scraped does nothing.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::{Context, Tasks};
use cluster::client::IngesterReader;
use cluster::client::SeriesRequest;
use model::labels::METRIC_NAME;
use model::{TenantId, TimeRange, TimestampMs};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use tokio::time::{Instant, timeout};

use crate::config::Config;
use crate::storage::archive::ArchiveClient;

/// Between two searches, and the longest that one may take.
const INTERVAL: Duration = Duration::from_secs(60);

/// An older result is not exported: history may have been imported since.
const AGE_MAX: Duration = Duration::from_mins(5);

/// How much later than the oldest sample [`ArchiveClient::oldest_ms`] can be.
const PRECISION_MS: i64 = 24 * 3_600_000;

/// A lower bound of all sample times. Clones share the search.
#[derive(Debug, Clone)]
pub(crate) struct LowestTimestamp {
    /// Weak, because the registry outlives the querier.
    client: Weak<ArchiveClient>,
    tasks: Tasks,
    search: Arc<Mutex<Search>>,
}

#[derive(Debug, Default)]
struct Search {
    started: Option<Instant>,
    oldest_ms: Option<TimestampMs>,
}

/// Registers the gauge. It stays 0 without external labels, which a sidecar requires, and with tenancy, where the sidecar's
/// tenant is unknown.
pub(crate) fn register(
    config: &Config,
    context: &Context,
    client: &Arc<ArchiveClient>,
) -> LowestTimestamp {
    let searches = !config.external_labels.is_empty() && !config.tenancy_enabled;
    let client = if searches { Arc::downgrade(client) } else { Weak::new() };
    let gauge = LowestTimestamp { client, tasks: context.tasks.clone(), search: Arc::default() };
    context.metrics.lock().register_collector(Box::new(gauge.clone()));
    gauge
}

impl LowestTimestamp {
    /// `None` while it is unknown.
    pub(crate) fn lowest_ms(&self) -> Option<TimestampMs> {
        let (client, mut search) = (self.client.upgrade()?, self.search.lock());
        let age = search.started.map_or(Duration::MAX, |started| started.elapsed());
        if age > INTERVAL {
            let earlier_ms = search.oldest_ms.filter(|_| age < AGE_MAX);
            *search = Search { started: Some(Instant::now()), oldest_ms: earlier_ms };
            let (search, stopping) = (Arc::clone(&self.search), self.tasks.stop_token());
            self.tasks.spawn("lowest-timestamp", async move {
                let found = timeout(INTERVAL, Box::pin(oldest_ms(&client, earlier_ms)));
                let found = stopping.run_until_cancelled(found).await;
                search.lock().oldest_ms = found.and_then(Result::ok).flatten();
            });
        }
        Some(search.oldest_ms?.saturating_sub(PRECISION_MS))
    }
}

async fn oldest_ms(client: &ArchiveClient, earlier_ms: Option<TimestampMs>) -> Option<TimestampMs> {
    let tenant = TenantId::anonymous();
    let oldest_ms = client.oldest_ms(&tenant, earlier_ms).await.ok()??;
    // Partitions can have late samples from before the archive's first day.
    let range = TimeRange::new(TimestampMs::MIN, oldest_ms.saturating_sub(PRECISION_MS + 1));
    let request = SeriesRequest { tenant, matcher_sets: vec![], range, limit: 1 };
    client.label_values(METRIC_NAME, request).await.ok()?.is_empty().then_some(oldest_ms)
}

impl Collector for LowestTimestamp {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let gauge = ConstGauge::new(self.lowest_ms().map_or(0, |ms| ms.div_euclid(1000)));
        gauge.encode(encoder.encode_descriptor(
            "prometheus_tsdb_lowest_timestamp",
            "Lower bound of all sample times, including the archive, for a Thanos sidecar; 0 if unknown",
            Some(&Unit::Seconds),
            gauge.metric_type(),
        )?)
    }
}
