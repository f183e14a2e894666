//! One run of a backup: copies what the destination lacks, writes the manifest, and deletes what is no longer needed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use model::{Clock, Failure, TimestampMs};
use object_store::ObjectStoreExt as _;
use object_store::memory::InMemory;
use object_store::path::Path;
use parking_lot::Mutex;
use serde::Serialize;
use uuid::Uuid;

use super::completeness::Shortfall;
use super::listing::{Listing, RECORDS, is_json, list};
use super::manifest::{Entry, Manifest};
use super::{
    Attempt, Backup, FOLDER, OBJECTS_AT_ONCE, OWNER, STARTED, destination_failure, incomplete,
    rejected, sizes, top,
};
use crate::copy::{ArchiveCopy, CopyProgress, checksum};
use crate::deletes::{ArchiveDeletes, LISTS};
use crate::error::ArchiveError;
use crate::random_id::random_id;
use crate::retention::RetentionRecord;
use crate::store::ArchiveStore;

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
}

/// What a run has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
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
    /// Why objects of earlier backups remain.
    pub warnings: Vec<String>,
}

/// A backup that is being taken. Between two directories, table files are hard-linked where possible.
#[derive(Debug)]
pub struct BackupRun {
    to: ArchiveStore,
    clock: Arc<dyn Clock>,
    started_ms: TimestampMs,
    previous: Manifest,
    /// The sizes of the objects that the destination had at the start.
    present: BTreeMap<Path, u64>,
    state: Mutex<RunState>,
}

#[derive(Debug, Default)]
struct RunState {
    /// What this run has stored, by the name in the archive.
    stored: BTreeMap<Path, Entry>,
    progress: CopyProgress,
    /// The samples that the last attempt lacked.
    lost: BTreeSet<String>,
    copied_bytes: u64,
}

impl BackupRun {
    /// Checks the destination, without writing to it. Call it before the cluster writes its recovery copies.
    ///
    /// # Errors
    /// When the destination has something other than a backup, or fails.
    pub async fn begin(to: ArchiveStore, clock: Arc<dyn Clock>) -> Result<Self, Failure> {
        let present = sizes(&to).await.map_err(destination_failure)?;
        let is_in_use = present.keys().any(|path| ["nodes", "leases"].contains(&top(path)));
        if is_in_use || !(present.is_empty() || present.contains_key(&Path::from(STARTED))) {
            return Err(rejected(format!(
                "{to} is neither empty nor a backup; choose an empty directory or prefix"
            )));
        }
        let previous =
            Manifest::newest(&to).await.map_err(destination_failure)?.unwrap_or_default();
        let started_ms = clock.now_ms();
        Ok(Self { to, clock, started_ms, previous, present, state: Mutex::default() })
    }

    /// How much of the current step is done.
    #[must_use]
    pub fn progress(&self) -> CopyProgress {
        self.state.lock().progress
    }

