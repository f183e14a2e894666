//! The series that a search finds, in [steps](crate::select::steps) of whole pages.
//!
//! A search with few candidates is one step. Otherwise the postings are copied under the lock, and decoded and combined
//! without it. Pages may be evicted or loaded meanwhile, so the copies only say where to look: a page that is evicted when
//! its turn comes goes to the [`EvictedSelection`], and one that was listed as evicted but is in memory is tested whole.

use std::collections::BTreeMap;

use model::{TimeRange, TimestampMs};

use super::{DeferredMatchers, PairCondition, PairFilter, Search, WALKED_PER_LOOK, retain_listed};
use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::index::PairId;
use crate::index::postings::Postings;
use crate::select::evicted::EvictedSelection;
use crate::select::preserved::FormerSeries;
use crate::select::scan::{LateOfSeries, SelectedSeries, in_range, late_of};
use crate::select::steps::{Outdated, SteppedRead, step_len};
use crate::state::State;

/// Refs of a postings list that are copied in the time that a look at one series takes.
pub(crate) const COPIED_PER_LOOK: usize = 256;

/// The series of one search, in ascending order.
#[derive(Debug)]
pub(crate) struct Matches<'a> {
    remaining: RemainingMatches,
    evicted: EvictedSelection<'a>,
}

/// The series in memory that one step has found. They are valid until the read releases its lock.
#[derive(Debug, Default)]
pub(crate) struct MatchStep {
    /// Ascending. Some may have no samples, or be gone.
    pub(crate) refs: Vec<u32>,
    /// Further matches, which had no sample at the read's instant. They may have been created since.
    pub(crate) without_samples: Vec<u32>,
    /// The series in their pages that have changed since the read's instant, ascending.
    former: Vec<FormerSeries>,
}

#[derive(Debug)]
enum RemainingMatches {
    Nothing,
    OneStep(Vec<u32>),
    Candidates(Box<Candidates>),
}

#[derive(Debug)]
struct Candidates {
    /// Series that were in memory, ascending.
    refs: std::vec::IntoIter<u32>,
    /// Pages that were evicted, ascending.
    pages: std::vec::IntoIter<u32>,
    /// The conditions that `refs` may not satisfy.
    untested: PairFilter,
    all: PairFilter,
}

/// The postings of the pairs that give the candidates.
struct CopiedLists {
    series: Vec<Postings>,
    pages: Vec<Postings>,
    /// Whether all are of the search's instant.
    is_of_instant: bool,
}

