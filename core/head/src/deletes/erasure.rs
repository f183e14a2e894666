//! Rows that a purge does not reach, and that may still have deleted samples: those that left for the archive or another
//! partition, and commands that are kept for forwarding.

use model::storage::StorageError;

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
        let is_swept = self.unseen_chunks().is_none();
        let state = self.read();
        Ok(is_swept
            && state.is_durable()
            && state.ownership.foreign_from_page.is_none()
            && !state.forwarding.kept.has_up_to(entry))
    }
}
