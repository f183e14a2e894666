//! From the settings of a process to stored policies, and from these to the retention that applies.
//!
//! A setting that a process lacks keeps its stored value. While a change that is partly longer and partly shorter is pending,
//! the archive has several policies, and keeps what any of them keeps.

use std::collections::BTreeMap;
use std::time::Duration;

use archive::retention::{ConfiguredAges, PolicyOverride, RetentionPolicy};
use config::{ConfigFile, RequestedRetention, TierAges};
use model::{Failure, FailureKind, TenantId, Tier};

use super::Config;
use super::series::{ChosenSeries, Distributions};
use super::{Ages, Override, Retention, RetentionError};

/// The retention settings of a process. The default is a process without any setting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RetentionSettings {
    pub(super) ages_ms: ConfiguredAges,
    pub(super) overrides: ConfiguredOverrides,
    /// 0 for no limit.
    pub(super) bytes_max: Option<u64>,
    /// Where the raw age and the size come from.
    pub(super) requested: RequestedRetention,
    /// The least age of the raw samples of these tenants.
    pub(super) tenants_ms: BTreeMap<TenantId, i64>,
}

/// What a process says about overrides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum ConfiguredOverrides {
    /// It has no configuration file.
    #[default]
    Unknown,
    /// Its file has none. Stored ones stop deleting early, and continue to keep longer.
    Omitted,
    /// These replace the stored ones.
    Listed(Vec<PolicyOverride>),
}

impl RetentionSettings {
    /// The settings of a process, with those of `storage.archive` if it has a configuration file.
    ///
    /// # Errors
    /// As [`Retention::new`].
    pub fn new(
        requested: RequestedRetention,
        file: Option<&ConfigFile>,
    ) -> Result<Self, RetentionError> {
        let mut settings = Self { bytes_max: requested.bytes, requested, ..Self::default() };
        if let Some(file) = file {
            let section = file.archive_retention();
            let raw = Duration::from_millis(requested.validated_age_ms().unsigned_abs());
            Retention::new(raw, section)?;
            let overrides = section.overrides.iter().map(|one| PolicyOverride {
                tenant: one.tenant.clone(),
                selector: one.selector.clone(),
                ages_ms: configured(&one.ages_ms),
            });
            settings.ages_ms = configured(&section.tiers);
            settings.overrides = match file.lists_archive_overrides() {
                true => ConfiguredOverrides::Listed(overrides.collect()),
                false => ConfiguredOverrides::Omitted,
            };
        }
        settings.ages_ms[0] = requested.age_ms;
        Ok(settings)
    }

    /// The same, but keeps the raw samples of these tenants for at least so many milliseconds.
    #[must_use]
    pub fn with_tenants(self, tenants_ms: BTreeMap<TenantId, i64>) -> Self {
        Self { tenants_ms, ..self }
    }

    /// The same without `storage.tsdb.retention`.
    pub(super) fn without_file(&self) -> Self {
        let mut settings = self.clone();
        settings.ages_ms[0] = self.requested.flag_age_ms;
        // A bucket has no size limit, whatever the flag says.
        settings.bytes_max = self.bytes_max.and(self.requested.flag_bytes);
        settings
    }

    /// `policy` with these settings in place of its own.
    pub(super) fn applied_to(&self, policy: &RetentionPolicy) -> RetentionPolicy {
        let ages_ms = std::array::from_fn(|tier| self.ages_ms[tier].or(policy.ages_ms[tier]));
        let usual = resolved(&defaults(), &ages_ms);
        let longer_part = |one: &PolicyOverride| {
            let longer = |tier: usize| one.ages_ms[tier].filter(|age_ms| *age_ms > usual[tier]);
            let ages_ms: ConfiguredAges = std::array::from_fn(longer);
            ages_ms.iter().any(Option::is_some).then(|| PolicyOverride { ages_ms, ..one.clone() })
        };
        let mut overrides: Vec<PolicyOverride> = match &self.overrides {
            ConfiguredOverrides::Unknown => policy.overrides.clone(),
            ConfiguredOverrides::Omitted => {
                policy.overrides.iter().filter_map(longer_part).collect()
            }
            ConfiguredOverrides::Listed(overrides) => overrides.clone(),
        };
        let is_listed = matches!(self.overrides, ConfiguredOverrides::Listed(_));
        for (tenant, age_ms) in self.tenants_ms.iter().filter(|(_, age_ms)| **age_ms > usual[0]) {
            let tenant = Some(tenant.as_str().to_owned());
            let own = |one: &PolicyOverride| one.tenant == tenant && one.selector.is_none();
            match overrides.iter().position(own) {
                // The configuration file takes precedence.
                Some(at) if is_listed && overrides[at].ages_ms[0].is_some() => {}
                Some(at) => overrides[at].ages_ms[0] = overrides[at].ages_ms[0].max(Some(*age_ms)),
                None => {
                    let ages_ms = [Some(*age_ms), None, None, None];
                    overrides.push(PolicyOverride { tenant, selector: None, ages_ms });
                }
            }
        }
        let bytes_max = self.bytes_max.or(policy.bytes_max).filter(|bytes| *bytes > 0);
        RetentionPolicy { ages_ms, overrides, bytes_max }
    }

