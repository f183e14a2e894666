//! The state store: where state machines keep what does not stay in memory, as keys and values in columns.
//!
//! A machine puts its checkpoints here, and what it need not have at hand. The store has no log of its own: what a
//! crash takes from it is in the Raft log. One store serves all replicas of a node. There is one in memory
//! ([`memory::MemoryState`]); the one on disk is far above, so that a machine builds and is tested without it.
//!
//! Invariant: a write becomes durable only together with every write before it, in all columns. So whatever a
//! restart finds is the store as it stood at one instant.

pub mod keys;
pub mod memory;

use std::fmt::Debug;
use std::ops::{ControlFlow, Range};
use std::path::PathBuf;
use std::time::Duration;

use crate::machine::GroupId;

/// A family of keys in the state store. Every key starts with the state id (`state_id`, u64 BE) of the
/// replica that it belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Column {
    /// Small facts of a replica: `applied`, counters, limits.
    Meta,
    /// Interned label strings.
    Symbols,
    /// Series: labels, tenant, time of creation.
    Series,
    /// Sealed chunks, and the blocks that replace them. Already compressed.
    Chunks,
    /// Open chunks and out-of-order buffers, gathered in pages that checkpoints overwrite.
    Pages,
    /// Metadata of metric families.
    Metadata,
}

/// Why the disk did not do as asked.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StorageError {
    /// Another process has the folder open.
    #[error(
        "{} is in use by another process; stop that one, or give this one its own directory with \
         --storage.path",
        path.display()
    )]
    InUse {
        /// The database's folder.
        path: PathBuf,
    },
    /// The log writer has been stopped.
    #[error("the raft log is closed: the node is stopping")]
    Closed,
    /// The disk does not answer.
    #[error("the disk has not completed a sync of the raft log for {} s", waited.as_secs())]
    Hangs {
        /// For how long.
        waited: Duration,
    },
    /// An entry does not follow the last one of its log. Only a bug does that.
    #[error(
        "entry {index} of {group} arrived where {expected} was expected; stopping the replica before the entry is used"
    )]
    OutOfOrder {
        /// Whose log.
        group: GroupId,
        /// The entry's index.
        index: u64,
        /// The one that comes next.
        expected: u64,
    },
    /// A read or a write failed.
    #[error("{operation} in {} failed: {reason}", path.display())]
    Io {
        /// What was being done.
        operation: &'static str,
        /// The database's folder.
        path: PathBuf,
        /// The engine's words.
        reason: String,
    },
    /// The volume is full. What was written before is there, and the engine goes on by itself once there is room.
    #[error("{} has no space for {operation}: {reason}; free up space on its volume", path.display())]
    Full {
        /// What was being done.
        operation: &'static str,
        /// The database's folder.
        path: PathBuf,
        /// The engine's words.
        reason: String,
    },
    /// The engine finds a file of its own damaged. What lies in it cannot be told from what lies beside it.
    #[error(
        "{operation} in {} found a damaged file: {reason}; `varve recover --storage.path=…` shows the recovery options",
        path.display()
    )]
    Unreadable {
        /// What was being done.
        operation: &'static str,
        /// The database's folder.
        path: PathBuf,
        /// The engine's words.
        reason: String,
    },
    /// Bytes were read that are not those that were written.
    #[error(
        "{what} is damaged: {reason}; `varve recover --storage.path=…` shows what would be lost and truncates it"
    )]
    Damaged {
        /// Which record.
        what: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A checkpoint was not loaded, because the process would have run out of memory.
    #[error("the series of the partition do not fit into memory")]
    NoMemory,
    /// A newer version wrote it.
    #[error("{reason}")]
    TooNew {
        /// What this one would have to know.
        reason: String,
    },
}

/// Called with each key and value of a scan; `Break` ends the scan.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// As [`Visitor`], over all columns.
pub type ColumnVisitor<'a> = dyn FnMut(Column, &[u8], &[u8]) -> ControlFlow<()> + 'a;

/// How a read uses the disk and the block cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// May wait for the disk, and adds what it reads to the cache.
    Cached,
    /// May wait for the disk, and adds nothing to the cache. For bulk reads, which would evict everything else.
    Uncached,
    /// Reads only what is in memory.
    AtHand,
}

