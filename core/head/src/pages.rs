//! Pages: 256 consecutive refs each, with what memory holds of their series.
//!
//! A page keeps only the series that live: once some of them are gone, a ref finds its place by
//! counting bits. So memory follows the living series, although refs are reused only by whole pages, and a
//! page whose series are all gone costs an empty slot. Pages are also what a checkpoint writes.

use model::chunk::XorChunk;
use model::prefetch::{prefetch, probe};

use crate::copy_on_write::CopyOnWrite;
use crate::dirty_pages::PAGE_LEN;
use crate::live_refs::LiveRefs;

/// One more than the largest ref.
pub(crate) const REF_LIMIT: u32 = model::SeriesRef::LIMIT;

/// The series of a partition that are in memory, by ref.
#[derive(Debug, Default)]
pub(crate) struct Pages {
    pages: Vec<Option<PageSlot>>,
}

/// A page, which a checkpoint or a digest may share.
pub(crate) type PageSlot = CopyOnWrite<Box<Page>>;

/// Up to 256 series; `series[i]` and `open[i]` are of the same one.
#[derive(Debug, Default, Clone)]
pub(crate) struct Page {
    live: LiveRefs,
    series: Vec<Series>,
    open: Vec<XorChunk>,
    /// The pairs of all series, one after the other.
    pairs: Vec<u32>,
    /// Whether some of the refs up to the last one are gone.
    sparse: bool,
    /// The epoch of the last sample, see [`crate::dirty_pages`].
    pub(crate) changed: u64,
}

/// What does not change with each sample.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Series {
    /// The lower half of its [`model::SeriesKey`].
    pub(crate) fingerprint: u64,
    /// Where its pairs end in the page.
    pairs_end: u32,
    /// The first hour that may have samples.
    pub(crate) first_hour: i32,
}

impl Pages {
    /// The page and the place in it of a series that lives.
    #[inline]
    pub(crate) fn find(&self, series: u32) -> Option<(&Page, usize)> {
        let page = self.page(series / PAGE_LEN)?;
        Some((page, page.place(series % PAGE_LEN)?))
    }

    /// As [`Pages::find`], to change it.
    #[inline]
    pub(crate) fn find_mut(&mut self, series: u32) -> Option<(&mut Page, usize)> {
        let page = self.page_mut(series / PAGE_LEN)?;
        let place = page.place(series % PAGE_LEN)?;
        Some((page, place))
    }

    /// The fingerprint of a series that lives.
    pub(crate) fn fingerprint(&self, series: u32) -> u64 {
        self.find(series).map_or(0, |(page, at)| page.series[at].fingerprint)
    }

    /// The pairs of a series that lives; none otherwise.
    #[inline]
    pub(crate) fn pairs(&self, series: u32) -> &[u32] {
        self.find(series).map_or(&[], |(page, at)| page.pairs(at))
    }

    /// Loads the pairs of a few series into the CPU's cache. Refs ascend.
    pub(crate) fn prefetch_pairs(&self, refs: impl Iterator<Item = u32> + Clone) {
        prefetch(self.scattered(refs).map(|(page, at)| probe(page.pairs(at))));
    }

    /// The same for their first hours and newest samples.
    pub(crate) fn prefetch_times(&self, refs: impl Iterator<Item = u32> + Clone) {
        prefetch(self.scattered(refs).map(|(page, at)| {
            let open = &page.open[at];
            page.series[at].fingerprint ^ open.last_bits() ^ open.samples() as u64
        }));
    }

    /// The same for the bodies of their open chunks, each of which is an allocation of its own.
    pub(crate) fn prefetch_open_chunks(&self, refs: impl Iterator<Item = u32>) {
        let found = refs.filter_map(|series| self.find(series));
        prefetch(found.map(|(page, at)| probe(page.open[at].body().0)));
    }