    /// The same for each of `policies`.
    pub(super) fn applied_to_all(&self, policies: &[RetentionPolicy]) -> Vec<RetentionPolicy> {
        let mut applied: Vec<_> = policies.iter().map(|policy| self.applied_to(policy)).collect();
        applied.dedup();
        applied
    }
}

fn configured(ages: &TierAges) -> ConfiguredAges {
    Tier::ALL.map(|tier| ages.get(&tier).copied())
}

fn defaults() -> Ages {
    Tier::ALL.map(Tier::retention_default_ms)
}

/// Settings of several processes may contradict each other, so a tier that is too short is extended and not refused.
fn resolved(inherited: &Ages, configured: &ConfiguredAges) -> Ages {
    let mut finer_ms = 0;
    std::array::from_fn(|tier| {
        finer_ms = configured[tier].unwrap_or(inherited[tier]).max(finer_ms);
        finer_ms
    })
}

/// `policies` without those that keep nothing beyond another one.
pub(super) fn without_redundant(
    policies: impl IntoIterator<Item = RetentionPolicy>,
) -> Result<Vec<RetentionPolicy>, Failure> {
    let mut needed: Vec<(RetentionPolicy, Config)> = Vec::new();
    for policy in policies {
        let config = Config::of_policy(&policy)?;
        needed.retain(|(_, earlier)| !config.covers(earlier));
        if !needed.iter().any(|(_, earlier)| earlier.covers(&config)) {
            needed.push((policy, config));
        }
    }
    Ok(needed.into_iter().map(|(policy, _)| policy).collect())
}

impl Config {
    /// Keeps what any of `policies` keeps.
    pub(super) fn of_policies(policies: &[RetentionPolicy]) -> Result<Self, Failure> {
        let configs = policies.iter().map(Self::of_policy).collect::<Result<Vec<_>, _>>()?;
        let longest = configs.into_iter().reduce(|one, other| Self {
            retention: one.retention.longest(&other.retention),
            bytes_max: one.bytes_max.zip(other.bytes_max).map(|(one, other)| one.max(other)),
        });
        longest.ok_or_else(|| unreadable("it has no policy"))
    }

    fn of_policy(policy: &RetentionPolicy) -> Result<Self, Failure> {
        let ages = resolved(&defaults(), &policy.ages_ms);
        let mut overrides = Vec::new();
        for one in &policy.overrides {
            let series = ChosenSeries::read(one.tenant.as_deref(), one.selector.as_deref());
            let series = series.map_err(|reason| unreadable(&reason.to_string()))?;
            overrides.push(Override { series, ages: resolved(&ages, &one.ages_ms) });
        }
        let retention = Retention { ages, overrides, distributions: Distributions::default() };
        Ok(Self { retention, bytes_max: policy.bytes_max })
    }

    /// Whether it certainly keeps all that `other` keeps.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let is_longer = |(_, own, other): &(ChosenSeries, Ages, Ages)| {
            own.iter().zip(other).all(|(own, other)| own >= other)
        };
        self.bytes_max.unwrap_or(u64::MAX) >= other.bytes_max.unwrap_or(u64::MAX)
            && (self.retention == other.retention
                || self.retention.pairs(&other.retention).iter().all(is_longer))
    }
}

fn unreadable(reason: &str) -> Failure {
    let text = format!("the archive's stored retention cannot be used: {reason}; upgrade Varve");
    Failure::new(FailureKind::Unavailable, "err-varve-archive-newer", text)
}

impl Retention {
    /// Keeps each series in each tier for the longer of both times.
    fn longest(&self, other: &Self) -> Self {
        let longer = |(series, own, other): (ChosenSeries, Ages, Ages)| Override {
            series,
            ages: std::array::from_fn(|tier| own[tier].max(other[tier])),
        };
        let mut overrides: Vec<_> = self.pairs(other).into_iter().map(longer).collect();
        let ages = overrides.pop().map_or(self.ages, |rest| rest.ages);
        Self { ages, overrides, distributions: Distributions::default() }
    }

    /// Sets of series with their ages in both. The first set that has a series applies, and the last one has all.
    fn pairs(&self, other: &Self) -> Vec<(ChosenSeries, Ages, Ages)> {
        let with_rest = |retention: &Self| {
            let series = ChosenSeries { tenant: None, matchers: Vec::new() };
            let mut overrides = retention.overrides.clone();
            overrides.push(Override { series, ages: retention.ages });
            overrides
        };
        let (mut pairs, others) = (Vec::<(ChosenSeries, Ages, Ages)>::new(), with_rest(other));
        for own in with_rest(self) {
            for other in &others {
                if let Some(series) = own.series.intersection(&other.series)
                    && !pairs.iter().any(|(earlier, ..)| earlier.includes(&series))
                {
                    pairs.push((series, own.ages, other.ages));
                }
            }
        }
        pairs
    }
}
