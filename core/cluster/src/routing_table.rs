//! Who owns what: the regions and each partition's generation, published by the meta group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{PartitionId, RegionMap};
use tokio::sync::watch;

use crate::client::Destination;

/// One version of the routing table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutingTable {
    /// Which partition takes the writes of each series.
    pub regions: RegionMap,
    /// Partitions in order of id.
    pub partitions: Vec<PartitionRoute>,
}

/// One partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionRoute {
    /// Its id.
    pub id: PartitionId,
    /// Grows whenever refs given out before may have become invalid (after `varve recover`).
    pub generation: u64,
}

/// Follows the routing table; all clones are the same.
#[derive(Debug, Clone)]
pub struct RoutingTableWatch {
    current: watch::Sender<Arc<RoutingTable>>,
    /// The newest epoch that somebody waits for, until whoever looks for newer routes takes note of it.
    wanted: Arc<AtomicU64>,
}

impl RoutingTable {
    /// Where a frame for `partition`, one of these routes, goes.
    #[must_use]
    pub const fn destination(&self, partition: &PartitionRoute) -> Destination {
        let (PartitionRoute { id, generation }, epoch) = (*partition, self.regions.epoch());
        Destination {
            partition: id,
            generation,
            epoch,
            newest_ms: None,
            covered_ms: None,
            round_ms: None,
            uses_reserve: false,
            is_own: false,
        }
    }
}

impl RoutingTableWatch {
    /// Starts with `routes`.
    #[must_use]
    pub fn new(routes: RoutingTable) -> Self {
        Self { current: watch::Sender::new(Arc::new(routes)), wanted: Arc::default() }
    }

    /// The routes of this moment.
    #[must_use]
    pub fn current(&self) -> Arc<RoutingTable> {
        Arc::clone(&self.current.borrow())
    }

    /// Completes each time new routes are published.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<RoutingTable>> {
        self.current.subscribe()
    }

    /// Publishes new routes.
    pub fn publish(&self, routes: RoutingTable) {
        self.current.send_replace(Arc::new(routes));
    }

    /// Says that somebody waits for routes of at least `epoch`.
    pub(crate) fn want(&self, epoch: u64) {
        self.wanted.fetch_max(epoch, Ordering::Relaxed);
    }

    /// Whether somebody waits for newer routes than there are.
    pub(crate) fn lacks_wanted(&self) -> bool {
        self.wanted.load(Ordering::Relaxed) > self.current.borrow().regions.epoch()
    }

    /// The newest epoch that somebody has waited for since this was last asked; 0 when nobody has.
    pub(crate) fn take_wanted(&self) -> u64 {
        self.wanted.swap(0, Ordering::Relaxed)
    }
}
