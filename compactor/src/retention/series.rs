//! Series that a setting names, and of which of them the archive keeps distributions.

use std::fmt;

use config::SeriesSetting;
use model::matcher::RegexBudget;
use model::{MatchOp, Matcher, TenantId};
use promql::parse::parse_match_within;

use super::{KEPT_SETS_MAX, Reason, RetentionError, SELECTOR_BYTES_MAX, SELECTORS_MAX};

/// Series by tenant and selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ChosenSeries {
    /// Whose; everybody's without one.
    pub(super) tenant: Option<TenantId>,
    /// Which; all without any.
    pub(super) matchers: Vec<Matcher>,
}

/// Of which series the archive keeps how their values are spread, beside what they come to.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Distributions(Vec<ChosenSeries>);

/// Sets of matchers for the series that satisfy one of `old`, and one of `new`. `None` stands for all series.
pub(crate) fn intersection(
    old: Option<&[Vec<Matcher>]>,
    new: Vec<Vec<Matcher>>,
) -> Vec<Vec<Matcher>> {
    let Some(old) = old else { return new };
    let both = |one: &[Matcher], other: &[Matcher]| -> Vec<Matcher> {
        one.iter().chain(other.iter().filter(|it| !one.contains(it))).cloned().collect()
    };
    let mut sets = Vec::new();
    for set in new {
        if old.iter().any(|wider| wider.iter().all(|it| set.contains(it))) {
            sets.push(set);
        } else {
            sets.extend(old.iter().map(|other| both(other, &set)));
        }
    }
    if sets.len() > KEPT_SETS_MAX {
        // Short sets cover more queries.
        sets.sort_by_key(Vec::len);
        sets.truncate(KEPT_SETS_MAX);
    }
    sets
}

impl ChosenSeries {
    pub(super) fn read(tenant: Option<&str>, selector: Option<&str>) -> Result<Self, Reason> {
        let tenant = tenant.map(TenantId::new).transpose()?;
        let matchers = match selector {
            None => Vec::new(),
            Some(selector) if selector.len() > SELECTOR_BYTES_MAX => {
                return Err(Reason::Long { bytes: selector.len() });
            }
            Some(selector) => {
                parse_match_within(selector, &mut RegexBudget::default().for_storage())
                    .map_err(|error| Reason::Selector { selector: selector.to_owned(), error })?
            }
        };
        Ok(Self { tenant, matchers })
    }

    /// Whether these are all series there are.
    pub(super) const fn is_all(&self) -> bool {
        self.tenant.is_none() && self.matchers.is_empty()
    }

    /// Whether it certainly has all series of `other`.
    pub(super) fn includes(&self, other: &Self) -> bool {
        (self.tenant.is_none() || self.tenant == other.tenant)
            && self.matchers.iter().all(|matcher| other.matchers.contains(matcher))
    }

    /// The series that both have; `None` if there are certainly none.
    pub(super) fn intersection(&self, other: &Self) -> Option<Self> {
        if other.tenant.as_ref().is_some_and(|tenant| !self.may_be_of(tenant)) {
            return None;
        }
        let more = other.matchers.iter().filter(|matcher| !self.matchers.contains(matcher));
        let matchers: Vec<Matcher> = self.matchers.iter().chain(more).cloned().collect();
        let is_excluded = |equal: &Matcher| {
            matchers.iter().any(|it| it.name() == equal.name() && !it.matches(equal.value()))
        };
        if matchers.iter().filter(|it| it.op() == MatchOp::Equal).any(is_excluded) {
            return None;
        }
        Some(Self { tenant: self.tenant.clone().or_else(|| other.tenant.clone()), matchers })
    }

    /// Whether a tenant may have some of them.
    pub(super) fn may_be_of(&self, tenant: &TenantId) -> bool {
        self.tenant.as_ref().is_none_or(|own| own == tenant)
    }
}

/// As `{job="b"} of tenant a`.
impl fmt::Display for ChosenSeries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let matchers: Vec<_> = self.matchers.iter().map(ToString::to_string).collect();
        let selector = format!("{{{}}}", matchers.join(", "));
        match &self.tenant {
            None if self.matchers.is_empty() => f.write_str("all series"),
            None => f.write_str(&selector),
            Some(tenant) if self.matchers.is_empty() => write!(f, "tenant {tenant}"),
            Some(tenant) => write!(f, "{selector} of tenant {tenant}"),
        }
    }
}

impl Distributions {
    pub(super) fn read(settings: &[SeriesSetting]) -> Result<Self, RetentionError> {
        let mut chosen = Self::default();
        for (at, SeriesSetting { tenant, selector }) in settings.iter().enumerate() {
            let series = ChosenSeries::read(tenant.as_deref(), selector.as_deref());
            let in_error =
                |reason| RetentionError { place: format!("distributions[{at}]"), reason };
            chosen.0.push(series.map_err(in_error)?);
        }
        // Each file's entry in a log names all that apply to its tenant.
        let named = chosen.0.iter().filter_map(|series| series.tenant.clone());
        for tenant in named.chain([TenantId::anonymous()]) {
            let count = chosen.of_tenant(&tenant).len();
            if count > SELECTORS_MAX {
                let reason = Reason::TooMany { tenant, count };
                return Err(RetentionError { place: "distributions".to_owned(), reason });
            }
        }
        Ok(chosen)
    }

    /// Sets of matchers. A tenant's series has distributions if it satisfies all of one of them.
    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> Vec<Vec<Matcher>> {
        let own = self.0.iter().filter(|series| series.may_be_of(tenant));
        own.map(|series| series.matchers.clone()).collect()
    }
}

/// A line, or nothing if there are none.
impl fmt::Display for Distributions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let series: Vec<_> = self.0.iter().map(ToString::to_string).collect();
        if series.is_empty() {
            Ok(())
        } else {
            write!(f, "\ndistributions of {}", series.join(", "))
        }
    }
}
