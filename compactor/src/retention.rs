//! How long samples are kept: by tier, tenant and selector.
//!
//! ```text
//!  age       0 ── raw ── 15d ── 5m ── 60d ── 1h ── 1y ── 1d ── 3y      the finest that is left
//! ```
//!
//! A coarser tier is never kept for less than a finer one: a day leaves a tier only when the next one has it. What is not
//! set follows from that: it is the default, or as long as the tier before. What is set shorter is refused.
//!
//! Of several overrides the first one counts that has a series. So a tier may still have some series of a day, and not the
//! others ([`KeptSeries`]).
//!
//! The retention is stored with the archive, so it is the same for every process ([`StoredRetention`]).

mod change;
mod first;
mod inventory;
mod metrics;
mod policy;
mod problem;
mod series;
mod stored;
mod summary;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use config::{ArchiveRetention, RetentionOverride, TierAges};
use model::matcher::satisfies;
use model::tenant::TenantIdError;
use model::tier::SeriesRetention;
use model::time::{format_duration, millis};
use model::{Day, Labels, Matcher, TenantId, Tier};
use promql::parse::MatchError;

pub use self::first::EarlierRetention;
pub(crate) use self::inventory::{Inventory, TableFiles};
pub use self::policy::RetentionSettings;
use self::series::ChosenSeries;
pub(crate) use self::series::{Distributions, intersection};
pub use self::stored::{RetentionInEffect, StoredRetention};
pub use self::summary::{PendingRetention, RetentionSummary};

/// The most selectors that can apply to the series of one tenant, and the longest one. For each different age, all files of a
/// day are written once more, and say whose samples are left.
const SELECTORS_MAX: usize = 8;
const SELECTOR_BYTES_MAX: usize = 1024;

/// The most sets of matchers that say whose samples are left of a day.
pub(crate) const KEPT_SETS_MAX: usize = 16;

const DAY_MS: i64 = 24 * 3_600_000;

/// What a node tells its compactor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// How long samples are kept, measured from the newest archived day.
    pub retention: Retention,
    /// Bytes that all tables may take, if they are in a folder: `--storage.retention.size`.
    pub bytes_max: Option<u64>,
}

/// What can be set for a tier.
const AGE_MS_MIN: i64 = DAY_MS;
const AGE_MS_MAX: i64 = 100 * 365 * DAY_MS;

/// How long samples are kept, for each tier in the order of [`Tier::ALL`], in milliseconds.
type Ages = [i64; 4];

/// How long all samples of an archive are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retention {
    /// Of series without an override.
    ages: Ages,
    overrides: Vec<Override>,
    pub(crate) distributions: Distributions,
}

/// Series that are kept for another time.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Override {
    series: ChosenSeries,
    ages: Ages,
}

/// How long the samples of one tenant are kept.
#[derive(Debug)]
pub(crate) struct TenantRetention<'a> {
    /// By selector, in the order in which they count. The last one has no matchers, and so all other series.
    ages: Vec<(&'a [Matcher], &'a Ages)>,
}

/// The series that a tier keeps of a day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeptSeries<'a> {
    /// As [`TenantRetention::ages`], with whether the series stay.
    selectors: Vec<(&'a [Matcher], bool)>,
}

/// Why samples cannot be kept as the configuration says.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("storage.archive.{place}: {reason}")]
pub struct RetentionError {
    /// The settings at fault, as `overrides[0]`.
    place: String,
    reason: Reason,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum Reason {
    #[error(
        "{} is {}, it must be between {} and {}",
        tier.name(), format_duration(*age_ms), format_duration(AGE_MS_MIN), format_duration(AGE_MS_MAX)
    )]
    Range { tier: Tier, age_ms: i64 },
    #[error(
        "{} is {}, but {} is {}, and a coarser tier must be kept at least as long as a finer one; raise {0}, or lower \
         {2}{}",
        tier.name(), format_duration(*age_ms), finer.name(), format_duration(*finer_ms), hint(*finer)
    )]
    Shorter { tier: Tier, age_ms: i64, finer: Tier, finer_ms: i64 },
    #[error(transparent)]
    Tenant(#[from] TenantIdError),
    #[error("match is {selector:?}: {error}")]
    Selector { selector: String, error: MatchError },
    #[error(
        "match has {bytes} bytes, the limit is {SELECTOR_BYTES_MAX}; use a shorter expression, or several overrides"
    )]
    Long { bytes: usize },
    #[error(
        "overrides[{before}] comes first and matches all of these series; move it after this one"
    )]
    Hidden { before: usize },
    #[error(
        "{count} selectors apply to tenant {tenant}, the limit is {SELECTORS_MAX}; combine some of them"
    )]
    TooMany { tenant: TenantId, count: usize },
}

/// Where else a tier is set.
const fn hint(tier: Tier) -> &'static str {
    match tier {
        Tier::Raw => " (--storage.retention.time, unless it is set here)",
        Tier::FiveMinutes | Tier::OneHour | Tier::OneDay => "",
    }
}

