//! The records as JSON, sealed as commits are.

use model::TimestampMs;
use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::MergePlan;
use crate::error::ArchiveError;
use crate::hand_over::FinishedMerge;
use crate::{checksum, sealed_json};

/// The format of records that all versions read.
const FIRST_FORMAT: u32 = 1;

/// The format for imports and restores. Older versions would ignore their keys, but reject a newer format.
const IMPORTS_FORMAT: u32 = 2;

/// The format for purges.
const PURGES_FORMAT: u32 = 3;

/// The newest format, for key ranges. Older versions would not find the inputs, and end the merge without them.
const FORMAT: u32 = 4;

/// What a merge leaves in the store.
pub(super) trait Record: Serialize + DeserializeOwned + Send + Sync {
    /// How its name ends.
    const EXTENSION: &str;

    fn number(&self) -> u64;

    fn uses_format_2(&self) -> bool;

    fn has_purge(&self) -> bool;

    fn uses_key_ranges(&self) -> bool;

    /// What it means that a move of the archive has taken its place.
    fn instead(hold: Hold) -> ArchiveError;

    /// The bytes of its object.
    fn encode(&self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        let older = if self.uses_format_2() { IMPORTS_FORMAT } else { FIRST_FORMAT };
        let older = if self.has_purge() { PURGES_FORMAT } else { older };
        encode(path, if self.uses_key_ranges() { FORMAT } else { older }, self)
    }

    fn decode(path: &Path, object: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason| ArchiveError::Damaged { object: path.clone(), reason };
        sealed_json::verify(path, object, FORMAT, damaged)?;
        let unread = |error: serde_json::Error| damaged(error.to_string());
        if let Some(hold) = Hold::read(object) {
            return Err(Self::instead(hold));
        }
        Ok(serde_json::from_slice::<Object<Self>>(object).map_err(unread)?.merge)
    }
}

/// Takes the place of a merge that never begins, because the archive moves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hold {
    /// The new place.
    pub(super) moves_to: String,
    /// Tells one move from another.
    pub(super) version: u64,
}

fn encode(path: &Path, format: u32, merge: impl Serialize) -> Result<Vec<u8>, ArchiveError> {
    let object = Object { format, merge, checksum: checksum::UNSEALED.to_owned() };
    sealed_json::encode(path, &object)
}

impl Hold {
    pub(super) fn encode(&self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        encode(path, FIRST_FORMAT, self)
    }

    /// `None` if `object` is the record of a merge.
    pub(super) fn read(object: &[u8]) -> Option<Self> {
        serde_json::from_slice::<Object<Self>>(object).ok().map(|object| object.merge)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Object<T> {
    format: u32,
    merge: T,
    /// Behind everything that users have named.
    checksum: String,
}

impl Record for MergePlan {
    const EXTENSION: &str = "json";

    fn number(&self) -> u64 {
        self.number
    }

    fn has_purge(&self) -> bool {
        self.purge.is_some()
    }

    fn uses_key_ranges(&self) -> bool {
        self.has_key_ranges()
    }

    fn instead(hold: Hold) -> ArchiveError {
        ArchiveError::Moving { to: hold.moves_to }
    }

    fn uses_format_2(&self) -> bool {
        !self.imports.is_empty() || !self.recovered.is_empty()
    }
}

impl Record for FinishedMerge {
    const EXTENSION: &str = "done";

    fn number(&self) -> u64 {
        self.number
    }

    fn has_purge(&self) -> bool {
        self.purge.is_some()
    }

    fn uses_key_ranges(&self) -> bool {
        self.has_key_ranges
    }

    fn instead(hold: Hold) -> ArchiveError {
        ArchiveError::Moved { to: hold.moves_to }
    }

    fn uses_format_2(&self) -> bool {
        self.reach_ms > TimestampMs::MIN
            || self.owner.is_some()
            || self.is_restoring
            || !self.imported.is_empty()
            || !self.recovered.is_empty()
    }
}
