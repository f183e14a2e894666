//! From matchers to refs.
//!
//! The matcher whose label pairs have the fewest series gives the candidates. Those are looked for in the next
//! postings lists as long as these are short, too; every other matcher is then tested on each candidate's own pairs,
//! which are a few numbers side by side. So a long postings list is never walked to find a few series.
//!
//! A matcher such as `image!=""` has to inspect all values of its label to find its pairs. If there are far fewer
//! candidates than values, it is *deferred* instead: it is tested on the value of each candidate.

mod filter;
mod matches;

use model::{Matcher, TenantId};

use crate::dirty_pages::PAGE_LEN;
use crate::index::{Index, NameId, PairId, TenantNumber};
use crate::select::steps::{
    Outdated, PairWalk, REPORTED_ITEMS, SERIES_UNDER_LOCK, SteppedRead, continuous,
};
use crate::state::State;
use filter::{DeferredMatchers, PairSet, retain_by_pairs};

pub(crate) use filter::PairFilter;
pub(crate) use matches::{COPIED_PER_LOOK, MatchStep, retain_possible};

/// How many refs of a postings list are walked while the pairs of one series are looked at: these are mostly not in the
/// processor's cache.
const WALKED_PER_LOOK: u64 = 16;

/// Testing a deferred matcher on one candidate costs as much as inspecting this many values.
pub(super) const VALUES_PER_CANDIDATE: u64 = 2;

/// What one matcher says about a series, by its pairs.
#[derive(Debug)]
enum PairCondition {
    /// One of these pairs must be there. They list this many `series` in memory, and evicted pages so many times. A hint only
    /// saves work, and is not part of filters.
    Needs { pairs: Vec<PairId>, series: u64, listings: u64, is_hint: bool },
    /// None of these pairs may be there.
    Forbids { pairs: Vec<PairId> },
}

/// A search's policy for matchers that have to inspect many label values.
#[derive(Debug, Clone, Copy)]
enum ManyValues {
    /// It defers those that have far more values than there are candidates.
    Inspect,
    /// It also defers those that would take more than one step.
    Defer,
    /// It gives up if there are more than this many in all.
    Refuse(u64),
}

/// The matchers of one selection, looked up in the index. The default finds nothing.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The pair that all series of the tenant have.
    root: Option<PairId>,
    /// The fewest series first, and behind them what gives no candidates.
    conditions: Vec<PairCondition>,
    deferred: DeferredMatchers,
    /// At most this many series satisfy the conditions, including evicted ones.
    candidates: u64,
    /// Label values that were inspected for the conditions.
    inspected: u64,
}

