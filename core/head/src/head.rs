//! One partition's head: the state behind its lock, and the state store beside it.

mod machine;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use model::frame::FrameView;
use model::records::RecordMap;
use model::storage::{StateStore, StorageError};
use model::{Labels, PartitionId, Region, SeriesRef, TenantId, TimestampMs};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use crate::blocks::CompactionLock;
use crate::checkpoint::restore::{HeadError, LoadBudget};
use crate::digest::StateDigest;
use crate::evicted::PairReader;
use crate::extent::{AtomicExtent, Extent};
use crate::new_series::{ReachedLimit, SeriesLimits};
use crate::split::Ownership;
use crate::state::{State, StoreView};
use machine::Deferred;

/// One partition's head.
#[derive(Debug)]
pub struct Head {
    partition: PartitionId,
    /// Changes only when the state is replaced, under its write lock.
    state_id: AtomicU64,
    pub(crate) store: Arc<dyn StateStore>,
    pub(crate) state: RwLock<State>,
    pub(crate) compaction: CompactionLock,
    /// Each running scan holds a clone, taken under the state's lock.
    pub(crate) scans: Arc<()>,
    extent: AtomicExtent,
    /// The newest digest that has been computed. It is not stored, so a restart begins without one.
    digest: Arc<Mutex<Option<StateDigest>>>,
    /// The background work that the last command has left.
    deferred: Mutex<Option<Deferred>>,
    /// A read has found stored bytes that are not what was written.
    is_damaged: AtomicBool,
    /// Why a command could not be applied.
    failure: OnceLock<StorageError>,
    /// Limits the loading of a checkpoint that another replica has sent.
    budget: Option<Arc<dyn LoadBudget>>,
    /// Whether the budget has ended a reload.
    has_lacked_memory: AtomicBool,
}

/// Figures of one head for metrics and gates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeadStats {
    /// Series that live.
    pub series: u64,
    /// Those of them that are only on disk.
    pub evicted_series: u64,
    /// Distinct label pairs.
    pub pairs: u64,
    /// Samples stored since the partition began.
    pub samples: u64,
    /// The newest timestamp of any sample; `i64::MIN` without samples.
    pub newest_ms: TimestampMs,
    /// Samples before this are gone.
    pub dropped_before_ms: TimestampMs,
    /// Bytes of sealed chunks and blocks, in memory and in the state store.
    pub sealed_bytes: u64,
}

impl Head {
    /// The head that the newest checkpoint under `state_id` wrote; an empty one when there is none.
    ///
    /// # Errors
    /// When the store fails or a record is damaged.
    pub fn restore(
        partition: PartitionId,
        state_id: u64,
        store: Arc<dyn StateStore>,
    ) -> Result<Self, HeadError> {
        Self::restore_within(partition, state_id, store, None)
    }

    /// As [`Head::restore`], within a `budget` that also applies to later reloads.
    ///
    /// # Errors
    /// Also [`StorageError::NoMemory`], when the budget is exhausted.
    pub fn restore_within(
        partition: PartitionId,
        state_id: u64,
        store: Arc<dyn StateStore>,
        budget: Option<Arc<dyn LoadBudget>>,
    ) -> Result<Self, HeadError> {
        let is_damaged = AtomicBool::new(false);
        let view = StoreView { store: &*store, state_id, is_damaged: &is_damaged };
        let state = State::restore(partition, &view, budget.as_deref())?;
        Ok(Self {
            partition,
            state_id: AtomicU64::new(state_id),
            store,
            extent: AtomicExtent::new(&state),
            state: RwLock::new(state),
            compaction: CompactionLock::default(),
            scans: Arc::default(),
            digest: Arc::default(),
            deferred: Mutex::default(),
            is_damaged,
            failure: OnceLock::new(),
            budget,
            has_lacked_memory: AtomicBool::new(false),
        })
    }

    /// Whose head it is.
    #[must_use]
    pub const fn partition(&self) -> PartitionId {
        self.partition
    }

