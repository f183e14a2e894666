//! The layers of time: resolution and default retention of each. They stand nowhere else.

use crate::matcher::satisfies;
use crate::{Labels, Matcher, TenantId};

/// A resolution at which samples are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Tier {
    /// Samples as they came.
    Raw,
    /// One row per series and 5 minutes.
    FiveMinutes,
    /// One row per series and hour.
    OneHour,
    /// One row per series and day.
    OneDay,
}

/// How long a tier keeps some series. Of several, the first one that has a series applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeriesRetention {
    /// Whose series; those of all tenants without one.
    pub tenant: Option<TenantId>,
    /// Which series; all without any.
    pub matchers: Vec<Matcher>,
    /// The retention.
    pub age_ms: i64,
}

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

impl SeriesRetention {
    /// Whether it has this series of `tenant`.
    #[must_use]
    pub fn has(&self, tenant: &TenantId, labels: &Labels) -> bool {
        self.tenant.as_ref().is_none_or(|own| own == tenant) && satisfies(labels, &self.matchers)
    }
}

impl Tier {
    /// All tiers, finest first.
    pub const ALL: [Self; 4] = [Self::Raw, Self::FiveMinutes, Self::OneHour, Self::OneDay];

    /// What users call it, and the name of its table in the archive.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::FiveMinutes => "5m",
            Self::OneHour => "1h",
            Self::OneDay => "1d",
        }
    }

    /// Width of a row in milliseconds; `None` for raw samples.
    #[must_use]
    pub const fn resolution_ms(self) -> Option<i64> {
        match self {
            Self::Raw => None,
            Self::FiveMinutes => Some(5 * MINUTE_MS),
            Self::OneHour => Some(60 * MINUTE_MS),
            Self::OneDay => Some(DAY_MS),
        }
    }

    /// How long a tier is kept unless configured otherwise, in milliseconds.
    #[must_use]
    pub const fn retention_default_ms(self) -> i64 {
        match self {
            Self::Raw => 15 * DAY_MS,
            Self::FiveMinutes => 60 * DAY_MS,
            Self::OneHour => 365 * DAY_MS,
            Self::OneDay => 3 * 365 * DAY_MS,
        }
    }
}
