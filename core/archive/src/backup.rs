//! Backups: generations of an archive in one location. Each is a manifest that lists the objects of one moment.
//!
//! ```text
//!  backup/started ─► recovery copies, inbox ─► tables ─► backup/<N>.json ─► delete the generations that expire
//! ```
//!
//! # Guarantees
//! - A generation is read only through its manifest, and a run never changes an intact object that a manifest lists. So an
//!   interrupted run leaves all generations as they were.
//! - The tables in a manifest have all commits of its finished merges, and others only of the merge whose plan it has.
//! - A generation is called complete only if it has what its own records name, whatever the stores have listed, and the
//!   checksums of its samples were verified after they were stored.
//!
//! # Limits
//! A run holds all manifests in memory. A location has at most [`OBJECTS_MAX`] objects.

mod census;
mod completeness;
mod destination;
mod frozen;
mod generations;
mod listing;
mod manifest;
mod refill;
mod rotation;
mod run;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Failure, FailureKind, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

pub use self::census::SampleCounter;
pub use self::generations::{BackupGenerations, GenerationSummary};
use self::listing::{find, list};
use self::manifest::{Entry, Manifest};
pub use self::run::{BackupRun, BackupSource, BackupSummary};
use crate::copy::{ArchiveCopy, checksum};
use crate::error::ArchiveError;
use crate::format::{DELETES_FORMAT, KEY_RANGES_FORMAT};
use crate::hand_over::Merged;
use crate::merges::Merges;
use crate::store::ArchiveStore;

/// The response header with the size and the modification time of an object, separated by a space.
pub const OBJECT_HEADER: &str = "x-varve-object";

const FOLDER: &str = "backup";
/// Marks the location as a backup before anything else is written there.
const STARTED: &str = "backup/started";
const OWNER: &str = "varve.json";

const OBJECTS_MAX: usize = 2_000_000;
const OBJECTS_AT_ONCE: usize = 4;

/// The result of an attempt, or why it has to be repeated.
type Attempt<T> = Result<T, String>;

/// One generation of a backup. Clones are the same.
#[derive(Debug, Clone)]
pub struct Backup {
    store: ArchiveStore,
    manifest: Arc<Manifest>,
}

/// The response of a node that is asked to prepare a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPreparation {
    /// Whether every partition has written its recovery copy. The other fields are valid only then.
    pub ready: bool,
    /// The cluster's id.
    pub cluster: String,
    /// The location of its archive, if it has one.
    pub archive: Option<String>,
    /// The nodes that have recovery copies in a temporary directory.
    pub staged: Vec<u64>,
}

/// An object of a backup that is not as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupDamage {
    /// Where it is stored.
    pub path: String,
    /// What is wrong with it.
    pub error: String,
}

impl Backup {
    /// The newest generation in `store`; `None` if that is an ordinary archive, or empty.
    ///
    /// # Errors
    /// When no run has completed there, the manifest is damaged, or the store fails.
    #[chassis::boxed]
    pub async fn open(store: &ArchiveStore) -> Result<Option<Self>, Failure> {
        Self::open_generation(store, None).await
    }

    /// As [`Self::open`], but a given `generation` has to exist.
    ///
    /// # Errors
    /// As [`Self::open`], and when it does not.
    #[chassis::boxed]
    pub async fn open_generation(
        store: &ArchiveStore,
        generation: Option<u64>,
    ) -> Result<Option<Self>, Failure> {
        let is_started = store.read_if_there(&Path::from(STARTED)).await?.is_some();
        // A backup that was copied into an archive's location is that archive once nodes use it.
        if is_started && generation.is_none() && store.is_in_use().await? {
            return Ok(None);
        }
        let numbers = Manifest::numbers(store).await?;
        let number = match generation.or_else(|| numbers.last().copied()) {
            Some(number) if numbers.contains(&number) => number,
            Some(number) => return Err(no_generation(store, number, &numbers)),
            None if is_started => {
                return Err(incomplete(format!(
                    "the backup at {store} was never completed, or its generations were removed; run varve backup again"
                )));
            }
            None => return Ok(None),
        };
        let manifest = Arc::new(Manifest::read(store, number).await?);
        Ok(Some(Self { store: store.clone(), manifest }))
    }

