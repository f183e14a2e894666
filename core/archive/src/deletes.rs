//! Deletes in the archive: copies of the cluster's list, and the progress of each purge.
//!
//! ```text
//!  deletes/<N>.json     the Nth stored list
//!  purges/<id>/…        what compactors have done for a delete
//! ```
//!
//! Records are numbered without gaps and never removed, so checking for a new one takes one request. Each is created once,
//! and has no lower version of the list than its predecessor.

mod purges;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::deletes::DeleteList;
use model::{Day, Failure, TimeRange};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectMeta, PutMode};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::purges::{EraseRequest, PurgeReport, PurgeStep, ReplacedFiles};
use crate::error::ArchiveError;
use crate::merges::Merges;
use crate::sealed_json::{self, Sealed};
use crate::store::ArchiveStore;

pub(crate) const LISTS: &str = "deletes";
pub(crate) const PURGES: &str = "purges";

const FORMAT: u32 = 1;

/// The deletes of an archive. Clones share the cached list.
#[derive(Debug, Clone)]
pub struct ArchiveDeletes {
    store: ArchiveStore,
    known: Arc<Mutex<StoredDeletes>>,
}

/// A list in the store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredDeletes {
    /// The number of its record; 0 if the archive has none.
    pub number: u64,
    /// The list.
    pub list: Arc<DeleteList>,
}

/// The days that `range` covers only in part.
#[must_use]
pub fn edge_days(range: TimeRange) -> Vec<Day> {
    let mut days = vec![Day::of(range.start_ms), Day::of(range.end_ms)];
    days.dedup();
    days.retain(|day| {
        !(range.contains(day.previous().end_ms().saturating_add(1)) && range.contains(day.end_ms()))
    });
    days
}

fn path_of(number: u64) -> Path {
    Path::from_iter([LISTS, &format!("{number:020}.json")])
}

fn damaged(path: &Path, reason: &str) -> ArchiveError {
    ArchiveError::Damaged {
        object: path.clone(),
        reason: format!("{reason}; restore it from a backup"),
    }
}

impl ArchiveDeletes {
    /// The deletes of the archive in `store`.
    #[must_use]
    pub fn new(store: ArchiveStore) -> Self {
        Self { store, known: Arc::default() }
    }

    /// The newest list. Takes one request if it has not changed.
    ///
    /// # Errors
    /// When the store fails, or the record is damaged.
    #[chassis::boxed]
    pub async fn newest(&self) -> Result<Arc<DeleteList>, Failure> {
        Ok(self.newest_stored().await?.list)
    }

    /// As [`Self::newest`], with the number of its record.
    ///
    /// # Errors
    /// When the store fails, or the record is damaged.
    #[chassis::boxed]
    pub async fn newest_stored(&self) -> Result<StoredDeletes, Failure> {
        let known = self.known.lock().clone();
        let number = self.newest_number(known.number).await?;
        if number == known.number {
            return Ok(known);
        }
        let newest = StoredDeletes { number, list: self.list(number).await? };
        self.known.lock().clone_from(&newest);
        Ok(newest)
    }

    /// The listing only skips ahead: it does not prove that a record is absent.
    async fn newest_number(&self, mut number: u64) -> Result<u64, Failure> {
        while self.store.read_if_there(&path_of(number + 1)).await?.is_some() {
            number = self.listed_number().await?.max(number + 1);
        }
        Ok(number)
    }

    async fn listed_number(&self) -> Result<u64, ArchiveError> {
        let number =
            |it: &ObjectMeta| it.location.filename()?.strip_suffix(".json")?.parse::<u64>().ok();
        Ok(self.store.list(&Path::from(LISTS)).await?.iter().filter_map(number).max().unwrap_or(0))
    }

    /// The list in the record `number`.
    ///
    /// # Errors
    /// When the store fails, or the record is missing or damaged.
    #[chassis::boxed]
    pub async fn list(&self, number: u64) -> Result<Arc<DeleteList>, Failure> {
        let path = path_of(number);
        let text: String =
            self.read(&path).await?.ok_or_else(|| damaged(&path, "it is missing"))?;
        let bytes = STANDARD.decode(text).map_err(|error| damaged(&path, &error.to_string()))?;
        let list =
            DeleteList::decode(&bytes).map_err(|error| damaged(&path, &error.to_string()))?;
        Ok(Arc::new(list))
    }

    /// Stores `list`, unless the archive has its version or a higher one. Versions of Varve without deletes then reject the
    /// archive.
    ///
    /// # Errors
    /// When the archive is missing, the store fails, or the newest record is damaged.
    #[chassis::boxed]
    pub async fn publish(&self, list: &DeleteList) -> Result<(), Failure> {
        if list.version == 0 {
            return Ok(());
        }
        Box::pin(self.store.allow_deletes()).await?;
        // If the archive was replaced by an older copy, running readers wait for a higher number than it has.
        let (known, uncached) = (self.known.lock().clone(), Self::new(self.store.clone()));
        let number_min = known.number + u64::from(list.version > known.list.version);
        let text = STANDARD.encode(list.encode());
        loop {
            let newest = uncached.newest_stored().await?;
            if (newest.list.version, newest.number) >= (list.version, number_min) {
                return Ok(());
            }
            self.write(&path_of(newest.number + 1), &text, PutMode::Create).await?;
        }
    }

    /// Reads all lists and all records of purges.
    ///
    /// # Errors
    /// For the first one that is missing or damaged, or when the store fails.
    #[chassis::boxed]
    pub async fn verify(&self) -> Result<(), Failure> {
        let named = match Merges::new(self.store.clone()).newest().await {
            Err(error) if error.has_moved() => 0,
            newest => newest?.and_then(|merge| merge.purge).map_or(0, |step| step.list),
        };
        for number in 1..=self.listed_number().await?.max(named) {
            self.list(number).await?;
        }
        for object in self.store.list(&Path::from(PURGES)).await? {
            self.read::<serde_json::Value>(&object.location).await?;
        }
        Ok(())
    }

    async fn read<T: DeserializeOwned>(&self, path: &Path) -> Result<Option<T>, Failure> {
        let Some(bytes) = self.store.read_if_there(path).await? else { return Ok(None) };
        let sealed: Sealed<T> =
            sealed_json::decode(path, &bytes, FORMAT, |why| damaged(path, &why))?;
        Ok(Some(sealed.record))
    }

    /// A record that is to be created may exist already.
    async fn write(
        &self,
        path: &Path,
        record: &(impl Serialize + Sync),
        mode: PutMode,
    ) -> Result<(), Failure> {
        let bytes = sealed_json::encode(path, &Sealed::new(FORMAT, record))?;
        match self.store.objects().put_opts(path, bytes.into(), mode.into()).await {
            Ok(_) | Err(StoreError::AlreadyExists { .. }) => Ok(()),
            Err(error) => Err(ArchiveError::store("write", path)(error).into()),
        }
    }
}