    /// The places of `refs`; none if these are so close that the CPU prefetches them by itself.
    fn scattered(
        &self,
        refs: impl Iterator<Item = u32> + Clone,
    ) -> impl Iterator<Item = (&Page, usize)> {
        let (count, ends) = (refs.clone().count(), refs.clone().next().zip(refs.clone().last()));
        let is_dense = ends.is_none_or(|(first, last)| last.abs_diff(first) as usize <= 2 * count);
        refs.take(if is_dense { 0 } else { count }).filter_map(move |series| self.find(series))
    }

    /// Adds a series without samples, whose ref is greater than all others of its page.
    pub(crate) fn push(&mut self, series: u32, fingerprint: u64, pairs: &[u32]) {
        let page = self.slot(series / PAGE_LEN).get_or_insert_default().make_mut();
        page.add(series % PAGE_LEN, fingerprint, pairs);
    }

    /// Adds a page that has been read.
    pub(crate) fn put(&mut self, number: u32, page: Page) {
        *self.slot(number) = Some(PageSlot::Owned(Box::new(page)));
    }

    /// Takes a page out.
    pub(crate) fn take(&mut self, number: u32) -> Option<PageSlot> {
        self.pages.get_mut(number as usize)?.take()
    }

    fn slot(&mut self, number: u32) -> &mut Option<PageSlot> {
        let number = number as usize;
        if number >= self.pages.len() {
            self.pages.resize_with(number + 1, Option::default);
        }
        &mut self.pages[number]
    }

    /// Pages with their numbers, without those whose series are all gone.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &Page)> {
        (0..).zip(&self.pages).filter_map(|(number, page)| Some((number, &***page.as_ref()?)))
    }

    /// The current state of the pages for which `is_wanted` is true, ascending by number.
    pub(crate) fn share(&mut self, is_wanted: impl Fn(u32, &Page) -> bool) -> Vec<(u32, PageSlot)> {
        let slots = (0..).zip(&mut self.pages);
        let pages = slots.filter_map(|(number, slot)| Some((number, slot.as_mut()?)));
        let wanted = pages.filter(|(number, page)| is_wanted(*number, page));
        wanted.map(|(number, page)| (number, page.share())).collect()
    }

    /// One page, unless its series are all gone.
    #[inline]
    pub(crate) fn page(&self, number: u32) -> Option<&Page> {
        Some(self.pages.get(number as usize)?.as_ref()?)
    }

    /// As [`Pages::page`], to change it.
    #[inline]
    pub(crate) fn page_mut(&mut self, number: u32) -> Option<&mut Page> {
        Some(self.pages.get_mut(number as usize)?.as_mut()?.make_mut())
    }

    /// Takes the dead series (ascending) out and gives their memory back.
    pub(crate) fn remove(&mut self, dead: &[u32]) {
        for run in dead.chunk_by(|a, b| a / PAGE_LEN == b / PAGE_LEN) {
            let Some(slot) = self.pages.get_mut((run[0] / PAGE_LEN) as usize) else { continue };
            let Some(page) = slot.as_mut().map(PageSlot::make_mut) else { continue };
            page.retain(|slot, _| run.iter().all(|series| series % PAGE_LEN != slot));
            if page.series.is_empty() {
                *slot = None;
            }
        }
    }

    /// Bytes on the heap, buffers of open chunks included.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let slots = self.pages.capacity() * size_of::<Option<PageSlot>>();
        self.iter().map(|(_, page)| page.heap_bytes()).sum::<usize>() + slots
    }
}

impl Series {
    /// The first hour that may have samples.
    pub(crate) const fn first_hour(&self) -> i32 {
        self.first_hour
    }
}

impl Page {
    /// The places of the page's series, with the refs' places in the page.
    pub(crate) fn refs(&self, number: u32) -> impl Iterator<Item = (u32, usize)> {
        self.live.slots().zip(0..).map(move |(slot, at)| (number * PAGE_LEN + slot, at))
    }

    /// How many series it has.
    pub(crate) fn len(&self) -> u32 {
        self.live.count()
    }

    /// Which of its refs live.
    pub(crate) const fn live(&self) -> LiveRefs {
        self.live
    }