    /// Its number. The first one in a location is 1.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.manifest.number
    }

    /// The archive that it contains, read-only, with the original modification times.
    #[must_use]
    pub fn archive(&self) -> ArchiveStore {
        ArchiveStore::of_node(&self.store.to_string(), Arc::new(self.clone()))
    }

    /// It has all samples that were acknowledged before this time.
    #[must_use]
    pub fn taken_ms(&self) -> TimestampMs {
        self.manifest.taken_ms
    }

    /// How many objects it has.
    #[must_use]
    pub fn objects(&self) -> usize {
        self.manifest.objects.len()
    }

    /// Compares all objects with the manifest. Of table files, which have their own checksums, only the size is compared.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn verify(&self) -> Result<Vec<BackupDamage>, Failure> {
        let stored = self.stored_sizes().await?;
        let checks: Vec<_> =
            self.manifest.objects.iter().map(|entry| self.check(entry, &stored)).collect();
        let found: Vec<_> = stream::iter(checks).buffered(OBJECTS_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// The sizes of the objects in its store. One that is not listed is requested by name before it counts as missing.
    async fn stored_sizes(&self) -> Result<BTreeMap<Path, u64>, Failure> {
        let mut stored = sizes(&self.store).await?;
        for entry in &self.manifest.objects {
            if !stored.contains_key(entry.location()) {
                let found = find(&self.store, entry.location()).await?;
                stored.extend(found.map(|it| (it.path, it.bytes)));
            }
        }
        Ok(stored)
    }

    /// The locations of its objects that are not among `stored`, or have another size.
    fn absent<'a>(&'a self, stored: &'a BTreeMap<Path, u64>) -> impl Iterator<Item = &'a Path> {
        let objects = self.manifest.objects.iter();
        objects.filter(|it| stored.get(it.location()) != Some(&it.bytes)).map(Entry::location)
    }

    async fn check(
        &self,
        entry: &Entry,
        stored: &BTreeMap<Path, u64>,
    ) -> Result<Option<BackupDamage>, ArchiveError> {
        let error = match (stored.get(entry.location()), entry.crc32c) {
            (None, _) => "it is missing".to_owned(),
            (Some(bytes), _) if *bytes != entry.bytes => {
                format!("it has {bytes} bytes instead of {}", entry.bytes)
            }
            (Some(_), None) => return Ok(None),
            (Some(_), Some(expected)) => {
                let found = checksum(&self.store, entry.location(), entry.bytes).await?;
                if found == expected {
                    return Ok(None);
                }
                format!("its checksum is {found:08x} instead of {expected:08x}")
            }
        };
        Ok(Some(BackupDamage { path: entry.location().to_string(), error }))
    }

    /// Checks that the backup can be restored to `to`. Returns the sizes of the objects that an earlier attempt left there.
    ///
    /// # Errors
    /// When `to` has other objects, or a store fails.
    #[chassis::boxed]
    pub async fn check_destination(
        &self,
        to: &ArchiveStore,
    ) -> Result<BTreeMap<Path, u64>, Failure> {
        let present = sizes(to).await?;
        let (ours, theirs) = (self.store.owner().await?, to.owner().await?);
        let is_transferred = theirs.is_some() && self.is_transferred(to).await?;
        // An interrupted restore may have written these after the copy was complete.
        let is_of_restore = |path: &Path| {
            let is_record =
                top(path) == "merges" && (is_transferred || path.extension() == Some("json"));
            theirs.is_some() && (is_record || ["gaps", "unrestored"].contains(&top(path)))
        };
        let is_foreign = |path: &Path| !is_of_restore(path);
        if self.unlisted(&present).any(is_foreign)
            || (theirs.is_some() && theirs != ours && !is_transferred)
        {
            return Err(rejected(format!(
                "{to} is not empty; restore the backup to an empty directory or prefix"
            )));
        }
        Ok(present)
    }

    /// Those of the `present` objects that it does not have.
    fn unlisted<'a>(&'a self, present: &'a BTreeMap<Path, u64>) -> impl Iterator<Item = &'a Path> {
        let objects = present.iter().filter(|(path, bytes)| !is_placeholder(path, **bytes));
        objects.map(|(path, _)| path).filter(|path| self.manifest.get(path).is_none())
    }

    /// Makes `to` an ordinary archive of the original cluster. It can be repeated until a node uses `to`, also after a
    /// restore has transferred it.
    ///
    /// Returns the objects that differ from the manifest. They do not keep the rest from being restored.
    ///
    /// # Errors
    /// When `to` has other objects, the generation is removed meanwhile, or a store fails.
    #[chassis::boxed]
    pub async fn copy_to(&self, to: &ArchiveStore) -> Result<Vec<Path>, Failure> {
        let present = self.check_destination(to).await?;
        self.copy_objects(to, &present, &BTreeSet::new()).await
    }

    /// Copies all objects except those in the `skipped` directories, and the owner last.
    async fn copy_objects(
        &self,
        to: &ArchiveStore,
        present: &BTreeMap<Path, u64>,
        skipped: &BTreeSet<&str>,
    ) -> Result<Vec<Path>, Failure> {
        let stored = self.stored_sizes().await?;
        let copy = ArchiveCopy::new(self.store.clone(), to.clone());
        let (copy, mut copies, mut damaged) = (&copy, Vec::new(), Vec::new());
        for entry in &self.manifest.objects {
            if entry.path.as_ref() == OWNER || skipped.contains(parent(&entry.path)) {
                continue;
            }
            let Some(bytes) = stored.get(entry.location()) else {
                damaged.push(entry.path.clone());
                continue;
            };
            // Only the name of a table file identifies its contents.
            if entry.crc32c.is_some() || present.get(&entry.path) != Some(bytes) {
                copies.push(async move {
                    let found = copy.copy_as(entry.location(), *bytes, &entry.path).await?;
                    let is_intact =
                        *bytes == entry.bytes && (entry.crc32c.is_none() || entry.crc32c == found);
                    Ok::<_, ArchiveError>((!is_intact).then(|| entry.path.clone()))
                });
            }
        }
        let copied: Vec<_> =
            stream::iter(copies).buffer_unordered(OBJECTS_AT_ONCE).try_collect().await?;
        damaged.extend(copied.into_iter().flatten());
        if !Manifest::numbers(&self.store).await?.contains(&self.generation()) {
            return Err(incomplete(format!(
                "generation {} at {} was removed while it was copied; empty {to} and restore another one",
                self.generation(),
                self.store
            )));
        }
        let owner = Path::from(OWNER);
        let bytes = self.manifest.get(&owner).map_or(0, |entry| entry.bytes);
        if !present.contains_key(&owner) {
            copy.copy_as(&owner, bytes, &owner).await?;
        }
        if self.manifest.objects.iter().any(|entry| top(&entry.path) == crate::deletes::LISTS) {
            to.raise_format(DELETES_FORMAT).await?;
        }
        if self.manifest.has_key_ranges() {
            to.raise_format(KEY_RANGES_FORMAT).await?;
        }
        Ok(damaged)
    }

    /// Whether `to` has the newest merge of this backup, followed only by the empty ones that a restore begins with.
    async fn is_transferred(&self, to: &ArchiveStore) -> Result<bool, ArchiveError> {
        let (ours, theirs) = (Merges::new(self.archive()), Merges::new(to.clone()));
        let number = self.manifest.merge;
        let later = theirs.finished_after(number).await?;
        Ok(!later.is_empty()
            && later.iter().all(|merge| merge.merged == Merged::NoDay)
            && theirs.finished(number).await? == ours.finished(number).await?)
    }
}

