//! Replicas that listen to the group of another partition until they have all of it: see
//! [`head::split`].

use std::sync::Arc;

use tracing::warn;

use crate::control_plane::host::Host;
use crate::meta::table::Table;
use crate::partitions::LocalPartition;

impl Host {
    /// Whether a replica here has come to the entry at which a partition is split, and not yet further.
    pub(crate) fn is_at_split(&self) -> bool {
        let parts = |local: &LocalPartition| local.group.machine().ownership().split.is_some();
        self.partitions.all().iter().any(parts)
    }

    /// Has each replica that has all that it came for begin the group of its own partition.
    pub(crate) async fn fork_partitions(&self, table: &Table) {
        let local = self.partitions.all();
        let is_ready = |local: &&LocalPartition| {
            // One that the split was begun anew without is deleted.
            let replica = table.partition(local.id).and_then(|it| it.replica_on(self.node()));
            let is_listed = replica == Some(local.group.id().replica);
            let applied = local.group.machine().applied();
            is_listed && local.group.has_all() && local.group.checkpointed_index() == Some(applied)
        };
        for local in local.iter().filter(is_ready) {
            self.close_replica(local).await;
            let id = local.group.id();
            if !self.closing.may_open(id.replica) {
                continue;
            }
            let head = Arc::clone(local.group.machine());
            match self.opener.fork(head, id).await {
                Ok(group) => {
                    self.closing.pass_on(id.replica);
                    self.publish(local.id, group);
                }
                // It is opened again from what is on disk.
                Err(error) => {
                    warn!(partition = local.id.0, %error, "failed to start a new partition; will retry");
                }
            }
        }
    }
}
