//! The records as JSON, sealed as commits are. Only [`stored`] knows their keys.

mod stored;

use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::stored::{FIRST_FORMAT, FORMAT, StoredMerge, StoredPlan};
use super::MergePlan;
use crate::error::ArchiveError;
use crate::hand_over::FinishedMerge;
use crate::{checksum, sealed_json};

/// What a merge leaves in the store.
pub(super) trait Record: From<Self::Stored> + Send + Sync {
    type Stored: for<'a> From<&'a Self> + Serialize + DeserializeOwned;

    /// How its name ends.
    const EXTENSION: &str;

    fn number(&self) -> u64;

    /// The oldest format that has all keys of `stored`.
    fn format(stored: &Self::Stored) -> u32;

    /// What it means that a move of the archive has taken its place.
    fn instead(hold: Hold) -> ArchiveError;

    /// The bytes of its object.
    fn encode(&self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        Self::encode_stored(path, &self.into())
    }

    fn encode_stored(path: &Path, stored: &Self::Stored) -> Result<Vec<u8>, ArchiveError> {
        encode(path, Self::format(stored), stored)
    }

    fn decode(path: &Path, object: &[u8]) -> Result<Self, ArchiveError> {
        Self::decode_stored(path, object).map(Self::from)
    }

    fn decode_stored(path: &Path, object: &[u8]) -> Result<Self::Stored, ArchiveError> {
        let damaged = |reason| ArchiveError::Damaged { object: path.clone(), reason };
        sealed_json::verify(path, object, FORMAT, damaged)?;
        let unread = |error: serde_json::Error| damaged(error.to_string());
        if let Some(hold) = Hold::read(object) {
            return Err(Self::instead(hold));
        }
        Ok(serde_json::from_slice::<Object<Self::Stored>>(object).map_err(unread)?.merge)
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
    type Stored = StoredPlan;

    const EXTENSION: &str = "json";

    fn number(&self) -> u64 {
        Self::number(self)
    }

    fn format(stored: &StoredPlan) -> u32 {
        stored.format()
    }

    fn instead(hold: Hold) -> ArchiveError {
        ArchiveError::Moving { to: hold.moves_to }
    }
}

impl Record for FinishedMerge {
    type Stored = StoredMerge;

    const EXTENSION: &str = "done";

    fn number(&self) -> u64 {
        self.number
    }

    fn format(stored: &StoredMerge) -> u32 {
        stored.format()
    }

    fn instead(hold: Hold) -> ArchiveError {
        ArchiveError::Moved { to: hold.moves_to }
    }
}