impl Search {
    /// Starts to find series. `read` is the one that has made the search. Evicted pages outside `range` are omitted.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn matches<'a>(
        &self,
        head: &'a Head,
        read: &mut SteppedRead<'_>,
        range: TimeRange,
    ) -> Result<Matches<'a>, Outdated> {
        let state = read.state();
        let work = self.work(state, range);
        let Some(root) = self.root.filter(|_| !read.is_one_step(work)) else {
            let evicted = EvictedSelection::new(head, state, self, range);
            let remaining = RemainingMatches::OneStep(self.find(state));
            read.count(usize::try_from(work).unwrap_or_default());
            return Ok(Matches { remaining, evicted });
        };
        let evicted = EvictedSelection::of_pages(head, state, [], range);
        let candidates = self.gather(read, root, range)?;
        Ok(Matches { remaining: RemainingMatches::Candidates(Box::new(candidates)), evicted })
    }

    /// The series among the first `count` candidates in memory, in no particular order.
    pub(crate) fn find_some(&self, state: &State, count: usize) -> Vec<u32> {
        let Some((root, filter)) = self.root.zip(self.filter()) else { return Vec::new() };
        let pairs = match self.conditions.first() {
            Some(PairCondition::Needs { pairs, .. }) => pairs.as_slice(),
            _ => std::slice::from_ref(&root),
        };
        let candidates = pairs.iter().flat_map(|pair| state.index.postings(*pair).iter());
        let mut refs = filter.matching(state, candidates.take(count).collect());
        state.retain_own(&mut refs);
        refs
    }

    /// The work of [`Search::find`] and [`Search::evicted_pages`], counted in looks at a series.
    fn work(&self, state: &State, range: TimeRange) -> u64 {
        let Some(root) = self.root else { return 0 };
        let series = match self.conditions.first() {
            Some(PairCondition::Needs { series, .. }) => *series,
            _ => u64::from(state.index.postings(root).len()),
        };
        if !state.evicted.may_overlap(range) {
            return series;
        }
        let listings = self.conditions.iter().map(|condition| match condition {
            PairCondition::Needs { listings, .. } => *listings,
            PairCondition::Forbids { .. } => 0,
        });
        let listings = listings.fold(u64::from(state.index.evicted_pages(root).len()), u64::max);
        series.max(listings / WALKED_PER_LOOK)
    }

    fn gather(
        &self,
        read: &mut SteppedRead<'_>,
        root: PairId,
        range: TimeRange,
    ) -> Result<Candidates, Outdated> {
        let all_series = u64::from(read.state().index.postings(root).len());
        let (pairs, rest) = match self.conditions.as_slice() {
            // One list is quicker than the union of many.
            [first @ PairCondition::Needs { pairs, .. }, rest @ ..]
                if pairs.len() == 1 || first.excludes_any(all_series) =>
            {
                (pairs.as_slice(), rest)
            }
            all => (std::slice::from_ref(&root), all),
        };
        let lists = CopiedLists::of(read, pairs, range)?;
        let is_of_instant = lists.is_of_instant;
        let (mut refs, mut pages) = read.unlocked(move || lists.decode())?;
        let mut untested = Vec::new();
        // The counts of a condition say nothing about series that were loaded later.
        for condition in rest.iter().filter(|it| !is_of_instant || it.excludes_any(all_series)) {
            match condition.short_list(refs.len()) {
                Some(pair) => intersect(read, pair, &mut refs, &mut pages)?,
                None => untested.push(condition),
            }
        }
        for condition in &self.conditions {
            if let PairCondition::Needs { pairs, .. } = condition {
                retain_possible(read, pairs, &mut pages)?;
            }
        }
        read.unlocked(|| Candidates {
            refs: refs.into_iter(),
            pages: pages.into_iter(),
            untested: PairFilter::new(
                untested.into_iter(),
                DeferredMatchers::clone(&self.deferred),
            ),
            all: self.filter_with(root),
        })
    }
}

impl CopiedLists {
    fn of(
        read: &mut SteppedRead<'_>,
        pairs: &[PairId],
        range: TimeRange,
    ) -> Result<Self, Outdated> {
        let mut series = Vec::with_capacity(pairs.len());
        let mut pages = Vec::with_capacity(pairs.len());
        let mut is_of_instant = true;
        for pair in pairs {
            is_of_instant = !read.has_released();
            let state = read.state();
            let own = state.index.postings(*pair);
            let mut copied = own.len() as usize;
            series.push(own.clone());
            let evicted = state.index.evicted_pages(*pair);
            if !evicted.is_empty() && state.evicted.may_overlap(range) {
                copied += evicted.len() as usize;
                pages.push(evicted.clone());
            }
            read.report(1 + copied / COPIED_PER_LOOK)?;
        }
        Ok(Self { series, pages, is_of_instant })
    }

    /// The refs and the evicted pages.
    fn decode(self) -> (Vec<u32>, Vec<u32>) {
        (union(&self.series), union(&self.pages))
    }
}

/// The numbers in any of `lists`, ascending.
fn union(lists: &[Postings]) -> Vec<u32> {
    let count = lists.iter().map(|list| list.len() as usize).sum();
    let last = lists.iter().filter_map(Postings::last).max().unwrap_or_default();
    let words = last as usize / 64 + 1;
    let numbers = lists.iter().flat_map(Postings::iter);
    let mut all = Vec::with_capacity(count);
    if lists.len() == 1 || count < words {
        all.extend(numbers);
        all.sort_unstable();
        all.dedup();
        return all;
    }
    let mut bitmap = vec![0_u64; words];
    numbers.for_each(|number| bitmap[number as usize / 64] |= 1 << (number % 64));
    for (position, mut word) in (0_u32..).zip(bitmap) {
        while word != 0 {
            all.push(position * 64 + word.trailing_zeros());
            word &= word - 1;
        }
    }
    all
}

