//! What heartbeats between nodes have confirmed for one replica, and whether it needs openraft's timers.
//!
//! | | is listed in heartbeats | is quiescent |
//! |---|---|---|
//! | leader | while a quorum responds, its disk and its Raft core work, and it is not transferring leadership | while it is listed, and a quorum and every follower on a connected node confirm it |
//! | follower | while its leader is listed | until its leader has not been listed for an election timeout |
//!
//! A follower on a node that is down keeps no leader awake. One that is connected and does not confirm the leader, or
//! does not know the last commit, does: it may be of an older version, have restarted, or have lost its log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

use super::INTERVAL;
use crate::election::ElectionTimeout;
use crate::lease::QUIET_TIMEOUTS;
use crate::types::LeaderId;

/// How long a heartbeat counts as recent. One may be lost.
const RECENT: Duration = Duration::from_millis(500);
/// Between two checks whether a leader has left the cluster, which search the cluster's table.
const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The longest wait for a follower's node to come back. openraft purges no log during an attempt to replicate it.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The liveness of one run of a replica. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaLiveness(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// openraft's leader lease: how long votes are rejected after the leader was heard.
    lease: Duration,
    state: Mutex<State>,
    /// The followers on nodes that cannot be reached.
    disconnected: watch::Sender<BTreeSet<u64>>,
    has_stopped: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct State {
    is_quiescent: bool,
    /// The newest leader that the replica knows, which may be itself.
    leader: Option<LeaderId>,
    term: Term,
}

/// What is known under one leader.
#[derive(Debug, Default)]
struct Term {
    /// When the leader was last confirmed: to a follower by its heartbeat, to itself by a quorum.
    confirmed: Option<Instant>,
    /// When a follower last found that the leader has not left the cluster.
    member_checked: Option<Instant>,
    /// The rest is the leader's. When its first round was.
    began: Option<Instant>,
    /// The last heartbeat of each follower, and how many entries it knew to be committed.
    followers: BTreeMap<u64, (Instant, u64)>,
    /// The number of committed entries that each follower had yet to apply at that heartbeat; 0 for an older version.
    unapplied: BTreeMap<u64, u64>,
    /// When a quorum last responded, to the node or to openraft.
    quorum: Option<Instant>,
    contact: Contact,
    /// How many entries are committed, and the first round that saw as many.
    committed: Option<(u64, Instant)>,
    /// The oldest and the newest request that openraft has no quorum's response for yet.
    expected: Option<(Instant, Instant)>,
    /// openraft accepts no more writes in this term. If the transfer fails, its election timer ends the term.
    is_transferring: bool,
}

/// Whether a leader reaches a quorum ([`crate::lease`]).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Contact {
    #[default]
    Quorum,
    /// It has lost the quorum, and sends no heartbeats so that another replica is elected.
    Muted,
    /// None was elected, so it sends them again.
    Probing,
}

/// A leader at the time of a round.
#[derive(Debug)]
pub(super) struct LeaderView<'a> {
    pub(super) leader: LeaderId,
    /// One set, or two during a change of members.
    pub(super) voters: &'a [BTreeSet<u64>],
    /// The other members, and whether their nodes are connected.
    pub(super) followers: Vec<(u64, bool)>,
    /// The number of committed entries.
    pub(super) committed: u64,
    /// When openraft sent the last request that a quorum has responded to.
    pub(super) acknowledged: Option<Instant>,
    pub(super) disk_hangs: bool,
}

/// The result of a round for one replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) is_listed: bool,
    pub(super) is_quiescent: bool,
}

impl ReplicaLiveness {
    /// For a replica that runs with `election`.
    pub(crate) fn new(election: ElectionTimeout) -> Self {
        Self(Arc::new(Shared {
            lease: Duration::from_millis(election.range_ms().end),
            state: Mutex::default(),
            disconnected: watch::Sender::default(),
            has_stopped: watch::Sender::default(),
        }))
    }

    /// How long openraft accepts writes after a quorum's response.
    pub(crate) fn lease(&self) -> Duration {
        self.0.lease
    }

    /// After so long, a follower gives up its leader, and a leader its quorum. It exceeds the lease so that the other
    /// followers no longer reject votes by then.
    fn timeout(&self) -> Duration {
        self.0.lease * 4 / 3
    }

