//! Deleting what no reader needs: files that were removed or never committed, and the old end of the log.

use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectMeta, ObjectStoreExt, PutPayload};

use super::error::DeltaError;
use super::read::CHECKPOINTS_TRIED_MAX;
use super::{DAY_MS, DeltaTable, LogObject, TableChange, TableSnapshot, TransactionVersion};
use crate::day_files::delete_files;

/// How long commits and checkpoints are kept.
const LOG_KEPT_MS: i64 = 30 * DAY_MS;

/// Objects that are deleted with one request, where a store can do so.
const DELETED_AT_ONCE: usize = 1_000;

/// An empty object that each clean-up writes, to learn the time from the store.
const LAST_CLEAN_UP: &str = "_last_clean_up";

/// The application whose transaction is a time of the store. No commit may add a file that was written before it.
pub(super) const ERASED_BEFORE: &str = "varve-erased-before";

/// What a clean-up has deleted.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct CleanedUp {
    /// Parquet files.
    pub files: u64,
    /// Their sizes together.
    pub bytes: u64,
    /// Commits and checkpoints.
    pub log_objects: u64,
}

/// The checkpoints before which everything is older than [`LOG_KEPT_MS`], newest first. Each object comes with the time
/// at which the store got it.
fn ends(log: &[(LogObject, i64)], now_ms: i64) -> Vec<u64> {
    let is_old = |stored_ms: i64| stored_ms.saturating_add(LOG_KEPT_MS) <= now_ms;
    let mut ends = Vec::new();
    for (object, stored_ms) in log {
        if let LogObject::Checkpoint(version) = object
            && is_old(*stored_ms)
        {
            ends.push(*version);
        }
    }
    ends.sort_unstable_by(|one, other| other.cmp(one));
    ends
}

impl DeltaTable {
    /// Deletes what no reader needs any more. Any number of nodes may do so at a time, while others read and commit.
    ///
    /// # Errors
    /// When the store fails, or the log is not whole. The next clean-up goes on.
    pub async fn clean_up(&self) -> Result<CleanedUp, DeltaError> {
        // What is garbage now stays garbage: no commit names a file that old, and no name is used again. So it does not
        // matter how much time passes after this.
        let now_ms = self.store_now_ms().await?;
        let mut done = CleanedUp::default();
        let Some(table) = self.snapshot().await? else { return Ok(done) };
        let mut garbage = Vec::new();
        let mut objects = self.store.list(Some(&self.path));
        while let Some(object) =
            objects.try_next().await.map_err(DeltaError::store("list", &self.path))?
        {
            let written_ms = object.last_modified.timestamp_millis();
            let file = self.data_file(&object);
            if file.is_none_or(|file| !table.is_garbage(&file, written_ms, now_ms)) {
                continue;
            }
            done.files += 1;
            done.bytes += object.size;
            garbage.push(object.location);
            if garbage.len() == DELETED_AT_ONCE {
                self.delete(std::mem::take(&mut garbage)).await?;
            }
        }
        self.delete(garbage).await?;
        done.log_objects = self.clean_up_log(now_ms).await?;
        if table.needs_empty_commit(now_ms) {
            // Removed files count until a later commit, and a full table rejects every commit that adds a file.
            self.commit(&delete_files(&table, &[])).await?;
        }
        Ok(done)
    }

