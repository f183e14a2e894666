//! The open deletes of one tenant. Selectors are matched once for each series, so their number does not slow queries down.

use std::sync::Arc;

use hashbrown::HashMap;
use model::TenantId;
use model::deletes::{DeleteFilter, DeletedRanges};
use parking_lot::{Mutex, MutexGuard};

use crate::dirty_pages::PAGE_LEN;
use crate::state::State;

/// Entries of the cache that are not positions in [`KnownRanges::distinct`].
const UNKNOWN: u8 = u8::MAX;
const NOT_DELETED: u8 = u8::MAX - 1;

/// A filter with a cache of its results. It is replaced when the list changes or refs are reused.
#[derive(Debug)]
pub(crate) struct TenantDeletes {
    pub(crate) tenant: TenantId,
    pub(crate) filter: DeleteFilter,
    known: Mutex<KnownRanges>,
}

/// One byte for each series in the pages that were read.
#[derive(Debug, Default)]
struct KnownRanges {
    by_page: HashMap<u32, usize>,
    pages: Vec<[u8; PAGE_LEN as usize]>,
    distinct: Vec<Arc<DeletedRanges>>,
}

/// Finds the deleted ranges of one series after the other.
pub(crate) struct RangeCache<'a> {
    state: &'a State,
    filter: &'a DeleteFilter,
    known: MutexGuard<'a, KnownRanges>,
    /// The number and the position of the last series' page.
    page: (u32, usize),
}

impl TenantDeletes {
    pub(super) fn new(tenant: &TenantId, filter: DeleteFilter) -> Self {
        Self { tenant: tenant.clone(), filter, known: Mutex::default() }
    }

    /// Only the deletes that cannot be undone.
    pub(super) fn irreversible(&self) -> DeleteFilter {
        self.filter.deletes().iter().filter(|it| it.state.is_irreversible()).cloned().collect()
    }

    /// Locks the cache.
    pub(crate) fn cache<'a>(&'a self, state: &'a State) -> RangeCache<'a> {
        RangeCache { state, filter: &self.filter, known: self.known.lock(), page: (u32::MAX, 0) }
    }
}

impl RangeCache<'_> {
    /// What is deleted of a series that exists. `pairs` is needed if it is evicted.
    #[inline]
    pub(crate) fn ranges(
        &mut self,
        series: u32,
        pairs: Option<&[u32]>,
    ) -> Option<Arc<DeletedRanges>> {
        let KnownRanges { by_page, pages, distinct } = &mut *self.known;
        let number = series / PAGE_LEN;
        if self.page.0 != number {
            let position = by_page.entry(number).or_insert_with(|| {
                pages.push([UNKNOWN; PAGE_LEN as usize]);
                pages.len() - 1
            });
            self.page = (number, *position);
        }
        match pages[self.page.1][(series % PAGE_LEN) as usize] {
            NOT_DELETED => None,
            UNKNOWN => self.match_labels(series, pairs),
            position => Some(Arc::clone(&distinct[usize::from(position)])),
        }
    }

    #[cold]
    fn match_labels(&mut self, series: u32, pairs: Option<&[u32]>) -> Option<Arc<DeletedRanges>> {
        let pairs = pairs.unwrap_or_else(|| self.state.pages.pairs(series));
        let ranges = self.state.deleted_ranges(self.filter, pairs);
        let KnownRanges { pages, distinct, .. } = &mut *self.known;
        let entry = &mut pages[self.page.1][(series % PAGE_LEN) as usize];
        if ranges.is_empty() {
            *entry = NOT_DELETED;
            return None;
        }
        let position = distinct.iter().position(|it| **it == ranges).unwrap_or(distinct.len());
        let Ok(byte @ ..NOT_DELETED) = u8::try_from(position) else {
            return Some(Arc::new(ranges));
        };
        if position == distinct.len() {
            distinct.push(Arc::new(ranges));
        }
        *entry = byte;
        Some(Arc::clone(&distinct[position]))
    }
}
