//! Sealed chunks that nobody sees any more, and that still take disk: those of series that went to another partition,
//! and those that left for the archive. Each replica deletes them for itself, a window at a time.
//!
//! Not before a checkpoint says that they are gone, since a replay looks at them again. And not while a query that has
//! selected them may still read: the caller waits for that, unless no scan is running.

use std::ops::ControlFlow;
use std::sync::Arc;

use model::storage::{Column, StorageError, keys};
use parking_lot::MutexGuard;

use crate::blocks::chunks_end;
use crate::closed::{Departure, left_by};
use crate::head::Head;
use crate::sealed_chunks::{ChunkKey, WINDOW_HOURS};
use crate::state::State;

/// Chunks of a window that have left.
#[derive(Debug, Clone, Copy)]
struct LeftChunks {
    hour: i32,
    departure: Departure,
    /// They were sealed by this entry, and no others of the window were.
    sealed_by: u64,
}

impl State {
    /// The next window of which chunks have left.
    fn next_left(&self) -> Option<LeftChunks> {
        let next = self.is_durable().then(|| self.sealed.closed.next_departure())?;
        next.map(|(hour, departure)| {
            let sealed_by = left_by(&self.closed, hour);
            LeftChunks { hour, departure, sealed_by }
        })
    }

    /// The next window with chunks of series that are elsewhere, by its hour.
    fn next_foreign_hour(&self) -> Option<i32> {
        let from = self.ownership.foreign_from_hour.filter(|_| self.is_durable())?;
        self.sealed.windows().range(from..).next().map(|(hour, _)| *hour)
    }

    /// Whether a checkpoint says of all such chunks that they are gone.
    pub(crate) const fn is_durable(&self) -> bool {
        self.progress.durable >= self.progress.last_unseen
    }
}

impl Head {
    /// Since when there have been chunks to delete; `None` when there are none. It is the number of a checkpoint, and
    /// grows when there are more.
    pub fn unseen_chunks(&self) -> Option<u64> {
        let state = self.read();
        let is_any = state.next_left().is_some() || state.next_foreign_hour().is_some();
        is_any.then_some(state.progress.last_unseen)
    }

    /// Whether such chunks can be deleted only after another checkpoint.
    #[must_use]
    pub fn awaits_checkpoint(&self) -> bool {
        !self.read().is_durable()
    }

    /// Deletes the next window that has left for the archive, unless a scan is running. Returns whether it did. Blocks.
    ///
    /// # Errors
    /// As [`Head::delete_unseen_chunks`].
    pub fn delete_left_chunks_if_idle(&self) -> Result<bool, StorageError> {
        let _running = self.compaction.lock();
        let state = self.read();
        let state_id = self.state_id();
        // A scan that begins after this check does not see the window.
        let left = state.next_left().filter(|_| Arc::strong_count(&self.scans) == 1);
        drop(state);
        left.map_or(Ok(false), |left| self.delete_left(state_id, left).map(|()| true))
    }

    /// Deletes unseen chunks from the next window, if there is one. Blocks.
    ///
    /// # Errors
    /// When the store fails; the window is looked at again.
    pub fn delete_unseen_chunks(&self) -> Result<(), StorageError> {
        let running = self.compaction.lock();
        let state = self.read();
        let state_id = self.state_id();
        let left = state.next_left();
        let foreign_hour = state.next_foreign_hour();
        drop(state);
        let result = match (left, foreign_hour) {
            (Some(left), _) => self.delete_left(state_id, left),
            (None, Some(hour)) => self.delete_foreign(state_id, hour),
            (None, None) => Ok(()),
        };
        // An erasure calls this in a loop, which would starve a waiting compaction.
        MutexGuard::unlock_fair(running);
        result
    }

    fn delete_left(&self, state_id: u64, left: LeftChunks) -> Result<(), StorageError> {
        let LeftChunks { hour, departure, sealed_by } = left;
        let [even, odd, next] = [hour, hour + 1, hour + WINDOW_HOURS]
            .map(|hour| ChunkKey::first(hour, 0).encode(state_id));
        if departure.is_whole {
            // What comes for the window now is written behind its odd hour.
            self.store.delete_range(Column::Chunks, &even, &odd)?;
        }
        // A block row stays until its newest block has left. Readers skip the others.
        let from = if departure.is_whole { odd } else { even };
        let mut batch = self.store.batch();
        self.store.scan(Column::Chunks, &from, &next, &mut |key, value| {
            if keys::sealed_at(value).is_some_and(|sealed_at| sealed_at <= sealed_by) {
                batch.delete(Column::Chunks, key);
            }
            ControlFlow::Continue(())
        })?;
        self.store.write(batch)?;
        let mut state = self.state.write();
        if self.state_id() == state_id {
            state.sealed.closed.deleted(hour, departure);
        }
        Ok(())
    }

    /// Deletes what a window has of series that are elsewhere.
    fn delete_foreign(&self, state_id: u64, hour: i32) -> Result<(), StorageError> {
        if !self.retain_blocks(state_id, hour, &|state, series, _| state.has_series(series))? {
            return Ok(());
        }
        let mut ranges = [hour, hour + 1].into_iter().map(|hour| {
            ChunkKey::first(hour, 0).encode(state_id).to_vec()..chunks_end(state_id, hour).to_vec()
        });
        let mut batch = self.store.batch();
        self.store.scan_ranges(Column::Chunks, &mut ranges, &mut |key, _| {
            let series = ChunkKey::decode(key).map(|chunk| chunk.series);
            if series.is_some_and(|series| !self.read().has_series(series)) {
                batch.delete(Column::Chunks, key);
            }
            ControlFlow::Continue(())
        })?;
        self.store.write(batch)?;
        // The number of series that stay predicts the size after a cut by slots. Metrics differ too much for that.
        let is_cut_by_key = self.region().is_some_and(|region| region.has_key_ranges());
        let measured = is_cut_by_key.then(|| self.measure_window(state_id, hour)).transpose();
        let mut state = self.state.write();
        state.sealed.blocks.change_version(hour);
        let measured = measured?.map(|bytes| state.sealed.blocks.sealed_bytes(hour, bytes));
        // Another state may have come meanwhile, or other series may have left.
        if self.state_id() == state_id && state.next_foreign_hour() == Some(hour) {
            state.ownership.foreign_from_hour = Some(hour + 1);
            state.sealed.resize_windows(|of, old| measured.filter(|_| of == hour).unwrap_or(old));
        }
        Ok(())
    }

    /// The bytes of a window's chunks and blocks in the store.
    fn measure_window(&self, state_id: u64, hour: i32) -> Result<u64, StorageError> {
        let [from, to] =
            [hour, hour + WINDOW_HOURS].map(|hour| ChunkKey::first(hour, 0).encode(state_id));
        let mut bytes = 0;
        self.store.scan(Column::Chunks, &from, &to, &mut |key, value| {
            bytes += (key.len() + value.len()) as u64;
            ControlFlow::Continue(())
        })?;
        Ok(bytes)
    }
}
