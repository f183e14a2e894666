//! Reads the senders and series of a whole request, for the [audit](super::audit).

use std::collections::{BTreeSet, HashMap};

use chassis::limits::TenantLimits;
use model::labels::METRIC_NAME;
use model::sample::is_stale;
use model::{Failure, Labels, TenantId, TimestampMs};
use xxhash_rust::xxh3::xxh3_64;

use crate::batch::{Batch, BatchSource, RawHistogram};
use crate::labels::{LabelLimits, SentLabels, shown};
use crate::rejections::Rejections;
use crate::series_cache::CacheView;

/// Batches that are read of a request. They hold about 10,000 series, which is vmagent's default request size.
const BATCHES_MAX: usize = 20;
/// Series with larger labels are not compared.
const SERIES_BYTES_MAX: usize = 4 << 10;
/// The labels that are copied from a request.
const COPIED_BYTES_MAX: usize = 4 << 20;
/// Combinations of HA labels that are collected from a request.
const SENDERS_MAX: usize = 64;
/// Series that represent a request.
const SELECTED_MAX: usize = 32;

/// The values of the cluster label and the replica label in a request. A missing label is empty.
#[derive(Debug, Default)]
pub(crate) struct RequestSenders(BTreeSet<(String, String)>);

/// The series that would be stored if the sender of a request were elected.
#[derive(Debug, Default)]
pub(crate) struct RequestSeries {
    by_hash: HashMap<u64, SentSeries>,
    bytes: usize,
}

/// A series without its replica label, and the time of its sample.
#[derive(Debug, Clone)]
pub(crate) struct SentSeries {
    pub(crate) labels: Labels,
    pub(crate) timestamp_ms: TimestampMs,
}

/// Visits the series of a request, each with the time of its last sample unless that is a staleness marker.
pub(crate) fn each_series(
    source: &mut dyn BatchSource,
    cache: &CacheView<'_>,
    mut visit: impl FnMut(SentLabels<'_>, Option<TimestampMs>),
) -> Result<(), Failure> {
    let mut batch = Batch::default();
    let mut rejections = Rejections::default();
    let mut buffer = RawHistogram::default();
    source.rewind();
    for _ in 0..BATCHES_MAX {
        let has_more = source.next_batch(cache, &mut batch, &mut rejections)?;
        let mut floats = batch.samples.as_slice();
        let mut histograms = batch.histograms.as_slice();
        for series in &batch.series {
            let float = floats.split_off(..series.samples as usize).and_then(<[_]>::last);
            let mut timestamp_ms = float.filter(|it| !is_stale(it.1)).map(|it| it.0);
            if let Some(at) =
                histograms.split_off(..series.histograms as usize).and_then(<[_]>::last)
            {
                let sent = source.histogram(*at, &mut buffer)?.ok();
                timestamp_ms = sent.filter(|it| !it.value.is_stale()).map(|it| it.timestamp_ms);
            }
            visit(source.labels(&batch, series)?, timestamp_ms);
        }
        // With `source_bytes`, a long series follows, for which no memory is reserved here.
        if !has_more || batch.source_bytes > 0 {
            break;
        }
    }
    source.rewind();
    Ok(())
}

impl RequestSenders {
    pub(crate) fn add(&mut self, labels: &SentLabels<'_>, limits: &TenantLimits) {
        if self.0.len() < SENDERS_MAX {
            let default = limits.ha_default_cluster.as_bytes();
            let cluster = labels.value(&limits.ha_cluster_label).unwrap_or(default);
            let replica = labels.value(&limits.ha_replica_label).unwrap_or_default();
            self.0.insert((shown(cluster).into_owned(), shown(replica).into_owned()));
        }
    }

    /// The clusters and replicas of the series that have both.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = &(String, String)> {
        self.0.iter().filter(|(cluster, replica)| !cluster.is_empty() && !replica.is_empty())
    }

    /// Describes a replica and another sender of the request, preferably one with a different replica label.
    pub(crate) fn examples(&self) -> String {
        let Some(first) = self.replicas().next() else { return String::new() };
        let other = self.0.iter().filter(|it| *it != first).min_by_key(|it| it.1 == first.1);
        let examples = std::iter::once(first).chain(other).map(|(cluster, replica)| {
            if replica.is_empty() {
                "series without a replica".to_owned()
            } else {
                format!("replica `{replica:.100}` of HA cluster `{cluster:.100}`")
            }
        });
        examples.collect::<Vec<_>>().join(" and ")
    }

    /// Whether the request mixes a replica with another sender. Different cluster labels do not show that, because a scraped
    /// label takes precedence over an external one.
    pub(crate) fn is_mixed(&self) -> bool {
        let first = self.replicas().next();
        first.is_some_and(|(_, first)| self.0.iter().any(|(_, replica)| replica != first))
    }
}

impl RequestSeries {
    /// Adds a series, unless the tenant's drop rules or label limits exclude it.
    pub(crate) fn add(
        &mut self,
        mut sent: SentLabels<'_>,
        timestamp_ms: TimestampMs,
        tenant: &TenantId,
        limits: &TenantLimits,
    ) {
        sent.remove(&limits.ha_replica_label);
        if self.bytes >= COPIED_BYTES_MAX
            || limits.drop_rules().is_some_and(|rules| sent.dropped_by(rules, tenant).is_some())
        {
            return;
        }
        let Ok(checked) = sent.check(&LabelLimits::of(limits)) else { return };
        let mut encoded = Vec::new();
        checked.encode(&mut encoded);
        self.bytes += encoded.len();
        if encoded.len() <= SERIES_BYTES_MAX
            && let Ok(labels) = Labels::from_encoded(&encoded)
        {
            self.by_hash.insert(xxh3_64(&encoded), SentSeries { labels, timestamp_ms });
        }
    }

    /// The time from an `earlier` sample to that of the same series in this request. The scrape interval is no longer.
    pub(super) fn interval_ms(&self, earlier: &SentSeries) -> Option<i64> {
        let later = self.by_hash.get(&xxh3_64(earlier.labels.encoded()))?;
        Some(later.timestamp_ms.saturating_sub(earlier.timestamp_ms)).filter(|ms| *ms > 0)
    }

    /// A few series from as many targets as possible, beginning with `up`, which exists even if a scrape fails.
    pub(super) fn select(&self) -> Vec<SentSeries> {
        let mut all: Vec<_> = self.by_hash.iter().collect();
        // Shards evaluate the same rules, so their aggregates have the same labels.
        if all.iter().any(|(_, series)| series.has_target()) {
            all.retain(|(_, series)| series.has_target());
        }
        all.sort_by_cached_key(|(hash, series)| (series.label(METRIC_NAME) != "up", **hash));
        let mut counts = HashMap::new();
        let mut ranked = Vec::new();
        for (_, series) in all {
            let target = (series.label("job"), series.label("instance"));
            let count = counts.entry(target).or_insert(0_usize);
            *count += 1;
            ranked.push((*count, series));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().take(SELECTED_MAX).map(|(_, series)| series.clone()).collect()
    }
}

impl SentSeries {
    /// The value of a label, which is empty if it is missing.
    pub(super) fn label(&self, name: &str) -> &str {
        self.labels.get(name).unwrap_or_default()
    }

    pub(super) fn has_target(&self) -> bool {
        !self.label("instance").is_empty()
    }
}
