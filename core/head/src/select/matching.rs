//! From matchers to refs.
//!
//! The matcher whose label pairs have the fewest series gives the candidates. Those are looked for in the next
//! postings lists as long as these are short, too; every other matcher is then tested on each candidate's own pairs,
//! which are a few numbers side by side. So a long postings list is never walked to find a few series.
//!
//! A matcher such as `image!=""` has to inspect all values of its label to find its pairs. If there are far fewer
//! candidates than values, it is *deferred* instead: it is tested on the value of each candidate.

use std::hash::{Hash, Hasher};

use model::prefetch::PREFETCHED_SERIES;
use model::{Matcher, TenantId};

use crate::dirty_pages::PAGE_LEN;
use crate::index::{Index, NameId, PairId};
use crate::state::State;

/// How many refs of a postings list are walked while the pairs of one series are looked at: these are mostly not in the
/// processor's cache.
const WALKED_PER_LOOK: u64 = 16;

/// Testing a deferred matcher on one candidate costs as much as inspecting this many values.
pub(super) const VALUES_PER_CANDIDATE: u64 = 2;

/// What one matcher says about a series, by its pairs.
#[derive(Debug)]
enum PairCondition {
    /// One of these pairs must be there; `series` in memory have one. A hint only saves work, and is not part of filters.
    Needs { pairs: Vec<PairId>, series: u64, is_hint: bool },
    /// None of these pairs may be there.
    Forbids { pairs: Vec<PairId> },
}

/// A set of pairs that is quick to ask.
#[derive(Debug, Hash)]
enum PairSet {
    One(u32),
    Many(Vec<u64>),
}

/// Conditions in the form in which they are tested on one series after the other.
#[derive(Debug)]
pub(crate) struct PairFilter {
    /// Pairs, and whether one of them is wanted.
    sets: Vec<(PairSet, bool)>,
    deferred: DeferredMatchers,
}

/// Matchers that are tested on the values of candidates, each with its label.
#[derive(Debug, Default, Clone)]
struct DeferredMatchers(Vec<(NameId, Matcher)>);

/// The matchers of one selection, looked up in the index. The default finds nothing.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The pair that all series of the tenant have.
    root: Option<PairId>,
    /// The fewest series first, and behind them what gives no candidates.
    conditions: Vec<PairCondition>,
    deferred: DeferredMatchers,
    /// At most so many series satisfy the conditions, including evicted ones.
    candidates: u64,
    /// Label values that were inspected for the conditions.
    inspected: u64,
}