    /// Deletes the files that were removed by `before_ms`, or written before it and never committed, without the usual
    /// delay. No merge may be writing to the table.
    ///
    /// # Errors
    /// When the store fails, or the log is damaged.
    pub async fn erase(&self, before_ms: i64) -> Result<(), DeltaError> {
        let listed = self.store.list(Some(&self.path)).try_collect::<Vec<_>>().await;
        let mut garbage = listed.map_err(DeltaError::store("list", &self.path))?;
        let is_garbage = |table: Option<&TableSnapshot>, object: &ObjectMeta| {
            let Some(file) = self.data_file(object) else { return false };
            match table.and_then(|table| table.removed.get(&file)) {
                Some(removed_ms) => *removed_ms <= before_ms,
                None => {
                    table.is_none_or(|table| table.file(&file).is_none())
                        && object.last_modified.timestamp_millis() < before_ms
                }
            }
        };
        let table = self.snapshot().await?;
        garbage.retain(|object| is_garbage(table.as_deref(), object));
        if let Some(table) = table.filter(|_| !garbage.is_empty()) {
            // Upkeep may be about to commit one of these files. Either it comes first, or it fails.
            let (application, expected) =
                (ERASED_BEFORE.to_owned(), table.transaction(ERASED_BEFORE));
            let version = expected.unwrap_or(before_ms).max(before_ms);
            let transaction = Some(TransactionVersion { application, expected, version });
            let table =
                self.commit(&TableChange { transaction, ..delete_files(&table, &[]) }).await?;
            garbage.retain(|object| is_garbage(Some(&table), object));
        }
        self.delete(garbage.into_iter().map(|object| object.location).collect()).await
    }

    /// Deletes the files that `table` has removed, without the usual delay. Readers of an older snapshot fail.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn delete_removed(&self, table: &TableSnapshot) -> Result<(), DeltaError> {
        let removed = table.removed.keys().filter(|file| table.file(file).is_none());
        self.delete(removed.map(|file| self.locate(file)).collect()).await
    }

    /// Deletes what lies before the newest checkpoint that is older than a month, once that one was read.
    async fn clean_up_log(&self, now_ms: i64) -> Result<u64, DeltaError> {
        let path = self.log();
        let mut log = Vec::new();
        let mut objects = self.store.list(Some(&path));
        while let Some(object) =
            objects.try_next().await.map_err(DeltaError::store("list", &path))?
        {
            let name = object.location.filename().and_then(LogObject::parse);
            log.extend(name.map(|name| (name, object.last_modified.timestamp_millis())));
        }
        for end in ends(&log, now_ms).into_iter().take(CHECKPOINTS_TRIED_MAX) {
            match self.read_checkpoint(end).await {
                Ok(_) => {}
                Err(error @ DeltaError::Store { .. }) => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "checkpoint is unusable; keeping the log before it");
                    continue;
                }
            }
            let old = log.iter().filter(|(object, _)| object.version() < end);
            let old: Vec<_> = old.map(|(object, _)| self.log_object(&object.name())).collect();
            let deleted = old.len() as u64;
            self.delete(old).await?;
            return Ok(deleted);
        }
        Ok(0)
    }

    /// Deletes objects; some may be gone already, if another node cleans up, too.
    async fn delete(&self, objects: Vec<Path>) -> Result<(), DeltaError> {
        let mut deleted = self.store.delete_stream(stream::iter(objects).map(Ok).boxed());
        while let Some(outcome) = deleted.next().await {
            match outcome {
                Ok(_) | Err(StoreError::NotFound { .. }) => {}
                Err(error) => {
                    return Err(DeltaError::store("delete objects of", &self.path)(error));
                }
            }
        }
        Ok(())
    }

    /// The time by the clock that dates the objects.
    async fn store_now_ms(&self) -> Result<i64, DeltaError> {
        let object = self.path.clone().join(LAST_CLEAN_UP);
        let put = self.store.put(&object, PutPayload::default()).await;
        put.map_err(DeltaError::store("write", &object))?;
        let found = self.store.head(&object).await.map_err(DeltaError::store("find", &object))?;
        Ok(found.last_modified.timestamp_millis())
    }

    /// The path of an object from the table's folder, if it can be a file of the table.
    fn data_file(&self, object: &ObjectMeta) -> Option<Path> {
        let path: Path = object.location.prefix_match(&self.path)?.collect();
        let is_hidden = path.parts().any(|part| part.as_ref().starts_with(['_', '.']));
        (path.extension() == Some("parquet") && !is_hidden).then_some(path)
    }
}
