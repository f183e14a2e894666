//! Checks that the requests which deduplication discards are duplicates. It does no I/O, and the time is passed in.
//!
//! One discarded request is decoded per [`INTERVAL`]. A few of its series wait until the elected replica has had a scrape interval
//! to send them too. That time is measured in stored timestamps, so lag and clock skew do not matter. Then the partitions are
//! [probed](cluster::Destination::PROBE_MS), because the elected replica may write through other gateways.
//!
//! A request counts as lost if none of these series is stored. A healthy standby can have such requests, for example if it scrapes
//! itself. They are ignored if other requests with the same external labels are duplicates, unless their series were stored before.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use chassis::limits::TenantLimits;
use cluster::ha_pairs::HaPair;
use model::labels::METRIC_NAME;
use model::recent_map::RecentMap;
use model::{Labels, TenantId, TimestampMs};
use tokio::time::Instant;

use super::contents::{RequestSenders, RequestSeries, SentSeries};
use super::{HaSender, HeldRequest};
use crate::warnings::{Warning, WarningKind};

/// The minimum time between two decoded requests.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// The elected replica's sample may be this far from the standby's, even with a shorter scrape interval.
const DISTANCE_MS_MIN: i64 = 10_000;
/// The same distance if the scrape interval is unknown. It applies in both directions, so it covers intervals of five minutes.
const DISTANCE_MS_MAX: i64 = 180_000;
/// Waiting requests of a standby.
const PENDING_MAX: usize = 64;
/// Results that are kept of a standby.
const RESULTS_MAX: usize = 16;
/// Lost requests among those results that cause a warning.
const LOST_MIN: usize = 3;
/// A standby is forgotten this long after its last decoded request. With [`INTERVAL`], this bounds their number.
const FORGOTTEN_AFTER: Duration = Duration::from_hours(2);
/// How long a rate limit explains missing samples.
const LIMITED_FOR: Duration = Duration::from_mins(10);
/// The size of a generation of jobs or tenants.
const RECENT_BYTES_MAX: usize = 64 << 10;

/// The state of the audit. One for the whole gateway.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    hasher: RandomState,
    round: u64,
    offered: u64,
    candidate: Option<(Priority, HaSender, HeldRequest)>,
    standbys: HashMap<(HaPair, Arc<str>), Standby>,
    /// The round in which a request that began with each job was last decoded.
    job_rounds: RecentMap<u64, RECENT_BYTES_MAX>,
    /// When each tenant last exceeded its rate limit.
    limited_at: RecentMap<Instant, RECENT_BYTES_MAX>,
    next_stored_check: Option<Instant>,
}

/// The lowest value is decoded. Standbys and their jobs take turns, so that no large or regular sender hides another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    /// Standbys with lost requests get every second round, so that their warning does not expire among many pairs.
    is_routine: bool,
    standby_round: u64,
    job_round: u64,
    random: u64,
}

#[derive(Debug, Default)]
struct Standby {
    round: u64,
    decoded_at: Option<Instant>,
    pending: Vec<Comparison>,
    /// Each with the [common labels](Comparison::common_labels) of its request.
    results: VecDeque<(Presence, BTreeSet<u64>)>,
}

/// Series of a discarded request that are compared with the stored ones.
#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) series: Vec<SentSeries>,
    /// The elected replica's samples are expected within this distance.
    pub(crate) distance_ms: i64,
}

/// The result of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// At least one series is being stored.
    Stored,
    /// The elected replica has sent some of the series, but no longer does.
    Stopped,
    /// The elected replica has sent none of them, or the tenant's rate limit may have stopped them.
    Absent,
}

impl Audit {
    /// Considers a discarded request for the next round. Returns whether it is the first one.
    pub(crate) fn offer(&mut self, sender: &HaSender, request: &HeldRequest) -> bool {
        self.offered += 1;
        let standby = self.standbys.get(&standby_key(sender));
        let is_suspect = standby.is_some_and(|it| it.lost_requests() > 0);
        let priority = Priority {
            is_routine: !(is_suspect && self.round.is_multiple_of(2)),
            standby_round: standby.map_or(0, |it| it.round),
            job_round: self.job_rounds.get(self.job_key(sender)).copied().unwrap_or(0),
            random: self.hasher.hash_one(self.offered),
        };
        let is_first = self.candidate.is_none();
        if self.candidate.as_ref().is_none_or(|(best, ..)| priority < *best) {
            self.candidate = Some((priority, sender.clone(), request.clone()));
        }
        is_first
    }

    /// Ends a round, and returns the request to decode.
    pub(crate) fn take(&mut self, now: Instant) -> Option<(HaSender, HeldRequest)> {
        let (_, sender, request) = self.candidate.take()?;
        self.round += 1;
        let job = self.job_key(&sender);
        self.job_rounds.insert(job, self.round, 0);
        self.standbys.retain(|_, it| it.decoded_at.is_some_and(|at| now < at + FORGOTTEN_AFTER));
        let standby = self.standbys.entry(standby_key(&sender)).or_default();
        standby.round = self.round;
        standby.decoded_at = Some(now);
        Some((sender, request))
    }

