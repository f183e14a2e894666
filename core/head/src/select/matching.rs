//! From matchers to refs.
//!
//! The matcher whose label pairs have the fewest series gives the candidates. Those are looked for in the next
//! postings lists as long as these are short, too; every other matcher is then asked about each candidate's own pairs,
//! which are a few numbers side by side. So a long postings list is never walked to find a few series, and no text is
//! looked at once a pair.

use model::{MatchOp, Matcher, TenantId};

use crate::index::{NameId, PairId, TenantNumber};
use crate::state::State;

/// How many refs of a postings list are walked while the pairs of one series are looked at: these are mostly not in the
/// processor's cache.
const WALKED_PER_LOOK: u64 = 8;

/// What one matcher says about a series, by its pairs.
#[derive(Debug)]
enum PairCondition {
    /// One of these pairs must be there.
    Needs { pairs: Vec<PairId>, series: u64 },
    /// None of these pairs may be there.
    Forbids { pairs: Vec<PairId> },
    /// Every series satisfies it.
    Always,
    /// No series satisfies it.
    Never,
}

/// A set of pairs that is quick to ask.
#[derive(Debug, Hash)]
enum PairSet {
    One(u32),
    Many(Vec<u64>),
}

/// Conditions in the form in which they are asked about one series after the other: pairs, and whether one of them is wanted.
#[derive(Debug, Hash)]
pub(crate) struct PairFilter(Vec<(PairSet, bool)>);

/// The matchers of one selection, looked up in the index. The default finds nothing.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The pair that all series of the tenant have.
    root: Option<PairId>,
    /// The fewest series first, and behind them what gives no candidates.
    conditions: Vec<PairCondition>,
}

/// Refs of the tenant's series in memory that satisfy all matchers, ascending.
pub(crate) fn find(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Vec<u32> {
    Search::new(state, tenant, matchers).find(state)
}

/// Whether each matcher names the value that it wants, so that no values have to be looked at.
pub(crate) fn name_values(matchers: &[Matcher]) -> bool {
    matchers.iter().all(|matcher| matcher.op() == MatchOp::Equal && !matcher.matches_empty())
}

impl Search {
    pub(crate) fn new(state: &State, tenant: &TenantId, matchers: &[Matcher]) -> Self {
        let tenant = state.index.find_tenant(tenant.as_str());
        let Some((tenant, root)) = tenant.and_then(|it| Some((it, state.index.root(it)?))) else {
            return Self::default();
        };
        let mut conditions: Vec<PairCondition> =
            matchers.iter().map(|matcher| condition(state, tenant, matcher)).collect();
        conditions.sort_by_key(|condition| match condition {
            PairCondition::Never => 0,
            // A pair may have only evicted series.
            PairCondition::Needs { series, .. } => *series + 1,
            PairCondition::Forbids { .. } | PairCondition::Always => u64::MAX,
        });
        Self { root: Some(root), conditions }
    }

    /// How many series [`Search::find`] has to look at, at most, if all matchers name their values.
    pub(crate) fn series_to_check(&self) -> u64 {
        match (self.root, self.conditions.first()) {
            (None, _) | (_, Some(PairCondition::Never)) => 0,
            (_, Some(PairCondition::Needs { series, .. })) => *series,
            _ => u64::MAX,
        }
    }

    /// As [`find`], in the state in which the matchers were looked up.
    pub(crate) fn find(&self, state: &State) -> Vec<u32> {
        let Some(root) = self.root else { return Vec::new() };
        let (mut refs, rest) = match self.conditions.as_slice() {
            [PairCondition::Never, ..] => return Vec::new(),
            [PairCondition::Needs { pairs, .. }, rest @ ..] => (union(state, pairs), rest),
            all => (union(state, &[root]), all),
        };
        let rest = narrow(state, &mut refs, rest);
        let filter = PairFilter::new(rest);
        if !filter.0.is_empty() {
            refs.retain(|series| filter.matches(state.pages.pairs(*series)));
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
                _ => {
                    let listed = all_of(pairs);
                    pages.retain(|page| listed.binary_search(page).is_ok());
                }
            }
        }
        pages
    }

    /// What tells of any series whether it is found, be it another tenant's; `None` if none is.
    pub(crate) fn filter(&self) -> Option<PairFilter> {
        let root = self.root.filter(|_| self.needed().is_some())?;
        let mut filter = PairFilter::new(&self.conditions);
        filter.0.push((PairSet::One(root.0), true));
        Some(filter)
    }

    /// The sets of pairs of each of which a series needs one, with the root; `None` if no series will do.
    fn needed(&self) -> Option<impl Iterator<Item = &[PairId]>> {
        let is_never = |condition: &PairCondition| matches!(condition, PairCondition::Never);
        let root = self.root.as_ref().filter(|_| !self.conditions.iter().any(is_never))?;
        let needed = self.conditions.iter().filter_map(|condition| match condition {
            PairCondition::Needs { pairs, .. } => Some(pairs.as_slice()),
            _ => None,
        });
        Some(needed.chain([std::slice::from_ref(root)]))
    }
}

