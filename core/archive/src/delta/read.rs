//! Reading a table: the newest checkpoint, and the commits behind it.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStoreExt};
use serde::{Deserialize, Serialize};

use super::commit::Commit;
use super::error::DeltaError;
use super::snapshot::TableSnapshot;
use super::{DeltaTable, LogObject, checkpoint};

/// Largest commit: about 20,000 files.
pub(super) const COMMIT_BYTES_MAX: u64 = 16 << 20;
/// Largest checkpoint.
const CHECKPOINT_BYTES_MAX: u64 = 256 << 20;
/// Checkpoints that are tried, newest first, if one after the other is damaged.
pub(super) const CHECKPOINTS_TRIED_MAX: usize = 4;
/// Commits that are read at a time.
const READS_AT_ONCE: usize = 8;

/// Where the newest checkpoint was when this was written. It may be behind, wrong, or absent.
pub(super) const LAST_CHECKPOINT: &str = "_last_checkpoint";
const LAST_CHECKPOINT_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LastCheckpoint {
    pub(super) version: u64,
    /// Number of actions in it.
    pub(super) size: usize,
}

/// What a listing of the log shows.
#[derive(Debug, Default)]
struct LogListing {
    newest: Option<u64>,
    /// In the order in which the store names them.
    checkpoints: Vec<u64>,
}

impl DeltaTable {
    /// The newest snapshot; `None` if there was no commit yet.
    ///
    /// # Errors
    /// When the store fails, or the log is not whole.
    #[chassis::boxed]
    pub async fn snapshot(&self) -> Result<Option<Arc<TableSnapshot>>, DeltaError> {
        let hinted = match self.last_checkpoint().await {
            Some(version) => self.read_from(version).await.ok().flatten(),
            None => None,
        };
        let snapshot = match hinted {
            Some(snapshot) => Some(snapshot),
            None => self.read_from(0).await?,
        };
        Ok(snapshot.map(Arc::new))
    }

    /// The newest snapshot for somebody who has an older one, at the price of what was committed since. One request if
    /// that is nothing.
    ///
    /// # Errors
    /// When the store fails, or the log is not whole.
    #[chassis::boxed]
    pub async fn refresh(
        &self,
        known: &Arc<TableSnapshot>,
    ) -> Result<Arc<TableSnapshot>, DeltaError> {
        // Some stores list what lies before an offset, too.
        let newest = self.list(known.version()).await?.newest;
        let newest = newest.filter(|newest| *newest >= known.version());
        let newest = newest.ok_or_else(|| self.gap(known.version(), known.version()))?;
        if newest == known.version() {
            return Ok(Arc::clone(known));
        }
        match self.replay(Some(known.as_ref().clone()), newest).await {
            Ok(table) => Ok(Arc::new(table)),
            // Whoever has not looked for a month finds the next commits cleaned up.
            Err(gap @ DeltaError::Gap { .. }) => self.snapshot().await?.ok_or(gap),
            Err(error) => Err(error),
        }
    }

