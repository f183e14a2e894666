//! Committing: whoever creates the object of the next version has committed.
//!
//! ```text
//!  read the newest version N ─► plan on it ─► create N+1 ─► read N+1: is it ours?
//!          ▲                                                    │ no
//!          └────────────────────────────────────────────────────┘
//! ```
//!
//! An answer to the create request is not needed for that, and may be lost. A request that nobody waits for any more
//! can still arrive; so each round creates the next version with the same `txnId`, and no round leaves a version behind
//! before it has seen whose it is.

use std::sync::Arc;
use std::time::Duration;

use chassis::Backoff;
use object_store::{Error as StoreError, ObjectStoreExt, PutMode};
use parquet::errors::ParquetError;
use uuid::Uuid;

use super::change::{ChangeError, TableChange};
use super::clean_up::ERASED_BEFORE;
use super::commit::Commit;
use super::error::DeltaError;
use super::read::{COMMIT_BYTES_MAX, LAST_CHECKPOINT, LastCheckpoint};
use super::snapshot::TableSnapshot;
use super::{DeltaTable, LogObject, checkpoint};
use crate::random_id::random_id;

/// How often a commit is tried. Each time that it fails, another writer was faster, or the store has failed.
const TRIES_MAX: u32 = 32;
/// How many failures of the store in a row are borne. Each may take half a minute, since its client repeats requests.
const FAILURES_MAX: u32 = 4;
/// The pauses between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(1_280));
/// What was planned longer ago is planned anew. A process may stand still for hours, and the world does not.
const PLAN_AGE_MAX_MS: i64 = 60_000;
/// A checkpoint is written with every tenth commit.
const CHECKPOINT_EVERY: u64 = 10;

/// What a writer knows between two tries.
#[derive(Debug, Default)]
struct Progress {
    table: Option<Arc<TableSnapshot>>,
    /// The version that may be ours.
    tried: Option<u64>,
}

impl DeltaTable {
    /// Makes a change, whole and once, and returns a snapshot that has it. The first one creates the table.
    ///
    /// # Errors
    /// When the change does not fit to what the table has by now, or the store fails for too long. In the last case it
    /// may have been made: [`TableChange::transaction`] keeps it from being made twice.
    pub async fn commit(&self, change: &TableChange) -> Result<Arc<TableSnapshot>, DeltaError> {
        let id = random_id();
        let mut progress = Progress::default();
        let mut error = DeltaError::Busy { table: self.path.clone(), tries: TRIES_MAX };
        let (mut failures, mut backoff) = (0, BACKOFF);
        for tries in 0..TRIES_MAX {
            match self.try_commit(change, id, &mut progress).await {
                Ok(Some(table)) => {
                    self.write_due_checkpoint(&table, progress.tried).await;
                    return Ok(table);
                }
                Ok(None) => failures = 0,
                Err(passing) if passing.is_retryable() && failures < FAILURES_MAX => {
                    failures += 1;
                    error = passing;
                }
                Err(error) => return Err(error),
            }
            tokio::time::sleep(spread(backoff.next_delay(), tries, id)).await;
        }
        Err(error)
    }

    /// One round; `None` if another writer was faster.
    async fn try_commit(
        &self,
        change: &TableChange,
        id: Uuid,
        progress: &mut Progress,
    ) -> Result<Option<Arc<TableSnapshot>>, DeltaError> {
        if self.is_committed(id, progress).await? {
            return Ok(progress.table.clone());
        }
        let planned_ms = self.clock.now_ms();
        let refused = |source| DeltaError::Refused { table: self.path.clone(), source };
        let commit = change.plan(progress.table.as_deref(), id, planned_ms).map_err(refused)?;
        let object = encode(&commit).map_err(refused)?;
        let erased_before_ms = progress.table.as_ref().and_then(|it| it.transaction(ERASED_BEFORE));
        self.check_files(change.add.iter(), erased_before_ms).await?;
        if !(0..PLAN_AGE_MAX_MS).contains(&(self.clock.now_ms() - planned_ms)) {
            return Ok(None);
        }
        progress.tried = Some(commit.version);
        self.create(commit.version, object).await?;
        Ok(if self.is_committed(id, progress).await? { progress.table.clone() } else { None })
    }

    /// Reads what is new, and whether the version that was tried is ours.
    async fn is_committed(&self, id: Uuid, progress: &mut Progress) -> Result<bool, DeltaError> {
        progress.table = match &progress.table {
            Some(known) => Some(self.refresh(known).await?),
            None => self.snapshot().await?,
        };
        let newest = progress.table.as_ref().map(|table| table.version());
        let Some(tried) = progress.tried.filter(|tried| newest >= Some(*tried)) else {
            return Ok(false);
        };
        let commit = self.read_commit(tried).await?;
        let is_ours = commit.is_some_and(|(commit, _)| commit.id == id.to_string());
        if !is_ours {
            progress.tried = None;
        }
        Ok(is_ours)
    }

    /// Has the store create a commit, unless there is one of this version.
    async fn create(&self, version: u64, object: Vec<u8>) -> Result<(), DeltaError> {
        let path = self.log_object(&LogObject::Commit(version).name());
        match self.store.put_opts(&path, object.into(), PutMode::Create.into()).await {
            // It may be ours all the same: a store's client repeats requests whose answers were lost.
            Ok(_) | Err(StoreError::AlreadyExists { .. } | StoreError::Precondition { .. }) => {
                Ok(())
            }
            Err(error) => Err(DeltaError::store("create", &path)(error)),
        }
    }

    /// Writes a checkpoint if it is the turn of the commit that was made. Readers do without one, so a failure is none
    /// of the commit's.
    async fn write_due_checkpoint(&self, table: &TableSnapshot, made: Option<u64>) {
        if made.is_some_and(|version| version > 0 && version.is_multiple_of(CHECKPOINT_EVERY))
            && let Err(error) = self.write_checkpoint(table).await
        {
            tracing::warn!(%error, "failed to write a checkpoint; readers will use the previous one");
        }
    }

    /// Writes a checkpoint, and the hint where it is.
    pub(super) async fn write_checkpoint(&self, table: &TableSnapshot) -> Result<(), DeltaError> {
        let path = self.log_object(&LogObject::Checkpoint(table.version()).name());
        let object = checkpoint::encode(table).await;
        let damaged = |error: ParquetError| DeltaError::Damaged {
            object: path.clone(),
            reason: error.to_string(),
        };
        let object = object.map_err(damaged)?;
        let put = self.store.put(&path, object.into()).await;
        put.map_err(DeltaError::store("write", &path))?;
        let size = checkpoint::actions(table);
        let hint = serde_json::json!(LastCheckpoint { version: table.version(), size }).to_string();
        let path = self.log_object(LAST_CHECKPOINT);
        let put = self.store.put(&path, hint.into()).await;
        put.map(drop).map_err(DeltaError::store("write", &path))
    }
}

fn encode(commit: &Commit) -> Result<Vec<u8>, ChangeError> {
    let object = commit.encode();
    let bytes = object.len();
    if u64::try_from(bytes).is_ok_and(|bytes| bytes <= COMMIT_BYTES_MAX) {
        return Ok(object);
    }
    Err(ChangeError::TooLarge { bytes, bytes_max: COMMIT_BYTES_MAX })
}

/// Between half and one and a half times `pause`, so that writers do not collide again. The bytes of an id are random.
fn spread(pause: Duration, tries: u32, id: Uuid) -> Duration {
    let random = id.as_bytes()[tries as usize % 16];
    pause.mul_f64(0.5 + f64::from(random) / 256.0)
}
