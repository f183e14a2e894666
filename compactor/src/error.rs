//! Why a merge does not get on.

use archive::ArchiveError;
use archive::delta::DeltaError;
use archive::imports::incomplete;
use archive::raw::FileError;
use model::failure::FailureCause;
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

/// Why the archive does not take a valid piece.
pub(crate) fn rejected(reason: &str) -> Failure {
    let text = format!("the imported day was rejected: {reason}");
    Failure::new(FailureKind::Invalid, "err-varve-import-rejected", text)
}

/// What a failure to read an uploaded object means. It must not block other merges, unless the store is at fault.
pub(crate) fn of_upload(failure: Failure) -> Failure {
    if failure.is_retryable() && !failure.is(FailureCause::ArchiveNewer) {
        return failure;
    }
    // The remedy that follows is for files of the tables.
    incomplete(failure.message.split("; ").next().unwrap_or_default())
}
