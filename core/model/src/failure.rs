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
    /// The process does not serve this admin request.
    AdminDisabled,
    /// The archive's store does not respond.
    ArchiveAway,
    /// Another process has changed the archive first.
    ArchiveConflict,
    /// The archive has samples of another cluster.
    ArchiveForeign,
    /// The archive is empty, but had samples.
    ArchiveGone,
    /// The archive has moved to another store.
    ArchiveMoved,
    /// A newer version has written the archive.
    ArchiveNewer,
    /// The nodes do not all see the same archive.
    ArchiveNotShared,
    /// Another cluster owns the archive.
    ArchiveOtherOwner,
    /// The archive's store denies access.
    ArchiveRefused,
    /// An ingester cannot decode a frame.
    BadFrame,
    /// A request's body exceeds its limit.
    BodyTooLarge,
    /// A delete is no longer in a state that allows the request.
    DeleteState,
    /// A delete cannot be recorded at the moment.
    DeleteUnavailable,
    /// The storage volume is too full for writes.
    DiskFull,
    /// The node belongs to another cluster.
    ForeignCluster,
    /// The login has no access to the tenant.
    ForeignTenant,
    /// The cluster cannot accept more imported data at the moment.
    ImportBusy,
    /// An uploaded file of an import is missing or damaged.
    ImportIncomplete,
    /// The tenant is missing or invalid.
    InvalidTenant,
    /// Another node's response cannot be decoded.
    MalformedAnswer,
    /// Another node's request cannot be decoded.
    MalformedCall,
    /// The node has too little memory for writes.
    MemoryFull,
    /// The node is too old for the request.
    NewerCall,
    /// Rollups of native histograms were requested.
    NoHistogramRollups,
    /// The node does not lead the partition.
    NoLeader,
    /// The node does not run the querier role.
    NoQuerier,
    /// The connection to another node failed.
    NodeUnreachable,
    /// A request's body is not valid Snappy.
    NotSnappy,
    /// A node cannot join the cluster.
    NotTakenIn,
    /// A write may or may not have been applied.
    OutcomeUnknown,
    /// A PromQL function or aggregation has an invalid parameter.
    Parameter,
    /// A query's time range exceeds the tenant's limit.
    QueryLength,
    /// A query exceeds its own memory limit.
    QueryMemory,
    /// A query has too many samples in memory.
    QuerySamples,
    /// A remote read selects too many samples.
    ReadSamples,
    /// A tenant has too many records.
    RecordLimit,
    /// The route is closed to logins with matchers.
    RestrictedLogin,
    /// The caller's certificate lacks the role for the call.
    RoleNotAllowed,
    /// The routes changed during a query.
    RoutesChanged,
    /// Another ruler has the same name.
    RulerNameTaken,
    /// A result has two series with the same labels.
    SameLabelset,
    /// A tenant exceeds its sample rate.
    SampleRate,
    /// Samples have moved to the archive since the query was planned.
    SamplesArchived,
    /// A frame is stored except for new series, which wait for a split.
    SeriesDeferred,
    /// A smoothing or trend factor is out of range.
    SmoothingFactor,
    /// The caller's routes are older than the node's.
    StaleRoutes,
    /// The tenant is being deleted.
    TenantDeleted,
    /// All queries together exceed their memory limit.
    TotalQueryMemory,
}

impl FailureCause {
    /// The id of such failures.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Self::AdminDisabled => "err-varve-admin-disabled",
            Self::ArchiveAway => "err-varve-archive-away",
            Self::ArchiveConflict => "err-varve-archive-conflict",
            Self::ArchiveForeign => "err-varve-archive-foreign",
            Self::ArchiveGone => "err-varve-archive-gone",
            Self::ArchiveMoved => "err-varve-archive-moved",
            Self::ArchiveNewer => "err-varve-archive-newer",
            Self::ArchiveNotShared => "err-varve-archive-not-shared",
            Self::ArchiveOtherOwner => "err-varve-archive-other-owner",
            Self::ArchiveRefused => "err-varve-archive-refused",
            Self::BadFrame => "err-varve-bad-frame",
            Self::BodyTooLarge => "err-varve-body-too-large",
            Self::DeleteState => "err-varve-delete-state",
            Self::DeleteUnavailable => "err-varve-delete-unavailable",
            Self::DiskFull => "err-varve-disk-full",
            Self::ForeignCluster => "err-varve-foreign-cluster",
            Self::ForeignTenant => "err-varve-foreign-tenant",
            Self::ImportBusy => "err-varve-import-busy",
            Self::ImportIncomplete => "err-varve-import-incomplete",
            Self::InvalidTenant => "err-varve-invalid-tenant",
            Self::MalformedAnswer => "err-varve-malformed-answer",
            Self::MalformedCall => "err-varve-malformed-call",
            Self::MemoryFull => "err-varve-memory-full",
            Self::NewerCall => "err-varve-newer-call",
            Self::NoHistogramRollups => "err-varve-no-histogram-rollups",
            Self::NoLeader => "err-varve-no-leader",
            Self::NoQuerier => "err-varve-no-querier",
            Self::NodeUnreachable => "err-varve-node-unreachable",
            Self::NotSnappy => "err-varve-not-snappy",
            Self::NotTakenIn => "err-varve-not-taken-in",
            Self::OutcomeUnknown => "err-varve-outcome-unknown",
            Self::Parameter => "err-varve-parameter",
            Self::QueryLength => "err-varve-query-length",
            Self::QueryMemory => "err-varve-query-memory",
            Self::QuerySamples => "err-varve-query-samples",
            Self::ReadSamples => "err-varve-read-samples",
            Self::RecordLimit => "err-varve-record-limit",
            Self::RestrictedLogin => "err-varve-restricted-login",
            Self::RoleNotAllowed => "err-varve-role-not-allowed",
            Self::RoutesChanged => "err-varve-routes-changed",
            Self::RulerNameTaken => "err-varve-ruler-name-taken",
            Self::SameLabelset => "err-varve-same-labelset",
            Self::SampleRate => "err-varve-sample-rate",
            Self::SamplesArchived => "err-varve-samples-archived",
            Self::SeriesDeferred => "err-varve-series-deferred",
            Self::SmoothingFactor => "err-varve-smoothing-factor",
            Self::StaleRoutes => "err-varve-stale-routes",
            Self::TenantDeleted => "err-varve-tenant-deleted",
            Self::TotalQueryMemory => "err-varve-total-query-memory",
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

    /// Whether it has one of these `causes`.
    #[must_use]
    pub fn is_any(&self, causes: &[FailureCause]) -> bool {
        causes.iter().any(|cause| self.is(*cause))
    }

    /// Whether the same request may succeed later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self.kind, FailureKind::Unavailable | FailureKind::Timeout | FailureKind::TooMany)
    }
}
