//! Eviction: pages of series that have ended leave memory, and are read from the checkpoint when somebody needs them.
//!
//! ```text
//!  idle ─► `seal pages` in the log ─► checkpoint ─► evicted ─┬► read, by a query or a shipment: it stays evicted
//!                                                            ├► loaded, when one of its series has to change
//!                                                            └► forgotten, with its last sample
//! ```
//!
//! A partition keeps a series for days after its last sample. At 300 bytes each, ended series would take most of the memory
//! in a fleet with churn. An evicted series keeps only a few bytes and the text of its labels in memory.
//!
//! **Each replica evicts for itself.** An evicted page is the two records that the checkpoint has of it anyway, so nothing on
//! disk tells of eviction, and no command's outcome depends on it: a command first loads the pages that it changes.
//!
//! **Invariants.** A page is in memory or evicted, never both. An evicted one is as the newest checkpoint has it, gets no new
//! series, and its series have nothing but sealed chunks. The index lists it under each of their pairs.

mod forgetting;
mod loading;
mod page;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use model::{TimeRange, TimestampMs};
use parking_lot::RwLockWriteGuard;

use crate::dirty_pages::{PAGE_LEN, refs_of};
use crate::head::Head;
use crate::pages::Page;
use crate::sealed_chunks::window_hour;
use crate::state::State;

pub(crate) use loading::PairReader;
pub(crate) use page::EvictedPage;

/// How much older than the partition's newest sample the newest one of a page is, at least, when it is evicted. Rules and
/// instant queries hardly look back so far, and no series counts as active for so long.
pub const IDLE_MS_MIN: i64 = 30 * 60_000;

/// The number of pages that are evicted while commands wait.
const STEP_PAGES: usize = 32;

/// The pages of a partition that are evicted, by number.
#[derive(Debug)]
pub(crate) struct EvictedPages {
    pages: Vec<Option<Arc<EvictedPage>>>,
    series: u32,
    /// None has a newer sample.
    newest_ms: TimestampMs,
    /// Whether the index lists some that are not evicted any more.
    is_index_stale: bool,
    /// See [`Head::set_present`].
    present_ms: AtomicI64,
}

impl Default for EvictedPages {
    fn default() -> Self {
        let (newest_ms, present_ms) = (TimestampMs::MIN, AtomicI64::new(TimestampMs::MIN));
        Self { pages: Vec::new(), series: 0, newest_ms, is_index_stale: false, present_ms }
    }
}

impl EvictedPages {
    /// How many series they have.
    pub(crate) const fn series(&self) -> u32 {
        self.series
    }

    /// Whether there are none.
    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.series == 0
    }

    /// Whether some may have samples in `range`.
    pub(crate) const fn may_overlap(&self, range: TimeRange) -> bool {
        !self.is_empty() && !range.is_empty() && range.start_ms <= self.newest_ms
    }

    /// A page, if it is evicted.
    #[inline]
    pub(crate) fn page(&self, number: u32) -> Option<&Arc<EvictedPage>> {
        self.pages.get(number as usize)?.as_ref()
    }

    /// The page of a series that lives and is evicted.
    pub(crate) fn find(&self, series: u32) -> Option<&Arc<EvictedPage>> {
        self.page(series / PAGE_LEN).filter(|page| page.has(series))
    }

    /// All of them, ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<EvictedPage>> {
        self.pages.iter().flatten()
    }

    fn insert(&mut self, page: EvictedPage) {
        let number = page.number() as usize;
        if number >= self.pages.len() {
            self.pages.resize(number + 1, None);
        }
        self.series += page.len();
        self.newest_ms = self.newest_ms.max(page.last_ms().end_ms);
        self.pages[number] = Some(Arc::new(page));
    }

    fn remove(&mut self, number: u32) -> Option<Arc<EvictedPage>> {
        let page = self.pages.get_mut(number as usize)?.take()?;
        self.series -= page.len();
        self.is_index_stale = true;
        Some(page)
    }

    /// Bytes on the heap.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.iter().count() * size_of::<EvictedPage>() + self.pages.capacity() * 8
    }
}

