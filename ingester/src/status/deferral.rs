//! Tells the gate of each node which splits make room in memory. The meta leader's policy decides that, and the responses to
//! health checks carry it.

use std::collections::BTreeSet;
use std::time::Duration;

use model::PartitionId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::NodeStatus;

/// How long a decision is passed on. The policy repeats it much more often while this node leads.
const VALIDITY: Duration = Duration::from_secs(15);

/// The last decision of this node as the leader of the meta group, and its time.
#[derive(Debug, Default)]
pub(super) struct MakingRoom(Mutex<Option<(Instant, BTreeSet<PartitionId>)>>);

impl NodeStatus {
    /// Takes the `partitions` whose split makes room.
    pub(crate) fn set_making_room(&self, partitions: BTreeSet<PartitionId>) {
        *self.making_room.0.lock() = Some((Instant::now(), partitions));
    }

    /// Their IDs, unless that decision is old.
    pub(crate) fn making_room(&self) -> Vec<u32> {
        let decision = self.making_room.0.lock();
        let recent = decision.iter().filter(|(at, _)| at.elapsed() < VALIDITY);
        recent.flat_map(|(_, partitions)| partitions).map(|id| id.0).collect()
    }

    /// Passes the IDs from the meta leader to the gate.
    pub(crate) fn note_making_room(&self, ids: &[u32]) {
        let replicas = self.partitions.all();
        let largest = replicas.iter().map(|local| local.group.machine().active_series()).max();
        let partitions = ids.iter().copied().map(PartitionId).collect();
        self.health.gate.note_splits(partitions, largest.unwrap_or(0));
    }
}