    /// Adds the series of a decoded request. Returns the comparisons that are due, given the pair's newest stored sample.
    pub(crate) fn add(
        &mut self,
        sender: &HaSender,
        request: &RequestSeries,
        stored_ms: Option<TimestampMs>,
        now: Instant,
    ) -> Vec<Comparison> {
        let limited_at = self.limited_at.get(self.hasher.hash_one(&sender.pair.tenant));
        let Some(standby) = self.standbys.get_mut(&standby_key(sender)) else { return Vec::new() };
        if limited_at.is_some_and(|at| now < *at + LIMITED_FOR) {
            standby.pending.clear();
            return Vec::new();
        }
        for pending in &mut standby.pending {
            let intervals = pending.series.iter().filter_map(|series| request.interval_ms(series));
            if let Some(interval_ms) = intervals.max() {
                pending.distance_ms = interval_ms.clamp(DISTANCE_MS_MIN, pending.distance_ms);
            }
        }
        let due = standby.pending.extract_if(.., |it| it.is_due(stored_ms)).collect();
        let series = request.select();
        if !series.is_empty() && standby.pending.len() < PENDING_MAX {
            standby.pending.push(Comparison { series, distance_ms: DISTANCE_MS_MAX });
        }
        due
    }

    /// Records the result of a comparison. Returns whether it calls for a warning.
    pub(crate) fn record(
        &mut self,
        sender: &HaSender,
        comparison: &Comparison,
        presence: Presence,
    ) -> bool {
        let Some(standby) = self.standbys.get_mut(&standby_key(sender)) else { return false };
        let labels = comparison.common_labels(&self.hasher);
        let is_lost = standby.is_lost(presence, &labels);
        standby.results.push_front((presence, labels));
        standby.results.truncate(RESULTS_MAX);
        is_lost && standby.lost_requests() >= LOST_MIN
    }

    /// Records that a request of `tenant` has exceeded its rate limit.
    pub(crate) fn note_limited(&mut self, tenant: &TenantId, now: Instant) {
        self.limited_at.insert(self.hasher.hash_one(tenant), now, 0);
    }

    /// Whether to check the senders of a stored request. The requests of a relay may never begin with a standby.
    pub(crate) fn begin_stored_check(&mut self, now: Instant) -> bool {
        let is_due = self.next_stored_check.is_none_or(|at| at <= now);
        if is_due {
            // Senders flush every five seconds too, so a fixed pause would always select the same one.
            self.next_stored_check = Some(now + chassis::jitter::spread(INTERVAL));
        }
        is_due
    }

    fn job_key(&self, sender: &HaSender) -> u64 {
        self.hasher.hash_one((&sender.pair, &sender.replica, sender.job_hash))
    }
}

impl Standby {
    fn is_lost(&self, presence: Presence, labels: &BTreeSet<u64>) -> bool {
        let mut duplicates = self.results.iter().filter(|(it, _)| *it == Presence::Stored);
        match presence {
            Presence::Stored => false,
            Presence::Stopped => true,
            Presence::Absent => !duplicates.any(|(_, common)| common.is_subset(labels)),
        }
    }

    fn lost_requests(&self) -> usize {
        self.results.iter().filter(|(presence, labels)| self.is_lost(*presence, labels)).count()
    }
}

impl Comparison {
    fn is_due(&self, stored_ms: Option<TimestampMs>) -> bool {
        let newest_ms = self.series.iter().map(|series| series.timestamp_ms).max();
        newest_ms.map(|ms| ms.saturating_add(self.distance_ms)) <= stored_ms
    }

    /// Hashes of the labels that all series share and that may be external labels, which identify a sender.
    fn common_labels(&self, hasher: &RandomState) -> BTreeSet<u64> {
        let mut common = BTreeSet::new();
        let Some(first) = self.series.first() else { return common };
        for (name, value) in first.labels.iter() {
            let names_target = [
                METRIC_NAME,
                "job",
                "instance",
                "namespace",
                "service",
                "endpoint",
                "pod",
                "container",
            ]
            .contains(&name);
            if !names_target && self.series.iter().all(|series| series.label(name) == value) {
                common.insert(hasher.hash_one((name, value)));
            }
        }
        // Equal rule results do not show that two senders scrape the same targets.
        if !first.has_target() {
            common.insert(hasher.hash_one(("instance", "")));
        }
        common
    }
}

fn standby_key(sender: &HaSender) -> (HaPair, Arc<str>) {
    (sender.pair.clone(), Arc::clone(&sender.replica))
}

/// The warning about a standby whose series the elected replica does not send.
pub(crate) fn distinct_series(
    sender: &HaSender,
    limits: &TenantLimits,
    example: &Labels,
) -> Warning {
    let text = format!(
        "HA deduplication drops series of replica `{:.100}` that the elected replica of HA cluster `{:.100}` does not send, \
         such as {:.300}; several shards or Kubernetes clusters probably share that value of the label `{}`; give each pair its \
         own value, for example with the Prometheus Operator's external label `cluster: NAME-$(SHARD)` and \
         --ha-tracker.cluster=cluster",
        sender.replica,
        sender.pair.cluster,
        example.to_string(),
        limits.ha_cluster_label
    );
    Warning { kind: WarningKind::HaSeriesDropped, text }
}

/// The warning about a request with the series of several senders.
pub(crate) fn mixed_senders(senders: &RequestSenders, limits: &TenantLimits) -> Warning {
    let text = format!(
        "HA deduplication drops or duplicates series, because it treats a request like its first series, but the series of one \
         request differ in the labels `{}` or `{}`, such as {}; if a relay such as vmagent mixes senders, let each replica write directly or \
         through its own relay; if scraped series have these labels, choose others with --ha-tracker.replica and \
         --ha-tracker.cluster",
        limits.ha_replica_label,
        limits.ha_cluster_label,
        senders.examples()
    );
    Warning { kind: WarningKind::HaSeriesDropped, text }
}

#[cfg(test)]
mod tests;
