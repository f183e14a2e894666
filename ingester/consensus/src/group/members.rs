//! Who belongs to a group, and how that changes.
//!
//! A new replica first listens (a learner), and votes only once it has what the others have: so a change
//! never leaves a group with fewer replicas that could carry it on than before.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftServerMetrics;
use openraft::{ChangeMembers, Instant, RaftMetrics, RaftState};

use super::{Group, GroupError, READ_TIMEOUT};
use crate::types::{Member, StoredMembership, TypeConfig};

/// Entries that a learner may lack when it becomes a voter; it gets them within a round or two.
const LAG_MAX: u64 = 64;
/// A replica that was silent for longer does not become a voter or a leader now.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// After so long without an answer, a leader reports a replica as unreachable, or its quorum as lost.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);
/// How long a leader that steps back waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The members of a group, as its newest membership has them, committed or not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The nodes of the replicas that vote, by replica; in a joint membership, of both sides.
    pub voters: BTreeMap<u64, u64>,
    /// The nodes of those that only listen.
    pub learners: BTreeMap<u64, u64>,
    /// Whether a change of the voters is uncommitted or half done.
    pub is_changing: bool,
    /// Whether a majority has still to agree that these are the members.
    pub is_proposed: bool,
}

impl Members {
    pub(crate) fn of(membership: &StoredMembership) -> Self {
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let mut members =
            Self { is_changing: membership.get_joint_config().len() > 1, ..Self::default() };
        for (replica, Member { node }) in membership.nodes() {
            let side =
                if voters.contains(replica) { &mut members.voters } else { &mut members.learners };
            side.insert(*replica, *node);
        }
        members
    }

    /// The `newest` members of a group whose last committed ones are `committed`.
    pub(super) fn after(committed: &StoredMembership, newest: &StoredMembership) -> Self {
        let mut members = Self::of(newest);
        members.is_proposed = newest.log_id() != committed.log_id();
        // openraft adds or removes a single voter without a joint membership.
        members.is_changing |= members.is_proposed && !newest.voter_ids().eq(committed.voter_ids());
        members
    }

    /// Whether nobody but `replica` votes.
    pub fn is_only_voter(&self, replica: u64) -> bool {
        self.voters.len() == 1 && self.voters.contains_key(&replica)
    }

    /// The node of a replica.
    pub fn node(&self, replica: u64) -> Option<u64> {
        self.voters.get(&replica).or_else(|| self.learners.get(&replica)).copied()
    }
}

impl<M: Machine> Group<M> {
    /// Who belongs to the group.
    pub fn members(&self) -> Members {
        let server = self.server_metrics();
        let now = server.borrow_watched();
        Members::after(&now.committed_membership_config, &now.membership_config)
    }

    /// As [`Group::members`], but asks the core: right after a start nothing else knows them.
    pub(super) async fn members_at_start(&self) -> Result<Members, GroupError> {
        let members =
            |state: &RaftState<TypeConfig>| Members::of(state.membership_state.effective());
        self.raft().with_raft_state(members).await.map_err(|fatal| self.stopped(&fatal))
    }

    /// Whether this replica votes. One that only listens has still to get what the others have, and answers no reads,
    /// however old their answers may be.
    pub fn is_voter(&self) -> bool {
        let server = self.server_metrics();
        let now = server.borrow_watched();
        now.membership_config.voter_ids().any(|voter| voter == self.id.replica)
    }

    /// The node of the replica that leads, as far as this one knows.
    pub fn leader_node(&self) -> Option<u64> {
        leader_node(&self.server_metrics().borrow_watched())
    }

    /// Has the replica on `node` listen to this group.
    ///
    /// # Errors
    /// When this replica does not lead, or another change is under way.
    pub async fn add_learner(&self, replica: u64, node: u64) -> Result<(), GroupError> {
        let raft = self.raft();
        self.prepare_change().await;
        let added = raft.add_learner(replica, Member { node }, false).await;
        added.map(|_| ()).map_err(|error| self.unchanged(error))
    }

    /// Has exactly `voters` vote; all of them have to listen already. Those that voted before go on
    /// listening if `keeps_others`, or leave the group.
    ///
    /// # Errors
    /// As [`Group::add_learner`]. The change may be half done then, and is completed by repeating it once it is committed.
    pub async fn set_voters(
        &self,
        voters: BTreeSet<u64>,
        keeps_others: bool,
    ) -> Result<(), GroupError> {
        self.leadership.is_alone.store(false, Ordering::Release);
        let change = ChangeMembers::ReplaceAllVoters(voters);
        self.prepare_change().await;
        let raft = self.raft();
        // A change with two entries needs the lease for the second one, too.
        let changed = pin!(raft.change_membership(change, keeps_others));
        let changed = self.with_heartbeats(changed).await;
        changed.map(|_| ()).map_err(|error| self.unchanged(error))
    }

