//! Why an object of the inbox, or the record of a merge, cannot be written or read.

use model::failure::FailureCause;
use model::{Failure, FailureKind};
use object_store::path::Path;
use parquet::errors::ParquetError;

use crate::raw::FileError;
use crate::store;

/// Why an object cannot be written or read. Each text names the object.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The store has failed, or refuses.
    #[error("the archive's store failed to {action} {object}: {}", store::summary(source))]
    Store {
        /// What was asked of it.
        action: &'static str,
        /// The object or folder.
        object: Path,
        /// What it says.
        source: object_store::Error,
    },
    /// An object is not what was written.
    #[error("{object} of the archive is damaged: {reason}")]
    Damaged {
        /// The object.
        object: Path,
        /// What is wrong with it.
        reason: String,
    },
    /// A newer version of Varve has written it.
    #[error(
        "{object} of the archive has format {found}, but this version supports {known}; upgrade Varve"
    )]
    Newer {
        /// The object.
        object: Path,
        /// Its format.
        found: u32,
        /// The newest that is known here.
        known: u32,
    },
    /// Merges wait until the archive has moved.
    #[error("compaction is paused while the archive moves to {to}; it resumes there automatically")]
    Moving {
        /// The new place.
        to: String,
    },
    /// The archive is elsewhere: what is here is not the newest any more.
    #[error("the archive has moved to {to}; processes of its cluster follow automatically")]
    Moved {
        /// The new place.
        to: String,
    },
    /// What should be written cannot be; a bug.
    #[error("{object} cannot be written to the archive: {what}; this is a bug, please report it")]
    Unfit {
        /// The object.
        object: Path,
        /// What is wrong.
        what: String,
    },
}

impl ArchiveError {
    /// An object that was read back has other bytes than were written.
    pub(crate) fn changed_by_store(path: &Path) -> Self {
        let reason = "the store returns other bytes than it was given".to_owned();
        Self::Damaged { object: path.clone(), reason }
    }

    /// Whether the object itself is bad, and will be at every try.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }

    /// Whether the object does not exist.
    #[must_use]
    pub const fn is_missing(&self) -> bool {
        matches!(self, Self::Store { source: object_store::Error::NotFound { .. }, .. })
    }

    /// Whether the archive is elsewhere by now.
    #[must_use]
    pub const fn has_moved(&self) -> bool {
        matches!(self, Self::Moved { .. })
    }

    /// Turns the store's own errors into ours.
    pub(crate) fn store(
        action: &'static str,
        object: &Path,
    ) -> impl Fn(object_store::Error) -> Self + use<> {
        let object = object.clone();
        move |source| Self::Store { action, object: object.clone(), source }
    }

    pub(crate) fn unwritten(object: &Path, error: ParquetError) -> Self {
        Self::Unfit { object: object.clone(), what: error.to_string() }
    }

    /// What an error of a file means for an object of the inbox, which nobody restores: it is shipped again.
    pub(crate) fn of_file(object: &Path, error: FileError) -> Self {
        let object = object.clone();
        match error {
            FileError::Damaged { start, end, expected, found, .. } => {
                let reason = format!(
                    "the checksum of its bytes {start} to {end} is {found:08x}, and was {expected:08x} when they were \
                     written"
                );
                Self::Damaged { object, reason }
            }
            FileError::Foreign { what, .. } => Self::Damaged { object, reason: what },
            FileError::Newer { found, known, .. } => Self::Newer { object, found, known },
            FileError::Unread { source, .. } => Self::Store { action: "read", object, source },
            other @ (FileError::Unwritten(_) | FileError::Unfit { .. }) => {
                Self::Unfit { object, what: other.to_string() }
            }
        }
    }
}

impl From<ArchiveError> for Failure {
    fn from(error: ArchiveError) -> Self {
        let (kind, id) = match &error {
            ArchiveError::Store { source, .. } => store::class(source),
            ArchiveError::Damaged { .. } => {
                (FailureKind::Corrupt, "err-varve-archive-file-damaged")
            }
            ArchiveError::Newer { .. } => (FailureKind::Unavailable, "err-varve-archive-newer"),
            ArchiveError::Moving { .. } => (FailureKind::Unavailable, "err-varve-archive-moving"),
            ArchiveError::Moved { .. } => {
                (FailureKind::Unavailable, FailureCause::ArchiveMoved.id())
            }
            ArchiveError::Unfit { .. } => (FailureKind::Internal, "err-varve-internal"),
        };
        Self::new(kind, id, error.to_string())
    }
}
