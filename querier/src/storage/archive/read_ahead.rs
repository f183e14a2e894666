//! Series of the archive, read ahead of the computation.

use std::sync::Arc;

use ::archive::raw::DetailedRollups;
use ::archive::select::{ReadCost, RolledPage, RollupReader, SamplePage, SampleReader};
use model::rollup::{DetailedRollup, Rollup};
use model::{Failure, TimeRange, TimestampMs};
use promql::op::{OpError, OperatorRuntime};
use promql::row::histogram_rollup_bytes;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::local_run::LocalRuntime;
use crate::query::limiter::canceled;

/// Bytes of samples that a page should have. The allocator gives larger pieces of memory back to the system at once, and
/// faulting them in again takes a seventh of a query of a year.
const PAGE_BYTES: usize = 7 << 20;

/// The same of the first page, when nobody knows yet how many samples the series have. They may be more by far than
/// usual.
const FIRST_PAGE_BYTES: usize = PAGE_BYTES / 4;

/// The page size of a bulk read. Its consumer is usually slower than the archive, so larger pages would only take memory.
pub(super) const BULK_PAGE_BYTES: usize = 1 << 20;

/// How far samples are apart as a rule.
const USUAL_INTERVAL_MS: i64 = 15_000;

/// The most series of a page.
const PAGE_SERIES_MAX: usize = 1_024;

/// By how much the number of series may grow from one page to the next.
const PAGE_GROWTH: usize = 4;

/// Pages that wait for the computation, beside the one that it works on and the one that is being read.
const PAGES_AHEAD: usize = 1;

/// Reads series in their order, some at a time.
pub(super) trait SeriesReader: Send {
    /// What is read of some series.
    type Page: SeriesPage;

    /// Reads the next ones, at most so many; none at the end.
    fn next(
        &mut self,
        most: usize,
        cost: &mut ReadCost,
    ) -> impl Future<Output = Result<Self::Page, Failure>> + Send;
}

/// What is taken series by series.
pub(super) trait SeriesPage: Send {
    /// How many series are left.
    fn series_left(&self) -> usize;

    /// About how much memory it takes.
    fn bytes(&self) -> usize;
}

/// Reads series page by page.
#[derive(Debug)]
pub(super) struct ArchivePages<R: SeriesReader> {
    series: R,
    /// How many series the next page has.
    page_series: usize,
    /// The intended size of each page after the first.
    pub(super) page_bytes: usize,
    rt: Arc<LocalRuntime>,
    pages: Sender<Result<ChargedPage<R::Page>, Failure>>,
}

#[derive(Debug)]
struct ChargedPage<P> {
    page: P,
    /// What the query is charged for it.
    bytes: usize,
    cost: ReadCost,
}

/// Hands the pages over, on the thread of the computation.
#[derive(Debug)]
pub(super) struct PageReader<P> {
    pages: Receiver<Result<ChargedPage<P>, Failure>>,
    current: Option<ChargedPage<P>>,
    rt: Arc<LocalRuntime>,
    /// What reading has taken so far.
    pub(super) cost: ReadCost,
}

/// Pages of series, each of which is likely to take so many bytes, and who gets them.
pub(super) fn pages<R: SeriesReader>(
    series: R,
    series_bytes: usize,
    rt: &Arc<LocalRuntime>,
) -> (ArchivePages<R>, PageReader<R::Page>) {
    let (sender, pages) = channel(PAGES_AHEAD);
    let (rt_of_reader, cost) = (Arc::clone(rt), ReadCost::default());
    let reader = PageReader { pages, current: None, rt: rt_of_reader, cost };
    let (page_series, page_bytes) = (first_page_series(series_bytes), PAGE_BYTES);
    (ArchivePages { series, page_series, page_bytes, rt: Arc::clone(rt), pages: sender }, reader)
}

fn first_page_series(series_bytes: usize) -> usize {
    (FIRST_PAGE_BYTES / series_bytes.max(1)).clamp(1, PAGE_SERIES_MAX)
}

/// What the samples of a series take as a rule.
pub(super) fn usual_bytes(range: TimeRange) -> usize {
    bytes_each(range, USUAL_INTERVAL_MS, size_of::<(TimestampMs, f64)>())
}

