//! What memory keeps of an evicted page: enough to tell, mostly, that it need not be read.

use std::sync::OnceLock;

use model::storage::{Column, StorageError};
use model::{TimeRange, TimestampMs};

use crate::checkpoint::page_key;
use crate::checkpoint::page_records::{read_open_chunks, read_series};
use crate::checkpoint::restore::{CONTRADICTION, MISSING};
use crate::digest::hash_page;
use crate::dirty_pages::PAGE_LEN;
use crate::live_refs::LiveRefs;
use crate::pages::Page;
use crate::read_cache::RowsVersion;
use crate::record::RecordError;
use crate::sealed_chunks::window_hour;
use crate::state::StoreView;

/// Words of the Bloom filter: two bytes a series, with which one in 200 other fingerprints passes.
const FILTER_WORDS: usize = 64;

/// A page that is only on disk.
#[derive(Debug)]
pub(crate) struct EvictedPage {
    number: u32,
    version: RowsVersion,
    live: LiveRefs,
    /// The earliest and the latest of the first hours of its series.
    first_hours: (i32, i32),
    /// The earliest and the latest of their newest samples.
    last_ms: TimeRange,
    /// Its part of the state's digest.
    hash: u64,
    fingerprints: [u64; FILTER_WORDS],
    /// The page as it was, once it is loaded while somebody still wants to read it: its records may change from then on.
    loaded: OnceLock<Box<Page>>,
}

impl EvictedPage {
    pub(super) fn of(number: u32, page: &Page) -> Self {
        let mut evicted = Self {
            number,
            version: RowsVersion::default(),
            live: page.live(),
            first_hours: (i32::MAX, i32::MIN),
            last_ms: TimeRange::new(TimestampMs::MAX, TimestampMs::MIN),
            hash: hash_page(number, page),
            fingerprints: [0; FILTER_WORDS],
            loaded: OnceLock::new(),
        };
        for (_, at) in page.refs(number) {
            let (series, last_ms) = (page.series(at), page.open(at).last_ms());
            let Self { first_hours: (earliest, latest), last_ms: range, .. } = &mut evicted;
            *earliest = series.first_hour().min(*earliest);
            *latest = series.first_hour().max(*latest);
            *range = TimeRange::new(range.start_ms.min(last_ms), range.end_ms.max(last_ms));
            let (word, bits) = filter_bits(series.fingerprint);
            evicted.fingerprints[word] |= bits;
        }
        evicted
    }

    pub(crate) const fn number(&self) -> u32 {
        self.number
    }

    /// Differs each time a page is evicted.
    pub(crate) const fn version(&self) -> RowsVersion {
        self.version
    }

    /// How many series it has.
    pub(crate) fn len(&self) -> u32 {
        self.live.count()
    }

    /// Its part of the state's digest.
    pub(crate) const fn hash(&self) -> u64 {
        self.hash
    }

    /// The earliest and the latest of the newest samples of its series.
    pub(super) const fn last_ms(&self) -> TimeRange {
        self.last_ms
    }

    /// None of its series has samples before this hour.
    pub(super) const fn first_hour(&self) -> i32 {
        self.first_hours.0
    }

    /// Whether one of its refs lives.
    pub(super) const fn has(&self, series: u32) -> bool {
        self.live.has(series % PAGE_LEN)
    }

    /// Whether one of its series may have this fingerprint.
    pub(super) const fn may_have(&self, fingerprint: u64) -> bool {
        let (word, bits) = filter_bits(fingerprint);
        self.fingerprints[word] & bits == bits
    }

    /// Whether any of its series may be in `range`, as [`crate::select::scan::SelectedSeries::of`] judges that.
    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        self.last_ms.end_ms >= range.start_ms && self.first_hours.0 <= window_hour(range.end_ms)
    }

    /// Whether all of them are.
    pub(crate) fn is_all_in(&self, range: TimeRange) -> bool {
        self.last_ms.start_ms >= range.start_ms && self.first_hours.1 <= window_hour(range.end_ms)
    }

    /// The page as it was evicted, whatever has become of it. Needs no lock.
    ///
    /// # Errors
    /// When the store fails, a record is damaged, or the page has been forgotten.
    pub(crate) fn read(&self, store: &StoreView<'_>) -> Result<Page, StorageError> {
        let stored = self.read_records(store);
        // Asked afterwards: if it is not loaded now, no checkpoint has written it since.
        self.loaded.get().map_or(stored, |page| Ok(Page::clone(page)))
    }

    /// Keeps the page for those who have not read it yet.
    pub(super) fn keep(&self, page: &Page) {
        self.loaded.get_or_init(|| Box::new(page.clone()));
    }

    fn read_records(&self, store: &StoreView<'_>) -> Result<Page, StorageError> {
        let key = page_key(store.state_id, self.number);
        let series = store.store.get(Column::Series, &key)?;
        let open_chunks = store.store.get(Column::Pages, &key)?;
        let decode = || -> Result<Page, RecordError> {
            let mut page = read_series(self.number, &series.ok_or(MISSING)?)?;
            let late = read_open_chunks(self.number, &open_chunks.ok_or(MISSING)?, &mut page)?;
            if page.live() == self.live && late.is_empty() { Ok(page) } else { Err(CONTRADICTION) }
        };
        decode().map_err(|reason| StorageError::Damaged {
            what: format!("page {} of the series of state {}", self.number, store.state_id),
            reason: reason.to_string(),
        })
    }
}

/// The word of the filter that a fingerprint is in, and its four bits there.
const fn filter_bits(fingerprint: u64) -> (usize, u64) {
    const fn six_bits(fingerprint: u64, part: u32) -> u32 {
        (fingerprint >> (32 + 6 * part) & 63) as u32
    }
    let low = 1 << six_bits(fingerprint, 0) | 1 << six_bits(fingerprint, 1);
    let high = 1 << six_bits(fingerprint, 2) | 1 << six_bits(fingerprint, 3);
    (six_bits(fingerprint, 4) as usize, low | high)
}