/// A position in one consistent view of a column. After a failed read it has no row, and no longer moves.
pub trait StateCursor {
    /// Moves forwards or backwards to the first key that is not less than `key`.
    fn seek(&mut self, key: &[u8]);

    /// Moves to the next row, which may read from disk. Does nothing without a current row.
    fn advance(&mut self);

    /// The current key and value. `None` before the first seek, at the end, and after a failed read.
    fn row(&self) -> Option<(&[u8], &[u8])>;

    /// Whether all reads were complete: `false` if [`ReadMode::AtHand`] needed the disk. Must be checked once, before
    /// the results are used.
    ///
    /// # Errors
    /// When the disk failed or a checksum did not match.
    fn status(&self) -> Result<bool, StorageError>;
}

/// Checkpoints and sealed chunks of all replicas of a node. Calls block; readers run beside writers.
pub trait StateStore: Debug + Send + Sync + 'static {
    /// An empty batch for this store.
    fn batch(&self) -> StateBatch;

    /// Writes the whole batch or nothing. Visible at once; on disk only after the next
    /// [`StateStore::flush`] (or earlier, when buffers run full, but never without what was written
    /// before it).
    ///
    /// # Errors
    /// When the engine has stopped accepting writes; a restart is needed.
    fn write(&self, batch: StateBatch) -> Result<(), StorageError>;

    /// Makes everything written so far durable, in all columns at once.
    ///
    /// # Errors
    /// When it did not reach the disk. A later flush covers it, if the volume was full.
    fn flush(&self) -> Result<(), StorageError>;

    /// The value of `key`.
    ///
    /// # Errors
    /// When the disk fails or a checksum does not match.
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError>;

    /// A view of the keys below `to`, as of this call. It holds no lock, but keeps deleted files on disk while it exists.
    fn cursor(&self, column: Column, to: &[u8], mode: ReadMode) -> Box<dyn StateCursor + '_>;

    /// Visits the keys of `from..to` in order.
    ///
    /// # Errors
    /// When the disk fails or a checksum does not match.
    fn scan(
        &self,
        column: Column,
        from: &[u8],
        to: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), StorageError> {
        visit_ranges(self, column, std::iter::once(from..to), visit)
    }

    /// As [`StateStore::scan`], with one cursor for several ranges that ascend and do not overlap.
    ///
    /// # Errors
    /// As [`StateStore::scan`].
    fn scan_ranges(
        &self,
        column: Column,
        ranges: &mut dyn DoubleEndedIterator<Item = Range<Vec<u8>>>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StorageError> {
        visit_ranges(self, column, ranges, visit)
    }

    /// Visits the keys of `from..to` of every column, in the order of [`Column::ALL`], as they stand
    /// together at one instant, however long the visit takes.
    ///
    /// # Errors
    /// As [`StateStore::scan`].
    fn scan_instant(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<(), StorageError>;

    /// Deletes the keys of `from..to`, and gives whole files of them back to the file system. For
    /// that it may flush, as no file may go before what was written earlier is durable. Nobody else
    /// writes into the range meanwhile.
    ///
    /// # Errors
    /// As [`StateStore::write`] and [`StateStore::flush`].
    fn delete_range(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError>;

    /// Frees the space of deleted and overwritten rows in `from..to`, and moves the remaining rows to files that later
    /// writes elsewhere do not rewrite. Changes no content. May flush.
    ///
    /// # Errors
    /// As [`StateStore::flush`] and [`StateStore::scan`].
    fn reclaim(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError>;

    /// Bytes that the column takes on disk, roughly.
    fn size_bytes(&self, column: Column) -> u64;

    /// Notes a log entry that cannot be applied, and keeps a copy for a person to look at: the log is cut behind the
    /// next checkpoint.
    fn keep_poisoned(&self, entry: &PoisonedEntry<'_>);

    /// How many entries were noted since the store was opened.
    fn poisoned_entries(&self) -> u64;
}

/// Visits ascending ranges. Reads nothing after the last one: that may be another replica's data, and damaged.
fn visit_ranges<K: AsRef<[u8]>>(
    store: &(impl StateStore + ?Sized),
    column: Column,
    mut ranges: impl DoubleEndedIterator<Item = Range<K>>,
    visit: &mut Visitor<'_>,
) -> Result<(), StorageError> {
    let Some(last) = ranges.next_back() else { return Ok(()) };
    let mut cursor = store.cursor(column, last.end.as_ref(), ReadMode::Cached);
    for Range { start, end } in ranges.chain([last]) {
        // The first key after the previous range may already be in this one.
        if cursor.row().is_none_or(|(key, _)| key < start.as_ref()) {
            cursor.seek(start.as_ref());
        }
        while let Some((key, value)) = cursor.row().filter(|(key, _)| *key < end.as_ref()) {
            if visit(key, value).is_break() {
                return Ok(());
            }
            cursor.advance();
        }
        if cursor.row().is_none() {
            break;
        }
    }
    cursor.status().map(drop)
}

/// A log entry that no replica can apply. A leader checks what it proposes, so each is a bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoisonedEntry<'a> {
    /// Whose log.
    pub partition: u32,
    /// The entry's index.
    pub index: u64,
    /// Its command, as it stands in the log.
    pub command: &'a [u8],
    /// Why it cannot be applied.
    pub reason: &'a str,
}

/// Changes that become visible and durable together. Made by [`StateStore::batch`].
pub struct StateBatch {
    ops: Box<dyn BatchOps>,
    bytes: usize,
}

/// What an engine gathers for one batch.
pub trait BatchOps: Send {
    /// Makes room for about `bytes`, if the engine can. Comes first, if at all.
    fn reserve(&mut self, bytes: usize) {
        let _ = bytes;
    }
    /// Sets `key` to `value`.
    fn put(&mut self, column: Column, key: &[u8], value: &[u8]);
    /// Removes `key`.
    fn delete(&mut self, column: Column, key: &[u8]);
    /// Removes the keys of `from..to`, which is not empty.
    fn delete_range(&mut self, column: Column, from: &[u8], to: &[u8]);
    /// Gives the engine its own type back.
    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any>;
}

impl Column {
    /// Every column, in a fixed order.
    pub const ALL: [Self; 6] =
        [Self::Meta, Self::Symbols, Self::Series, Self::Chunks, Self::Pages, Self::Metadata];

    /// The column of a name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|column| column.name() == name)
    }

    /// The column's name on disk.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Symbols => "symbols",
            Self::Series => "series",
            Self::Chunks => "chunks",
            Self::Pages => "pages",
            Self::Metadata => "metadata",
        }
    }
}

