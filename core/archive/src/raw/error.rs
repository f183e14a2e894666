//! Why a file of the archive cannot be written or read.

use std::sync::Arc;

use model::{Failure, FailureKind, Labels};
use parquet::errors::ParquetError;

use crate::store;

/// Why a file cannot be written or read. Each text names the file, and says what to do.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// Bytes are not those that were written.
    #[error(
        "{file} of the archive is damaged: the checksum of its bytes {start} to {end} is {found:08x}, and was \
         {expected:08x} when they were written; other files are not affected; restore this one from an older \
         version or a copy of the store"
    )]
    Damaged {
        /// Which file.
        file: Arc<str>,
        /// First byte that the checksum covers.
        start: u64,
        /// One past the last.
        end: u64,
        /// As it was written.
        expected: u32,
        /// As the bytes are now.
        found: u32,
    },
    /// Written by a newer version.
    #[error(
        "{file} of the archive has format {found}, but this version supports {known}; upgrade Varve"
    )]
    Newer {
        /// Which file.
        file: Arc<str>,
        /// Its format.
        found: u32,
        /// The newest that is known here.
        known: u32,
    },
    /// No file of ours, though its bytes are those that were written.
    #[error(
        "{file} of the archive has unexpected contents: {what}; was it changed by another program?"
    )]
    Foreign {
        /// Which file.
        file: Arc<str>,
        /// What differs.
        what: String,
    },
    /// The store did not give the bytes.
    #[error("the archive's store failed to read {file}: {}", store::summary(source))]
    Unread {
        /// Which file.
        file: Arc<str>,
        /// What the store says.
        source: object_store::Error,
    },
    /// The file cannot be written.
    #[error("a file of the archive cannot be written: {0}")]
    Unwritten(#[from] ParquetError),
    /// Series or samples came in another order than files have them, or cannot be read back; a bug.
    #[error(
        "series {series} cannot be written to the archive: {what}; this is a bug, please report it"
    )]
    Unfit {
        /// Which series.
        series: Labels,
        /// What is wrong.
        what: &'static str,
    },
}

impl FileError {
    /// What a reader of `file` says of an error of the Parquet library, through which errors of ours come back, too.
    pub(crate) fn of_reader(file: &Arc<str>, error: ParquetError) -> Self {
        let foreign = |what| Self::Foreign { file: Arc::clone(file), what };
        match error {
            ParquetError::External(source) => match source.downcast::<Self>() {
                Ok(error) => *error,
                Err(source) => foreign(source.to_string()),
            },
            other => foreign(other.to_string()),
        }
    }

    /// The immutable id, and what a caller can do.
    fn class(&self) -> (FailureKind, &'static str) {
        match self {
            Self::Damaged { .. } => (FailureKind::Corrupt, "err-varve-archive-file-damaged"),
            // Nodes that are upgraded can do it.
            Self::Newer { .. } => (FailureKind::Unavailable, "err-varve-archive-newer"),
            Self::Foreign { .. } => (FailureKind::Corrupt, "err-varve-archive-file-foreign"),
            Self::Unread { source, .. } => store::class(source),
            Self::Unwritten(_) => (FailureKind::Unavailable, "err-varve-archive-file-unwritten"),
            Self::Unfit { .. } => (FailureKind::Internal, "err-varve-internal"),
        }
    }
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        let (kind, id) = error.class();
        Self::new(kind, id, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_read_names_the_store_first_and_once() {
        let inner = object_store::Error::Generic { store: "S3", source: "timed out".into() };
        let source = object_store::Error::Generic { store: "S3", source: inner.into() };
        let failure = Failure::from(FileError::Unread { file: "a.parquet".into(), source });
        assert_eq!(failure.id, "err-varve-archive-away");
        let expected = "the archive's store failed to read a.parquet: Generic S3 error: timed out";
        assert!(failure.message.starts_with(expected), "{failure}");
    }
}
