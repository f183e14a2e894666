//! Counts the series in memory that are past the idle timeout, because they do not count toward series limits.
//!
//! A page leaves memory only once all of its series are idle. The count takes a pass over all series, so it is made when a
//! limit needs it, and used until the newest sample has advanced, or series have left memory.

use std::sync::atomic::{AtomicI64, Ordering};

use hashbrown::HashMap;
use model::TimestampMs;
use model::labels::METRIC_NAME;
use parking_lot::Mutex;

use crate::head::Head;
use crate::index::PairId;
use crate::pages::Page;
use crate::state::State;

/// The advance of the newest sample after which series are counted again.
const VALID_MS: u64 = 15_000;

/// Not part of the replicated state.
#[derive(Debug, Default)]
pub(crate) struct IdleCounts {
    /// Zero if no series is idle.
    timeout_ms: AtomicI64,
    last: Mutex<Option<Counted>>,
}

#[derive(Debug)]
struct Counted {
    idle_before_ms: TimestampMs,
    /// By the root pair of a tenant, and by the pair of a metric name.
    series: HashMap<u32, u32>,
}

impl IdleCounts {
    /// Drops the count, because series have left memory.
    pub(crate) fn invalidate(&mut self) {
        *self.last.get_mut() = None;
    }
}

impl Head {
    /// Sets the time without a sample after which a series does not count toward limits; with 0, all do. It is not stored.
    pub fn set_idle_timeout(&self, timeout_ms: i64) {
        self.read().idle.timeout_ms.store(timeout_ms, Ordering::Relaxed);
    }
}

impl State {
    /// The number of idle series in memory that have `pair`, which is the root of a tenant or the name of a metric.
    pub(crate) fn idle_series(&self, pair: PairId) -> u32 {
        let timeout_ms = self.idle.timeout_ms.load(Ordering::Relaxed);
        if timeout_ms == 0 {
            return 0;
        }
        let idle_before_ms = self.present_ms().saturating_sub(timeout_ms);
        let mut last = self.idle.last.lock();
        last.take_if(|last| last.idle_before_ms.abs_diff(idle_before_ms) >= VALID_MS);
        let counted = last.get_or_insert_with(|| self.count_idle(idle_before_ms));
        counted.series.get(&pair.0).copied().unwrap_or_default()
    }

    /// Adds the series of a page that has just been loaded to the count.
    pub(crate) fn count_loaded(&self, number: u32) {
        if let (Some(counted), Some(page)) = (&mut *self.idle.last.lock(), self.pages.page(number))
        {
            self.count_page(page, counted);
        }
    }

    fn count_idle(&self, idle_before_ms: TimestampMs) -> Counted {
        let mut counted = Counted { idle_before_ms, series: HashMap::new() };
        for (_, page) in self.pages.iter() {
            self.count_page(page, &mut counted);
        }
        counted
    }

    fn count_page(&self, page: &Page, counted: &mut Counted) {
        let is_name =
            |pair: &&u32| self.index.name_text(self.index.name(PairId(**pair))) == METRIC_NAME;
        for (at, open) in page.open_chunks().iter().enumerate() {
            if open.last_ms() < counted.idle_before_ms {
                let pairs = page.pairs(at);
                for pair in pairs.first().into_iter().chain(pairs.iter().find(is_name)) {
                    *counted.series.entry(*pair).or_default() += 1;
                }
            }
        }
    }
}