/// Keeps those of `refs` that have `pair`. The postings lack evicted series, so their pages are added to `pages`.
fn intersect(
    read: &mut SteppedRead<'_>,
    pair: PairId,
    refs: &mut Vec<u32>,
    pages: &mut Vec<u32>,
) -> Result<(), Outdated> {
    let list = read.state().index.postings(pair).clone();
    let listed = read.state().index.evicted_pages(pair).clone();
    read.count((list.len() + listed.len()) as usize / COPIED_PER_LOOK);
    read.unlocked(move || {
        if !listed.is_empty() {
            let runs = refs.chunk_by(|a, b| a / PAGE_LEN == b / PAGE_LEN);
            let mut evicted: Vec<u32> = runs.map(|run| run[0] / PAGE_LEN).collect();
            listed.intersect(&mut evicted);
            pages.append(&mut evicted);
            pages.sort_unstable();
            pages.dedup();
        }
        list.intersect(refs);
    })
}

/// Removes those of the ascending `pages` that are evicted, and have none of `pairs`.
///
/// # Errors
/// When the read has to start again.
pub(crate) fn retain_possible(
    read: &mut SteppedRead<'_>,
    mut pairs: &[PairId],
    pages: &mut Vec<u32>,
) -> Result<(), Outdated> {
    let mut undecided = std::mem::take(pages);
    while !undecided.is_empty() {
        let state = read.state();
        // The pages of a pair do not list one that is in memory.
        pages.extend(undecided.extract_if(.., |it| state.evicted.page(*it).is_none()));
        let mut work = 0;
        let count = pairs.iter().take_while(|pair| {
            let has_room = work < step_len();
            let listings = u64::from(state.index.evicted_pages(**pair).len());
            work += usize::try_from(1 + listings / WALKED_PER_LOOK).unwrap_or_default();
            has_room
        });
        let (part, rest) = pairs.split_at(count.count());
        let mut listed = undecided.clone();
        match part {
            [pair] => state.index.evicted_pages(*pair).intersect(&mut listed),
            _ => retain_listed(&state.index, part, &mut listed),
        }
        undecided.retain(|page| !rest.is_empty() && listed.binary_search(page).is_err());
        pages.append(&mut listed);
        pairs = rest;
        read.report(work)?;
    }
    // A few ascending runs, which this sort merges.
    pages.sort();
    Ok(())
}

impl<'a> Matches<'a> {
    /// The next series in memory. If the lock is released first, `between` runs without it.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn next(
        &mut self,
        read: &mut SteppedRead<'_>,
        between: impl FnOnce(),
    ) -> Result<Option<MatchStep>, Outdated> {
        match std::mem::replace(&mut self.remaining, RemainingMatches::Nothing) {
            RemainingMatches::Nothing => {}
            RemainingMatches::OneStep(refs) => return Ok(Some(MatchStep::of(refs))),
            RemainingMatches::Candidates(mut candidates) if candidates.next_page().is_some() => {
                read.unlocked(between)?;
                let step = candidates.step(read, &mut self.evicted)?;
                self.remaining = RemainingMatches::Candidates(candidates);
                return Ok(Some(step));
            }
            RemainingMatches::Candidates(candidates) => {
                read.end_instant();
                self.evicted.set_filter(read.unlocked(move || candidates.into_filter())?);
            }
        }
        read.end_instant();
        Ok(None)
    }

    /// The evicted series. [`Matches::next`] must have returned `None`.
    pub(crate) fn into_evicted(self) -> EvictedSelection<'a> {
        self.evicted
    }
}

impl Candidates {
    fn next_page(&self) -> Option<u32> {
        let of_refs = self.refs.as_slice().first().map(|series| series / PAGE_LEN);
        of_refs.into_iter().chain(self.pages.as_slice().first().copied()).min()
    }

    fn into_filter(self) -> PairFilter {
        self.all
    }

