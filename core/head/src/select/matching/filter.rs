//! Tests series against the conditions of a search, by the numbers of their pairs.

use std::hash::{Hash, Hasher};

use model::Matcher;
use model::prefetch::PREFETCHED_SERIES;

use super::PairCondition;
use crate::index::{Index, NameId, PairId};
use crate::state::State;

/// A set of pairs that is quick to ask.
#[derive(Debug, Hash)]
pub(super) enum PairSet {
    One(u32),
    Many(Vec<u64>),
}

/// Conditions in the form in which they are tested on one series after the other.
#[derive(Debug)]
pub(crate) struct PairFilter {
    /// Pairs, and whether one of them is wanted.
    pub(super) sets: Vec<(PairSet, bool)>,
    deferred: DeferredMatchers,
}

/// Matchers that are tested on the values of candidates, each with its label.
#[derive(Debug, Default, Clone)]
pub(super) struct DeferredMatchers(pub(super) Vec<(NameId, Matcher)>);

impl PairFilter {
    pub(super) fn new<'a>(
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

    /// Returns the `refs` that match.
    pub(super) fn matching(&self, state: &State, refs: Vec<u32>) -> Vec<u32> {
        if self.sets.is_empty() && self.is_exact() {
            return refs;
        }
        retain_by_pairs(state, &refs, |pairs| self.matches(&state.index, pairs))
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
    pub(super) fn matches(&self, index: &Index, pairs: &[u32]) -> bool {
        self.0.iter().all(|(name, matcher)| {
            let pair = pairs.iter().map(|pair| PairId(*pair)).find(|it| index.name(*it) == *name);
            matcher.matches(pair.map_or("", |pair| index.value(pair)))
        })
    }
}

impl PairSet {
    pub(super) fn new(pairs: &[PairId]) -> Self {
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
    pub(super) fn has(&self, pair: u32) -> bool {
        match self {
            Self::One(one) => *one == pair,
            Self::Many(words) => {
                words.get((pair / 64) as usize).is_some_and(|word| word >> (pair % 64) & 1 == 1)
            }
        }
    }
}

/// Returns the `refs` whose pairs satisfy `keeps`.
#[inline]
pub(super) fn retain_by_pairs(
    state: &State,
    refs: &[u32],
    keeps: impl Fn(&[u32]) -> bool,
) -> Vec<u32> {
    let mut kept = Vec::with_capacity(refs.len());
    for part in refs.chunks(PREFETCHED_SERIES) {
        state.pages.prefetch_pairs(part.iter().copied());
        kept.extend(part.iter().copied().filter(|series| keeps(state.pages.pairs(*series))));
    }
    kept
}
