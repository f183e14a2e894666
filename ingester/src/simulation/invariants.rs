//! What holds of a cluster at every moment, whatever happens to it.
//!
//! | | |
//! |---|---|
//! | [`Logs`] | the logs of all nodes fit together, and what is committed stays |
//! | [`Watch`] | no replica goes back while it runs |
//! | `Host::closed` | no replica is ever found to be damaged: no simulated disk damages anything |
//!
//! What has to outlive a process is looked at when it is killed ([`super::promises`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{Cut, PartitionId};

use super::logs::Logs;
use super::running::{Running, Watch};
use super::site::Site;

/// Between two looks at the disks, which are long beside a step of the simulation.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What was seen of a cluster so far.
#[derive(Debug, Default)]
pub(super) struct Invariants {
    logs: Logs,
    watch: Watch,
    /// The sites that were removed as lost. Their logs may continue apart from the cluster's.
    lost: BTreeSet<usize>,
    /// The newest table that was seen.
    epoch: u64,
    /// How each partition was split off.
    cuts: BTreeMap<PartitionId, Cut>,
    /// When the disks were last looked at.
    looked: Duration,
}

impl Invariants {
    /// Empty invariants that exclude the site `lost`, whose partitions are about to start empty.
    pub(super) fn without(lost: usize) -> Self {
        Self { lost: BTreeSet::from([lost]), ..Self::default() }
    }

    /// Follows the cluster to `now`, where it has to be called after each step of the simulation.
    ///
    /// # Errors
    /// Says what must not be.
    pub(super) fn follow(&mut self, sites: &[Arc<Site>], now: Duration) -> Result<(), String> {
        self.read_table(sites);
        if now < self.looked + POLL_INTERVAL {
            return Ok(());
        }
        self.looked = now;
        self.look(sites)
    }

    /// Notes that a partition will continue from `survivor`, without the `lost` sites.
    pub(super) fn expect_recovery(&mut self, survivor: &Running, lost: &[usize]) {
        self.lost.extend(lost);
        self.logs.continue_from(survivor);
    }

    /// Whether a partition was split off at a key.
    pub(super) fn is_cut_by_key(&self, id: PartitionId) -> bool {
        matches!(self.cuts.get(&id), Some(Cut::Key(_)))
    }

    /// Notes partitions that copy others, in every table: one that begins anew has the same id as before.
    fn read_table(&mut self, sites: &[Arc<Site>]) {
        let known = sites.iter().filter_map(|site| Some((site.epoch()?, site)));
        let Some((epoch, site)) = known.max_by_key(|(epoch, _)| *epoch) else { return };
        if epoch <= self.epoch {
            return;
        }
        let Some(ingester) = site.ingester() else { return };
        let table = ingester.meta().group.machine().table();
        let copies = table.partitions.iter().filter(|copy| table.copied_by(copy.id).is_some());
        copies.for_each(|copy| self.logs.begin(copy));
        let cuts = table.splits.iter().filter_map(|(id, split)| Some((*id, split.origin?.cut)));
        self.cuts.extend(cuts);
        self.epoch = epoch;
    }

    /// Looks at all disks, and at all replicas that run.
    fn look(&mut self, sites: &[Arc<Site>]) -> Result<(), String> {
        for (at, site) in sites.iter().enumerate() {
            let replicas = site.replicas();
            self.watch.look(&replicas)?;
            if !self.lost.contains(&at) {
                self.logs.look(&site.disk(), &replicas)?;
            }
            let closed = site.closed();
            if !closed.is_empty() {
                let name = &site.name;
                return Err(format!("{name} takes replicas {closed:?} for damaged"));
            }
        }
        Ok(())
    }
}
