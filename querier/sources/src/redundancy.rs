//! Whether other stores of a source have the series of one that is unavailable.
//!
//! Labels prove that only for a store that has all series with its labels: a sidecar, a ruler or a Prometheus. Gateways and
//! receivers may be shards, so they replace each other only as far as `replication_factor` says.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{Labels, TimeRange};

use crate::{Advertised, Endpoint, Source, SourceType};

/// How far a gateway may be behind another of the same bucket: it may not have loaded the newest two-hour block yet.
const GATEWAY_LAG_MS: i64 = 3 * 3_600_000;

/// What a store has contributed to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Answered,
    /// It is not known to fail, and was not asked.
    Idle,
    /// It has failed, or has not answered yet.
    Unavailable,
}

/// The stores of a source at one moment, in the order of its endpoints.
#[derive(Debug)]
pub(crate) struct Redundancy<'a> {
    kind: SourceType,
    /// Empty if the request distinguishes replicas.
    replica_labels: &'a [String],
    replication_factor: usize,
    /// The times that the request reads.
    range: TimeRange,
    stores: Vec<Store>,
}

#[derive(Debug)]
struct Store {
    discovered: Labels,
    advertised: Option<Arc<Advertised>>,
    presence: Presence,
}

impl<'a> Redundancy<'a> {
    /// `presence` gets each endpoint with its index.
    pub(crate) fn new(
        source: &'a Source,
        merges_replicas: bool,
        range: TimeRange,
        presence: impl Fn(usize, &Endpoint) -> Presence,
    ) -> Self {
        let endpoints = source.endpoints().unwrap_or_default().iter().map(Arc::as_ref);
        let stores = endpoints.enumerate().map(|(index, endpoint)| Store {
            discovered: endpoint.labels.clone(),
            advertised: endpoint.advertised(),
            presence: presence(index, endpoint),
        });
        Self {
            kind: source.kind,
            replica_labels: if merges_replicas { &source.replica_labels[..] } else { &[] },
            replication_factor: source.replication_factor,
            range,
            stores: stores.collect(),
        }
    }

    /// Whether the series of the unavailable store at `index` are complete without it.
    pub(crate) fn is_replaced(&self, index: usize) -> bool {
        let failed = &self.stores[index];
        let mut answered = self.stores.iter().filter(|it| it.presence == Presence::Answered);
        match (self.kind, failed.advertised.as_deref()) {
            (SourceType::Varve | SourceType::QueryApi, _) => answered.next().is_some(),
            (SourceType::RemoteRead, _) => answered.any(|it| self.is_server_replica(failed, it)),
            (SourceType::ThanosStore, Some(own)) if own.is_unsharded() => answered
                .filter_map(|it| it.advertised.as_deref())
                .any(|other| self.is_replica(own, other)),
            (SourceType::ThanosStore, _) => self.has_declared_copy(failed),
        }
    }

    /// `replica_labels` declare the URLs of remote read to be replicas, unless their external labels contradict that.
    fn is_server_replica(&self, failed: &Store, other: &Store) -> bool {
        let has_same_labels = match (&failed.advertised, &other.advertised) {
            (Some(failed), Some(other)) => self.kept(failed) == self.kept(other),
            _ => self.known().map(|it| self.kept(it)).collect::<BTreeSet<_>>().len() <= 1,
        };
        !self.replica_labels.is_empty()
            && (failed.discovered.is_empty() || other.discovered != failed.discovered)
            && has_same_labels
    }

    /// Stores with identical labels are shards or a mistake, not replicas.
    fn is_replica(&self, failed: &Advertised, other: &Advertised) -> bool {
        failed.component == other.component
            && !failed.label_sets.is_empty()
            && !failed.label_sets.iter().any(|set| other.label_sets.contains(set))
            && self.kept(failed) == self.kept(other)
    }

