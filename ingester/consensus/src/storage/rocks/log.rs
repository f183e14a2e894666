//! The raft log on RocksDB.
//!
//! A write goes to the WAL's buffer and the memtable; `sync` writes the buffer out and calls one
//! fdatasync, while further writes go on. What is synced survives a power cut; RocksDB replays it
//! when the database is opened.
//!
//! A flush writes payloads to blob files and only keys to tables: merging tables then moves some bytes
//! per entry, and a blob file goes as a whole once all of its entries are purged ([`reclaim`]).

mod reclaim;

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::path::Path;

use model::machine::GroupId;
use model::storage::StorageError;
use parking_lot::Mutex;
use rocksdb::properties::{
    CUR_SIZE_ALL_MEM_TABLES, MIN_LOG_NUMBER_TO_KEEP, PropName, TOTAL_SST_FILES_SIZE,
};
use rocksdb::{
    ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, FlushOptions, Options,
    ReadOptions, WriteBatch, WriteOptions,
};

use super::repair::{CopiedLog, gone_on, leave_out_damaged};
use super::tail::{DamagedWal, TornTail};
use super::{
    BlockCache, column, column_options, database_options, entry_error, io_error, open, property,
    replay_error,
};
use crate::storage::keys;
use crate::storage::log::{EntryVisitor, LogOp, LogRead, LogStore, Mark};
use reclaim::LogUsage;

const ENTRIES: &str = "log";
const MARKS: &str = "marks";
/// The library has no constant for this property.
const BLOB_BYTES: &str = "rocksdb.total-blob-file-size";
/// What WALs hold beyond this is flushed, and they are deleted.
const WAL_BYTES_MAX: u64 = 32 << 20;
/// Entries are seldom read from a write buffer, so it is small. More than two are in use only while the disk is slow.
const WRITE_BUFFER_BYTES: usize = 4 << 20;
const WRITE_BUFFERS_MAX: i32 = 5;
/// Smaller payloads (memberships, blank entries) stay beside their keys.
const BLOB_BYTES_MIN: u64 = 256;
/// Merging this many tables finds out which blob files have nothing left that is needed.
const LEVEL0_FILES_MERGE: i32 = 12;
/// Beyond this many files writes are slowed down.
const LEVEL0_FILES_SLOW: i32 = 80;
/// Beyond this many files writes wait.
const LEVEL0_FILES_STOP: i32 = 120;

/// How much damage of the WAL an open puts up with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tolerance {
    /// A torn batch at the very end: a write that was never acknowledged.
    TornTail,
    /// Anything: what can still be read after a damage counts too, so the log may have holes.
    Holes,
}

/// Entries and marks in a database with a WAL.
#[derive(Debug)]
pub(crate) struct RocksLog {
    pub(super) database: DB,
    torn: Option<TornTail>,
    usage: Mutex<LogUsage>,
    /// What it is in, unless that is the node's own folder. Goes after the database.
    _copy: Option<CopiedLog>,
}

impl RocksLog {
    /// Opens or creates the database in `path`.
    ///
    /// # Errors
    /// When another process has it open, or what is there cannot be read.
    pub(crate) fn open(
        path: &Path,
        cache: &BlockCache,
        tolerance: Tolerance,
    ) -> Result<Self, StorageError> {
        let torn = match tolerance {
            Tolerance::TornTail => {
                Self::check_older_wals(path, cache)?;
                TornTail::find(path)?
            }
            Tolerance::Holes => None,
        };
        let attempt = || {
            let (options, columns) = prepared(cache, tolerance);
            open(&options, path, columns)
        };
        let database = match (attempt(), &torn) {
            // No other process has the folder, or this one would not have come so far. If another opens it now, it
            // writes to a WAL of its own.
            (Err(StorageError::Unreadable { .. }), Some(torn)) => {
                torn.cut()?;
                attempt()?
            }
            (opened, _) => opened?,
        };
        Ok(Self { database, torn, usage: Mutex::default(), _copy: None })
    }

