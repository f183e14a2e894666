//! The records of merges: which samples the archive has got, and in which order.
//!
//! ```text
//!  merges/00000000000000000007.json   which objects of the inbox merge 7 takes; whoever creates it decides that
//!                            …7.done  how it has ended; likewise
//! ```
//!
//! When the archive moves to another store, that takes the place of the next merge here ([`HeldMerge`]).
//!
//! Everybody follows them: partitions for their receipts, queriers for what is new, compactors for what is next. So
//! the usual question, whether there is another one, is one request for an object that is not there.
//!
//! # Guarantees
//! - A record is created once and never changes. What the store answers to its writer is not believed: what is there
//!   afterwards counts, for the writer as for all others.
//! - A damaged record is an error, never another merge. Its checksum covers its name, too.
//!
//! # Limits
//! Nobody deletes records. A day is merged every two hours at most, so there are some 10,000 a year, of a few kB.

mod append;
mod hold;
mod plan;
mod record;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStoreExt as _, PutMode};

use self::record::Record;
use crate::error::ArchiveError;
use crate::hand_over::FinishedMerge;
use crate::store::{self, ArchiveStore};

pub use self::append::{AppendError, AppendedStep};
pub use self::hold::HeldMerge;
pub(crate) use self::hold::is_hold;
pub use self::plan::{DayPlan, ImportInput, ImportedDayPlan, MergeInput, MergePlan};

const FOLDER: &str = "merges";

/// The most merges that [`Merges::finished_after`] returns.
pub const FINISHED_MAX: u64 = 1_000;

/// Records that are read at once when there are many.
const READS_MAX: usize = 8;

/// The merges of an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct Merges {
    store: ArchiveStore,
}

impl Merges {
    /// The merges of the archive in `store`.
    #[must_use]
    pub const fn new(store: ArchiveStore) -> Self {
        Self { store }
    }

    /// The last merge that has ended.
    ///
    /// # Errors
    /// When the store does not answer, or a record is damaged.
    #[chassis::boxed]
    pub async fn newest(&self) -> Result<Option<FinishedMerge>, ArchiveError> {
        match self.newest_number().await? {
            0 => Ok(None),
            number => self.read(number).await,
        }
    }

    /// The number of the last merge that has ended; 0 without any.
    async fn newest_number(&self) -> Result<u64, ArchiveError> {
        let folder = Path::from(FOLDER);
        let names = self.store.objects().list(Some(&folder));
        let newest = names.try_fold(0, async |newest, object| {
            Ok(newest.max(finished_number(&object.location).unwrap_or_default()))
        });
        newest.await.map_err(ArchiveError::store("list", &folder))
    }

    /// Finished merges after `number`, ascending, [`FINISHED_MAX`] at most. One request when there is none.
    ///
    /// # Errors
    /// When the store does not answer, or a record is damaged.
    #[chassis::boxed]
    pub async fn finished_after(&self, number: u64) -> Result<Vec<FinishedMerge>, ArchiveError> {
        let Some(next) = self.read(number + 1).await? else { return Ok(Vec::new()) };
        let later = stream::iter(number + 2..=number + FINISHED_MAX);
        let mut later = later.map(|number| self.read(number)).buffered(READS_MAX);
        let mut finished = vec![next];
        while let Some(Some(merge)) = later.try_next().await? {
            finished.push(merge);
        }
        Ok(finished)
    }

    /// How merge `number` has ended, if it has.
    ///
    /// # Errors
    /// When the store does not answer, or the record is damaged.
    #[chassis::boxed]
    pub async fn finished(&self, number: u64) -> Result<Option<FinishedMerge>, ArchiveError> {
        self.read(number).await
    }

    /// Whether the store still has this record. If not, the archive was replaced by an older copy, and whatever was read
    /// from it before is out of date.
    ///
    /// # Errors
    /// When the store does not answer, or the record is damaged.
    #[chassis::boxed]
    pub async fn still_has(&self, merge: &FinishedMerge) -> Result<bool, ArchiveError> {
        Ok(self.finished(merge.number).await?.as_ref() == Some(merge))
    }

    /// When a merge has ended, by the store's clock.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn ended_ms(&self, number: u64) -> Result<Option<i64>, ArchiveError> {
        let found = self.store.find(&path_of::<FinishedMerge>(number)).await?;
        Ok(found.map(|found| found.last_modified.timestamp_millis()))
    }

    /// What merge `number` takes, if it has begun.
    ///
    /// # Errors
    /// When the store does not answer, or the record is damaged.
    #[chassis::boxed]
    pub async fn open(&self, number: u64) -> Result<Option<MergePlan>, ArchiveError> {
        self.read(number).await
    }

    /// Begins a merge. Whoever is first decides what it takes; that is returned.
    ///
    /// # Errors
    /// When the store does not answer. It may have begun all the same.
    #[chassis::boxed]
    pub async fn begin(&self, plan: MergePlan) -> Result<MergePlan, ArchiveError> {
        self.create(&plan).await
    }

    /// Stores a record that need not follow from a step.
    #[cfg(test)]
    pub(crate) async fn put(&self, merge: FinishedMerge) -> Result<FinishedMerge, ArchiveError> {
        self.create(&merge).await
    }

    /// Creates a record unless there is one, and returns what is there then.
    async fn create<R: Record>(&self, record: &R) -> Result<R, ArchiveError> {
        let path = path_of::<R>(record.number());
        let object = record.encode(&path)?;
        let created = self.store.objects().put_opts(&path, object.into(), PutMode::Create.into());
        let created = created.await;
        // An error may stand for a record that is there: ours, whose answer was lost, or another's.
        match (self.read(record.number()).await?, created) {
            (Some(there), _) => Ok(there),
            (None, Err(error)) => Err(ArchiveError::store("create", &path)(error)),
            (None, Ok(_)) => {
                let reason = "the store does not have it, although it has just taken it".to_owned();
                Err(ArchiveError::Damaged { object: path, reason })
            }
        }
    }

    async fn read<R: Record>(&self, number: u64) -> Result<Option<R>, ArchiveError> {
        let path = path_of::<R>(number);
        self.read_object(&path).await?.map(|object| R::decode(&path, &object)).transpose()
    }

    async fn read_object(&self, path: &Path) -> Result<Option<Bytes>, ArchiveError> {
        let read = async { self.store.objects().get(path).await?.bytes().await };
        match read.await {
            Ok(object) => Ok(Some(object)),
            Err(error @ StoreError::NotFound { .. })
                // A bucket that is not there answers so, too, and says it.
                if store::Error::of("", &error).is_retryable() =>
            {
                Ok(None)
            }
            Err(error) => Err(ArchiveError::store("read", path)(error)),
        }
    }
}

fn path_of<R: Record>(number: u64) -> Path {
    Path::from_iter([FOLDER, &format!("{number:020}.{}", R::EXTENSION)])
}

/// The number of a finished merge, by the name of its record.
fn finished_number(path: &Path) -> Option<u64> {
    let number = path.filename()?.strip_suffix(FinishedMerge::EXTENSION)?.strip_suffix('.')?;
    number.parse().ok().filter(|number| path_of::<FinishedMerge>(*number) == *path)
}