    /// What is known under `leader`; `None` if there is a later one.
    fn term(&self, leader: LeaderId) -> Option<MappedMutexGuard<'_, Term>> {
        let mut state = self.0.state.lock();
        if state.leader < Some(leader) {
            (state.leader, state.term) = (Some(leader), Term::default());
        }
        (state.leader == Some(leader)).then(|| MutexGuard::map(state, |state| &mut state.term))
    }

    /// Whether the last round switched its timers off.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.0.state.lock().is_quiescent
    }

    pub(super) fn set_quiescent(&self, is_quiescent: bool) {
        self.0.state.lock().is_quiescent = is_quiescent;
    }

    /// The replica has stopped. Its replication tasks must not wait any longer, because they hold its storage.
    pub(crate) fn stop(&self) {
        self.0.has_stopped.send_replace(true);
        self.set_quiescent(false);
        self.set_disconnected(BTreeSet::new());
    }

    /// Whether it has stopped. openraft's metrics do not show that after a panic of its core.
    pub(super) fn has_stopped(&self) -> bool {
        *self.0.has_stopped.borrow()
    }

    /// Completes when the replica has stopped.
    pub(crate) async fn stopped(&self) {
        // It never fails: `self` holds the sender.
        self.0.has_stopped.subscribe().wait_for(|has_stopped| *has_stopped).await.ok();
    }

    fn set_disconnected(&self, followers: BTreeSet<u64>) {
        if *self.0.disconnected.borrow() != followers {
            self.0.disconnected.send_replace(followers);
        }
    }

    /// Waits, for a limited time, while the node of `follower` cannot be reached. The node's timer tries to connect, so
    /// that not every group has to.
    pub(crate) async fn await_connection(&self, follower: u64) {
        let mut disconnected = self.0.disconnected.subscribe();
        let connected = disconnected.wait_for(|followers| !followers.contains(&follower));
        tokio::time::timeout(RECONNECT_TIMEOUT, connected).await.ok();
    }

    /// A heartbeat lists `leader`, which this replica follows.
    pub(super) fn confirm_leader(
        &self,
        leader: LeaderId,
        now: Instant,
        has_left: impl FnOnce() -> bool,
    ) {
        let checked = self.term(leader).and_then(|term| term.member_checked);
        let is_checked = is_within(checked, MEMBER_CHECK_INTERVAL, now);
        if (is_checked || !has_left())
            && let Some(mut term) = self.term(leader)
        {
            term.member_checked = if is_checked { checked } else { Some(now) };
            term.confirmed = Some(now);
        }
    }

    /// A heartbeat lists `follower` of this replica, which is `leader`.
    pub(super) fn confirm_follower(
        &self,
        leader: LeaderId,
        follower: u64,
        committed: u64,
        now: Instant,
    ) {
        if let Some(mut term) = self.term(leader) {
            term.followers.insert(follower, (now, committed));
        }
    }

    /// Records how many committed entries `follower` has yet to apply.
    pub(super) fn note_unapplied(&self, leader: LeaderId, follower: u64, entries: u64) {
        if let Some(mut term) = self.term(leader) {
            term.unapplied.insert(follower, entries);
        }
    }

    /// The number of committed entries that `follower` of `leader` has yet to apply; 0 without a heartbeat within the lease.
    /// Followers send none to a leader whose disk hangs, which must still find a successor.
    pub(crate) fn unapplied(&self, leader: LeaderId, follower: u64) -> u64 {
        let Some(term) = self.term(leader) else { return 0 };
        let heard = term.followers.get(&follower).map(|(at, _)| *at);
        let entries = term.unapplied.get(&follower).copied();
        entries.filter(|_| is_within(heard, self.0.lease, Instant::now())).unwrap_or(0)
    }

    /// Whether `leader` was confirmed within the lease, so that no other replica may be elected.
    pub(super) fn has_leader(&self, leader: LeaderId, now: Instant) -> bool {
        self.term(leader).is_some_and(|term| is_within(term.confirmed, self.0.lease, now))
    }

    /// When a heartbeat last listed `follower` of `leader`.
    pub(crate) fn last_heartbeat(&self, leader: LeaderId, follower: u64) -> Option<Instant> {
        self.term(leader)?.followers.get(&follower).map(|(at, _)| *at)
    }

    /// When a quorum last responded to `leader`, as of the last round.
    pub(crate) fn last_quorum(&self, leader: LeaderId) -> Option<Instant> {
        self.term(leader)?.quorum
    }

    /// Whether no quorum has responded to `leader` for an election timeout.
    pub(crate) fn has_lost_quorum(&self, leader: LeaderId) -> bool {
        self.term(leader).is_some_and(|term| term.contact != Contact::Quorum)
    }

    /// Whether `leader` must send no heartbeats.
    pub(crate) fn is_muted(&self, leader: LeaderId) -> bool {
        self.term(leader).is_some_and(|term| term.contact == Contact::Muted)
    }

    /// `leader` has begun to transfer its leadership.
    pub(crate) fn begin_transfer(&self, leader: LeaderId) {
        if let Some(mut term) = self.term(leader) {
            term.is_transferring = true;
        }
    }

    /// Whether `leader` needs its election timer to end a transfer.
    pub(super) fn is_transferring(&self, leader: LeaderId) -> bool {
        self.term(leader).is_some_and(|term| term.is_transferring)
    }

    /// The Raft core of `leader` gets a request that it sends to the followers. If no quorum responds, the core may be
    /// blocked, and the node must not confirm it.
    pub(crate) fn expect_response(&self, leader: LeaderId, now: Instant) {
        if let Some(mut term) = self.term(leader) {
            term.expected = Some((term.expected.map_or(now, |(oldest, _)| oldest), now));
        }
    }

    /// A round of a replica that follows `leader`.
    pub(super) fn follow(&self, leader: LeaderId, now: Instant) -> Decision {
        self.set_disconnected(BTreeSet::new());
        let confirmed = self.term(leader).and_then(|term| term.confirmed);
        Decision {
            is_listed: is_within(confirmed, RECENT, now),
            is_quiescent: is_within(confirmed, self.timeout(), now),
        }
    }

    /// A round of a replica that leads.
    pub(super) fn lead(&self, view: &LeaderView<'_>, now: Instant) -> Decision {
        let disconnected = view.followers.iter().filter(|(_, is_connected)| !is_connected);
        self.set_disconnected(disconnected.map(|(follower, _)| *follower).collect());
        let was_quiescent = self.is_quiescent();
        let Some(mut term) = self.term(view.leader) else { return Decision::default() };
        let is_member = |known: &u64| view.followers.iter().any(|(member, _)| member == known);
        term.followers.retain(|known, _| is_member(known));
        term.unapplied.retain(|known, _| is_member(known));
        let heard = view.quorum_time(now, |voter| term.followers.get(&voter).map(|(at, _)| *at));
        let acknowledged = view.quorum_time(now, |_| None).or(view.acknowledged);
        term.quorum = term.quorum.max(heard).max(acknowledged);
        let began = *term.began.get_or_insert(now);
        // openraft's own heartbeats get a round before the quorum counts as lost.
        term.contact = if was_quiescent {
            Contact::Quorum
        } else {
            self.contact(now - term.quorum.unwrap_or(began))
        };
        let is_overdue = term.is_overdue(acknowledged, now);
        let is_voter = view.voters.iter().any(|voters| voters.contains(&view.leader.node_id));
        let is_listed = is_within(term.quorum, self.timeout(), now)
            && is_voter
            && !(is_overdue || view.disk_hangs || term.is_transferring);
        if is_listed {
            term.confirmed = term.quorum;
        }
        let are_current = term.are_followers_current(view, now);
        let is_quiescent = is_listed && are_current && is_within(heard, RECENT, now);
        Decision { is_listed, is_quiescent }
    }

    fn contact(&self, silence: Duration) -> Contact {
        let Some(lost_for) = silence.checked_sub(self.timeout()) else { return Contact::Quorum };
        let period = lost_for.as_millis() / (self.0.lease * QUIET_TIMEOUTS).as_millis();
        if period.is_multiple_of(2) { Contact::Muted } else { Contact::Probing }
    }
}