impl Head {
    /// Sets the newest sample of other partitions. While it is newer than this partition's, series are idle by that time. It
    /// decides only what this replica evicts, and is not stored.
    pub fn set_present(&self, newest_ms: TimestampMs) {
        self.read().evicted.present_ms.store(newest_ms, Ordering::Relaxed);
    }

    /// The pages that could be evicted if they were sealed ([`crate::command::encode_seal_pages`]), ascending: their newest
    /// sample is `idle_ms` older than the partition's.
    #[must_use]
    pub fn idle_pages(&self, idle_ms: i64) -> Vec<u32> {
        let state = self.read();
        let mut numbers = state.unsealed_idle_pages(idle_ms);
        // Old samples may still be coming, from a sender that is behind: so nothing must have come between two checkpoints.
        let is_resting = |page: &Page| page.changed < state.progress.durable;
        numbers.retain(|number| state.pages.page(*number).is_some_and(is_resting));
        numbers
    }

    /// For a node that accepts no writes, and so takes no checkpoints: evicts the pages that may be, and returns the idle ones
    /// that must be sealed first.
    #[must_use]
    pub fn evict_now(&self, idle_ms: i64) -> Vec<u32> {
        self.evict();
        self.read().unsealed_idle_pages(idle_ms)
    }

    /// Evicts the pages that may be, a few at a time.
    pub(crate) fn evict(&self) {
        self.evict_in_steps(|| {});
    }

    /// As [`Head::evict`]. Tests run concurrent work in `between_steps`.
    pub(crate) fn evict_in_steps(&self, mut between_steps: impl FnMut()) {
        let numbers = self.read().evictable();
        for step in numbers.chunks(STEP_PAGES) {
            let mut state = self.state.write();
            state.evict(step);
            RwLockWriteGuard::unlock_fair(state);
            between_steps();
        }
        if !numbers.is_empty() {
            self.state.write().shrink_fingerprints();
        }
    }
}

impl State {
    /// Whether a series lives, in memory or evicted.
    pub(crate) fn has_series(&self, series: u32) -> bool {
        self.pages.find(series).is_some() || self.evicted.find(series).is_some()
    }

    /// The first hours of the windows in which a series may have chunks. Those of one that is gone may be anywhere.
    pub(crate) fn hours_of(&self, series: u32) -> RangeInclusive<i32> {
        match (self.pages.find(series), self.evicted.find(series)) {
            (Some((page, at)), _) => {
                page.series(at).first_hour()..=window_hour(page.open(at).last_ms())
            }
            (None, Some(page)) => page.first_hour()..=window_hour(page.last_ms().end_ms),
            (None, None) => i32::MIN..=i32::MAX,
        }
    }

    /// The pages from one on, evicted or not, that have `count` series or a page more; and the next one, if there is one.
    pub(crate) fn next_pages(&self, from: u32, count: u32) -> (Vec<u32>, Option<u32>) {
        let (mut numbers, mut series) = (Vec::new(), 0);
        for number in from..self.counters.next_ref.div_ceil(PAGE_LEN) {
            let evicted = || self.evicted.page(number).map(|page| page.len());
            let Some(len) = self.pages.page(number).map(Page::len).or_else(evicted) else {
                continue;
            };
            if series >= count {
                return (numbers, Some(number));
            }
            numbers.push(number);
            series += len;
        }
        (numbers, None)
    }

    /// Evicts the pages that may be, in one step.
    pub(crate) fn evict_all(&mut self) {
        let numbers = self.evictable();
        if !numbers.is_empty() {
            self.evict(&numbers);
            self.shrink_fingerprints();
        }
    }

