//! The state store on RocksDB: no WAL, and a flush that covers all columns at once.
//!
//! The column `chunks` holds nearly all data, and is laid out so that finished windows are not rewritten
//! (`docs/internals/decisions/head.md`):
//!
//! ```text
//!  level 0    flushed files, each with rows of all replicas
//!  level 1    windows that are being written. From here on, no file has rows of two windows
//!  level 2…   reclaimed windows, and what does not fit into level 1. Only these levels are compressed
//! ```

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::storage::keys::WINDOW_PREFIX_BYTES;
use model::storage::{
    BatchOps, Column, ColumnVisitor, PoisonedEntry, ReadMode, StateBatch, StateCursor, StateStore,
    StorageError,
};
use parking_lot::{Mutex, MutexGuard, RwLock};
use rocksdb::properties::{NUM_IMMUTABLE_MEM_TABLE, TOTAL_SST_FILES_SIZE, num_files_at_level};
use rocksdb::{
    ColumnFamilyDescriptor, CompactOptions, DB, DBCompressionType, DBRawIterator, Error, ErrorKind,
    FlushOptions, LiveFile, Options, ReadOptions, ReadTier, WriteBatch, WriteOptions,
};

use super::{BlockCache, column, column_options, database_options, io_error, open, property};
use crate::storage::poison::Poison;

/// Longer than what any key adds to the limit of a range that it lies in.
const KEY_TAIL_BYTES: usize = 32;

/// The size of files in the column `chunks`. A read loads the whole index of a file, and a late chunk rewrites one.
const CHUNK_FILE_BYTES: u64 = 16 << 20;
/// The size of level 1, in write buffers. Each compaction of level 0 rewrites it, so it is kept small.
const CHUNK_LEVEL1_BUFFERS: u64 = 8;
/// Late rows and backfills leave a small file in level 1 for each window. Above this number, they are moved down.
const SMALL_LEVEL1_FILES_MAX: usize = 16;
/// A file below this size is small. The number of larger ones is limited by the size of the level.
const SMALL_FILE_BYTES: u64 = CHUNK_FILE_BYTES / 4;
/// How many are moved with one reclaimed window.
const MOVED_FILES_MAX: usize = 128;
/// Writes slow down when level 0 has this many files. Series that began together seal their chunks in the same scrape, which
/// exceeds RocksDB's default of 20 before the first compaction has ended.
const CHUNK_LEVEL0_FILES_SLOW: i32 = 64;
/// Writes stop when level 0 has this many files.
const CHUNK_LEVEL0_FILES_STOP: i32 = 80;
/// A row of 4 KiB or more shares no block with another such row, so a query reads and verifies only the rows that it
/// needs. Consecutive rows of a metric are read ahead in large steps.
const CHUNK_TABLES: &str = "block_based_table_factory={block_size=8192;block_size_deviation=50;\
                            initial_auto_readahead_size=65536}";
/// By level; the last one also applies to all further levels. The blocks of a row repeat headers, constants and the values of
/// neighboring buckets. RocksDB stores a row uncompressed unless it shrinks by an eighth, so noisy values cost no time to read.
///
/// Levels 1 and 2 must differ, or RocksDB moves a reclaimed window without rewriting it (`docs/internals/decisions/head.md`).
const CHUNK_COMPRESSION: [DBCompressionType; 3] =
    [DBCompressionType::None, DBCompressionType::None, DBCompressionType::Lz4];
/// The first level that compactions of level 0 do not rewrite.
const RECLAIMED_LEVEL: u8 = 2;
/// RocksDB's number of levels.
const LEVELS: u8 = 7;

/// The attempts of a flush beside writes. Further ones pause writes, which could otherwise fill buffers faster than the disk
/// takes them, and keep the flush from ending.
const CONCURRENT_FLUSH_ATTEMPTS: u32 = 3;

/// Beside the database's folder: what entries had that nobody could apply.
const POISON_FOLDER: &str = "poison";

/// Columns in a database without a WAL.
#[derive(Debug)]
pub(crate) struct RocksState {
    pub(super) database: Arc<DB>,
    poison: Poison,
    /// The key from which chunks must be verified before the next reclaim. Locked throughout a reclaim, because a manual
    /// compaction that changes levels would cancel a concurrent one.
    unverified_from: Mutex<Option<Vec<u8>>>,
    /// Locked while files are unlinked or a whole level is moved. RocksDB would also move a file that is being unlinked.
    /// That manifest write fails, and every later flush and compaction waits for it forever.
    level_change: Mutex<()>,
    /// Keeps flushes from overlapping, because they would have to be repeated.
    flushing: Mutex<()>,
    /// Writes share this lock, and a flush takes it to pause them.
    writing: RwLock<()>,
    /// Whether [`Self::cancel_compactions`] was called.
    is_canceled: AtomicBool,
}