    /// Tests the candidates of the next pages, and adds the evicted ones to `evicted`.
    fn step(
        &mut self,
        read: &mut SteppedRead<'_>,
        evicted: &mut EvictedSelection<'_>,
    ) -> Result<MatchStep, Outdated> {
        let state = read.state();
        let mut listed = Vec::with_capacity(self.refs.len().min(step_len()));
        let mut loaded = Vec::new();
        let mut evicted_pages = 0;
        let mut last = 0;
        while let Some(number) = self.next_page() {
            last = number;
            let is_own = |series: &&u32| **series / PAGE_LEN == number;
            let count = self.refs.as_slice().iter().take_while(is_own).count();
            let start = listed.len();
            listed.extend(self.refs.by_ref().take(count));
            let was_evicted = self.pages.as_slice().first() == Some(&number);
            if was_evicted {
                self.pages.next();
            }
            if let Some(page) = state.evicted.page(number) {
                listed.truncate(start);
                evicted.add_page(page);
                evicted_pages += 1;
            } else if was_evicted && let Some(page) = state.pages.page(number) {
                listed.truncate(start);
                loaded.extend(page.refs(number).map(|(series, _)| series));
            }
            if listed.len() + loaded.len() + evicted_pages + PAGE_LEN as usize > step_len() {
                break;
            }
        }
        let work = listed.len() + loaded.len() + evicted_pages;
        let former = read.take_former(last);
        // Only the changed version of such a page is left.
        if former.iter().any(|it| evicted.has_page(it.noted.series / PAGE_LEN)) {
            return Err(read.give_up());
        }
        let mut refs = self.untested.matching(state, listed);
        if !loaded.is_empty() {
            refs.extend(self.all.matching(state, loaded));
            refs.sort_unstable();
        }
        state.retain_own(&mut refs);
        let step = MatchStep::without_new_series(refs, former, state);
        read.count(work);
        Ok(step)
    }
}

impl MatchStep {
    /// Series that were found under the lock of the read's instant.
    pub(crate) const fn of(refs: Vec<u32>) -> Self {
        Self { refs, without_samples: Vec::new(), former: Vec::new() }
    }

    /// Omits the series that were created since the instant, to which the numbers in the search may not apply.
    fn without_new_series(mut refs: Vec<u32>, former: Vec<FormerSeries>, state: &State) -> Self {
        if former.is_empty() {
            return Self::of(refs);
        }
        let without_samples = refs.extract_if(.., |series| {
            find_former(&former, *series).is_some_and(|it| {
                it.noted.last_ms == TimestampMs::MIN || state.pages.find(*series).is_none()
            })
        });
        let without_samples = without_samples.collect();
        Self { refs, without_samples, former }
    }

    /// Appends the series that may have samples in `range`, as they were at the read's instant.
    pub(crate) fn put_in_range(
        &self,
        state: &State,
        range: TimeRange,
        out: &mut Vec<SelectedSeries>,
    ) {
        if self.former.is_empty() || range.is_empty() {
            return out.extend(in_range(state, &self.refs, range));
        }
        out.extend(self.refs.iter().filter_map(|series| {
            match find_former(&self.former, *series) {
                Some(former) => Some(former.noted).filter(|noted| noted.overlaps(range)),
                None => in_range(state, &[*series], range).next(),
            }
        }));
    }

    /// As [`late_of`], at the read's instant.
    pub(crate) fn late_of(
        &self,
        state: &State,
        series: &[SelectedSeries],
        needs_starts: bool,
    ) -> BTreeMap<u32, LateOfSeries> {
        let mut all = late_of(state, series, needs_starts);
        for FormerSeries { noted, late } in &self.former {
            all.remove(&noted.series);
            if let Some(late) = late
                && series.binary_search_by_key(&noted.series, |found| found.series).is_ok()
            {
                let late = LateOfSeries::clone(late);
                all.insert(noted.series, if needs_starts { late } else { late.without_starts() });
            }
        }
        all
    }
}

fn find_former(former: &[FormerSeries], series: u32) -> Option<&FormerSeries> {
    former.binary_search_by_key(&series, |it| it.noted.series).ok().map(|at| &former[at])
}