    /// Evicts those of these pages that still may be. The numbers ascend.
    fn evict(&mut self, numbers: &[u32]) {
        let mut numbers = numbers.to_vec();
        numbers.retain(|number| {
            self.pages.page(*number).is_some_and(|it| self.may_evict(*number, it))
        });
        self.exclude_exemplars(&mut numbers);
        let mut pages_of_pairs = Vec::new();
        for number in numbers {
            let Some(page) = self.pages.take(number) else { continue };
            pages_of_pairs.extend(page.distinct_pairs().into_iter().map(|pair| (pair, number)));
            self.evicted.insert(EvictedPage::of(number, &page));
            for (series, at) in page.refs(number) {
                self.leave(page.series(at).fingerprint, series);
            }
        }
        pages_of_pairs.sort_unstable();
        self.index.evict(&pages_of_pairs);
    }

    /// Shrinks the table only if it is mostly empty. With churn, it would grow again at once.
    fn shrink_fingerprints(&mut self) {
        let Self { by_fingerprint, pages, .. } = self;
        if by_fingerprint.capacity() > 4 * by_fingerprint.len() {
            by_fingerprint.shrink_to_fit(|series| pages.fingerprint(*series));
        }
    }

    fn unsealed_idle_pages(&self, idle_ms: i64) -> Vec<u32> {
        let idle = self.pages.iter().filter(|(number, page)| {
            self.is_idle(*number, page, idle_ms) && !self.is_sealed(*number, page)
        });
        idle.map(|(number, _)| number).collect()
    }

    fn evictable(&self) -> Vec<u32> {
        let pages = self.pages.iter().filter(|(number, page)| self.may_evict(*number, page));
        let mut numbers = pages.map(|(number, _)| number).collect();
        self.exclude_exemplars(&mut numbers);
        numbers
    }

    /// Whether a page is idle, and the durable checkpoint has it as it is. Does not check for exemplars.
    fn may_evict(&self, number: u32, page: &Page) -> bool {
        let durable = self.progress.durable;
        page.changed <= durable
            && !self.series_dirty.has_changed(number, durable)
            && self.is_idle(number, page, IDLE_MS_MIN)
            && self.is_sealed(number, page)
    }

    fn exclude_exemplars(&self, numbers: &mut Vec<u32>) {
        if !numbers.is_empty() {
            let is_listed = |number: &u32| numbers.binary_search(number).is_ok();
            let excluded: BTreeSet<u32> = self.pages_with_exemplars().filter(is_listed).collect();
            numbers.retain(|number| !excluded.contains(number));
        }
    }

    /// Pages with series that have exemplars; some more than once. They stay in memory, as exemplars do.
    pub(crate) fn pages_with_exemplars(&self) -> impl Iterator<Item = u32> {
        self.exemplars.iter().map(|(_, series, _)| series / PAGE_LEN)
    }

    /// The time from which idleness is measured.
    pub(crate) fn present_ms(&self) -> TimestampMs {
        self.counters.newest_ms.max(self.evicted.present_ms.load(Ordering::Relaxed))
    }

    /// Whether a page gets no new series, and all of its samples are `idle_ms` older than the partition's newest.
    fn is_idle(&self, number: u32, page: &Page, idle_ms: i64) -> bool {
        let before_ms = self.present_ms().saturating_sub(idle_ms);
        refs_of(number).end <= self.counters.next_ref
            && !self.reuse.is_filling(number)
            && page.open_chunks().iter().all(|open| open.last_ms() < before_ms)
    }

    /// Whether all samples of a page's series are in sealed chunks.
    fn is_sealed(&self, number: u32, page: &Page) -> bool {
        page.open_chunks().iter().all(|open| open.samples() == 0)
            && self.late.range(refs_of(number)).next().is_none()
            && self.histograms.range(refs_of(number)).next().is_none()
            && self.starts.range(refs_of(number)).next().is_none()
    }
}
