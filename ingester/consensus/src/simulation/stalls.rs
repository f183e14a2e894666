//! Stalls of a simulated node's Raft log: of its disk, or of one group while the others continue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

use crate::storage::log::{LogOp, Mark};

/// What does not complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stall {
    /// Every sync.
    Disk,
    /// Appending entries to the log of this partition. It blocks the group's Raft core.
    Entries(u32),
    /// The last step of installing a snapshot of this partition.
    Snapshot(u32),
}

/// The current stall of one node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Stalls {
    current: watch::Sender<Option<Stall>>,
    hits: Arc<AtomicU64>,
}

impl Stalls {
    /// Replaces the current stall. Operations that waited for it continue.
    pub fn set(&self, stall: Option<Stall>) {
        self.current.send_replace(stall);
    }

    /// How many operations have been stalled so far.
    #[must_use]
    pub fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    /// Waits until `ops` may be queued.
    pub(crate) async fn before_submit(&self, ops: &[LogOp]) {
        self.wait_while(|stall| ops.iter().any(|op| stall.blocks(op))).await;
    }

    /// Waits until a sync may complete.
    pub(crate) async fn before_sync(&self) {
        self.wait_while(|stall| stall == Stall::Disk).await;
    }

    async fn wait_while(&self, is_blocked: impl Fn(Stall) -> bool + Send + Sync) {
        if !self.current.borrow().is_some_and(&is_blocked) {
            return;
        }
        self.hits.fetch_add(1, Ordering::Relaxed);
        let mut current = self.current.subscribe();
        // It never fails: `self` holds the sender.
        current.wait_for(|stall| !stall.is_some_and(&is_blocked)).await.ok();
    }
}

impl Stall {
    const fn blocks(self, op: &LogOp) -> bool {
        match (self, op) {
            (Self::Entries(partition), LogOp::Append { group, .. })
            | (Self::Snapshot(partition), LogOp::Put { group, mark: Mark::Discarded, .. }) => {
                group.partition == partition
            }
            _ => false,
        }
    }
}
