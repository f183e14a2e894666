//! Which tiers have which days, so that queries choose.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::{try_join, try_join_all};
use model::{Day, Failure, Matcher, TenantId, Tier, TimeRange};

use super::catalog::{TableFiles, TableKind};
use super::row_groups::Wanted;
use super::selection::Gathered;
use super::series_index::SeriesIndex;
use super::series_range::SeriesRange;
use super::snapshot::ArchiveSnapshot;
use crate::tables::days::{TableDay, write_matchers};

/// A label that no series has. The choice of tiers ignores matchers on it, so that a client can learn from the infos of a query
/// whether a selector's days are downsampled, without reading any series.
pub const TIER_PROBE_LABEL: &str = "__no_series__";

/// Days of the archive, each with the tiers that have all that it has of a selection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierDays {
    tiers: BTreeMap<Day, [bool; Tier::ALL.len()]>,
    /// Days with rollups that have no distributions of some of the series.
    without_distributions: BTreeSet<Day>,
    estimated: BTreeSet<Day>,
}

/// The tables of numbers or of histograms, and what they have of a selection.
struct KindDays {
    kind: fn(Tier) -> TableKind,
    /// As [`Tier::ALL`].
    tables: Vec<Arc<TableFiles>>,
    days: TierDays,
}

/// Candidates of which a tier has kept the same series.
struct Check {
    /// A selected series is still there if it satisfies one of these sets.
    sets: Vec<Vec<Matcher>>,
    /// Ascending.
    days: Vec<(Day, Tier)>,
}

/// Days, each with a tier that may lack some of the selected series.
type Candidates = BTreeSet<(Day, Tier)>;

impl Gathered for Candidates {
    fn bytes(&self) -> usize {
        self.len() * size_of::<(Day, Tier)>()
    }
}

impl ArchiveSnapshot {
    /// Which days each tier has of the series that satisfy these matchers. Rollups of a day count only if they come from
    /// all of its samples, and a tier that keeps some series longer than others only if the matchers imply these.
    ///
    /// # Errors
    /// When a table cannot be read.
    #[chassis::boxed]
    pub async fn tier_days(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
    ) -> Result<TierDays, Failure> {
        self.tier_days_in(tenant, matchers, TimeRange::new(0, -1)).await
    }

