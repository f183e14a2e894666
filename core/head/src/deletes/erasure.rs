//! Rows that a purge does not reach, and that may still have deleted samples: those that left for the archive or another
//! partition, and commands that are kept for forwarding.

use model::storage::StorageError;

use crate::closed::left_by;
use crate::head::Head;

impl Head {
    /// Deletes unseen chunks without the usual delay; running scans are retried. Returns whether all such rows from up to
    /// `entry`, which a checkpoint covers, are gone. Blocks.
    ///
    /// # Errors
    /// When the store fails.
    pub fn delete_leftovers(&self, entry: u64) -> Result<bool, StorageError> {
        if let Some(since) = self.unseen_chunks() {
            self.state.write().deletes.sweeps += 1;
            while self.unseen_chunks() == Some(since) {
                self.delete_unseen_chunks()?;
            }
        }
        let _running = self.compaction.lock();
        let is_swept = self.unseen_chunks().is_none();
        let state = self.read();
        let is_ready = is_swept
            && state.is_durable()
            && state.ownership.foreign_from_page.is_none()
            && !state.forwarding.kept.has_up_to(entry);
        if !is_ready {
            return Ok(false);
        }
        // A block that has left stays in its row as long as a block of late samples is there too.
        let windows =
            state.sealed.windows().keys().map(|hour| (*hour, left_by(&state.closed, *hour)));
        let windows: Vec<(i32, u64)> = windows.filter(|(_, left)| *left > 0).collect();
        let state_id = self.state_id();
        drop(state);
        for (hour, left) in windows {
            if !self.retain_blocks(state_id, hour, &|_, _, sealed_at| sealed_at > left)? {
                return Ok(false);
            }
            self.state.write().sealed.blocks.change_version(hour);
        }
        Ok(true)
    }
}
