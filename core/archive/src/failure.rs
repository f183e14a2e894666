//! What keeps a query from an answer, beside errors of single files, tables and stores, which have texts of their own.

use std::fmt::Display;

use model::{Day, Failure, FailureKind, TenantId};

/// The most bytes of labels in a list, or in a selection that no query is charged for.
pub(crate) const SELECTED_BYTES_MAX: usize = 1 << 30;

/// A day of the tenant could not be merged.
pub(crate) fn set_aside(tenant: &TenantId, day: Day) -> Failure {
    Failure::new(
        FailureKind::Corrupt,
        "err-varve-archive-set-aside",
        format!(
            "the samples of {day} (UTC) of tenant {tenant} could not be merged into the archive, and remain in its \
             inbox; see the compactor's log for the cause; until it is fixed, query other days"
        ),
    )
}

/// An answer has more labels than a node holds for it; `found` is as far as it got.
pub(crate) fn too_large(found: usize, what: &str) -> Failure {
    Failure::new(
        FailureKind::TooLarge,
        "err-varve-answer-too-large",
        format!(
            "the first {found} {what} found in the archive exceed the limit of {SELECTED_BYTES_MAX} bytes; select \
             fewer series, or a shorter range"
        ),
    )
}

/// Nobody finishes the work any more.
pub(crate) fn stopping() -> Failure {
    Failure::new(
        FailureKind::Unavailable,
        "err-varve-stopping",
        "the node is stopping; please retry",
    )
}

/// Something of ours is not as it always is.
pub(crate) fn bug(what: &dyn Display) -> Failure {
    let message =
        format!("series of the archive cannot be read: {what}; this is a bug, please report it");
    Failure::new(FailureKind::Internal, "err-varve-internal", message)
}
