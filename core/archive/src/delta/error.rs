//! Why a table cannot be read or written, and what to do about it.

use model::{Failure, FailureKind};
use object_store::path::Path;

use super::change::ChangeError;
use super::commit::ObjectError;
use super::snapshot::Contradiction;
use crate::store;

/// Why a table cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum DeltaError {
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
    /// Other writers were always faster.
    #[error("commit to {table} conflicted with other writers {tries} times in a row; try again")]
    Busy {
        /// The table.
        table: Path,
        /// How often this was tried.
        tries: u32,
    },
    /// The change does not fit to the table.
    #[error("{table} rejected this commit: {source}")]
    Refused {
        /// The table.
        table: Path,
        /// Why.
        source: ChangeError,
    },
    /// An object of the log is not what was written.
    #[error(
        "{object} is damaged: {reason}; restore this object from an older version or a copy of the \
         store"
    )]
    Damaged {
        /// The object.
        object: Path,
        /// What is wrong with it.
        reason: String,
    },
    /// An object of the log is not there.
    #[error(
        "{object} is missing, but the log continues to commit {newest}; restore this object from an older version or a \
         copy of the store"
    )]
    Gap {
        /// The object.
        object: Path,
        /// The newest commit.
        newest: u64,
    },
    /// Another program has written to the table.
    #[error(
        "{object} was written by {engine:?}, and only Varve may write to its tables; move this \
         commit and all later ones out of the directory, and give other programs read access only"
    )]
    Foreign {
        /// The object.
        object: Path,
        /// The program, in its own words.
        engine: String,
    },
    /// The table needs a later version of Varve.
    #[error(
        "{object} needs {feature}, which this version of Varve does not support; upgrade Varve"
    )]
    Newer {
        /// The object.
        object: Path,
        /// What it needs.
        feature: String,
    },
    /// A file of the table is not there, or not whole.
    #[error(
        "{object} should have {bytes} bytes, but {found}; restore this object from an older version or a copy of the \
         store"
    )]
    File {
        /// The file.
        object: Path,
        /// Its size by the log.
        bytes: u64,
        /// What the store has instead.
        found: String,
    },
}

impl DeltaError {
    /// Turns the store's own errors into ours.
    pub(crate) fn store(
        action: &'static str,
        object: &Path,
    ) -> impl Fn(object_store::Error) -> Self {
        let object = object.clone();
        move |source| Self::Store { action, object: object.clone(), source }
    }

    pub(super) fn object(object: Path, error: ObjectError) -> Self {
        match error {
            ObjectError::Damaged(reason) => Self::Damaged { object, reason },
            ObjectError::Foreign { engine } => Self::Foreign { object, engine },
            ObjectError::Newer { feature } => Self::Newer { object, feature },
        }
    }

    /// Whether the store may answer the same request otherwise in a moment.
    pub(super) fn is_retryable(&self) -> bool {
        use object_store::Error as E;
        let Self::Store { source, .. } = self else { return false };
        let is_final = matches!(
            source,
            E::InvalidPath { .. }
                | E::NotSupported { .. }
                | E::NotImplemented { .. }
                | E::PermissionDenied { .. }
                | E::Unauthenticated { .. }
                | E::UnknownConfigurationKey { .. }
        );
        !is_final && store::Error::of("", source).is_retryable()
    }

    /// The immutable id, and what a caller can do.
    fn class(&self) -> (FailureKind, &'static str) {
        match self {
            Self::Store { source, .. } => store::class(source),
            // Retryable, because merges would otherwise quarantine every day until the table has room.
            Self::Refused {
                source: ChangeError::Contradiction(Contradiction::TooManyFiles { .. }),
                ..
            } => (FailureKind::Unavailable, "err-varve-archive-table-full"),
            Self::Busy { .. } | Self::Refused { source: ChangeError::Contradiction(_), .. } => {
                (FailureKind::Unavailable, "err-varve-archive-conflict")
            }
            Self::Refused { .. } => (FailureKind::Internal, "err-varve-archive-commit-refused"),
            Self::Damaged { .. } => (FailureKind::Corrupt, "err-varve-archive-log-damaged"),
            Self::Gap { .. } => (FailureKind::Corrupt, "err-varve-archive-log-gap"),
            Self::Foreign { .. } => (FailureKind::Corrupt, "err-varve-archive-log-foreign"),
            Self::Newer { .. } => (FailureKind::Unavailable, "err-varve-archive-newer"),
            Self::File { .. } => (FailureKind::Corrupt, "err-varve-archive-file-missing"),
        }
    }
}

impl From<DeltaError> for Failure {
    fn from(error: DeltaError) -> Self {
        let (kind, id) = error.class();
        Self::new(kind, id, error.to_string())
    }
}