struct RocksCursor<'a> {
    database: &'a DB,
    rows: DBRawIterator<'a>,
    /// The first failure. RocksDB forgets it at the next seek.
    failure: Option<Error>,
}

struct RocksBatch {
    database: Arc<DB>,
    batch: WriteBatch,
}

impl RocksState {
    /// Opens or creates the database in `path`.
    ///
    /// # Errors
    /// When another process has it open, or what is there cannot be read.
    pub(crate) fn open(path: &Path, cache: &BlockCache) -> Result<Self, StorageError> {
        let mut options = database_options(cache.sizes);
        options.set_atomic_flush(true);
        options.set_db_write_buffer_size(cache.sizes.write_buffer_bytes);
        let columns = Column::ALL
            .map(|name| ColumnFamilyDescriptor::new(name.name(), options_of(name, cache)));
        let database = Arc::new(open(&options, path, columns.into())?);
        let poison = Poison::kept_in(path.with_file_name(POISON_FOLDER));
        let unverified_from = Mutex::new(has_shared_files(&database)?.then(Vec::new));
        Ok(Self {
            database,
            poison,
            unverified_from,
            level_change: Mutex::default(),
            flushing: Mutex::default(),
            writing: RwLock::default(),
            is_canceled: AtomicBool::new(false),
        })
    }

    /// Flushes, and then ends all background work permanently. Running and later reclaims fail, as do later flushes.
    pub(crate) fn cancel_compactions(&self) {
        self.is_canceled.store(true, Ordering::SeqCst);
        self.database.cancel_all_background_work(true);
    }

    fn check_not_canceled(&self) -> Result<(), StorageError> {
        if self.is_canceled.load(Ordering::SeqCst) { Err(StorageError::Closed) } else { Ok(()) }
    }

    /// Reads `from..to`, and advances `from` to the last key that could be read.
    fn verify(&self, name: Column, from: &mut Vec<u8>, to: &[u8]) -> Result<(), StorageError> {
        let mut cursor = self.cursor(name, to, ReadMode::Uncached);
        cursor.seek(from);
        while let Some((key, _)) = cursor.row() {
            self.check_not_canceled()?;
            key.clone_into(from);
            cursor.advance();
        }
        cursor.status().map(drop)
    }

    /// Moves the small files before each replica's last one out of level 1, if there are too many. They move one at a time, or
    /// RocksDB would rewrite all windows between them.
    fn move_old_files(&self) -> Result<(), StorageError> {
        let (database, name) = (&self.database, Column::Chunks.name());
        let mut files =
            database.live_files().map_err(|error| io_error("a read", database, &error))?;
        files.retain(|file| file.level == 1 && file.column_family_name == name);
        let state_id = |file: &LiveFile| file.start_key.as_deref()?.first_chunk::<8>().copied();
        let old: Vec<(&[u8], &[u8])> = files
            .chunk_by(|a, b| state_id(a) == state_id(b))
            .flat_map(|files| &files[..files.len() - 1])
            .filter(|file| (file.size as u64) < SMALL_FILE_BYTES)
            .filter_map(|file| file.start_key.as_deref().zip(file.end_key.as_deref()))
            .collect();
        if old.len() <= SMALL_LEVEL1_FILES_MAX {
            return Ok(());
        }
        for (first, last) in old.into_iter().take(MOVED_FILES_MAX) {
            // Moving compresses the file, and damage would fail all later flushes.
            self.verify(Column::Chunks, &mut first.to_vec(), &[last, &[0]].concat())?;
            database.compact_range_cf(column(database, name), Some(first), Some(last));
        }
        Ok(())
    }

    fn write_batch(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        let _writing = self.writing.read();
        self.database
            .write_opt(batch, &options)
            .map_err(|error| io_error("a write", &self.database, &error))
    }
}

/// Whether reclaiming one window may rewrite old chunks of others, as after an upgrade.
fn has_shared_files(database: &DB) -> Result<bool, StorageError> {
    fn window(key: Option<&[u8]>) -> Option<&[u8]> {
        key?.get(..WINDOW_PREFIX_BYTES)
    }
    let mut files = database.live_files().map_err(|error| io_error("a read", database, &error))?;
    files.retain(|file| file.column_family_name == Column::Chunks.name() && file.level > 0);
    let is_shared =
        |file: &LiveFile| window(file.start_key.as_deref()) != window(file.end_key.as_deref());
    Ok(files.is_empty() || files.iter().any(is_shared))
}

