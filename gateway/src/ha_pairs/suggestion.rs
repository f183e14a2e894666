//! Detects HA pairs that are not deduplicated, and suggests the flags for them.
//!
//! Two senders that scrape the same targets have the same series except for one label, and sooner or later two of their requests
//! begin with the same one. The earlier sender has to write again, or else it was only renamed. And its whole request has to have
//! that label with that value: the replicas of a database may differ in a label `replica`, too, but they are not the only ones
//! that a sender scrapes.
//!
//! Apart from that confirmation, only the first series of a request is read. It is also [compared](crate::origins) with other gateways.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use chassis::limits::TenantLimits;
use cluster::origins::OriginSample;
use model::{Failure, TenantId};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::batch::{Batch, BatchSource};
use crate::origins::{Origins, PendingSample, Subject};
use crate::rejections::Rejections;
use crate::remote_write::Version;
use crate::remote_write::first_series::FirstSeries;
use crate::series_cache::CacheView;
use crate::warnings::{Warning, WarningKind};

/// What senders call their replicas: as Mimir's documentation has it, the Prometheus operator, and Thanos' documentation.
const REPLICA_LABELS: [&str; 3] = ["__replica__", "prometheus_replica", "replica"];
/// What the replicas of a pair have in common, by Mimir's documentation and the operator.
const CLUSTER_LABELS: [&str; 2] = ["cluster", "prometheus"];
/// First series that are remembered.
const SERIES_MAX: usize = 4_096;
/// Suspected replicas that are remembered.
const SUSPECTS_MAX: usize = 1_024;
/// The first series of remote write 2.0 comes after all symbols, so larger requests are only sampled.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// Between two samples of those.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// After a whole request was read in vain.
const PAUSE: Duration = Duration::from_mins(1);
/// A replica that has been silent for this long has stopped.
const SILENCE_MAX: Duration = Duration::from_mins(3);
/// Between two warnings to a replica, since each needs a confirmation.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The flag for a pair without a cluster label, and its condition.
const DEFAULT_CLUSTER: &str =
    "--ha-tracker.default-cluster=default if they are the only pair without a cluster label";

/// Checks requests that are stored unchanged.
#[derive(Debug)]
pub(crate) struct PairDetector {
    /// Has no secret, because gateways compare their hashes.
    hasher: BuildHasherDefault<DefaultHasher>,
    seen: Mutex<Seen>,
}

#[derive(Debug)]
struct Seen {
    next_sample: Instant,
    /// By the hash of a series without its replica label.
    series: HashMap<u64, Sighting>,
    /// By [`Sighting::sender`].
    suspects: HashMap<u64, Suspect>,
}

#[derive(Debug, Clone, Copy)]
struct Sighting {
    /// The hash of the tenant, the cluster and the replica.
    sender: u64,
    at: Instant,
}

/// A replica whose series another one has written after it.
#[derive(Debug)]
struct Suspect {
    other_at: Instant,
    next_confirmation: Instant,
}

/// The labels by which a request seems to come from a replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaLabels<'a> {
    name: &'static str,
    value: &'a str,
    /// The name and value of the cluster label.
    cluster: Option<(&'static str, &'a str)>,
}

impl PairDetector {
    pub(crate) fn new() -> Self {
        let (series, suspects) = (HashMap::new(), HashMap::new());
        let seen = Seen { next_sample: Instant::now(), series, suspects };
        Self { hasher: BuildHasherDefault::new(), seen: Mutex::new(seen) }
    }

    /// The first series of a request, unless the request is skipped.
    pub(crate) fn first_series<'a>(
        &self,
        version: Version,
        body: &'a [u8],
    ) -> Option<FirstSeries<'a>> {
        if version == Version::V2 && body.len() > SMALL_BYTES_MAX {
            let (mut seen, now) = (self.seen.lock(), Instant::now());
            if now < seen.next_sample {
                return None;
            }
            seen.next_sample = now + SAMPLE_INTERVAL;
        }
        FirstSeries::read(version, body)
    }

    /// Warns while two replicas of a pair are sending. `confirm` tells whether the whole request has the replica label.
    pub(crate) fn check(
        &self,
        tenant: &TenantId,
        first: &FirstSeries<'_>,
        origins: &Origins,
        now: Instant,
        confirm: impl FnOnce(&ReplicaLabels<'_>) -> bool,
    ) -> Option<Warning> {
        let labels = ReplicaLabels::of(first)?;
        let others = first.labels.iter().filter(|(name, _)| *name != labels.name.as_bytes());
        let pair = self.hasher.hash_one((tenant.as_str(), labels.name, labels.cluster));
        let series = self.hasher.hash_one((pair, others.collect::<Vec<_>>()));
        let sender = self.hasher.hash_one((pair, labels.value));
        let is_elsewhere = first.timestamp_ms.is_some_and(|timestamp_ms| {
            origins.add(PendingSample {
                sample: OriginSample { key: series, origin: sender, timestamp_ms },
                subject: Subject::Replica,
                tenant: tenant.clone(),
                sender,
                example: String::new(),
            })
        });
        let mut seen = self.seen.lock();
        if seen.series.len() >= SERIES_MAX {
            seen.series.clear();
        }
        let before = seen.series.insert(series, Sighting { sender, at: now });
        if let Some(other) = before.filter(|it| it.sender != sender && now < it.at + SILENCE_MAX) {
            seen.suspect(other.sender, now);
        }
        if is_elsewhere {
            seen.suspect(sender, now);
        }
        let suspect = seen.suspects.get_mut(&sender)?;
        if now >= suspect.other_at + SILENCE_MAX || now < suspect.next_confirmation {
            return None;
        }
        suspect.next_confirmation = now + PAUSE;
        drop(seen);
        if !confirm(&labels) {
            return None;
        }
        if let Some(suspect) = self.seen.lock().suspects.get_mut(&sender) {
            suspect.next_confirmation = now + WARNING_INTERVAL;
        }
        Some(labels.warning())
    }
}