    /// Whether all that is needed of the WALs before the newest one is what was written. RocksDB drops the ends of
    /// some that are not without a word, and with them votes and entries that were synced.
    fn check_older_wals(path: &Path, cache: &BlockCache) -> Result<(), StorageError> {
        let damaged = DamagedWal::find(path)?;
        if damaged.is_empty() {
            return Ok(());
        }
        // One that was deleted may be back after a power cut, and may have been torn by an earlier one.
        let first = match Self::peek(path, cache) {
            // RocksDB cannot even skip the damage, so the file is needed.
            Err(StorageError::Unreadable { .. }) => 0,
            log => {
                let database = log?.database;
                let first = database.property_int_value(MIN_LOG_NUMBER_TO_KEEP);
                first.map_err(|error| io_error("a read", &database, &error))?.unwrap_or(0)
            }
        };
        let needed = damaged.iter().find(|wal| wal.number >= first);
        needed.map_or(Ok(()), |wal| Err(wal.refusal(path)))
    }

    /// Opens what can be read in `path` for reading only, and leaves it as it is.
    ///
    /// # Errors
    /// When more than the WAL is damaged, or RocksDB cannot skip the damage.
    pub(crate) fn peek(path: &Path, cache: &BlockCache) -> Result<Self, StorageError> {
        let (mut options, columns) = prepared(cache, Tolerance::Holes);
        // Without it RocksDB would have its manifest forget the WALs, which it may not write: it crashes.
        options.set_track_and_verify_wals_in_manifest(true);
        let database = DB::open_cf_descriptors_read_only(&options, path, columns, false)
            .map_err(|error| replay_error(path, &error))?;
        Ok(Self { database, torn: None, usage: Mutex::default(), _copy: None })
    }

    /// Opens what is left of a damaged log: it may have holes, and marks may be older than they were. Also tells which groups
    /// have entries behind all damage. Without `is_permanent`, it opens a copy, and what is in `path` stays as it is. Only
    /// `varve recover` may ask for it.
    ///
    /// # Errors
    /// When more than WALs are damaged, or there is no room for a copy.
    pub(crate) fn salvage(
        path: &Path,
        cache: &BlockCache,
        is_permanent: bool,
    ) -> Result<(Self, BTreeSet<GroupId>), StorageError> {
        let copy = if is_permanent { None } else { Some(CopiedLog::of(path)?) };
        let path = copy.as_ref().map_or(path, CopiedLog::path);
        leave_out_damaged(path)?;
        let gone_on = gone_on(path)?;
        let log = Self::open(path, cache, Tolerance::Holes)?;
        Ok((Self { _copy: copy, ..log }, gone_on))
    }

    /// What was dropped of the WAL's end when it was opened; usually nothing.
    pub(crate) const fn dropped_tail(&self) -> Option<&TornTail> {
        self.torn.as_ref()
    }

    fn flush_memtables(&self) -> Result<(), StorageError> {
        let columns = [column(&self.database, ENTRIES), column(&self.database, MARKS)];
        self.database
            .flush_cfs_opt(&columns, &FlushOptions::default())
            .map_err(|error| io_error("a flush", &self.database, &error))
    }

    fn add(&self, batch: &mut WriteBatch, op: &LogOp, scratch: &mut Vec<u8>) {
        let (entries, marks) = (column(&self.database, ENTRIES), column(&self.database, MARKS));
        match op {
            LogOp::Append { group, records } => {
                for record in records {
                    scratch.clear();
                    scratch.extend_from_slice(&record.header);
                    scratch.extend_from_slice(&record.payload);
                    batch.put_cf(entries, keys::entry_key(*group, record.index), &*scratch);
                }
            }
            LogOp::Put { group, mark, value } => {
                batch.put_cf(marks, keys::mark_key(*group, *mark), value);
            }
            LogOp::Clear { group, mark } => {
                batch.delete_cf(marks, keys::mark_key(*group, *mark));
            }
            LogOp::Remove { group, range } => {
                let from = keys::entry_key(*group, range.start);
                batch.delete_range_cf(entries, from, keys::entry_key(*group, range.end));
            }
        }
    }
}

impl LogRead for RocksLog {
    fn size_bytes(&self) -> u64 {
        let entries = column(&self.database, ENTRIES);
        let blobs = self.database.property_int_value_cf(entries, BLOB_BYTES).ok().flatten();
        let size = |name: &PropName| property(&self.database, ENTRIES, name);
        // The WAL holds the same as the memtables.
        blobs.unwrap_or(0) + size(TOTAL_SST_FILES_SIZE) + size(CUR_SIZE_ALL_MEM_TABLES)
    }