/// Refs of the tenant's series in memory that satisfy all matchers, ascending. All of it is done under the caller's lock.
pub(crate) fn find(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Vec<u32> {
    Search::new(state, tenant, matchers).find(state)
}

impl Search {
    /// Looks the matchers up under the caller's lock.
    pub(crate) fn new(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Self {
        continuous(Self::in_steps(&mut SteppedRead::of_locked(state), tenant, matchers))
    }

    /// Looks the matchers up, and makes the current state the instant of `read`.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn in_steps(
        read: &mut SteppedRead<'_>,
        tenant: &TenantId,
        matchers: &[Matcher],
    ) -> Result<Self, Outdated> {
        read.begin_instant();
        Ok(Self::with(read, tenant, matchers, ManyValues::Inspect)?.unwrap_or_default())
    }

    /// As [`Search::new`], for a caller that tests only some candidates. It inspects few label values.
    pub(crate) fn lazy(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Self {
        let mut read = SteppedRead::of_locked(state);
        continuous(Self::with(&mut read, tenant, matchers, ManyValues::Defer)).unwrap_or_default()
    }

    /// As [`Search::new`], if [`Search::checks`] are at most `checks_max`, and none of them may be slow.
    pub(crate) fn quick(
        state: &State,
        tenant: &TenantId,
        matchers: &[Matcher],
        checks_max: u64,
    ) -> Option<Self> {
        if matchers.iter().any(Matcher::may_be_slow) {
            return None;
        }
        let mut read = SteppedRead::of_locked(state);
        let search = Self::with(&mut read, tenant, matchers, ManyValues::Refuse(checks_max));
        continuous(search).filter(|it| it.checks() <= checks_max)
    }

    /// `None` only with [`ManyValues::Refuse`].
    fn with(
        read: &mut SteppedRead<'_>,
        tenant: &TenantId,
        matchers: &[Matcher],
        many_values: ManyValues,
    ) -> Result<Option<Self>, Outdated> {
        let index = &read.state().index;
        let tenant = index.find_tenant(tenant.as_str());
        let Some((tenant, root)) = tenant.and_then(|it| Some((it, index.root(it)?))) else {
            return Ok(Some(Self::default()));
        };
        let mut named = Vec::with_capacity(matchers.len());
        for matcher in matchers {
            let matches_absent = matcher.matches_empty();
            // The empty name is the root's, which is no label.
            let name = index.find_name(tenant, matcher.name()).filter(|it| *it != index.name(root));
            match name.filter(|_| matcher.matches_nonempty() != Some(matches_absent)) {
                Some(name) => named.push((values_to_inspect(index, name, matcher), name, matcher)),
                // The result is the same for every series.
                None if matches_absent => {}
                None => return Ok(Some(Self::default())),
            }
        }
        named.sort_by_key(|(values, ..)| *values);
        let candidates =
            candidates(index.postings(root).len().into(), index.evicted_pages(root).len().into());
        let mut search = Self { root: Some(root), candidates, ..Self::default() };
        for (values, name, matcher) in named {
            let inspected = search.inspected + values;
            let is_too_long =
                matches!(many_values, ManyValues::Defer) && inspected > SERIES_UNDER_LOCK as u64;
            if is_too_long || values / VALUES_PER_CANDIDATE > search.candidates {
                search.deferred.0.push((name, matcher.clone()));
                continue;
            }
            if matches!(many_values, ManyValues::Refuse(values_max) if inspected > values_max) {
                return Ok(None);
            }
            search.inspected = inspected;
            // A series without the label has no pair of that name. So only those pairs matter that change the answer.
            let matches_absent = matcher.matches_empty();
            let pairs = pairs_where(read, tenant, name, matcher, !matches_absent)?;
            match (pairs.is_empty(), matches_absent) {
                (true, true) => {}
                (true, false) => return Ok(Some(Self { inspected, ..Self::default() })),
                (false, true) => search.conditions.push(PairCondition::Forbids { pairs }),
                (false, false) => search.need(read, pairs, false)?,
            }
        }
        Ok(Some(search))
    }

    /// Allows the search to omit series that have none of `pairs`, which are of one name.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn hint(
        &mut self,
        read: &mut SteppedRead<'_>,
        pairs: Vec<PairId>,
    ) -> Result<(), Outdated> {
        self.need(read, pairs, true)
    }

    fn need(
        &mut self,
        read: &mut SteppedRead<'_>,
        pairs: Vec<PairId>,
        is_hint: bool,
    ) -> Result<(), Outdated> {
        let mut series = 0;
        let mut listings = 0;
        for part in pairs.chunks(REPORTED_ITEMS) {
            let index = &read.state().index;
            for pair in part {
                series += u64::from(index.postings(*pair).len());
                listings += u64::from(index.evicted_pages(*pair).len());
            }
            read.report(part.len())?;
        }
        self.candidates = self.candidates.min(candidates(series, listings));
        let has_fewer = |it: &PairCondition| match it {
            PairCondition::Needs { series: other, .. } => *other <= series,
            PairCondition::Forbids { .. } => false,
        };
        let at = self.conditions.partition_point(has_fewer);
        self.conditions.insert(at, PairCondition::Needs { pairs, series, listings, is_hint });
        Ok(())
    }

    /// At most this many series are found, including evicted ones.
    pub(crate) const fn candidates(&self) -> u64 {
        self.candidates
    }

    /// The label values that were inspected, plus the most series that [`Search::find`] checks. `u64::MAX` if that is
    /// every series.
    pub(crate) fn checks(&self) -> u64 {
        match (self.root, self.conditions.first()) {
            (None, _) => self.inspected,
            (_, Some(PairCondition::Needs { series, .. })) => self.inspected + *series,
            _ => u64::MAX,
        }
    }

    /// As [`find`], in the state in which the matchers were looked up.
    pub(crate) fn find(&self, state: &State) -> Vec<u32> {
        let Some(root) = self.root else { return Vec::new() };
        let (mut refs, rest) = match self.conditions.as_slice() {
            [PairCondition::Needs { pairs, .. }, rest @ ..] => (union(state, pairs), rest),
            all => (union(state, &[root]), all),
        };
        let all = u64::from(state.index.postings(root).len());
        let rest = narrow(state, &mut refs, rest).iter().filter(|it| it.excludes_any(all));
        if !refs.is_empty() && (rest.clone().next().is_some() || !self.deferred.0.is_empty()) {
            let filter = PairFilter::new(rest, DeferredMatchers::default());
            refs = retain_by_pairs(state, &refs, |pairs| {
                filter.may_match(pairs) && self.deferred.matches(&state.index, pairs)
            });
        }
        state.retain_own(&mut refs);
        refs
    }

    /// Whether any evicted series may be found.
    pub(crate) fn may_find_evicted(&self, state: &State) -> bool {
        let is_unlisted =
            |it: &PairCondition| matches!(it, PairCondition::Needs { listings: 0, .. });
        self.root.is_some_and(|root| !state.index.evicted_pages(root).is_empty())
            && !self.conditions.iter().any(is_unlisted)
    }

    /// The evicted pages that have all pairs that are needed, though perhaps not in one series. Ascending.
    pub(crate) fn evicted_pages(&self, state: &State) -> Vec<u32> {
        let list = |pair: &PairId| state.index.evicted_pages(*pair);
        let all_of = |pairs: &[PairId]| {
            let mut pages: Vec<u32> = pairs.iter().flat_map(|pair| list(pair).iter()).collect();
            pages.sort_unstable();
            pages.dedup();
            pages
        };
        let mut needed: Vec<&[PairId]> = self.needed().into_iter().flatten().collect();
        needed.sort_by_cached_key(|pairs| {
            pairs.iter().map(|it| u64::from(list(it).len())).sum::<u64>()
        });
        let Some((fewest, others)) = needed.split_first() else { return Vec::new() };
        let mut pages = all_of(fewest);
        for pairs in others {
            match pairs {
                _ if pages.is_empty() => break,
                [pair] => list(pair).intersect(&mut pages),
                _ => retain_listed(&state.index, pairs, &mut pages),
            }
        }
        pages
    }

    /// What tells of any series whether it is found, be it another tenant's; `None` if none is.
    pub(crate) fn filter(&self) -> Option<PairFilter> {
        self.root.map(|root| self.filter_with(root))
    }

    fn filter_with(&self, root: PairId) -> PairFilter {
        let mut filter = PairFilter::new(self.conditions.iter(), self.deferred.clone());
        filter.sets.push((PairSet::One(root.0), true));
        filter
    }

    /// The sets of pairs of each of which a series needs one, with the root; `None` if no series will do.
    fn needed(&self) -> Option<impl Iterator<Item = &[PairId]>> {
        let root = self.root.as_ref()?;
        let needed = self.conditions.iter().filter_map(|condition| match condition {
            PairCondition::Needs { pairs, .. } => Some(pairs.as_slice()),
            PairCondition::Forbids { .. } => None,
        });
        Some(needed.chain([std::slice::from_ref(root)]))
    }
}

/// How many label values [`pairs_where`] inspects, beyond the one of an equality.
pub(super) fn values_to_inspect(index: &Index, name: NameId, matcher: &Matcher) -> u64 {
    let (listed, all) = (matcher.listed(), index.pairs_of(name).len());
    let values = match listed {
        Some(listed) if matcher.is_positive() != matcher.matches_empty() => {
            listed.len().saturating_sub(1)
        }
        _ => all + listed.map_or(0, <[_]>::len),
    };
    values as u64
}

/// The most series in this many `pages` that are evicted, and `series` in memory.
const fn candidates(series: u64, pages: u64) -> u64 {
    series + pages * PAGE_LEN as u64
}

/// Keeps those of the ascending `pages` that are listed under one of `pairs`.
fn retain_listed(index: &Index, pairs: &[PairId], pages: &mut Vec<u32>) {
    let (Some(first), Some(last)) = (pages.first().copied(), pages.last().copied()) else { return };
    let mut is_listed = vec![false; pages.len()];
    let mut missing = pages.len();
    let lists = pairs.iter().map(|pair| index.evicted_pages(*pair).iter());
    for page in lists.flat_map(|list| list.take_while(move |page| *page <= last)) {
        if page >= first
            && let Ok(at) = pages.binary_search(&page)
        {
            missing -= usize::from(!std::mem::replace(&mut is_listed[at], true));
        }
        // Nearly every page has a pair of a matcher such as `container!=""`.
        if missing == 0 {
            return;
        }
    }
    let mut is_listed = is_listed.into_iter();
    pages.retain(|_| is_listed.next() == Some(true));
}

/// The pairs of a name whose values satisfy `matcher`; if not `satisfy`, those whose values do not. After a release of the
/// lock, some may be there twice.
fn pairs_where(
    read: &mut SteppedRead<'_>,
    tenant: TenantNumber,
    name: NameId,
    matcher: &Matcher,
    satisfy: bool,
) -> Result<Vec<PairId>, Outdated> {
    let walk = PairWalk::new(tenant, matcher.name());
    if matcher.matches_nonempty() == Some(satisfy) {
        return walk.filter(read, |_, _| true);
    }
    let Some(listed) = matcher.listed() else {
        return walk.filter(read, |index, pair| matcher.matches(index.value(pair)) == satisfy);
    };
    let mut found = Vec::new();
    for values in listed.chunks(REPORTED_ITEMS) {
        found.extend(values.iter().filter_map(|value| read.state().index.find_pair(name, value)));
        read.report(values.len())?;
    }
    if matcher.is_positive() == satisfy {
        return Ok(found);
    }
    let found = PairSet::new(&found);
    walk.filter(read, |_, pair| !found.has(pair.0))
}

/// Refs that have one of `pairs`, ascending. The pairs are of one name, so no ref comes twice.
fn union(state: &State, pairs: &[PairId]) -> Vec<u32> {
    let mut refs = Vec::new();
    for pair in pairs {
        refs.extend(state.index.postings(*pair).iter());
    }
    if pairs.len() > 1 {
        refs.sort_unstable();
    }
    refs
}

/// Keeps the refs that are in the next lists, too, while one is so short that walking it is quicker than looking at
/// each of `refs`. Returns the conditions that have still to be asked.
fn narrow<'a>(
    state: &State,
    refs: &mut Vec<u32>,
    conditions: &'a [PairCondition],
) -> &'a [PairCondition] {
    let mut rest = conditions;
    while let [condition, others @ ..] = rest
        && let Some(pair) = condition.short_list(refs.len())
    {
        state.index.postings(pair).intersect(refs);
        rest = others;
    }
    rest
}

impl PairCondition {
    /// Whether it excludes any of the tenant's series in memory, of which there are `all`. The name of the only cluster does
    /// not, and needs no test.
    const fn excludes_any(&self, all: u64) -> bool {
        match self {
            Self::Needs { series, .. } => *series < all,
            Self::Forbids { .. } => true,
        }
    }

    /// The condition's only pair, if walking the postings is quicker than looking at this many `candidates`.
    fn short_list(&self, candidates: usize) -> Option<PairId> {
        match self {
            Self::Needs { pairs, series, .. } if pairs.len() == 1 => {
                (*series <= candidates as u64 * WALKED_PER_LOOK).then_some(pairs[0])
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
