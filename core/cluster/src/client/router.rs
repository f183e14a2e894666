//! Routes calls to the nodes that lead the partitions, while leaders change and nodes are lost.
//!
//! ```text
//!  partitions ─► by node ─► all nodes at once ─► answers
//!     ▲                            │
//!     └────── retry ◄──────────────┘  not the leader: call the one that it names
//!                                     lost: open its circuit breaker, call another replica
//!                                     silent: wait, and ask the others who leads
//! ```

mod append;
pub(super) mod outages;
mod rounds;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{FutureExt, join_all};
use model::{Failure, FailureKind, PartitionId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::fan_out::{CallTarget, FanOut, NodeCall};
use super::leader_discovery::{DISCOVERY_INTERVAL, LeaderDiscovery};
use super::node::{IngesterNode, NodeError};
use super::nodes::{Nodes, Peer};
use super::reads::Consistency;
use super::retry::RetryBudget;
use crate::topology::{Topology, TopologyWatch};
use outages::Outages;
use rounds::{PlannedCall, Rounds};

/// The partitions of a call, and the node's answer or refusal.
type CallOutcome<T> = (Vec<PartitionId>, Result<T, NodeError>);

/// Routes calls to partitions.
#[derive(Debug)]
pub(super) struct PartitionRouter {
    topology: TopologyWatch,
    nodes: Nodes,
    budget: RetryBudget,
    discovery: LeaderDiscovery,
    outages: Outages,
    /// How long to look for leaders.
    timeout: Duration,
    /// Executes the calls of reads, in a process with a querier.
    pub(super) fan_out: OnceLock<Arc<dyn FanOut>>,
}

/// The result of a call to some partitions.
#[derive(Debug)]
pub(super) struct Routed<T> {
    /// One answer of each node that was called.
    pub(super) answers: Vec<T>,
    /// Partitions for which no node has answered.
    pub(super) lacking: Vec<PartitionId>,
    /// What the last one said that was called in vain.
    refusal: Option<Failure>,
}

impl<T> Routed<T> {
    /// Why the answers lack some partitions.
    pub(super) fn failure(&self) -> Failure {
        self.refusal.clone().unwrap_or_else(|| no_leader(&self.lacking))
    }
}

impl PartitionRouter {
    pub(super) fn new(topology: TopologyWatch, nodes: Nodes, timeout: Duration) -> Self {
        Self {
            topology,
            nodes,
            budget: RetryBudget::new(),
            discovery: LeaderDiscovery::default(),
            outages: Outages::default(),
            timeout,
            fan_out: OnceLock::new(),
        }
    }

    /// The current view of the cluster.
    pub(super) fn topology(&self) -> Arc<Topology> {
        self.topology.current()
    }

    /// This node, if the process has an ingester.
    pub(super) fn local_id(&self) -> Option<u64> {
        self.nodes.local_id()
    }

    /// Node `id`, if its address is known.
    pub(super) fn node(&self, id: u64) -> Option<Arc<dyn IngesterNode>> {
        self.nodes.get(id, &self.topology()).map(|peer| Arc::clone(&peer.node))
    }

    /// Makes `call` for all of `partitions`: one call a node, unless it has to be retried. So it must be safe to repeat.
    ///
    /// # Errors
    /// With an error that no other node would answer differently.
    pub(super) async fn call<T, F>(
        &self,
        partitions: Vec<PartitionId>,
        consistency: Consistency,
        call: &(impl Fn(Arc<dyn IngesterNode>, Vec<PartitionId>) -> F + Sync),
    ) -> Result<Routed<T>, NodeError>
    where
        T: Send,
        F: Future<Output = Result<T, NodeError>> + Send,
    {
        self.nodes.check_not_removed()?;
        let mut rounds = Rounds::new(self, partitions, consistency);
        while let Some(round) = rounds.next().await {
            let calls = round.into_iter().map(|planned| async move {
                let outcome = match self.nodes.get(planned.node, &planned.topology) {
                    Some(peer) => {
                        let answer = call(Arc::clone(&peer.node), planned.partitions.clone());
                        self.supervise(&planned, &peer, answer).await
                    }
                    None => Err(NodeError::from(no_leader(&planned.partitions))),
                };
                (planned.partitions, outcome)
            });
            for (partitions, outcome) in join_all(calls).await {
                rounds.record(partitions, outcome)?;
            }
        }
        Ok(rounds.routed)
    }

    /// As [`PartitionRouter::call`], but the [`FanOut`] executes each round, if there is one.
    pub(super) async fn read<T, F>(
        self: &Arc<Self>,
        partitions: Vec<PartitionId>,
        consistency: Consistency,
        call: &(impl Fn(Arc<dyn IngesterNode>, Vec<PartitionId>) -> F + Sync),
    ) -> Result<Routed<T>, NodeError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, NodeError>> + Send + 'static,
    {
        let Some(fan_out) = self.fan_out.get() else {
            // Boxed, to keep it out of the type of every read's future.
            return self.call(partitions, consistency, call).boxed().await;
        };
        self.nodes.check_not_removed()?;
        let mut rounds = Rounds::new(self, partitions, consistency);
        while let Some(round) = rounds.next().await {
            let mut calls = Vec::with_capacity(round.len());
            let mut receivers = Vec::with_capacity(round.len());
            for planned in round {
                let (sender, receiver) = oneshot::channel();
                calls.push(self.detach(planned, call, sender));
                receivers.push(receiver);
            }
            fan_out.run(rounds.started, calls).await;
            // In the order of the calls, so that the result does not depend on which one ends first.
            for mut receiver in receivers {
                let (partitions, outcome) = receiver.try_recv().map_err(|_| stopping())?;
                rounds.record(partitions, outcome)?;
            }
        }
        Ok(rounds.routed)
    }

    /// Prepares a call that any task can run.
    fn detach<T, F>(
        self: &Arc<Self>,
        planned: PlannedCall,
        call: &impl Fn(Arc<dyn IngesterNode>, Vec<PartitionId>) -> F,
        sender: oneshot::Sender<CallOutcome<T>>,
    ) -> NodeCall
    where
        T: Send + 'static,
        F: Future<Output = Result<T, NodeError>> + Send + 'static,
    {
        let target = CallTarget {
            node: planned.node,
            is_local: self.nodes.is_local(planned.node),
            partitions: planned.partitions.clone(),
        };
        let peer = self.nodes.get(planned.node, &planned.topology);
        let prepared =
            peer.map(|peer| (call(Arc::clone(&peer.node), planned.partitions.clone()), peer));
        let router = Arc::clone(self);
        let work = async move {
            let outcome = match prepared {
                Some((answer, peer)) => router.supervise(&planned, &peer, answer).await,
                None => Err(NodeError::from(no_leader(&planned.partitions))),
            };
            let refusal = outcome.as_ref().err().cloned().map(NodeError::into_failure);
            // The read may be canceled.
            _ = sender.send((planned.partitions, outcome));
            refusal
        };
        NodeCall { target, work: Box::pin(work) }
    }

    /// Which node to call for which partitions, and the partitions for which there is none now.
    fn choose(
        &self,
        partitions: &[PartitionId],
        topology: &Topology,
        consistency: Consistency,
        round: usize,
    ) -> (Vec<(u64, Vec<PartitionId>)>, Vec<PartitionId>) {
        let (mut together, mut alone) = (BTreeMap::<u64, Vec<PartitionId>>::new(), Vec::new());
        let mut nowhere = Vec::new();
        for id in partitions {
            match self.candidate(*id, topology, consistency, round) {
                None => nowhere.push(*id),
                Some(node) if round == 0 => together.entry(node).or_default().push(*id),
                // Alone, so that a node that does not lead it can name the leader.
                Some(node) => alone.push((node, vec![*id])),
            }
        }
        alone.extend(together);
        (alone, nowhere)
    }

    /// The leader, or else one replica after the other, but none whose circuit breaker is open. Stale reads go to this
    /// node first, if it has a replica, and then to all replicas alike.
    fn candidate(
        &self,
        id: PartitionId,
        topology: &Topology,
        consistency: Consistency,
        round: usize,
    ) -> Option<u64> {
        let place = topology.partition(id)?;
        let first = match consistency {
            Consistency::Strong | Consistency::Lease => place.leader,
            Consistency::Stale if round == 0 => {
                place.nodes.iter().copied().find(|id| self.nodes.is_local(*id))
            }
            // It has refused already, and may do so for a while.
            Consistency::Stale => None,
        };
        let turn = round + if consistency == Consistency::Stale { id.0 as usize } else { 0 };
        let others = place.nodes.iter().cycle().skip(turn % place.nodes.len().max(1));
        let mut candidates = first.into_iter().chain(others.take(place.nodes.len()).copied());
        let now = Instant::now();
        let is_available = |node: &u64| {
            self.nodes.get(*node, topology).is_some_and(|peer| {
                let is_elected = place.leader == Some(*node);
                peer.breaker.lets_through(now)
                    || is_elected && peer.breaker.tripped_before_election(place)
            })
        };
        candidates.find(is_available)
    }

    /// Waits for `answer` until another node takes over. The outcome updates the circuit breaker and the known leader.
    async fn supervise<T, F>(
        &self,
        planned: &PlannedCall,
        peer: &Peer,
        answer: F,
    ) -> Result<T, NodeError>
    where
        T: Send,
        F: Future<Output = Result<T, NodeError>> + Send,
    {
        let id = planned.node;
        let partitions = planned.partitions.as_slice();
        let topology = &*planned.topology;
        let consistency = planned.consistency;
        let outcome = tokio::select! {
            outcome = answer => outcome,
            () = self.overtaken(id, partitions, topology), if consistency != Consistency::Stale => {
                Err(NodeError::Lost(no_leader(partitions)))
            }
        };
        match (&outcome, partitions) {
            (Ok(_), _) => {
                peer.breaker.reset();
                self.budget.earn();
            }
            (Err(NodeError::Lost(_)), _) => {
                peer.breaker.trip(Instant::now(), self.topology.current());
            }
            // Stale reads are not refused because another node leads.
            (Err(NodeError::NotLeader { leader, .. }), [partition])
                if consistency != Consistency::Stale =>
            {
                self.topology.update(|topology| topology.correct(*partition, id, *leader));
            }
            (Err(_), _) => {}
        }
        outcome
    }

    /// Completes when one of `partitions` has a leader that was elected since `before`.
    async fn elected(&self, partitions: &[PartitionId], before: &Topology) {
        let is_elected = |now: &Arc<Topology>| {
            let mut pairs =
                partitions.iter().filter_map(|id| now.partition(*id).zip(before.partition(*id)));
            pairs.any(|(now, before)| now.leader.is_some() && now.term > before.term)
        };
        // It never fails: `self` holds the sender.
        self.topology.subscribe().wait_for(is_elected).await.ok();
    }

    /// Completes when a node other than `id` has been elected leader of one of `partitions` since `before`: then `id` is
    /// not going to answer (see [`LeaderDiscovery`]). After a while it is enough that another one leads: a replica that
    /// was called instead of an unavailable leader can only refuse, and should have by then.
    async fn overtaken(&self, id: u64, partitions: &[PartitionId], before: &Topology) {
        if self.nodes.is_local(id) {
            return std::future::pending().await;
        }
        let asked_at = Instant::now();
        let is_overtaken = |topology: &Topology| {
            let is_late = asked_at.elapsed() >= DISCOVERY_INTERVAL;
            partitions.iter().any(|partition| {
                let (now, before) = (topology.partition(*partition), before.partition(*partition));
                now.zip(before).is_some_and(|(now, before)| {
                    now.leader.is_some_and(|leader| leader != id)
                        && (is_late || now.has_elected_since(before))
                })
            })
        };
        let mut topology = self.topology.subscribe();
        let (discovery, known) = (&self.discovery, &self.topology);
        let discovered = discovery.ask_until(&is_overtaken, id, partitions, known, &self.nodes);
        tokio::select! {
            // It never fails: `self` holds the sender.
            _ = topology.wait_for(|topology| is_overtaken(topology)) => {}
            () = discovered => {}
        }
    }
}

/// The error of a call that was dropped before its end, which happens only when the runtime shuts down.
fn stopping() -> NodeError {
    let text = "the node is stopping; please retry";
    NodeError::Final(Failure::new(FailureKind::Unavailable, "err-varve-stopping", text))
}

pub(super) fn no_leader(partitions: &[PartitionId]) -> Failure {
    let ids: Vec<String> = partitions.iter().map(|id| id.0.to_string()).collect();
    let (word, ids) = (if ids.len() == 1 { "partition" } else { "partitions" }, ids.join(", "));
    let text = format!("no leader of {word} {ids} can be reached; please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text)
}