    fn read(
        &self,
        group: GroupId,
        range: Range<u64>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), StorageError> {
        if range.is_empty() {
            return Ok(());
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(keys::entry_key(group, range.end));
        // Entries are read once, by a replay or a slow follower.
        options.fill_cache(false);
        let entries = column(&self.database, ENTRIES);
        let mut cursor = self.database.raw_iterator_cf_opt(entries, options);
        cursor.seek(keys::entry_key(group, range.start));
        while let Some((key, value)) = cursor.item() {
            let Some(index) = keys::entry_index(key) else { break };
            if visit(index, value) == ControlFlow::Break(()) {
                return Ok(());
            }
            cursor.next();
        }
        cursor.status().map_err(|error| entry_error(group, &self.database, &error))
    }

    fn last_index(&self, group: GroupId) -> Result<Option<u64>, StorageError> {
        let entries = column(&self.database, ENTRIES);
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(keys::entry_key(group, 0));
        let mut cursor = self.database.raw_iterator_cf_opt(entries, options);
        cursor.seek_for_prev(keys::entry_key(group, u64::MAX));
        let last = cursor.key().and_then(keys::entry_index);
        cursor.status().map_err(|error| entry_error(group, &self.database, &error))?;
        Ok(last)
    }

    fn mark(&self, group: GroupId, mark: Mark) -> Result<Option<Vec<u8>>, StorageError> {
        self.database
            .get_cf(column(&self.database, MARKS), keys::mark_key(group, mark))
            .map_err(|error| io_error("a read", &self.database, &error))
    }

    fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        let mut cursor = self.database.raw_iterator_cf(column(&self.database, MARKS));
        let mut groups = Vec::new();
        cursor.seek_to_first();
        while let Some(key) = cursor.key() {
            groups.extend(keys::mark_group(key));
            cursor.next();
        }
        cursor.status().map_err(|error| io_error("a read", &self.database, &error))?;
        groups.dedup();
        Ok(groups)
    }

    fn erase_removed(&self) -> Result<(), StorageError> {
        self.rewrite()
    }
}

impl LogStore for RocksLog {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        let bytes = ops.iter().map(LogOp::bytes).sum();
        let mut batch = WriteBatch::with_capacity_bytes(bytes);
        let mut scratch = Vec::new();
        for op in ops {
            self.add(&mut batch, op, &mut scratch);
        }
        self.database
            .write_opt(batch, &WriteOptions::default())
            .map_err(|error| io_error("a write", &self.database, &error))?;
        self.usage.lock().record(ops);
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.database.flush_wal(true).map_err(|error| io_error("a sync", &self.database, &error))
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.sync()?;
        self.flush_memtables()
    }
}

fn prepared(cache: &BlockCache, tolerance: Tolerance) -> (Options, Vec<ColumnFamilyDescriptor>) {
    let mut options = database_options(cache.sizes);
    options.set_manual_wal_flush(true);
    options.set_wal_recovery_mode(match tolerance {
        Tolerance::TornTail => DBRecoveryMode::TolerateCorruptedTailRecords,
        Tolerance::Holes => DBRecoveryMode::SkipAnyCorruptedRecord,
    });
    options.set_track_and_verify_wals_in_manifest(tolerance == Tolerance::TornTail);
    // The order of writes is that of one writer; there is nothing to gain from concurrency.
    options.set_allow_concurrent_memtable_write(false);
    // A WAL goes once every column that it speaks of is flushed; marks alone would keep it for long.
    options.set_max_total_wal_size(WAL_BYTES_MAX);
    let columns = [ENTRIES, MARKS].map(|name| {
        let mut options = column_options(cache, DBCompressionType::None);
        options.set_write_buffer_size(WRITE_BUFFER_BYTES);
        options.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
        options.set_level_zero_file_num_compaction_trigger(LEVEL0_FILES_MERGE);
        options.set_level_zero_slowdown_writes_trigger(LEVEL0_FILES_SLOW);
        options.set_level_zero_stop_writes_trigger(LEVEL0_FILES_STOP);
        options.set_enable_blob_files(true);
        options.set_min_blob_size(BLOB_BYTES_MIN);
        options.set_blob_compression_type(DBCompressionType::None);
        ColumnFamilyDescriptor::new(name, options)
    });
    (options, columns.into())
}
