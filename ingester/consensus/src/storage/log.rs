//! The raft log's storage: entries and marks of every group of a node.
//!
//! Writes are ordered and become readable at once; they become durable, all together, with
//! [`LogStore::sync`]. Only the log writer calls `write` and `sync`, so that one fdatasync serves
//! every group. All others have a [`LogRead`].

pub(crate) mod order;

use std::fmt::Debug;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use model::machine::GroupId;
use model::storage::StorageError;

/// Bytes before the payload of a stored entry.
pub const ENTRY_HEADER_BYTES: usize = 24;

/// A small record beside a group's entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mark {
    /// The vote.
    Vote,
    /// The id of the last entry that was purged.
    Purged,
    /// The replica's state id.
    Replica,
    /// A person had this replica's log cut: what lost entries have stored or promised beside it is void, and whoever
    /// hosts the machine has still to see to that.
    Cut,
    /// The state id under which the replica left something that nobody needs any more.
    Discarded,
    /// Who this node is; only with [`GroupId::NODE`].
    Node,
    /// The node may found groups; only with [`GroupId::NODE`].
    Founds,
}

/// An entry as it is stored: header and payload, not yet in one piece.
#[derive(Debug, Clone)]
pub struct LogRecord {
    /// The entry's index.
    pub index: u64,
    /// Version, kind, checksum and leader.
    pub header: [u8; ENTRY_HEADER_BYTES],
    /// The command or membership; empty for a blank entry.
    pub payload: Bytes,
}

/// One change of the log.
#[derive(Debug, Clone)]
pub enum LogOp {
    /// Stores entries.
    Append {
        /// Whose.
        group: GroupId,
        /// In order of index.
        records: Vec<LogRecord>,
    },
    /// Stores a mark.
    Put {
        /// Whose.
        group: GroupId,
        /// Which.
        mark: Mark,
        /// Its bytes.
        value: Vec<u8>,
    },
    /// Removes a mark.
    Clear {
        /// Whose.
        group: GroupId,
        /// Which.
        mark: Mark,
    },
    /// Removes entries.
    Remove {
        /// Whose.
        group: GroupId,
        /// From this index, up to but without the other.
        range: Range<u64>,
    },
}

/// Called with each index and stored value; `Break` ends the read.
pub type EntryVisitor<'a> = dyn FnMut(u64, &[u8]) -> ControlFlow<()> + 'a;

/// What everybody may do with the entries and marks of a node's groups. Calls block.
pub trait LogRead: Debug + Send + Sync + 'static {
    /// Visits the stored entries of `range` in order of index.
    ///
    /// # Errors
    /// When the disk fails or a block's checksum does not match.
    fn read(
        &self,
        group: GroupId,
        range: Range<u64>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), StorageError>;

    /// The index of the last stored entry.
    ///
    /// # Errors
    /// As [`LogRead::read`].
    fn last_index(&self, group: GroupId) -> Result<Option<u64>, StorageError>;

    /// The bytes of a mark.
    ///
    /// # Errors
    /// As [`LogRead::read`].
    fn mark(&self, group: GroupId, mark: Mark) -> Result<Option<Vec<u8>>, StorageError>;

    /// Every group that has a mark, in order.
    ///
    /// # Errors
    /// As [`LogRead::read`].
    fn groups(&self) -> Result<Vec<GroupId>, StorageError>;

    /// The approximate size of the entries on disk.
    fn size_bytes(&self) -> u64 {
        0
    }

    /// Rewrites the store's files, if it has any, so that none contains a removed entry. Changes no content.
    ///
    /// # Errors
    /// When the disk fails or a checksum does not match.
    fn erase_removed(&self) -> Result<(), StorageError> {
        Ok(())
    }
}

/// What the log writer may, or whoever has the store before there is one. Calls block.
pub trait LogStore: LogRead {
    /// Makes the changes, in order, all or none of them. Readable at once, durable after the next
    /// [`LogStore::sync`], which should come before the next write: where a power cut has torn several,
    /// the first one may be taken for damage.
    ///
    /// # Errors
    /// When the engine stopped accepting writes. The caller MUST NOT go on.
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError>;

    /// Makes every write that has returned durable.
    ///
    /// # Errors
    /// When the disk refused. What was written since the last sync may or may not be there, even if
    /// a second sync were to succeed: the caller MUST NOT retry.
    fn sync(&self) -> Result<(), StorageError>;

    /// Writes buffered changes to their final place, so that the next start has nothing to replay.
    ///
    /// # Errors
    /// When the disk refused.
    fn flush(&self) -> Result<(), StorageError>;
}

impl Mark {
    /// The last byte of the mark's key.
    pub(crate) const fn tag(self) -> u8 {
        match self {
            Self::Vote => 1,
            Self::Purged => 2,
            Self::Replica => 3,
            Self::Cut => 4,
            Self::Discarded => 5,
            Self::Node => 16,
            Self::Founds => 17,
        }
    }
}

impl LogOp {
    /// How many entries it stores.
    pub(crate) fn entries(&self) -> u64 {
        match self {
            Self::Append { records, .. } => records.len() as u64,
            Self::Put { .. } | Self::Clear { .. } | Self::Remove { .. } => 0,
        }
    }

    /// Memory that the change holds while it is queued, roughly.
    pub(crate) fn bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        match self {
            Self::Append { records, .. } => records
                .iter()
                .map(|record| OVERHEAD + ENTRY_HEADER_BYTES + record.payload.len())
                .sum(),
            Self::Put { value, .. } => OVERHEAD + value.len(),
            Self::Clear { .. } | Self::Remove { .. } => OVERHEAD,
        }
    }
}

#[cfg(test)]
mod tests;
