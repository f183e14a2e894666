//! Notifies the leaders of a merge that an import waits for, and reports whether all partitions have its receipt.
//!
//! An idle leader reads the store once a minute. An announcement only makes it do so sooner: receipts always come from the
//! store, so an announcement that is lost or wrong does no harm.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use model::Failure;
use proto::meta::AnnounceMergeRequest;
use proto::meta::meta_client::MetaClient;
use tokio::sync::Notify;

use super::NodeStatus;
use super::levels::demand;
use crate::level;
use crate::meta::access::MetaAccess;

/// A node that takes longer confirms nothing.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a partition that this node leads lacks an announced merge. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct AnnouncedMerge {
    is_missing: Arc<AtomicBool>,
    wake_up: Arc<Notify>,
}

impl AnnouncedMerge {
    /// Whether a merge was found missing since the last call.
    pub(crate) fn take(&self) -> bool {
        self.is_missing.swap(false, Ordering::Relaxed)
    }

    /// Completes when a merge is found missing, or has been since the last call.
    pub(crate) async fn notified(&self) {
        self.wake_up.notified().await;
    }
}

impl NodeStatus {
    /// Checks that the feature level of imports can be raised, without raising it.
    ///
    /// # Errors
    /// When a node may lack the level.
    pub(crate) async fn check_import_level(&self) -> Result<(), Failure> {
        if self.meta.group.machine().with_table(|table| table.level) >= level::REACH {
            return Ok(());
        }
        demand(&self.overview().await, level::REACH)
    }

    /// Raises the feature level that imports need, and announces `merge` to all leaders, unless it is 0. Returns whether
    /// every partition has its receipt, and does not wait for that.
    ///
    /// # Errors
    /// When a node may lack the level, or the meta group has no leader to raise it.
    pub(crate) async fn announce_merge(&self, merge: u64) -> Result<bool, Failure> {
        let (meta, node) = (&self.meta, self.health.node);
        if meta.group.machine().with_table(|table| table.level) < level::REACH {
            self.raise(level::REACH, &self.overview().await).await?;
        }
        if merge == 0 {
            return Ok(true);
        }
        let others = meta.group.machine().with_table(|table| table.other_nodes(node));
        let responses = join_all(others.into_iter().map(|other| relay(merge, meta, other))).await;
        let mut received: BTreeSet<u32> = responses.into_iter().flatten().flatten().collect();
        received.extend(self.announce_here(merge));
        // Read last, to include a partition that a split has copied before the receipt.
        let machine = meta.group.machine();
        if !machine
            .with_table(|table| table.partitions.iter().all(|it| received.contains(&it.id.0)))
        {
            return Ok(false);
        }
        // This node's table may lack a split that has ended.
        let serving = Box::pin(meta.confirmed_partitions()).await;
        Ok(serving.is_ok_and(|ids| ids.iter().all(|id| received.contains(id))))
    }

    /// Announces `merge` to the leaders on this node, and returns the partitions that already have its receipt. One that
    /// is being split is omitted, because the new partition copies it only up to the start of the split.
    pub(crate) fn announce_here(&self, merge: u64) -> Vec<u32> {
        let mut received = Vec::new();
        for local in
            self.partitions.all().iter().filter(|local| local.group.leads() && !local.is_copy())
        {
            let head = local.group.machine();
            if head.closed().days.merge() < merge {
                self.announced_merge.is_missing.store(true, Ordering::Relaxed);
                self.announced_merge.wake_up.notify_one();
            } else if head.ownership().split.is_none() {
                received.push(local.id.0);
            }
        }
        received
    }
}

async fn relay(merge: u64, meta: &MetaAccess, node: u64) -> Option<Vec<u32>> {
    let mut client = MetaClient::new(meta.transport.channel(node).ok()?);
    let cluster = meta.transport.cluster().clone();
    let request = AnnounceMergeRequest { cluster, merge, is_relayed: true };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, client.announce_merge(request)).await;
    Some(response.ok()?.ok()?.into_inner().partitions)
}
