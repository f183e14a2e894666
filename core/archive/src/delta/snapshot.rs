//! A table at one version, and the rules by which a commit changes it.
//!
//! A writer plans a commit with the same rules by which readers apply it. So a commit in the log that contradicts the
//! ones before it is a damaged log, not a matter of interpretation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow_schema::SchemaRef;
use object_store::path::Path;

use super::DAY_MS;
use super::commit::Commit;
use super::file::DataFile;

/// Most files of a table, with those that were removed within a day. A snapshot of so many takes about 100 MB.
const FILES_MAX: usize = 100_000;

/// Most applications whose transactions a table remembers.
const APPLICATIONS_MAX: usize = 10_000;

/// How long a removed file stays, for queries that began before.
const REMOVED_FOR_MS: i64 = DAY_MS;

/// When nobody will commit a file that no commit has named so far.
const UNREFERENCED_FOR_MS: i64 = DAY_MS;

/// A table at one version.
#[derive(Debug, Clone, PartialEq)]
pub struct TableSnapshot {
    pub(super) version: u64,
    /// The id of the newest commit.
    pub(super) commit: String,
    pub(super) metadata: Metadata,
    /// The newest version of each application.
    pub(super) transactions: BTreeMap<String, i64>,
    pub(super) files: BTreeMap<Path, Arc<DataFile>>,
    /// Files that were removed within a day before the newest commit, and when.
    pub(super) removed: BTreeMap<Path, i64>,
}

/// What a table is, apart from its files.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Metadata {
    /// A UUID.
    pub(super) id: String,
    pub(super) schema: SchemaRef,
    pub(super) partition_columns: Vec<String>,
    /// By the clock of the writer.
    pub(super) created_ms: i64,
}

fn or_none(transaction: Option<&impl ToString>) -> String {
    transaction.map_or_else(|| "none".to_owned(), ToString::to_string)
}

/// Why a commit does not fit to the table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Contradiction {
    /// It belongs to another log, or a commit was replaced.
    #[error("it follows transaction {}, but the previous one is {}", or_none(.previous.as_ref()), or_none(.newest.as_ref()))]
    OtherLog {
        /// The transaction that it follows.
        previous: Option<String>,
        /// The newest one of the table.
        newest: Option<String>,
    },
    /// Somebody else removed the file first.
    #[error("it removes {path}, which the table does not have")]
    NoSuchFile {
        /// The file.
        path: Path,
    },
    /// Names of files are never used again.
    #[error("it adds {path}, which the table has or had already")]
    SameFile {
        /// The file.
        path: Path,
    },
    /// Somebody else made this step, or another one.
    #[error(
        "it follows transaction {} of {application:?}, but the newest one is {}",
        or_none(.expected.as_ref()),
        or_none(.newest.as_ref())
    )]
    Transaction {
        /// Whose transaction.
        application: String,
        /// What the commit was planned on.
        expected: Option<i64>,
        /// What the table has.
        newest: Option<i64>,
    },
    /// The first commit has to say what the table is.
    #[error("it is the first one, and does not create the table")]
    NoMetadata,
    /// Every reader holds the list in memory.
    #[error(
        "the table would have {files} files, the limit is {FILES_MAX}; shorten the retention of its tier, which takes a \
         day to help"
    )]
    TooManyFiles {
        /// With those that were removed within a day.
        files: usize,
    },
    /// Every reader holds them in memory.
    #[error("the table would track {applications} applications, the limit is {APPLICATIONS_MAX}")]
    TooManyApplications {
        /// How many.
        applications: usize,
    },
}

impl TableSnapshot {
    /// The limit of [`Self::counted_files`].
    pub const FILES_MAX: usize = FILES_MAX;

    /// The [`Self::counted_files`] from which a table is near the limit. If a year fills the table, ten weeks are left.
    pub const NEARLY_FULL_FILES: usize = FILES_MAX / 100 * 80;

    /// The number of its files, including those that were removed within a day before the newest commit.
    #[must_use]
    pub fn counted_files(&self) -> usize {
        self.files.len() + self.removed.len()
    }

    /// The number of the newest commit in it.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Its columns, partition columns among them. A file may lack some, which are null then.
    #[must_use]
    pub const fn schema(&self) -> &SchemaRef {
        &self.metadata.schema
    }

    /// The columns whose values the log has, and not the files.
    #[must_use]
    pub fn partition_columns(&self) -> &[String] {
        &self.metadata.partition_columns
    }

