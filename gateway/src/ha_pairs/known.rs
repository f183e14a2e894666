//! What a gateway knows of HA pairs, and what it does with their requests. Pure: the time is passed in.
//!
//! | the replica of a request is | then the request is |
//! |---|---|
//! | elected, and the leader of the meta group has heard of it lately | stored |
//! | elected, but the leader may believe that it is silent | stored once the leader has said that it still is elected |
//! | not elected | acknowledged, and held |
//! | not elected, while a failover is due and cannot be decided | refused, so that its sender keeps it |
//! | of a pair that this gateway does not know | kept waiting until the leader says who is elected |
//!
//! **Held requests** close the gap of a change-over. The elected replica was silent for half a minute, and what the other one
//! has sent meanwhile it will never send again. So as much of that is held as is newer than what is stored, and stored when
//! the other one is elected.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cluster::client::HaPairsError;
use cluster::ha_pairs::{HaElection, HaPair, HaPairStatus, HaReplica, HaSighting};
use model::TimestampMs;
use tokio::time::Instant;

use super::held::HeldRequest;

/// How long the leader may take to answer a report, and a request to wait for that.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The most pairs that a gateway knows; twice what the meta group elects for.
const PAIRS_MAX: usize = 20_000;
/// Replicas of a pair that are listed in one report.
const REPLICAS_MAX: usize = 8;
/// Pairs in one report.
const SIGHTINGS_MAX: usize = 1_000;
/// After so long without a request, a pair is forgotten here.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(10);
/// How long the leader is believed that there is no room for a pair, or that the cluster does not know HA pairs.
const REFUSAL_TIME: Duration = Duration::from_secs(15);
/// Longer than any replica's clock may be ahead of the other one's. Older requests are not needed.
const HELD_TIME_MAX: Duration = Duration::from_mins(5);
/// Samples after the change-over may be this much newer than those before until nobody looks whether they overlap: as far as
/// clocks may differ.
const OVERLAP_MS_MAX: i64 = 10 * 60 * 1_000;

/// How long replicas may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HaTimeouts {
    /// Between two reports about a pair.
    pub(crate) update: Duration,
    /// After such a silence another replica takes over.
    pub(crate) failover: Duration,
}

/// The pairs of which this gateway has had requests.
#[derive(Debug)]
pub(super) struct KnownPairs {
    timeouts: HaTimeouts,
    pairs: HashMap<HaPair, KnownPair>,
    held_bytes: usize,
    held_bytes_max: usize,
    /// Until then, the cluster is taken for one that does not know HA pairs.
    unsupported_until: Option<Instant>,
    /// The leader of the meta group has not answered the last report. The elections that are known hold until it does.
    is_leader_away: bool,
}

/// What becomes of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    /// It is stored as it came: the cluster does not know HA pairs.
    StoredUnchanged,
    /// It is stored without its replica label. `covered_ms` is as in [`cluster::Destination`].
    Stored { covered_ms: Option<TimestampMs> },
    /// Another replica is elected.
    Duplicate,
    /// Another replica is elected, but may have stopped. The sender has to retry.
    FailoverPending,
    /// Nobody can say before the next report.
    Waits,
    /// There are too many pairs.
    Refused,
}

/// Another replica of a pair is elected, and what it has sent until then has to be stored after all.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Recovery {
    pub(crate) pair: HaPair,
    /// As in [`cluster::Destination`].
    pub(crate) covered_ms: Option<TimestampMs>,
    /// In the order in which they came.
    pub(crate) requests: VecDeque<HeldRequest>,
}

#[derive(Debug)]
struct KnownPair {
    elected: Option<Elected>,
    /// Replicas that have sent something since the last report, and when.
    heard: Vec<(Arc<str>, Instant)>,
    /// When the last request came, whoever sent it.
    heard_at: Instant,
    reported_at: Option<Instant>,
    /// A request waits for the next report.
    is_awaited: bool,
    /// Until then there is no room for it.
    refused_until: Option<Instant>,
    /// The newest sample that is known to be stored.
    newest_ms: Option<TimestampMs>,
    held: VecDeque<HeldRequest>,
    /// Held requests are being stored. Later ones wait, so that samples come in order.
    is_recovering: bool,
    pending_failover: Option<PendingFailover>,
}

