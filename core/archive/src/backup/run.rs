//! One run of a backup: copies what the destination lacks, writes the manifest, and deletes the generations that expire.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use model::{Clock, Failure, TimestampMs};
use object_store::ObjectStoreExt as _;
use object_store::memory::InMemory;
use object_store::path::Path;
use parking_lot::Mutex;
use serde::Serialize;
use uuid::Uuid;

use super::census::SampleCounter;
use super::completeness::Shortfall;
use super::destination::Destination;
use super::generations::prune;
use super::listing::{Listing, is_json, list};
use super::manifest::{Entry, Manifest, contested};
use super::rotation::Rotation;
use super::{
    Attempt, Backup, OBJECTS_AT_ONCE, OWNER, STARTED, destination_failure, incomplete, parent,
    rejected, top,
};
use crate::copy::{CopyProgress, checksum};
use crate::deletes::{ArchiveDeletes, LISTS};
use crate::error::ArchiveError;
use crate::retention::RetentionRecord;
use crate::store::{ArchiveStore, THAW_REMEDY};

/// The default number of generations.
const GENERATIONS: usize = 7;
/// The same without an archive, where generations share no samples.
const GENERATIONS_WITHOUT_ARCHIVE: usize = 2;

/// How often the archive is listed before a run gives up. Each attempt keeps what the earlier ones have copied.
const ATTEMPTS_MAX: usize = 20;

/// What is backed up.
#[derive(Debug, Clone, Default)]
pub struct BackupSource {
    /// The cluster's id.
    pub cluster: Uuid,
    /// Its archive, if it has one.
    pub archive: Option<ArchiveStore>,
    /// Recovery copies that nodes have written for this run only.
    pub staged: Vec<ArchiveStore>,
    /// Whether the nodes were not asked for recovery copies, so that the backup is complete without them.
    pub skips_head: bool,
    /// How many generations to keep, in this run and in later ones.
    pub keep: Option<NonZeroUsize>,
    /// Without it, the generation has no count of its samples.
    pub counter: Option<SampleCounter>,
}

/// What a run has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
    /// The number of the new generation.
    pub generation: u64,
    /// All generations that the location keeps, ascending.
    pub generations: Vec<u64>,
    /// As [`Backup::taken_ms`].
    pub taken_ms: TimestampMs,
    /// Objects of the backup.
    pub objects: usize,
    /// Their total size.
    pub bytes: u64,
    /// How much this run has transferred.
    pub copied_bytes: u64,
    /// What the cluster could not provide. The backup is complete only if this is empty.
    pub missing: Vec<String>,
    /// Whether objects have to be thawed before it can be restored.
    #[serde(rename = "frozen", skip_serializing_if = "std::ops::Not::not")]
    pub is_frozen: bool,
    /// What the cluster has lost since the previous generation, and what is wrong with earlier ones.
    pub warnings: Vec<String>,
}

/// A backup that is being taken.
#[derive(Debug)]
pub struct BackupRun {
    to: ArchiveStore,
    destination: Destination,
    clock: Arc<dyn Clock>,
    started_ms: TimestampMs,
    state: Mutex<RunState>,
}

#[derive(Debug, Default)]
struct RunState {
    progress: CopyProgress,
    /// The samples that the last attempt lacked.
    lost: BTreeSet<String>,
}

impl BackupRun {
    /// Checks the destination, without writing to it. Call it before the cluster writes its recovery copies.
    ///
    /// # Errors
    /// When the destination has something other than a backup, or fails.
    #[chassis::boxed]
    pub async fn begin(to: ArchiveStore, clock: Arc<dyn Clock>) -> Result<Self, Failure> {
        let destination = Destination::open(&to).await.map_err(destination_failure)?;
        let started_ms = clock.now_ms();
        Ok(Self { to, destination, clock, started_ms, state: Mutex::default() })
    }

    /// How much of the current step is done.
    #[must_use]
    pub fn progress(&self) -> CopyProgress {
        self.state.lock().progress
    }

    /// Takes the backup.
    ///
    /// # Errors
    /// When a store fails, or the source is incomplete or another cluster. Earlier generations remain valid.
    #[chassis::boxed]
    pub async fn take(&self, source: &BackupSource) -> Result<BackupSummary, Failure> {
        if let Some(archive) = &source.archive
            && archive.owner().await? != Some(source.cluster)
        {
            let reason =
                "the archive is missing or belongs to another cluster; see /api/v1/status/archive";
            return Err(self.failed(reason));
        }
        let mut fixed = vec![self.claim(source.cluster).await.map_err(destination_failure)?];
        for staged in &source.staged {
            let mut objects = list(staged, &Path::from("copies")).await?;
            // After a leader change, two nodes may have a partition's directory, and one of them without a manifest.
            let complete = directories(objects.iter().filter(|entry| is_json(entry)));
            let wanted = &complete - &directories(fixed.iter());
            objects.retain(|entry| wanted.contains(parent(&entry.path)));
            fixed.extend(self.store_all(staged, objects).await?.map_err(|why| self.failed(&why))?);
        }
        let mut reason = String::new();
        for _ in 0..ATTEMPTS_MAX {
            match Box::pin(self.attempt(source, &fixed)).await? {
                Ok(backup) => return Box::pin(self.complete(backup, source)).await,
                Err(why) => reason = why,
            }
        }
        Err(self.failed(&reason))
    }