fn condition(state: &State, tenant: TenantNumber, matcher: &Matcher) -> PairCondition {
    let matches_absent = matcher.matches_empty();
    let Some(name) = state.index.find_name(tenant, matcher.name()) else {
        return if matches_absent { PairCondition::Always } else { PairCondition::Never };
    };
    // A series without the label has no pair of that name. So only those pairs matter that change the answer.
    let pairs = pairs_where(state, name, matcher, !matches_absent);
    match (pairs.is_empty(), matches_absent) {
        (true, true) => PairCondition::Always,
        (true, false) => PairCondition::Never,
        (false, true) => PairCondition::Forbids { pairs },
        (false, false) => {
            let series = |pair: &PairId| u64::from(state.index.postings(*pair).len());
            PairCondition::Needs { series: pairs.iter().map(series).sum(), pairs }
        }
    }
}

/// The pairs of a name whose values satisfy `matcher`; if not `satisfy`, those whose values do not.
fn pairs_where(state: &State, name: NameId, matcher: &Matcher, satisfy: bool) -> Vec<PairId> {
    let all = state.index.pairs_of(name).iter().copied();
    let Some(listed) = matcher.listed() else {
        return all.filter(|pair| matcher.matches(state.index.value(*pair)) == satisfy).collect();
    };
    let found = listed.iter().filter_map(|value| state.index.find_pair(name, value));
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
    while let [PairCondition::Needs { pairs, series }, others @ ..] = rest
        && let [pair] = pairs.as_slice()
        && *series <= refs.len() as u64 * WALKED_PER_LOOK
    {
        state.index.postings(*pair).intersect(refs);
        rest = others;
    }
    rest
}

impl PairFilter {
    fn new(conditions: &[PairCondition]) -> Self {
        let tests = conditions.iter().filter_map(|condition| match condition {
            PairCondition::Needs { pairs, .. } => Some((PairSet::new(pairs), true)),
            PairCondition::Forbids { pairs } => Some((PairSet::new(pairs), false)),
            PairCondition::Always | PairCondition::Never => None,
        });
        Self(tests.collect())
    }

    /// Whether all conditions are true of a series with these pairs.
    #[inline]
    pub(crate) fn matches(&self, pairs: &[u32]) -> bool {
        self.0.iter().all(|(set, wanted)| pairs.iter().any(|pair| set.has(*pair)) == *wanted)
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
mod tests {
    use model::{Labels, TimeRange};
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;
    use crate::testing::{BASE_MS, TestHead, labels};

    const NAMES: [&str; 4] = ["__name__", "host", "mode", "id"];
    const OPS: [MatchOp; 4] =
        [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
    const VALUES: [&str; 9] = ["", "0", "1", "2", "1|2", ".+", "|1|9", "(1|2).*", "[12]?"];

    /// Few have some labels, many have others, and not all have a mode.
    fn series(i: usize) -> Labels {
        let [name, host, mode, id] = [i % 2, i % 7, i % 3, i].map(|value| value.to_string());
        let mode = if mode == "0" { "" } else { &mode };
        labels(&[("__name__", &name), ("host", &host), ("id", &id), ("mode", mode)])
    }

    proptest! {
        #[test]
        fn series_are_found_by_their_labels(
            wanted in prop::collection::vec((0..4_usize, 0..4_usize, 0..VALUES.len()), 0..5),
        ) {
            let mut rig = TestHead::new();
            let all: Vec<Labels> = (0..100).map(series).collect();
            rig.write(&all.iter().map(|labels| (labels.clone(), BASE_MS, 0)).collect::<Vec<_>>());
            let matcher = |(name, op, value): (usize, usize, usize)| {
                Matcher::new(NAMES[name], OPS[op], VALUES[value]).unwrap()
            };
            let matchers: Vec<Matcher> = wanted.into_iter().map(matcher).collect();
            let matches = |labels: &Labels| {
                let value = |name| labels.get(name).unwrap_or_default();
                matchers.iter().all(|matcher| matcher.matches(value(matcher.name())))
            };
            let mut expected: Vec<Labels> = all.into_iter().filter(matches).collect();
            expected.sort();
            let found = rig.read(&matchers, TimeRange { start_ms: BASE_MS, end_ms: BASE_MS });
            prop_assert_eq!(found.into_keys().collect::<Vec<_>>(), expected);
        }
    }
}
