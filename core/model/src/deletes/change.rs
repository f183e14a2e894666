//! The steps of a delete, and the limits of the list.

use std::sync::Arc;

use super::{ArchivePurge, Delete, DeleteList, DeleteState, HELD_PURGE_AT_MS, PurgeCounts};
use crate::{Failure, FailureKind, TimestampMs};

/// Hidden and purging deletes of all tenants. Reads and writes check each of them.
pub const OPEN_DELETES_MAX: usize = 100;
/// The encoded size of one delete.
pub const DELETE_BYTES_MAX: usize = 16 << 10;
/// The encoded size of all deletes in the list.
pub(super) const LIST_BYTES_MAX: usize = 512 << 10;
/// Undone and erased deletes that are kept as receipts when another delete is added.
pub(super) const RECEIPTS_MAX: usize = 200;

/// A step of a delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeleteChange {
    /// Hides samples. The list assigns the id.
    Add(Arc<Delete>),
    /// Makes hidden samples visible again.
    Undo(u64),
    /// Ends the grace period.
    Purge(u64),
    /// All partitions are clean.
    HeadsPurged(u64, PurgeCounts),
    /// The tables are clean too.
    End(u64, ArchivePurge),
    /// No object of the archive has the samples.
    Erase(u64),
}

/// Why a list was not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DeleteRefusal {
    /// The id is not in the list.
    #[error("delete {0} does not exist; `varve delete ls` lists the deletes of the tenant")]
    NotFound(u64),
    /// The step does not follow this state.
    #[error("delete {id} is already {}; only a hidden delete can be undone or purged", .state.name())]
    State {
        /// Which delete.
        id: u64,
        /// Its state.
        state: DeleteState,
    },
    /// [`OPEN_DELETES_MAX`] is reached.
    #[error(
        "the cluster has {OPEN_DELETES_MAX} open deletes, which is the limit; purge or undo some, and combine \
         selectors in one request"
    )]
    TooManyOpen,
    /// Deletes that are not erased yet fill the list.
    #[error(
        "the list of deletes has reached its limit of {LIST_BYTES_MAX} bytes; retry when earlier deletes are erased"
    )]
    ListFull,
    /// The selectors are too long.
    #[error(
        "the delete has {0} bytes, but the limit is {DELETE_BYTES_MAX}; use fewer or shorter selectors"
    )]
    TooLarge(usize),
}

impl From<DeleteRefusal> for Failure {
    fn from(refusal: DeleteRefusal) -> Self {
        let (kind, id) = match refusal {
            DeleteRefusal::NotFound(_) => (FailureKind::NotFound, "err-varve-delete-not-found"),
            DeleteRefusal::State { .. } => (FailureKind::Invalid, "err-varve-delete-state"),
            DeleteRefusal::TooManyOpen | DeleteRefusal::ListFull => {
                (FailureKind::TooMany, "err-varve-too-many-deletes")
            }
            DeleteRefusal::TooLarge(_) => (FailureKind::Invalid, "err-varve-delete-too-large"),
        };
        Self::new(kind, id, refusal.to_string())
    }
}

impl Delete {
    /// Its encoded size.
    ///
    /// # Errors
    /// When that exceeds [`DELETE_BYTES_MAX`].
    pub fn checked_bytes(&self) -> Result<usize, DeleteRefusal> {
        let bytes = self.encoded_bytes();
        if bytes > DELETE_BYTES_MAX { Err(DeleteRefusal::TooLarge(bytes)) } else { Ok(bytes) }
    }
}