    /// Marks the destination as a backup of this cluster, and returns the entry of `varve.json`.
    async fn claim(&self, cluster: Uuid) -> Result<Entry, Failure> {
        let to = &self.to;
        let recorded = self.previous().and_then(|it| it.cluster.as_ref()?.parse::<Uuid>().ok());
        if let Some(other) = to.owner().await?.or(recorded).filter(|owner| *owner != cluster) {
            return Err(rejected(format!(
                "{to} has a backup of cluster {other}, but this is cluster {cluster}; choose another location"
            )));
        }
        let (started, owner) = (Path::from(STARTED), Path::from(OWNER));
        if !self.destination.had(&started) {
            let put = to.objects().put(&started, "{}".into()).await;
            put.map_err(|error| to.explain(&error))?;
        }
        to.claim(cluster).await?;
        let found = to.objects().head(&owner).await.map_err(|error| to.explain(&error))?;
        Ok(Entry { crc32c: Some(checksum(to, &owner, found.size).await?), ..found.into() })
    }

    /// Stores the archive as it is now. Directories of `fixed` replace those of the archive.
    async fn attempt(
        &self,
        source: &BackupSource,
        fixed: &[Entry],
    ) -> Result<Attempt<Backup>, Failure> {
        let archive = source.archive.as_ref();
        let listing = match archive {
            Some(archive) => Listing::of(archive, &self.clock).await?,
            None => Ok(Listing::default()),
        };
        let Listing { merge, mut objects } = match listing {
            Ok(listing) => listing,
            Err(reason) => return Ok(Err(reason)),
        };
        if let Some(archive) = archive {
            let replaced = directories(fixed.iter());
            objects.retain(|entry| !replaced.contains(parent(&entry.path)));
            objects = match self.store_all(archive, objects).await? {
                Ok(stored) => stored,
                Err(reason) => return Ok(Err(reason)),
            };
        }
        if objects.iter().all(|entry| top(&entry.path) != "retention") {
            objects.extend(self.store_retention(source).await?);
        }
        if objects.iter().all(|entry| top(&entry.path) != LISTS) {
            objects.extend(Box::pin(self.store_deletes(source)).await?);
        }
        objects.extend_from_slice(fixed);
        objects.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        let manifest = Manifest {
            number: self.destination.generations.numbers().last().map_or(1, |it| it + 1),
            taken_ms: self.started_ms,
            merge,
            skips_head: source.skips_head,
            cluster: Some(source.cluster.to_string()),
            keep: source.keep.or_else(|| self.previous()?.keep),
            census: None,
            objects,
        };
        Box::pin(self.check(manifest, source.counter)).await
    }

    /// Reads the new generation as a restore would, and records in its manifest what it has.
    async fn check(
        &self,
        manifest: Manifest,
        counter: Option<SampleCounter>,
    ) -> Result<Attempt<Backup>, Failure> {
        let mut backup = Backup { store: self.to.clone(), manifest: Arc::new(manifest) };
        let (mut census, damaged) = Box::pin(backup.count(counter, &self.clock)).await?;
        for entry in &mut Arc::make_mut(&mut backup.manifest).objects {
            entry.is_damaged |= damaged.contains(&entry.path);
        }
        let Shortfall { required, lost } = backup.shortfall(&self.clock).await?;
        census.missing = lost.len();
        Arc::make_mut(&mut backup.manifest).census = counter.map(|_| census);
        // A loss that a second listing also has is damage in the cluster, which must not prevent backups.
        let earlier = std::mem::replace(&mut self.state.lock().lost, lost.clone());
        Ok(match required.iter().chain(lost.difference(&earlier)).next() {
            Some(missing) => Err(format!(
                "it would lack {missing}; check varve cluster status and the object storage, and retry"
            )),
            None => Ok(backup),
        })
    }

    /// Stores a retention for a source that has none, since a restored cluster would otherwise delete by the default. It is
    /// the longest of all nodes, or unlimited if that is unknown.
    async fn store_retention(&self, source: &BackupSource) -> Result<Vec<Entry>, Failure> {
        let mut ages_ms = Vec::new();
        for staged in &source.staged {
            let record = RetentionRecord::newest(staged, None).await?;
            ages_ms.push(record.and_then(|record| record.policies.first()?.ages_ms[0]));
        }
        let longest_ms = ages_ms.into_iter().max_by_key(|age_ms| age_ms.unwrap_or(i64::MAX));
        let memory = ArchiveStore::new("memory:", Arc::new(InMemory::new()));
        RetentionRecord::of_raw(longest_ms.flatten()).create(&memory).await?;
        let objects = list(&memory, &Path::default()).await?;
        self.store_all(&memory, objects).await?.map_err(|why| self.failed(&why))
    }

