//! Why a merge does not get on.

use archive::ArchiveError;
use archive::delta::DeltaError;
use archive::raw::FileError;
use model::{Failure, FailureKind};

/// Why a tenant's part of a merge could not be made.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MergeError {
    /// An object that the merge takes is damaged, or gone. It will be so at every try.
    #[error("{1}")]
    Input(usize, Failure),
    /// Anything else. If it may pass, it has nothing to do with the samples.
    #[error(transparent)]
    Other(#[from] Failure),
}

impl MergeError {
    /// What went wrong with the input at this place.
    pub(crate) fn of_input(at: usize) -> impl Fn(ArchiveError) -> Self {
        move |error| {
            let is_damage = error.is_damage();
            let failure = Failure::from(error);
            // An object that is gone is corrupt, too.
            if is_damage || failure.kind == FailureKind::Corrupt {
                Self::Input(at, failure)
            } else {
                Self::Other(failure)
            }
        }
    }
}

impl From<ArchiveError> for MergeError {
    fn from(error: ArchiveError) -> Self {
        Self::Other(error.into())
    }
}

impl From<DeltaError> for MergeError {
    fn from(error: DeltaError) -> Self {
        Self::Other(error.into())
    }
}

impl From<FileError> for MergeError {
    fn from(error: FileError) -> Self {
        Self::Other(error.into())
    }
}