/// The size of every object in `store`.
async fn sizes(store: &ArchiveStore) -> Result<BTreeMap<Path, u64>, Failure> {
    let objects = list(store, &Path::default()).await?;
    Ok(objects.into_iter().map(|object| (object.path, object.bytes)).collect())
}

/// Whether an object leaves a location empty: consoles, file systems and desktops create folder markers and hidden files.
fn is_placeholder(path: &Path, bytes: u64) -> bool {
    (bytes == 0 && !["nodes", "leases"].contains(&top(path))) || top(path).starts_with('.')
}

/// The first part of a name.
fn top(path: &Path) -> &str {
    path.as_ref().split('/').next().unwrap_or_default()
}

/// All parts of a name but the last.
fn parent(path: &Path) -> &str {
    path.as_ref().rsplit_once('/').map_or("", |(directory, _)| directory)
}

/// An error of the store that a backup is written to. The causes are those of an archive, but the flags are not.
#[must_use]
pub fn destination_failure(error: impl Into<Failure>) -> Failure {
    const WORDS: [(&str, &str); 7] = [
        ("--archive.url=", ""),
        ("--archive.url", "the destination URL"),
        ("--archive.", "--backup."),
        ("the archive's store", "the destination"),
        ("the archive", "the destination"),
        ("as archive", "as destination"),
        ("temporarily unavailable and will be retried", "unavailable"),
    ];
    let failure: Failure = error.into();
    let text = failure.message.into_owned();
    let text = WORDS.iter().fold(text, |text, (from, to)| text.replace(from, to));
    Failure::new(failure.kind, failure.id, text)
}

fn no_generation(store: &ArchiveStore, number: u64, known: &[u64]) -> Failure {
    let known: Vec<String> = known.iter().map(u64::to_string).collect();
    rejected(match known.is_empty() {
        true => format!("there is no backup at {store}, so it has no generation {number}"),
        false => {
            format!("the backup at {store} has no generation {number}, only {}", known.join(", "))
        }
    })
}

fn rejected(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-backup-rejected", text)
}

fn incomplete(text: String) -> Failure {
    Failure::new(FailureKind::Unavailable, "err-varve-backup-incomplete", text)
}