#[derive(Debug)]
struct Elected {
    election: HaElection,
    /// When some gateway had last heard it, as far as the leader knew. Nobody else is elected before this is long ago.
    heard_at: Instant,
}

/// The state of a failover that became due without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PendingFailover {
    /// No leader has answered since.
    AwaitsLeader,
    /// A new leader counts silence from its first call, so only a sighting `after` that shows that the elected replica is alive.
    /// Until then, the backlog of a standby would overflow the held requests.
    AwaitsSighting { after: Instant },
}

impl HaTimeouts {
    /// How long after a word of the elected replica others can be sure that it still is elected.
    fn lease(self) -> Duration {
        self.failover * 3 / 4
    }
}

impl KnownPairs {
    pub(super) fn new(timeouts: HaTimeouts, held_bytes_max: usize) -> Self {
        Self {
            timeouts,
            pairs: HashMap::new(),
            held_bytes: 0,
            held_bytes_max,
            unsupported_until: None,
            is_leader_away: false,
        }
    }

    /// Notes that a replica has sent a request whose first sample is of `timestamp_ms`, and says what becomes of it.
    pub(super) fn decide(
        &mut self,
        pair: &HaPair,
        replica: &Arc<str>,
        timestamp_ms: Option<TimestampMs>,
        now: Instant,
    ) -> Decision {
        if self.unsupported_until.is_some_and(|until| now < until) {
            return Decision::StoredUnchanged;
        }
        if self.pairs.len() >= PAIRS_MAX && !self.pairs.contains_key(pair) {
            // Other tenants may have taken the room. The sender tries again, and loses nothing.
            return Decision::Waits;
        }
        let known = self.pairs.entry(pair.clone()).or_insert_with(|| KnownPair::new(now));
        known.hear(replica, now);
        if known.refused_until.is_some_and(|until| now < until) {
            return Decision::Refused;
        }
        let Some(Elected { election, heard_at }) = &known.elected else {
            known.is_awaited = true;
            return Decision::Waits;
        };
        if election.replica != *replica {
            // Without the leader, requests through other gateways are unknown. A needless retry loses nothing.
            let heard_here = known.heard.iter().find(|(name, _)| *name == election.replica);
            let last_heard = heard_here.map_or(*heard_at, |(_, at)| (*at).max(*heard_at));
            if self.is_leader_away && now >= last_heard + self.timeouts.failover {
                known.pending_failover = Some(PendingFailover::AwaitsLeader);
            }
            return known.standby_decision();
        }
        known.pending_failover = None;
        let is_sure = self.is_leader_away || now < *heard_at + self.timeouts.lease();
        known.is_awaited |= !is_sure;
        if known.is_recovering || !is_sure {
            return Decision::Waits;
        }
        Decision::Stored { covered_ms: covered(election, timestamp_ms) }
    }

    /// What becomes of a request of whose pair the leader says nothing in time: the last election holds that is known here.
    /// `None` if there is none, or requests from before it have not been stored yet.
    pub(super) fn decide_alone(
        &self,
        pair: &HaPair,
        replica: &Arc<str>,
        timestamp_ms: Option<TimestampMs>,
    ) -> Option<Decision> {
        let known = self.pairs.get(pair)?;
        let Elected { election, .. } = known.elected.as_ref()?;
        if election.replica != *replica {
            return Some(known.standby_decision());
        }
        let stored = Decision::Stored { covered_ms: covered(election, timestamp_ms) };
        (!known.is_recovering).then_some(stored)
    }

    /// The election of a pair and its newest stored sample, as far as this gateway knows them.
    pub(super) fn progress(&self, pair: &HaPair) -> Option<(HaElection, Option<TimestampMs>)> {
        let known = self.pairs.get(pair)?;
        Some((known.elected.as_ref()?.election.clone(), known.newest_ms))
    }

