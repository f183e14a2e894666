//! Why an import stops.

use std::path::PathBuf;

use crate::source::InputError;

/// Why an import has stopped. The days that it has uploaded stay.
#[derive(Debug, thiserror::Error)]
pub enum ImportFailure {
    /// The source cannot be read.
    #[error(transparent)]
    Source(#[from] InputError),
    /// A part of the source is damaged, and the user has not allowed to skip it.
    #[error(
        "{0}; check the format of the input, or add --skip-damaged to import whatever is readable"
    )]
    Damaged(String),
    /// The work directory is full or unusable.
    #[error(
        "cannot use the work directory {}: {cause}; free some space, choose another --work-dir, or import fewer \
         days at a time with --start and --end",
        path.display()
    )]
    WorkDirectory {
        /// As the user has named it.
        path: PathBuf,
        /// The error of the file system.
        cause: String,
    },
    /// The cluster has rejected a request, or does not respond.
    #[error("{0}")]
    Cluster(String),
    /// The cluster no longer has what was uploaded, as after a move of the archive.
    #[error("{0}")]
    LostUpload(String),
}

impl ImportFailure {
    pub(super) const fn needs_new_plan(&self) -> bool {
        matches!(self, Self::Source(InputError::Vanished(_)) | Self::LostUpload(_))
    }
}
