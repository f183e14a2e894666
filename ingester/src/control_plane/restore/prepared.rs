//! The file by which `varve archive restore` passes a cluster's state to its first node, described in
//! `docs/internals/formats/archive.md`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use chassis::atomic_file;
use consensus::storage::{LOG_FOLDER, seal, unseal_version};
use model::codec::CodecError;
use model::deletes::DeleteList;
use model::records::RecordWrite;
use model::{Day, TimestampMs};
use uuid::Uuid;

use crate::error::Error;
use crate::meta::deletes::{put_deletes, take_deletes};
use crate::meta::table::{put_text, take_text};

const VERSION: u8 = 1;
/// With a list of deletes after the features.
const VERSION_DELETES: u8 = 2;
const FILE: &str = "restore.state";
/// What [`atomic_file::write`] leaves if it is interrupted.
const UNFINISHED: &str = "restore.state.new";

/// What the first node of a restored cluster starts from.
#[derive(Clone, PartialEq, Eq)]
pub struct PreparedRestore {
    /// The node's data directory.
    pub directory: PathBuf,
    /// The id of the new cluster.
    pub cluster: Uuid,
    /// The lineage of its generations.
    pub lineage: u32,
    /// The merge that has made it the archive's owner.
    pub merge: u64,
    /// The newest archived day.
    pub archived: Day,
    /// The newest sample that the restore adds.
    pub reach_ms: TimestampMs,
    /// Where the archive is; `None` if it is in the data directory.
    pub url: Option<String>,
    /// The names of the enabled features, `replication=N` for a replicated cluster, and [`Self::DRILL`] for a drill.
    pub features: Vec<String>,
    /// The archive's list of deletes.
    pub deletes: Arc<DeleteList>,
    /// Rules, alerts, silences and Alertmanager configurations, which may contain secrets.
    pub records: Vec<(String, Bytes)>,
}

impl PreparedRestore {
    /// The names that it may leave in a data directory.
    pub const FILES: [&str; 2] = [FILE, UNFINISHED];

    /// Makes the cluster a drill, if it is among the features.
    pub const DRILL: &str = "drill";

    /// Precedes the replication factor among the features, where older versions ignore it.
    pub(crate) const REPLICATION: &str = "replication=";

    /// The replication factor of the old cluster, if it is recorded.
    pub(super) fn replication(&self) -> Option<u16> {
        self.features.iter().find_map(|name| name.strip_prefix(Self::REPLICATION)?.parse().ok())
    }

    /// Whether a data directory has a prepared restore, or a node has run on it.
    #[must_use]
    pub fn is_prepared_or_used(directory: &Path) -> bool {
        [FILE, LOG_FOLDER].iter().any(|name| directory.join(name).exists())
    }

    /// Writes the file, which only its owner can read.
    ///
    /// # Errors
    /// When the directory is not writable.
    pub fn save(&self) -> io::Result<()> {
        atomic_file::write(&self.directory.join(FILE), &self.encode(), atomic_file::PRIVATE_MODE)
    }

    /// Reads the file of a data directory, if it has one.
    pub(crate) fn load(directory: &Path) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        let read = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => Err(error.to_string()),
            Ok(bytes) => Self::decode(directory, &bytes).map_err(|error| error.to_string()),
        };
        read.map(Some).map_err(|reason| Error::Restore { path, reason })
    }

    /// Deletes the file durably: applying it after the node has run would undo changes.
    pub(super) fn remove(&self) -> Result<(), Error> {
        let removed = fs::remove_file(self.directory.join(FILE));
        let removed = removed.and_then(|()| File::open(&self.directory)?.sync_all());
        removed.map_err(|error| self.error(error.to_string()))
    }

    pub(super) fn error(&self, reason: String) -> Error {
        Error::Restore { path: self.directory.join(FILE), reason }
    }

    fn encode(&self) -> Vec<u8> {
        let has_deletes = self.deletes.version > 0;
        let mut out = vec![if has_deletes { VERSION_DELETES } else { VERSION }];
        out.extend_from_slice(self.cluster.as_bytes());
        out.extend_from_slice(&self.lineage.to_le_bytes());
        out.extend_from_slice(&self.merge.to_le_bytes());
        out.extend_from_slice(&self.archived.0.to_le_bytes());
        out.extend_from_slice(&self.reach_ms.to_le_bytes());
        put_text(&mut out, self.url.as_deref().unwrap_or_default());
        put_text(&mut out, &self.features.join(" "));
        if has_deletes {
            put_deletes(&mut out, &self.deletes);
        }
        RecordWrite { puts: self.records.clone(), ..RecordWrite::default() }.encode(&mut out);
        seal(FILE.as_bytes(), out)
    }

    fn decode(directory: &Path, bytes: &[u8]) -> Result<Self, CodecError> {
        let has_deletes = bytes.first() == Some(&VERSION_DELETES);
        let version = if has_deletes { VERSION_DELETES } else { VERSION };
        let mut fields = unseal_version(version, FILE.as_bytes(), bytes)?;
        Ok(Self {
            directory: directory.to_owned(),
            cluster: Uuid::from_bytes(fields.take()?),
            lineage: fields.u32()?,
            merge: fields.u64()?,
            archived: Day(i64::from_le_bytes(fields.take()?)),
            reach_ms: i64::from_le_bytes(fields.take()?),
            url: Some(take_text(&mut fields)?).filter(|url| !url.is_empty()),
            features: take_text(&mut fields)?.split_whitespace().map(str::to_owned).collect(),
            deletes: if has_deletes { take_deletes(&mut fields)? } else { Arc::default() },
            records: RecordWrite::decode(&mut fields)?.puts,
        })
    }
}

impl fmt::Debug for PreparedRestore {
    /// Without the records.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PreparedRestore").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without the checksum.
    const GOLDEN: &[u8] =
        b"\x01cccccccccccccccc\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\
        \x02\0/a\x05\0rules\0\0\0\0\0\x01\0\0\0\x01\0\0\0k\x01\0\0\0v\0\0\0\0";

    #[test]
    fn the_file_is_stored_as_documented_and_damage_stops_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let (path, load) =
            (directory.path().join(FILE), || PreparedRestore::load(directory.path()));
        assert_eq!(load().unwrap(), None);
        let prepared = PreparedRestore {
            directory: directory.path().to_owned(),
            cluster: Uuid::from_bytes([b'c'; 16]),
            lineage: 2,
            merge: 3,
            archived: Day(4),
            reach_ms: 5,
            url: Some("/a".to_owned()),
            features: vec!["rules".to_owned()],
            deletes: Arc::default(),
            records: vec![("k".to_owned(), Bytes::from("v"))],
        };
        let deletes = Arc::new(DeleteList { version: 6, ..DeleteList::default() });
        let with_deletes = PreparedRestore { deletes, ..prepared.clone() };
        with_deletes.save().unwrap();
        assert_eq!(load().unwrap(), Some(with_deletes));
        prepared.save().unwrap();
        assert_eq!(load().unwrap(), Some(prepared));
        let mut bytes = fs::read(&path).unwrap();
        assert_eq!(&bytes[..bytes.len() - 4], GOLDEN);
        bytes[20] ^= 1;
        fs::write(path, bytes).unwrap();
        assert!(load().unwrap_err().to_string().contains("varve archive restore"));
    }
}
