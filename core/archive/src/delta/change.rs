//! What a writer wants of a table, and the commit that does it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow_schema::{DataType, Schema, SchemaRef};
use object_store::path::Path;
use uuid::Uuid;

use super::HOUR_MS;
use super::commit::Commit;
use super::file::DataFile;
use super::schema;
use super::snapshot::{Contradiction, Metadata, TableSnapshot};
use crate::random_id::random_id;

/// A file that is older when it is to be committed may be gone before it is: clean-up takes it for garbage after 24
/// hours.
const FILE_AGE_MAX_MS: i64 = 12 * HOUR_MS;

/// What one commit does to a table.
#[derive(Debug, Clone)]
pub struct TableChange {
    /// What it is for.
    pub operation: TableOperation,
    /// The columns of the added files and the partition columns. The table gets those that it lacks, and never loses
    /// one.
    pub schema: SchemaRef,
    /// The columns whose values stand in [`DataFile::partition`].
    pub partition_columns: Vec<String>,
    /// Files to add. They are in the store already.
    pub add: Vec<DataFile>,
    /// Files to remove; the commit fails if one is not there any more.
    pub remove: Vec<Path>,
    /// The step that the writer makes, if it has to be made once.
    pub transaction: Option<TransactionVersion>,
}

/// What a commit is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableOperation {
    /// Samples come, or come in place of others.
    Write,
    /// The same samples lie in other files.
    Optimize,
    /// Samples go.
    Delete,
}

/// How far an application gets with a commit: Delta's `txn`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionVersion {
    /// Whose steps are counted.
    pub application: String,
    /// The version that the table has before; the commit fails if it has another.
    pub expected: Option<i64>,
    /// The version that it has afterwards.
    pub version: i64,
}

/// Why a table does not accept a change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The table has changed since this was planned, or is full.
    #[error(transparent)]
    Contradiction(#[from] Contradiction),
    /// Other programs could not read the table.
    #[error(
        "column {column:?} has a name that SQL engines reject; keep this label in `labels_rest`"
    )]
    ColumnName {
        /// Its name.
        column: String,
    },
    /// SQL does not tell them apart.
    #[error("column {column:?} differs from column {there:?} only in case")]
    SameColumn {
        /// The new one.
        column: String,
        /// The one that is there.
        there: String,
    },
    /// Files that are there have another type.
    #[error("column {column:?} has type {here}, but {there} in the table")]
    ColumnType {
        /// Its name.
        column: String,
        /// Its type in the table.
        there: DataType,
        /// Its type in the new files.
        here: DataType,
    },
    /// Delta Lake does not have it.
    #[error("column {column:?} has type {kind}, which a Delta table cannot have")]
    NoSuchType {
        /// Its name.
        column: String,
        /// Its type.
        kind: DataType,
    },
    /// Each column costs every file and every reader.
    #[error("the table would have {columns} columns, the limit is {columns_max}")]
    TooManyColumns {
        /// How many.
        columns: usize,
        /// The most.
        columns_max: usize,
    },
    /// It is in [`TableChange::partition_columns`], and not in the schema.
    #[error("the table would be partitioned by {column:?}, which is not one of its columns")]
    NoSuchColumn {
        /// Its name.
        column: String,
    },
    /// They are fixed when a table is created, and each file has a value for each.
    #[error("{subject} is partitioned by {here:?}, and the table by {there:?}")]
    Partition {
        /// The change, or one of its files.
        subject: String,
        /// Its partition columns.
        here: Vec<String>,
        /// Those of the table.
        there: Vec<String>,
    },
    /// It would be deleted as garbage.
    #[error(
        "{path} was written {age_ms} ms ago, the limit is {FILE_AGE_MAX_MS} ms: clean-up deletes files that no commit \
         references; write it again"
    )]
    OldFile {
        /// The file.
        path: Path,
        /// Its age by the writer's clock.
        age_ms: i64,
    },
    /// Every reader holds a commit in memory.
    #[error(
        "the commit would have {bytes} bytes, the limit is {bytes_max}; split it into several commits"
    )]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The most.
        bytes_max: u64,
    },
}

impl TableChange {
    /// The commit that makes this change to `table`, or creates it. `id` tells the commit from all others.
    pub(super) fn plan(
        &self,
        table: Option<&TableSnapshot>,
        id: Uuid,
        now_ms: i64,
    ) -> Result<Commit, ChangeError> {
        self.check_files(now_ms)?;
        let mut transactions = BTreeMap::new();
        if let Some(TransactionVersion { application, expected, version }) = &self.transaction {
            let newest = table.and_then(|table| table.transaction(application));
            if newest != *expected {
                let (application, expected) = (application.clone(), *expected);
                return Err(Contradiction::Transaction { application, expected, newest }.into());
            }
            transactions.insert(application.clone(), *version);
        }
        let commit = Commit {
            version: table.map_or(0, |table| table.version() + 1),
            id: id.to_string(),
            previous: table.map(|table| table.commit.clone()),
            engine: Commit::engine(),
            operation: self.operation.name().to_owned(),
            written_ms: now_ms,
            metadata: self.metadata(table, now_ms)?,
            transactions,
            removed: self.remove.clone(),
            added: self.add.iter().cloned().map(Arc::new).collect(),
        };
        TableSnapshot::check(table, &commit)?;
        Ok(commit)
    }

    /// What the commit says about the table itself, if that changes.
    fn metadata(
        &self,
        table: Option<&TableSnapshot>,
        now_ms: i64,
    ) -> Result<Option<Metadata>, ChangeError> {
        let Some(table) = table else {
            let schema = schema::join(None, &self.schema)?.unwrap_or_else(Schema::empty);
            let is_absent = |column: &&String| schema.field_with_name(column).is_err();
            if let Some(column) = self.partition_columns.iter().find(is_absent) {
                return Err(ChangeError::NoSuchColumn { column: column.clone() });
            }
            return Ok(Some(Metadata {
                id: random_id().to_string(),
                schema: Arc::new(schema),
                partition_columns: self.partition_columns.clone(),
                created_ms: now_ms,
            }));
        };
        if self.partition_columns != table.partition_columns() {
            return Err(ChangeError::Partition {
                subject: "the commit".to_owned(),
                here: self.partition_columns.clone(),
                there: table.partition_columns().to_vec(),
            });
        }
        let schema = schema::join(Some(table.schema()), &self.schema)?;
        Ok(schema.map(|schema| Metadata { schema: Arc::new(schema), ..table.metadata.clone() }))
    }

    /// Whether each new file can be committed at all.
    fn check_files(&self, now_ms: i64) -> Result<(), ChangeError> {
        let columns: BTreeSet<_> = self.partition_columns.iter().collect();
        for file in &self.add {
            if !file.partition.keys().eq(columns.iter().copied()) {
                return Err(ChangeError::Partition {
                    subject: file.path.to_string(),
                    here: file.partition.keys().cloned().collect(),
                    there: self.partition_columns.clone(),
                });
            }
            let age_ms = now_ms.saturating_sub(file.written_ms);
            if age_ms > FILE_AGE_MAX_MS {
                return Err(ChangeError::OldFile { path: file.path.clone(), age_ms });
            }
        }
        Ok(())
    }
}

impl TableOperation {
    /// Delta's name for it.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Write => "WRITE",
            Self::Optimize => "OPTIMIZE",
            Self::Delete => "DELETE",
        }
    }
}