    /// Notes the newest sample that the elected replica has brought.
    pub(super) fn note_stored(&mut self, pair: &HaPair, newest_ms: Option<TimestampMs>) {
        if let Some(known) = self.pairs.get_mut(pair) {
            known.newest_ms = known.newest_ms.max(newest_ms);
            self.held_bytes -= known.forget_stored();
        }
    }

    /// Keeps a request that was not stored, if it may be needed and there is room.
    pub(super) fn hold(&mut self, pair: &HaPair, request: HeldRequest, now: Instant) {
        let Some(known) = self.pairs.get_mut(pair) else { return };
        self.held_bytes += request.bytes();
        known.held.push_back(request);
        self.held_bytes -= known.forget_stored();
        let oldest = now.checked_sub(HELD_TIME_MAX);
        while let Some(first) = known.held.front()
            && (self.held_bytes > self.held_bytes_max || Some(first.came_at) < oldest)
        {
            self.held_bytes -= first.bytes();
            known.held.pop_front();
        }
    }

    /// What the leader has to hear now.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<HaSighting> {
        let (timeouts, mut freed) = (self.timeouts, 0);
        self.pairs.retain(|_, known| {
            // What there is no room for makes none for others, either.
            let time = if known.elected.is_some() { FORGOTTEN_AFTER } else { REFUSAL_TIME };
            let stays = now < known.heard_at + time || known.is_recovering;
            freed += if stays { 0 } else { known.held_bytes() };
            stays
        });
        self.held_bytes -= freed;
        let due = self.pairs.iter().filter(|(_, known)| known.is_due(timeouts, now));
        due.take(SIGHTINGS_MAX).map(|(pair, known)| known.sighting(pair, now)).collect()
    }

    /// Takes over what the leader has answered to a report that was sent at `sent_at`. Returns the pairs of which another
    /// replica is elected.
    pub(super) fn learn(
        &mut self,
        sightings: &[HaSighting],
        answers: Vec<Option<HaPairStatus>>,
        sent_at: Instant,
    ) -> Vec<Recovery> {
        (self.unsupported_until, self.is_leader_away) = (None, false);
        let mut recoveries = Vec::new();
        for (HaSighting { pair, .. }, answer) in sightings.iter().zip(answers) {
            let Some(known) = self.pairs.get_mut(pair) else { continue };
            known.told(sent_at);
            let Some(status) = answer else {
                known.refused_until = Some(sent_at + REFUSAL_TIME);
                continue;
            };
            known.newest_ms = known.newest_ms.max(status.newest_ms);
            if let Some(requests) = known.follow(status, sent_at) {
                let bytes: usize = requests.iter().map(HeldRequest::bytes).sum();
                self.held_bytes -= bytes;
                let elected = known.elected.as_ref();
                let covered_ms = elected.and_then(|elected| elected.election.covered_ms);
                recoveries.push(Recovery { pair: pair.clone(), covered_ms, requests });
            }
            self.held_bytes -= known.forget_stored();
        }
        recoveries
    }

    /// Nobody has answered a report.
    pub(super) fn learn_error(&mut self, error: &HaPairsError, now: Instant) {
        match error {
            HaPairsError::Away(_) => {
                self.is_leader_away = true;
                for known in self.pairs.values_mut() {
                    known.pending_failover =
                        known.pending_failover.and(Some(PendingFailover::AwaitsLeader));
                }
            }
            HaPairsError::Unsupported(_) => self.unsupported_until = Some(now + REFUSAL_TIME),
        }
    }

    /// All held requests of a pair are stored, or cannot be.
    pub(super) fn end_recovery(&mut self, pair: &HaPair) {
        if let Some(known) = self.pairs.get_mut(pair) {
            known.is_recovering = false;
        }
    }

    /// Bytes of all requests that are held.
    pub(super) const fn held_bytes(&self) -> usize {
        self.held_bytes
    }
}

impl KnownPair {
    const fn new(now: Instant) -> Self {
        Self {
            elected: None,
            heard: Vec::new(),
            heard_at: now,
            reported_at: None,
            is_awaited: false,
            refused_until: None,
            newest_ms: None,
            held: VecDeque::new(),
            is_recovering: false,
            pending_failover: None,
        }
    }