impl Retention {
    /// What holds unless a configuration file says otherwise: raw samples are kept for `raw`.
    #[must_use]
    pub fn of_raw(raw: Duration) -> Self {
        let mut longest_ms = millis(raw);
        let ages = Tier::ALL.map(|tier| {
            if tier != Tier::Raw {
                longest_ms = longest_ms.max(tier.retention_default_ms());
            }
            longest_ms
        });
        Self { ages, overrides: Vec::new(), distributions: Distributions::default() }
    }

    /// Raw samples are kept for `raw`, and all else as the configuration file says.
    ///
    /// # Errors
    /// Names the first setting by which samples would get lost, or that cannot be understood.
    pub fn new(raw: Duration, settings: &ArchiveRetention) -> Result<Self, RetentionError> {
        let Self { ages, .. } = Self::of_raw(raw);
        let in_error = |place: String| move |reason| RetentionError { place, reason };
        let set = &settings.tiers;
        let ages = with(&ages, set).map_err(in_error("retention".to_owned()))?;
        let mut overrides = Vec::new();
        for (at, one) in settings.overrides.iter().enumerate() {
            let read = Override::read(one, &ages, &overrides);
            overrides.push(read.map_err(in_error(format!("overrides[{at}]")))?);
        }
        let distributions = Distributions::read(&settings.distributions)?;
        let retention = Self { ages, overrides, distributions };
        retention.check_selectors().map_err(in_error("overrides".to_owned()))?;
        Ok(retention)
    }

    /// How long a tier keeps those series of a tenant that no selector chooses.
    #[must_use]
    pub fn usual(&self, tenant: &TenantId, tier: Tier) -> Duration {
        let ages = self.of_tenant(tenant).ages.last().map_or(&self.ages, |(_, ages)| *ages);
        Duration::from_millis(ages[tier as usize].unsigned_abs())
    }

    /// The longest time in milliseconds for which raw samples of any series are kept: for all tenants, and for those with
    /// a longer one of their own.
    #[must_use]
    pub fn longest_raw_ms(&self) -> (i64, BTreeMap<TenantId, i64>) {
        let common = self.overrides.iter().filter(|one| one.series.tenant.is_none());
        let common_ms = common.map(|one| one.ages[0]).fold(self.ages[0], i64::max);
        let mut tenants = BTreeMap::new();
        for Override { series, ages } in self.overrides.iter().filter(|it| it.ages[0] > common_ms) {
            if let Some(tenant) = &series.tenant {
                let longest_ms = tenants.entry(tenant.clone()).or_insert(ages[0]);
                *longest_ms = ages[0].max(*longest_ms);
            }
        }
        (common_ms, tenants)
    }

    /// How long `tier` keeps each series. Empty if that is never less than [`Self::longest_raw_ms`].
    #[must_use]
    pub fn by_series(&self, tier: Tier) -> Vec<SeriesRetention> {
        let rest = ChosenSeries { tenant: None, matchers: Vec::new() };
        let all = || {
            let overrides = self.overrides.iter().map(|one| (&one.series, one.ages));
            overrides.chain([(&rest, self.ages)])
        };
        let longest_raw_ms = all().map(|(_, [raw_ms, ..])| raw_ms).max();
        if all().all(|(_, ages)| Some(ages[tier as usize]) >= longest_raw_ms) {
            return Vec::new();
        }
        let of = |(series, ages): (&ChosenSeries, Ages)| {
            let ChosenSeries { tenant, matchers } = series.clone();
            SeriesRetention { tenant, matchers, age_ms: ages[tier as usize] }
        };
        all().map(of).collect()
    }

    fn check_selectors(&self) -> Result<(), Reason> {
        // Whoever is not named has no more than those who are.
        let named = self.overrides.iter().filter_map(|one| one.series.tenant.clone());
        for tenant in named.chain([TenantId::anonymous()]) {
            let count = self.of_tenant(&tenant).ages.len() - 1;
            if count > SELECTORS_MAX {
                return Err(Reason::TooMany { tenant, count });
            }
        }
        Ok(())
    }

    /// How long the samples of a tenant are kept.
    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> TenantRetention<'_> {
        let own = self.overrides.iter().filter(|one| one.series.may_be_of(tenant));
        let own = own.map(|one| (one.series.matchers.as_slice(), &one.ages));
        let mut ages: Vec<_> = own.chain([(&[][..], &self.ages)]).collect();
        // Nothing is left for those behind the first one that has all series.
        let all = ages.iter().position(|(matchers, _)| matchers.is_empty());
        ages.truncate(all.map_or(ages.len(), |all| all + 1));
        TenantRetention { ages }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self::of_raw(Duration::from_millis(Tier::Raw.retention_default_ms().unsigned_abs()))
    }
}

/// A line for each override and one for the rest: which tier is the finest at which age. Then the series with distributions,
/// if there are any.
impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ages, overrides, distributions } = self;
        for Override { series, ages } in overrides {
            let timeline = Timeline(ages);
            if series.is_all() {
                return write!(f, "{timeline}  all other series{distributions}");
            }
            writeln!(f, "{timeline}  {series}")?;
        }
        let rest = if overrides.is_empty() { "all series" } else { "all other series" };
        write!(f, "{}  {rest}{distributions}", Timeline(ages))
    }
}

