//! Records in JSON that have a `format` version and end with a [`checksum`].

use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::checksum;
use crate::error::ArchiveError;

#[derive(Debug, Deserialize)]
struct Version {
    format: u32,
}

/// The layout of records that need no other name for their contents.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sealed<T> {
    format: u32,
    pub(crate) record: T,
    checksum: String,
}

impl<T> Sealed<T> {
    pub(crate) fn new(format: u32, record: T) -> Self {
        Self { format, record, checksum: checksum::UNSEALED.to_owned() }
    }
}

/// The bytes of `record`, whose last field is [`checksum::UNSEALED`].
pub(crate) fn encode(path: &Path, record: &impl Serialize) -> Result<Vec<u8>, ArchiveError> {
    let mut object = serde_json::to_vec(record)
        .map_err(|error| ArchiveError::Unfit { object: path.clone(), what: error.to_string() })?;
    checksum::seal(path.filename().unwrap_or_default(), &mut object);
    Ok(object)
}

/// Checks the checksum, and that the format is not newer than `known`. `damaged` makes the error from its reason.
pub(crate) fn verify(
    path: &Path,
    object: &[u8],
    known: u32,
    damaged: impl Fn(String) -> ArchiveError,
) -> Result<(), ArchiveError> {
    checksum::verify(path.filename().unwrap_or_default(), object)
        .map_err(|wrong| damaged(wrong.to_string()))?;
    let Version { format } =
        serde_json::from_slice(object).map_err(|error| damaged(error.to_string()))?;
    if format > known {
        return Err(ArchiveError::Newer { object: path.clone(), found: format, known });
    }
    Ok(())
}

/// Verifies an object as [`verify`] does, and parses it.
pub(crate) fn decode<T: DeserializeOwned>(
    path: &Path,
    object: &[u8],
    known: u32,
    damaged: impl Fn(String) -> ArchiveError,
) -> Result<T, ArchiveError> {
    verify(path, object, known, &damaged)?;
    serde_json::from_slice(object).map_err(|error| damaged(error.to_string()))
}
