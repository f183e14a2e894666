//! What this node's Raft groups ask it: where other nodes are, who has left, and what there is room for.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use chassis::problems::ProblemHandle;
use cluster::{Leader, TopologyWatch};
use consensus::{Environment, GroupId};
use model::PartitionId;
use proto::raft::MemoryPressure;
use tracing::error;

use crate::config::ClusterConfig;
use crate::control_plane::lost_writes;
use crate::control_plane::split::loopback::OWN_ADDRESS;
use crate::gate::Gate;
use crate::level;
use crate::meta::Meta;
use crate::metrics::MessageMetrics;
use crate::planted::{self, Bug};

/// Answers by what the node knows.
#[derive(Debug)]
pub(crate) struct NodeEnvironment {
    topology: TopologyWatch,
    gate: Gate,
    metrics: MessageMetrics,
    writes_lost: ProblemHandle,
    /// Lists the replicas of the cluster, once it runs.
    meta: OnceLock<Weak<Meta>>,
    /// This node, if it has no cluster address.
    alone: Option<u64>,
    log_kept_for: Duration,
    copy_bytes_per_second: u64,
}

impl NodeEnvironment {
    /// Nobody is known to have left yet.
    pub(crate) fn new(
        config: &ClusterConfig,
        topology: TopologyWatch,
        gate: Gate,
        metrics: MessageMetrics,
        writes_lost: ProblemHandle,
    ) -> Self {
        Self {
            topology,
            gate,
            metrics,
            writes_lost,
            meta: OnceLock::new(),
            alone: None,
            log_kept_for: config.log_kept_for,
            copy_bytes_per_second: config.copy_bytes_per_second,
        }
    }

    /// The same, for a `node` that reaches itself within its process, if there is one.
    pub(crate) fn with_alone(self, node: Option<u64>) -> Self {
        Self { alone: node, ..self }
    }

    /// Asks `meta` who has left from now on, for as long as it is there.
    pub(crate) fn set_meta(&self, meta: &Arc<Meta>) {
        self.meta.set(Arc::downgrade(meta)).ok();
    }
}

impl Environment for NodeEnvironment {
    fn address(&self, node: u64) -> Option<String> {
        if self.alone == Some(node) {
            return Some(OWN_ADDRESS.to_owned());
        }
        self.topology.current().nodes.get(&node).map(|location| location.address.clone())
    }

    fn crosses_zones(&self, from: u64, to: u64) -> bool {
        self.topology.current().crosses_zones(from, to)
    }

    fn has_left(&self, replica: GroupId) -> bool {
        let meta = self.meta.get().and_then(Weak::upgrade);
        meta.is_some_and(|meta| meta.has_left(replica))
    }

    fn has_room(&self, bytes: usize) -> bool {
        self.gate.has_room(bytes)
    }

    fn keeps_log_for(&self, log_bytes: u64) -> Duration {
        // The log may take half of the space that would be spare without it.
        let (_, spare_bytes) = self.gate.free_bytes();
        if log_bytes < spare_bytes { self.log_kept_for } else { Duration::ZERO }
    }

    fn copy_bytes_per_second(&self) -> u64 {
        self.copy_bytes_per_second
    }

    fn memory_pressure(&self) -> MemoryPressure {
        self.gate.memory_pressure()
    }

    fn follower_lacks_memory(&self, partition: u32, pressure: MemoryPressure) {
        self.gate.note_follower(PartitionId(partition), pressure);
    }

    fn has_snapshot_room(&self) -> bool {
        !self.gate.is_disk_full()
    }

    fn snapshot_level(&self) -> u32 {
        let stored = self.meta.get().and_then(Weak::upgrade).map(|meta| meta.stored_level());
        // Versions with a lower level report none.
        stored.filter(|stored| *stored >= level::BLOCKS).map_or(0, |_| level::BLOCKS)
    }

    fn ends_quiescence(&self) -> bool {
        !planted::has(Bug::LostWakeUp)
    }

    fn leader_elected(&self, group: GroupId, node: u64, term: u64) {
        if group.partition != GroupId::META_PARTITION {
            let partition = PartitionId(group.partition);
            self.topology
                .update(|topology| topology.learn_leader(partition, Leader { node, term }));
        }
    }

    fn commits_conflict(&self, group: GroupId) {
        error!(%group, "{}", lost_writes::MESSAGE);
        self.writes_lost.report(Some(lost_writes::MESSAGE.to_owned()));
    }

    fn message_refused(&self, reason: &'static str) {
        self.metrics.refused(reason);
    }
}