    /// Its files, by path.
    pub fn files(&self) -> impl ExactSizeIterator<Item = &Arc<DataFile>> {
        self.files.values()
    }

    /// One of its files.
    #[must_use]
    pub fn file(&self, path: &Path) -> Option<&Arc<DataFile>> {
        self.files.get(path)
    }

    /// How far an application has got; `None` if it never committed.
    #[must_use]
    pub fn transaction(&self, application: &str) -> Option<i64> {
        self.transactions.get(application).copied()
    }

    /// Whether nobody needs an object any more that lies in the table's folder, by the store's clock: it was removed a
    /// day ago, or no commit has named it since it was written a day ago.
    #[must_use]
    pub fn is_garbage(&self, path: &Path, written_ms: i64, now_ms: i64) -> bool {
        if self.files.contains_key(path) {
            return false;
        }
        match self.removed.get(path) {
            Some(removed_ms) => removed_ms.saturating_add(REMOVED_FOR_MS) <= now_ms,
            None => written_ms.saturating_add(UNREFERENCED_FOR_MS) <= now_ms,
        }
    }

    /// Whether the table is near its limit, and a commit at `now_ms` would lower [`Self::counted_files`].
    pub(super) fn needs_empty_commit(&self, now_ms: i64) -> bool {
        let is_expired = |removed_ms: &i64| removed_ms.saturating_add(REMOVED_FOR_MS) <= now_ms;
        self.counted_files() >= Self::NEARLY_FULL_FILES && self.removed.values().any(is_expired)
    }

    /// The table after a commit that the store got at `stored_ms`.
    pub(super) fn after(
        before: Option<Self>,
        commit: &Commit,
        stored_ms: i64,
    ) -> Result<Self, Contradiction> {
        Self::check(before.as_ref(), commit)?;
        let metadata = commit.metadata.clone();
        let mut table = match (before, metadata) {
            (Some(before), None) => before,
            (Some(before), Some(metadata)) => Self { metadata, ..before },
            (None, Some(metadata)) => Self::new(metadata),
            (None, None) => return Err(Contradiction::NoMetadata),
        };
        (table.version, table.commit) = (commit.version, commit.id.clone());
        table.transactions.extend(commit.transactions.clone());
        table.removed.retain(|_, removed_ms| removed_ms.saturating_add(REMOVED_FOR_MS) > stored_ms);
        for path in &commit.removed {
            table.files.remove(path);
            table.removed.insert(path.clone(), stored_ms);
        }
        let added = commit.added.iter().map(|file| (file.path.clone(), Arc::clone(file)));
        table.files.extend(added);
        Ok(table)
    }

    /// Whether a commit fits to the table that is there before it.
    pub(super) fn check(before: Option<&Self>, commit: &Commit) -> Result<(), Contradiction> {
        let newest = before.map(|table| &table.commit);
        if commit.previous.as_ref() != newest {
            let (previous, newest) = (commit.previous.clone(), newest.cloned());
            return Err(Contradiction::OtherLog { previous, newest });
        }
        let has = |path| before.is_some_and(|table| table.files.contains_key(path));
        let had = |path| before.is_some_and(|table| table.removed.contains_key(path));
        let mut named = BTreeSet::new();
        for path in &commit.removed {
            if !has(path) || !named.insert(path) {
                return Err(Contradiction::NoSuchFile { path: path.clone() });
            }
        }
        for path in commit.added.iter().map(|file| &file.path) {
            if has(path) || had(path) || !named.insert(path) {
                return Err(Contradiction::SameFile { path: path.clone() });
            }
        }
        let files = before.map_or(0, Self::counted_files);
        let files = files + commit.added.len();
        if files > FILES_MAX {
            return Err(Contradiction::TooManyFiles { files });
        }
        let known = |name| before.is_some_and(|table| table.transactions.contains_key(name));
        let new = commit.transactions.keys().filter(|name| !known(*name)).count();
        let applications = before.map_or(0, |table| table.transactions.len()) + new;
        if applications > APPLICATIONS_MAX {
            return Err(Contradiction::TooManyApplications { applications });
        }
        Ok(())
    }

    pub(super) const fn new(metadata: Metadata) -> Self {
        Self {
            version: 0,
            commit: String::new(),
            metadata,
            transactions: BTreeMap::new(),
            files: BTreeMap::new(),
            removed: BTreeMap::new(),
        }
    }
}
