//! Whether the files that a log names are in the store.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::{Error as StoreError, ObjectStoreExt};

use super::DeltaTable;
use super::error::DeltaError;
use super::file::DataFile;
use super::snapshot::{Contradiction, TableSnapshot};

/// Files that are looked at at a time.
const CHECKS_AT_ONCE: usize = 16;

impl DeltaTable {
    /// Looks for each file of a snapshot, and compares its size. What is in the files is not read.
    ///
    /// # Errors
    /// For the first file that is not there or not whole, or when the store fails.
    pub async fn check(&self, table: &TableSnapshot) -> Result<(), DeltaError> {
        self.check_files(table.files().map(Arc::as_ref), None).await
    }

    /// The same for files that are to be committed. Those from before `erased_before_ms` are being deleted.
    pub(super) async fn check_files(
        &self,
        files: impl Iterator<Item = &DataFile> + Send,
        erased_before_ms: Option<i64>,
    ) -> Result<(), DeltaError> {
        let checks = stream::iter(files).map(|file| self.check_file(file, erased_before_ms));
        checks.buffer_unordered(CHECKS_AT_ONCE).try_collect().await
    }

    async fn check_file(
        &self,
        file: &DataFile,
        erased_before_ms: Option<i64>,
    ) -> Result<(), DeltaError> {
        let (object, bytes) = (self.locate(&file.path), file.bytes);
        let found = match self.store.head(&object).await {
            Ok(found) if Some(found.last_modified.timestamp_millis()) < erased_before_ms => {
                let source = Contradiction::SameFile { path: file.path.clone() }.into();
                return Err(DeltaError::Refused { table: self.path.clone(), source });
            }
            Ok(found) if found.size == bytes => return Ok(()),
            Ok(found) => format!("has {}", found.size),
            Err(StoreError::NotFound { .. }) => "is missing".to_owned(),
            Err(error) => return Err(DeltaError::store("find", &object)(error)),
        };
        Err(DeltaError::File { object, bytes, found })
    }
}