    /// The open chunks of all places.
    pub(crate) fn open_chunks(&self) -> &[XorChunk] {
        &self.open
    }

    /// The pairs of all series, ascending, each once.
    pub(crate) fn distinct_pairs(&self) -> Vec<u32> {
        let mut pairs = self.pairs.clone();
        pairs.sort_unstable();
        pairs.dedup();
        pairs
    }

    /// The open chunk of a place.
    #[inline]
    pub(crate) fn open(&self, at: usize) -> &XorChunk {
        &self.open[at]
    }

    /// As [`Page::open`], to change it.
    #[inline]
    pub(crate) fn open_mut(&mut self, at: usize) -> &mut XorChunk {
        &mut self.open[at]
    }

    /// Pairs of the series of a place.
    #[inline]
    pub(crate) fn pairs(&self, at: usize) -> &[u32] {
        let start = at.checked_sub(1).map_or(0, |before| self.series[before].pairs_end);
        &self.pairs[start as usize..self.series[at].pairs_end as usize]
    }

    /// The rest of the series of a place.
    pub(crate) fn series(&self, at: usize) -> &Series {
        &self.series[at]
    }

    /// Samples before `hour` may exist from now on.
    pub(crate) fn include_hour(&mut self, at: usize, hour: i32) {
        let born = &mut self.series[at].first_hour;
        *born = hour.min(*born);
    }

    /// Samples before `hour` do not exist any more.
    pub(crate) fn set_first_hour(&mut self, at: usize, hour: i32) {
        self.series[at].first_hour = hour;
    }

    /// Adds a series without samples, behind all others.
    pub(crate) fn add(&mut self, slot: u32, fingerprint: u64, pairs: &[u32]) {
        self.push(slot, Series { fingerprint, pairs_end: 0, first_hour: i32::MAX }, pairs);
    }

    /// The place of the page's ref number `slot`, if that lives.
    #[inline]
    pub(crate) fn place(&self, slot: u32) -> Option<usize> {
        if !self.sparse {
            return ((slot as usize) < self.open.len()).then_some(slot as usize);
        }
        self.live.has(slot).then(|| self.live.count_before(slot) as usize)
    }

    fn push(&mut self, slot: u32, series: Series, pairs: &[u32]) {
        if self.series.is_empty() {
            self.series.reserve_exact(PAGE_LEN as usize);
            self.open.reserve_exact(PAGE_LEN as usize);
        }
        self.sparse |= slot as usize != self.series.len();
        self.live.insert(slot);
        self.pairs.extend_from_slice(pairs);
        let pairs_end = u32::try_from(self.pairs.len()).unwrap_or(u32::MAX);
        self.series.push(Series { pairs_end, ..series });
        self.open.push(XorChunk::default());
        if slot == PAGE_LEN - 1 {
            self.shrink();
        }
    }

    /// Bytes on the heap, buffers of open chunks included.
    pub(crate) fn heap_bytes(&self) -> usize {
        size_of::<Self>()
            + self.series.capacity() * size_of::<Series>()
            + self.open.capacity() * size_of::<XorChunk>()
            + self.pairs.capacity() * 4
            + self.open.iter().map(XorChunk::buffer_bytes).sum::<usize>()
    }

    /// Keeps the series whose slot and pairs satisfy `keeps`.
    pub(crate) fn retain(&mut self, keeps: impl Fn(u32, &[u32]) -> bool) {
        let old = std::mem::take(self);
        self.changed = old.changed;
        for (at, slot) in old.live.slots().enumerate() {
            if keeps(slot, old.pairs(at)) {
                self.push(slot, old.series[at], old.pairs(at));
                if let Some(last) = self.open.last_mut() {
                    last.clone_from(&old.open[at]);
                }
            }
        }
        self.shrink();
    }

    fn shrink(&mut self) {
        self.series.shrink_to_fit();
        self.open.shrink_to_fit();
        self.pairs.shrink_to_fit();
    }
}