    /// Stores the newest list of deletes that a node has staged. Recovery copies include hidden samples.
    async fn store_deletes(&self, source: &BackupSource) -> Result<Vec<Entry>, Failure> {
        let mut versions = BTreeMap::new();
        for staged in &source.staged {
            versions.insert(ArchiveDeletes::new(staged.clone()).newest().await?.version, staged);
        }
        let Some((1.., staged)) = versions.pop_last() else { return Ok(Vec::new()) };
        let objects = list(staged, &Path::from(LISTS)).await?;
        self.store_all(staged, objects).await?.map_err(|why| self.failed(&why))
    }

    /// Writes the manifest, and deletes the generations that expire.
    async fn complete(
        &self,
        backup: Backup,
        source: &BackupSource,
    ) -> Result<BackupSummary, Failure> {
        let earlier = &self.destination.generations;
        if Manifest::numbers(&self.to).await.map_err(destination_failure)? != earlier.numbers() {
            return Err(contested(&self.to));
        }
        let present = backup.stored_sizes().await.map_err(destination_failure)?;
        if let Some(path) = backup.absent(&present).next() {
            return Err(self.failed(&format!(
                "{path} was deleted there meanwhile; remove any lifecycle rule that expires objects, and retry"
            )));
        }
        let default =
            if source.archive.is_some() { GENERATIONS } else { GENERATIONS_WITHOUT_ARCHIVE };
        let keep = backup.manifest.keep.map_or(default, NonZeroUsize::get);
        let mut rotation = Rotation::new(source.counter, &self.clock);
        Box::pin(rotation.rotate(&backup, &earlier.readable, keep)).await;
        rotation.report_damage(&self.destination, &present);
        let Rotation { kept, mut warnings, .. } = rotation;
        backup.manifest.create(&self.to).await.map_err(destination_failure)?;
        if let Err(error) = prune(&self.to, self.destination.prunable(), &kept).await {
            let error = destination_failure(error);
            warnings.push(format!("objects of earlier backups remain: {error}"));
        }
        let frozen = Box::pin(backup.frozen_object()).await.or_else(|| self.destination.frozen());
        if let Some(path) = &frozen {
            warnings.push(format!("a restore could not read {path}: {THAW_REMEDY}"));
        }
        let missing = self.state.lock().lost.iter().cloned().collect();
        Ok(BackupSummary {
            generation: backup.generation(),
            generations: kept.iter().rev().map(Backup::generation).collect(),
            taken_ms: backup.taken_ms(),
            objects: backup.objects(),
            bytes: backup.manifest.objects.iter().map(|entry| entry.bytes).sum(),
            copied_bytes: self.destination.copied_bytes(),
            missing,
            is_frozen: frozen.is_some(),
            warnings,
        })
    }

    async fn store_all(
        &self,
        from: &ArchiveStore,
        objects: Vec<Entry>,
    ) -> Result<Attempt<Vec<Entry>>, Failure> {
        let total_bytes = objects.iter().map(|entry| entry.bytes).sum();
        self.state.lock().progress = CopyProgress { done_bytes: 0, total_bytes };
        let copies = stream::iter(objects).map(|object| self.destination.store(from, object));
        let (mut copies, mut stored) = (copies.buffer_unordered(OBJECTS_AT_ONCE), Vec::new());
        let mut missing = None;
        while let Some(copied) = copies.next().await {
            match copied {
                Ok(None) => {}
                Ok(Some(entry)) => {
                    self.state.lock().progress.done_bytes += entry.bytes;
                    stored.push(entry);
                }
                Err(error @ ArchiveError::Store { action: "write" | "find" | "verify", .. }) => {
                    return Err(self.failed(&destination_failure(error).message));
                }
                // The rest is still copied, so that the next attempt is short.
                Err(ArchiveError::Store {
                    object,
                    source: object_store::Error::NotFound { .. },
                    ..
                }) => {
                    missing = Some(object);
                }
                // The erasure of a delete rewrites recovery copies.
                Err(ArchiveError::Damaged { object, .. }) if top(&object) == "copies" => {
                    missing = Some(object);
                }
                Err(error) => return Err(self.failed(&error.to_string())),
            }
        }
        Ok(missing.map_or(Ok(stored), |object| {
            Err(format!("{object} is missing; check the archive with varve archive verify"))
        }))
    }

    fn previous(&self) -> Option<&Manifest> {
        self.destination.generations.readable.last().map(|backup| &*backup.manifest)
    }

    fn failed(&self, reason: &str) -> Failure {
        let kept =
            if self.previous().is_some() { ", and earlier generations are kept" } else { "" };
        incomplete(format!("the backup to {} failed{kept}: {reason}", self.to))
    }
}

fn directories<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeSet<String> {
    entries.map(|entry| parent(&entry.path).to_owned()).collect()
}
