//! `backup/<N>.json`: the list of a backup's objects. Creating it completes the backup.

use model::{Failure, TimestampMs};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt as _, PutMode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{FOLDER, incomplete, list, top};
use crate::deletes::LISTS;
use crate::error::ArchiveError;
use crate::store::ArchiveStore;
use crate::{checksum, sealed_json};

/// The format of a backup without deletes.
const FIRST_FORMAT: u32 = 1;
/// Versions that would restore deleted samples reject this format.
const FORMAT: u32 = 2;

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
    /// Sorted by path.
    pub(super) objects: Vec<Entry>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Its name in the archive.
    #[serde(serialize_with = "write_path", deserialize_with = "read_path")]
    pub(super) path: Path,
    pub(super) bytes: u64,
    /// When it was written to the archive.
    pub(super) modified_ms: TimestampMs,
    /// `None` for table files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) crc32c: Option<u32>,
    /// Its name in the backup, if the previous backup had other contents under `path`. Otherwise empty.
    #[serde(default, skip_serializing_if = "Path::is_root")]
    #[serde(serialize_with = "write_path", deserialize_with = "read_path")]
    pub(super) stored_as: Path,
}

#[derive(Debug, Serialize, Deserialize)]
struct Object<M> {
    format: u32,
    backup: M,
    checksum: String,
}

impl Manifest {
    /// 0 without any.
    pub(super) async fn newest_number(store: &ArchiveStore) -> Result<u64, Failure> {
        let number = |entry: &Entry| {
            let number: u64 = entry.path.filename()?.strip_suffix(".json")?.parse().ok()?;
            (path_of(number) == entry.path).then_some(number)
        };
        Ok(list(store, &Path::from(FOLDER)).await?.iter().filter_map(number).max().unwrap_or(0))
    }

    pub(super) async fn newest(store: &ArchiveStore) -> Result<Option<Self>, Failure> {
        let path = match Self::newest_number(store).await? {
            0 => return Ok(None),
            number => path_of(number),
        };
        let read = async { store.objects().get(&path).await?.bytes().await };
        let object = read.await.map_err(ArchiveError::store("read", &path))?;
        Ok(Some(Self::decode(&path, &object)?))
    }

    pub(super) fn get(&self, path: &Path) -> Option<&Entry> {
        let index = self.objects.binary_search_by(|entry| entry.path.cmp(path)).ok()?;
        self.objects.get(index)
    }

    /// Stores it, unless another run has completed since this one began.
    pub(super) async fn create(&self, store: &ArchiveStore) -> Result<(), Failure> {
        let (path, object) = (path_of(self.number), self.encode()?);
        let created = store.objects().put_opts(&path, object.into(), PutMode::Create.into()).await;
        // The response may have been lost, so what is stored decides.
        match (Self::newest(store).await?, created) {
            (Some(newest), _) if newest == *self => Ok(()),
            (newest, Err(error)) if newest.as_ref().is_none_or(|it| it.number < self.number) => {
                Err(ArchiveError::store("create", &path)(error).into())
            }
            _ => Err(incomplete(format!(
                "another backup to {store} completed while this one was running, and is kept; run one at a time"
            ))),
        }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, ArchiveError> {
        let checksum = checksum::UNSEALED.to_owned();
        let has_deletes = self.objects.iter().any(|entry| top(&entry.path) == LISTS);
        let format = if has_deletes { FORMAT } else { FIRST_FORMAT };
        sealed_json::encode(&path_of(self.number), &Object { format, backup: self, checksum })
    }

    pub(super) fn decode(path: &Path, object: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason: String| ArchiveError::Damaged {
            object: path.clone(),
            reason: format!(
                "{reason}; use another backup, or delete it and run varve backup again"
            ),
        };
        sealed_json::verify(path, object, FORMAT, damaged)?;
        let read = serde_json::from_slice::<Object<Self>>(object);
        Ok(read.map_err(|error| damaged(error.to_string()))?.backup)
    }
}

impl Entry {
    /// Where the backup has it.
    pub(super) fn location(&self) -> &Path {
        if self.stored_as.is_root() { &self.path } else { &self.stored_as }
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

fn write_path<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(path.as_ref())
}

fn read_path<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Path, D::Error> {
    Path::parse(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}
