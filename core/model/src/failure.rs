//! The kinds of failure, from which transports derive their status codes.
//!
//! Each module has its own error enum; at a role's boundary it becomes a [`Failure`]: an immutable
//! id (`err-varve-…`), a kind, and a text with numbers and a remedy. `chassis::status` holds the
//! only table from kind to HTTP status.

use std::borrow::Cow;

/// What went wrong, as far as the caller can act on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FailureKind {
    /// The request can never succeed as it is.
    Invalid,
    /// The thing asked for does not exist.
    NotFound,
    /// The caller may not do this, or not for this tenant.
    Forbidden,
    /// A tenant does more at a time than it may; a retry may succeed.
    TooMany,
    /// The body or an answer would exceed a limit.
    TooLarge,
    /// The media type or encoding is not understood.
    Unsupported,
    /// Well-formed, but it cannot be computed (Prometheus' `execution`).
    Execution,
    /// A retry may succeed: no leader, overload, disk or memory gate, shutdown.
    Unavailable,
    /// It is switched off on this node; a retry finds it so again.
    Disabled,
    /// The deadline passed.
    Timeout,
    /// The caller went away.
    Canceled,
    /// Stored bytes are not what was written.
    Corrupt,
    /// A bug or an unexpected condition of ours.
    Internal,
}

/// A failure at a role's boundary.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// What the caller can do about it.
    pub kind: FailureKind,
    /// Immutable id; also the `reason` label of metrics and the heading in `docs/errors.md`.
    pub id: &'static str,
    /// What happened, with the numbers, the flag and the remedy.
    pub message: Cow<'static, str>,
}

/// The failures that callers handle individually. Between nodes only the id travels, so [`Failure::is`] compares that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureCause {
    /// The archive's store does not respond.
    ArchiveAway,
    /// Another process has changed the archive first.
    ArchiveConflict,
    /// The archive is empty, but had samples.
    ArchiveGone,
    /// A newer version has written the archive.
    ArchiveNewer,
    /// The archive's store denies access.
    ArchiveRefused,
    /// An ingester cannot decode a frame.
    BadFrame,
    /// The node belongs to another cluster.
    ForeignCluster,
    /// The node is too old for the request.
    NewerCall,
    /// Rollups of native histograms were requested.
    NoHistogramRollups,
    /// A query has too many samples in memory.
    QuerySamples,
    /// A tenant has too many records.
    RecordLimit,
    /// A frame is stored except for new series, which wait for a split.
    SeriesDeferred,
    /// The caller's routes are older than the node's.
    StaleRoutes,
}

impl FailureCause {
    /// The id of such failures.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Self::ArchiveAway => "err-varve-archive-away",
            Self::ArchiveConflict => "err-varve-archive-conflict",
            Self::ArchiveGone => "err-varve-archive-gone",
            Self::ArchiveNewer => "err-varve-archive-newer",
            Self::ArchiveRefused => "err-varve-archive-refused",
            Self::BadFrame => "err-varve-bad-frame",
            Self::ForeignCluster => "err-varve-foreign-cluster",
            Self::NewerCall => "err-varve-newer-call",
            Self::NoHistogramRollups => "err-varve-no-histogram-rollups",
            Self::QuerySamples => "err-varve-query-samples",
            Self::RecordLimit => "err-varve-record-limit",
            Self::SeriesDeferred => "err-varve-series-deferred",
            Self::StaleRoutes => "err-varve-stale-routes",
        }
    }
}

impl FailureKind {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::Invalid,
        Self::NotFound,
        Self::Forbidden,
        Self::TooMany,
        Self::TooLarge,
        Self::Unsupported,
        Self::Execution,
        Self::Unavailable,
        Self::Disabled,
        Self::Timeout,
        Self::Canceled,
        Self::Corrupt,
        Self::Internal,
    ];
}

impl Failure {
    /// A failure of `kind` with its immutable `id`.
    #[must_use]
    pub fn new(kind: FailureKind, id: &'static str, message: impl Into<Cow<'static, str>>) -> Self {
        Self { kind, id, message: message.into() }
    }

    /// Whether it has this `cause`.
    #[must_use]
    pub fn is(&self, cause: FailureCause) -> bool {
        self.id == cause.id()
    }

    /// Whether the same request may succeed later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self.kind, FailureKind::Unavailable | FailureKind::Timeout | FailureKind::TooMany)
    }
}