    /// The newest snapshot by what lies in the log from `version` on; `None` if that is no place to begin.
    async fn read_from(&self, version: u64) -> Result<Option<TableSnapshot>, DeltaError> {
        let LogListing { newest, mut checkpoints } = self.list(version).await?;
        let Some(newest) = newest else { return Ok(None) };
        checkpoints.sort_unstable();
        let mut damage = None;
        for checkpoint in checkpoints.into_iter().rev().take(CHECKPOINTS_TRIED_MAX) {
            match self.read_checkpoint(checkpoint).await {
                Ok(table) => return self.replay(Some(table), newest).await.map(Some),
                Err(error @ DeltaError::Store { .. }) => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "checkpoint is unusable; reading an older one");
                    damage.get_or_insert(error);
                }
            }
        }
        if version > 0 {
            return Ok(None);
        }
        match (self.replay(None, newest).await, damage) {
            // The commits that the checkpoint covers may be gone, as they should: then the checkpoint is what is wrong.
            (Err(DeltaError::Gap { .. }), Some(damage)) => Err(damage),
            (table, _) => table.map(Some),
        }
    }

    /// The table after commit `newest`, from one of the versions before.
    async fn replay(
        &self,
        before: Option<TableSnapshot>,
        newest: u64,
    ) -> Result<TableSnapshot, DeltaError> {
        let first = before.as_ref().map_or(0, |table| table.version() + 1);
        let mut commits = stream::iter(first..=newest)
            .map(|version| self.read_commit(version))
            .buffered(READS_AT_ONCE);
        let mut table = before;
        for version in first..=newest {
            let commit = commits.next().await.transpose()?.flatten();
            let (commit, stored_ms) = commit.ok_or_else(|| self.gap(version, newest))?;
            let after = TableSnapshot::after(table, &commit, stored_ms);
            table = Some(after.map_err(|contradiction| DeltaError::Damaged {
                object: self.log_object(&LogObject::Commit(version).name()),
                reason: contradiction.to_string(),
            })?);
        }
        table.ok_or_else(|| self.gap(0, newest))
    }

    /// A commit, and when the store got it; `None` if there is none.
    pub(super) async fn read_commit(
        &self,
        version: u64,
    ) -> Result<Option<(Commit, i64)>, DeltaError> {
        let object = self.log_object(&LogObject::Commit(version).name());
        let Some((bytes, stored_ms)) = self.read(&object, COMMIT_BYTES_MAX).await? else {
            return Ok(None);
        };
        let commit = Commit::decode(version, &bytes);
        Ok(Some((commit.map_err(|error| DeltaError::object(object, error))?, stored_ms)))
    }

    /// The table as a checkpoint has it.
    pub(super) async fn read_checkpoint(&self, version: u64) -> Result<TableSnapshot, DeltaError> {
        let object = self.log_object(&LogObject::Checkpoint(version).name());
        let bytes = self.read(&object, CHECKPOINT_BYTES_MAX).await?;
        let Some((bytes, _)) = bytes else {
            return Err(DeltaError::Gap { object, newest: version });
        };
        let table = checkpoint::decode(version, bytes).await;
        table.map_err(|error| DeltaError::object(object, error))
    }

    /// Where to begin. It saves a listing of the whole log, so whatever is wrong with it is no error.
    async fn last_checkpoint(&self) -> Option<u64> {
        let hint = self.read(&self.log_object(LAST_CHECKPOINT), LAST_CHECKPOINT_BYTES_MAX).await;
        let (hint, _) = hint.ok()??;
        serde_json::from_slice(&hint).ok().map(|hint: LastCheckpoint| hint.version)
    }

    /// What the log has from `version` on.
    async fn list(&self, version: u64) -> Result<LogListing, DeltaError> {
        let log = self.log();
        let mut objects =
            self.store.list_with_offset(Some(&log), &log.clone().join(format!("{version:020}")));
        let mut listing = LogListing::default();
        while let Some(object) =
            objects.try_next().await.map_err(DeltaError::store("list", &log))?
        {
            let name = object.location.filename().and_then(LogObject::parse);
            if let Some(LogObject::Checkpoint(version)) = name {
                listing.checkpoints.push(version);
            }
            if let Some(LogObject::Commit(version) | LogObject::Checkpoint(version)) = name {
                listing.newest = listing.newest.max(Some(version));
            }
        }
        Ok(listing)
    }

    /// An object's bytes, and when the store got them; `None` if there is none.
    async fn read(
        &self,
        object: &Path,
        bytes_max: u64,
    ) -> Result<Option<(Bytes, i64)>, DeltaError> {
        let found = match self.store.get(object).await {
            Err(StoreError::NotFound { .. }) => return Ok(None),
            found => found.map_err(DeltaError::store("read", object))?,
        };
        let (bytes, stored_ms) = (found.meta.size, found.meta.last_modified.timestamp_millis());
        if bytes > bytes_max {
            let reason = format!("it has {bytes} bytes, the limit is {bytes_max}");
            return Err(DeltaError::Damaged { object: object.clone(), reason });
        }
        let bytes = found.bytes().await.map_err(DeltaError::store("read", object))?;
        Ok(Some((bytes, stored_ms)))
    }

    fn gap(&self, version: u64, newest: u64) -> DeltaError {
        DeltaError::Gap { object: self.log_object(&LogObject::Commit(version).name()), newest }
    }
}
