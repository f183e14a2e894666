//! Consecutive days that have lost samples, and the name of the object that records them.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use model::{Day, Failure, FailureKind, TenantId};

/// How the names of this version begin.
const FORMAT: &str = "v1";

/// Gaps that an error names.
const NAMED_MAX: usize = 10;

/// Consecutive days of which the archive lacks samples that it had.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ArchiveGap {
    /// The first day; [`Day::NONE`] if all days up to the last one are affected.
    pub first: Day,
    /// The last day.
    pub last: Day,
    /// Whose samples; `None` for all tenants.
    pub tenant: Option<TenantId>,
}

impl ArchiveGap {
    /// The fewest gaps that have exactly these days.
    #[must_use]
    pub fn of_days(tenant: Option<&TenantId>, days: &BTreeSet<Day>) -> Vec<Self> {
        let days: Vec<Day> = days.iter().copied().collect();
        let runs = days.chunk_by(|one, next| next.previous() == *one);
        runs.map(|run| Self { first: run[0], last: run[run.len() - 1], tenant: tenant.cloned() })
            .collect()
    }

    /// The days after `archived` up to `left`, which partitions no longer have, if there are any.
    #[must_use]
    pub fn between(archived: Day, left: Day) -> Option<Self> {
        let first = if archived == Day::NONE { Day::NONE } else { Day(archived.0 + 1) };
        (archived < left).then_some(Self { first, last: left, tenant: None })
    }

    /// The part of it that a query of `tenant` for `days` needs.
    pub(crate) fn within(&self, tenant: &TenantId, days: &RangeInclusive<Day>) -> Option<Self> {
        let (first, last) = (self.first.max(*days.start()), self.last.min(*days.end()));
        let is_needed = first <= last && self.tenant.as_ref().is_none_or(|own| own == tenant);
        // A range without a start begins before all dates.
        let is_open = self.first == Day::NONE && *days.start() <= Day::of(i64::MIN);
        let first = if is_open { Day::NONE } else { first };
        is_needed.then(|| Self { first, last, tenant: self.tenant.clone() })
    }

    /// The error for these gaps; `None` without any.
    #[must_use]
    pub fn failure(gaps: &BTreeSet<Self>) -> Option<Failure> {
        let mut named: Vec<String> = gaps.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        named.extend((gaps.len() > NAMED_MAX).then(|| "more days".to_owned()));
        let text = format!(
            "the archive lacks samples of {} (UTC): it was restored from an older backup, objects were deleted, or \
             the nodes deleted the samples while archiving was paused; queries of these days fail; restore a newer backup, or run `varve archive accept-loss` to query what is left",
            named.join(", ")
        );
        let failure = Failure::new(FailureKind::Corrupt, "err-varve-archive-incomplete", text);
        (!gaps.is_empty()).then_some(failure)
    }

    /// The name of its object, which says everything.
    pub(super) fn name(&self) -> String {
        let tenant = self.tenant.as_ref().map_or("", TenantId::as_str);
        format!("{FORMAT}_{}_{}_{tenant}", self.first, self.last)
    }

    /// `None` if `name` is not that of a gap.
    pub(super) fn of_name(name: &str) -> Option<Self> {
        let (first, rest) = name.strip_prefix(FORMAT)?.strip_prefix('_')?.split_once('_')?;
        let (last, tenant) = rest.split_once('_')?;
        let tenant = if tenant.is_empty() { None } else { Some(TenantId::new(tenant).ok()?) };
        Some(Self { first: Day::parse(first)?, last: Day::parse(last)?, tenant })
    }
}

/// As `2026-11-20 to 2026-11-22 of tenant a`.
impl fmt::Display for ArchiveGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.first, self.last) {
            (Day::NONE, last) => write!(f, "all days up to {last}")?,
            (first, last) if first == last => write!(f, "{first}")?,
            (first, last) => write!(f, "{first} to {last}")?,
        }
        self.tenant.iter().try_for_each(|tenant| write!(f, " of tenant {tenant}"))
    }
}