    /// Has a replica that only listens leave the group.
    ///
    /// # Errors
    /// As [`Group::add_learner`].
    pub async fn remove_learner(&self, learner: u64) -> Result<(), GroupError> {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([learner]));
        self.prepare_change().await;
        let changed = self.raft().change_membership(change, true).await;
        changed.map(|_| ()).map_err(|error| self.unchanged(error))
    }

    /// Whether `replica` answers, and has received and applied nearly all that this leader has. Applying a long log takes
    /// much longer than receiving it.
    pub fn is_caught_up(&self, replica: u64) -> bool {
        let unapplied = self.run.load().liveness.unapplied(self.leader_id(), replica);
        self.silence(replica) <= SILENCE_MAX
            && unapplied <= LAG_MAX
            && has_received(&self.metrics().borrow_watched(), replica)
    }

    /// How long ago `replica` has last answered this leader; one that never has is silent for as long as
    /// this replica leads.
    pub fn silence(&self, replica: u64) -> Duration {
        let since = || self.leadership.since.lock().map_or(Duration::ZERO, |at| at.elapsed());
        self.last_answer(replica).unwrap_or_else(since)
    }

    /// How long ago `replica` has last answered this leader, itself or in its node's heartbeat, if it ever has.
    pub fn last_answer(&self, replica: u64) -> Option<Duration> {
        let metrics = self.metrics();
        let now = metrics.borrow_watched();
        let answered = now.heartbeat.as_ref()?.get(&replica)?.as_ref().map(|at| at.elapsed());
        let listed = self.run.load().liveness.last_heartbeat(now.vote.leader_id, replica);
        answered.into_iter().chain(listed.map(|at| at.elapsed())).min()
    }

    /// Whether this replica leads, and a quorum has answered it recently. A leader that is cut off does not step down.
    pub fn has_quorum(&self) -> bool {
        if !self.leads() {
            return false;
        }
        let acknowledged = self.metrics().borrow_watched().last_quorum_acked;
        let confirmed = self.run.load().liveness.last_quorum(self.leader_id());
        acknowledged.is_some_and(|at| at.elapsed() < UNREACHABLE_AFTER)
            || confirmed.is_some_and(|at| at.elapsed() < UNREACHABLE_AFTER)
            || self.members().is_only_voter(self.id.replica)
    }

    /// The voters that have not answered this leader recently. None unless it has a quorum: otherwise it may be the one
    /// that is cut off.
    pub fn unreachable_voters(&self) -> Vec<u64> {
        if !self.has_quorum() {
            return Vec::new();
        }
        let others =
            self.members().voters.into_keys().filter(|replica| *replica != self.id.replica);
        others.filter(|replica| self.silence(*replica) >= UNREACHABLE_AFTER).collect()
    }

    /// Has the voter lead that lacks least, if there is another one that answers, and waits for it a moment.
    pub async fn transfer_leadership(&self) {
        let others =
            self.members().voters.into_keys().filter(|replica| *replica != self.id.replica);
        let matched = |replica: &u64| {
            let metrics = self.metrics();
            let now = metrics.borrow_watched();
            now.replication.as_ref().and_then(|progress| *progress.get(replica)?)
        };
        let answering = others.filter(|replica| self.silence(*replica) <= SILENCE_MAX);
        if let Some(successor) = answering.max_by_key(|it| (self.is_caught_up(*it), matched(it))) {
            self.transfer_leadership_to(successor).await;
        }
    }

    /// Has `replica` lead, and waits for it a moment. Tells whether this one has stopped leading.
    pub async fn transfer_leadership_to(&self, replica: u64) -> bool {
        // Also if no voter is left to notify, because `replica` is removed meanwhile.
        self.run.load().liveness.begin_transfer(self.leader_id());
        self.replicas.changes().send_replace(());
        if self.raft().trigger().transfer_leader(replica).await.is_err() {
            return false;
        }
        let steps_back = self.wait_until(|now| !now.state.is_leader());
        matches!(tokio::time::timeout(TRANSFER_TIMEOUT, steps_back).await, Ok(Ok(())))
    }

    /// Waits, for a limited time, until openraft accepts a change of members. That needs a lease, and a committed entry
    /// of this leader.
    async fn prepare_change(&self) {
        let has_committed = self.wait_until(|now| {
            !now.state.is_leader()
                || now.local_committed.is_some_and(|last| last.leader_id == now.vote.leader_id)
        });
        tokio::time::timeout(READ_TIMEOUT, has_committed).await.ok();
        self.renew_lease().await;
    }

    fn unchanged(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> GroupError {
        let group = self.id;
        match error {
            RaftError::Fatal(fatal) => self.stopped(&fatal),
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                GroupError::NotLeader { group }
            }
            RaftError::APIError(error) => {
                GroupError::Unchanged { group, reason: error.to_string() }
            }
        }
    }
}

/// The node of the replica that leads.
pub(super) fn leader_node(server: &RaftServerMetrics<TypeConfig>) -> Option<u64> {
    server.membership_config.get_node(&server.current_leader?).map(|member| member.node)
}

fn has_received(now: &RaftMetrics<TypeConfig>, replica: u64) -> bool {
    let matched = now.replication.as_ref().and_then(|progress| *progress.get(&replica)?);
    let next = |index: Option<u64>| index.map_or(0, |index| index + 1);
    let lag = next(now.last_log_index).saturating_sub(next(matched.map(|last| last.index)));
    matched.is_some() && lag <= LAG_MAX
}