    /// Takes the backup.
    ///
    /// # Errors
    /// When a store fails, or the source is incomplete or not the previous backup's. That backup remains valid.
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
            objects.retain(|entry| wanted.contains(directory(entry)));
            fixed.extend(self.store_all(staged, objects).await?.map_err(|why| self.failed(&why))?);
        }
        let mut reason = String::new();
        for _ in 0..ATTEMPTS_MAX {
            match Box::pin(self.attempt(source, &fixed)).await? {
                Ok(backup) => return Box::pin(self.complete(backup)).await,
                Err(why) => reason = why,
            }
        }
        Err(self.failed(&reason))
    }

    /// Marks the destination as a backup of this cluster, and returns the entry of `varve.json`.
    async fn claim(&self, cluster: Uuid) -> Result<Entry, Failure> {
        let to = &self.to;
        if let Some(other) = to.owner().await?.filter(|owner| *owner != cluster) {
            return Err(rejected(format!(
                "{to} has a backup of cluster {other}, but this is cluster {cluster}; choose another location"
            )));
        }
        let (started, owner) = (Path::from(STARTED), Path::from(OWNER));
        if !self.present.contains_key(&started) {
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
        let (archive, skips_head) = (source.archive.as_ref(), source.skips_head);
        let listing = match archive {
            Some(archive) => Listing::of(archive, &self.clock).await?,
            None => Ok(Listing::default()),
        };
        let Listing { merge, mut objects } = match listing {
            Ok(listing) => listing,
            Err(reason) => return Ok(Err(reason)),
        };
        if merge < self.previous.merge {
            return Err(rejected(format!(
                "the backup at {} has compaction {}, but the cluster's archive ends at {merge} and has lost data; keep \
                 this backup, and choose another location",
                self.to, self.previous.merge
            )));
        }
        if let Some(archive) = archive {
            let replaced = directories(fixed.iter());
            objects.retain(|entry| !replaced.contains(directory(entry)));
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
        let (number, taken_ms) = (self.previous.number + 1, self.started_ms);
        let manifest = Arc::new(Manifest { number, taken_ms, merge, skips_head, objects });
        let backup = Backup { store: self.to.clone(), manifest };
        let Shortfall { required, lost } = backup.shortfall(&self.clock).await?;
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

    /// Writes the manifest, and deletes what only earlier backups needed.
    async fn complete(&self, backup: Backup) -> Result<BackupSummary, Failure> {
        let lost = self.state.lock().lost.clone();
        if self.previous.number > 0 && !lost.is_empty() {
            let previous = Backup { manifest: Arc::new(self.previous.clone()), ..backup.clone() };
            let known = previous.shortfall(&self.clock).await.unwrap_or_default().lost;
            if let Some(missing) = lost.difference(&known).next() {
                return Err(rejected(format!(
                    "the cluster cannot provide {missing}, which the backup at {} may still have; keep this backup, \
                     choose another location, and check varve cluster status",
                    self.to
                )));
            }
        }
        backup.manifest.create(&self.to).await.map_err(destination_failure)?;
        // Later objects may belong to the next run, and other directories to the user.
        let ours = [FOLDER, "copies", "inbox", "merges", "tenants"].into_iter().chain(RECORDS);
        let ours: Vec<Path> = ours.map(Path::from).collect();
        let mut candidates: Vec<Path> = self.present.keys().cloned().collect();
        candidates.retain(|path| ours.iter().any(|directory| path.prefix_matches(directory)));
        let unpruned = backup.prune(candidates).await.err().map(destination_failure);
        let warning = unpruned.map(|error| format!("objects of earlier backups remain: {error}"));
        Ok(BackupSummary {
            taken_ms: backup.taken_ms(),
            objects: backup.objects(),
            bytes: backup.manifest.objects.iter().map(|entry| entry.bytes).sum(),
            copied_bytes: self.state.lock().copied_bytes,
            missing: lost.into_iter().collect(),
            warnings: warning.into_iter().collect(),
        })
    }

    async fn store_all(
        &self,
        from: &ArchiveStore,
        objects: Vec<Entry>,
    ) -> Result<Attempt<Vec<Entry>>, Failure> {
        let total_bytes = objects.iter().map(|entry| entry.bytes).sum();
        self.state.lock().progress = CopyProgress { done_bytes: 0, total_bytes };
        let copies = stream::iter(objects).map(|object| self.store(from, object));
        let (mut copies, mut stored) = (copies.buffer_unordered(OBJECTS_AT_ONCE), Vec::new());
        let mut missing = None;
        while let Some(copied) = copies.next().await {
            match copied {
                Ok(None) => {}
                Ok(Some(entry)) => {
                    let mut state = self.state.lock();
                    state.progress.done_bytes += entry.bytes;
                    state.stored.insert(entry.path.clone(), entry.clone());
                    stored.push(entry);
                }
                Err(error @ ArchiveError::Store { action: "write" | "find", .. }) => {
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

    /// Makes sure that the destination has `object`. `None` if it does not belong in a backup.
    async fn store(
        &self,
        from: &ArchiveStore,
        object: Entry,
    ) -> Result<Option<Entry>, ArchiveError> {
        let is_present = |entry: &Entry| self.present.get(entry.location()) == Some(&entry.bytes);
        let is_same = |it: &Entry| (it.bytes, it.modified_ms) == (object.bytes, object.modified_ms);
        let stored = self.state.lock().stored.get(&object.path).cloned();
        let previous = self.previous.get(&object.path).filter(|entry| is_present(entry));
        if let Some(known) = stored.or_else(|| previous.cloned()).filter(is_same) {
            return Ok(Some(known));
        }
        let is_table_file = object.is_table_file();
        if is_table_file && (is_present(&object) || self.link(from, &object.path).await) {
            return Ok(Some(object));
        }
        let mut entry = object;
        if let Some(previous) = previous {
            // A move of the archive changes all modification times.
            if previous.bytes == entry.bytes
                && previous.crc32c == Some(checksum(from, &entry.path, entry.bytes).await?)
            {
                return Ok(Some(Entry { modified_ms: entry.modified_ms, ..previous.clone() }));
            }
            entry.stored_as = Path::from_iter([FOLDER, "changed", &random_id().to_string()]);
        }
        let copy = ArchiveCopy::new(from.clone(), self.to.clone());
        let crc32c = copy.copy_as(&entry.path, entry.bytes, entry.location()).await?;
        self.state.lock().copied_bytes += entry.bytes;
        Ok(crc32c.map(|crc32c| Entry { crc32c: (!is_table_file).then_some(crc32c), ..entry }))
    }

    /// Whether a hard link could be made, which needs two directories on one file system.
    async fn link(&self, from: &ArchiveStore, path: &Path) -> bool {
        if !from.is_folder() || !self.to.is_folder() {
            return false;
        }
        let (from, root) = (PathBuf::from(from.to_string()), PathBuf::from(self.to.to_string()));
        let (original, link) = (from.join(path.as_ref()), root.join(path.as_ref()));
        let linked = tokio::task::spawn_blocking(move || -> io::Result<()> {
            fs::create_dir_all(link.parent().unwrap_or(&root))?;
            fs::hard_link(original, &link)?;
            let mut parents = link.ancestors().skip(1).take_while(|it| it.starts_with(&root));
            parents.try_for_each(|parent| File::open(parent)?.sync_all())
        });
        matches!(linked.await, Ok(Ok(())))
    }

    fn failed(&self, reason: &str) -> Failure {
        let kept = if self.previous.number > 0 { ", and the previous one is kept" } else { "" };
        incomplete(format!("the backup to {} failed{kept}: {reason}", self.to))
    }
}

fn directory(entry: &Entry) -> &str {
    entry.path.as_ref().rsplit_once('/').map_or("", |(directory, _)| directory)
}

fn directories<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeSet<String> {
    entries.map(|entry| directory(entry).to_owned()).collect()
}
