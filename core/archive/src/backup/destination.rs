//! The objects in a backup's location: finds those that a run can share, and stores the others.
//!
//! **Invariant.** An object that a generation lists is overwritten only to repair it. Other contents under the same name,
//! which a cluster has after a rollback, are stored under a new name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use model::Failure;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use parking_lot::Mutex;

use super::generations::BackupGenerations;
use super::listing::{RECORDS, list};
use super::manifest::{Entry, path_of};
use super::{Backup, FOLDER, STARTED, is_placeholder, rejected, top};
use crate::copy::{ArchiveCopy, checksum};
use crate::error::ArchiveError;
use crate::random_id::random_id;
use crate::raw::{self, FileBytes};
use crate::store::{ArchiveStore, is_frozen};

/// A location as one run finds it. Between two directories, table files are hard-linked where possible.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) generations: BackupGenerations,
    /// The objects that it had at the start.
    present: BTreeMap<Path, Entry>,
    state: Mutex<DestinationState>,
}

#[derive(Debug, Default)]
struct DestinationState {
    /// What this run has stored, by the name in the archive.
    stored: BTreeMap<Path, Entry>,
    /// Objects of earlier generations that were missing or damaged.
    destroyed: BTreeSet<Path>,
    /// An object of an earlier generation that could not be verified, because it has to be thawed.
    frozen: Option<Path>,
    copied_bytes: u64,
}

impl Destination {
    /// Lists `store`, which must be empty or a backup.
    pub(super) async fn open(store: &ArchiveStore) -> Result<Self, Failure> {
        let objects = list(store, &Path::default()).await?;
        let generations = BackupGenerations::read(store).await?;
        // A lifecycle rule deletes the marker first, since it is the oldest object.
        let is_backup = !generations.numbers().is_empty()
            || objects.iter().any(|it| it.path.as_ref() == STARTED);
        let foreign = objects.iter().find(|it| {
            ["nodes", "leases"].contains(&top(&it.path))
                || !(is_backup || is_placeholder(&it.path, it.bytes))
        });
        if let Some(Entry { path, .. }) = foreign {
            return Err(rejected(format!(
                "{store} is neither empty nor a backup: it contains {path}; choose an empty directory or prefix"
            )));
        }
        let sizes: BTreeMap<Path, u64> =
            objects.iter().map(|it| (it.path.clone(), it.bytes)).collect();
        let destroyed = generations.readable.iter().flat_map(|it| it.absent(&sizes)).cloned();
        let state = DestinationState { destroyed: destroyed.collect(), ..<_>::default() };
        let present = objects.into_iter().map(|it| (it.path.clone(), it)).collect();
        Ok(Self { generations, present, state: Mutex::new(state) })
    }

    pub(super) fn had(&self, path: &Path) -> bool {
        self.present.contains_key(path)
    }

    pub(super) fn copied_bytes(&self) -> u64 {
        self.state.lock().copied_bytes
    }

    pub(super) fn frozen(&self) -> Option<Path> {
        self.state.lock().frozen.clone()
    }

    pub(super) fn destroyed(&self) -> BTreeSet<Path> {
        self.state.lock().destroyed.clone()
    }

    /// What may be deleted if no generation lists it. Later objects may belong to the next run, and other directories to
    /// the user.
    pub(super) fn prunable(&self) -> BTreeSet<Path> {
        let ours = [FOLDER, "copies", "inbox", "merges", "tenants"].into_iter().chain(RECORDS);
        let ours: Vec<Path> = ours.map(Path::from).collect();
        let is_ours = |path: &&Path| ours.iter().any(|it| *path != it && path.prefix_matches(it));
        self.present.keys().filter(is_ours).filter(|it| it.as_ref() != STARTED).cloned().collect()
    }

    /// Makes sure that the location has `object`. `None` if it is a table file that `from` has lost, or does not belong in
    /// a backup.
    pub(super) async fn store(
        &self,
        from: &ArchiveStore,
        object: Entry,
    ) -> Result<Option<Entry>, ArchiveError> {
        let known = self.state.lock().stored.get(&object.path).cloned();
        if let Some(known) = known.filter(|it| it.is_version_of(&object) && !it.is_damaged) {
            return Ok(Some(known));
        }
        // An empty object that cannot be read is the marker of a folder.
        let may_be_missing = object.is_table_file() || object.bytes == 0;
        let stored = match Box::pin(self.share_or_copy(from, object)).await {
            Err(ArchiveError::Store {
                action: "read",
                source: object_store::Error::NotFound { .. },
                ..
            }) if may_be_missing => None,
            stored => stored?,
        };
        self.state.lock().stored.extend(stored.iter().map(|it| (it.path.clone(), it.clone())));
        Ok(stored)
    }

    async fn share_or_copy(
        &self,
        from: &ArchiveStore,
        mut entry: Entry,
    ) -> Result<Option<Entry>, ArchiveError> {
        if let Some((generation, known)) = self.earlier(from, &entry).await? {
            (entry.stored_as, entry.crc32c) = (known.stored_as.clone(), known.crc32c);
            if self.is_untouched(generation, known) || self.can_share(&entry, known).await? {
                return Ok(Some(entry));
            }
            if !known.is_damaged {
                self.state.lock().destroyed.insert(entry.location().clone());
            }
        } else if self.generations.readable.iter().any(|it| it.manifest.shares(&entry)) {
            entry.stored_as = Path::from_iter([FOLDER, "changed", &random_id().to_string()]);
        } else if entry.is_table_file()
            && (self.had(&entry.path) || self.link(from, &entry.path).await)
            && self.is_intact(&entry).await?
        {
            return Ok(Some(entry));
        }
        self.copy(from, entry).await
    }

