//! Both stores on RocksDB: two databases, because one cannot have a write-ahead log and do without.
//!
//! The raft log's writes are ordered through its WAL, which is buffered and synced by hand. The
//! state store has no WAL: the raft log replays whatever its last atomic flush does not hold.
//!
//! Memory: each database has a write buffer of limited size, and both share one
//! block cache that also holds index blocks, so neither grows with what is on disk.

mod log;
mod repair;
mod stalls;
mod state;
mod tail;

use std::path::Path;

use chassis::open_files::OpenFileLimit;
use chassis::sizing::MachineDefaults;
use model::machine::GroupId;
use model::storage::StorageError;
use rocksdb::properties::PropName;
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, Env,
    Error, ErrorKind, LogLevel, LruCacheOptions, Options,
};
// Links the library behind the bindings.
use rocksdb_unity as _;

pub(crate) use log::{RocksLog, Tolerance};
pub(crate) use stalls::StallMetrics;
pub(crate) use state::RocksState;

/// Write buffers grow in such steps, so a column with a few rows takes little of their limit.
const ARENA_BLOCK_BYTES: usize = 256 << 10;
/// 16 shards. With RocksDB's 64, the indexes of a few files would fill one.
const BLOCK_CACHE_SHARD_BITS: i32 = 4;
/// Size of a block of the state store; most rows take a few hundred bytes.
const BLOCK_BYTES: usize = 16 << 10;
/// The index of a file has the first key of each block, so that a read leaves alone the blocks behind its range. Without
/// that it reads one of every new file, and if one is damaged it fails, even where that is another replica's.
const INDEX: &str = "block_based_table_factory={index_type=kBinarySearchWithFirstKey}";
/// Removes the blocks of deleted files from the cache. Their indexes would fill it even on a node without queries.
const UNCACHE: &str = "uncache_aggressiveness=300";
/// Every flush adds to the manifest. It is rewritten at this size, or at a multiple of its live content if that is more.
const MANIFEST_BYTES: usize = 1 << 20;
/// RocksDB's own log files, for people who look for a cause.
const INFO_LOG_BYTES: usize = 4 << 20;
/// How many of them are kept.
const INFO_LOG_FILES: usize = 4;
/// The operation in errors that prevent opening a database.
const OPENING: &str = "opening the database";

/// The block cache of a node's two databases, with their other sizes.
#[derive(Clone)]
pub(crate) struct BlockCache {
    cache: Cache,
    sizes: MachineDefaults,
}

impl BlockCache {
    /// An empty cache with the sizes of a small machine, for tools and tests.
    pub(crate) fn new() -> Self {
        Self::sized(MachineDefaults::of(1, 0))
    }

    /// An empty cache.
    pub(crate) fn sized(sizes: MachineDefaults) -> Self {
        let mut options = LruCacheOptions::default();
        options.set_capacity(sizes.block_cache_bytes);
        options.set_num_shard_bits(BLOCK_CACHE_SHARD_BITS);
        Self { cache: Cache::new_lru_cache_opts(&options), sizes }
    }
}

impl std::fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockCache").field("used_bytes", &self.cache.get_usage()).finish()
    }
}

/// Provides enough threads for both databases at once, so that the flush of a large checkpoint does not hold up the log.
fn set_background_jobs(options: &mut Options, sizes: MachineDefaults) {
    let compactions = i32::try_from(sizes.database_compactions).unwrap_or(1);
    // Below 8 jobs, RocksDB takes one for flushes, and the others for compactions.
    options.set_max_background_jobs(1 + compactions);
    // This is the default environment, whose threads both databases share.
    if let Ok(mut environment) = Env::new() {
        environment.set_high_priority_background_threads(2);
        environment.set_low_priority_background_threads(2 * compactions);
    }
}

