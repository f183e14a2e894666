//! Key splits in a cluster without other faults, arranged so that a mistake about regions shows in every run.
//!
//! | | |
//! |---|---|
//! | a histogram gets a partition of its own | its parts are lost if they have different keys |
//! | the meta group stalls before the last step of a split | a reader asks while the new partition has no region |
//! | the new partition stalls while days pass | the others have shipped all slots, but not all keys |

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use consensus::GroupId;
use consensus::simulation::Stall;
use model::{Cut, Key, PartitionId};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{CONVERGENCE_TIMEOUT, SplitCounts, World};
use crate::control_plane::admin::AdminCommand;
use crate::meta::scrapers::ClusterFeature;
use crate::simulation::clients::{ROUTES_LAG, Traffic};
use crate::simulation::shape::Shape;
use crate::simulation::site::Order;
use crate::simulation::workload::{HISTOGRAM, TENANTS, cuts_around};

/// One partition, on all nodes.
const SHAPE: Shape = Shape { split_series_min: Some(0), ..Shape::SMALLEST };
/// Every metric has series after this time.
const WRITTEN: Duration = Duration::from_secs(2);
/// In the time of samples, a day is closed and archived meanwhile.
const STALLED: Duration = Duration::from_secs(15);
/// The late reader gets the newest routes within this time, and reads every metric by them.
const UNASSIGNED: Duration = ROUTES_LAG.saturating_mul(3);
/// So many samples of each writer are acknowledged in a row when routes and partitions agree.
const STEADY_ACKS: u64 = 150;

/// How a cluster is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::simulation) enum KeySplit {
    /// Before and after a histogram, on command.
    AroundHistogram,
    /// On command, and the new partition ships nothing for days.
    BeforeShipments,
    /// By the cluster itself.
    Automatic,
}

impl KeySplit {
    pub(in crate::simulation) const ALL: [Self; 3] =
        [Self::AroundHistogram, Self::BeforeShipments, Self::Automatic];

    /// Runs it in a cluster of its own.
    ///
    /// # Errors
    /// Says what the cluster did not do, or must not have done.
    pub(in crate::simulation) fn run(self, seed: u64) -> Result<SplitCounts, String> {
        let shape = match self {
            Self::AroundHistogram => SHAPE,
            Self::BeforeShipments => Shape { has_archive: true, ..SHAPE },
            Self::Automatic => Shape { split_series_min: Some(100), ..SHAPE },
        };
        let mut world = World::new(seed, shape, SmallRng::seed_from_u64(seed));
        let splits = world.split(self).map(|()| world.split_counts());
        let violations = world.history.borrow().violations.join("; ");
        if violations.is_empty() { splits } else { Err(violations) }
    }
}

