//! Delta tables: which Parquet files belong to a table, in a log that every commit extends by one object.
//!
//! ```text
//!  <table>/_delta_log/00000000000000000000.json                 commit 0: creates the table
//!                     00000000000000000010.json                 commit 10: adds and removes files
//!                     00000000000000000010.checkpoint.parquet   the whole table as of commit 10
//!                     _last_checkpoint                          a hint where to begin
//!  <table>/day=2026-11-22/<uuid>.parquet                        a file; never changed, its name never used again
//! ```
//!
//! The format is Delta Lake's, so that DuckDB, Spark and delta-rs open a table by its path
//! (`docs/internals/formats/archive.md` has every byte). Only Varve writes. What a [`DeltaTable`] returns is a
//! [`TableSnapshot`]; what it accepts is a [`TableChange`].
//!
//! # Guarantees
//! - **A commit is there once, or not at all.** The store creates an object with a given name once; that is all we ask
//!   of it. What it answers to a write is not believed: whoever wrote commit N reads it, and knows it by its `txnId`.
//! - **A snapshot is right, or an error.** Each object carries a checksum over its name and all its bytes. A gap in the
//!   log, a commit of another program, or one that contradicts those before it is named, and never skipped.
//! - **Time is the store's.** Every node sees the same age of a commit, whatever its own clock shows.
//! - **No file goes while somebody needs it.** Removed files stay for a day. A file that no commit names is garbage
//!   after a day, and no commit accepts a file that is half as old.

mod action;
mod change;
mod check;
mod checkpoint;
mod clean_up;
mod commit;
mod error;
mod file;
mod read;
mod schema;
mod snapshot;
mod write;

use std::sync::Arc;

use model::Clock;
use object_store::ObjectStore;
use object_store::path::Path;

pub use self::change::{ChangeError, TableChange, TableOperation, TransactionVersion};
pub use self::clean_up::CleanedUp;
pub use self::error::DeltaError;
pub use self::file::{DataFile, FileStatistics};
pub(crate) use self::schema::is_column_name;
pub use self::snapshot::{Contradiction, TableSnapshot};

/// The folder of a table that holds its log.
const LOG: &str = "_delta_log";

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// A table in an object store.
#[derive(Debug, Clone)]
pub struct DeltaTable {
    store: Arc<dyn ObjectStore>,
    path: Path,
    clock: Arc<dyn Clock>,
}

/// What an object of the log is, by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LogObject {
    Commit(u64),
    Checkpoint(u64),
}

impl DeltaTable {
    /// The table in the folder `path` of a store. It need not exist: the first commit creates it.
    #[must_use]
    pub const fn new(store: Arc<dyn ObjectStore>, path: Path, clock: Arc<dyn Clock>) -> Self {
        Self { store, path, clock }
    }

    /// Where the table is in its store.
    #[must_use]
    pub const fn path(&self) -> &Path {
        &self.path
    }

    /// Where one of its files is in the store.
    #[must_use]
    pub fn locate(&self, file: &Path) -> Path {
        let mut path = self.path.clone();
        path.extend(file.parts());
        path
    }

    fn log(&self) -> Path {
        self.path.clone().join(LOG)
    }

    fn log_object(&self, name: &str) -> Path {
        self.log().join(name)
    }
}

impl LogObject {
    /// Its file name.
    fn name(self) -> String {
        match self {
            Self::Commit(version) => format!("{version:020}.json"),
            Self::Checkpoint(version) => format!("{version:020}.checkpoint.parquet"),
        }
    }

    /// The version that it is about.
    const fn version(self) -> u64 {
        match self {
            Self::Commit(version) | Self::Checkpoint(version) => version,
        }
    }

    /// Reads a file name; `None` for objects that we neither write nor need.
    fn parse(name: &str) -> Option<Self> {
        let (version, _) = name.split_once('.')?;
        let version = version.parse().ok()?;
        [Self::Commit(version), Self::Checkpoint(version)].into_iter().find(|it| it.name() == name)
    }
}

#[cfg(test)]
pub(crate) mod tests;
