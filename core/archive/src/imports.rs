//! Imported days on their way into the tables. A *piece* has one tenant's samples of one day in one tier, in the format of
//! the tables.
//!
//! ```text
//!  imports/files/<tenant>/<upload>-<number>.parquet            uploaded first
//!  imports/waiting/<tenant>/<day>/<id>_<upload>                the manifest; a merge takes the piece from now on
//!  imports/done/<tenant>/<day>/<id>_<upload>_<merge>_<result>  replaces both, so that a repeated import skips the day
//! ```
//!
//! `id` identifies the source, and `upload` is random. So concurrent imports of one source share no object.

mod api;
mod manifest;
mod overlap;
mod store;
#[cfg(test)]
mod tests;
mod windows;
mod writer;

pub use api::{ImportCounts, ImportTarget, PieceState, PieceStatus};
pub use manifest::{PieceFile, PieceId, PieceManifest, PieceTable, check_labels};
pub use overlap::Overlap;
pub use store::{FinishedPiece, Imports, PIECE_FILE_BYTES_MAX, PieceName};
pub use windows::{coarsen, roll_up};
pub use writer::{PieceError, PieceOptions, PieceWriter};

use model::{Failure, FailureKind};

/// Why a piece cannot be imported as it is.
#[must_use]
pub fn invalid(reason: impl std::fmt::Display) -> Failure {
    let text = format!("the imported day is invalid: {reason}");
    Failure::new(FailureKind::Invalid, "err-varve-import-invalid", text)
}

/// Why a piece has to be uploaded again.
#[must_use]
pub fn incomplete(reason: impl std::fmt::Display) -> Failure {
    let text = format!("the upload is incomplete or damaged: {reason}; run the import again");
    Failure::new(FailureKind::Invalid, "err-varve-import-incomplete", text)
}