impl World<'_> {
    /// Enables key ranges as in an upgraded cluster.
    pub(super) fn enable_scaling(&mut self) -> Result<(), String> {
        self.until("listen", |world| world.sites.iter().any(|site| site.listens()))?;
        self.tell(Some(AdminCommand::Enable(ClusterFeature::Scaling)));
        self.until("enable scaling", |world| world.table().scales())
    }

    /// Orders a split. With key ranges, the command mostly cuts at the median key, so half of the orders cut by slots.
    pub(super) fn order_split(&mut self, partition: u32) {
        if self.shape.scales() && self.dice.random_bool(0.5) {
            self.give(Some(Order::SplitAt(partition, Cut::Slots)));
        } else {
            self.tell(Some(AdminCommand::Split(partition)));
        }
    }

    /// Orders a split of a partition that has keys on both sides of `key`.
    pub(super) fn order_key_split(&self, key: Key) {
        let table = self.table();
        let mut regions = table.regions.iter();
        let divisible = regions.find(|(_, region)| region.split(Cut::Key(key)).is_some());
        self.give(divisible.map(|(id, _)| Order::SplitAt(id.0, Cut::Key(key))));
    }

    /// Waits until writes succeed without a retry. A series that is routed wrongly never does.
    pub(super) fn await_steady_writes(&mut self) -> Result<(), String> {
        let counts = |world: &Self| {
            let history = world.history.borrow();
            (history.unanswered, history.acked)
        };
        let since = Cell::new(counts(self));
        self.until("take writes without retries", |world| {
            let (unanswered, acked) = counts(world);
            if unanswered > since.get().0 {
                since.set((unanswered, acked));
            }
            acked.iter().zip(since.get().1).all(|(now, before)| *now >= before + STEADY_ACKS)
        })
    }

    /// The splits that have created the cluster's partitions.
    pub(super) fn split_counts(&self) -> SplitCounts {
        let table = self.table();
        let all = table.partitions.len().saturating_sub(self.shape.partitions as usize);
        let ordered: usize = self.sites.iter().map(|site| site.splits() + site.given_cuts()).sum();
        let by_key = table.partitions.iter().filter(|it| self.invariants.is_cut_by_key(it.id));
        SplitCounts { automatic: all.saturating_sub(ordered), by_key: by_key.count() }
    }

    fn split(&mut self, how: KeySplit) -> Result<(), String> {
        self.form()?;
        let is_over = Rc::new(Cell::new(false));
        self.let_clients_in(&is_over);
        self.pass(WRITTEN)?;
        let [before, after] = cuts_around((TENANTS[0], HISTOGRAM));
        match how {
            KeySplit::AroundHistogram => {
                self.split_slowly_at(before)?;
                self.split_at(after)?;
            }
            KeySplit::BeforeShipments => {
                let key = middle_cut();
                self.split_at(key)?;
                self.stall_new_partition(key)?;
            }
            KeySplit::Automatic => {
                self.until("split by itself", |world| world.split_counts().by_key > 0)?;
            }
        }
        self.conclude(&is_over)
    }

    /// Returns when the late reader has used each version of the routes.
    pub(super) fn split_at(&mut self, key: Key) -> Result<(), String> {
        let before = self.table().partitions.len();
        self.order_key_split(key);
        self.until("split", |world| world.table().partitions.len() > before && world.is_whole())?;
        self.pass(ROUTES_LAG * 2)
    }

    /// The first split of the cluster, with a pause while neither partition takes writes for the upper keys. Nodes refuse
    /// older routes, so a reader can use those of that step only while it lasts.
    fn split_slowly_at(&mut self, key: Key) -> Result<(), String> {
        self.order_key_split(key);
        let has_let_go = |world: &Self| {
            let replicas = world.replicas(PartitionId(0));
            replicas.iter().any(|(_, local)| local.group.machine().ownership_epoch() > 0)
        };
        self.until_deadline("give up a region", self.after(CONVERGENCE_TIMEOUT), has_let_go)?;
        // The last step needs messages between nodes, and none arrives within the simulation step in which it was sent.
        self.stall_all(Some(Stall::Entries(GroupId::META_PARTITION)));
        self.pass(UNASSIGNED)?;
        if self.table().successor(PartitionId(0)).is_none() {
            return Err("the split ended although the meta group was stalled".to_owned());
        }
        self.stall_all(None);
        self.until("split", Self::is_whole)?;
        self.pass(ROUTES_LAG * 2)
    }

    fn stall_all(&self, stall: Option<Stall>) {
        self.sites.iter().for_each(|site| site.stalls.set(stall));
    }

    /// Only the keys below `key` are written meanwhile, so that no writer waits for the stalled partition.
    fn stall_new_partition(&mut self, key: Key) -> Result<(), String> {
        let new = self.table().partitions.last().ok_or("there is no partition")?.id;
        self.traffic.set(Traffic::Below(key));
        self.pass(Duration::from_secs(1))?;
        self.stall_all(Some(Stall::Entries(new.0)));
        self.pass(STALLED)?;
        self.audit_archive()?;
        self.stall_all(None);
        self.traffic.set(Traffic::All);
        Ok(())
    }
}

/// A cut with at least one tenant on each side.
fn middle_cut() -> Key {
    let mut keys = TENANTS.map(|tenant| cuts_around((tenant, HISTOGRAM))[0]);
    keys.sort_unstable();
    keys[1]
}