impl DeleteList {
    /// Takes a step, and returns the id of its delete. Repeating a step changes nothing, not even the version.
    ///
    /// # Errors
    /// When the step does not follow the delete's state, or a limit is reached. The list is unchanged then.
    pub fn apply(
        &mut self,
        change: &DeleteChange,
        now_ms: TimestampMs,
    ) -> Result<u64, DeleteRefusal> {
        let id = match change {
            DeleteChange::Add(delete) => return self.add(delete, now_ms),
            DeleteChange::Undo(id)
            | DeleteChange::Purge(id)
            | DeleteChange::HeadsPurged(id, _)
            | DeleteChange::End(id, _)
            | DeleteChange::Erase(id) => *id,
        };
        let version = self.version + 1;
        let entry = self.deletes.iter_mut().find(|delete| delete.id == id);
        let entry = entry.ok_or(DeleteRefusal::NotFound(id))?;
        let mut next = Delete { changed_ms: now_ms, ..Delete::clone(entry) };
        match (change, entry.state) {
            (DeleteChange::Undo(_), DeleteState::Undone)
            | (DeleteChange::End(..), DeleteState::Ended | DeleteState::Erased)
            | (DeleteChange::Erase(_), DeleteState::Erased) => return Ok(id),
            (DeleteChange::Purge(_), state) if state.is_irreversible() => return Ok(id),
            (DeleteChange::HeadsPurged(..), _) if entry.heads_clean_version.is_some() => {
                return Ok(id);
            }
            (DeleteChange::Undo(_), DeleteState::Hidden) => next.state = DeleteState::Undone,
            (DeleteChange::Purge(_), DeleteState::Hidden) => {
                (next.state, next.purge_at_ms) = (DeleteState::Purging, now_ms);
            }
            (DeleteChange::HeadsPurged(_, counts), DeleteState::Purging) => {
                (next.heads_clean_version, next.heads) = (Some(version), *counts);
            }
            (DeleteChange::End(_, archive), _) if entry.awaits_tables() => {
                (next.state, next.archive) = (DeleteState::Ended, archive.clone());
                (next.ended_version, next.ended_ms) = (Some(version), Some(now_ms));
            }
            (DeleteChange::Erase(_), DeleteState::Ended) => next.state = DeleteState::Erased,
            (_, state) => return Err(DeleteRefusal::State { id, state }),
        }
        *entry = Arc::new(next);
        self.version = version;
        Ok(id)
    }

    /// The next version of this list, for a cluster that knows only the deletes up to `known_id`. It may have acknowledged
    /// samples in the ranges of the others, so they become hidden and held. `None` if there are no such deletes.
    #[must_use]
    pub fn holding_after(&self, known_id: u64, now_ms: TimestampMs) -> Option<Self> {
        let is_missed = |it: &Arc<Delete>| it.id > known_id && it.state != DeleteState::Undone;
        let (missed, mut deletes): (Vec<_>, Vec<_>) =
            self.deletes.iter().cloned().partition(is_missed);
        if missed.is_empty() {
            return None;
        }
        let mut last_id = self.last_id;
        for delete in missed {
            // The archive records the progress of a purge by id, so a second purge needs a new one.
            let has_begun = delete.state.is_irreversible();
            last_id += u64::from(has_begun);
            deletes.push(Arc::new(Delete {
                id: if has_begun { last_id } else { delete.id },
                requested_range: delete.requested_range,
                user: delete.user.clone(),
                requested_ms: delete.requested_ms,
                purge_at_ms: HELD_PURGE_AT_MS,
                changed_ms: now_ms,
                ..Delete::new(
                    delete.tenant.clone(),
                    delete.selectors.clone(),
                    delete.bounded_range(),
                )
            }));
        }
        deletes.sort_unstable_by_key(|delete| delete.id);
        Some(Self { version: self.version + 1, last_id, deletes })
    }

    fn add(&mut self, new: &Delete, now_ms: TimestampMs) -> Result<u64, DeleteRefusal> {
        let key = (&new.tenant, new.range, &new.selectors);
        if let Some(same) = self.open().find(|it| (&it.tenant, it.range, &it.selectors) == key) {
            return Ok(same.id);
        }
        let mut bytes = new.checked_bytes()?;
        if self.open().count() >= OPEN_DELETES_MAX {
            return Err(DeleteRefusal::TooManyOpen);
        }
        let (receipts, mut kept): (Vec<_>, Vec<_>) =
            self.deletes.iter().cloned().partition(|delete| delete.state.is_final());
        bytes += kept.iter().map(|delete| delete.encoded_bytes()).sum::<usize>();
        if bytes > LIST_BYTES_MAX {
            return Err(DeleteRefusal::ListFull);
        }
        kept.extend(receipts.into_iter().rev().take(RECEIPTS_MAX).take_while(|receipt| {
            bytes += receipt.encoded_bytes();
            bytes <= LIST_BYTES_MAX
        }));
        let id = self.last_id + 1;
        kept.push(Arc::new(Delete {
            id,
            state: DeleteState::Hidden,
            changed_ms: now_ms,
            ..new.clone()
        }));
        kept.sort_unstable_by_key(|delete| delete.id);
        *self = Self { version: self.version + 1, last_id: id, deletes: kept };
        Ok(id)
    }
}
