//! Routes the frames of a request: one batch per node, then each failed frame separately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::join_all;
use model::PartitionId;
use tokio::time::Instant;

use super::outages::Delivery;
use super::{PartitionRouter, no_leader};
use crate::client::node::{AppendOutcome, IngesterNode, NodeError};
use crate::client::reads::Consistency;
use crate::client::{AppendAck, Destination};
use crate::topology::Topology;

/// The frames for one node.
#[derive(Debug, Default)]
struct NodeBatch {
    /// The position of each frame in the request.
    positions: Vec<usize>,
    frames: Vec<(Destination, Bytes)>,
}

impl PartitionRouter {
    /// Appends each frame at the leader of its partition, and returns the outcomes in the order of the frames.
    pub(in crate::client) async fn append_all(
        &self,
        frames: Vec<(Destination, Bytes)>,
    ) -> Vec<AppendOutcome> {
        if let Err(refusal) = self.nodes.check_not_removed() {
            return frames.iter().map(|_| Err(refusal.clone())).collect();
        }
        let topology = self.topology.current();
        let mut batches = BTreeMap::<Option<u64>, NodeBatch>::new();
        for (position, (to, frame)) in frames.into_iter().enumerate() {
            let node = self.candidate(to.partition, &topology, Consistency::Strong, 0);
            // Alone, so that it is refused or probes, and delays no batch.
            let node = node.filter(|_| !self.outages.is_lost(to.partition, &topology));
            if let Some(node) = node {
                self.nodes.count_write(node, frame.len(), &topology);
            }
            let batch = batches.entry(node).or_default();
            batch.positions.push(position);
            batch.frames.push((to, frame));
        }
        let appends =
            batches.into_iter().map(|(node, batch)| self.append_batch(node, batch, &topology));
        let mut outcomes: Vec<_> = join_all(appends).await.into_iter().flatten().collect();
        outcomes.sort_unstable_by_key(|(position, _)| *position);
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }

    /// The outcomes of a batch by position, after all retries.
    async fn append_batch(
        &self,
        node: Option<u64>,
        NodeBatch { positions, frames }: NodeBatch,
        topology: &Topology,
    ) -> Vec<(usize, AppendOutcome)> {
        let attempted = match node {
            Some(node) if frames.len() > 1 => self.attempt(node, &frames, topology).await,
            _ => Vec::new(),
        };
        let is_retry = node.is_none() || frames.len() > 1;
        let mut attempted = attempted.into_iter();
        let (mut outcomes, mut retries) = (Vec::with_capacity(frames.len()), Vec::new());
        for (position, (to, frame)) in positions.into_iter().zip(frames) {
            match attempted.next().flatten() {
                Some(outcome) => outcomes.push((position, outcome)),
                None => {
                    retries.push(async move { (position, self.append(to, frame, is_retry).await) });
                }
            }
        }
        outcomes.extend(join_all(retries).await);
        outcomes
    }

    /// Sends `frames` to node `id` once. A frame without an outcome in the result must be retried.
    async fn attempt(
        &self,
        id: u64,
        frames: &[(Destination, Bytes)],
        topology: &Topology,
    ) -> Vec<Option<AppendOutcome>> {
        let Some(peer) = self.nodes.get(id, topology) else { return Vec::new() };
        let partitions: Vec<PartitionId> = frames.iter().map(|(to, _)| to.partition).collect();
        let started = Instant::now();
        let outcomes = tokio::select! {
            biased;
            outcomes = peer.node.append_all(frames.to_vec()) => outcomes,
            // The node may still lead the other partitions, so its circuit breaker stays closed.
            () = self.overtaken(id, &partitions, topology) => return Vec::new(),
        };
        let is_lost = outcomes.iter().any(|outcome| matches!(outcome, Err(NodeError::Lost(_))));
        if outcomes.iter().any(Result::is_ok) {
            peer.breaker.reset();
        } else if is_lost {
            peer.breaker.trip(Instant::now(), self.topology.current());
        }
        let may_retry = started.elapsed() < self.timeout && (!is_lost || self.budget.spend());
        let settle = |(outcome, partition): (AppendOutcome, PartitionId)| {
            match &outcome {
                Ok(_) => {
                    self.budget.earn();
                    self.outages.note_served(partition);
                }
                Err(NodeError::Lost(_)) if !may_retry => {
                    self.outages.note_failed(&Delivery::new(partition, topology, started));
                }
                Err(NodeError::NotLeader { leader, .. }) => {
                    self.topology.update(|topology| topology.correct(partition, id, *leader));
                }
                Err(_) => {}
            }
            let is_retryable =
                matches!(outcome, Err(NodeError::NotLeader { .. } | NodeError::Lost(_)));
            (!(is_retryable && may_retry)).then_some(outcome)
        };
        outcomes.into_iter().zip(partitions).map(settle).collect()
    }

    /// Appends one frame, with retries until a leader is found. A retry does not wait for a round.
    /// Fails at once during an [outage](super::outages).
    async fn append(
        &self,
        to: Destination,
        frame: Bytes,
        is_retry: bool,
    ) -> Result<AppendAck, NodeError> {
        let delivery = self.outages.admit(to.partition, &self.topology.current());
        let delivery = delivery.ok_or_else(|| NodeError::Final(no_leader(&[to.partition])))?;
        let is_retry = AtomicBool::new(is_retry);
        let call = |node: Arc<dyn IngesterNode>, _| {
            let round_ms =
                if is_retry.swap(true, Ordering::Relaxed) { Some(0) } else { to.round_ms };
            let (to, frame) = (Destination { round_ms, ..to }, frame.clone());
            async move { node.append(to, frame).await }
        };
        let mut routed = self.call(vec![to.partition], Consistency::Strong, &call).await?;
        let Some(ack) = routed.answers.pop() else {
            self.outages.note_failed(&delivery);
            return Err(NodeError::Final(routed.failure()));
        };
        self.outages.note_served(to.partition);
        Ok(ack)
    }
}
