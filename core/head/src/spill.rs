//! Sealed chunks on their way to the state store. They stay readable in memory until they are there.
//!
//! ```text
//!  sealed ─► pending ─► a spill, at 1 MiB or with a checkpoint ─► written in the background ─► dropped from memory
//! ```
//!
//! The store blocks while it takes a large checkpoint, or while its disk is slow. Commands wait for it only when the
//! chunks in memory exceed a budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::storage::{StateStore, StorageError};
use parking_lot::Mutex;

use crate::sealed_chunks::{ChunkKey, ChunkMap, KEY_BYTES, SealedChunks};
use crate::state::{State, StoreView};

/// Chunks are written to the store when they take this much together.
pub(crate) const SPILL_BYTES: usize = 1 << 20;
/// The budget for each series in memory. When all chunks of a partition fill up within one scrape interval of 15 seconds,
/// it lasts for about two seconds.
const BUDGET_BYTES_PER_SERIES: usize = 32;

/// The sealed chunks that are still in memory.
#[derive(Debug, Default)]
pub(crate) struct UnstoredChunks {
    pending: ChunkMap,
    pending_bytes: usize,
    spills: Vec<Arc<Spill>>,
}

/// Chunks that are written together. Any number of threads may try that.
#[derive(Debug)]
pub(crate) struct Spill {
    chunks: ChunkMap,
    bytes: usize,
    writing: Mutex<()>,
    is_stored: AtomicBool,
}

/// Keeps the chunks in memory within their budget while one command seals many series.
#[derive(Debug)]
pub(crate) struct Spiller<'a> {
    store: Option<&'a StoreView<'a>>,
    budget_bytes: usize,
}

impl UnstoredChunks {
    pub(crate) fn insert(&mut self, key: ChunkKey, value: Arc<[u8]>) {
        self.pending_bytes += value.len();
        self.pending.insert(key, value);
    }

    /// The chunks of `from..to`, in no particular order. Some may be in the store too.
    pub(crate) fn range(
        &self,
        from: ChunkKey,
        to: ChunkKey,
    ) -> impl Iterator<Item = (&ChunkKey, &Arc<[u8]>)> {
        let spilled = self.spills.iter().flat_map(move |spill| spill.chunks.range(from..to));
        self.pending.range(from..to).chain(spilled)
    }

    /// The size of their values.
    pub(crate) fn bytes(&self) -> usize {
        self.pending_bytes + self.spills.iter().map(|spill| spill.bytes).sum::<usize>()
    }

    /// Begins a spill if it is worth a write, and the last one has been stored.
    pub(crate) fn next_spill(&mut self) -> Option<Arc<Spill>> {
        self.forget_stored();
        let is_due = self.pending_bytes >= SPILL_BYTES && self.spills.is_empty();
        is_due.then(|| self.spill_all().pop()).flatten()
    }

    /// Puts the pending chunks into a spill, and returns all spills.
    pub(crate) fn spill_all(&mut self) -> Vec<Arc<Spill>> {
        if !self.pending.is_empty() {
            self.spills.push(Arc::new(Spill {
                chunks: std::mem::take(&mut self.pending),
                bytes: std::mem::take(&mut self.pending_bytes),
                writing: Mutex::default(),
                is_stored: AtomicBool::new(false),
            }));
        }
        self.spills.clone()
    }

    /// The spills to write when the budget is exceeded. Pending chunks are added only to an empty list, so that it does not
    /// grow while the store fails.
    pub(crate) fn spills_to_await(&mut self) -> Vec<Arc<Spill>> {
        if self.spills.is_empty() { self.spill_all() } else { self.spills.clone() }
    }

    /// Drops the spills that are in the store.
    pub(crate) fn forget_stored(&mut self) {
        self.spills.retain(|spill| !spill.is_stored.load(Ordering::Acquire));
    }

    /// Writes all chunks, and drops them from memory. Blocks.
    ///
    /// # Errors
    /// When the store fails. The remaining chunks stay in memory.
    pub(crate) fn store_all(&mut self, store: &StoreView<'_>) -> Result<(), StorageError> {
        // Earlier spills come first, so that their number does not grow while the store fails.
        store_spills(&self.spills, store.store, store.state_id)?;
        store_spills(&self.spill_all(), store.store, store.state_id)?;
        self.forget_stored();
        Ok(())
    }

    /// Drops the pending chunks of the windows before `hour`. Spills stay, because a checkpoint may need them.
    pub(crate) fn drop_before(&mut self, hour: i32) {
        self.pending = self.pending.split_off(&ChunkKey::first(hour, 0));
        self.pending_bytes = self.pending.values().map(|value| value.len()).sum();
    }

    /// Bytes on the heap.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let spilled: usize = self.spills.iter().map(|spill| spill.chunks.len()).sum();
        self.bytes() + 64 * (self.pending.len() + spilled)
    }
}

impl Spill {
    /// Writes the chunks unless they are stored already. Waits for another thread that is writing them.
    ///
    /// # Errors
    /// When the store fails.
    pub(crate) fn store(&self, store: &dyn StateStore, state_id: u64) -> Result<(), StorageError> {
        let _writing = self.writing.lock();
        if self.is_stored.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut rest = self.chunks.iter().peekable();
        // The store copies each batch, so they are kept small.
        while rest.peek().is_some() {
            let mut batch = store.batch();
            batch.reserve(4 * SPILL_BYTES);
            let mut bytes = 0;
            while bytes < 2 * SPILL_BYTES
                && let Some((key, value)) = rest.next()
            {
                key.put(state_id, value, &mut batch);
                bytes += KEY_BYTES + value.len();
            }
            store.write(batch)?;
        }
        self.is_stored.store(true, Ordering::Release);
        Ok(())
    }
}

/// Calls [`Spill::store`] for each spill.
///
/// # Errors
/// When the store fails.
pub(crate) fn store_spills(
    spills: &[Arc<Spill>],
    store: &dyn StateStore,
    state_id: u64,
) -> Result<(), StorageError> {
    spills.iter().try_for_each(|spill| spill.store(store, state_id))
}

impl Spiller<'_> {
    /// Leaves all chunks in memory until the command ends.
    pub(crate) const NONE: Self = Self { store: None, budget_bytes: usize::MAX };

    /// Writes all chunks if they exceed the budget. After a failure, it does nothing more.
    pub(crate) fn relieve(&mut self, sealed: &mut SealedChunks) {
        if sealed.unstored.bytes() > self.budget_bytes {
            self.store.take_if(|store| sealed.unstored.store_all(store).is_err());
        }
    }
}

impl State {
    /// The size of the sealed chunks in memory above which commands wait for the store.
    pub(crate) fn spill_budget_bytes(&self) -> usize {
        let series = self.counters.series.saturating_sub(self.evicted.series()) as usize;
        (series * BUDGET_BYTES_PER_SERIES).max(3 * SPILL_BYTES)
    }

    pub(crate) fn spiller<'a>(&self, store: &'a StoreView<'a>) -> Spiller<'a> {
        Spiller { store: Some(store), budget_bytes: self.spill_budget_bytes() }
    }
}