    /// The state store as this head sees it.
    pub(crate) fn store(&self) -> StoreView<'_> {
        self.store_as(self.state_id())
    }

    /// Whether it still has everything of the partition that it is made from.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.read().ownership.split_to(self.partition).is_some()
    }

    fn store_as(&self, state_id: u64) -> StoreView<'_> {
        StoreView { store: &*self.store, state_id, is_damaged: &self.is_damaged }
    }

    pub(crate) fn state_id(&self) -> u64 {
        self.state_id.load(Ordering::Relaxed)
    }

    /// The state, which stands still while the guard lives; hold it briefly.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    /// The labels of a series; `None` when it is not or no longer known, or cannot be read.
    #[must_use]
    pub fn labels(&self, series: SeriesRef) -> Option<Labels> {
        let (state, mut reader) = (self.read(), PairReader::new(self));
        let pairs = reader.pairs(&state, series.0).ok().filter(|pairs| !pairs.is_empty())?;
        Some(state.index.labels(pairs, &mut Vec::new()))
    }

    /// From when to when it has samples. Waits for nobody.
    #[must_use]
    pub fn extent(&self) -> Extent {
        self.extent.get()
    }

    /// The newest timestamp that an import or a restore has added to the archive. Takes no lock.
    #[must_use]
    pub fn reach_ms(&self) -> TimestampMs {
        self.extent.reach_ms()
    }

    /// The log index of the last command.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.read().counters.applied
    }

    /// Which region the partition has.
    #[must_use]
    pub fn ownership(&self) -> Ownership {
        self.read().ownership.clone()
    }

    /// [`Ownership::epoch`] alone; cheap.
    #[must_use]
    pub fn ownership_epoch(&self) -> u64 {
        self.read().ownership.epoch
    }

    /// The partition's region; `None` until its log has told it.
    #[must_use]
    pub fn region(&self) -> Option<Region> {
        self.read().ownership.region.clone()
    }

    /// How many series of `tenant` count toward its limit. None do until those that left in a split are forgotten.
    #[must_use]
    pub fn series_of(&self, tenant: &TenantId) -> u64 {
        self.read().counted_series(tenant).map_or(0, u64::from)
    }

    /// The most exemplars of one tenant.
    #[must_use]
    pub fn exemplars_max(&self) -> u32 {
        self.read().exemplars.limit()
    }

    /// Whether a series lives.
    #[must_use]
    pub fn has_series(&self, series: SeriesRef) -> bool {
        self.read().has_series(series.0)
    }

    /// The newest timestamp of a series; `None` when it has no samples, or is not in memory.
    #[must_use]
    pub fn series_newest_ms(&self, series: SeriesRef) -> Option<TimestampMs> {
        let state = self.read();
        let (page, at) = state.pages.find(series.0)?;
        Some(page.open(at).last_ms()).filter(|newest_ms| *newest_ms > TimestampMs::MIN)
    }

    /// Of a frame's new series those that are in memory, in the frame's order.
    #[must_use]
    pub fn find_series(&self, tenant: &TenantId, frame: &FrameView<'_>) -> Vec<Option<SeriesRef>> {
        self.read().find_all(tenant, frame)
    }

    /// Bytes of sealed chunks and blocks by the first hour of their window.
    #[must_use]
    pub fn window_bytes(&self) -> BTreeMap<i32, u64> {
        self.read().sealed.stored_bytes().collect()
    }

    /// Which limit keeps each of a frame's new series out, in the frame's order; `None` when all fit. What is there
    /// already takes no room.
    #[must_use]
    pub fn reached_limits(
        &self,
        tenant: &TenantId,
        frame: &FrameView<'_>,
        limits: SeriesLimits,
    ) -> Option<Vec<Option<ReachedLimit>>> {
        self.read().reached_limits(tenant, frame, limits)
    }

    /// Which of a frame's new series are in memory, in the frame's order; `None` when all are.
    #[must_use]
    pub fn knows(&self, tenant: &TenantId, frame: &FrameView<'_>) -> Option<Vec<bool>> {
        self.read().knows(tenant, frame)
    }

    /// Figures for metrics and gates; cheap.
    #[must_use]
    pub fn stats(&self) -> HeadStats {
        let state = self.read();
        HeadStats {
            series: u64::from(state.counters.series),
            evicted_series: u64::from(state.evicted.series()),
            pairs: state.index.pair_count() as u64,
            samples: state.counters.samples,
            newest_ms: state.counters.newest_ms,
            dropped_before_ms: state.counters.dropped_before_ms,
            sealed_bytes: state.sealed.stored_bytes().map(|(_, bytes)| bytes).sum(),
        }
    }

    /// Looks at the records that the partition's log keeps beside samples. The second argument of `read` is the revision that
    /// they have now: that of the last command, whatever it was about.
    pub fn records<T>(&self, read: impl FnOnce(&RecordMap, u64) -> T) -> T {
        let state = self.read();
        read(state.records.map(), state.counters.applied)
    }

    /// Notes that something in the store is not what was written.
    pub fn note_damage(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
    }

    /// As [`Head::take_damage`], but leaves the note.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Whether damage was noted since this was last asked.
    #[must_use]
    pub fn take_damage(&self) -> bool {
        self.is_damaged.swap(false, Ordering::Relaxed)
    }

    /// Whether a received checkpoint did not fit into memory beside this state.
    #[must_use]
    pub fn has_lacked_memory(&self) -> bool {
        self.has_lacked_memory.load(Ordering::Relaxed)
    }

    /// The newest digest. It is computed in the background, so it appears some time after its command.
    #[must_use]
    pub fn last_digest(&self) -> Option<StateDigest> {
        *self.digest.lock()
    }
}
