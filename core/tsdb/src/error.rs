//! Why a block cannot be read. Errors name the file and the offset; the caller adds the block and the remedy.

use std::io;

use model::chunk::prometheus::ChunkDecodeError;

/// Why a file of a block cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TsdbError {
    /// The storage has failed, or the file does not exist.
    #[error("cannot read {file}: {cause}")]
    Io {
        /// Relative to the block.
        file: String,
        /// The error of the storage.
        cause: io::Error,
    },
    /// The file is damaged, or has an unsupported format.
    #[error("{file} at offset {offset}: {problem}")]
    Format {
        /// Relative to the block.
        file: String,
        /// The first byte of the record.
        offset: u64,
        /// What is wrong with it.
        problem: FormatProblem,
    },
}

/// What is wrong with a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatProblem {
    /// It ends after the end of the file.
    #[error("the file is truncated, or a length is wrong")]
    Truncated,
    /// Its bytes have changed.
    #[error("checksum mismatch")]
    Checksum,
    /// It is not what the format has in this place.
    #[error("invalid {0}")]
    Invalid(&'static str),
    /// `meta.json` cannot be parsed.
    #[error("invalid JSON: {0}")]
    Json(String),
    /// The version of the file is unknown.
    #[error("version {0} is not supported")]
    Version(u32),
    /// The encoding of a chunk is unknown or experimental.
    #[error("chunk encoding {} ({}) is not supported", .0, encoding_name(*.0))]
    Encoding(u8),
    /// A chunk cannot be decoded.
    #[error(transparent)]
    Chunk(#[from] ChunkDecodeError),
}

const fn encoding_name(encoding: u8) -> &'static str {
    match encoding {
        5 => "experimental histograms with start timestamps",
        6 => "experimental float histograms with start timestamps",
        0xff => "Thanos aggregates outside a downsampled block",
        _ => "unknown",
    }
}

impl TsdbError {
    /// Whether the file does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if cause.kind() == io::ErrorKind::NotFound)
    }
}

impl FormatProblem {
    pub(crate) fn at(self, file: &str, offset: u64) -> TsdbError {
        TsdbError::Format { file: file.to_owned(), offset, problem: self }
    }
}
