//! What has come of a checkpoint that broke off on its way, kept for the next attempt to go on from.
//!
//! Nearly all of a large checkpoint are rows that its machine writes once. Each says at which entry, and is the same
//! in every later checkpoint: so they are worth keeping, and the leader need not hold on to what it was
//! sending. The next attempt sends its newest checkpoint, without the immutable rows that are here. Everything else
//! is overwritten by each checkpoint of the leader, and comes anew as of one instant.
//!
//! ```text
//!  leader    has it anything of mine? ─► follower     rows up to this key, as of this entry
//!  leader    what covers more, and what is behind the key ─► follower     puts it beside what it has
//! ```
//!
//! Invariant: of the immutable rows up to `last` that were written by the entry `covers`, none is missing. A replica
//! keeps one such state at a time, for a while. It is never shown, and a start deletes it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::storage::{Column, keys};
use proto::raft::KeptRows;
use tokio::time::Instant;
use tracing::warn;

use super::transfer::TransferError;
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
    /// Which immutable rows it has.
    pub(super) rows: KeptRows,
    /// How large they are.
    pub(super) bytes: u64,
    /// When it broke off.
    pub(super) since: Instant,
}

impl Checkpoints {
    /// What is left of the last checkpoint that `sender` began to send.
    pub(crate) fn kept_of(&self, sender: u64) -> Option<KeptRows> {
        let partial = self.partial.lock();
        partial.as_ref().filter(|partial| partial.sender == sender).map(|kept| kept.rows.clone())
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

    /// The part that a checkpoint of `sender` goes on from, prepared for it; what it does not go on from is
    /// deleted. Blocks.
    ///
    /// # Errors
    /// When it goes on from what is not here any more, or the store fails.
    pub(super) fn resume(
        &self,
        sender: u64,
        from: Option<&KeptRows>,
    ) -> Result<Option<PartialSnapshot>, TransferError> {
        let kept = self.partial.lock().take();
        let is_meant = |kept: &PartialSnapshot| kept.sender == sender && Some(&kept.rows) == from;
        let partial = match kept {
            Some(kept) if is_meant(&kept) => kept,
            other => {
                self.discard(other);
                return if from.is_none() { Ok(None) } else { Err(TransferError::NotKept) };
            }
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

/// Whether `kept` has the immutable row that stands as `value` at `key`, which is without its state id.
pub(super) fn has(kept: &KeptRows, key: &[u8], value: &[u8]) -> bool {
    *key <= *kept.last && keys::sealed_at(value).is_some_and(|sealed_at| sealed_at <= kept.covers)
}

#[cfg(test)]
mod tests;