/// Ages as `0 ── raw ── 15d ── 5m ── 60d`.
struct Timeline<'a>(&'a Ages);

impl fmt::Display for Timeline<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut last_ms = 0;
        f.write_str("0")?;
        for (tier, age_ms) in Tier::ALL.into_iter().zip(*self.0) {
            if age_ms > last_ms {
                write!(f, " ── {} ── {}", tier.name(), format_duration(age_ms))?;
            }
            last_ms = age_ms;
        }
        Ok(())
    }
}

/// `inherited` ages, with those that are set in their place. Tiers that are not set are kept as long as the one before, if
/// that is longer.
fn with(inherited: &Ages, set: &TierAges) -> Result<Ages, Reason> {
    let mut ages = *inherited;
    let mut before: Option<(Tier, i64)> = None;
    for (tier, age) in Tier::ALL.into_iter().zip(&mut ages) {
        let (finer, finer_ms) = before.unwrap_or((tier, 0));
        match set.get(&tier) {
            None => *age = finer_ms.max(*age),
            Some(&age_ms) if !(AGE_MS_MIN..=AGE_MS_MAX).contains(&age_ms) => {
                return Err(Reason::Range { tier, age_ms });
            }
            Some(&age_ms) if age_ms < finer_ms => {
                return Err(Reason::Shorter { tier, age_ms, finer, finer_ms });
            }
            Some(&age_ms) => *age = age_ms,
        }
        before = Some((tier, *age));
    }
    Ok(ages)
}

impl Override {
    fn read(one: &RetentionOverride, inherited: &Ages, before: &[Self]) -> Result<Self, Reason> {
        let series = ChosenSeries::read(one.tenant.as_deref(), one.selector.as_deref())?;
        if let Some(before) = before.iter().position(|other| other.series.includes(&series)) {
            return Err(Reason::Hidden { before });
        }
        let ages = with(inherited, &one.ages_ms)?;
        Ok(Self { series, ages })
    }
}

/// The oldest day that is kept at this age.
fn first_day(age_ms: i64, archived: Day) -> Day {
    Day::of(archived.end_ms().saturating_sub(age_ms).saturating_add(1)).min(archived)
}

impl TenantRetention<'_> {
    /// The oldest day of which a tier keeps any series.
    pub(crate) fn first_day(&self, tier: Tier, archived: Day) -> Day {
        let longest_ms = self.ages.iter().map(|(_, ages)| ages[tier as usize]).max();
        first_day(longest_ms.unwrap_or_default(), archived)
    }

    /// What a tier keeps of a day, when `archived` is the newest one, which stays whole.
    pub(crate) fn kept(&self, tier: Tier, day: Day, archived: Day) -> KeptSeries<'_> {
        let is_kept = |ages: &Ages| day >= first_day(ages[tier as usize], archived);
        let selectors = self.ages.iter().map(|(matchers, ages)| (*matchers, is_kept(ages)));
        KeptSeries { selectors: selectors.collect() }
    }
}

impl KeptSeries<'_> {
    /// Whether none has to go.
    pub(crate) fn is_all(&self) -> bool {
        self.selectors.iter().all(|(_, is_kept)| *is_kept)
    }

    /// Whether none may stay.
    pub(crate) fn is_none(&self) -> bool {
        self.selectors.iter().all(|(_, is_kept)| !is_kept)
    }

    /// Whether a series stays.
    pub(crate) fn has(&self, labels: &Labels) -> bool {
        let own = self.selectors.iter().find(|(matchers, _)| satisfies(labels, matchers));
        own.is_none_or(|(_, is_kept)| *is_kept)
    }

    /// Sets of matchers. A series stays if it satisfies all of one of them; some others may stay, too.
    pub(crate) fn sets(&self) -> Vec<Vec<Matcher>> {
        let (mut kept, mut gone) = (Vec::new(), Vec::<&[Matcher]>::new());
        for (matchers, is_kept) in &self.selectors {
            if *is_kept {
                let all = vec![matchers.to_vec()];
                kept.extend(gone.iter().fold(all, |sets, gone| without(&sets, gone)));
            } else {
                gone.push(*matchers);
            }
        }
        kept.truncate(KEPT_SETS_MAX);
        kept
    }
}

/// What satisfies one of the sets, and not all of `matchers`.
fn without(sets: &[Vec<Matcher>], matchers: &[Matcher]) -> Vec<Vec<Matcher>> {
    let opposites: Vec<Matcher> = matchers.iter().map(Matcher::negated).collect();
    let apart = sets.iter().flat_map(|set| {
        opposites.iter().map(|opposite| [set.as_slice(), std::slice::from_ref(opposite)].concat())
    });
    apart.take(KEPT_SETS_MAX).collect()
}

#[cfg(test)]
mod tests;