/// What a series takes that has so many `bytes` for each interval.
pub(super) fn bytes_each(range: TimeRange, interval_ms: i64, bytes: usize) -> usize {
    let intervals = range.end_ms.saturating_sub(range.start_ms).max(0) / interval_ms;
    usize::try_from(intervals).unwrap_or(usize::MAX).saturating_add(1).saturating_mul(bytes)
}

impl<R: SeriesReader> ArchivePages<R> {
    /// Reads until nothing is left, or nobody waits any more. A failure is the last page.
    pub(super) async fn read(mut self) {
        loop {
            let page = self.read_page().await;
            let is_last = page.as_ref().map_or(true, |page| page.page.series_left() == 0);
            if self.pages.send(page).await.is_err() || is_last {
                return;
            }
        }
    }

    async fn read_page(&mut self) -> Result<ChargedPage<R::Page>, Failure> {
        self.rt.check()?;
        let mut cost = ReadCost::default();
        let page = self.series.next(self.page_series, &mut cost).await?;
        let bytes = page.bytes();
        self.rt.reserve(bytes)?;
        let fitting = self.page_bytes / (bytes / page.series_left().max(1)).max(1);
        self.page_series = fitting.clamp(1, PAGE_SERIES_MAX.min(self.page_series * PAGE_GROWTH));
        Ok(ChargedPage { page, bytes, cost })
    }
}

impl<P: SeriesPage> PageReader<P> {
    /// The page with the next series. Blocks until it is there.
    ///
    /// # Errors
    /// When the archive cannot be read, or nobody waits for the answer any more.
    pub(super) fn page(&mut self) -> Result<&mut P, OpError> {
        let is_read = |page: &mut ChargedPage<P>| page.page.series_left() == 0;
        if let Some(read) = self.current.take_if(is_read) {
            self.rt.release(read.bytes);
        }
        let next = match self.current.take() {
            Some(current) => current,
            None => {
                let next = self.pages.blocking_recv().ok_or_else(canceled)??;
                self.cost = self.cost.and(next.cost);
                // The last page is empty: whoever asks for another series after it has lost count.
                if next.page.series_left() == 0 {
                    return Err(canceled());
                }
                next
            }
        };
        Ok(&mut self.current.insert(next).page)
    }
}

impl SeriesReader for SampleReader {
    type Page = SamplePage;

    async fn next(&mut self, most: usize, cost: &mut ReadCost) -> Result<Self::Page, Failure> {
        self.next_page(most, cost).await
    }
}

impl SeriesPage for SamplePage {
    fn series_left(&self) -> usize {
        Self::series_left(self)
    }

    fn bytes(&self) -> usize {
        Self::bytes(self)
    }
}

impl SeriesReader for RollupReader {
    type Page = RolledPage;

    async fn next(&mut self, most: usize, cost: &mut ReadCost) -> Result<RolledPage, Failure> {
        Self::next(self, most, cost).await
    }
}

impl SeriesPage for RolledPage {
    fn series_left(&self) -> usize {
        Self::series_left(self)
    }

    fn bytes(&self) -> usize {
        Self::bytes(self, |_| size_of::<(TimestampMs, Rollup)>(), histogram_rollup_bytes)
    }
}

impl SeriesReader for RollupReader<DetailedRollups> {
    type Page = RolledPage<DetailedRollup>;

    async fn next(&mut self, most: usize, cost: &mut ReadCost) -> Result<Self::Page, Failure> {
        Self::next(self, most, cost).await
    }
}

impl SeriesPage for RolledPage<DetailedRollup> {
    fn series_left(&self) -> usize {
        Self::series_left(self)
    }

    fn bytes(&self) -> usize {
        Self::bytes(self, DetailedRollup::bytes, histogram_rollup_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_page_has_fewer_series_the_longer_their_range_is() {
        let hour_ms = 3_600_000;
        let hours = [0, 1, 24, 30 * 24, 365 * 24];
        let range = |hours| TimeRange::new(0, hours * hour_ms);
        let series = hours.map(|hours| first_page_series(usual_bytes(range(hours))));
        assert_eq!(series, [1_024, 475, 19, 1, 1]);
        assert_eq!(first_page_series(usual_bytes(TimeRange::ALL)), 1);
        let series = hours.map(|hours| first_page_series(bytes_each(range(hours), hour_ms, 104)));
        assert_eq!(series, [1_024, 1_024, 705, 24, 2]);
    }
}