    /// As [`Self::tier_days`]. For the days of `range`, a tier also counts if it has all series that the matchers actually
    /// select. That takes the labels of these days, but only where a tier has some series and not others.
    ///
    /// # Errors
    /// When a table cannot be read, or the store does not respond.
    #[chassis::boxed]
    pub async fn tier_days_in(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<TierDays, Failure> {
        self.tier_days_of(tenant, matchers, range, Day::NONE..=self.archived.day).await
    }

    /// As [`Self::tier_days_in`], but only with the days of `range` and the two adjacent ones, so that its cost does not depend
    /// on the age of the archive.
    ///
    /// # Errors
    /// As [`Self::tier_days_in`].
    #[chassis::boxed]
    pub async fn tier_days_around(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<TierDays, Failure> {
        let last = Day(Day::of(range.end_ms).0 + 1).min(self.archived.day);
        let first = Day::of(range.start_ms).previous().min(last);
        self.tier_days_of(tenant, matchers, range, first..=last).await
    }

    /// As [`Self::tier_days_in`], with the `listed` days.
    async fn tier_days_of(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
        listed: RangeInclusive<Day>,
    ) -> Result<TierDays, Failure> {
        let selecting: Vec<Matcher> =
            matchers.iter().filter(|it| it.name() != TIER_PROBE_LABEL).cloned().collect();
        let matchers = selecting.as_slice();
        let numbers = self.days_of(TableKind::Numbers, tenant, matchers, &listed);
        let histograms = self.days_of(TableKind::Histograms, tenant, matchers, &listed);
        let kinds: [KindDays; 2] = try_join(numbers, histograms).await?.into();
        let mut days = kinds[0].days.clone().and(&kinds[1].days);
        let mut candidates = days.finer_tiers(&kinds, range);
        for kind in &kinds {
            if candidates.is_empty() {
                break;
            }
            match Box::pin(self.keep_complete(kind, tenant, matchers, candidates)).await {
                Ok(complete) => candidates = complete,
                Err(failure) if failure.is_retryable() => return Err(failure),
                // A damaged file fails only the queries that need its samples.
                Err(_) => return Ok(days),
            }
        }
        candidates.into_iter().for_each(|(day, tier)| days.add(day, tier));
        Ok(days)
    }

    /// Removes the candidates that lack a selected series of this kind. The coarsest tier of a day lists these series.
    async fn keep_complete(
        &self,
        of: &KindDays,
        tenant: &TenantId,
        matchers: &[Matcher],
        candidates: Candidates,
    ) -> Result<Candidates, Failure> {
        // By the tier that lists the series: the days to check, and the series that each candidate still has.
        let mut checks: BTreeMap<Tier, BTreeMap<String, Check>> = BTreeMap::new();
        for (day, tier) in candidates.iter().filter(|(day, tier)| !of.days.has(*tier, *day)) {
            let coarsest = Tier::ALL.into_iter().rfind(|tier| of.days.has(*tier, *day));
            let kept = of.day(*tier, *day).and_then(|it| it.kept.as_deref()).unwrap_or_default();
            let key = write_matchers(kept);
            let check = checks.entry(coarsest.unwrap_or(Tier::OneDay)).or_default().entry(key);
            let sets = || kept.iter().map(|set| [matchers, set.as_slice()].concat()).collect();
            check
                .or_insert_with(|| Check { sets: sets(), days: Vec::new() })
                .days
                .push((*day, *tier));
        }
        let mut complete = candidates;
        for (coarsest, checks) in checks {
            for check in checks.into_values() {
                let ranges = check.days.iter().map(|(day, _)| day.range());
                let tables = &[((of.kind)(coarsest), ranges.collect::<Arc<[TimeRange]>>())];
                let wanted = Wanted { tenant, matcher_sets: &[matchers], tables };
                let groups = self.shared.row_groups(&self.archived, wanted).await?;
                let extents: Vec<TimeRange> = groups.iter().map(|group| group.days).collect();
                let shared = Arc::new((check, extents, matchers.to_vec()));
                let look = move |complete: &mut Candidates, group: usize, index: &SeriesIndex| {
                    let (check, extents, matchers) = &*shared;
                    check.remove_incomplete(complete, extents[group], index, matchers);
                    Ok(())
                };
                complete = self
                    .shared
                    .look_at_series(&groups, SeriesRange::ALL, &[matchers], complete, look)
                    .await?;
            }
        }
        Ok(complete)
    }

    /// The `listed` days of one kind of samples.
    async fn days_of(
        &self,
        kind: fn(Tier) -> TableKind,
        tenant: &TenantId,
        matchers: &[Matcher],
        listed: &RangeInclusive<Day>,
    ) -> Result<KindDays, Failure> {
        let (catalog, archived) = (&self.shared.catalog, &self.archived);
        let tables = Tier::ALL.map(|tier| catalog.files(tenant, kind(tier), archived));
        let tables = try_join_all(tables).await?;
        let is_current = |day: &Day, of: &TableDay| is_current(&tables, *day, of);
        let (mut whole, mut partial) = (TierDays::default(), TierDays::default());
        let mut without_distributions = BTreeSet::new();
        for (tier, table) in Tier::ALL.into_iter().zip(&tables) {
            let days = table.days.range(listed.clone());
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
        Ok(KindDays { kind, tables, days: TierDays { without_distributions, ..whole } })
    }
}

/// Whether a day of a table comes from the current version of its samples.
fn is_current(tables: &[Arc<TableFiles>], day: Day, of: &TableDay) -> bool {
    tables[Tier::Raw as usize].days.get(&day).is_none_or(|samples| samples.version == of.version)
}

impl KindDays {
    fn day(&self, tier: Tier, day: Day) -> Option<&TableDay> {
        self.tables[tier as usize].days.get(&day).filter(|of| is_current(&self.tables, day, of))
    }
}

impl Check {
    /// Removes its candidates within `extent` if `index` has a selected series that their tier has not kept.
    fn remove_incomplete(
        &self,
        complete: &mut Candidates,
        extent: TimeRange,
        index: &SeriesIndex,
        matchers: &[Matcher],
    ) {
        let own = || self.days.iter().filter(|(day, _)| extent.contains(day.end_ms()));
        if !own().any(|candidate| complete.contains(candidate)) {
            return;
        }
        let kept = if self.sets.is_empty() { 0 } else { index.find_any(&self.sets).len() };
        if kept < index.find(matchers).len() {
            own().for_each(|candidate| _ = complete.remove(candidate));
        }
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

    /// For the days of `range`, the tiers that have some series and are finer than any that is known to have all.
    fn finer_tiers(&self, kinds: &[KindDays], range: TimeRange) -> Candidates {
        if range.is_empty() {
            return Candidates::new();
        }
        let days = self.tiers.range(Day::of(range.start_ms)..=Day::of(range.end_ms));
        let finer = days.flat_map(|(day, tiers)| {
            let lacking = Tier::ALL.into_iter().take_while(move |tier| !tiers[*tier as usize]);
            lacking.map(move |tier| (*day, tier))
        });
        finer.filter(|(day, tier)| kinds.iter().any(|of| of.day(*tier, *day).is_some())).collect()
    }

    /// Days with either, each with the tiers that have both.
    fn and(mut self, other: &Self) -> Self {
        for (day, tiers) in &other.tiers {
            let known = self.tiers.entry(*day).or_insert(*tiers);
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