    /// Whether fewer stores that may share its series are unavailable than each series has copies.
    fn has_declared_copy(&self, failed: &Store) -> bool {
        let own = failed.advertised.as_deref();
        if self.replication_factor == 1 || (own.is_none() && !self.is_one_group()) {
            return false;
        }
        let labels = own.map(|own| self.kept(own)).unwrap_or_default();
        let is_same_kind = |it: &Advertised| own.is_none_or(|own| own.component == it.component);
        let shares_labels = |it: &Advertised| !labels.is_disjoint(&self.kept(it));
        let may_share = |it: &Advertised| {
            is_same_kind(it) && (labels.is_empty() || it.label_sets.is_empty() || shares_labels(it))
        };
        let unavailable = self.stores.iter().filter(|it| it.presence == Presence::Unavailable);
        let lost = unavailable.filter(|it| it.advertised.as_deref().is_none_or(may_share));
        lost.count() < self.replication_factor && self.is_covered(failed, &labels)
    }

    /// Whether working stores of its type advertise all its `labels` and times. Otherwise they contradict the declared factor.
    fn is_covered(&self, failed: &Store, labels: &BTreeSet<Labels>) -> bool {
        let (own, is_merged) = (failed.advertised.as_deref(), !self.replica_labels.is_empty());
        // Without replica labels to remove, only gateways return the very same series.
        let others: Vec<(TimeRange, BTreeSet<Labels>)> = (self.stores.iter())
            .filter(|it| it.presence != Presence::Unavailable)
            .filter(|it| is_merged || it.discovered == failed.discovered)
            .filter_map(|it| it.advertised.as_deref())
            .filter(|it| own.is_none_or(|own| own.component == it.component))
            .filter(|it| !labels.is_empty() || is_merged || it.is_gateway())
            .map(|it| (it.range, self.kept(it)))
            .collect();
        let gateway = own.filter(|own| own.is_gateway() && !own.range.is_empty());
        let has_copy = |set: Option<&Labels>| {
            let copies = others.iter().filter(|it| set.is_none_or(|set| it.1.contains(set)));
            let ranges: Vec<TimeRange> = copies.map(|it| it.0).collect();
            !ranges.is_empty() && gateway.is_none_or(|own| covers(ranges, own.range, self.range))
        };
        has_copy(None) && labels.iter().map(Some).all(has_copy)
    }

    /// Whether a store that has never answered is presumably like the others. Only a hashring can have any number of members.
    fn is_one_group(&self) -> bool {
        let components: BTreeSet<&str> = self.known().map(|it| it.component.as_str()).collect();
        let is_divisible = self.stores.len().is_multiple_of(self.replication_factor);
        components.len() == 1 && (is_divisible || components.contains("receive"))
    }

    fn known(&self) -> impl Iterator<Item = &Advertised> {
        self.stores.iter().filter_map(|store| store.advertised.as_deref())
    }

    /// Its label sets without the replica labels.
    fn kept(&self, store: &Advertised) -> BTreeSet<Labels> {
        let is_kept = |name: &str| !self.replica_labels.iter().any(|label| label == name);
        store.label_sets.iter().map(|set| set.retain(is_kept)).collect()
    }
}

