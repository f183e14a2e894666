//! Notices HA pairs that nobody has configured, and says once how to.
//!
//! Two senders that scrape the same targets have the same series but for one label, and sooner or later two of their requests
//! begin with the same one. Then the whole request has to have that label with that value: the replicas of a database may differ
//! in a label `replica`, too, but they are not the only ones that a sender scrapes.
//!
//! Nothing is looked at a sample, and of at most twenty requests a second the first series.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use model::{Failure, TenantId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::batch::{Batch, BatchSource};
use crate::rejections::Rejections;
use crate::remote_write::first_series::FirstSeries;
use crate::series_cache::CacheView;

/// What senders call their replicas: as Mimir's documentation has it, the Prometheus operator, and Thanos' documentation.
const REPLICA_LABELS: [&str; 3] = ["__replica__", "prometheus_replica", "replica"];
/// What the replicas of a pair have in common, by Mimir's documentation and the operator.
const CLUSTER_LABELS: [&str; 2] = ["cluster", "prometheus"];
/// First series that are remembered.
const SERIES_MAX: usize = 4_096;
/// Between two looks at a request.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// After a look at a whole request that was in vain.
const PAUSE: Duration = Duration::from_mins(1);

/// Looks at requests of tenants without HA pairs.
#[derive(Debug)]
pub(crate) struct PairDetector(Mutex<Seen>);

#[derive(Debug)]
struct Seen {
    /// `None` once there is nothing more to say.
    next_look: Option<Instant>,
    hasher: RandomState,
    /// By the hash of a series without its replica label: that of the label's value.
    replicas: HashMap<u64, u64>,
}

/// A request that seems to come from a second replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Suspicion {
    label: &'static str,
    value: String,
    /// What both replicas have in common.
    cluster: &'static str,
}

impl PairDetector {
    pub(crate) fn new() -> Self {
        let (hasher, replicas) = (RandomState::new(), HashMap::new());
        Self(Mutex::new(Seen { next_look: Some(Instant::now()), hasher, replicas }))
    }

    /// Whether to look at the next request.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.0.lock().next_look.is_some_and(|next_look| next_look <= now)
    }

    /// Compares the first series of a request with those of others.
    pub(crate) fn look(
        &self,
        tenant: &TenantId,
        first: &FirstSeries<'_>,
        now: Instant,
    ) -> Option<Suspicion> {
        let mut seen = self.0.lock();
        seen.next_look = Some(now + LOOK_INTERVAL);
        let (label, value) =
            REPLICA_LABELS.iter().find_map(|label| Some((*label, first.label(label)?)))?;
        let others = first.labels.iter().filter(|(name, _)| *name != label.as_bytes());
        let series = (tenant.as_str(), label, others.collect::<Vec<_>>());
        let (series, replica) = (seen.hasher.hash_one(series), seen.hasher.hash_one(value));
        if seen.replicas.len() >= SERIES_MAX {
            seen.replicas.clear();
        }
        let before = seen.replicas.insert(series, replica)?;
        let is_shared = |name: &&&str| first.label(name).is_some();
        let cluster = CLUSTER_LABELS.iter().find(is_shared).copied().unwrap_or(CLUSTER_LABELS[0]);
        (before != replica).then(|| Suspicion { label, value: value.to_owned(), cluster })
    }

    /// Says how to configure the pair if all series of the request have the label. Reads `source` to its end.
    pub(crate) fn confirm(
        &self,
        suspicion: &Suspicion,
        tenant: &TenantId,
        source: &mut dyn BatchSource,
        cache: &CacheView<'_>,
    ) {
        let is_pair = suspicion.is_of_all(source, cache).unwrap_or(false);
        let mut seen = self.0.lock();
        seen.replicas.clear();
        seen.next_look = (!is_pair).then(|| Instant::now() + PAUSE);
        drop(seen);
        if is_pair {
            let Suspicion { label, cluster, .. } = suspicion;
            warn!(
                %tenant,
                label,
                "two senders write series that differ in only one label, so sums count everything twice; \
                 --ha-tracker.enable --ha-tracker.cluster={cluster} --ha-tracker.replica={label} deduplicates them"
            );
        }
    }
}

impl Suspicion {
    /// Whether all series of a request have the label with the same value.
    fn is_of_all(
        &self,
        source: &mut dyn BatchSource,
        cache: &CacheView<'_>,
    ) -> Result<bool, Failure> {
        let (mut batch, mut rejections) = (Batch::default(), Rejections::default());
        let wanted = (self.label.as_bytes(), self.value.as_bytes());
        let mut more = true;
        while more {
            more = source.next_batch(cache, &mut batch, &mut rejections)?;
            for series in &batch.series {
                if !source.labels(&batch, series)?.has(wanted) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::partitions::Partitions;
    use crate::remote_write::v1::DecoderV1;
    use crate::remote_write::{RequestLimits, Version};
    use crate::request::{WriteRequest, series};
    use crate::series_cache::SeriesCache;

    const LIMITS: RequestLimits = RequestLimits { samples_max: 100, buckets_max: 160 };

    /// A request with a series for each of these replicas.
    fn body(replicas: &[&str]) -> Vec<u8> {
        let one = |replica: &&str| {
            let labels = [("__name__", "up"), ("prometheus", "p"), ("replica", *replica)];
            series(&labels, &[(1, 1.0)])
        };
        let timeseries = replicas.iter().map(one).collect();
        WriteRequest { timeseries, metadata: vec![] }.encode_to_vec()
    }

    /// Looks at requests one after the other. Returns those that begin a suspicion, and whether anything is looked for then.
    fn look(requests: &[&[&str]]) -> (Vec<usize>, bool) {
        let (detector, tenant) = (PairDetector::new(), TenantId::anonymous());
        let client = Partitions::new(1).client();
        let routes = cluster::IngesterClient::routes(&*client).current();
        let cache = SeriesCache::new(16, std::sync::Arc::clone(&routes));
        let mut suspicions = Vec::new();
        for (at, replicas) in requests.iter().enumerate() {
            let body = body(replicas);
            let first = FirstSeries::read(Version::V1, &body).unwrap();
            if let Some(suspicion) = detector.look(&tenant, &first, Instant::now()) {
                assert_eq!((suspicion.label, suspicion.cluster), ("replica", "prometheus"));
                suspicions.push(at);
                let view = cache.view(&tenant, &routes, false);
                let mut source = DecoderV1::new(&body, LIMITS);
                detector.confirm(&suspicion, &tenant, &mut source, &view);
            }
        }
        (suspicions, detector.is_due(Instant::now() + 2 * PAUSE))
    }

    #[test]
    fn a_second_replica_is_noticed_once() {
        assert_eq!(look(&[&["a", "a"], &["a"], &["b", "b"]]), (vec![2], false));
    }

    #[test]
    fn replicas_that_one_sender_scrapes_are_no_pair() {
        assert_eq!(look(&[&["a", "b"], &["b", "a"]]), (vec![1], true));
        assert_eq!(look(&[&[""], &[""]]), (vec![], true), "they have no such label");
    }
}