fn options_of(name: Column, cache: &BlockCache) -> Options {
    let mut options = column_options(cache, DBCompressionType::Lz4);
    options.set_write_buffer_size(cache.sizes.write_buffer_bytes);
    match name {
        Column::Meta | Column::Pages => options,
        // These grow slowly and are seldom overwritten.
        Column::Symbols | Column::Series | Column::Metadata => {
            options.set_bottommost_compression_type(DBCompressionType::Zstd);
            options
        }
        Column::Chunks => {
            options.set_compression_per_level(&CHUNK_COMPRESSION);
            // Chunks keep arriving while a checkpoint is flushed, which takes seconds.
            let buffers = i32::try_from(cache.sizes.chunk_write_buffers).unwrap_or(2);
            options.set_max_write_buffer_number(buffers);
            options.set_level_zero_slowdown_writes_trigger(CHUNK_LEVEL0_FILES_SLOW);
            options.set_level_zero_stop_writes_trigger(CHUNK_LEVEL0_FILES_STOP);
            options.set_target_file_size_base(CHUNK_FILE_BYTES);
            options.set_level_compaction_dynamic_level_bytes(false);
            let level1_bytes = CHUNK_LEVEL1_BUFFERS * cache.sizes.write_buffer_bytes as u64;
            options.set_max_bytes_for_level_base(level1_bytes);
            // The library has no setters for these.
            let text = format!(
                "{CHUNK_TABLES};sst_partitioner_factory=\
                 {{id=SstPartitionerFixedPrefixFactory;length={WINDOW_PREFIX_BYTES}}}"
            );
            options.get_options_from_string(text).expect("the options are valid")
        }
    }
}

impl StateStore for RocksState {
    fn batch(&self) -> StateBatch {
        StateBatch::new(Box::new(RocksBatch {
            database: Arc::clone(&self.database),
            batch: WriteBatch::default(),
        }))
    }

    fn write(&self, batch: StateBatch) -> Result<(), StorageError> {
        let ops = batch.into_ops().into_any().downcast::<RocksBatch>();
        self.write_batch(ops.expect("a batch is written to the store that made it").batch)
    }

    fn flush(&self) -> Result<(), StorageError> {
        let columns = Column::ALL.map(|name| column(&self.database, name.name()));
        let flushing = self.flushing.lock();
        // An atomic flush that overlaps an automatic one can return with that one: RocksDB 11.8 pairs the columns with the
        // wrong memtable ids when it waits. A column is durable once it was seen without immutable memtables.
        let mut pending = Column::ALL.to_vec();
        let mut attempts = 0;
        let mut pause = None;
        while !pending.is_empty() {
            attempts += 1;
            if attempts > CONCURRENT_FLUSH_ATTEMPTS {
                pause.get_or_insert_with(|| self.writing.write());
            }
            self.database
                .flush_cfs_opt(&columns, &FlushOptions::default())
                .map_err(|error| io_error("a flush", &self.database, &error))?;
            pending.retain(|it| property(&self.database, it.name(), NUM_IMMUTABLE_MEM_TABLE) > 0);
        }
        drop(pause);
        // Installing a copy flushes several times in a row, which would starve a waiting checkpoint.
        MutexGuard::unlock_fair(flushing);
        Ok(())
    }

    fn get(&self, name: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.database
            .get_cf(column(&self.database, name.name()), key)
            .map_err(|error| io_error("a read", &self.database, &error))
    }

