//! The received part of an interrupted checkpoint, kept so that the next attempt can resume.
//!
//! Nearly all of a large checkpoint is in the column `chunks`, and little of that changes between two attempts. So these rows
//! are kept, and the leader need not hold on to the view that it was sending. The next attempt sends its newest checkpoint,
//! without the rows that [digests](super::spans) show to be unchanged. All other columns are sent again.
//!
//! Invariant: a replica keeps one such state at a time, for a limited time. It is never read, and a restart deletes it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::storage::{Column, StorageError};
use proto::raft::RowSpan;
use tokio::time::Instant;
use tracing::warn;

use super::spans::ReceivedSpans;
use super::{Checkpoints, delete_state};

/// How long it is kept. A leader that is still one tries again within a second.
const KEPT_FOR: Duration = Duration::from_secs(10 * 60);

/// Part of a checkpoint.
#[derive(Debug)]
pub(super) struct PartialSnapshot {
    /// Where it is.
    pub(super) state_id: u64,
    /// The replica that sent it.
    pub(super) sender: u64,
    /// Its rows in the column `chunks`.
    pub(super) spans: ReceivedSpans,
    /// When it broke off.
    pub(super) since: Instant,
}

impl Checkpoints {
    /// What is left of the last checkpoint that `sender` began to send.
    pub(crate) fn kept_of(&self, sender: u64) -> Vec<RowSpan> {
        let partial = self.partial.lock();
        let partial = partial.as_ref().filter(|partial| partial.sender == sender);
        partial.map(|partial| partial.spans.offer()).unwrap_or_default()
    }

    /// Keeps a part. What was kept before makes room.
    pub(super) fn keep(&self, partial: PartialSnapshot) {
        let before = {
            let mut kept = self.partial.lock();
            // Nobody would ever go on from it.
            if self.is_closed.load(Ordering::Relaxed) {
                Some(partial)
            } else {
                kept.replace(partial)
            }
        };
        self.discard(before);
    }

    /// Deletes the part that is kept, and whatever would be from now on. Blocks.
    pub(crate) fn forget_partial(&self) {
        let kept = {
            let mut kept = self.partial.lock();
            self.is_closed.store(true, Ordering::Relaxed);
            kept.take()
        };
        self.discard(kept);
    }

    /// Takes the part that `sender` has sent, without the columns that are sent again. Deletes another sender's. Blocks.
    ///
    /// # Errors
    /// When the store fails.
    pub(super) fn resume(&self, sender: u64) -> Result<Option<PartialSnapshot>, StorageError> {
        let mut kept = self.partial.lock().take();
        let Some(partial) = kept.take_if(|kept| kept.sender == sender) else {
            self.discard(kept);
            return Ok(None);
        };
        let (begin, end) = (partial.state_id.to_be_bytes(), (partial.state_id + 1).to_be_bytes());
        for column in Column::ALL {
            // Every checkpoint has the same keys in `meta`, by which a start finds what was left.
            if column != Column::Chunks && column != Column::Meta {
                self.store.delete_range(column, &begin, &end)?;
            }
        }
        Ok(Some(partial))
    }

    /// Whether there is something that nobody has gone on from for long.
    pub(crate) fn has_old_partial(&self) -> bool {
        self.partial.lock().as_ref().is_some_and(PartialSnapshot::is_old)
    }

    /// Deletes it. Blocks.
    pub(crate) fn give_up_partial(&self) {
        let old = self.partial.lock().take_if(|partial| partial.is_old());
        self.discard(old);
    }

    fn discard(&self, partial: Option<PartialSnapshot>) {
        let Some(PartialSnapshot { state_id, .. }) = partial else { return };
        if let Err(error) = delete_state(&*self.store, state_id) {
            warn!(state_id, %error, "partial checkpoint remains on disk until the next start");
        }
    }
}

impl PartialSnapshot {
    fn is_old(&self) -> bool {
        self.since.elapsed() >= KEPT_FOR
    }
}

#[cfg(test)]
mod tests;