    const fn standby_decision(&self) -> Decision {
        if self.pending_failover.is_some() {
            Decision::FailoverPending
        } else {
            Decision::Duplicate
        }
    }

    fn hear(&mut self, replica: &Arc<str>, now: Instant) {
        self.heard_at = now;
        if let Some((_, at)) = self.heard.iter_mut().find(|(known, _)| known == replica) {
            *at = now;
        } else if self.heard.len() < REPLICAS_MAX {
            self.heard.push((Arc::clone(replica), now));
        }
    }

    /// Whether there is something to tell: somebody waits, the last report is old, or the elected replica has been silent for
    /// so long that another one may take over.
    fn is_due(&self, timeouts: HaTimeouts, now: Instant) -> bool {
        if self.heard.is_empty() {
            return false;
        }
        let is_over = |since: Instant, time| now.saturating_duration_since(since) >= time;
        let is_elected = |elected: &Elected| {
            self.heard.iter().any(|(replica, _)| *replica == elected.election.replica)
        };
        let is_silent = |elected: &Elected| {
            !is_elected(elected) && is_over(elected.heard_at, timeouts.failover)
        };
        self.is_awaited
            || self.pending_failover.is_some()
            || self.reported_at.is_none_or(|reported_at| is_over(reported_at, timeouts.update))
            || self.elected.as_ref().is_some_and(is_silent)
    }

    fn sighting(&self, pair: &HaPair, now: Instant) -> HaSighting {
        let replicas = self.heard.iter().map(|(name, at)| HaReplica {
            name: Arc::clone(name),
            ago: now.saturating_duration_since(*at),
        });
        let newest_ms = self.newest_ms;
        HaSighting { pair: pair.clone(), replicas: replicas.collect(), newest_ms }
    }

    /// The leader knows what had been heard until `sent_at`.
    fn told(&mut self, sent_at: Instant) {
        self.heard.retain(|(_, at)| *at > sent_at);
        (self.reported_at, self.is_awaited, self.refused_until) = (Some(sent_at), false, None);
    }

    /// Takes over who is elected. If that is another replica than before, returns what it has sent until now.
    fn follow(&mut self, status: HaPairStatus, sent_at: Instant) -> Option<VecDeque<HeldRequest>> {
        let HaPairStatus { election, silence, .. } = status;
        let heard_at = sent_at.checked_sub(silence).unwrap_or(sent_at);
        self.pending_failover = match self.pending_failover {
            Some(PendingFailover::AwaitsLeader) => {
                Some(PendingFailover::AwaitsSighting { after: sent_at + ANSWER_TIMEOUT })
            }
            Some(PendingFailover::AwaitsSighting { after }) if heard_at > after => None,
            unchanged => unchanged,
        };
        let before = self.elected.replace(Elected { election, heard_at });
        let Elected { election, .. } = self.elected.as_ref()?;
        let replica = &election.replica;
        if before?.election.replica == *replica {
            return None;
        }
        self.pending_failover = None;
        let (own, others): (VecDeque<_>, _) =
            self.held.drain(..).partition(|request| request.replica == *replica);
        self.held = others;
        self.is_recovering |= !own.is_empty();
        Some(own)
    }

    /// Lets go of the oldest requests, if they are older than what is stored. Returns how many bytes they had.
    fn forget_stored(&mut self) -> usize {
        let (newest_ms, mut bytes) = (self.newest_ms, 0);
        while let Some(first) = self.held.front()
            && first.is_covered(newest_ms)
        {
            bytes += first.bytes();
            self.held.pop_front();
        }
        bytes
    }

    fn held_bytes(&self) -> usize {
        self.held.iter().map(HeldRequest::bytes).sum()
    }
}

/// Up to when other replicas have brought the samples, if a request can have any from then. Its first sample tells that.
fn covered(election: &HaElection, timestamp_ms: Option<TimestampMs>) -> Option<TimestampMs> {
    let covered_ms = election.covered_ms?;
    let is_later = |timestamp_ms| timestamp_ms > covered_ms.saturating_add(OVERLAP_MS_MAX);
    (!timestamp_ms.is_some_and(is_later)).then_some(covered_ms)
}

#[cfg(test)]
mod tests;