impl Seen {
    fn suspect(&mut self, sender: u64, now: Instant) {
        if self.suspects.len() >= SUSPECTS_MAX {
            self.suspects.clear();
        }
        let new = Suspect { other_at: now, next_confirmation: now };
        self.suspects.entry(sender).or_insert(new).other_at = now;
    }
}

impl<'a> ReplicaLabels<'a> {
    fn of(first: &FirstSeries<'a>) -> Option<Self> {
        let label = |name: &'static str| Some((name, first.label(name)?));
        let (name, value) = REPLICA_LABELS.into_iter().find_map(label)?;
        Some(Self { name, value, cluster: CLUSTER_LABELS.into_iter().find_map(label) })
    }

    /// Whether all series of a request have the replica label with the same value. Reads `source` to its end.
    pub(crate) fn is_of_all(
        &self,
        source: &mut dyn BatchSource,
        cache: &CacheView<'_>,
    ) -> Result<bool, Failure> {
        let (mut batch, mut rejections) = (Batch::default(), Rejections::default());
        let wanted = (self.name.as_bytes(), self.value.as_bytes());
        let mut more = true;
        while more {
            more = source.next_batch(cache, &mut batch, &mut rejections)?;
            // A long series follows, for which no memory is reserved here. Scrapers send none.
            if batch.source_bytes > 0 {
                return Ok(false);
            }
            for series in &batch.series {
                if !source.labels(&batch, series)?.has(wanted) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn warning(&self) -> Warning {
        let cluster = match self.cluster {
            Some((name, _)) => format!(
                "--ha-tracker.cluster={name}, provided that no other shard or cluster has the same `{name}`"
            ),
            None => DEFAULT_CLUSTER.to_owned(),
        };
        let text = format!(
            "two senders write series that differ only in the label `{0}`; if they scrape the same targets, sums count \
             everything twice, and only then should you set --ha-tracker.enable --ha-tracker.replica={0} {cluster}",
            self.name
        );
        Warning { kind: WarningKind::HaPairDuplicated, text }
    }
}

/// The warning about a sender that has a tenant's replica label, but not its cluster label.
pub(crate) fn lacks_cluster(limits: &TenantLimits) -> Warning {
    let (cluster, replica) = (&limits.ha_cluster_label, &limits.ha_replica_label);
    let text = format!(
        "a sender has the HA replica label `{replica}` but not the cluster label `{cluster}`, so it is not \
         deduplicated; give both replicas the same external label `{cluster}`, or set {DEFAULT_CLUSTER}"
    );
    Warning { kind: WarningKind::HaPairDuplicated, text }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use testkit::remote_write::{WriteRequest, series};

    use super::*;
    use crate::partitions::Partitions;
    use crate::remote_write::RequestLimits;
    use crate::remote_write::v1::DecoderV1;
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

    /// Checks requests, each at its minute, and returns the minutes of those that get a warning.
    fn warned(requests: &[(u64, &[&str])]) -> Vec<u64> {
        let (detector, tenant) = (PairDetector::new(), TenantId::anonymous());
        let client = Partitions::new(1).client();
        let routes = cluster::IngesterClient::routes(&*client).current();
        let cache = SeriesCache::new(16, std::sync::Arc::clone(&routes));
        let (start, mut minutes) = (Instant::now(), Vec::new());
        for (minute, replicas) in requests {
            let (body, now) = (body(replicas), start + Duration::from_mins(*minute));
            let first = detector.first_series(Version::V1, &body).unwrap();
            let warning = detector.check(&tenant, &first, &cache.origins, now, |labels| {
                let view = cache.view(&tenant, &routes, false);
                labels.is_of_all(&mut DecoderV1::new(&body, LIMITS), &view).unwrap()
            });
            if let Some(Warning { text, .. }) = warning {
                assert!(
                    text.contains("replica=replica --ha-tracker.cluster=prometheus, provided"),
                    "{text}"
                );
                minutes.push(*minute);
            }
        }
        minutes
    }

    #[test]
    fn a_pair_gets_warnings_while_both_replicas_send() {
        let (a, b): (&[&str], &[&str]) = (&["a", "a"], &["b"]);
        let requests = [(0, a), (1, a), (2, b), (3, a), (4, b), (5, a), (6, a), (7, a)];
        assert_eq!(warned(&requests), [3, 4, 5, 6]);
        assert_eq!(warned(&[(0, a), (1, b), (40, a), (41, b), (42, a), (42, a)]), [42]);
        assert_eq!(warned(&[(0, a), (1, b), (2, &["c"]), (3, a)]), [3]);
    }

    #[test]
    fn a_renamed_sender_is_no_pair() {
        assert!(warned(&[(0, &["a"]), (1, &["b"]), (2, &["b"]), (3, &["c"])]).is_empty());
    }

    #[test]
    fn replicas_that_one_sender_scrapes_are_no_pair() {
        assert!(warned(&[(0, &["a", "b"]), (1, &["b", "a"]), (2, &["a", "b"])]).is_empty());
        let beside_a_pair = warned(&[(0, &["a"]), (1, &["b"]), (2, &["a"]), (3, &["a", "b"])]);
        assert_eq!(beside_a_pair, [2]);
        assert!(warned(&[(0, &[""]), (1, &[""])]).is_empty(), "they have no such label");
    }
}
