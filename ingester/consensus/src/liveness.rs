//! Heartbeats between nodes, which replace the timers and heartbeats of their groups.
//!
//! ```text
//!  leader's node    ── "replica 1 leads partition 7 in term 3" ──►  follower's node
//!                   ◄── "replica 2 follows it, and has 90 entries committed" ──
//! ```
//!
//! A node has one timer. At each [`INTERVAL`] it sends one heartbeat to every node with which it shares a group, and
//! decides for each replica whether it needs openraft's timers ([`replica`]). A replica without them is *quiescent*, whether
//! or not its group is written to. Heartbeats are not answered, and each repeats the whole state, so there is no wake-up
//! message that could be lost: whatever is not confirmed again returns to openraft's own heartbeats and elections. That
//! also covers nodes of older versions, which ignore these heartbeats and send none.
//!
//! Heartbeats only postpone elections. They are never evidence for a read, a lease or a commit.

pub(crate) mod replica;

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::future::select;
use model::machine::GroupId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteResponse;
use openraft::{Instant as _, RaftMetrics};
use proto::raft::{MemoryPressure, NodeHeartbeat, ReplicaHeartbeat};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::log_writer::DiskLatency;
use crate::network::control::ControlStream;
use crate::replicas::{LocalReplica, Replicas, WeakReplicas};
use crate::term::ElectionTerm;
use crate::transport::{IDLE_INTERVAL, Transport};
use crate::types::{LeaderId, TypeConfig};
use replica::LeaderView;

/// Between two heartbeats of a node.
pub(crate) const INTERVAL: Duration = Duration::from_millis(200);
/// A node whose log sync has been under way for so long confirms none of its replicas.
const SYNC_HANGS_AFTER: Duration = Duration::from_secs(1);

/// The heartbeats of one interval, by receiving node.
type Heartbeats = BTreeMap<u64, NodeHeartbeat>;

/// One pass over the replicas of a node.
struct Round<'a> {
    transport: &'a Transport,
    now: Instant,
    disk_hangs: bool,
    /// The streams to the nodes that share a group with this one; `None` for a node without an address.
    streams: BTreeMap<u64, Option<ControlStream>>,
    heartbeats: Heartbeats,
}

/// Starts the timer of a node. It ends with the node's tasks, or when `replicas` are dropped.
pub(crate) fn start(replicas: &Replicas, transport: &Transport, disk: DiskLatency) {
    let changes = replicas.changes().subscribe();
    let timer = run(replicas.downgrade(), changes, transport.clone(), disk);
    let stopping = transport.tasks().stopping();
    transport.tasks().spawn("raft-liveness", async move {
        select(pin!(timer), pin!(stopping)).await;
    });
}

