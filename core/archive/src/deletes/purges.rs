//! The records through which the cluster and its compactors report the steps of a purge to each other.
//!
//! ```text
//!  replaced/<uuid>.json …  ─►  purged.json  ─►  erase.json  ─►  erased.json
//!  compactors                  compactor        cluster         compactor
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::time::millis;
use model::{Day, Failure, Tier, TimestampMs};
use object_store::PutMode;
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::{ArchiveDeletes, PURGES};
use crate::random_id::random_id;

const REPLACED: &str = "replaced";
const PURGED: &str = "purged.json";
const ERASE: &str = "erase.json";
const ERASED: &str = "erased.json";

/// The most files that a report names.
const FILES_MAX: usize = 1_000;

/// The part of a merge's plan or record that belongs to a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeStep {
    /// The number of a stored list. All later merges apply its irreversible deletes to their inputs.
    pub list: u64,
    /// The id of the delete; 0 after a failure.
    pub delete: u64,
    /// After this step, the tables have none of its samples before this day.
    pub before: Day,
}

/// What a purge has removed from the tables.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeReport {
    /// Samples without staleness markers, as [`Tier::ALL`]. For rollups, these are the samples that they were made of.
    pub samples: [u64; 4],
    /// The number of replaced files.
    pub file_count: u64,
    /// The paths of the first 1,000.
    pub files: Vec<String>,
}

/// Describes one commit of a purge. It is stored first, because a later attempt no longer finds the samples.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedFiles {
    /// The table's position in [`crate::tables::SampleTables::of_tenant`].
    pub table: usize,
    /// The removed samples of each day.
    pub samples: BTreeMap<String, u64>,
    /// The paths of the files.
    pub files: Vec<String>,
}

/// When the remaining copies of a delete's samples are to be erased, by the store's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EraseRequest {
    /// The delete had ended by then.
    pub ended_ms: TimestampMs,
    /// Queries that began before have had time to finish by then.
    pub due_ms: TimestampMs,
}

fn path_of(id: u64, name: &str) -> Path {
    Path::from_iter([PURGES, &id.to_string(), name])
}

impl ArchiveDeletes {
    /// The report of a delete, once the tables have none of its samples, and no merge can add them again.
    ///
    /// # Errors
    /// When the store fails, or the record is damaged.
    #[chassis::boxed]
    pub async fn purged(&self, id: u64) -> Result<Option<PurgeReport>, Failure> {
        self.read(&path_of(id, PURGED)).await
    }

    /// Requests that a delete which has ended is erased `delay` after the first call with this delay. Returns whether it is.
    ///
    /// # Errors
    /// When the store fails, or a record is damaged.
    #[chassis::boxed]
    pub async fn erase(&self, id: u64, delay: Duration) -> Result<bool, Failure> {
        if self.is_erased(id).await? {
            return Ok(true);
        }
        let (path, delay_ms) = (path_of(id, ERASE), millis(delay));
        if self.read::<i64>(&path).await? != Some(delay_ms) {
            self.store.check_is_there().await?;
            self.write(&path, &delay_ms, PutMode::Overwrite).await?;
        }
        Ok(false)
    }

    async fn is_erased(&self, id: u64) -> Result<bool, Failure> {
        Ok(self.read::<bool>(&path_of(id, ERASED)).await? == Some(true))
    }

    /// The request to erase a delete, unless it has been completed.
    ///
    /// # Errors
    /// When the store fails, or a record is damaged.
    #[chassis::boxed]
    pub async fn erase_request(&self, id: u64) -> Result<Option<EraseRequest>, Failure> {
        if self.is_erased(id).await? {
            return Ok(None);
        }
        let path = path_of(id, ERASE);
        let Some(delay_ms) = self.read::<i64>(&path).await? else { return Ok(None) };
        let ended_ms = self.store.head(&path).await?.last_modified.timestamp_millis();
        Ok(Some(EraseRequest { ended_ms, due_ms: ended_ms.saturating_add(delay_ms) }))
    }

    /// Records files that are about to be replaced. Repeating this does not change the report.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn add_replaced(&self, id: u64, replaced: &ReplacedFiles) -> Result<(), Failure> {
        let path = path_of(id, REPLACED).join(format!("{}.json", random_id()));
        self.write(&path, replaced, PutMode::Create).await
    }

    /// Records that the tables are purged.
    ///
    /// # Errors
    /// When the archive is missing, the store fails, or a record is damaged.
    #[chassis::boxed]
    pub async fn set_purged(&self, id: u64) -> Result<PurgeReport, Failure> {
        let (mut days, mut files) = (BTreeMap::<(usize, String), u64>::new(), BTreeSet::new());
        for object in self.store.list(&path_of(id, REPLACED)).await? {
            let replaced: ReplacedFiles = self.read(&object.location).await?.unwrap_or_default();
            let table = replaced.table;
            days.extend(replaced.samples.into_iter().map(|(day, samples)| ((table, day), samples)));
            files.extend(replaced.files);
        }
        let mut report = PurgeReport {
            samples: [0; 4],
            file_count: files.len() as u64,
            files: files.into_iter().take(FILES_MAX).collect(),
        };
        for ((table, _), samples) in days {
            report.samples[table % Tier::ALL.len()] += samples;
        }
        // A directory that is not mounted has no samples either.
        self.store.check_is_there().await?;
        self.write(&path_of(id, PURGED), &report, PutMode::Create).await?;
        Ok(report)
    }

    /// Records that no object has samples of a delete.
    ///
    /// # Errors
    /// When the archive is missing, or the store fails.
    #[chassis::boxed]
    pub async fn set_erased(&self, id: u64) -> Result<(), Failure> {
        self.store.check_is_there().await?;
        self.write(&path_of(id, ERASED), &true, PutMode::Create).await
    }
}