    async fn copy(
        &self,
        from: &ArchiveStore,
        mut entry: Entry,
    ) -> Result<Option<Entry>, ArchiveError> {
        if entry.is_table_file() {
            let found = from.objects().head(&entry.path).await;
            // Nothing can be read of a file without its tail.
            if found.map_err(ArchiveError::store("read", &entry.path))?.size != entry.bytes {
                return Ok(None);
            }
        }
        let copy = ArchiveCopy::new(from.clone(), self.generations.store.clone());
        let crc32c = copy.copy_as(&entry.path, entry.bytes, entry.location()).await?;
        self.state.lock().copied_bytes += entry.bytes;
        if entry.is_table_file() {
            // It is kept, since its other series can still be read.
            entry.is_damaged = !self.is_intact(&entry).await?;
            return Ok(Some(entry));
        }
        Ok(crc32c.map(|crc32c| Entry { crc32c: Some(crc32c), ..entry }))
    }

    /// The newest generation that lists the same contents under the same name.
    async fn earlier(
        &self,
        from: &ArchiveStore,
        object: &Entry,
    ) -> Result<Option<(&Backup, &Entry)>, ArchiveError> {
        let mut candidates = Vec::new();
        for generation in self.generations.readable.iter().rev() {
            match generation.manifest.get(&object.path) {
                Some(known) if known.is_version_of(object) => return Ok(Some((generation, known))),
                Some(known) if known.bytes == object.bytes => candidates.push((generation, known)),
                _ => {}
            }
        }
        if candidates.is_empty() || object.is_table_file() {
            return Ok(None);
        }
        // A move of the archive changes all modification times.
        let crc32c = Some(checksum(from, &object.path, object.bytes).await?);
        Ok(candidates.into_iter().find(|(_, known)| known.crc32c == crc32c))
    }

    /// Whether the run of `generation` has verified the object, and nothing has written to it since.
    fn is_untouched(&self, generation: &Backup, known: &Entry) -> bool {
        let manifest = self.present.get(&path_of(generation.generation()));
        let is_verified = !known.is_table_file() || generation.manifest.has_verified_files();
        let stored = self.present.get(known.location()).zip(manifest);
        stored.is_some_and(|(it, manifest)| {
            it.bytes == known.bytes && it.modified_ms < manifest.modified_ms
        }) && is_verified
            && !known.is_damaged
    }

    /// As [`Self::is_intact`], but a frozen object is taken to be as the earlier run recorded it in `known`.
    async fn can_share(&self, entry: &Entry, known: &Entry) -> Result<bool, ArchiveError> {
        match self.is_intact(entry).await {
            Err(ArchiveError::Store { object, source, .. }) if is_frozen(&source) => {
                if !known.is_damaged {
                    self.state.lock().frozen = Some(object);
                }
                Ok(!known.is_damaged)
            }
            checked => checked,
        }
    }

    /// Reads the stored object, and compares its checksums.
    async fn is_intact(&self, entry: &Entry) -> Result<bool, ArchiveError> {
        let (store, path) = (&self.generations.store, entry.location());
        let checked = async {
            let found = store.objects().head(path).await;
            if found.map_err(ArchiveError::store("read", path))?.size != entry.bytes {
                return Ok(false);
            }
            if let Some(tail) = entry.tail {
                let bytes = FileBytes::Object(Arc::clone(store.objects()), path.clone());
                let verified = Box::pin(raw::verify(bytes, tail)).await;
                verified.map_err(|error| ArchiveError::of_file(path, error))?;
            }
            match entry.crc32c {
                Some(expected) => Ok(checksum(store, path, entry.bytes).await? == expected),
                None => Ok::<_, ArchiveError>(true),
            }
        };
        match checked.await {
            Err(error) if error.is_damage() || error.is_missing() => Ok(false),
            Err(ArchiveError::Store { object, source, .. }) => {
                Err(ArchiveError::Store { action: "verify", object, source })
            }
            checked => checked,
        }
    }

    /// Whether a hard link could be made, which needs two directories on one file system.
    async fn link(&self, from: &ArchiveStore, path: &Path) -> bool {
        let to = &self.generations.store;
        if !from.is_folder() || !to.is_folder() {
            return false;
        }
        let (from, root) = (PathBuf::from(from.to_string()), PathBuf::from(to.to_string()));
        let (original, link) = (from.join(path.as_ref()), root.join(path.as_ref()));
        let linked = tokio::task::spawn_blocking(move || -> io::Result<()> {
            fs::create_dir_all(link.parent().unwrap_or(&root))?;
            fs::hard_link(original, &link)?;
            let mut parents = link.ancestors().skip(1).take_while(|it| it.starts_with(&root));
            parents.try_for_each(|parent| File::open(parent)?.sync_all())
        });
        matches!(linked.await, Ok(Ok(())))
    }
}