    fn cursor(&self, name: Column, to: &[u8], mode: ReadMode) -> Box<dyn StateCursor + '_> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        match mode {
            ReadMode::Cached => {}
            ReadMode::Uncached => options.fill_cache(false),
            ReadMode::AtHand => options.set_read_tier(ReadTier::BlockCache),
        }
        let database = &*self.database;
        let rows = database.raw_iterator_cf_opt(column(database, name.name()), options);
        Box::new(RocksCursor { database, rows, failure: None })
    }

    fn scan_instant(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<(), StorageError> {
        let snapshot = self.database.snapshot();
        // All are opened first: an open one keeps the files that it reads from being unlinked.
        let cursors = Column::ALL.map(|name| {
            let mut options = ReadOptions::default();
            options.set_iterate_upper_bound(to);
            options.fill_cache(false);
            let handle = column(&self.database, name.name());
            (name, snapshot.raw_iterator_cf_opt(handle, options))
        });
        for (name, mut cursor) in cursors {
            cursor.seek(from);
            while let Some((key, value)) = cursor.item() {
                if visit(name, key, value) == ControlFlow::Break(()) {
                    return Ok(());
                }
                cursor.next();
            }
            cursor.status().map_err(|error| io_error("a read", &self.database, &error))?;
        }
        Ok(())
    }

    fn delete_range(&self, name: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        let handle = column(&self.database, name.name());
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(handle, from, to);
        self.write_batch(batch)?;
        let Some(last) = last_before(to).filter(|last| from <= last.as_slice()) else {
            return Ok(());
        };
        // Files are unlinked at once and for good, so what was written before comes to the disk
        // first; and the tombstone with it, which hides what older files hold of the range.
        self.flush()?;
        let _level_change = self.level_change.lock();
        self.database
            .delete_file_in_range_cf(handle, from, &last)
            .map_err(|error| io_error("a delete", &self.database, &error))
    }

    fn reclaim(&self, name: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        let Some(last) = last_before(to).filter(|last| from <= last.as_slice()) else {
            return Ok(());
        };
        // After a compaction has met a damaged file, RocksDB fails every flush until it is restarted.
        let mut unverified_from = self.unverified_from.lock();
        if let Some(from) = &mut *unverified_from {
            self.verify(Column::Chunks, from, &[u8::MAX; KEY_TAIL_BYTES])?;
        }
        *unverified_from = None;
        self.verify(name, &mut from.to_vec(), to)?;
        // The compaction would flush too, but it reports no errors.
        self.flush()?;
        let handle = column(&self.database, name.name());
        self.database.compact_range_cf(handle, Some(from), Some(&last));
        // A canceled compaction returns like a completed one.
        self.check_not_canceled()?;
        let files =
            |level: u8| property(&self.database, name.name(), &num_files_at_level(level.into()));
        // A manual compaction ends in the last level that has files.
        if name == Column::Chunks && (RECLAIMED_LEVEL..LEVELS).all(|level| files(level) == 0) {
            let mut options = CompactOptions::default();
            options.set_change_level(true);
            options.set_target_level(RECLAIMED_LEVEL.into());
            // The range is compacted already, so deletes only wait for the move.
            let _level_change = self.level_change.lock();
            self.database.compact_range_cf_opt(handle, Some(from), Some(last), &options);
        }
        if name == Column::Chunks {
            self.move_old_files()?;
        }
        Ok(())
    }

    fn size_bytes(&self, name: Column) -> u64 {
        property(&self.database, name.name(), TOTAL_SST_FILES_SIZE)
    }

    fn keep_poisoned(&self, entry: &PoisonedEntry<'_>) {
        self.poison.add(entry);
    }

    fn poisoned_entries(&self) -> u64 {
        self.poison.count()
    }
}

impl RocksCursor<'_> {
    fn check(&mut self) {
        if !self.rows.valid() {
            self.failure = self.rows.status().err();
        }
    }
}

impl StateCursor for RocksCursor<'_> {
    fn seek(&mut self, key: &[u8]) {
        if self.failure.is_none() {
            self.rows.seek(key);
            self.check();
        }
    }

    fn advance(&mut self) {
        if self.rows.valid() {
            self.rows.next();
            self.check();
        }
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.rows.item()
    }

    fn status(&self) -> Result<bool, StorageError> {
        match &self.failure {
            None => Ok(true),
            Some(error) if error.kind() == ErrorKind::Incomplete => Ok(false),
            Some(error) => Err(io_error("a read", self.database, error)),
        }
    }
}

/// A key just before `to`, because RocksDB includes the end of a range when it unlinks or compacts files.
/// `None` if nothing is before `to`.
fn last_before(to: &[u8]) -> Option<Vec<u8>> {
    let (last, rest) = to.split_last()?;
    let mut key = rest.to_vec();
    // Right before a final zero is the key without it. Otherwise no key is the last before `to`; a
    // file that ends between this one and `to` stays, under the tombstone.
    if let Some(last) = last.checked_sub(1) {
        key.push(last);
        key.extend([u8::MAX; KEY_TAIL_BYTES]);
    }
    Some(key)
}

impl BatchOps for RocksBatch {
    fn reserve(&mut self, bytes: usize) {
        if self.batch.is_empty() {
            self.batch = WriteBatch::with_capacity_bytes(bytes);
        }
    }

    fn put(&mut self, name: Column, key: &[u8], value: &[u8]) {
        self.batch.put_cf(column(&self.database, name.name()), key, value);
    }

    fn delete(&mut self, name: Column, key: &[u8]) {
        self.batch.delete_cf(column(&self.database, name.name()), key);
    }

    fn delete_range(&mut self, name: Column, from: &[u8], to: &[u8]) {
        self.batch.delete_range_cf(column(&self.database, name.name()), from, to);
    }

    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any> {
        self
    }
}

#[cfg(test)]
mod tests;
