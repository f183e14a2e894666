//! `backup/<N>.json`: the list of a generation's objects. Creating it completes the generation.

use std::num::NonZeroUsize;

use model::{Failure, TimestampMs};
use object_store::path::Path;
use object_store::{ObjectMeta, PutMode};
use serde::{Deserialize, Serialize};

use super::census::Census;
use super::{FOLDER, incomplete, list, top};
use crate::as_text;
use crate::deletes::LISTS;
use crate::error::ArchiveError;
use crate::format::names_key_range;
use crate::raw::FileTail;
use crate::store::ArchiveStore;
use crate::{checksum, sealed_json};

/// The format of a backup without deletes.
const FIRST_FORMAT: u32 = 1;
/// Versions that would restore deleted samples reject this format.
const DELETES_FORMAT: u32 = 2;
/// Versions whose runs would delete all other generations reject this format.
const GENERATIONS_FORMAT: u32 = 3;
/// Versions that would restore without the objects that have key ranges reject this format.
const FORMAT: u32 = 4;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The first one is 1.
    pub(super) number: u64,
    pub(super) taken_ms: TimestampMs,
    /// The newest finished merge; 0 without any.
    pub(super) merge: u64,
    /// Whether it was taken without recovery copies on purpose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) skips_head: bool,
    /// The cluster's id, since `varve.json` may get lost. `None` before format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<String>,
    /// How many generations the operator has chosen to keep, in this run or an earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keep: Option<NonZeroUsize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) census: Option<Census>,
    /// Sorted by path.
    pub(super) objects: Vec<Entry>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Its name in the archive.
    #[serde(with = "as_text")]
    pub(super) path: Path,
    pub(super) bytes: u64,
    /// When it was written to the archive.
    pub(super) modified_ms: TimestampMs,
    /// `None` for table files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) crc32c: Option<u32>,
    /// Its name in the backup, if another generation had other contents under `path`. Otherwise empty.
    #[serde(default, with = "as_text", skip_serializing_if = "Path::is_root")]
    pub(super) stored_as: Path,
    /// Whether the archive's object did not match its own checksums.
    #[serde(default, rename = "damaged", skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_damaged: bool,
    /// What a run verifies a table file by. It comes from the table's log.
    #[serde(skip)]
    pub(super) tail: Option<FileTail>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Object<M> {
    format: u32,
    backup: M,
    checksum: String,
}

impl Manifest {
    /// The generations in `store`, ascending.
    pub(super) async fn numbers(store: &ArchiveStore) -> Result<Vec<u64>, Failure> {
        let objects = list(store, &Path::from(FOLDER)).await?;
        Ok(objects.iter().filter_map(|entry| number_in(&entry.path)).collect())
    }

    pub(super) async fn read(store: &ArchiveStore, number: u64) -> Result<Self, ArchiveError> {
        let path = path_of(number);
        Self::decode(&path, &store.get(&path).await?)
    }

    /// Runs before format 3 did not compare the checksums of table files.
    pub(super) const fn has_verified_files(&self) -> bool {
        self.cluster.is_some()
    }

    pub(super) fn has_key_ranges(&self) -> bool {
        self.objects.iter().any(|entry| names_key_range(&entry.path))
    }

    /// Whether it lists the stored object that `entry` names.
    pub(super) fn shares(&self, entry: &Entry) -> bool {
        self.get(&entry.path).is_some_and(|own| own.stored_as == entry.stored_as)
    }

    pub(super) fn get(&self, path: &Path) -> Option<&Entry> {
        let index = self.objects.binary_search_by(|entry| entry.path.cmp(path)).ok()?;
        self.objects.get(index)
    }

    /// Stores it, unless another run has completed since this one began.
    pub(super) async fn create(&self, store: &ArchiveStore) -> Result<(), Failure> {
        let (path, object) = (path_of(self.number), self.encode()?);
        let put = store.objects().put_opts(&path, object.clone().into(), PutMode::Create.into());
        let created = put.await;
        // The response may have been lost, so what is stored decides.
        match (store.read_if_there(&path).await?, created) {
            (Some(found), _) if found[..] == object[..] => Ok(()),
            (None, Err(error)) => Err(ArchiveError::store("create", &path)(error).into()),
            _ => Err(contested(store)),
        }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, ArchiveError> {
        let checksum = checksum::UNSEALED.to_owned();
        let has_deletes = self.objects.iter().any(|entry| top(&entry.path) == LISTS);
        let format = match self.cluster {
            _ if self.has_key_ranges() => FORMAT,
            Some(_) => GENERATIONS_FORMAT,
            None if has_deletes => DELETES_FORMAT,
            None => FIRST_FORMAT,
        };
        sealed_json::encode(&path_of(self.number), &Object { format, backup: self, checksum })
    }

    pub(super) fn decode(path: &Path, object: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason: String| ArchiveError::Damaged {
            object: path.clone(),
            reason: format!("{reason}; choose another --generation, which varve backup ls lists"),
        };
        Ok(sealed_json::decode::<Object<Self>>(path, object, FORMAT, damaged)?.backup)
    }
}

impl Entry {
    /// Where the backup has it.
    pub(super) fn location(&self) -> &Path {
        if self.stored_as.is_root() { &self.path } else { &self.stored_as }
    }

    /// Whether both are the same object of the archive, given that they have the same name.
    pub(super) const fn is_version_of(&self, other: &Self) -> bool {
        self.bytes == other.bytes && self.modified_ms == other.modified_ms
    }

    /// Whether it has samples or rollups of a table. Such a name is never used again.
    pub(super) fn is_table_file(&self) -> bool {
        let mut parts = self.path.as_ref().split('/');
        parts.next() == Some("tenants") && parts.nth(2) != Some("_delta_log")
    }
}

impl From<ObjectMeta> for Entry {
    fn from(object: ObjectMeta) -> Self {
        let modified_ms = object.last_modified.timestamp_millis();
        Self { path: object.location, bytes: object.size, modified_ms, ..Self::default() }
    }
}

pub(super) fn path_of(number: u64) -> Path {
    Path::from(FOLDER).join(format!("{number:020}.json"))
}

/// The generation whose manifest has this name.
pub(super) fn number_in(path: &Path) -> Option<u64> {
    let number = path.filename()?.strip_suffix(".json")?.parse().ok()?;
    (path_of(number) == *path).then_some(number)
}

pub(super) fn contested(store: &ArchiveStore) -> Failure {
    incomplete(format!(
        "another command changed the generations at {store} while this backup was running; run one at a time"
    ))
}