impl Term {
    /// Whether a request has waited a whole interval for a quorum's response. Forgets those that have one.
    fn is_overdue(&mut self, acknowledged: Option<Instant>, now: Instant) -> bool {
        self.expected = match self.expected {
            Some((_, newest)) if acknowledged >= Some(newest) => None,
            Some((oldest, newest)) if acknowledged >= Some(oldest) => Some((newest, newest)),
            unanswered => unanswered,
        };
        self.expected.is_some_and(|(oldest, _)| now - oldest >= INTERVAL)
    }

    /// Whether no connected follower needs a heartbeat from openraft.
    fn are_followers_current(&mut self, view: &LeaderView<'_>, now: Instant) -> bool {
        self.committed.take_if(|(known, _)| *known != view.committed);
        let (committed, since) = *self.committed.get_or_insert((view.committed, now));
        let mut connected = view.followers.iter().filter(|(_, is_connected)| *is_connected);
        connected.all(|(follower, _)| {
            // In a busy group, every heartbeat is older than the last commit, which the next entry carries.
            let is_current = |(at, known): &(Instant, u64)| {
                now - *at < RECENT && (*known >= committed || *at <= since || since == now)
            };
            self.followers.get(follower).is_some_and(is_current)
        })
    }
}

impl LeaderView<'_> {
    /// The latest time since which a quorum has been `heard`. The leader hears itself `now`.
    fn quorum_time(&self, now: Instant, heard: impl Fn(u64) -> Option<Instant>) -> Option<Instant> {
        let of_majority = |voters: &BTreeSet<u64>| {
            let time = |voter: &u64| {
                if *voter == self.leader.node_id { Some(now) } else { heard(*voter) }
            };
            let mut times: Vec<_> = voters.iter().map(time).collect();
            times.sort_unstable();
            times.into_iter().nth_back(voters.len() / 2).flatten()
        };
        self.voters.iter().map(of_majority).min().flatten()
    }
}

fn is_within(at: Option<Instant>, age_max: Duration, now: Instant) -> bool {
    at.is_some_and(|at| now - at < age_max)
}

#[cfg(test)]
mod tests;