/// Whether `ranges` together have the times of `failed` that are `read`. The end of a gateway's range is exclusive.
fn covers(mut ranges: Vec<TimeRange>, failed: TimeRange, read: TimeRange) -> bool {
    ranges.retain(|it| it.start_ms < failed.end_ms && failed.start_ms < it.end_ms);
    ranges.sort_by_key(|it| it.start_ms);
    let mut next_ms = read.start_ms.max(failed.start_ms);
    let last_ms = read.end_ms.min(failed.end_ms.saturating_sub(GATEWAY_LAG_MS));
    for range in ranges {
        if range.start_ms > next_ms {
            break;
        }
        if range.end_ms > last_ms {
            return true;
        }
        next_ms = next_ms.max(range.end_ms);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A store is `component:cluster:replica`, or `?` if it has never answered. With `!` before it, it is unavailable.
    fn is_complete(kind: SourceType, factor: usize, replica_labels: &[String], all: &str) -> bool {
        let store = |text: &str| {
            let fields: Vec<&str> = text.trim_start_matches('!').split(':').collect();
            let advertised = (fields.len() == 3).then(|| Advertised {
                label_sets: vec![Labels::from_pairs([("c", fields[1]), ("r", fields[2])])],
                range: TimeRange::ALL,
                component: fields[0].to_owned(),
                apis: vec![],
                received_ms: 0,
            });
            let presence =
                if text.starts_with('!') { Presence::Unavailable } else { Presence::Answered };
            Store { discovered: Labels::empty(), advertised: advertised.map(Arc::new), presence }
        };
        let stores = all.split(' ').map(store).collect();
        let redundancy = Redundancy {
            kind,
            replica_labels,
            replication_factor: factor,
            range: TimeRange::ALL,
            stores,
        };
        all.split(' ').enumerate().all(|(i, it)| !it.starts_with('!') || redundancy.is_replaced(i))
    }

    #[test]
    fn only_replicas_and_declared_copies_replace_a_thanos_store() {
        // Whether the result is complete if replicas are merged, and if they are not.
        for (factor, stores, expected) in [
            (1, "!sidecar:a:0 sidecar:a:1", [true, false]),
            (1, "!rule:a:0 rule:a:1", [true, false]),
            (1, "!sidecar:a:0 rule:a:1 store:a:1 sidecar:b:1 sidecar:a:0", [false, false]),
            (1, "!? sidecar:a:1", [false, false]),
            (1, "!receive:a:0 receive:a:1 receive:a:2", [false, false]),
            (1, "!store:a:0 store:a:0 store:a:1", [false, false]),
            (2, "!receive:a:0 receive:a:1 receive:a:2", [true, false]),
            (2, "!receive:a:0 !receive:a:1 receive:a:2", [false, false]),
            (2, "!receive:a:0 !? receive:a:2", [false, false]),
            (2, "!? receive:a:1 receive:a:2", [true, false]),
            (3, "!receive:a:0 !receive:a:1 receive:a:2 receive:a:3", [true, false]),
            (2, "!store:a:0 store:a:0", [true, true]),
            (2, "!? store:a:0", [true, true]),
            (2, "!store:a:0 store:a:0 !store:b:0 store:b:0", [true, true]),
            (2, "!store:b:0 store:a:0 store:a:0 sidecar:b:0", [false, false]),
            (2, "!sidecar:a:0 store:a:0 store:a:0", [false, false]),
            (2, "!? store:a:0 store:a:0", [false, false]),
            (2, "!? sidecar:b:0 store:a:0 store:a:0", [false, false]),
        ] {
            let complete = [vec!["r".to_owned()], vec![]]
                .map(|labels| is_complete(SourceType::ThanosStore, factor, &labels, stores));
            assert_eq!(complete, expected, "{factor}: {stores}");
        }
    }

    #[test]
    fn gateways_must_cover_the_times_that_are_read_from_a_failed_one() {
        let hours = |(start, end): (i64, i64)| TimeRange::new(start * 3_600_000, end * 3_600_000);
        for (working, read, expected) in [
            (vec![(0, 100)], (-50, 150), true),
            (vec![(0, 98)], (0, 100), true),
            (vec![(0, 90)], (0, 100), false),
            (vec![(0, 90)], (101, 102), false),
            (vec![(0, 90)], (0, 80), true),
            (vec![(75, 100)], (0, 100), false),
            (vec![(75, 100)], (80, 100), true),
            (vec![(50, 100), (0, 50)], (0, 100), true),
            (vec![(60, 100), (0, 50)], (0, 100), false),
        ] {
            let ranges = working.iter().copied().map(hours).collect();
            let is_covered = covers(ranges, hours((0, 100)), hours(read));
            assert_eq!(is_covered, expected, "{working:?} for {read:?}");
        }
    }

    #[test]
    fn servers_of_remote_read_are_replicas_unless_their_labels_differ() {
        for (servers, expected) in [
            ("!? ?", true),
            ("!? :a:1", true),
            ("!:a:0 :a:1 :b:0", true),
            ("!:a:0 !:a:1 :b:0", false),
            ("!? :a:0 :b:0", false),
        ] {
            let complete = is_complete(SourceType::RemoteRead, 1, &["r".to_owned()], servers);
            assert_eq!(complete, expected, "{servers}");
        }
    }
}
