//! Warnings: input that is accepted, but probably not stored as its sender intends. Unlike a rejection, a warning never
//! changes the status of a response.

use chassis::problems::ProblemKind;

/// One of the warnings about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Warning {
    pub(crate) kind: WarningKind,
    /// The cause and the remedy, in at most 1,000 bytes.
    pub(crate) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WarningKind {
    /// Different OTLP resources or processes write to the same series.
    ResourcesMerged,
    /// Several points of one series have the same millisecond, different points get the same labels, or lines are joined.
    PointsMerged,
    /// The header `X-Scope-OrgID` or `THANOS-TENANT` has no effect.
    TenantHeaderIgnored,
    /// The parameter `extra_label` has no effect.
    ExtraLabelIgnored,
    /// Both replicas of an HA pair are stored.
    HaPairDuplicated,
    /// HA deduplication drops series that are not duplicates.
    HaSeriesDropped,
    /// Resource attributes exceed the label limits.
    TargetInfoTruncated,
}

impl WarningKind {
    /// The problem that the cluster status shows; `None` if no samples are affected.
    pub(crate) const fn problem(self) -> Option<ProblemKind> {
        match self {
            Self::ResourcesMerged => Some(ProblemKind::OtlpResourcesMerged),
            Self::PointsMerged => Some(ProblemKind::PointsMerged),
            Self::TenantHeaderIgnored => Some(ProblemKind::TenantHeaderIgnored),
            Self::ExtraLabelIgnored => Some(ProblemKind::ExtraLabelIgnored),
            Self::HaPairDuplicated => Some(ProblemKind::HaPairDuplicated),
            Self::HaSeriesDropped => Some(ProblemKind::HaSeriesDropped),
            Self::TargetInfoTruncated => None,
        }
    }

    /// The `reason` in the log.
    pub(crate) fn name(self) -> &'static str {
        self.problem().map_or("target_info_truncated", ProblemKind::name)
    }
}
