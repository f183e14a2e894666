//! Evicted pages on their way back: into memory for whoever changes their series, or only into the hands of a reader.

use std::borrow::Cow;
use std::sync::Arc;

use model::frame::{FrameRef, FrameView};
use model::storage::StorageError;
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::index::PairId;
use crate::pages::Page;
use crate::state::{State, StoreView};

/// Reads the pairs of series that were in memory when they were found. Some may have been evicted since.
#[derive(Debug)]
pub(crate) struct PairReader<'a> {
    head: &'a Head,
    /// The evicted page that was read last: the state's id then, and the page's number.
    last: Option<((u64, u32), Page)>,
}

impl<'a> PairReader<'a> {
    pub(crate) const fn new(head: &'a Head) -> Self {
        Self { head, last: None }
    }

    /// The pairs of a series in `state`, the head's; none if it is gone.
    ///
    /// # Errors
    /// When its page is evicted and cannot be read.
    #[inline]
    pub(crate) fn pairs<'b>(
        &'b mut self,
        state: &'b State,
        series: u32,
    ) -> Result<&'b [u32], StorageError> {
        match state.pages.find(series) {
            Some((page, at)) => Ok(page.pairs(at)),
            None => self.evicted_pairs(state, series),
        }
    }

    #[cold]
    fn evicted_pairs(&mut self, state: &State, series: u32) -> Result<&[u32], StorageError> {
        let Some(evicted) = state.evicted.find(series) else { return Ok(&[]) };
        let store = self.head.store();
        let id = (store.state_id, evicted.number());
        let page = match self.last.take().filter(|(last, _)| *last == id) {
            Some((_, page)) => page,
            None => evicted.read(&store).inspect_err(|error| store.note(error))?,
        };
        let (_, page) = self.last.insert((id, page));
        Ok(page.place(series % PAGE_LEN).map_or(&[], |at| page.pairs(at)))
    }
}

impl Head {
    /// The state, with the page of `series` in memory.
    ///
    /// # Errors
    /// When that cannot be read.
    pub(crate) fn read_loaded(
        &self,
        series: u32,
    ) -> Result<RwLockReadGuard<'_, State>, StorageError> {
        let state = self.read();
        if state.evicted.find(series).is_none() {
            return Ok(state);
        }
        drop(state);
        let mut state = self.state.write();
        state.load([series / PAGE_LEN], &self.store())?;
        Ok(RwLockWriteGuard::downgrade(state))
    }
}

impl State {
    /// A page as it is now, in memory or not; `None` if it has no series.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) fn read_any_page(
        &self,
        number: u32,
        store: &StoreView<'_>,
    ) -> Result<Option<Cow<'_, Page>>, StorageError> {
        let Some(evicted) = self.evicted.page(number) else {
            return Ok(self.pages.page(number).map(Cow::Borrowed));
        };
        Ok(Some(Cow::Owned(evicted.read(store).inspect_err(|error| store.note(error))?)))
    }

    /// Brings those of these pages into memory that are evicted.
    ///
    /// # Errors
    /// When one cannot be read. None is loaded then.
    pub(crate) fn load(
        &mut self,
        numbers: impl IntoIterator<Item = u32>,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let numbers = numbers.into_iter().filter(|number| self.evicted.page(*number).is_some());
        let mut numbers: Vec<u32> = numbers.collect();
        numbers.sort_unstable();
        numbers.dedup();
        let mut pages = Vec::with_capacity(numbers.len());
        for number in numbers {
            pages.extend(self.read_any_page(number, store)?.map(|it| (number, it.into_owned())));
        }
        self.install(pages);
        Ok(())
    }

    /// Loads the pages of the series that a frame names by their refs.
    ///
    /// # Errors
    /// As [`State::load`].
    pub(crate) fn load_known(
        &mut self,
        frame: &FrameView<'_>,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        if self.evicted.is_empty() {
            return Ok(());
        }
        let histograms = frame.histograms().map(|run| run.series);
        let exemplars = frame.exemplars().map(|record| record.series);
        let refs = frame.refs().chain(histograms).chain(exemplars);
        let pages = refs.filter_map(|raw| match FrameRef::decode(raw) {
            FrameRef::Known(series) => Some(series.0 / PAGE_LEN),
            FrameRef::New(_) => None,
        });
        self.load(pages, store)
    }

    /// The ref of the evicted series with these pairs, which is in memory again then.
    ///
    /// For a series that is new, as nearly all are, this reads nothing: mostly one of its pairs is new as well, and
    /// otherwise the filters of the pages turn it away.
    ///
    /// # Errors
    /// When a page cannot be read that may have it.
    pub(crate) fn load_returning(
        &mut self,
        fingerprint: u64,
        pairs: &[u32],
        store: &StoreView<'_>,
    ) -> Result<Option<u32>, StorageError> {
        let Some((series, page)) = self.find_evicted(fingerprint, pairs, store)? else {
            return Ok(None);
        };
        self.install(vec![(series / PAGE_LEN, page)]);
        Ok(Some(series))
    }

    /// The ref and the page of the evicted series with these pairs.
    ///
    /// # Errors
    /// As [`State::load_returning`].
    pub(crate) fn find_evicted(
        &self,
        fingerprint: u64,
        pairs: &[u32],
        store: &StoreView<'_>,
    ) -> Result<Option<(u32, Page)>, StorageError> {
        if self.evicted.is_empty() {
            return Ok(None);
        }
        for number in self.pages_that_may_have(fingerprint, pairs) {
            let Some(page) = self.read_any_page(number, store)? else { continue };
            let found = page.refs(number).find(|(_, at)| page.pairs(*at) == pairs);
            if let Some((series, _)) = found {
                return Ok(Some((series, page.into_owned())));
            }
        }
        Ok(None)
    }

    fn pages_that_may_have(&self, fingerprint: u64, pairs: &[u32]) -> Vec<u32> {
        let lists = pairs.iter().map(|pair| self.index.evicted_pages(PairId(*pair)));
        let Some(shortest) = lists.clone().min_by_key(|list| list.len()) else { return Vec::new() };
        let passes =
            |number: &u32| self.evicted.page(*number).is_some_and(|it| it.may_have(fingerprint));
        let mut numbers: Vec<u32> = shortest.iter().filter(passes).collect();
        lists.for_each(|list| list.intersect(&mut numbers));
        numbers
    }

    /// Takes evicted pages back that have just been read, ascending.
    pub(super) fn install(&mut self, pages: Vec<(u32, Page)>) {
        let mut series_of_pairs = Vec::new();
        for (number, page) in pages {
            let Some(evicted) = self.evicted.remove(number) else { continue };
            if Arc::strong_count(&evicted) > 1 {
                evicted.keep(&page);
            }
            for (series, at) in page.refs(number) {
                series_of_pairs.extend(page.pairs(at).iter().map(|pair| (*pair, series)));
            }
            self.put_page_in_memory(number, page);
        }
        series_of_pairs.sort_unstable();
        self.index.load(&series_of_pairs);
    }

    /// Makes the series of a page findable by their refs and labels. The index has to be told besides.
    pub(crate) fn put_page_in_memory(&mut self, number: u32, page: Page) {
        let fingerprint = |(series, at)| (page.series(at).fingerprint, series);
        let fingerprints: Vec<(u64, u32)> = page.refs(number).map(fingerprint).collect();
        self.pages.put(number, page);
        self.count_loaded(number);
        for (fingerprint, series) in fingerprints {
            self.enter(fingerprint, series);
        }
    }
}
