//! Which tiers have which days, so that queries choose.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{try_join, try_join_all};
use model::{Day, Failure, Matcher, TenantId, Tier};

use super::catalog::TableKind;
use super::snapshot::ArchiveSnapshot;
use crate::tables::days::TableDay;

/// Days of the archive, each with the tiers that have all that it has of a selection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierDays {
    tiers: BTreeMap<Day, [bool; Tier::ALL.len()]>,
    /// Days with rollups that have no distributions of some of the series.
    without_distributions: BTreeSet<Day>,
    estimated: BTreeSet<Day>,
}

impl ArchiveSnapshot {
    /// Which days each tier has of the series that satisfy these matchers. Rollups of a day count only if they come from
    /// all of its samples, and a tier that keeps some series longer than others only for queries that name these.
    ///
    /// # Errors
    /// When a table cannot be read.
    pub async fn tier_days(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
    ) -> Result<TierDays, Failure> {
        let numbers = self.days_of(TableKind::Numbers, tenant, matchers);
        let histograms = self.days_of(TableKind::Histograms, tenant, matchers);
        let (numbers, histograms) = try_join(numbers, histograms).await?;
        Ok(numbers.and(histograms))
    }

    /// The same for samples of one kind.
    async fn days_of(
        &self,
        kind: fn(Tier) -> TableKind,
        tenant: &TenantId,
        matchers: &[Matcher],
    ) -> Result<TierDays, Failure> {
        let (catalog, archived) = (&self.shared.catalog, &self.archived);
        let tables = Tier::ALL.map(|tier| catalog.files(tenant, kind(tier), archived));
        let tables = try_join_all(tables).await?;
        let raw = &tables[Tier::Raw as usize].days;
        let is_current = |day: &Day, of: &TableDay| {
            raw.get(day).is_none_or(|samples| samples.version == of.version)
        };
        let (mut whole, mut partial) = (TierDays::default(), TierDays::default());
        let mut without_distributions = BTreeSet::new();
        for (tier, table) in Tier::ALL.into_iter().zip(&tables) {
            let days = table.days.range(..=archived.day);
            for (day, of) in days.filter(|(day, of)| is_current(day, of)) {
                let found = if of.has_all(matchers) { &mut whole } else { &mut partial };
                found.add(*day, tier);
                whole.estimated.extend(of.is_estimated.then_some(*day));
                if tier != Tier::Raw && !of.has_distributions(matchers) {
                    without_distributions.insert(*day);
                }
            }
        }
        // Where no tier has all series any more, the coarsest one has all that are left, and a finer one may have fewer.
        for (day, found) in partial.tiers {
            let kept = |tier: usize| tables[tier].days.get(&day).map(|of| &of.kept);
            let most = found.iter().rposition(|has| *has).and_then(kept);
            let tiers = std::array::from_fn(|tier| found[tier] && kept(tier) == most);
            whole.tiers.entry(day).or_insert(tiers);
        }
        Ok(TierDays { without_distributions, ..whole })
    }
}

impl TierDays {
    /// Whether a tier has all that the archive has of a day. Where it has nothing, each tier has that.
    #[must_use]
    pub fn has(&self, tier: Tier, day: Day) -> bool {
        self.tiers.get(&day).is_none_or(|tiers| tiers[tier as usize])
    }

    /// Whether the rollups of a day come with the distributions of all series.
    #[must_use]
    pub fn has_distributions(&self, day: Day) -> bool {
        !self.without_distributions.contains(&day)
    }

    /// As [`TableDay::is_estimated`], in any tier.
    #[must_use]
    pub fn is_estimated(&self, day: Day) -> bool {
        self.estimated.contains(&day)
    }

    /// Days with anything, ascending.
    pub fn days(&self) -> impl DoubleEndedIterator<Item = Day> {
        self.tiers.keys().copied()
    }

    /// Days with either, each with the tiers that have both.
    fn and(mut self, other: Self) -> Self {
        for (day, tiers) in other.tiers {
            let known = self.tiers.entry(day).or_insert(tiers);
            let both = std::array::from_fn(|tier| known[tier] && tiers[tier]);
            // Histograms may have no rollups yet of a day whose numbers have nothing else. They get them soon.
            if both.contains(&true) {
                *known = both;
            }
        }
        self
    }

    fn add(&mut self, day: Day, tier: Tier) {
        self.tiers.entry(day).or_default()[tier as usize] = true;
    }
}

impl FromIterator<(Day, Tier)> for TierDays {
    fn from_iter<I: IntoIterator<Item = (Day, Tier)>>(days: I) -> Self {
        let mut found = Self::default();
        days.into_iter().for_each(|(day, tier)| found.add(day, tier));
        found
    }
}