/// Refs of the tenant's series in memory that satisfy all matchers, ascending.
pub(crate) fn find(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Vec<u32> {
    Search::new(state, tenant, matchers).find(state)
}

impl Search {
    pub(crate) fn new(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Self {
        Self::within(state, tenant, matchers, u64::MAX).expect("there is no limit")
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
        Self::within(state, tenant, matchers, checks_max).filter(|it| it.checks() <= checks_max)
    }

    /// `None` if more than `values_max` label values would have to be inspected.
    fn within(
        state: &State,
        tenant: &TenantId,
        matchers: &[Matcher],
        values_max: u64,
    ) -> Option<Self> {
        let index = &state.index;
        let tenant = index.find_tenant(tenant.as_str());
        let Some((tenant, root)) = tenant.and_then(|it| Some((it, index.root(it)?))) else {
            return Some(Self::default());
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
                None => return Some(Self::default()),
            }
        }
        named.sort_by_key(|(values, ..)| *values);
        let candidates = candidates(index, &[root]);
        let mut search = Self { root: Some(root), candidates, ..Self::default() };
        for (values, name, matcher) in named {
            if values / VALUES_PER_CANDIDATE > search.candidates {
                search.deferred.0.push((name, matcher.clone()));
                continue;
            }
            search.inspected += values;
            if search.inspected > values_max {
                return None;
            }
            // A series without the label has no pair of that name. So only those pairs matter that change the answer.
            let matches_absent = matcher.matches_empty();
            let pairs = pairs_where(index, name, matcher, !matches_absent);
            match (pairs.is_empty(), matches_absent) {
                (true, true) => {}
                (true, false) => {
                    return Some(Self { inspected: search.inspected, ..Self::default() });
                }
                (false, true) => search.conditions.push(PairCondition::Forbids { pairs }),
                (false, false) => search.need(index, pairs, false),
            }
        }
        Some(search)
    }

    /// Allows the search to omit series that have none of `pairs`, which are of one name.
    pub(crate) fn hint(&mut self, index: &Index, pairs: Vec<PairId>) {
        self.need(index, pairs, true);
    }

    fn need(&mut self, index: &Index, pairs: Vec<PairId>, is_hint: bool) {
        let series = pairs.iter().map(|pair| u64::from(index.postings(*pair).len())).sum::<u64>();
        self.candidates = self.candidates.min(candidates(index, &pairs));
        let has_fewer = |it: &PairCondition| match it {
            PairCondition::Needs { series: other, .. } => *other <= series,
            PairCondition::Forbids { .. } => false,
        };
        let at = self.conditions.partition_point(has_fewer);
        self.conditions.insert(at, PairCondition::Needs { pairs, series, is_hint });
    }

    /// At most so many series are found, including evicted ones.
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
        // A condition that all of the tenant's series satisfy, such as the name of the only cluster, needs no test.
        let all = u64::from(state.index.postings(root).len());
        let excludes_any = |it: &&PairCondition| match it {
            PairCondition::Needs { series, .. } => *series < all,
            PairCondition::Forbids { .. } => true,
        };
        let rest = narrow(state, &mut refs, rest).iter().filter(excludes_any);
        if !refs.is_empty() && (rest.clone().next().is_some() || !self.deferred.0.is_empty()) {
            let filter = PairFilter::new(rest, DeferredMatchers::default());
            let matches = |series: &u32| {
                let pairs = state.pages.pairs(*series);
                filter.may_match(pairs) && self.deferred.matches(&state.index, pairs)
            };
            let mut kept = Vec::with_capacity(refs.len());
            for part in refs.chunks(PREFETCHED_SERIES) {
                state.pages.prefetch_pairs(part.iter().copied());
                kept.extend(part.iter().copied().filter(matches));
            }
            refs = kept;
        }
        state.retain_own(&mut refs);
        refs
    }

    /// Whether any evicted series may be found. Takes no longer than looking the matchers up did.
    pub(crate) fn may_find_evicted(&self, state: &State) -> bool {
        let is_listed = |pair: &PairId| !state.index.evicted_pages(*pair).is_empty();
        self.needed().is_some_and(|mut needed| needed.all(|pairs| pairs.iter().any(is_listed)))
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
        let root = self.root?;
        let mut filter = PairFilter::new(self.conditions.iter(), self.deferred.clone());
        filter.sets.push((PairSet::One(root.0), true));
        Some(filter)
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

/// At most so many series have one of `pairs`, including evicted ones.
fn candidates(index: &Index, pairs: &[PairId]) -> u64 {
    let of_pair = |pair: &PairId| {
        let pages = u64::from(index.evicted_pages(*pair).len());
        u64::from(index.postings(*pair).len()) + pages * u64::from(PAGE_LEN)
    };
    pairs.iter().map(of_pair).sum()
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

/// The pairs of a name whose values satisfy `matcher`; if not `satisfy`, those whose values do not.
fn pairs_where(index: &Index, name: NameId, matcher: &Matcher, satisfy: bool) -> Vec<PairId> {
    let all = index.pairs_of(name).iter().copied();
    if matcher.matches_nonempty() == Some(satisfy) {
        return all.collect();
    }
    let Some(listed) = matcher.listed() else {
        return all.filter(|pair| matcher.matches(index.value(*pair)) == satisfy).collect();
    };
    let found = listed.iter().filter_map(|value| index.find_pair(name, value));
    let found: Vec<PairId> = found.collect();
    if matcher.is_positive() == satisfy {
        return found;
    }
    let found = PairSet::new(&found);
    all.filter(|pair| !found.has(pair.0)).collect()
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
    while let [PairCondition::Needs { pairs, series, .. }, others @ ..] = rest
        && let [pair] = pairs.as_slice()
        && *series <= refs.len() as u64 * WALKED_PER_LOOK
    {
        state.index.postings(*pair).intersect(refs);
        rest = others;
    }
    rest
}

impl PairFilter {
    fn new<'a>(
        conditions: impl Iterator<Item = &'a PairCondition>,
        deferred: DeferredMatchers,
    ) -> Self {
        let sets = conditions.filter_map(|condition| match condition {
            PairCondition::Needs { is_hint: true, .. } => None,
            PairCondition::Needs { pairs, .. } => Some((PairSet::new(pairs), true)),
            PairCondition::Forbids { pairs } => Some((PairSet::new(pairs), false)),
        });
        Self { sets: sets.collect(), deferred }
    }

    /// Whether a series with these pairs satisfies all but the deferred matchers. Needs no lock.
    #[inline]
    pub(crate) fn may_match(&self, pairs: &[u32]) -> bool {
        self.sets.iter().all(|(set, wanted)| set.has_any(pairs) == *wanted)
    }

    /// Whether [`PairFilter::may_match`] is all there is to test.
    pub(crate) const fn is_exact(&self) -> bool {
        self.deferred.0.is_empty()
    }

    /// Whether a series that has existed since the search was made is found.
    pub(crate) fn matches(&self, index: &Index, pairs: &[u32]) -> bool {
        self.may_match(pairs) && self.deferred.matches(index, pairs)
    }
}

/// Covers what [`PairFilter::may_match`] depends on.
impl Hash for PairFilter {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.sets.hash(hasher);
    }
}

impl DeferredMatchers {
    #[inline]
    fn matches(&self, index: &Index, pairs: &[u32]) -> bool {
        self.0.iter().all(|(name, matcher)| {
            let pair = pairs.iter().map(|pair| PairId(*pair)).find(|it| index.name(*it) == *name);
            matcher.matches(pair.map_or("", |pair| index.value(pair)))
        })
    }
}

impl PairSet {
    fn new(pairs: &[PairId]) -> Self {
        if let [one] = pairs {
            return Self::One(one.0);
        }
        let last = pairs.iter().map(|pair| pair.0 as usize).max().unwrap_or_default();
        let mut words = vec![0; last / 64 + 1];
        for pair in pairs {
            words[(pair.0 / 64) as usize] |= 1 << (pair.0 % 64);
        }
        Self::Many(words)
    }

    #[inline]
    fn has_any(&self, pairs: &[u32]) -> bool {
        match self {
            Self::One(one) => pairs.contains(one),
            Self::Many(_) => pairs.iter().any(|pair| self.has(*pair)),
        }
    }

    #[inline]
    fn has(&self, pair: u32) -> bool {
        match self {
            Self::One(one) => *one == pair,
            Self::Many(words) => {
                words.get((pair / 64) as usize).is_some_and(|word| word >> (pair % 64) & 1 == 1)
            }
        }
    }
}

#[cfg(test)]
mod tests;