async fn run(
    replicas: WeakReplicas,
    mut changes: watch::Receiver<()>,
    transport: Transport,
    disk: DiskLatency,
) {
    let mut swept = Instant::now();
    loop {
        changes.mark_unchanged();
        let now = Instant::now();
        if now.duration_since(swept) >= IDLE_INTERVAL {
            transport.close_idle();
            swept = now;
        }
        let mut round = Round {
            transport: &transport,
            now,
            disk_hangs: disk.under_way(now) >= SYNC_HANGS_AFTER,
            streams: BTreeMap::new(),
            heartbeats: Heartbeats::new(),
        };
        let mut needs_timer = false;
        match replicas.upgrade() {
            Some(live) => live.for_each(|id, replica| needs_timer |= round.visit(id, replica)),
            None => return,
        }
        if !needs_timer {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        round.send();
        tokio::time::sleep(INTERVAL).await;
        // After a pause of this process or its machine, silence says nothing about the other nodes.
        if now.elapsed() >= 2 * INTERVAL {
            round.send();
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

impl Round<'_> {
    /// Switches the timers of a replica on or off, and lists it in the heartbeats. Returns whether it needs further
    /// rounds, which the only member of a group does not.
    fn visit(&mut self, id: GroupId, replica: &LocalReplica) -> bool {
        let (is_alone, is_quiescent) = {
            let metrics = replica.raft.metrics();
            let state = metrics.borrow_watched();
            if state.running_state.is_err() || replica.liveness.has_stopped() {
                replica.liveness.stop();
                return false;
            }
            let leads = state.state.is_leader();
            let is_alone = leads
                && state.membership_config.nodes().all(|(member, _)| *member == id.replica)
                && !replica.liveness.is_transferring(state.vote.leader_id);
            let is_quiescent = if is_alone {
                true
            } else if !state.vote.committed {
                false
            } else if leads {
                self.lead(id, replica, &state)
            } else {
                self.follow(id, replica, &state)
            };
            (is_alone, is_quiescent)
        };
        if replica.liveness.is_quiescent() != is_quiescent {
            replica.liveness.set_quiescent(is_quiescent);
            let timers = replica.raft.runtime_config();
            timers.tick(!is_quiescent);
            timers.elect(!is_quiescent);
        }
        !is_alone
    }

    fn lead(
        &mut self,
        id: GroupId,
        replica: &LocalReplica,
        state: &RaftMetrics<TypeConfig>,
    ) -> bool {
        let members = &state.membership_config;
        let followers = || members.nodes().filter(|(member, _)| **member != id.replica);
        let connected = followers().map(|(to, member)| (*to, self.is_connected(member.node)));
        let view = LeaderView {
            leader: state.vote.leader_id,
            voters: members.get_joint_config(),
            followers: connected.collect(),
            committed: committed_count(state),
            acknowledged: state.last_quorum_acked.and_then(|at| instant_before(at.elapsed())),
            disk_hangs: self.disk_hangs,
        };
        let decision = replica.liveness.lead(&view, self.now);
        let replicated = Some(replica.checkpoints.lagging.lead(state, view.committed, self.now));
        if decision.is_listed {
            for (to, member) in followers() {
                let entry = ReplicaHeartbeat { replicated, ..entry(id, *to, state) };
                self.heartbeat_to(member.node).leaders.push(entry);
            }
        }
        decision.is_quiescent
    }

    fn follow(
        &mut self,
        id: GroupId,
        replica: &LocalReplica,
        state: &RaftMetrics<TypeConfig>,
    ) -> bool {
        let leader = state.vote.leader_id;
        if !self.transport.environment().ends_quiescence() && replica.liveness.is_quiescent() {
            replica.liveness.confirm_leader(leader, self.now, || false);
        }
        // An election must not wait for a connection to another voter, or find that it is broken.
        let members = &state.membership_config;
        if members.voter_ids().any(|voter| voter == id.replica) {
            let others = members.voter_ids().filter(|voter| *voter != id.replica);
            for member in others.filter_map(|voter| members.get_node(&voter)) {
                self.stream_to(member.node);
            }
        }
        let decision = replica.liveness.follow(leader, self.now);
        if decision.is_listed
            && !self.disk_hangs
            && let Some(member) = members.get_node(&leader.node_id)
        {
            self.heartbeat_to(member.node).followers.push(entry(id, leader.node_id, state));
        }
        decision.is_quiescent
    }

    /// Whether `node` has accepted this node's stream. Connects if there is none.
    fn is_connected(&mut self, node: u64) -> bool {
        self.stream_to(node).is_some_and(ControlStream::is_established)
    }

    fn stream_to(&mut self, node: u64) -> Option<&ControlStream> {
        let transport = self.transport;
        let open = || transport.to(node).ok().map(|link| link.control());
        self.streams.entry(node).or_insert_with(open).as_ref()
    }

    fn heartbeat_to(&mut self, node: u64) -> &mut NodeHeartbeat {
        self.stream_to(node);
        let cluster = self.transport.cluster();
        let environment = self.transport.environment();
        let empty = || NodeHeartbeat {
            cluster: cluster.clone(),
            memory_pressure: environment.memory_pressure().into(),
            ..NodeHeartbeat::default()
        };
        self.heartbeats.entry(node).or_insert_with(empty)
    }

    fn send(&self) {
        for (node, heartbeat) in &self.heartbeats {
            if let Some(Some(stream)) = self.streams.get(node) {
                stream.send_heartbeat(heartbeat.clone());
            }
        }
    }
}

/// Records what the heartbeat of another node says about the replicas of this one. Entries for a replica that is not
/// here, or has another vote, are ignored: their sender notices that they are not confirmed.
pub(crate) fn receive(replicas: &Replicas, heartbeat: &NodeHeartbeat) {
    if !replicas.is_of_cluster(&heartbeat.cluster) {
        return;
    }
    let now = Instant::now();
    let with_leader = |entry: &ReplicaHeartbeat, leader: LeaderId| {
        let id = GroupId { partition: entry.partition, replica: entry.to };
        let (vote, liveness) =
            replicas.with(id, |replica| (replica.vote(), replica.liveness.clone()))?;
        (vote.committed && vote.leader_id == leader).then_some(liveness)
    };
    for entry in &heartbeat.leaders {
        let leader = LeaderId { term: ElectionTerm(entry.term), node_id: entry.from };
        let sender = GroupId { partition: entry.partition, replica: entry.from };
        if let Some(liveness) = with_leader(entry, leader) {
            liveness.confirm_leader(leader, now, || replicas.has_left(sender));
            replicas.with(GroupId { partition: entry.partition, replica: entry.to }, |replica| {
                replica.checkpoints.lagging.follow(entry.replicated, entry.committed, now);
            });
        }
    }
    for entry in &heartbeat.followers {
        let leader = LeaderId { term: ElectionTerm(entry.term), node_id: entry.to };
        if let Some(liveness) = with_leader(entry, leader) {
            liveness.confirm_follower(leader, entry.from, entry.committed, now);
            let unapplied = entry.applied.map_or(0, |it| entry.committed.saturating_sub(it));
            liveness.note_unapplied(leader, entry.from, unapplied);
            let pressure = heartbeat.memory_pressure();
            if pressure != MemoryPressure::None && is_from_voter(replicas, entry) {
                replicas.environment().follower_lacks_memory(entry.partition, pressure);
            }
        }
    }
}

/// Whether the sender of `entry` is a voter, according to the replica that receives it.
fn is_from_voter(replicas: &Replicas, entry: &ReplicaHeartbeat) -> bool {
    let id = GroupId { partition: entry.partition, replica: entry.to };
    let has_sender = |replica: &LocalReplica| {
        let metrics = replica.raft.metrics();
        metrics.borrow_watched().membership_config.voter_ids().any(|voter| voter == entry.from)
    };
    replicas.with(id, has_sender).unwrap_or_default()
}

impl LocalReplica {
    /// The response to a vote or pre-vote request while heartbeats between nodes confirm the leader. openraft would
    /// grant it, because its own lease expires in an idle group.
    pub(crate) fn vote_rejection(&self) -> Option<VoteResponse<TypeConfig>> {
        let vote = self.vote();
        let has_leader = self.liveness.has_leader(vote.leader_id, Instant::now());
        has_leader.then(|| VoteResponse::new(vote, None, false))
    }
}

fn entry(id: GroupId, to: u64, state: &RaftMetrics<TypeConfig>) -> ReplicaHeartbeat {
    ReplicaHeartbeat {
        partition: id.partition,
        from: id.replica,
        to,
        term: state.vote.leader_id.term.0,
        committed: committed_count(state),
        replicated: None,
        applied: Some(state.last_applied.map_or(0, |last| last.index + 1)),
    }
}

fn committed_count(state: &RaftMetrics<TypeConfig>) -> u64 {
    state.local_committed.map_or(0, |last| last.index + 1)
}

fn instant_before(age: Duration) -> Option<Instant> {
    Instant::now().checked_sub(age)
}