impl StorageError {
    /// Whether something that was stored is not there as it was written.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::Unreadable { .. })
    }
}

impl StateBatch {
    /// A batch of an engine.
    #[must_use]
    pub fn new(ops: Box<dyn BatchOps>) -> Self {
        Self { ops, bytes: 0 }
    }

    /// Makes room for about `bytes` before anything is put. A batch that grows by doubling holds
    /// half of itself twice; room that is not used is never touched and takes no memory.
    pub fn reserve(&mut self, bytes: usize) {
        self.ops.reserve(bytes);
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, column: Column, key: &[u8], value: &[u8]) {
        self.bytes += key.len() + value.len();
        self.ops.put(column, key, value);
    }

    /// Removes `key`.
    pub fn delete(&mut self, column: Column, key: &[u8]) {
        self.bytes += key.len();
        self.ops.delete(column, key);
    }

    /// Removes the keys of `from..to`, except those that the batch puts later. [`StateStore::reclaim`] frees their space.
    pub fn delete_range(&mut self, column: Column, from: &[u8], to: &[u8]) {
        if from < to {
            self.bytes += from.len() + to.len();
            self.ops.delete_range(column, from, to);
        }
    }

    /// Bytes of keys and values that were gathered.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// What the engine gathered.
    #[must_use]
    pub fn into_ops(self) -> Box<dyn BatchOps> {
        self.ops
    }
}

impl Debug for StateBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateBatch").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
