//! Evicted series whose samples are gone. Most pages go or stay as a whole, which is known without reading them. The others
//! are loaded, and retention finds their series in memory.

use model::TimestampMs;
use model::storage::StorageError;

use super::EvictedPage;
use crate::dirty_pages::PAGE_LEN;
use crate::pages::Page;
use crate::sealed_chunks::window_hour;
use crate::state::{State, StoreView};

/// Which series of a page stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Staying {
    All,
    None,
    /// The page has to be read to tell.
    Unknown,
}

impl State {
    /// Leaves no series evicted whose newest sample is before `before_ms`.
    ///
    /// # Errors
    /// When a page cannot be read.
    pub(crate) fn drop_evicted_before(
        &mut self,
        before_ms: TimestampMs,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let staying = |_: &Self, page: &EvictedPage| match page.last_ms() {
            last if last.start_ms >= before_ms => Staying::All,
            last if last.end_ms < before_ms => Staying::None,
            _ => Staying::Unknown,
        };
        self.sift_evicted(staying, |_, _, page, at| page.open(at).last_ms() >= before_ms, store)
    }

    /// Leaves no series evicted of which [`State::has_samples`] is not true.
    ///
    /// # Errors
    /// When a page cannot be read.
    pub(crate) fn drop_evicted_unused(
        &mut self,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        self.sift_evicted(Self::which_have_samples, Self::has_samples, store)
    }

    fn which_have_samples(&self, page: &EvictedPage) -> Staying {
        let (last_ms, dropped_before_ms) = (page.last_ms(), self.counters.dropped_before_ms);
        let left_before = self.sealed.closed.left_before();
        if last_ms.start_ms >= dropped_before_ms && window_hour(last_ms.start_ms) >= left_before {
            return Staying::All;
        }
        let (first, last) = (page.first_hour(), window_hour(last_ms.end_ms));
        let has_left = last < left_before && !self.sealed.has_windows(first, last);
        if has_left || last_ms.end_ms < dropped_before_ms {
            Staying::None
        } else {
            Staying::Unknown
        }
    }

    /// Forgets the pages of which no series stays, and loads those of which only some do.
    fn sift_evicted(
        &mut self,
        staying: impl Fn(&Self, &EvictedPage) -> Staying,
        stays: impl Fn(&Self, u32, &Page, usize) -> bool,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let (mut gone, mut mixed) = (Vec::new(), Vec::new());
        for evicted in self.evicted.iter() {
            let number = evicted.number();
            match staying(self, evicted) {
                Staying::All => {}
                Staying::None => gone.push(number),
                Staying::Unknown => {
                    let page = evicted.read(store).inspect_err(|error| store.note(error))?;
                    if !page.refs(number).all(|(series, at)| stays(self, series, &page, at)) {
                        mixed.push((number, page));
                    }
                }
            }
        }
        self.install(mixed);
        for page in gone.into_iter().filter_map(|number| self.evicted.remove(number)) {
            self.counters.series -= page.len();
            self.series_dirty.mark(page.number() * PAGE_LEN);
        }
        self.sweep_evicted();
        Ok(())
    }

    /// Takes out of the index the pages that are not evicted any more. Until then they only cost a look, so a page that is
    /// loaded does not wait for this. But they would keep the pairs of forgotten series.
    pub(crate) fn sweep_evicted(&mut self) {
        if std::mem::take(&mut self.evicted.is_index_stale) {
            self.index.retain_evicted(|number| self.evicted.page(number).is_some());
        }
    }
}
