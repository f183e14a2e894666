//! The partitions for which calls do not wait, because one has already waited in vain.
//!
//! ```text
//!           a call finds no leader for seconds, and no other is served meanwhile
//!  served ────────────────────────────────────────────────────────────────────► lost: one call at a time
//!     ▲                                                                           │   probes, the others fail
//!     └───────── a call is served, a leader is elected, or nobody probes ─────────┘
//! ```
//!
//! A waiting frame holds the memory of its whole request, and a waiting read holds a query slot. Calls for one lost partition
//! would otherwise use these up for all others. A call that is refused here is not made.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::PartitionId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::topology::Topology;

/// How long a call must have waited in vain. Longer than a failover, and a little shorter than the search for a leader.
const WAITED_MIN: Duration = Duration::from_secs(4);
/// How long an outage is remembered after the last failure, unless a probe is under way.
const REMEMBERED_FOR: Duration = Duration::from_secs(1);

/// What the last calls say about each partition.
#[derive(Debug, Default)]
pub(in crate::client) struct Outages(Mutex<BTreeMap<PartitionId, Evidence>>);

#[derive(Debug)]
enum Evidence {
    /// When the last call was served.
    Served(Instant),
    Lost(Outage),
}

#[derive(Debug)]
struct Outage {
    /// The term that was known when the failed call set out.
    term: u64,
    failed_at: Instant,
    /// Dropped with its call, so that a canceled request makes way for the next probe.
    probe: Weak<()>,
}

/// A call on its way to a partition.
#[derive(Debug)]
pub(in crate::client) struct Delivery {
    pub(in crate::client) partition: PartitionId,
    term: u64,
    started: Instant,
    probe: Option<Arc<()>>,
}

impl Delivery {
    /// One that is no probe.
    pub(super) fn new(partition: PartitionId, topology: &Topology, started: Instant) -> Self {
        let term = topology.partition(partition).map_or(0, |place| place.term);
        Self { partition, term, started, probe: None }
    }
}

impl Outage {
    fn lasts(&self, partition: PartitionId, topology: &Topology) -> bool {
        let is_elected = topology.leader(partition).is_some_and(|leader| leader.term > self.term);
        !is_elected && (self.is_probed() || self.failed_at.elapsed() < REMEMBERED_FOR)
    }

    fn is_probed(&self) -> bool {
        self.probe.strong_count() > 0
    }
}

impl Outages {
    /// Whether `id` is known to have no reachable quorum.
    pub(super) fn is_lost(&self, id: PartitionId, topology: &Topology) -> bool {
        matches!(self.0.lock().get(&id), Some(Evidence::Lost(it)) if it.lasts(id, topology))
    }

    /// Lets a call set out, unless its partition is lost and another call is probing it.
    pub(in crate::client) fn admit(
        &self,
        partition: PartitionId,
        topology: &Topology,
    ) -> Option<Delivery> {
        let mut delivery = Delivery::new(partition, topology, Instant::now());
        if let Some(Evidence::Lost(outage)) = self.0.lock().get_mut(&partition)
            && outage.lasts(partition, topology)
        {
            if outage.is_probed() {
                return None;
            }
            let probe = Arc::new(());
            outage.probe = Arc::downgrade(&probe);
            delivery.probe = Some(probe);
        }
        Some(delivery)
    }

    /// Notes that `partition` has served a call.
    pub(in crate::client) fn note_served(&self, partition: PartitionId) {
        self.0.lock().insert(partition, Evidence::Served(Instant::now()));
    }

    /// Notes that no leader has answered a call, or none had a quorum for it.
    pub(in crate::client) fn note_failed(&self, delivery: &Delivery) {
        if delivery.probe.is_none() && delivery.started.elapsed() < WAITED_MIN {
            return;
        }
        let (term, failed_at) = (delivery.term, Instant::now());
        let mut partitions = self.0.lock();
        match partitions.get_mut(&delivery.partition) {
            Some(Evidence::Served(at)) if *at > delivery.started => {}
            Some(Evidence::Lost(outage)) => {
                (outage.term, outage.failed_at) = (outage.term.max(term), failed_at);
            }
            Some(Evidence::Served(_)) | None => {
                let outage = Outage { term, failed_at, probe: Weak::new() };
                partitions.insert(delivery.partition, Evidence::Lost(outage));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_long_wait_during_which_nothing_is_served_is_evidence() {
        let (id, topology) = (PartitionId(0), Topology::default());
        for (waited, is_other_served, expected) in
            [(WAITED_MIN / 2, false, false), (WAITED_MIN, true, false), (WAITED_MIN, false, true)]
        {
            let outages = Outages::default();
            outages.note_served(id);
            let delivery = outages.admit(id, &topology).unwrap();
            tokio::time::advance(waited).await;
            if is_other_served {
                outages.note_served(id);
            }
            outages.note_failed(&delivery);
            assert_eq!(outages.is_lost(id, &topology), expected);
            tokio::time::advance(REMEMBERED_FOR).await;
            assert!(!outages.is_lost(id, &topology));
        }
    }
}
