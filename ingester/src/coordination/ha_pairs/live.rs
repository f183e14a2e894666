//! Which replicas of HA pairs send something, and who has to be elected therefore. Pure: the time is passed in.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use cluster::clock::ClockReading;
use cluster::ha_pairs::{HaElection, HaPair, HaReport, HaSighting};
use model::{TenantId, TimestampMs};
use tokio::time::Instant;

use crate::meta::ha_pairs::{HaElections, PAIRS_MAX};
use crate::partitions::append::FUTURE_MS_MAX;

/// How long a pair has to be silent until it makes room for another one.
const FORGOTTEN_AFTER: Duration = Duration::from_hours(1);

/// The pairs that were heard since this node came to lead.
#[derive(Debug)]
pub(super) struct LiveHaPairs {
    /// Before that it has heard nobody.
    since: Instant,
    pairs: HashMap<HaPair, LivePair>,
}

/// What has to change in the meta group's table.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct HaChanges {
    /// Who is elected.
    pub(super) elections: Vec<(HaPair, HaElection)>,
    /// Pairs that make room, each with the term of its last election.
    pub(super) forgotten: Vec<(HaPair, u64)>,
}

/// A pair with an elected replica.
#[derive(Debug, Clone, Copy)]
struct LivePair {
    /// The term of its election, as far as this node has seen.
    term: u64,
    /// When it was last heard.
    heard_at: Instant,
    /// When its successor was proposed, or it was itself.
    proposed_at: Instant,
    /// The newest sample that is stored.
    newest_ms: Option<TimestampMs>,
}

/// How many pairs there are, and which of them may go.
struct Room<'a> {
    pairs_max: usize,
    by_tenant: BTreeMap<&'a TenantId, usize>,
    total: usize,
    forgettable: Vec<(&'a HaPair, u64)>,
}

impl LiveHaPairs {
    pub(super) fn new(since: Instant) -> Self {
        Self { since, pairs: HashMap::new() }
    }

    /// Notes whom a gateway has heard. Returns who has to be elected because of that.
    pub(super) fn hear(
        &mut self,
        report: &HaReport,
        elections: &HaElections,
        now: ClockReading,
    ) -> HaChanges {
        let (mut changes, mut room) = (HaChanges::default(), None);
        for sighting in &report.sightings {
            let elected = elections.get(&sighting.pair);
            let Some(replica) = self.successor(sighting, elected, report.failover, now.instant)
            else {
                continue;
            };
            let has_room = elected.is_some() || {
                let room =
                    room.get_or_insert_with(|| self.room(report.pairs_max, elections, now.instant));
                room.take(&sighting.pair.tenant, &mut changes.forgotten)
            };
            if !has_room {
                continue;
            }
            // Without any word of the samples that are there, all that could be there count.
            let latest_ms = now.ms.saturating_add(FUTURE_MS_MAX);
            let newest_ms = self.pairs.get(&sighting.pair).and_then(|live| live.newest_ms);
            let covered_ms = newest_ms.map_or(latest_ms, |newest_ms| newest_ms.min(latest_ms));
            let election = HaElection {
                replica,
                term: elected.map_or(1, |election| election.term + 1),
                since_ms: now.ms,
                covered_ms: elected.map(|_| covered_ms),
            };
            changes.elections.push((sighting.pair.clone(), election));
        }
        for (pair, _) in &changes.forgotten {
            self.pairs.remove(pair);
        }
        for (pair, HaElection { term, .. }) in &changes.elections {
            let (term, heard_at, proposed_at) = (*term, now.instant, now.instant);
            let elected = LivePair { term, heard_at, proposed_at, newest_ms: None };
            self.pairs.entry(pair.clone()).or_insert(elected).proposed_at = proposed_at;
        }
        changes
    }

    /// For how long nobody has heard the elected replica of a pair, and the newest sample that is stored.
    pub(super) fn status(
        &self,
        pair: &HaPair,
        term: u64,
        now: Instant,
    ) -> (Duration, Option<TimestampMs>) {
        let live = self.pairs.get(pair);
        let heard_at = live.map_or(self.since, |live| live.heard_at_in(term));
        (now.saturating_duration_since(heard_at), live.and_then(|live| live.newest_ms))
    }

    /// The replica that has to take over from the elected one, if any has.
    fn successor(
        &mut self,
        sighting: &HaSighting,
        elected: Option<&HaElection>,
        failover: Duration,
        now: Instant,
    ) -> Option<Arc<str>> {
        let HaSighting { pair, replicas, newest_ms } = sighting;
        let latest = replicas.iter().min_by_key(|replica| replica.ago)?;
        let Some(elected) = elected else { return Some(Arc::clone(&latest.name)) };
        let (term, heard_at, proposed_at) = (elected.term, self.since, self.since);
        let unheard = LivePair { term, heard_at, proposed_at, newest_ms: None };
        let live = self.pairs.entry(pair.clone()).or_insert(unheard);
        (live.heard_at, live.term) = (live.heard_at_in(term), term);
        live.newest_ms = live.newest_ms.max(*newest_ms);
        let own = replicas.iter().filter(|replica| replica.name == elected.replica);
        for heard_at in own.filter_map(|replica| now.checked_sub(replica.ago)) {
            live.heard_at = live.heard_at.max(heard_at);
        }
        let is_silent = now.saturating_duration_since(live.heard_at) >= failover;
        let takes_over = latest.name != elected.replica && latest.ago < failover;
        (is_silent && takes_over).then(|| Arc::clone(&latest.name))
    }

    fn room<'a>(&self, pairs_max: u32, elections: &'a HaElections, now: Instant) -> Room<'a> {
        let mut by_tenant = BTreeMap::<&TenantId, usize>::new();
        for pair in elections.keys() {
            *by_tenant.entry(&pair.tenant).or_default() += 1;
        }
        let is_forgotten = |(pair, election): &(&HaPair, &HaElection)| {
            self.status(pair, election.term, now).0 >= FORGOTTEN_AFTER
        };
        let silent = elections.iter().filter(is_forgotten);
        Room {
            pairs_max: if pairs_max == 0 { PAIRS_MAX } else { pairs_max as usize },
            by_tenant,
            total: elections.len(),
            forgettable: silent.map(|(pair, election)| (pair, election.term)).collect(),
        }
    }
}

impl LivePair {
    /// When the replica was last heard that was elected in `term`: if that is news, when it was proposed.
    const fn heard_at_in(&self, term: u64) -> Instant {
        if self.term == term { self.heard_at } else { self.proposed_at }
    }
}

impl HaChanges {
    pub(super) const fn is_empty(&self) -> bool {
        self.elections.is_empty()
    }
}

impl<'a> Room<'a> {
    /// Takes room for another pair of a tenant, if there is some, or one can be forgotten.
    fn take(&mut self, tenant: &'a TenantId, forgotten: &mut Vec<(HaPair, u64)>) -> bool {
        let own = self.by_tenant.get(tenant).copied().unwrap_or(0);
        let is_full = own >= self.pairs_max;
        if is_full || self.total >= PAIRS_MAX {
            let may_go = |(pair, _): &(&HaPair, u64)| !is_full || pair.tenant == *tenant;
            let Some(at) = self.forgettable.iter().position(may_go) else { return false };
            let (pair, term) = self.forgettable.swap_remove(at);
            forgotten.push((pair.clone(), term));
            self.total -= 1;
            if let Some(count) = self.by_tenant.get_mut(&pair.tenant) {
                *count -= 1;
            }
        }
        *self.by_tenant.entry(tenant).or_default() += 1;
        self.total += 1;
        true
    }
}

#[cfg(test)]
mod tests;