fn database_options(sizes: MachineDefaults) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    set_background_jobs(&mut options, sizes);
    options.set_max_open_files(OpenFileLimit::current().database_files().cast_signed());
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(INFO_LOG_BYTES);
    options.set_keep_log_file_num(INFO_LOG_FILES);
    options.set_stats_dump_period_sec(0);
    options.set_max_manifest_file_size(MANIFEST_BYTES);
    options.set_manifest_preallocation_size(MANIFEST_BYTES);
    options.set_recycle_log_file_num(0);
    options
}

fn column_options(cache: &BlockCache, compression: DBCompressionType) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&cache.cache);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_block_size(BLOCK_BYTES);
    table.set_format_version(6);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_compression_type(compression);
    options.set_arena_block_size(ARENA_BLOCK_BYTES);
    // The library has no setters for these.
    options.get_options_from_string(format!("{INDEX};{UNCACHE}")).expect("the options are valid")
}

fn open(
    options: &Options,
    path: &Path,
    columns: Vec<ColumnFamilyDescriptor>,
) -> Result<DB, StorageError> {
    DB::open_cf_descriptors(options, path, columns).map_err(|error| open_error(path, &error))
}

fn open_error(path: &Path, error: &Error) -> StorageError {
    classify(OPENING, path, &error.kind(), error.to_string())
}

fn io_error(operation: &'static str, database: &DB, error: &Error) -> StorageError {
    classify(operation, database.path(), &error.kind(), error.to_string())
}

/// Classifies an error of RocksDB. Only corruption and missing files are damage, since the remedies for damage discard data.
///
/// RocksDB's C interface returns only text, so this and the next two functions match phrases of `status.cc` and `fs_posix.cc`.
fn classify(
    operation: &'static str,
    path: &Path,
    kind: &ErrorKind,
    reason: String,
) -> StorageError {
    const LOCKED: [&str; 2] = ["lock hold by current process", "While lock file"];
    const MISSING: [&str; 3] = [
        "No such file or directory: While open a file for random read",
        "No such file or directory: While opening a file for sequentially reading",
        "No such file or directory: while stat a file for size",
    ];
    let path = path.to_owned();
    let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| reason.contains(*phrase));
    // If the whole directory is gone, its volume may only be unmounted.
    if *kind == ErrorKind::Corruption || (has_any(&MISSING) && path.is_dir()) {
        StorageError::Unreadable { operation, path, reason }
    } else if has_any(&LOCKED) {
        StorageError::InUse { path }
    } else if reason.contains("No space left on device") {
        StorageError::Full { operation, path, reason }
    } else {
        StorageError::Io { operation, path, reason }
    }
}

/// Classifies an error of an open that skips corrupted WAL records. RocksDB may decode their remains as invalid operations.
/// It also wraps some I/O errors in the same kinds.
fn replay_error(path: &Path, error: &Error) -> StorageError {
    let reason = error.to_string();
    let kind = match error.kind() {
        ErrorKind::InvalidArgument | ErrorKind::NotSupported if !reason.contains("IO error") => {
            ErrorKind::Corruption
        }
        kind => kind,
    };
    classify(OPENING, path, &kind, reason)
}

/// Classifies an error of reading log entries of `group`. A blob is the payload of one entry, while a table has the keys of
/// many. RocksDB names no file for a corrupted blob.
fn entry_error(group: GroupId, database: &DB, error: &Error) -> StorageError {
    let reason = error.to_string();
    let is_in_blob = error.kind() == ErrorKind::Corruption
        && !reason.contains('/')
        && reason.to_ascii_lowercase().contains("blob");
    if is_in_blob {
        return StorageError::Damaged { what: format!("an entry of {group}"), reason };
    }
    io_error("a read", database, error)
}

fn column<'a>(database: &'a DB, name: &str) -> &'a ColumnFamily {
    database.cf_handle(name).expect("every column is created when the database is opened")
}

/// A numeric property of a column; 0 if RocksDB does not report it.
fn property(database: &DB, name: &str, property: &PropName) -> u64 {
    database.property_int_value_cf(column(database, name), property).ok().flatten().unwrap_or(0)
}

#[cfg(test)]
mod tests;
