//! A node without a cluster address. It has no placement to follow, so it looks after its replicas only once it has split one.

use tracing::warn;

use crate::control_plane::host::Host;
use crate::control_plane::split::loopback::{Loopback, LoopbackServer};
use crate::meta::table::Table;
use crate::partitions::LocalPartition;

/// Reaches the node's own replicas, from its first split on.
#[derive(Debug)]
pub(super) struct Alone {
    loopback: Loopback,
    server: Option<LoopbackServer>,
}

impl Alone {
    pub(super) const fn new(loopback: Loopback) -> Self {
        Self { loopback, server: None }
    }

    /// Whether a split has ever begun here. If so, the replicas can reach each other.
    pub(super) async fn has_split(&mut self, table: &Table, host: &Host) -> bool {
        // A split that was called off, or lost with other nodes, is not in the table.
        let has_traces = |local: &LocalPartition| {
            let ownership = local.group.machine().ownership();
            !local.group.members().learners.is_empty()
                || ownership.split.is_some()
                || ownership.epoch > 0
        };
        if self.server.is_none()
            && (!table.splits.is_empty() || host.partitions.all().iter().any(has_traces))
        {
            match self.loopback.serve(&host.opener.raft, &host.context).await {
                Ok(server) => self.server = Some(server),
                Err(error) => {
                    warn!(%error, "failed to connect the replicas of a split; will retry");
                }
            }
        }
        self.server.is_some()
    }
}
